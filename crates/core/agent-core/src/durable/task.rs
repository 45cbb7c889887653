//! The checkpointed state of one *launch*, that is, one run of a task id on this agent.
//!
//! A launch's *shim* is the process that starts and watches its command. Its *members* are its init steps and sidecars.

use std::collections::VecDeque;

use bytes::Bytes;
use regency_types::{DurationMs, TaskState, UpdateUuid, WallTime};

use crate::check::{CheckStatus, KillCause};
use crate::launch::Launch;
use crate::limitation::Limitation;
use crate::member::{Member, MemberProgress};
use crate::process::ProcessRef;
use crate::update::{Source, Update};

/// The stage of a task's launch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TaskPhase {
    /// The launch is checkpointed. Its command has certainly not run.
    Intended,
    /// Its shim process is checkpointed and may have been ordered to run the command.
    Started(ProcessRef),
    /// Its command does not run: it waits for its members to start, or to end.
    WaitingForMembers,
    /// Handed to its executor, or on its way there.
    HandedOver,
    /// Its terminal update exists.
    Ended,
}

/// One launch, from the moment the master's order to start it is checkpointed until its terminal update is acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Task {
    /// The description of the launch.
    pub launch: Launch,
    /// The task's life-cycle phase.
    pub phase: TaskPhase,
    /// The progress of the task's init steps and sidecars, if it has any.
    pub progress: Option<Box<MemberProgress>>,
    /// The pid of the task's shim, also after the shim has exited.
    pub executor_pid: Option<u32>,
    /// Set once the task is being killed: the time between SIGTERM and SIGKILL.
    pub ordered_kill_grace: Option<DurationMs>,
    /// The cause of the kill, if the task is being killed.
    pub kill_cause: KillCause,
    /// The limit that it is killed for.
    pub limitation: Option<Limitation>,
    /// Whether the task's framework is gone, so that the task is no longer reported.
    pub is_framework_gone: bool,
    /// State of the newest update; TASK_STAGING before the first.
    pub latest_state: TaskState,
    /// The start time of the task's command.
    pub started: Option<WallTime>,
    /// The last reported result of the health check.
    pub healthy: Option<bool>,
    /// Whether its health check ever passed.
    pub was_healthy: bool,
    /// The last reported result of the general check.
    pub check_status: Option<CheckStatus>,
    /// Extra fields that the agent adds to the task's status updates, as an encoded `mesos.v1.TaskStatus`. They describe
    /// the task's container. Once the task has finished, they also carry its *output*: the content of the file in which
    /// it left its result, if it has one. Empty for most tasks.
    pub description: Bytes,
    /// Unacknowledged updates, oldest first.
    pub updates: VecDeque<Update>,
    /// Uuids of the newest updates that its executor made, oldest first.
    pub seen_executor_updates: VecDeque<UpdateUuid>,
    /// Number of updates ever made.
    pub n_updates: u64,
    /// Sequence number of the newest report about this launch; 0 before the first. A report is the message that brings
    /// the masters the oldest of `updates` and the newest state.
    pub report_seq: u64,
}

impl Task {
    /// The bytes that the agent puts in front of `description` when it adds the task's output. They let this crate detect
    /// the output without decoding protobuf. They encode the field `state: TASK_FINISHED`, so the whole is still a valid
    /// `TaskStatus`. A `description` without output never begins with them.
    pub const OUTPUT_MARKER: [u8; 2] = [0x10, 0x02];

    /// The state to put into a report. A task's output travels in its last update, which is sent only after all
    /// earlier ones are acknowledged. Until then the task is reported as running. Otherwise the masters could learn of
    /// the success, and never get the output if this agent is lost.
    pub(crate) fn reported_state(&self) -> TaskState {
        let has_output = self.latest_state == TaskState::Finished
            && self.description.starts_with(&Self::OUTPUT_MARKER);
        if has_output && self.updates.len() > 1 {
            TaskState::Running
        } else {
            self.latest_state
        }
    }

    pub(super) fn new(launch: Launch) -> Self {
        let check_status = launch.check;
        Self {
            launch,
            phase: TaskPhase::Intended,
            progress: None,
            executor_pid: None,
            ordered_kill_grace: None,
            kill_cause: KillCause::Requested,
            limitation: None,
            is_framework_gone: false,
            latest_state: TaskState::Staging,
            started: None,
            healthy: None,
            was_healthy: false,
            check_status,
            description: Bytes::new(),
            updates: VecDeque::new(),
            seen_executor_updates: VecDeque::new(),
            n_updates: 0,
            report_seq: 0,
        }
    }

    /// Rebuilds its newest update, if all are acknowledged. Uuid, reason and message are not kept, and the
    /// timestamp is the task's start.
    #[must_use]
    pub fn last_acknowledged(&self) -> Option<Update> {
        (self.updates.is_empty() && self.n_updates > 0).then(|| Update {
            uuid: UpdateUuid(0),
            task_seq: self.n_updates,
            state: self.latest_state,
            source: Source::Executor,
            reason: None,
            message: None,
            healthy: self
                .healthy
                .filter(|_| self.latest_state == TaskState::Running),
            check_status: self.check_status,
            limitation: Bytes::new(),
            timestamp: self.started.unwrap_or_default(),
            status: Bytes::new(),
        })
    }

    /// Whether its command or a member runs or may run.
    #[must_use]
    pub fn is_started(&self) -> bool {
        matches!(
            self.phase,
            TaskPhase::Started(_) | TaskPhase::WaitingForMembers
        )
    }

    /// Its init steps, then its sidecars.
    #[must_use]
    pub fn members(&self) -> &[Member] {
        self.progress.as_ref().map_or(&[], |it| &it.members)
    }

    pub(crate) fn has_init_steps_or_sidecars(&self) -> bool {
        self.progress.is_some()
    }

    pub(crate) fn is_being_killed(&self) -> bool {
        self.ordered_kill_grace.is_some()
    }

    /// `None` if the task is not being killed.
    pub(crate) fn cause_of_kill(&self) -> Option<KillCause> {
        if self.is_being_killed() {
            Some(self.kill_cause)
        } else {
            None
        }
    }

    /// The grace period of the kill in progress, or else that of the task's kill policy.
    pub(crate) fn effective_kill_grace(&self) -> DurationMs {
        self.ordered_kill_grace.unwrap_or(self.launch.kill_grace)
    }

    /// The terminal update of a task with members, which is held back until all its processes have exited.
    pub(crate) fn pending_terminal_update(&self) -> Option<&Update> {
        self.progress.as_ref()?.pending_terminal_update.as_ref()
    }
}
