//! Background creation of the next segment file, before the current one is full.
//!
//! The file is filled with zeros in advance, so that an append does not have to grow it.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::durable::{self, mark_sync_failure};

/// Temporary name of a segment file that is being created.
pub(super) const TEMPORARY_NAME: &str = "segment.new";
/// Pause between two chunks, which leaves the disk to other writes.
const PAUSE: Duration = Duration::from_millis(10);
pub(super) static ZEROS: [u8; 256 * 1024] = [0; 256 * 1024];

/// A thread that creates a segment file, and pauses after each chunk. Otherwise it would delay the appends to the log.
/// That matters most if several masters share a disk, because they all need their next segment at the same entry.
pub(super) struct SpareSegment {
    thread: JoinHandle<io::Result<()>>,
    is_urgent: Arc<AtomicBool>,
}

impl SpareSegment {
    pub(super) fn spawn(path: PathBuf, bytes: u64) -> io::Result<Self> {
        let is_urgent = Arc::new(AtomicBool::new(false));
        let urgency = Arc::clone(&is_urgent);
        let sync_and_pause = move |file: &File| {
            if !urgency.load(Ordering::Relaxed) {
                // A failed sync is marked as such, because it must not be retried like a write to a full disk.
                mark_sync_failure(durable::sync_data(file))?;
                std::thread::park_timeout(PAUSE);
            }
            Ok(())
        };
        let thread = std::thread::Builder::new()
            .name("raft-log-spare".to_owned())
            .spawn(move || fill_with_zeros(&path, bytes, sync_and_pause))?;
        Ok(Self { thread, is_urgent })
    }

    /// Waits for the file, which is made without further pauses. `false` if the thread panicked.
    pub(super) fn finish(self) -> io::Result<bool> {
        self.is_urgent.store(true, Ordering::Relaxed);
        self.thread.thread().unpark();
        match self.thread.join() {
            Ok(result) => result.map(|()| true),
            Err(_) => Ok(false),
        }
    }
}

/// Creates the file synchronously.
pub(super) fn create_blocking(path: &Path, bytes: u64) -> io::Result<()> {
    fill_with_zeros(path, bytes, |_| Ok(()))
}

/// Fills a file with zeros and syncs it. The blocks of an existing file are reused.
fn fill_with_zeros(
    path: &Path,
    bytes: u64,
    after_chunk: impl Fn(&File) -> io::Result<()>,
) -> io::Result<()> {
    let file = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;
    file.set_len(bytes)?;
    let mut offset = 0;
    while offset < bytes {
        let chunk_bytes =
            usize::try_from(bytes - offset).map_or(ZEROS.len(), |left| left.min(ZEROS.len()));
        file.write_all_at(&ZEROS[..chunk_bytes], offset)?;
        offset += chunk_bytes as u64;
        after_chunk(&file)?;
    }
    mark_sync_failure(durable::sync_all(&file))
}
