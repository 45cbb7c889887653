//! The content of status updates that the agent generates, with constructors for each way in which a task ends.

use bytes::Bytes;
use regency_types::{TaskState, UpdateUuid, WallTime};

use crate::check::{CheckStatus, KillCause};
use crate::durable::Task;
use crate::exit::Exit;
use crate::limitation::Limitation;
use crate::member::MemberSpec;
use crate::reason::Reason;
use crate::update::{Source, Update};

/// The content of a status update before it gets its uuid, sequence number and timestamp.
pub(super) struct UpdateDraft {
    pub(super) state: TaskState,
    pub(super) source: Source,
    pub(super) reason: Option<Reason>,
    pub(super) message: Option<String>,
    pub(super) healthy: Option<bool>,
    pub(super) check_status: Option<CheckStatus>,
    /// The encoded resources whose limit the task exceeded; empty otherwise.
    pub(super) limitation: Bytes,
}

impl UpdateDraft {
    /// An update about the progress of a command, with the executor as its source.
    pub(super) fn from_executor(state: TaskState) -> Self {
        Self {
            state,
            source: Source::Executor,
            reason: None,
            message: None,
            healthy: None,
            check_status: None,
            limitation: Bytes::new(),
        }
    }

    /// Sets the state and reason of draining, if that is why the task is killed.
    pub(super) fn apply_kill_cause(&mut self, cause: KillCause) {
        if let Some((state, reason)) = cause.status_override(self.state) {
            self.state = state;
            self.reason = Some(reason);
        }
    }

    /// An update with the agent as its source.
    pub(super) fn from_agent(state: TaskState, reason: Reason, message: impl Into<String>) -> Self {
        Self {
            state,
            source: Source::Agent,
            reason: Some(reason),
            message: Some(message.into()),
            healthy: None,
            check_status: None,
            limitation: Bytes::new(),
        }
    }
}

/// The uuid, sequence number and timestamp are placeholders, since a draft has none.
impl From<UpdateDraft> for Update {
    fn from(draft: UpdateDraft) -> Self {
        Self {
            uuid: UpdateUuid(0),
            task_seq: 0,
            state: draft.state,
            source: draft.source,
            reason: draft.reason,
            message: draft.message,
            healthy: draft.healthy,
            check_status: draft.check_status,
            limitation: draft.limitation,
            timestamp: WallTime(0),
            status: Bytes::new(),
        }
    }
}

impl From<Update> for UpdateDraft {
    fn from(update: Update) -> Self {
        Self {
            state: update.state,
            source: update.source,
            reason: update.reason,
            message: update.message,
            healthy: update.healthy,
            check_status: update.check_status,
            limitation: update.limitation,
        }
    }
}

/// The update for a task that was killed before it was started.
pub(super) fn killed_during_launch() -> UpdateDraft {
    UpdateDraft::from_agent(
        TaskState::Killed,
        Reason::TaskKilledDuringLaunch,
        "Killed before delivery to the executor",
    )
}

/// The update for a launch that the masters withdrew.
pub(super) fn launch_withdrawn() -> UpdateDraft {
    UpdateDraft::from_agent(
        TaskState::Dropped,
        Reason::Reconciliation,
        "Launch was withdrawn before it reached the agent",
    )
}

/// The update for a task whose executor no longer exists.
pub(super) fn executor_terminated() -> UpdateDraft {
    UpdateDraft::from_agent(
        TaskState::Dropped,
        Reason::ExecutorTerminated,
        "Executor terminated",
    )
}

/// The update for a task that was lost in a reboot. Its reason is the end of its executor, since the agent is not
/// gone (Mesos, slave/slave.cpp, `sendExecutorTerminatedStatusUpdate`).
pub(super) fn machine_restarted() -> UpdateDraft {
    let message = "Agent's machine was restarted";
    UpdateDraft::from_agent(TaskState::Failed, Reason::ExecutorTerminated, message)
}

/// Builds the terminal update of a task whose container was killed for exceeding a limit. The agent generates it, as in
/// Mesos, because the task's executor was killed too.
pub(super) fn for_limitation(limitation: Limitation) -> UpdateDraft {
    UpdateDraft {
        limitation: limitation.resources,
        ..UpdateDraft::from_agent(
            TaskState::Failed,
            limitation.kind.reason(),
            limitation.message,
        )
    }
}

/// The terminal update of a launch whose process ended. A task that was killed ends as TASK_KILLED, except that one
/// that ran `TooLong` (beyond its `max_completion_time`) has failed.
pub(super) fn for_exit(exit: Exit, kill_cause: Option<KillCause>) -> UpdateDraft {
    match exit {
        Exit::NotStarted if kill_cause.is_some() => UpdateDraft::from_agent(
            TaskState::Killed,
            Reason::TaskKilledDuringLaunch,
            exit.message(),
        ),
        Exit::NotStarted => {
            UpdateDraft::from_agent(TaskState::Dropped, Reason::AgentRestarted, exit.message())
        }
        Exit::Lost => for_unknown_exit_status(kill_cause),
        Exit::Exited(_) | Exit::Signaled(_) | Exit::Container(_) => {
            for_exit_status(exit, kill_cause)
        }
    }
}

fn for_unknown_exit_status(kill_cause: Option<KillCause>) -> UpdateDraft {
    let state = match kill_cause {
        None | Some(KillCause::TooLong) => TaskState::Failed,
        Some(_) => TaskState::Killed,
    };
    UpdateDraft::from_agent(state, Reason::ExecutorTerminated, Exit::Lost.message())
}

fn for_exit_status(exit: Exit, kill_cause: Option<KillCause>) -> UpdateDraft {
    let draft = |state| UpdateDraft {
        message: Some(exit.message()),
        ..UpdateDraft::from_executor(state)
    };
    match kill_cause {
        Some(KillCause::TooLong) => UpdateDraft {
            reason: Some(Reason::MaxCompletionTimeReached),
            ..draft(TaskState::Failed)
        },
        Some(KillCause::Unhealthy) => UpdateDraft {
            healthy: Some(false),
            ..draft(TaskState::Killed)
        },
        Some(_) => draft(TaskState::Killed),
        None if exit.is_success() => draft(TaskState::Finished),
        None => draft(TaskState::Failed),
    }
}

/// The terminal update of a task whose command ended. An exceeded limit takes precedence over the exit status.
pub(super) fn for_main_command_exit(
    task: &Task,
    exit: Exit,
    limitation: Option<Limitation>,
) -> UpdateDraft {
    match task.limitation.clone().or(limitation) {
        Some(limitation) => for_limitation(limitation),
        None => for_exit(exit, task.cause_of_kill()),
    }
}

/// The terminal update of a task whose init step failed, or whose sidecar ended.
pub(super) fn for_member_exit(
    member: &MemberSpec,
    exit: Exit,
    limitation: Option<Limitation>,
) -> UpdateDraft {
    let update = match limitation {
        Some(limitation) => for_limitation(limitation),
        None => for_exit(exit, None),
    };
    let verb = if member.is_sidecar { "ended" } else { "failed" };
    UpdateDraft {
        state: TaskState::Failed,
        message: update
            .message
            .map(|cause| format!("{member} {verb}: {cause}")),
        ..update
    }
}
