//! Commands by which a cluster adopts an agent that was registered under another cluster id.
//!
//! A restore from a backup gives the cluster a new id, and its agents may run tasks that were launched after the
//! backup. So each agent sends an *inventory*: the list of all its tasks and executors. The log has, in this order:
//!
//! 1. [`AdoptAgent`], which registers the agent;
//! 2. [`PrepareInventory`], which brings frameworks, reservations and volumes up to date;
//! 3. [`ResyncExecutors`](super::ResyncExecutors) and [`TakeInventory`](super::TakeInventory), which add the
//!    executors and tasks that the state lacks.

use regency_resources::Resources;
use regency_types::{AgentEpoch, AgentId, DurationMs, FrameworkId};

use super::{ReportedExecutor, ReregisterAgent, TaskReport};
use crate::model::FrameworkSpec;

/// Registers an agent of another cluster. Its resources are not offered until its inventory has been applied.
///
/// An agent that is missing from the state keeps its id, unless the id could collide with an id in this cluster. The id
/// matters because it is part of the paths of sandboxes, and frameworks locate their volumes by agent id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdoptAgent(pub ReregisterAgent);

/// Frees the resources of the agent's ended tasks and executors, and records the frameworks, reservations and volumes
/// that its running tasks and executors need. Ignored unless the state is waiting for this agent's inventory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PrepareInventory {
    /// The agent.
    pub agent: AgentId,
    /// The identity of the agent's checkpoint directory.
    pub epoch: AgentEpoch,
    /// The sequence number of the masters' last command that the agent has written to its disk.
    pub command_seq: u64,
    /// All tasks on the agent, without their status updates.
    pub tasks: Vec<TaskReport>,
    /// All executors on the agent, without their launch descriptions.
    pub executors: Vec<ReportedExecutor>,
    /// The frameworks that own these tasks and executors, but are missing from the state.
    pub unknown_frameworks: Vec<RecoveredFramework>,
    /// The dynamic reservations and persistent volumes that the agent has stored on its disk. They replace the
    /// state's record. `None` if the agent does not store them.
    pub checkpointed: Option<Resources>,
    /// The reservations and volumes that each ended task used. They are added to the state's record, as a substitute
    /// when `checkpointed` is `None`.
    pub reservations_of_ended_tasks: Vec<Resources>,
}

/// A framework that an agent reports, and that is missing from the state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveredFramework {
    /// The framework's id.
    pub id: FrameworkId,
    /// The framework's description. `spec.info` is empty if the agent sent no `FrameworkInfo`.
    pub spec: FrameworkSpec,
    /// The framework is removed unless it subscribes within this time, or within its failover timeout if that is
    /// longer.
    pub subscribe_timeout: DurationMs,
}
