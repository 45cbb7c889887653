//! The records that [`State`](crate::State) is made of.

mod access;
mod agent;
mod agent_command;
mod agent_spec;
mod ancestor;
mod claim;
mod delta_bytes;
mod document;
mod executor;
mod framework;
mod leader_change;
mod maintenance;
mod offer;
mod operation;
mod pool;
mod role;
mod role_name;
mod task;
mod term;

pub use access::{AuditRecord, OwnedId};
pub use agent::{Agent, AgentPhase, Drain, DrainProgress, Evacuation};
pub use agent_command::AgentCommand;
pub use agent_spec::AgentSpec;
pub use ancestor::{Ancestor, RestoreKind};
pub use claim::{Claim, ClaimPart};
pub use delta_bytes::DeltaBytes;
pub use document::Document;
pub use executor::{Executor, ExecutorKey, TaskExecutor};
pub use framework::{
    Capabilities, CompletedFramework, Filter, Framework, FrameworkPhase, FrameworkSpec,
};
pub use leader_change::{LeaderChange, LeaderChangeReason, LeaderChangeStages, MasterName};
pub use maintenance::{
    InverseAnswer, InverseOffer, MachineId, MaintenanceWindow, ScheduledMachine, Unavailability,
};
pub use offer::{ConsumedOffer, Consumption, Offer};
pub use operation::{FinishedOperation, OperationKind, OperationOutcome, RefusedOperation};
pub use pool::{PoolPolicy, Pricing};
pub(crate) use role::check_weight_range;
pub use role::{InvalidRoleConfig, Quota, RoleConfig, WEIGHT_MAX, WEIGHT_MIN, check_weight};
pub(crate) use role_name::is_valid_at_any_level;
pub use task::{MasterStatus, PendingKill, StatusReason, StatusRecord, Task, UnackedUpdate};
pub use term::{MasterInfo, TermRecord};
