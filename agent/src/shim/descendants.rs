//! Finding, signalling and reaping the descendants of the shim, the process that starts and supervises a task's command.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use regency_agent_core::Exit;
use rustix::io::Errno;
use rustix::process::{WaitOptions, WaitStatus, wait};

use super::output::log_line;
use crate::os::cgroup::kill_group;
use crate::os::process;

const SCAN_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Reaps the children that have exited. Returns the exit of `command` if it is among them.
///
/// # Errors
/// Any I/O error; there being no child left is an error too, because `command`
/// must be one.
pub(super) fn reap(command: Pid) -> rustix::io::Result<Option<Exit>> {
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some((pid, status))) if pid.as_raw_nonzero().get() == command.as_raw() => {
                if let Some(exit) = exit_from_status(status) {
                    return Ok(Some(exit));
                }
            }
            Ok(None) => return Ok(None),
            // Some other descendant, or an interruption.
            Ok(Some(_)) | Err(Errno::INTR) => {}
            Err(error) => return Err(error),
        }
    }
}

/// Returns how a process ended; `None` when it has not. Signals are numbers here: real-time signals have no name in
/// `nix`, whose `waitpid` fails when one of them killed a process.
fn exit_from_status(status: WaitStatus) -> Option<Exit> {
    let normal_exit = status.exit_status().map(Exit::Exited);
    normal_exit.or_else(|| status.terminating_signal().map(Exit::Signaled))
}

/// The container's cgroup. It holds only this shim's descendants, and commands that joined them.
static KILL_CGROUP: OnceLock<PathBuf> = OnceLock::new();

/// Sets the cgroup through which descendants are killed, if they have one.
pub(super) fn set_kill_cgroup(group: Option<PathBuf>) {
    if let Some(group) = group {
        KILL_CGROUP.get_or_init(|| group);
    }
}

/// Signals all descendants as they are now.
pub(super) fn signal_all(signal: Signal) {
    if signal == Signal::SIGKILL
        && let Some(group) = KILL_CGROUP.get()
    {
        // This also catches processes that fork faster than the scan below finds them.
        kill_group(group);
    }
    for pid in descendant_pids() {
        // It may have exited already.
        let _ = kill(Pid::from_raw(pid), signal);
    }
}

/// Kills until nothing is left. A process that forks while it is being killed is found in the
/// next round: its children are adopted by the shim.
pub(super) fn kill_all() {
    while has_children() {
        signal_all(Signal::SIGKILL);
        // Waits for any child to exit. An error means that no child is left.
        let _ = wait(WaitOptions::empty());
    }
}

/// Whether the shim has descendants. As a subreaper it adopts orphans, so checking for children is enough, and far
/// cheaper than a scan of `/proc`. Children that have exited are reaped, and do not count.
pub(super) fn has_children() -> bool {
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(None) => return true,
            // An exited child was reaped, or the call was interrupted.
            Ok(Some(_)) | Err(Errno::INTR) => {}
            Err(_) => return false,
        }
    }
}

/// The children of each process.
fn children_by_parent() -> io::Result<BTreeMap<i32, Vec<i32>>> {
    let mut children: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    for pid in process::all_pids()? {
        if let Some(stat) = process::stat(pid)? {
            children.entry(stat.parent).or_default().push(pid);
        }
    }
    Ok(children)
}

/// The pids of all descendants of this process. Waits for as long as `/proc` cannot be read, since a process that got
/// no signal would be waited for in vain.
fn descendant_pids() -> Vec<i32> {
    let mut is_logged = false;
    let mut children = loop {
        match children_by_parent() {
            Ok(children) => break children,
            Err(error) if !is_logged => {
                log_line(&format!("cannot read /proc; retrying: {error}"));
                is_logged = true;
            }
            Err(_) => std::thread::sleep(SCAN_RETRY_INTERVAL),
        }
    };
    let mut descendants = Vec::new();
    let mut pending = vec![Pid::this().as_raw()];
    while let Some(pid) = pending.pop() {
        for child in children.remove(&pid).unwrap_or_default() {
            descendants.push(child);
            pending.push(child);
        }
    }
    descendants
}
