//! Runs and their attempts, as `/regency/jobs` shows them.
//!
//! An *attempt* is one task for one *index* of a run. In a gang, whose tasks all run together, the
//! indexes are called *ranks*.
//!
//! A run can be sent to another cluster, called a *peer*. Its tasks then run there, and its *peer placement* records
//! what this cluster knows about them.

use std::sync::Arc;

use regency_api::jobs::{self as api, IndexCounts, RunList, RunState, Workflow};
use regency_planner::Owner;
use regency_state::model::Task;
use regency_types::{AgentId, TaskState};
use regency_workload::Error;
use regency_workload::framework::JOBS;
use regency_workload::template::Labels;

use super::View;
use super::pool_waiting::without_hidden_pool;
use crate::engine::command_start_time;
use crate::run::{ActiveAttempt, EndedAttempt, Outcome, Preemption, Run};
use crate::workflow::in_dependency_order;
use crate::{Catalog, JobId, RunId};

/// Most running attempts that one run shows.
const ACTIVE_LISTED_MAX: usize = 100;

impl View<'_> {
    /// One run.
    ///
    /// # Errors
    /// If there is none, or the reader may not see it.
    pub fn run(&self, job: &JobId, id: &RunId) -> Result<api::Run, Error> {
        Ok(self.describe(self.catalog.visible_run(job, id, self.reader.rights)?))
    }

    /// The runs that were started together with one.
    ///
    /// # Errors
    /// If there is no such run, or the reader may not see it.
    pub fn workflow(&self, job: &JobId, id: &RunId) -> Result<Workflow, Error> {
        let id = &self
            .catalog
            .visible_run(job, id, self.reader.rights)?
            .key
            .id;
        let runs = self
            .catalog
            .workflow_runs(id)
            .filter(|step| self.catalog.is_run_visible(step, self.reader.rights));
        let runs = in_dependency_order(runs.collect(), |child, parent| {
            child.parents.iter().any(|it| it.id == parent.key.job)
        });
        Ok(Workflow {
            id: id.to_string(),
            runs: runs.into_iter().map(|it| self.describe(it)).collect(),
        })
    }

    /// One page of the runs of a job, the newest first.
    ///
    /// # Errors
    /// If there is no such job, or the reader may not see it.
    pub fn runs(&self, job: &JobId, offset: usize, limit: usize) -> Result<RunList, Error> {
        self.catalog.visible_job(job, self.reader.rights)?;
        let runs = self
            .catalog
            .unfinished_runs(job)
            .chain(self.catalog.finished_runs(job));
        let mut runs: Vec<&Arc<Run>> = runs
            .filter(|it| self.catalog.is_run_visible(it, self.reader.rights))
            .collect();
        runs.sort_by_key(|it| it.creation_order());
        let page = runs.iter().rev().skip(offset).take(limit);
        Ok(RunList {
            runs: page.map(|it| self.describe(it)).collect(),
            total: runs.len(),
        })
    }

    pub(super) fn describe(&self, run: &Run) -> api::Run {
        let due = run.origin.due.as_ref();
        let shows_outputs = !run.outputs.is_empty() && (self.reader.may_read_sandbox)(&run.user);
        let mut response = api::Run {
            job: run.key.job.to_string(),
            id: run.key.id.to_string(),
            state: state(self.catalog, run),
            reason: match run.end {
                Some(_) => end_reason(run),
                None => self.waiting_reason(run),
            },
            exit_status: run.exit_status(),
            schedule: due.map(|it| format!("{}/{}", it.job, it.schedule)),
            due_ms: due.map(|it| it.time.0),
            backfill: run.origin.is_backfill,
            submitter: run.submitter.clone(),
            priority: run.priority,
            env: run.origin.env.clone(),
            outputs: if shows_outputs {
                run.outputs.clone()
            } else {
                Labels::new()
            },
            dependencies: run
                .parents
                .iter()
                .map(|parent| parent.id.to_string())
                .collect(),
            created_ms: run.created.0,
            started_ms: run.started.map(|it| it.0),
            finished_ms: run.end.map(|it| it.wall.0),
            indexes: IndexCounts {
                total: run.count,
                waiting: run.n_waiting(),
                running: run.active.len() as u32,
                succeeded: run.n_succeeded(),
                failed: run.failed.len(),
                skipped: run.count - run.n_selected(),
            },
            failed_indexes: run.failed.to_string(),
            launches: run.launches,
            attempts: self.attempts(run),
            // A claim is resources that the planner has kept for the run. `last_claim` has the pool and the time of the
            // latest launch on such resources.
            pool: run.last_claim.as_ref().map(|(pool, _)| pool.clone()),
            // In a pool with a price, runs bid for claims, and `award` has the price at which this run has won. The
            // price is reported only once the run has launched on a claim.
            price: match run.award {
                Some(award) if run.last_claim.is_some() => Some(award.price.to_f64()),
                _ => None,
            },
            paid: run.paid.to_f64(),
            preemptions: run
                .preemptions
                .iter()
                .map(|it| self.preemption(it))
                .collect(),
            cluster: None,
        };
        if let Some(placement) = run.peer_placement() {
            placement.add_peer_attempts_to(&mut response);
        }
        response
    }

    /// The ended attempts that a run keeps and its first running ones, in the order of launch.
    fn attempts(&self, run: &Run) -> Vec<api::Attempt> {
        let framework = JOBS.id(&self.catalog.state).to_string();
        let ended = run
            .first_failure
            .iter()
            .chain(&run.recent_attempts)
            .map(|it| (it.launch, self.ended_attempt(run, it)));
        let active = run
            .active
            .iter()
            .take(ACTIVE_LISTED_MAX)
            .map(|it| (it.launch, self.active_attempt(run, it)));
        let mut attempts: Vec<_> = ended.chain(active).collect();
        attempts.sort_by_key(|(launch, _)| *launch);
        attempts
            .into_iter()
            .map(|(_, attempt)| api::Attempt {
                framework_id: framework.clone(),
                hostname: attempt.agent_id.as_deref().and_then(|id| self.hostname(id)),
                ..attempt
            })
            .collect()
    }

    fn hostname(&self, agent: &str) -> Option<String> {
        let agent = self.catalog.state.agent(&AgentId::new(agent).ok()?)?;
        Some(agent.spec.hostname.clone())
    }

    pub(super) fn preemption(&self, preemption: &Preemption) -> api::Preemption {
        let rule = without_hidden_pool(&preemption.cause.rule, |pool| {
            self.reader.rights.may_view_pool(pool)
        });
        api::Preemption {
            number: preemption.number,
            time_ms: preemption.wall.0,
            tasks: preemption.tasks,
            cause: match &preemption.cause.claimant {
                Some(name) if self.may_see_owner(&Owner::from_text(name)) => {
                    format!("for {name}, {rule}")
                }
                Some(_) => format!("for the work of another user, {rule}"),
                None => rule,
            },
        }
    }

    fn active_attempt(&self, run: &Run, attempt: &ActiveAttempt) -> api::Attempt {
        let task = self.catalog.task_of(run, attempt);
        api::Attempt {
            task_id: run.task_id(attempt),
            agent_id: task.map(|it| it.agent.to_string()),
            index: attempt.index,
            attempt: attempt.number(),
            state: if run.must_kill(attempt) {
                RunState::Stopping
            } else {
                RunState::Running
            },
            step: task.and_then(|it| step_of(it)).map(str::to_owned),
            started_ms: task.and_then(|it| command_start_time(it)).map(|it| it.0),
            ..api::Attempt::default()
        }
    }

    fn ended_attempt(&self, run: &Run, attempt: &EndedAttempt) -> api::Attempt {
        let stderr = self
            .catalog
            .stderr
            .get(&run.key)
            .filter(|it| it.launch == attempt.launch);
        api::Attempt {
            task_id: run.key.task_id(attempt.index, attempt.launch),
            agent_id: attempt.agent.clone(),
            index: attempt.index,
            attempt: attempt.attempt,
            state: attempt.outcome.into(),
            exit_status: attempt.status,
            message: Some(attempt.message.clone()).filter(|it| !it.is_empty()),
            started_ms: attempt.started.map(|it| it.0),
            finished_ms: Some(attempt.finished.0),
            stderr: stderr
                .filter(|_| (self.reader.may_read_sandbox)(&run.user))
                .map(|it| it.text.clone()),
            ..api::Attempt::default()
        }
    }
}

fn step_of(task: &Task) -> Option<&'static str> {
    match task.state {
        _ if task.is_terminal() => None,
        TaskState::Unreachable => None,
        _ if task.kill.is_some() => Some("kill"),
        TaskState::Staging | TaskState::Starting => Some("prepare"),
        _ => None,
    }
}

pub(super) fn state(catalog: &Catalog, run: &Run) -> RunState {
    match run.end {
        Some(end) => end.outcome.into(),
        None if catalog.unknown_state_reason(run).is_some() => RunState::Unknown,
        None if run.stop_request.is_some() => RunState::Stopping,
        None if !run.active.is_empty()
            || run.peer_placement().is_some_and(|it| it.n_running > 0) =>
        {
            RunState::Running
        }
        None if catalog.is_held_after_restore(run) => RunState::Held,
        None => RunState::Waiting,
    }
}

/// The reason why a finished run was stopped or has failed; `None` for a success.
pub(super) fn end_reason(run: &Run) -> Option<String> {
    if let Some(stop) = &run.stop_request {
        return Some(stop.reason.clone());
    }
    let failure = run.first_failure.as_ref()?;
    let attempts = if failure.attempt > 1 {
        format!(" (attempt {})", failure.attempt)
    } else {
        String::new()
    };
    Some(match run.count {
        1 => format!("{}{attempts}", failure.message),
        _ if run.is_gang => format!(
            "rank {} ended the gang: {}{attempts}",
            failure.index, failure.message
        ),
        _ => format!(
            "{} of {} failed; first index {}: {}{attempts}",
            run.failed.len(),
            run.n_selected(),
            failure.index,
            failure.message
        ),
    })
}

impl From<Outcome> for RunState {
    fn from(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Succeeded => Self::Succeeded,
            Outcome::Failed => Self::Failed,
            Outcome::TimedOut => Self::TimedOut,
            Outcome::Stopped => Self::Stopped,
            Outcome::Skipped => Self::Skipped,
            Outcome::Lost => Self::Lost,
            Outcome::Preempted => Self::Preempted,
        }
    }
}
