//! Wrappers of `fsync` and `fdatasync` for files and directories. A simulated disk records each call, and loses
//! unsynced data at a simulated power cut.

use std::error::Error;
use std::fs::File;
use std::io;
use std::path::Path;

use nix::libc::{EMFILE, ENFILE};

/// Makes the content of a file durable.
///
/// # Errors
/// When the disk fails. It cannot be believed any more then.
pub fn sync_data(file: &File) -> io::Result<()> {
    if regency_runtime::simulated() {
        return crate::simulation::record_sync(file);
    }
    file.sync_data()
}

/// Makes a file with its size durable, or the names in a directory.
///
/// # Errors
/// As [`sync_data`].
pub fn sync_all(file: &File) -> io::Result<()> {
    if regency_runtime::simulated() {
        return crate::simulation::record_sync(file);
    }
    file.sync_all()
}

/// Makes created, renamed and removed names durable.
///
/// # Errors
/// As [`sync_data`].
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    mark_sync_failure(sync_all(&File::open(dir)?))
}

/// Wraps the error of a sync so that it is never mistaken for a full disk: after a failed sync the disk cannot be
/// trusted, and nothing is retried.
///
/// # Errors
/// When the sync failed.
pub fn mark_sync_failure(result: io::Result<()>) -> io::Result<()> {
    result.map_err(|error| io::Error::other(format!("cannot sync: {error}")))
}

/// Whether the error is `ENOSPC` or `EDQUOT`.
#[must_use]
pub fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Whether the error is a full disk or a lack of file descriptors. Both end when something else is freed, and leave
/// synced data intact, so the work can be repeated.
#[must_use]
pub fn is_shortage(error: &io::Error) -> bool {
    // These numbers have no `ErrorKind`, which an error that wraps another would keep.
    let causes = std::iter::successors(Some(error as &dyn Error), |&error| error.source());
    is_full(error)
        || causes
            .filter_map(|cause| cause.downcast_ref::<io::Error>()?.raw_os_error())
            .any(|errno| matches!(errno, EMFILE | ENFILE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_sync_is_no_want_of_room() {
        let full = || io::Error::from(io::ErrorKind::StorageFull);
        assert!(is_full(&full()));
        assert!(!is_full(
            &mark_sync_failure(Err(full())).expect_err("failed")
        ));
        let enospc = io::Error::from(nix::errno::Errno::ENOSPC);
        assert!(is_full(&enospc));
        assert!(is_full(&io::Error::from(nix::errno::Errno::EDQUOT)));
        assert!(!is_full(&io::Error::from(nix::errno::Errno::EIO)));
    }

    #[test]
    fn a_lack_of_descriptors_is_a_shortage_even_inside_another_error() {
        let wrapped = |errno| {
            let cause = io::Error::from_raw_os_error(errno);
            io::Error::other(crate::EngineError::io("open", "log")(cause))
        };
        assert!(is_shortage(&io::Error::from_raw_os_error(EMFILE)));
        assert!(is_shortage(&wrapped(ENFILE)));
        assert!(!is_shortage(&wrapped(nix::libc::EIO)));
    }
}
