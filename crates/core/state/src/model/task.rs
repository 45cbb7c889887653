//! The record of a task: state, unacknowledged update, pending kill, and statuses that masters generate.
//!
//! A task is *completed* once it has ended and has no update left to acknowledge. It is *withdrawn* if it counts as
//! being killed, but its agent has not been told yet. It is *adopted* if the state learned of it from its agent, as
//! after a restore from a backup.
//!
//! States are stored in their *partition-aware* form, such as TASK_UNREACHABLE, even for a framework that is sent
//! TASK_LOST instead.

use bytes::Bytes;
use regency_resources::Resources;
use regency_types::{
    AgentId, ClusterTime, DurationMs, Generation, TaskKey, TaskState, UpdateUuid, WallTime,
};

use super::delta_bytes::DeltaBytes;
use super::executor::TaskExecutor;

/// The oldest update of a task that its framework has not acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnackedUpdate {
    /// Identity of the update; its acknowledgement names it.
    pub uuid: UpdateUuid,
    /// The reported state.
    pub state: TaskState,
    /// The encoded `mesos.v1.TaskStatus`, uuid included, as the agent sent it.
    pub status: Bytes,
}

/// A requested kill that has not ended in a terminal state yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingKill {
    /// The requested grace period.
    pub grace: Option<DurationMs>,
    /// The sequence number of the kill command for the agent; 0 while the task is only withdrawn.
    pub command_seq: u64,
    /// While the task is only withdrawn, the time at which its agent is to be told to kill it.
    pub signal_at: Option<ClusterTime>,
}

/// A state a task went through, for display.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StatusRecord {
    /// The state.
    pub state: TaskState,
    /// The time at which the masters learned of the state.
    pub wall: WallTime,
}

/// A task that was launched and is not completed, or is kept as completed. What it has only briefly is boxed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Task {
    /// Framework and task id.
    pub key: TaskKey,
    /// Distinguishes this launch from others with the same task id.
    pub generation: Generation,
    /// The agent that the task was placed on.
    pub agent: AgentId,
    /// The role its resources were offered to.
    pub role: String,
    /// Name for people.
    pub name: String,
    /// The encoded `mesos.v1.TaskInfo` as the scheduler sent it; of a completed task, without its payload.
    pub info: DeltaBytes,
    /// The resources that the task uses until it terminates.
    pub resources: Resources,
    /// The executor that runs it; `None` for a task with a command.
    pub executor: Option<TaskExecutor>,
    /// Number of its launch in the agent's command stream; 0 if it was adopted.
    pub launch_seq: u64,
    /// The newest state the masters know, in its partition-aware form.
    pub state: TaskState,
    /// The state before the agent became unreachable, to which the task returns if the agent
    /// comes back; `None` unless `state` is `Unreachable`.
    pub state_before_unreachable: Option<TaskState>,
    /// The time at which the agent was marked unreachable, for the statuses; `None` unless it is unreachable.
    pub unreachable_since: Option<WallTime>,
    /// The newest status an agent sent, encoded; empty before the first.
    pub status: Bytes,
    /// Number of the newest update seen within the task's own stream.
    pub task_seq: u64,
    /// The oldest update that the framework has not acknowledged. Later ones wait at the agent.
    pub unacked: Option<Box<UnackedUpdate>>,
    /// Whether its agent has lost the task, so that no update follows `unacked`.
    pub is_lost_by_agent: bool,
    /// The kill that is under way.
    pub kill: Option<Box<PendingKill>>,
    /// The states it went through, oldest first, bounded.
    pub statuses: Vec<StatusRecord>,
    /// The launch time, in cluster time.
    pub launched: ClusterTime,
}

impl Task {
    /// The `launch_seq` of an adopted task, for which this cluster queued no launch. Commands are numbered from 1.
    pub(crate) const LAUNCH_SEQ_ADOPTED: u64 = 0;

    /// Whether the task is in a terminal state.
    #[must_use]
    pub fn is_terminal(&self) -> bool {
        self.state.is_terminal()
    }

    /// For a withdrawn task that has not ended, the time at which its agent is to be told to kill it.
    #[must_use]
    pub fn signal_at(&self) -> Option<ClusterTime> {
        if self.is_terminal() {
            return None;
        }
        self.kill.as_ref()?.signal_at
    }

    /// Whether the task was adopted. Its generation does not show that, because clusters that were restored from
    /// the same backup count from the same number.
    #[must_use]
    pub fn is_adopted(&self) -> bool {
        self.launch_seq == Self::LAUNCH_SEQ_ADOPTED
    }

    /// Whether it counts for its role's share and quota. One on an unreachable agent does not: a framework may
    /// replace it.
    #[must_use]
    pub fn is_charged(&self) -> bool {
        !self.is_terminal() && self.state != TaskState::Unreachable
    }
}

/// The reason in a status that a master generates itself. The names are those of `mesos.v1.TaskStatus.Reason`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum StatusReason {
    /// REASON_INVALID_OFFERS.
    InvalidOffers,
    /// REASON_TASK_INVALID.
    TaskInvalid,
    /// REASON_TASK_GROUP_INVALID.
    TaskGroupInvalid,
    /// REASON_TASK_UNAUTHORIZED.
    TaskUnauthorized,
    /// REASON_TASK_GROUP_UNAUTHORIZED.
    TaskGroupUnauthorized,
    /// REASON_AGENT_REMOVED.
    AgentRemoved,
    /// REASON_AGENT_REMOVED_BY_OPERATOR; REASON_AGENT_REMOVED for a framework that is sent TASK_LOST.
    AgentRemovedByOperator,
    /// REASON_AGENT_REREGISTERED.
    AgentReregistered,
    /// REASON_FRAMEWORK_REMOVED.
    FrameworkRemoved,
    /// REASON_RECONCILIATION.
    Reconciliation,
}

/// A status that the masters make themselves; it carries no uuid and is not acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MasterStatus {
    /// The task id as the framework gave it, valid or not.
    pub task_id: String,
    /// The agent, when one is known.
    pub agent: Option<AgentId>,
    /// The state in its partition-aware form.
    pub state: TaskState,
    /// The reason.
    pub reason: StatusReason,
    /// For people.
    pub message: String,
    /// The time at which the agent became unreachable, for UNREACHABLE.
    pub unreachable_since: Option<WallTime>,
}
