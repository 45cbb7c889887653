//! The problems of a restored cluster: its wait for agents, and the drains that it holds.
//!
//! A backup may be outdated. So the cluster waits until its agents have reported what they run, and
//! the backup's drains and maintenance are *held*: suspended until an operator decides on them.

use regency_state::State;

use super::drains::{DRAIN_PREFIX, HeldDrain};
use super::holds::read_holds;
use super::maintenance::{HeldMaintenance, MAINTENANCE_PREFIX};
use super::record::{RestorePhase, awaited_agents, phase};

/// Something that waits since a restore. Its runbook is `restore-waits`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreProblem {
    /// `cluster`, or a host name.
    pub subject: String,
    /// The description for operators.
    pub message: String,
}

/// The cluster's wait for its agents, and each held drain and maintenance. Held apps and runs are not included.
#[must_use]
pub fn problems(state: &State) -> Vec<RestoreProblem> {
    let mut problems = Vec::new();
    if let Some(reason) = waiting_reason(state) {
        problems.push(RestoreProblem {
            subject: "cluster".to_owned(),
            message: format!(
                "the restored cluster launches, kills and schedules nothing: {reason}"
            ),
        });
    }
    let problem = |subject: &str, hold: String| RestoreProblem {
        subject: subject.to_owned(),
        message: format!(
            "{hold} is held since the restore; resume it with 'regency snapshot release', or end it with 'regency snapshot release --discard-drains'"
        ),
    };
    for (_, hold) in read_holds::<HeldDrain>(state, DRAIN_PREFIX) {
        problems.push(problem(&hold.hostname, hold.to_string()));
    }
    for (_, hold) in read_holds::<HeldMaintenance>(state, MAINTENANCE_PREFIX) {
        problems.push(problem(hold.name(), hold.to_string()));
    }
    problems
}

fn waiting_reason(state: &State) -> Option<String> {
    Some(match phase(state) {
        RestorePhase::Active => return None,
        RestorePhase::Unprepared => "its holds could not be stored, see the leader's log; compare the apps with their tasks, then run 'regency snapshot release'".to_owned(),
        // A backup that is restored only to be read, beside the real cluster, gets no agents and must never act.
        RestorePhase::Idle => "no agent has attached; if none is left, run 'regency snapshot release', but never on a copy for inspection".to_owned(),
        RestorePhase::Reporting(_) => match awaited_agents(state).next() {
            Some(first) => format!(
                "{} agent(s) of the backup, such as {}, have not reported and are not unreachable yet",
                awaited_agents(state).count(),
                first.spec.hostname
            ),
            None => "it waits briefly for agents that are newer than the backup".to_owned(),
        },
    })
}
