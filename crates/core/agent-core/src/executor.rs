//! Executors as the agent tracks them: the checkpointed record, and the messages exchanged with them.

use std::collections::BTreeSet;

use bytes::Bytes;
use regency_types::{DurationMs, TaskId, TaskState, UpdateUuid};

use crate::exit::Exit;
use crate::launch::{ContainerId, LaunchId};
use crate::limitation::Limitation;
use crate::process::ProcessRef;
use crate::reason::Reason;

/// The id of one run of an executor's process. The process is started, watched and killed like that of a task, so it
/// has the same kind of id: the executor id takes the place of the task id, and the generation comes from the same
/// counter as those of launches, so the two never collide.
pub type InstanceId = LaunchId;

/// The stage of an executor's life cycle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExecutorPhase {
    /// The launch is checkpointed. Its command has certainly not run.
    Intended,
    /// A built-in executor, which has no process to start, takes tasks.
    Ready,
    /// Its shim process is checkpointed and may have been ordered to run the command.
    Started(ProcessRef),
    /// It has ended; the masters may not know yet.
    Ended(Exit),
}

/// One executor, from the moment its command is checkpointed until the masters know that it is gone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Executor {
    /// The container in which the executor and its tasks run.
    pub container: ContainerId,
    /// An encoded `mesos.v1.ExecutorInfo`.
    pub info: Bytes,
    /// It has no process: the agent itself runs its tasks (the default executor of Mesos).
    pub built_in: bool,
    /// The time the executor has to exit after a shutdown request.
    pub shutdown_grace: DurationMs,
    /// Number of the command that launched it; the next one launches its first task.
    pub command_seq: u64,
    /// The executor's life-cycle phase.
    pub phase: ExecutorPhase,
    /// Whether it is being shut down or killed, and so takes no more tasks.
    pub ending: bool,
    /// The reason reported for its tasks if the agent itself shut the executor down.
    pub cause: Option<Reason>,
    /// The limit that it is killed for.
    pub limitation: Option<Limitation>,
    /// Whether any task was ever handed to it.
    pub was_handed_a_task: bool,
    /// Whether the executor's framework is gone, so that the executor is no longer reported.
    pub is_framework_gone: bool,
    /// Number of the report that tells the masters of the executor's end; 0 until it has ended.
    pub report_seq: u64,
}

impl Executor {
    /// Whether its process runs or may run.
    #[must_use]
    pub fn is_started(&self) -> bool {
        matches!(self.phase, ExecutorPhase::Started(_))
    }

    /// Whether its end is known here.
    #[must_use]
    pub fn is_ended(&self) -> bool {
        matches!(self.phase, ExecutorPhase::Ended(_))
    }
}

/// A status update that an executor made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExecutorUpdate {
    /// The health that it reports.
    pub healthy: Option<bool>,
    /// The task.
    pub task: TaskId,
    /// Identity of the update; the same when the executor retries it.
    pub uuid: UpdateUuid,
    /// The reported task state.
    pub state: TaskState,
    /// The encoded `mesos.v1.TaskStatus`, complete as frameworks get it.
    pub status: Bytes,
}

/// The content of an executor's SUBSCRIBE call: its unacknowledged tasks and updates.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Subscription {
    /// Tasks of which no update was acknowledged to it.
    pub tasks: BTreeSet<TaskId>,
    /// Updates that were not acknowledged to it, oldest first.
    pub updates: Vec<ExecutorUpdate>,
}

/// An event that the agent sends to an executor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExecutorEvent {
    /// It is subscribed.
    Subscribed,
    /// Run this task.
    Launch(LaunchId),
    /// Run these tasks, which are one group.
    LaunchGroup(Vec<LaunchId>),
    /// End this task, with this grace period if one is given.
    Kill(LaunchId, Option<DurationMs>),
    /// An update is durable here and need not be repeated.
    Acknowledged(TaskId, UpdateUuid),
    /// A message from the executor's framework.
    Message(Bytes),
    /// End, with all tasks.
    Shutdown,
}

/// The number of update uuids remembered for each task, to detect duplicates. An executor retries only unacknowledged
/// updates, and the agent acknowledges each as soon as it is durable.
pub const SEEN_UPDATES_MAX: usize = 256;
