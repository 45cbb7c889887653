//! Ids, time types and small enums shared by every crate.
//!
//! Nothing here generates an id or reads a clock, so the pure crates can depend on this one without access to
//! randomness or time.

mod batch;
pub mod digest;
mod id;
mod secret_name;
mod task_state;
mod time;

pub use batch::{BATCH_BYTES_MAX, BatchLimit, split_into_batches};
pub use id::{
    AgentEpoch, AgentId, BootId, ClusterId, ExecutorId, FrameworkId, ID_BYTES_MAX, IdError,
    Incarnation, NodeId, OfferId, OperationId, OperationKey, StreamId, TaskId, TaskKey, UpdateUuid,
    validate_id,
};
pub use secret_name::{InvalidSecretName, secret_name};
pub use task_state::{RELAPSE_SUFFIX, TaskState};
pub use time::{ClusterTime, DurationMs, WallTime};

/// Number of a raft term, as the consensus library counts them.
#[derive(
    Debug,
    Clone,
    Copy,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    serde::Serialize,
    serde::Deserialize,
)]
#[serde(transparent)]
pub struct Term(pub u64);

impl std::fmt::Display for Term {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// Launch generation: which launch of a task id an update or a kill speaks of.
///
/// Taken from one replicated counter at the launch, so a later launch of the same task id always
/// has the higher generation.
#[derive(
    Debug,
    Clone,
    Copy,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    serde::Serialize,
    serde::Deserialize,
)]
#[serde(transparent)]
pub struct Generation(pub u64);

impl std::fmt::Display for Generation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}
