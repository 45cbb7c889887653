//! The ledger of the commands that agents really started, and the invariants of attempts. They are computed from the
//! processes and from the masters' records of tasks, and share no code with the engine.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use regency_agent_core::{Exit, LaunchId};
use regency_api::jobs::{Run, RunState};
use regency_jobs::RunKey;
use regency_state::State;
use regency_state_testkit::agent::{AgentHarness, ProcessPhase};
use regency_types::TaskState;
use regency_wire::v1::TaskStatus;
use regency_wire::v1::task_status::Reason;
use regency_workload::Unrestricted;
use regency_workload::framework::JOBS;

use super::replica::Replica;
use super::workload::{Job, Workload};
use super::{JobCoverage, job_id, view};
use crate::invariants::{CheckResult, Violation};

/// The error of the ledger's durations: it sees starts and ends after the step in which they happen.
const PRECISION_MS: u64 = 100;

/// A command that was started.
#[derive(Debug)]
struct Attempt {
    id: LaunchId,
    run: RunKey,
    index: u32,
    started_ms: u64,
    /// Its exit, and for how long it ran.
    end: Option<(Exit, u64)>,
    got_sigterm: bool,
}

impl Attempt {
    /// For how long it ran, if it exited with 0.
    fn ms_to_success(&self) -> Option<u64> {
        self.end
            .filter(|(exit, _)| *exit == Exit::Exited(0))
            .map(|(_, ms)| ms)
    }

    fn may_have_succeeded(&self, job: &Job) -> bool {
        self.ms_to_success().is_some_and(|ms| {
            job.timeout_seconds
                .is_none_or(|it| ms <= it * 1000 + PRECISION_MS)
        })
    }

    fn has_surely_succeeded(&self, job: &Job) -> bool {
        let is_in_time = |ms| {
            job.timeout_seconds
                .is_none_or(|it| ms + PRECISION_MS <= it * 1000)
        };
        !self.got_sigterm && self.ms_to_success().is_some_and(is_in_time)
    }
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    attempts: BTreeMap<LaunchId, Attempt>,
    /// Launches whose result the masters will never learn.
    lost: BTreeSet<LaunchId>,
    /// Launches whose agent was unreachable at some time.
    unreachable: BTreeSet<LaunchId>,
    /// Launches that their agent reported as killed by a drain.
    drained: BTreeSet<LaunchId>,
    /// Launches that had ended when their agent went away, perhaps without the update with the time of their end.
    untimed: BTreeSet<LaunchId>,
    pub(super) coverage: JobCoverage,
}

impl Ledger {
    pub(super) fn count(&mut self, situation: &'static str) {
        *self.coverage.entry(situation).or_default() += 1;
    }

    /// Records what one entry did to tasks.
    pub(super) fn follow_masters(&mut self, before: &State, after: &State) {
        for task in before
            .tasks()
            .chain(after.tasks())
            .filter(|it| it.is_terminal())
        {
            if task.is_lost_by_agent
                || !after
                    .agent(&task.agent)
                    .is_some_and(|it| it.is_registered())
            {
                self.untimed.insert(LaunchId {
                    key: task.key.clone(),
                    generation: task.generation,
                });
            }
        }
        for change in after.tasks_since(before) {
            let Some(task) = change
                .after
                .or(change.before)
                .filter(|it| JOBS.has_id(it.key.framework.as_str()))
            else {
                continue;
            };
            let id = LaunchId {
                key: task.key.clone(),
                generation: task.generation,
            };
            let status = TaskStatus::decode(&*task.status).expect("an agent has encoded it");
            if status.reason == Some(Reason::AgentDraining as i32) {
                self.drained.insert(id.clone());
            }
            let is_removed = change.after.is_none()
                && (!task.is_terminal() || after.framework(&task.key.framework).is_none());
            if is_removed
                || matches!(
                    task.state,
                    TaskState::Gone | TaskState::GoneByOperator | TaskState::Lost
                )
            {
                self.lost.insert(id);
            } else if task.state == TaskState::Unreachable {
                self.unreachable.insert(id);
            }
        }
    }

    /// Records the processes of an agent, and returns those that are new.
    pub(super) fn follow_agent(&mut self, machine: &AgentHarness, now_ms: u64) -> Vec<LaunchId> {
        let mut new = Vec::new();
        for id in machine
            .starts()
            .keys()
            .filter(|it| JOBS.has_id(it.key.framework.as_str()))
        {
            let attempt = self.attempts.entry(id.clone()).or_insert_with(|| {
                let (run, index, _) =
                    RunKey::from_task_id(id.key.task.as_str()).expect("the engine made the id");
                new.push(id.clone());
                Attempt {
                    id: id.clone(),
                    run,
                    index,
                    started_ms: now_ms,
                    end: None,
                    got_sigterm: false,
                }
            });
            attempt.got_sigterm |= machine.got_sigterm(id);
            if let Some(ProcessPhase::Over(exit)) = machine.process(id) {
                attempt
                    .end
                    .get_or_insert((exit, now_ms - attempt.started_ms));
            }
        }
        new
    }

    /// The attempts of a run, in the order of their launch.
    fn attempts_of(&self, run: &RunKey) -> Vec<&Attempt> {
        let mut all: Vec<_> = self.attempts.values().filter(|it| it.run == *run).collect();
        all.sort_by_key(|it| it.id.generation);
        all
    }

    /// Whether the job allows a further attempt in place of this one, without using a retry.
    fn is_replaceable(&self, attempt: &Attempt, job: &Job) -> bool {
        job.retries_unreachable && self.unreachable.contains(&attempt.id)
    }

    fn is_given_up(&self, attempt: &Attempt, job: &Job) -> bool {
        let is_untimed = job.timeout_seconds.is_some() && self.untimed.contains(&attempt.id);
        is_untimed || self.lost.contains(&attempt.id) || self.is_replaceable(attempt, job)
    }

    fn n_running(&self, run: &RunKey, job: &Job) -> usize {
        self.attempts_of(run)
            .iter()
            .filter(|it| it.end.is_none() && !self.is_given_up(it, job))
            .count()
    }

    fn has_succeeded(&self, run: &RunKey, job: &Job) -> bool {
        let all = self.attempts_of(run);
        (0..job.count).all(|index| {
            all.iter()
                .any(|it| it.index == index && it.may_have_succeeded(job))
        })
    }

    /// Checks that a command was allowed to start.
    pub(super) fn check_start(
        &mut self,
        id: &LaunchId,
        workload: &Workload,
        replica: &Replica,
    ) -> CheckResult {
        let Attempt { run, index, .. } = &self.attempts[id];
        let job = &workload.0[run.job.as_str()];
        let mut same = self.attempts_of(run);
        same.retain(|it| it.index == *index);
        let earlier = &same[..same.len() - 1];
        let has_failed = |it: &Attempt| it.end.is_some() && !it.has_surely_succeeded(job);
        if let Some(it) = earlier
            .iter()
            .find(|it| !has_failed(it) && !self.is_given_up(it, job))
        {
            return Err(Violation::new(
                "no attempt twice",
                format!("{id} starts after {it:?}"),
            ));
        }
        let is_excused_by_drain = |it: &Attempt| job.retries > 0 && self.drained.contains(&it.id);
        if earlier
            .iter()
            .filter(|it| !self.is_replaceable(it, job) && !is_excused_by_drain(it))
            .count()
            > job.retries
        {
            return Err(Violation::new(
                "retries",
                format!("{id} starts after {earlier:?} of {job:?}"),
            ));
        }
        if self.n_running(run, job) > job.parallelism {
            return Err(Violation::new(
                "parallelism",
                format!("{id} is one too many for {job:?}"),
            ));
        }
        for (name, condition) in &job.parents {
            let parent = &workload.0[name];
            let key = RunKey {
                id: run.id.clone(),
                job: job_id(name),
            };
            let shown =
                view(&replica.catalog, &replica.state, &Unrestricted).run(&key.job, &key.id);
            let state = shown.map_or(RunState::Other, |it| it.state);
            let is_met = match *condition {
                "succeeded" => self.has_succeeded(&key, parent),
                "failed" => state == RunState::Failed,
                _ => state.has_ended(),
            };
            if !is_met || self.n_running(&key, parent) > 0 {
                return Err(Violation::new(
                    "dependencies",
                    format!("{id} starts while {name} is {}", state.name()),
                ));
            }
        }
        let situations = [
            ("retries", !earlier.is_empty()),
            (
                "replacements of lost attempts",
                earlier.iter().any(|it| self.is_given_up(it, job)),
            ),
            ("starts after dependencies", !job.parents.is_empty()),
        ];
        situations
            .into_iter()
            .filter(|it| it.1)
            .for_each(|it| self.count(it.0));
        Ok(())
    }

    /// Checks the result of an ended run.
    pub(super) fn check_end(&mut self, run: &Run, workload: &Workload) -> CheckResult {
        let job = &workload.0[run.job.as_str()];
        let key = RunKey {
            id: run.id.as_str().into(),
            job: job_id(&run.job),
        };
        let all = self.attempts_of(&key);
        let is_known_success =
            |it: &&Attempt| it.has_surely_succeeded(job) && !self.is_given_up(it, job);
        let is_true = match run.state {
            RunState::Succeeded => self.has_succeeded(&key, job),
            RunState::Failed | RunState::TimedOut => {
                all.iter().copied().filter(is_known_success).count() < job.count as usize
            }
            _ => true,
        };
        if !is_true {
            return Err(Violation::new(
                "results",
                format!("{run:?} of {job:?} after {all:?}"),
            ));
        }
        let is_late = |it: &&Attempt| {
            !it.got_sigterm && it.ms_to_success().is_some() && !it.may_have_succeeded(job)
        };
        let situations = [
            ("late exits with 0", all.iter().any(is_late)),
            ("scheduled runs", run.due_ms.is_some()),
        ];
        situations
            .into_iter()
            .filter(|it| it.1)
            .for_each(|it| self.count(it.0));
        Ok(())
    }
}
