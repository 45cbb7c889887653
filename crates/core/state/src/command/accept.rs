//! The command for a scheduler's ACCEPT call: offers, operations, and the tasks to launch.

use bytes::Bytes;
use regency_resources::Resources;
use regency_types::{AgentId, DurationMs, ExecutorId, FrameworkId, OfferId, TaskId};

use super::operation::ConversionSpec;

/// A framework uses offers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcceptOffers {
    /// The framework.
    pub framework: FrameworkId,
    /// The offers; `None` for an id that is not of this cluster.
    pub offers: Vec<Option<OfferId>>,
    /// The operations, in order.
    pub operations: Vec<Operation>,
    /// The duration of the decline filter for the unused resources.
    pub refuse_for: DurationMs,
    /// Digest of the call's content, by which a retry is recognized.
    pub content_digest: u64,
}

/// One operation of an ACCEPT.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// Launch each of these tasks independently.
    Launch(Vec<LaunchSpec>),
    /// Launch these tasks together in their common executor. If one task is invalid, all tasks are refused.
    LaunchGroup(Vec<LaunchSpec>),
    /// Change reservations or persistent volumes.
    Convert(ConversionSpec),
}

/// One task of an ACCEPT.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LaunchSpec {
    /// Syntactically fine.
    Valid(TaskSpec),
    /// Already rejected by the API layer: reported as TASK_ERROR.
    Invalid {
        /// The id as it was given.
        task_id: String,
        /// The agent that the task names; `None` if that is not a valid agent id.
        agent: Option<AgentId>,
        /// The validation error.
        message: String,
    },
    /// Not allowed by the ACLs: TASK_ERROR with another reason.
    Unauthorized {
        /// The id as it was given.
        task_id: String,
        /// The agent as it was given.
        agent: Option<AgentId>,
        /// The authorization error.
        message: String,
    },
}

impl LaunchSpec {
    /// The task id as the framework gave it, valid or not.
    pub(crate) fn task_id(&self) -> &str {
        match self {
            Self::Valid(spec) => spec.task.as_str(),
            Self::Invalid { task_id, .. } | Self::Unauthorized { task_id, .. } => task_id.as_str(),
        }
    }

    pub(crate) fn agent(&self) -> Option<&AgentId> {
        match self {
            Self::Valid(spec) => Some(&spec.agent),
            Self::Invalid { agent, .. } | Self::Unauthorized { agent, .. } => agent.as_ref(),
        }
    }

    pub(crate) fn is_unauthorized(&self) -> bool {
        matches!(self, Self::Unauthorized { .. })
    }
}

/// A task to launch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskSpec {
    /// Its id.
    pub task: TaskId,
    /// The agent it names.
    pub agent: AgentId,
    /// Name for people.
    pub name: String,
    /// The task's resources.
    pub resources: Resources,
    /// The encoded `mesos.v1.TaskInfo`.
    pub info: Bytes,
    /// The executor that shall run it; `None` for a task with a command.
    pub executor: Option<ExecutorSpec>,
}

/// The executor of a task to launch. It is started when there is none of that id on the agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExecutorSpec {
    /// Its id.
    pub executor: ExecutorId,
    /// The executor's own resources, without those of its tasks.
    pub resources: Resources,
    /// The encoded `mesos.v1.ExecutorInfo`.
    pub info: Bytes,
}
