//! The result of an attempt, derived from the state and the status updates of its task.
//!
//! An *attempt* is one task of a job's run. The job engine calls `AttemptJudge::update_and_judge` for each active
//! attempt, to learn whether it has ended and with what outcome.
//!
//! The masters store two things about a task's progress: its newest `TaskState`, and the status update (a `TaskStatus`)
//! that awaits acknowledgement, which may be older. So a task can be known to have ended before its *terminal update*
//! arrives. Only that update has the command's exit status and end time, so the verdict may have to wait for it.
//!
//! The methods of `AttemptJudge` that compare a task's duration with the job's timeout are in `timeout.rs`, and those
//! that compare its end with the run's deadline in `deadline.rs`.

use std::sync::Arc;

use prost::Message as _;
use regency_agent_core::Exit;
use regency_api::jobs::TIMED_OUT_STATUS;
use regency_state::model::{AgentPhase, Task};
use regency_types::{ClusterTime, DurationMs, TaskState, WallTime};
use regency_wire::v1::TaskStatus;
use regency_wire::v1::task_status::Reason;
use regency_workload::framework::JOBS;

use super::Inputs;
use super::agenda::earliest;
use crate::outputs;
use crate::run::{ActiveAttempt, DRAINED_MESSAGE, EndedAttempt, Outcome, Run, short_message};
use crate::spec::RunSpec;

/// The interval at which an ended task is checked while its terminal update is missing.
const TERMINAL_UPDATE_POLL: DurationMs = DurationMs::from_secs(5);

/// Whether and how an attempt has ended, as far as its task shows it.
#[derive(Debug)]
pub(super) enum Verdict {
    /// The attempt has not ended. It must be judged again at `next_check`, even if nothing changes.
    Active {
        next_check: Option<ClusterTime>,
    },
    /// The task's command certainly never started.
    NeverRan,
    /// Its agent has been unreachable for longer than the job waits; the task is killed and its result ignored.
    Abandoned(EndedAttempt),
    Ended(EndedAttempt),
}

/// The context in which the attempts of one run are judged.
pub(super) struct AttemptJudge<'a> {
    pub(super) inputs: Inputs<'a>,
    pub(super) spec: &'a RunSpec,
    pub(super) run: &'a Run,
}

impl AttemptJudge<'_> {
    /// Judges an attempt, and updates its `start` and `timed_out` if the job has a time limit.
    pub(super) fn update_and_judge(&self, attempt: &mut ActiveAttempt) -> Verdict {
        let Some(task) = self.task_of(attempt) else {
            return self.judge_completed(attempt);
        };
        let unacked_update = task
            .unacked
            .as_ref()
            .map(|update| (update.state, decode_status(&update.status)));
        self.record_start(attempt, task, unacked_update.as_ref());
        if let Some((state, update)) = &unacked_update
            && state.is_terminal()
        {
            return self.judge_end(attempt, task, Some(update));
        }
        if !task.is_terminal() {
            return self.judge_running(attempt, task);
        }
        if self.should_await_terminal_update(task) {
            return Verdict::Active {
                next_check: Some(self.inputs.now + TERMINAL_UPDATE_POLL),
            };
        }
        self.judge_end(attempt, task, None)
    }

    pub(super) fn task_of(&self, attempt: &ActiveAttempt) -> Option<&Arc<Task>> {
        self.inputs.catalog.task_of(self.run, attempt)
    }

    /// Whether an attempt that has ended was killed before its command could begin.
    pub(super) fn was_killed_during_launch(&self, attempt: &ActiveAttempt) -> bool {
        let task = self
            .task_of(attempt)
            .or_else(|| self.completed_task(attempt));
        let status = task.map(|it| decode_status(&it.status));
        has_reason(status.as_ref(), Reason::TaskKilledDuringLaunch)
    }

    /// Adds to `run` the *outputs* of a successful attempt: the variables that it wrote for later runs.
    /// If they are invalid, `ended` becomes a failure.
    pub(super) fn collect_outputs_or_fail(
        &self,
        attempt: &ActiveAttempt,
        ended: &mut EndedAttempt,
        run: &mut Run,
    ) {
        let has_outputs_enabled = run.limits.output_bytes > 0;
        if ended.outcome != Outcome::Succeeded || !has_outputs_enabled {
            return;
        }
        let Some(task) = self.task_of(attempt) else {
            return;
        };
        let Some(file) = decode_status(&task.status).data else {
            return;
        };
        if let Err(reason) = outputs::record(run, &file) {
            *ended = self.ended_attempt(attempt, Some(task), Outcome::Failed, &reason.to_string());
        }
    }

    /// The task of an attempt among the framework's completed tasks. A task that the masters
    /// declare lost moves there without an acknowledgement.
    fn completed_task(&self, attempt: &ActiveAttempt) -> Option<&Arc<Task>> {
        let id = self.run.task_id(attempt);
        let framework = JOBS.current(&self.inputs.catalog.state)?;
        framework
            .completed_tasks
            .iter()
            .rfind(|task| task.key.task.as_str() == id)
    }

    /// Judges an attempt whose task is no longer among the current tasks in the replicated state.
    fn judge_completed(&self, attempt: &ActiveAttempt) -> Verdict {
        match self.completed_task(attempt) {
            Some(task) => self.judge_end(attempt, task, None),
            None => Verdict::Ended(self.ended_attempt(
                attempt,
                None,
                Outcome::Lost,
                "its agent or the framework of jobs was removed",
            )),
        }
    }

    /// Whether to wait for the terminal update of an ended task, which has its exit status and end time.
    fn should_await_terminal_update(&self, task: &Task) -> bool {
        // The update adds nothing for a task that finished within its limits: the exit status must be 0, and the
        // task's outputs were reported together with `TaskState::Finished`.
        let is_result_known = task.state == TaskState::Finished
            && self.is_surely_in_time(task)
            && self.missed_deadline().is_none();
        let agent = self.inputs.catalog.state.agent(&task.agent);
        let can_update_arrive =
            !task.is_lost_by_agent && agent.is_some_and(|it| it.is_registered());
        !is_result_known && can_update_arrive
    }

    /// Judges a task that has not ended: marks its timeout, and abandons it if its agent has been
    /// unreachable for too long.
    fn judge_running(&self, attempt: &mut ActiveAttempt, task: &Task) -> Verdict {
        let now = self.inputs.now;
        let timeout_at = self.timeout_at(attempt);
        if timeout_at.is_some_and(|at| at <= now) {
            attempt.timed_out = true;
        }
        let abandon_at = self.abandon_at(task);
        if abandon_at.is_some_and(|at| at <= now) {
            let reason = "its agent was unreachable for longer than retryLostAfterSeconds";
            return Verdict::Abandoned(self.ended_attempt(
                attempt,
                Some(task),
                Outcome::Lost,
                reason,
            ));
        }
        let future_timeout = timeout_at.filter(|at| *at > now);
        Verdict::Active {
            next_check: earliest(future_timeout, abandon_at),
        }
    }

    /// The time at which a task is given up, if its agent is unreachable and the job sets a limit.
    fn abandon_at(&self, task: &Task) -> Option<ClusterTime> {
        let agent = self.inputs.catalog.state.agent(&task.agent)?;
        let AgentPhase::Unreachable { since, .. } = &agent.phase else {
            return None;
        };
        let seconds = self.spec.retry_lost_after_seconds?;
        Some(*since + DurationMs::from_secs(seconds.into()))
    }

    /// Judges a task that has ended. `update` is its terminal update, if that is available.
    fn judge_end(
        &self,
        attempt: &ActiveAttempt,
        task: &Task,
        update: Option<&TaskStatus>,
    ) -> Verdict {
        if task.state == TaskState::Dropped {
            return Verdict::NeverRan;
        }
        // A task that finished is checked too: its command may exit with 0 after the timeout.
        let is_timed_out = match task.state {
            TaskState::Finished => self.finished_too_late(attempt, task, update),
            TaskState::Killed => attempt.timed_out,
            _ => has_reason(update, Reason::MaxCompletionTimeReached),
        };
        let ended = if is_timed_out {
            let seconds = self.spec.timeout_seconds.unwrap_or(0);
            let reason = format!("ran longer than its timeout of {seconds} s");
            EndedAttempt {
                status: Some(TIMED_OUT_STATUS),
                ..self.ended_attempt(attempt, Some(task), Outcome::TimedOut, &reason)
            }
        } else if task.state == TaskState::Finished {
            self.judge_success(attempt, task, update)
        } else {
            self.judge_failure(attempt, task, update)
        };
        Verdict::Ended(ended)
    }

    /// Judges a task that was killed, has failed or was lost, for another cause than its timeout.
    fn judge_failure(
        &self,
        attempt: &ActiveAttempt,
        task: &Task,
        update: Option<&TaskStatus>,
    ) -> EndedAttempt {
        let message = update
            .and_then(|update| update.message.as_deref())
            .unwrap_or(task.state.name());
        let ended =
            |outcome, message: &str| self.ended_attempt(attempt, Some(task), outcome, message);
        let is_drained = has_reason(update, Reason::AgentDraining)
            && matches!(task.state, TaskState::Killed | TaskState::GoneByOperator);
        let stop = self.run.stop_request.as_ref();
        let is_stopping = stop.is_some();
        // The drain may have come before the deadline, and only its report after it.
        let may_precede_stop = is_drained && stop.is_some_and(|it| it.is_provisional);
        if is_stopping && task.state == TaskState::Killed && !may_precede_stop {
            return ended(Outcome::Stopped, message);
        }
        let is_preempted =
            attempt.preempted && matches!(task.state, TaskState::Killed | TaskState::Failed);
        if is_preempted && !is_stopping {
            return ended(Outcome::Preempted, "preempted");
        }
        if is_drained {
            let outcome = if self.repeats_after_drain() {
                Outcome::Preempted
            } else {
                Outcome::Failed
            };
            return ended(outcome, DRAINED_MESSAGE);
        }
        // Without an exit status the command never ran, so the record gets no start time.
        let has_failed_to_launch = task.state == TaskState::Failed
            && has_reason(update, Reason::ContainerLaunchFailed)
            && exit_status(message).is_none();
        if has_failed_to_launch {
            return EndedAttempt {
                started: None,
                ..ended(Outcome::Failed, message)
            };
        }
        let agent = self.inputs.catalog.state.agent(&task.agent);
        let is_in_maintenance = agent.is_some_and(|it| matches!(it.phase, AgentPhase::Down { .. }));
        match task.state {
            TaskState::Killed => ended(
                Outcome::Failed,
                &format!("killed by an operator or a drain: {message}"),
            ),
            TaskState::Failed | TaskState::Error => EndedAttempt {
                status: exit_status(message),
                ..ended(Outcome::Failed, message)
            },
            _ if is_in_maintenance => ended(
                Outcome::Lost,
                "lost with its agent, which went down for maintenance",
            ),
            _ => ended(Outcome::Lost, &format!("lost with its agent: {message}")),
        }
    }

    /// Judges a task that exited with status 0 and is not known to have timed out. It counts as
    /// lost if its duration is unknown and may exceed the timeout.
    fn judge_success(
        &self,
        attempt: &ActiveAttempt,
        task: &Task,
        update: Option<&TaskStatus>,
    ) -> EndedAttempt {
        let ended =
            |outcome, message: &str| self.ended_attempt(attempt, Some(task), outcome, message);
        match update {
            None if !self.is_surely_in_time(task) => ended(
                Outcome::Lost,
                "exited with status 0, but its agent was lost before it reported whether that was within the timeout",
            ),
            Some(update) if self.may_have_overrun(attempt, task, update) => ended(
                Outcome::Lost,
                "exited with status 0, but the restored backup lacks its start, so it may have passed its timeout",
            ),
            _ => EndedAttempt {
                status: Some(0),
                ..ended(Outcome::Succeeded, "")
            },
        }
    }

    /// Whether an attempt that the drain of its agent has killed is repeated without using a retry.
    /// An app's `beforeDeploy` job, such as a database migration, is excepted: once interrupted, only
    /// an operator may run it again.
    fn repeats_after_drain(&self) -> bool {
        self.spec.is_repeatable()
            && !regency_workload::before_deploy::is_job(self.run.key.job.as_str())
    }

    /// The delay before the retry of an attempt that has failed; `None` if the job allows none.
    pub(super) fn retry_delay(&self, ended: &EndedAttempt) -> Option<DurationMs> {
        if ended.message == outputs::SANDBOX_REMOVED_MESSAGE {
            return None;
        }
        let failures = ended.n_earlier_failures() + 1;
        let since = self.run.startable_since.unwrap_or(self.run.submitted);
        let run_age = self.inputs.now.since(since);
        self.spec.retry_delay(failures, ended.status, run_age)
    }

    /// The record of an attempt that ends now, without an exit status.
    pub(super) fn ended_attempt(
        &self,
        attempt: &ActiveAttempt,
        task: Option<&Task>,
        outcome: Outcome,
        message: &str,
    ) -> EndedAttempt {
        EndedAttempt {
            index: attempt.index,
            launch: attempt.launch,
            attempt: attempt.number(),
            drains: attempt.drains,
            outcome,
            status: None,
            message: short_message(message),
            agent: task.map(|it| it.agent.to_string()),
            started: task.and_then(command_start_time),
            finished: self.inputs.wall,
        }
    }
}

/// The time at which the masters learned that a task's command had started.
pub(crate) fn command_start_time(task: &Task) -> Option<WallTime> {
    let implies_start = |state: TaskState| {
        matches!(
            state,
            TaskState::Running | TaskState::Finished | TaskState::Failed
        )
    };
    let first = task
        .statuses
        .iter()
        .find(|status| implies_start(status.state))?;
    Some(first.wall)
}

/// An undecodable status is treated as empty.
pub(super) fn decode_status(status: &[u8]) -> TaskStatus {
    TaskStatus::decode(status).unwrap_or_default()
}

/// The exit status in an update's message. As in a shell, a signal gives 128 plus its number.
fn exit_status(message: &str) -> Option<u8> {
    match Exit::from_message(message)? {
        Exit::Exited(status) | Exit::Container(status) => u8::try_from(status).ok(),
        Exit::Signaled(signal) => u8::try_from(128 + signal).ok(),
        Exit::NotStarted | Exit::Lost => None,
    }
}

fn has_reason(update: Option<&TaskStatus>, reason: Reason) -> bool {
    update.is_some_and(|update| update.reason == Some(reason as i32))
}
