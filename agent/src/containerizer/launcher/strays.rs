//! Killing of stray processes: those that have our environment markers and no shim or agent that tracks them.
//!
//! An agent that lost its checkpoints does not know what it ran, but the masters mark its tasks as gone as soon as it
//! registers again. So it first kills everything that an agent with other checkpoints left on this work directory or
//! address. The same scan of `/proc` kills what is left of a single container or command.
//!
//! The *markers* are environment variables that name a process's container and its agent's work directory, address and
//! *epoch*: the id of the agent's checkpoints. A *shim* is the process that supervises one command.

use std::io;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use regency_types::AgentEpoch;

use super::context::LaunchContext;
use super::markers::{ADDRESS, EPOCH, EnvMarkers, WORK_DIR_ID};
use crate::os::process::{all_pids, read_process_file, stat};
use crate::shim::protocol::constants::{DESTROY_SIGNAL, SHIM_MARK};

/// How long killed processes may take to exit.
const GONE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long shims get to kill their descendants, before they are killed themselves.
const SHIM_GRACE: Duration = Duration::from_secs(3);
/// How long children are killed before their parents. After that, all are killed together.
const CHILDREN_FIRST_TIMEOUT: Duration = Duration::from_secs(3);
/// Pause between scans of `/proc`.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The reason why marked processes may be left.
#[derive(Debug, thiserror::Error)]
enum StraysError {
    /// They hang in the kernel, and none of their code runs again.
    #[error("{n_left} processes do not end although they were killed (one is {pid})")]
    Stuck { n_left: usize, pid: i32 },
    #[error("cannot read /proc: {0}")]
    Scan(#[from] io::Error),
}

/// Kills all processes that another epoch left on this work directory or address, waits for their exit, and returns
/// their number.
///
/// # Errors
/// If they cannot be looked for.
pub(crate) fn kill_other_epochs(context: &LaunchContext) -> io::Result<usize> {
    let address = context.address.to_string();
    let result = kill_all(|pid, environment| {
        // Each network namespace has its own loopback addresses (network_namespaces(7)), which another agent may use.
        let belongs_to_other_agent = || {
            context.address.ip().is_loopback()
                && environment.get(WORK_DIR_ID) != Some(&context.work_dir_id)
                && is_in_other_network(pid)
        };
        environment.is_from_other_epoch(context.epoch, &context.work_dir_id, &address)
            && !belongs_to_other_agent()
    });
    match result {
        Ok(n_killed) => Ok(n_killed),
        Err(StraysError::Scan(error)) => Err(error),
        Err(error @ StraysError::Stuck { n_left, .. }) => {
            tracing::error!(%error, "cannot end the tasks of an earlier agent");
            Ok(n_left)
        }
    }
}

fn is_in_other_network(pid: i32) -> bool {
    let namespace = |process: &str| std::fs::read_link(format!("/proc/{process}/ns/net"));
    match (namespace("self"), namespace(&pid.to_string())) {
        (Ok(own_namespace), Ok(other_namespace)) => own_namespace != other_namespace,
        _ => false,
    }
}

/// Kills the processes that have this environment variable, children before their parents: process 1 of a container may
/// never reap orphans.
pub(crate) fn kill_children_first(name: &str, value: &str) {
    let is_marked = |process: &Environment| process.get(name) == Some(value);
    let begun = Instant::now();
    // After an error, all are killed together.
    while begun.elapsed() < CHILDREN_FIRST_TIMEOUT
        && let Ok(targets) = find_targets(&|_, process| is_marked(process))
    {
        let pids: Vec<i32> = targets.iter().map(|it| it.pid).collect();
        if pids.is_empty() {
            return;
        }
        let parents = pids.iter().filter_map(|pid| Some(stat(*pid).ok()??.parent));
        let parents: Vec<i32> = parents.collect();
        for pid in pids.into_iter().filter(|pid| !parents.contains(pid)) {
            // It may have exited already.
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    if let Err(error) = kill_all(|_, process| is_marked(process)) {
        tracing::warn!(name, value, %error, "cannot kill marked processes");
    }
}

/// Kills the processes of a container whose shim is gone, and waits for their exit.
///
/// # Errors
/// If they cannot be looked for.
pub(crate) fn kill_marked(markers: &EnvMarkers) -> io::Result<()> {
    let (name, value) = markers.unique_marker();
    match kill_all(|_, process| process.get(name) == Some(value)) {
        Ok(_) => {}
        Err(StraysError::Scan(error)) => return Err(error),
        Err(error @ StraysError::Stuck { .. }) => {
            let kind = markers.kind();
            tracing::error!(container_id = value, %error, "cannot kill leftover {kind} processes");
        }
    }
    Ok(())
}

/// Signals the matching processes until none is left. Returns how many the first scan found.
fn kill_all(is_target: impl Fn(i32, &Environment) -> bool) -> Result<usize, StraysError> {
    let begun = Instant::now();
    let mut targets = find_targets(&is_target)?;
    let n_in_first_scan = targets.len();
    while let Some(first) = targets.first() {
        if begun.elapsed() > GONE_TIMEOUT {
            return Err(StraysError::Stuck {
                n_left: targets.len(),
                pid: first.pid,
            });
        }
        for Target { pid, is_shim } in targets {
            // A shim gets time to kill its descendants, since it also finds those that cleared their environment.
            let is_graceful = is_shim && begun.elapsed() < SHIM_GRACE;
            let signal = if is_graceful {
                DESTROY_SIGNAL
            } else {
                Signal::SIGKILL
            };
            // It may have exited already.
            let _ = kill(Pid::from_raw(pid), signal);
        }
        std::thread::sleep(POLL_INTERVAL);
        targets = find_targets(&is_target)?;
    }
    Ok(n_in_first_scan)
}

/// A process to kill.
struct Target {
    pid: i32,
    is_shim: bool,
}

fn find_targets(is_target: &impl Fn(i32, &Environment) -> bool) -> io::Result<Vec<Target>> {
    let processes = Environment::read_all()?.into_iter();
    let targets = processes.filter_map(|(pid, environment)| {
        let is_shim = environment.get(SHIM_MARK).is_some();
        is_target(pid, &environment).then_some(Target { pid, is_shim })
    });
    Ok(targets.collect())
}

/// The environment a process was started with.
pub(crate) struct Environment(Vec<u8>);

impl Environment {
    /// Reads the environments of all processes that are accessible, with their pids.
    pub(crate) fn read_all() -> io::Result<Vec<(i32, Self)>> {
        let mut all = Vec::new();
        for pid in all_pids()? {
            all.extend(read_process_file(pid, "environ")?.map(|bytes| (pid, Self(bytes))));
        }
        Ok(all)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.split(|byte| *byte == 0).find_map(|variable| {
            let variable = std::str::from_utf8(variable).ok()?;
            variable.strip_prefix(name)?.strip_prefix('=')
        })
    }

    fn is_from_other_epoch(&self, epoch: AgentEpoch, work_dir_id: &str, address: &str) -> bool {
        let Some(other_epoch) = self.get(EPOCH) else {
            return false;
        };
        let is_same_location =
            self.get(WORK_DIR_ID) == Some(work_dir_id) || self.get(ADDRESS) == Some(address);
        is_same_location && other_epoch != epoch.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn environment(variables: &[(&str, &str)]) -> Environment {
        let variables = variables
            .iter()
            .map(|(name, value)| format!("{name}={value}\0"));
        Environment(variables.collect::<String>().into_bytes())
    }

    #[test]
    fn only_other_epochs_of_this_directory_or_address_are_strays() {
        let mine = AgentEpoch(1).to_string();
        let other_epoch = AgentEpoch(2).to_string();
        for (epoch, work_dir, address, expect) in [
            (&other_epoch, "/w", "1.1.1.1:1", true),
            (&other_epoch, "/elsewhere", "1.1.1.1:1", true),
            (&other_epoch, "/w", "1.1.1.1:2", true),
            (&other_epoch, "/elsewhere", "1.1.1.1:2", false),
            (&mine, "/w", "1.1.1.1:1", false),
        ] {
            let process =
                environment(&[(EPOCH, epoch), (WORK_DIR_ID, work_dir), (ADDRESS, address)]);
            let stray = process.is_from_other_epoch(AgentEpoch(1), "/w", "1.1.1.1:1");
            assert_eq!(stray, expect, "{epoch} {work_dir} {address}");
        }
        let unmarked = environment(&[(WORK_DIR_ID, "/w")]);
        assert!(!unmarked.is_from_other_epoch(AgentEpoch(1), "/w", "1.1.1.1:1"));
    }

    #[test]
    fn a_longer_name_is_another_name() {
        let process = environment(&[
            ("REGENCY_CONTAINER_ID_X", "a"),
            ("REGENCY_CONTAINER_ID", "b"),
        ]);
        assert_eq!(process.get("REGENCY_CONTAINER_ID"), Some("b"));
        assert_eq!(process.get("NOPE"), None);
    }
}
