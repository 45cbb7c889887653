//! Forks that keep running this program's code, which is sound only in a process with one thread.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};

use nix::sys::signal::{SigHandler, Signal, signal};
use nix::unistd::ForkResult;

/// Whether this process has one thread. It then stays so until that thread starts another.
pub(crate) fn is_single_threaded() -> bool {
    // The link count is 2 plus the number of threads: `proc_task_getattr` in Linux' `fs/proc/base.c`.
    std::fs::metadata("/proc/self/task").is_ok_and(|tasks| tasks.nlink() == 3)
}

fn require_single_thread() -> io::Result<()> {
    if is_single_threaded() {
        Ok(())
    } else {
        Err(io::Error::other("a process with threads cannot be forked"))
    }
}

/// Forks a child that the kernel reaps when it ends. Returns `true` in the child.
///
/// # Errors
/// When this process has other threads, or no process can be created.
#[allow(unsafe_code, reason = "there is no safe form of fork")]
pub(crate) fn fork_detached() -> io::Result<bool> {
    require_single_thread()?;
    // SAFETY: no handler is installed, and there is no other thread whose locks or half-written data the child could
    // inherit.
    unsafe {
        // With SIGCHLD ignored, children leave no zombies: wait(2).
        signal(Signal::SIGCHLD, SigHandler::SigIgn)?;
        let is_child = matches!(nix::unistd::fork()?, ForkResult::Child);
        if is_child {
            signal(Signal::SIGCHLD, SigHandler::SigDfl)?;
        }
        Ok(is_child)
    }
}

/// Spawns `command`, and runs `setup` in the child before the program is executed.
///
/// # Errors
/// When this process has other threads, `setup` fails, or the program cannot be executed.
#[allow(unsafe_code, reason = "there is no safe form of `pre_exec`")]
pub(crate) fn spawn_with_setup(
    mut command: Command,
    setup: impl FnMut() -> io::Result<()> + Send + Sync + 'static,
) -> io::Result<Child> {
    require_single_thread()?;
    // SAFETY: no other thread can hold a lock at the fork, so `setup` may allocate and read files.
    unsafe { command.pre_exec(setup) }.spawn()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_with_threads_is_not_forked() {
        let (_release, released) = std::sync::mpsc::channel::<()>();
        std::thread::spawn(move || released.recv());
        assert!(!is_single_threaded());
        fork_detached().expect_err("there are threads");
        spawn_with_setup(Command::new("true"), || Ok(())).expect_err("there are threads");
    }
}
