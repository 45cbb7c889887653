//! Commands on tasks: agents' reports and resyncs, kills, and acknowledgements of status updates.
//!
//! An *update* is one status of a task, which its framework must acknowledge before it gets the next. A *report* is the
//! agent's message to the masters about that task: its oldest unacknowledged update, and its newest state.

use bytes::Bytes;
use regency_types::{AgentEpoch, AgentId, DurationMs, Generation, TaskKey, TaskState, UpdateUuid};

use super::accept::TaskSpec;

/// An agent's report on one task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskReport {
    /// Number in the agent's report stream; 0 within a resync.
    pub report_seq: u64,
    /// The task.
    pub task: TaskKey,
    /// The launch generation of the task.
    pub generation: Generation,
    /// The sequence number of the oldest unacknowledged update among the task's updates, from 1; 0 if there is none.
    pub task_seq: u64,
    /// The oldest update that is not acknowledged, when there is one.
    pub head: Option<ReportedUpdate>,
    /// The newest state.
    pub latest_state: TaskState,
}

/// An update within a [`TaskReport`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportedUpdate {
    /// Its identity.
    pub uuid: UpdateUuid,
    /// The reported state.
    pub state: TaskState,
    /// The encoded `mesos.v1.TaskStatus`.
    pub status: Bytes,
}

/// Applies an agent's task reports, and records which commands the agent has received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApplyReports {
    /// The agent.
    pub agent: AgentId,
    /// The identity of the agent's checkpoint directory.
    pub epoch: AgentEpoch,
    /// The sequence number of the masters' last command that the agent has written to its disk.
    pub command_seq: u64,
    /// In ascending report number; empty if the agent only confirms commands.
    pub reports: Vec<TaskReport>,
}

/// The full list of an agent's tasks, sent when it disagrees with the state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResyncAgent {
    /// The agent.
    pub agent: AgentId,
    /// The identity of the agent's checkpoint directory.
    pub epoch: AgentEpoch,
    /// The sequence number of the masters' last command that the agent has written to its disk.
    pub command_seq: u64,
    /// The sequence number of the agent's newest report.
    pub report_seq: u64,
    /// All its tasks.
    pub tasks: Vec<TaskReport>,
}

/// The full list of an agent's tasks with their launch descriptions. After a restore from a backup, the masters
/// take over from it the tasks that they do not know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TakeInventory {
    /// The agent.
    pub agent: AgentId,
    /// The identity of the agent's checkpoint directory.
    pub epoch: AgentEpoch,
    /// The sequence number of the agent's newest report.
    pub report_seq: u64,
    /// All its tasks.
    pub tasks: Vec<InventoryTask>,
    /// Whether another entry follows, with the launch descriptions that this one omits.
    pub continues_in_next_entry: bool,
}

/// A task within a [`TakeInventory`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InventoryTask {
    /// The agent's report on the task.
    pub report: TaskReport,
    /// The launch description; absent if it cannot be decoded, in which case the task is not adopted.
    pub spec: Option<TaskSpec>,
    /// The role that the task's resources were allocated to, if its description names one.
    pub role: Option<String>,
    /// Its newest status, if all its updates are acknowledged. Ignored below feature level 14.
    pub last_status: Option<LastStatus>,
}

/// The newest status of a task, which needs no acknowledgement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LastStatus {
    /// Number of its update within the task's stream.
    pub task_seq: u64,
    /// The encoded `mesos.v1.TaskStatus`, without uuid.
    pub status: Bytes,
}

/// A framework wants a task killed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KillTask {
    /// The task.
    pub task: TaskKey,
    /// The task's agent according to the framework; a wrong agent voids the kill, as in Mesos.
    pub agent: Option<AgentId>,
    /// Grace asked for.
    pub grace: Option<DurationMs>,
}

/// A framework acknowledges a status update.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcknowledgeUpdate {
    /// The task that the update belongs to.
    pub task: TaskKey,
    /// The update's agent according to the framework.
    pub agent: AgentId,
    /// The acknowledged update.
    pub uuid: UpdateUuid,
}
