//! The record of an executor: a framework's process that runs its tasks on one agent.

use bytes::Bytes;
use regency_resources::Resources;
use regency_types::{ClusterTime, ExecutorId, FrameworkId, Generation};

/// An executor's name on its agent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ExecutorKey {
    /// The framework.
    pub framework: FrameworkId,
    /// The id that framework gave it.
    pub executor: ExecutorId,
}

impl std::fmt::Display for ExecutorKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.framework, self.executor)
    }
}

/// The executor instance that runs a task. An executor id may be reused once its executor is gone, and a task never
/// moves to the next instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskExecutor {
    /// Its id.
    pub executor: ExecutorId,
    /// The instance of that executor id; numbered by the same counter as task launches.
    pub instance: Generation,
}

/// One instance of an executor, from its first launch until its agent reports its exit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Executor {
    /// Framework and executor id.
    pub key: ExecutorKey,
    /// The instance of that executor id.
    pub instance: Generation,
    /// The role its resources were offered to.
    pub role: String,
    /// The encoded `mesos.v1.ExecutorInfo`. A launch that names another one under the same id is
    /// refused.
    pub info: Bytes,
    /// The executor's own resources, without those of its tasks.
    pub resources: Resources,
    /// Number of its launch in the agent's command stream.
    pub launch_seq: u64,
    /// Whether its framework asked to shut it down.
    pub is_shutdown_requested: bool,
    /// The launch time, in cluster time.
    pub launched: ClusterTime,
}
