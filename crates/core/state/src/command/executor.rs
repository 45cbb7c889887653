//! Commands on executors: exits, resyncs and shutdown.

use regency_types::{AgentEpoch, AgentId, Generation};

use super::accept::ExecutorSpec;
use crate::model::ExecutorKey;

/// Executors of an agent are gone: what they used is free.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndExecutors {
    /// The agent.
    pub agent: AgentId,
    /// The identity of the agent's checkpoint directory.
    pub epoch: AgentEpoch,
    /// The sequence number of the masters' last command that the agent has written to its disk.
    pub command_seq: u64,
    /// In ascending report number.
    pub exits: Vec<ExecutorExit>,
}

/// The exit of an executor, as its agent reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExecutorExit {
    /// Number in the agent's report stream.
    pub report_seq: u64,
    /// The executor.
    pub executor: ExecutorKey,
    /// The instance of the executor.
    pub instance: Generation,
    /// The `wait` status of its process; `None` if it is unknown.
    pub status: Option<i32>,
}

/// The full list of an agent's executors, sent when it disagrees with the state or comes from another cluster. Precedes
/// the list of its tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResyncExecutors {
    /// The agent.
    pub agent: AgentId,
    /// The identity of the agent's checkpoint directory.
    pub epoch: AgentEpoch,
    /// The sequence number of the masters' last command that the agent has written to its disk.
    pub command_seq: u64,
    /// The executors that have not exited.
    pub executors: Vec<ReportedExecutor>,
    /// Whether another entry follows, with the launch descriptions that this one omits.
    pub continues_in_next_entry: bool,
}

/// An executor within a [`ResyncExecutors`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportedExecutor {
    /// The executor.
    pub key: ExecutorKey,
    /// The instance of the executor.
    pub instance: Generation,
    /// The launch description, for adopting an unknown executor; absent if it cannot be decoded.
    pub spec: Option<ExecutorSpec>,
    /// The role that the executor's resources were allocated to, if its description names one.
    pub role: Option<String>,
}

/// A framework wants an executor to end, with all its tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShutdownExecutor {
    /// The executor.
    pub executor: ExecutorKey,
    /// The agent.
    pub agent: AgentId,
}
