//! The file descriptors that the agent has inherited.

use std::io;
use std::os::fd::RawFd;

use nix::errno::Errno;
use nix::libc;

/// Keeps all but the standard streams from the programs that the agent starts. They stay open in the agent, since one
/// may hold the lock of a wrapper such as flock(1).
///
/// # Errors
/// Without `/proc`.
pub(crate) fn close_all_on_exec() -> io::Result<()> {
    for entry in std::fs::read_dir("/proc/self/fd")? {
        let number = entry?
            .file_name()
            .to_string_lossy()
            .parse::<RawFd>()
            .map_err(io::Error::other)?;
        if number > libc::STDERR_FILENO {
            close_on_exec(number)?;
        }
    }
    Ok(())
}

#[allow(unsafe_code, reason = "nothing owns an inherited descriptor")]
fn close_on_exec(number: RawFd) -> io::Result<()> {
    // SAFETY: F_SETFD takes an integer, and touches no memory (fcntl(2)).
    match Errno::result(unsafe { libc::fcntl(number, libc::F_SETFD, libc::FD_CLOEXEC) }) {
        // Another thread may have closed it.
        Ok(_) | Err(Errno::EBADF) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use rustix::io::{FdFlags, dup, fcntl_getfd};

    use super::*;

    #[test]
    fn only_the_standard_streams_are_passed_on() {
        let inherited = dup(tempfile::tempfile().unwrap()).unwrap();
        close_all_on_exec().unwrap();
        assert_eq!(fcntl_getfd(inherited), Ok(FdFlags::CLOEXEC));
        assert_eq!(fcntl_getfd(io::stderr()), Ok(FdFlags::empty()));
    }
}
