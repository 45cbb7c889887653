//! Rotation of an output file with a size limit. A full `stdout` is renamed to `stdout.1`, the previous `stdout.1` to
//! `stdout.2`, and so on; see [`Offsets`] for how readers continue.
//!
//! A task's checks also write to its `stderr`, and its user may change anything in the sandbox. So the file under that
//! name is checked before each write.
//!
//! The *index* is a file that stores the `Offsets`: for each kept file, its inode and where it begins in the whole
//! output.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::MetadataExt;

use nix::fcntl::{OFlag, openat};
use nix::sys::stat::Mode;
use rustix::fs::{AtFlags, renameat, statat, unlinkat};
use rustix::io::Errno;

use super::output::{count_dropped, open_for_append};
use super::protocol::dropped_file::DropCause;
use super::protocol::offsets::Offsets;
use super::protocol::spec::OutputLimits;
use crate::os::files;

/// Read limit for the index of a rotated output.
const OFFSETS_BYTES_MAX: u64 = 64 * 1024;

/// The limits of one output.
#[derive(Debug, Clone, Copy)]
pub(super) struct RotationLimit {
    /// Most bytes of one file; never 0.
    bytes: u64,
    /// Full files that are kept.
    rotated: usize,
}

impl RotationLimit {
    /// Returns the limit of the output `name`; `None` when it is unlimited.
    pub(super) fn for_output(limits: OutputLimits, name: &str) -> Option<Self> {
        let bytes = match name {
            "stdout" => limits.stdout,
            _ => limits.stderr,
        };
        let rotated = limits.rotated;
        (bytes > 0).then_some(Self { bytes, rotated })
    }
}

/// An output that is written with a limit.
#[derive(Debug)]
pub(super) struct RotatedFile {
    dir: OwnedFd,
    name: String,
    owner: Option<(u32, u32)>,
    limit: RotationLimit,
    file: File,
    /// The inode of `file`, to detect that `name` has come to mean another file.
    inode: u64,
}

impl RotatedFile {
    /// Opens the output `name` of the directory `dir`, to write at its end. It is made for `owner`.
    ///
    /// # Errors
    /// As [`open_for_append`].
    pub(super) fn open(
        dir: impl AsFd,
        name: &str,
        owner: Option<(u32, u32)>,
        limit: RotationLimit,
    ) -> io::Result<Self> {
        let dir = dir.as_fd().try_clone_to_owned()?;
        let file = open_for_append(&dir, name, owner)?;
        Ok(Self {
            dir,
            name: name.to_owned(),
            owner,
            limit,
            inode: file.metadata()?.ino(),
            file,
        })
    }

    /// Returns the plain file, for a caller that writes little; rotates first if it is full.
    ///
    /// # Errors
    /// As for a write.
    pub(super) fn into_file(mut self) -> io::Result<File> {
        let size = self.reopen_if_replaced()?;
        if size >= self.limit.bytes {
            self.rotate_or_truncate(size)?;
        }
        Ok(self.file)
    }

    /// Reopens the output if the task has removed or replaced it, and returns its size.
    fn reopen_if_replaced(&mut self) -> io::Result<u64> {
        if !self.is_in_place() {
            match open_for_append(&self.dir, &self.name, self.owner) {
                Ok(file) => {
                    self.inode = file.metadata()?.ino();
                    self.file = file;
                }
                Err(error) if files::is_disk_full(&error) => return Err(error),
                // The name is no longer a usable file, so output continues in the old one.
                Err(_) => {}
            }
        }
        Ok(self.file.metadata()?.len())
    }

    fn is_in_place(&self) -> bool {
        let stat = statat(&self.dir, &self.name, AtFlags::SYMLINK_NOFOLLOW);
        stat.is_ok_and(|stat| stat.st_ino == self.inode)
    }

    /// Begins a new file after `size` bytes.
    fn rotate_or_truncate(&mut self, size: u64) -> io::Result<()> {
        if !self.is_in_place() {
            return self.truncate(size);
        }
        match self.rotate(size) {
            Err(error) if !files::is_disk_full(&error) => self.truncate(size),
            result => result,
        }
    }

    /// Discards the `size` bytes of the file. This keeps the limit when the task's changes to the sandbox block rotation.
    fn truncate(&self, size: u64) -> io::Result<()> {
        self.remove(&Offsets::index_file_name(&self.name))?;
        self.file.set_len(0)?;
        count_dropped(DropCause::Rotated, size);
        Ok(())
    }

    fn rotate(&mut self, size: u64) -> io::Result<()> {
        let n_kept = self.limit.rotated;
        if n_kept > 0 {
            // This comes first, since the next steps may need the space.
            self.remove_oldest_file()?;
        }
        let temporary_name = format!(".{}.new", self.name);
        let next = self.create(&temporary_name)?;
        let inode = next.metadata()?.ino();
        let mut offsets = self.offsets();
        offsets.rotate(size, inode, n_kept);
        // The index is written before the renames. Readers wait until it matches the files.
        self.write_offsets(&offsets)?;
        self.shift_file_names()?;
        renameat(&self.dir, &temporary_name, &self.dir, &self.name)?;
        (self.file, self.inode) = (next, inode);
        if n_kept == 0 {
            count_dropped(DropCause::Rotated, size);
        }
        Ok(())
    }

    fn remove_oldest_file(&self) -> io::Result<()> {
        let name = Offsets::rotated_file_name(&self.name, self.limit.rotated);
        let Ok(oldest) = statat(&self.dir, &name, AtFlags::SYMLINK_NOFOLLOW) else {
            return Ok(());
        };
        self.remove(&name)?;
        // The count is capped, because the task's user may have put a file of any size there.
        let bytes = oldest.st_size.unsigned_abs().min(self.limit.bytes);
        count_dropped(DropCause::Rotated, bytes);
        Ok(())
    }

    /// With 2 kept files, renames `stdout.1` to `stdout.2`, and then `stdout` to `stdout.1`.
    fn shift_file_names(&self) -> io::Result<()> {
        let name = |n| Offsets::rotated_file_name(&self.name, n);
        for n in (0..self.limit.rotated).rev() {
            match renameat(&self.dir, name(n), &self.dir, name(n + 1)) {
                Ok(()) | Err(Errno::NOENT) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Returns the index of the files written so far.
    fn offsets(&self) -> Offsets {
        let read = || -> Option<Offsets> {
            let flags = OFlag::O_RDONLY | OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC;
            let file = Offsets::index_file_name(&self.name);
            let file = openat(&self.dir, file.as_str(), flags, Mode::empty()).ok()?;
            let mut text = String::new();
            let mut part = File::from(file).take(OFFSETS_BYTES_MAX);
            part.read_to_string(&mut text).ok()?;
            let offsets = Offsets::parse(&text)?;
            let newest = offsets.newest_first().next()?;
            (newest.inode == self.inode).then_some(offsets)
        };
        read().unwrap_or_else(|| Offsets::single_file(self.inode))
    }

    fn write_offsets(&self, offsets: &Offsets) -> io::Result<()> {
        let file = Offsets::index_file_name(&self.name);
        let temporary_name = format!("{file}.new");
        self.create(&temporary_name)?
            .write_all(offsets.text().as_bytes())?;
        Ok(renameat(&self.dir, &temporary_name, &self.dir, &file)?)
    }

    /// Creates an empty file, replacing any other of that name.
    fn create(&self, name: &str) -> io::Result<File> {
        self.remove(name)?;
        open_for_append(&self.dir, name, self.owner)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        match unlinkat(&self.dir, name, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

impl Write for RotatedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let size = self.reopen_if_replaced()?;
        let mut n = fitting_length(bytes, self.limit.bytes.saturating_sub(size));
        let no_line_fits = n == 0 && !bytes.is_empty();
        if no_line_fits && size > 0 {
            self.rotate_or_truncate(size)?;
            n = fitting_length(bytes, self.limit.bytes);
        }
        if n == 0 {
            // A line that is longer than a file.
            n = bytes.len().min(saturating_usize(self.limit.bytes));
        }
        self.file.write(&bytes[..n])
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns how many of `bytes` to write to a file with this much room: whole lines, if not all fit.
fn fitting_length(bytes: &[u8], free_bytes: u64) -> usize {
    let free_bytes = saturating_usize(free_bytes);
    if bytes.len() <= free_bytes {
        return bytes.len();
    }
    let last = bytes[..free_bytes].iter().rposition(|byte| *byte == b'\n');
    last.map_or(0, |last| last + 1)
}

fn saturating_usize(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn open(folder: &Path, bytes: u64, rotated: usize) -> RotatedFile {
        let dir = File::open(folder).expect("a folder");
        let limit = RotationLimit { bytes, rotated };
        RotatedFile::open(dir, "stdout", None, limit).expect("a file")
    }

    fn read(folder: &Path, name: &str) -> Option<String> {
        std::fs::read_to_string(folder.join(name)).ok()
    }

    #[test]
    fn whole_lines_go_on_in_a_new_file_and_the_oldest_goes() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut file = open(folder.path(), 10, 2);
        for n in 0..8 {
            file.write_all(format!("line{n}\n").as_bytes())
                .expect("written");
        }
        let all = ["stdout", "stdout.1", "stdout.2", "stdout.3"];
        let found = all.map(|name| read(folder.path(), name));
        let line = |n| Some(format!("line{n}\n"));
        assert_eq!(found, [line(7), line(6), line(5), None]);
        file.write_all(b"1\n2\n3\n4\n5\n").expect("written");
        assert_eq!(
            read(folder.path(), "stdout.1").as_deref(),
            Some("line7\n1\n2\n")
        );
        assert_eq!(read(folder.path(), "stdout").as_deref(), Some("3\n4\n5\n"));
        let offsets = read(folder.path(), ".stdout.offsets").expect("offsets");
        let begins: Vec<_> = offsets.lines().filter_map(|l| l.split_once(' ')).collect();
        let begins: Vec<_> = begins.iter().map(|(offset, _)| *offset).collect();
        assert_eq!(begins, ["36", "42", "52"]);
    }

    #[test]
    fn a_line_longer_than_a_file_is_cut_and_nothing_of_it_is_lost() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut file = open(folder.path(), 4, 9);
        file.write_all(b"0123456789").expect("written");
        let found = ["stdout.2", "stdout.1", "stdout"].map(|name| read(folder.path(), name));
        assert_eq!(found.map(Option::unwrap_or_default), ["0123", "4567", "89"]);
    }

    #[test]
    fn the_limit_holds_whatever_the_task_puts_in_the_way() {
        let folder = tempfile::tempdir().expect("a folder");
        std::fs::create_dir(folder.path().join("stdout.1")).expect("a folder");
        let mut file = open(folder.path(), 4, 1);
        file.write_all(b"one\ntwo\n").expect("written");
        assert_eq!(read(folder.path(), "stdout").as_deref(), Some("two\n"));
        // What it removes begins again.
        std::fs::remove_file(folder.path().join("stdout")).expect("its own");
        file.write_all(b"new\n").expect("written");
        assert_eq!(read(folder.path(), "stdout").as_deref(), Some("new\n"));
        // If the task renames the file, output continues in the renamed file.
        let moved = folder.path().join("moved");
        std::fs::rename(folder.path().join("stdout"), &moved).expect("its own");
        std::os::unix::fs::symlink("/dev/null", folder.path().join("stdout")).expect("a link");
        file.write_all(b"end\n").expect("written");
        assert_eq!(read(folder.path(), "moved").as_deref(), Some("end\n"));
    }

    #[test]
    fn who_writes_little_finds_room() {
        let folder = tempfile::tempdir().expect("a folder");
        open(folder.path(), 4, 1)
            .write_all(b"full")
            .expect("written");
        let mut little = open(folder.path(), 4, 1).into_file().expect("a file");
        little.write_all(b"more").expect("written");
        assert_eq!(read(folder.path(), "stdout").as_deref(), Some("more"));
        assert_eq!(read(folder.path(), "stdout.1").as_deref(), Some("full"));
    }
}
