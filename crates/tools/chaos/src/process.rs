//! State, peak memory and scheduling statistics of local processes, from `/proc`.

use std::time::Duration;

use crate::driver::ProcessState;

/// The state of a process. A zombie counts as gone once its last thread has exited: then its ports and locks are free.
#[must_use]
pub fn observe(pid: i32) -> ProcessState {
    let Ok(stat) = std::fs::read_to_string(format!("/proc/{pid}/stat")) else {
        return ProcessState::Gone;
    };
    let after_name = stat.rfind(')').map_or("", |end| &stat[end + 1..]);
    let state = after_name.split_whitespace().next();
    // A killed process is a zombie as soon as its first thread is dead.
    let n_threads = std::fs::read_dir(format!("/proc/{pid}/task")).map_or(0, Iterator::count);
    match state {
        Some("Z" | "X") if n_threads <= 1 => ProcessState::Gone,
        Some("T" | "t") => ProcessState::Frozen,
        _ => ProcessState::Runs,
    }
}

/// The peak resident memory of a process, in bytes; none when it is gone.
#[must_use]
pub fn peak_bytes(pid: i32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find(|line| line.starts_with("VmHWM:"))?;
    // Always in kB, which are KiB.
    let kib: u64 = line.split_whitespace().nth(1)?.parse().ok()?;
    Some(kib * 1024)
}

/// Scheduling statistics of the first thread of a process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SchedStats {
    /// Time spent running.
    pub ran: Duration,
    /// Time spent runnable and waiting for a CPU.
    pub waited: Duration,
}

/// Reads the scheduling statistics of the first thread of a process; zero if it is gone.
#[must_use]
pub fn sched_stats(pid: u32) -> SchedStats {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/schedstat")).unwrap_or_default();
    let mut ns = stat.split_whitespace().map_while(|text| text.parse().ok());
    let mut next = || Duration::from_nanos(ns.next().unwrap_or_default());
    SchedStats {
        ran: next(),
        waited: next(),
    }
}

#[cfg(test)]
mod tests {
    use nix::sys::signal::{Signal, kill};
    use nix::unistd::Pid;
    use regency_testkit::wait::eventually_blocking;

    use super::*;

    #[test]
    fn running_stopped_and_exited_processes_are_distinguished() {
        let mut child = std::process::Command::new("sleep")
            .arg("600")
            .spawn()
            .expect("a process");
        let pid = i32::try_from(child.id()).expect("a pid");
        eventually_blocking(|| assert_eq!(observe(pid), ProcessState::Runs));
        assert!(peak_bytes(pid).is_some_and(|bytes| bytes > 0));
        kill(Pid::from_raw(pid), Signal::SIGSTOP).expect("a child of ours");
        eventually_blocking(|| assert_eq!(observe(pid), ProcessState::Frozen));
        child.kill().expect("a child of ours");
        eventually_blocking(|| assert_eq!(observe(pid), ProcessState::Gone));
        child.wait().expect("a child of ours");
        assert_eq!(observe(pid), ProcessState::Gone);
        assert_eq!(peak_bytes(pid), None);
    }

    #[test]
    fn freed_memory_still_counts_for_the_peak() {
        const BYTES: usize = 64 << 20;
        // Large allocations are returned to the system.
        let mut taken = vec![0_u8; BYTES];
        for page in taken.chunks_mut(4096) {
            page[0] = 1;
        }
        std::hint::black_box(&taken);
        drop(taken);
        let own = i32::try_from(std::process::id()).expect("a pid");
        assert!(peak_bytes(own).is_some_and(|bytes| bytes >= BYTES as u64));
    }
}
