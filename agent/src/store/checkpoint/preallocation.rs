//! Preallocation (`fallocate`) of disk space beyond the end of the checkpoint log.
//!
//! A task may fill the disk at any moment, and the agent must checkpoint its reaction before it can act.

use std::fs::File;
use std::io;

use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};

/// Space kept beyond the end of the log; renewed when half of it is used.
const PREALLOCATED_BYTES: u64 = 1024 * 1024;

/// The preallocated space of a log.
#[derive(Debug, Default)]
pub(super) struct Preallocation {
    /// The end of the preallocated space.
    end: u64,
    /// Whether the file system lacks `fallocate`.
    unsupported: bool,
}

impl Preallocation {
    /// Makes sure that `file`, which is `len` bytes long, can grow by `bytes`, and by more when there
    /// is space. Does not change its size.
    ///
    /// # Errors
    /// When there is no space for `bytes`.
    pub(super) fn reserve(&mut self, file: &File, len: u64, bytes: u64) -> io::Result<()> {
        let required_end = len.saturating_add(bytes);
        if self.unsupported || self.end >= required_end.saturating_add(PREALLOCATED_BYTES / 2) {
            return Ok(());
        }
        let wanted_end = required_end.saturating_add(PREALLOCATED_BYTES);
        let is_disk_full = self.allocate(file, len, wanted_end).is_err();
        if is_disk_full && self.end < required_end {
            // This may succeed even on a full disk: an earlier run of the agent may have preallocated the range.
            return self.allocate(file, len, required_end);
        }
        Ok(())
    }

    /// To be called after the file was truncated, which frees the preallocated space.
    pub(super) fn reset_after_truncation(&mut self) {
        self.end = 0;
    }

    fn allocate(&mut self, file: &File, from: u64, end: u64) -> io::Result<()> {
        let (Ok(offset), Ok(bytes)) = (i64::try_from(from), i64::try_from(end - from)) else {
            return Ok(());
        };
        match fallocate(file, FallocateFlags::FALLOC_FL_KEEP_SIZE, offset, bytes) {
            Ok(()) => self.end = end,
            Err(error @ (Errno::ENOSPC | Errno::EDQUOT)) => return Err(error.into()),
            // The next write retries.
            Err(Errno::EINTR) => {}
            Err(error) => {
                self.unsupported = true;
                tracing::debug!(%error, "this file system reserves no space for the checkpoints");
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn a_log_has_space_ahead_and_stays_as_long_as_it_is() {
        let file = tempfile::tempfile().expect("a file");
        let mut ahead = Preallocation::default();
        ahead.reserve(&file, 0, 10).expect("space");
        assert_eq!(file.metadata().expect("metadata").len(), 0);
        if ahead.unsupported {
            return;
        }
        let blocks = || file.metadata().expect("metadata").blocks() * 512;
        assert!(blocks() >= PREALLOCATED_BYTES, "{}", blocks());
        file.set_len(PREALLOCATED_BYTES).expect("it grows");
        ahead.reserve(&file, PREALLOCATED_BYTES, 10).expect("space");
        assert!(blocks() >= 2 * PREALLOCATED_BYTES, "{}", blocks());
    }
}
