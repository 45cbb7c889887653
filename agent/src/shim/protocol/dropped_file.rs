//! The file that counts the bytes of output that all shims of a work directory have dropped, also while no agent ran.
//!
//! The file has one line of fixed length for each [`DropCause`]. They are overwritten in place, which a full disk
//! allows.

use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

use crate::os::files;

/// In the environment of a shim: the path of the file.
pub(crate) const VARIABLE: &str = "REGENCY_DROPPED_OUTPUT_FILE";
/// Digits of the largest count.
const DIGITS: usize = 20;
/// The tries are limited, so that a process that was stopped with the lock does not hold up the output of others.
const LOCK_TRIES: u32 = 100;
const LOCK_INTERVAL: Duration = Duration::from_millis(2);

/// The reason that output was dropped. Its number is that of its line.
#[derive(Debug, Clone, Copy)]
pub(crate) enum DropCause {
    /// It was older than the files that are kept.
    Rotated = 0,
    /// It could not be written.
    Unwritten = 1,
}

impl DropCause {
    pub(crate) const ALL: [Self; 2] = [Self::Rotated, Self::Unwritten];
    /// As labels of the metric, in the same order.
    pub(crate) const NAMES: [&str; 2] = ["rotated", "unwritten"];

    fn offset(self) -> u64 {
        self as u64 * (DIGITS as u64 + 1)
    }
}

/// Creates the file, unless a valid one exists.
///
/// # Errors
/// Any I/O error.
pub(crate) fn create(path: &Path) -> io::Result<()> {
    let is_readable = |cause| read(path, cause).is_ok();
    if DropCause::ALL.into_iter().all(is_readable) {
        return Ok(());
    }
    let zero_counts = format_line(0).repeat(DropCause::ALL.len());
    files::create_private(path)?.write_all_at(zero_counts.as_bytes(), 0)
}

/// Returns the number of bytes that were dropped for `cause`.
///
/// # Errors
/// When the file is missing, damaged or locked for long.
pub(crate) fn read(path: &Path, cause: DropCause) -> io::Result<u64> {
    read_count(&open_locked(path)?, cause)
}

/// Adds `bytes` to the count of `cause`.
///
/// # Errors
/// As [`read`].
pub(crate) fn add(path: &Path, cause: DropCause, bytes: u64) -> io::Result<()> {
    let file = open_locked(path)?;
    let sum = read_count(&file, cause)?.saturating_add(bytes);
    file.write_all_at(format_line(sum).as_bytes(), cause.offset())
}

fn format_line(count: u64) -> String {
    format!("{count:0DIGITS$}\n")
}

fn read_count(file: &File, cause: DropCause) -> io::Result<u64> {
    let mut digits = [0; DIGITS];
    file.read_exact_at(&mut digits, cause.offset())?;
    String::from_utf8_lossy(&digits)
        .parse()
        .map_err(io::Error::other)
}

fn open_locked(path: &Path) -> io::Result<File> {
    let file = File::options().read(true).write(true).open(path)?;
    for _ in 0..LOCK_TRIES {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_INTERVAL),
            Err(TryLockError::Error(error)) => return Err(error),
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}
