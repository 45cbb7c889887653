//! The ends of runs and attempts between two catalogs, and the last success of a job, for metrics and the log.

use regency_api::jobs::RunState;
use regency_state::differences;
use regency_types::{DurationMs, WallTime};

use super::run::end_reason;
use crate::run::{Outcome, Run};
use crate::{Catalog, Definition, JobId, RunKey};

/// The outcomes of runs, as `RunState` names them.
pub const RUN_OUTCOMES: [&str; 5] = ["succeeded", "failed", "timed_out", "stopped", "skipped"];

/// The end of a run, or the failure of one of its attempts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunEvent<'a> {
    /// The run.
    pub run: &'a RunKey,
    /// The number of its job's version.
    pub version: u64,
    /// The reason of an end other than a success, or the message of the attempt.
    pub message: String,
    /// What has happened.
    pub kind: RunEventKind<'a>,
}

/// What has happened to a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RunEventKind<'a> {
    /// It has ended.
    Ended {
        /// The position in [`RUN_OUTCOMES`].
        outcome: usize,
        /// Whether it has failed or timed out.
        is_failure: bool,
    },
    /// An attempt has failed, timed out or was lost.
    AttemptFailed {
        /// Its index in the array.
        index: u32,
        /// Its number among the attempts of that index.
        attempt: u32,
        /// Its agent.
        host: Option<&'a str>,
    },
}

/// The last run of a job that has succeeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastSuccess {
    /// Its end.
    pub at: WallTime,
    /// The time since its first launch; `None` once the run is no longer kept.
    pub duration: Option<DurationMs>,
}

impl Definition {
    /// The role of its tasks, or the first of its pools.
    #[must_use]
    pub fn role(&self) -> &str {
        &self.job.run.roles()[0]
    }
}

impl Catalog {
    /// The role of a job that is defined.
    #[must_use]
    pub fn role_of(&self, job: &JobId) -> Option<&str> {
        self.definition(job).map(|it| it.role())
    }

    /// `None` if no run of it has succeeded.
    #[must_use]
    pub fn last_success(&self, job: &JobId) -> Option<LastSuccess> {
        let successes = self.finished_runs(job).filter_map(|run| {
            let at = run.end.filter(|it| it.outcome == Outcome::Succeeded)?.wall;
            let duration = run.started.map(|it| DurationMs(at.0.saturating_sub(it.0)));
            Some(LastSuccess { at, duration })
        });
        let pruned = self.jobs.get(job)?.record.pruned_totals.last_success;
        let pruned = pruned.map(|at| LastSuccess { at, duration: None });
        pruned.into_iter().chain(successes).max_by_key(|it| it.at)
    }

    /// What has happened to the runs since an earlier catalog, as far as their records still tell.
    #[must_use]
    pub fn run_events_since<'a>(&'a self, before: &'a Self) -> Vec<RunEvent<'a>> {
        let mut events = Vec::new();
        for change in differences(&before.runs, &self.runs) {
            if let Some(run) = change.after {
                add_events(change.before.map(AsRef::as_ref), run, &mut events);
            }
        }
        events
    }
}

fn add_events<'a>(before: Option<&Run>, run: &'a Run, events: &mut Vec<RunEvent<'a>>) {
    let mut add = |message, kind| {
        events.push(RunEvent {
            run: &run.key,
            version: run.version,
            message,
            kind,
        });
    };
    for ended in run.recent_attempts.iter().chain(&run.first_failure) {
        let had_ended = before.is_some_and(|old| {
            ended.launch <= old.launches && old.active.iter().all(|it| it.launch != ended.launch)
        });
        if !had_ended && (ended.outcome.is_failure() || ended.outcome == Outcome::Lost) {
            let kind = RunEventKind::AttemptFailed {
                index: ended.index,
                attempt: ended.attempt,
                host: ended.agent.as_deref(),
            };
            add(ended.message.clone(), kind);
        }
    }
    if let Some(end) = run
        .end
        .filter(|_| before.is_none_or(|it| it.end != run.end))
    {
        let name = RunState::from(end.outcome).name().replace(' ', "_");
        let outcome = RUN_OUTCOMES.iter().position(|it| *it == name);
        let kind = RunEventKind::Ended {
            outcome: outcome.expect("a run has no other outcome"),
            is_failure: end.outcome.is_failure(),
        };
        add(end_reason(run).unwrap_or_default(), kind);
    }
}
