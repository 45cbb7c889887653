//! The recorded history of a workflow that runs on a schedule and on request.
//!
//! [`ROOT`] is an array of two, whose second index fails once. [`CHILD`] and [`SLOW`] follow it. [`SLOW`] times out and
//! then exits with 0; [`CLEANUP`] follows its failure, and [`NEVER_RUN`] would follow its success.
//!
//! Each restore from a backup begins a new *epoch* of the test, with a history of its own.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// The job with the schedule.
pub const ROOT: &str = "chaos-root";
/// Depends on the success of [`ROOT`].
pub const CHILD: &str = "chaos-child";
/// Depends on the success of [`ROOT`], and runs past its timeout.
pub const SLOW: &str = "chaos-slow";
/// Depends on the failure of [`SLOW`].
pub const CLEANUP: &str = "chaos-cleanup";
/// Depends on the success of [`SLOW`].
pub const NEVER_RUN: &str = "chaos-unreachable";

/// Job, index and attempt of each task that one trigger must start.
pub const TASKS_PER_TRIGGER: [(&str, u32, u32); 6] = [
    (ROOT, 0, 1),
    (ROOT, 1, 1),
    (ROOT, 1, 2),
    (CHILD, 0, 1),
    (SLOW, 0, 1),
    (CLEANUP, 0, 1),
];

/// The triggers of the workflow, and what its tasks did.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct JobHistory {
    /// The due times of this epoch in RFC 3339, and the keys of its acknowledged submissions.
    pub triggers: Vec<String>,
    /// The lines that tasks wrote, in order, including those of earlier epochs.
    pub ledger: Vec<LedgerLine>,
    /// The runs of [`SLOW`] that the masters count as succeeded.
    pub slow_succeeded: u64,
}

/// The start or the successful end of a task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LedgerLine {
    /// Whether it is the end.
    pub is_end: bool,
    /// The due time or submission that started the workflow.
    pub trigger: String,
    /// The job.
    pub job: String,
    /// The index in its array.
    pub index: u32,
    /// The attempt of that index, from 1.
    pub attempt: u32,
    /// The time of the agent, in seconds since 1970.
    pub at_secs: u64,
}

impl JobHistory {
    /// Trigger, job, index and attempt of each task that should have started, and has not.
    #[must_use]
    pub fn unstarted_tasks(&self) -> Vec<(&str, &str, u32, u32)> {
        let started: BTreeSet<_> = self.ledger.iter().map(LedgerLine::task).collect();
        let expected = self.triggers.iter().flat_map(|trigger| {
            TASKS_PER_TRIGGER.map(|(job, index, attempt)| (trigger.as_str(), job, index, attempt))
        });
        expected.filter(|task| !started.contains(task)).collect()
    }
}

impl LedgerLine {
    /// Parses `start|end TRIGGER JOB INDEX ATTEMPT SECONDS`.
    #[must_use]
    pub fn parse(line: &str) -> Option<Self> {
        let fields: Vec<&str> = line.split(' ').collect();
        let [event @ ("start" | "end"), trigger, job, index, attempt, at] = fields[..] else {
            return None;
        };
        Some(Self {
            is_end: event == "end",
            trigger: trigger.to_owned(),
            job: job.to_owned(),
            index: index.parse().ok()?,
            attempt: attempt.parse().ok()?,
            at_secs: at.parse().ok()?,
        })
    }

    /// Its trigger, job, index and attempt.
    #[must_use]
    pub fn task(&self) -> (&str, &str, u32, u32) {
        (&self.trigger, &self.job, self.index, self.attempt)
    }
}
