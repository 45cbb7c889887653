//! Process handles (pidfds), for signalling and awaiting a process without races on pid reuse.

use std::io;
use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::procfs::start_ticks;

/// The kernel does not support pidfds.
#[derive(Debug, thiserror::Error)]
#[error("the agent needs Linux 5.10 or later; this is {release}, where pidfd_open says: {source}")]
pub(crate) struct KernelError {
    release: String,
    source: rustix::io::Errno,
}

/// Finds out whether tasks can run on this kernel.
///
/// # Errors
/// When they cannot.
pub(crate) fn check_kernel() -> Result<(), KernelError> {
    supported(rustix::process::pidfd_open(
        rustix::process::getpid(),
        PidfdFlags::NONBLOCK,
    ))
}

fn supported(result: rustix::io::Result<OwnedFd>) -> Result<(), KernelError> {
    result.map(drop).map_err(|source| KernelError {
        release: sysinfo::System::kernel_version().unwrap_or_default(),
        source,
    })
}

/// A handle of one process, unaffected by the reuse of its pid.
#[derive(Debug)]
pub(crate) struct PidFd(AsyncFd<OwnedFd>);

impl PidFd {
    /// Opens the process `pid`; `None` if it does not exist.
    ///
    /// # Errors
    /// Any I/O error.
    pub(crate) fn open(pid: u32) -> io::Result<Option<Self>> {
        let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) else {
            return Ok(None);
        };
        match rustix::process::pidfd_open(pid, PidfdFlags::NONBLOCK) {
            Ok(fd) => Ok(Some(Self(register(fd, Interest::READABLE)?))),
            // EINVAL and ENOENT: the number is in use, but by a session or a thread (`pidfd_prepare` in
            // `kernel/fork.c`).
            Err(Errno::SRCH | Errno::INVAL | Errno::NOENT) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Opens the process `pid` that started at `start`; `None` when it is gone, even if its pid was reused.
    ///
    /// # Errors
    /// Any I/O error.
    pub(crate) fn open_same(pid: u32, start: u64) -> io::Result<Option<Self>> {
        // Opened before the comparison, so that the pid cannot be reused in between.
        let process = Self::open(pid)?;
        let is_same = process.is_some() && start_ticks(pid)? == Some(start);
        Ok(process.filter(|_| is_same))
    }

    /// Sends a signal.
    ///
    /// # Errors
    /// Any I/O error; that the process is gone is an error too.
    pub(crate) fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(rustix::process::pidfd_send_signal(
            self.0.get_ref(),
            signal,
        )?)
    }

    /// Returns once the process ended.
    ///
    /// # Errors
    /// Any I/O error.
    pub(crate) async fn ended(&self) -> io::Result<()> {
        self.0.readable().await.map(|_| ())
    }
}

/// Registers a descriptor with tokio's reactor.
///
/// # Errors
/// When the operating system cannot wait for it.
#[allow(
    unsafe_code,
    reason = "tokio offers no safe way to wait for a descriptor of our own"
)]
pub(crate) fn register(fd: OwnedFd, interest: Interest) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: an `OwnedFd` names one and the same open descriptor for as long as it lives, and
    // the `AsyncFd` owns it until both end.
    let result = unsafe { AsyncFd::register_with_interest(fd, interest) };
    Ok(result?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kernel_that_is_too_old_is_named() {
        check_kernel().expect("this kernel will do");
        // The errors of Linux 5.4 for a flag of 5.10, and of 4.19 for the whole system call.
        for errno in [rustix::io::Errno::INVAL, rustix::io::Errno::NOSYS] {
            let error = supported(Err(errno)).expect_err("too old").to_string();
            let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").expect("Linux");
            assert!(error.contains("Linux 5.10"), "{error}");
            assert!(error.contains(release.trim()), "{error}");
        }
    }
}
