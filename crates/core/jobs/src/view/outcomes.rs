//! The ends of runs and attempts between two catalogs, and the last success of a job, for metrics and the log.

use prost::Message as _;
use regency_api::jobs::RunState;
use regency_state::differences;
use regency_state::model::Task;
use regency_types::{AgentId, DurationMs, TaskState, WallTime};
use regency_wire::v1::TaskStatus;
use regency_workload::framework;

use super::run::end_reason;
use crate::run::{Outcome, PendingRetry, Run};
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
        /// The host name of its agent, or the id of one in another cluster.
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
    /// The role of a job that is defined, or else that of its orphans.
    #[must_use]
    pub fn role_of(&self, job: &JobId) -> Option<&str> {
        self.definition(job).map(|it| it.role()).or_else(|| {
            let (job, id) = self.orphans.iter().find(|it| it.0 == *job)?.clone();
            let task = self.tasks.get(&RunKey { job, id })?.values().next()?;
            Some(task.role.as_str())
        })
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
        let host = |agent: &AgentId| {
            let host = self.hosts.get(agent).or_else(|| before.hosts.get(agent));
            host.map(|it| it.name.as_str())
        };
        for task in framework::JOBS.completed_since(&before.state, &self.state) {
            events.extend(self.unlisted_failure(before, task, host(&task.agent)));
        }
        for change in differences(&before.runs, &self.runs) {
            if let Some(run) = change.after {
                add_events(change.before.map(AsRef::as_ref), run, host, &mut events);
            }
        }
        events
    }

    /// The failure of a completed task for which the short history of its run had no room.
    fn unlisted_failure<'a>(
        &'a self,
        before: &Self,
        task: &Task,
        host: Option<&'a str>,
    ) -> Option<RunEvent<'a>> {
        let (key, index, launch) = RunKey::from_task_id(task.key.task.as_str())?;
        let run = self.runs.get(&key)?;
        let earlier = before.runs.get(&key);
        let attempt = earlier.and_then(|old| {
            let retries = old.retrying.iter().map(PendingRetry::attempt);
            old.active
                .iter()
                .copied()
                .chain(retries)
                .find(|it| it.index == index)
        });
        let has_failed = match task.state {
            TaskState::Finished | TaskState::Dropped => false,
            _ if task.kill.is_some() => attempt.is_some_and(|it| it.timed_out),
            state => state != TaskState::Killed,
        };
        let is_listed = [Some(run), earlier].into_iter().flatten().any(|run| {
            let mut listed = run.recent_attempts.iter().chain(&run.first_failure);
            listed.any(|it| it.launch == launch)
        });
        let is_unjudged = run.active.iter().any(|it| it.launch == launch);
        (has_failed && !is_listed && !is_unjudged).then(|| RunEvent {
            run: &run.key,
            version: run.version,
            message: TaskStatus::decode(task.status.clone()).map_or_else(
                |error| error.to_string(),
                |it| it.message.unwrap_or_default(),
            ),
            kind: RunEventKind::AttemptFailed {
                index,
                attempt: attempt.unwrap_or_default().number(),
                host,
            },
        })
    }
}

fn add_events<'a>(
    before: Option<&Run>,
    run: &'a Run,
    host: impl Fn(&AgentId) -> Option<&'a str>,
    events: &mut Vec<RunEvent<'a>>,
) {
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
                host: ended
                    .agent
                    .as_deref()
                    .map(|id| AgentId::new(id).ok().and_then(|it| host(&it)).unwrap_or(id)),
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
