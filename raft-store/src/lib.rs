//! Raft replication for Regency's masters, built on openraft: leader election, the log, snapshots and membership.
//!
//! Reading order: [`Consensus`] is the API for the rest of the program, with [`Leadership`], [`StateReader`] and
//! [`EffectReceiver`]. Below it, each module depends only on later ones: `startup` opens a data directory and starts
//! everything; `server` handles requests of other masters; `consensus` is the handle; `leader` and `election` maintain
//! a leader, driven by `ticker`; `health` decides whether it may serve; `network` calls other masters; `state` applies
//! entries; `log` and `snapshot` store them, using `regency-log-engine`. Besides these, `members` changes the
//! membership, and `offline` and `recover` work on the data directories of stopped masters.
//!
//! This is the only crate that depends on openraft, and the only place that timestamps proposals. It knows nothing
//! about agents, frameworks or offers: proposals are bytes until they are applied.
//!
//! # Decisions
//! - Reads are confirmed by a round of heartbeats (ReadIndex), never by a lease. Therefore a
//!   restarted master may vote at once: the promise that such a vote would break is never relied
//!   on. Whoever adds lease reads must first make restarted masters wait before they vote.
//! - A restarted master never leads in a term it led before (`enable_leader_restore` is off).
//! - A member is a node id with the incarnation of its data directory; see `identity`.

mod adaptive_timing;
pub mod compression;
mod config;
mod consensus;
mod convert;
mod data_dir;
mod disk;
mod election;
mod feature_level;
mod gauges;
mod health;
mod leader;
mod leadership;
mod log;
mod log_bound;
pub mod members;
pub mod metrics;
mod network;
pub mod offline;
mod priority;
mod quorum;
pub mod recover;
mod removed_members;
mod server;
mod server_changes;
pub mod simulation;
mod snapshot;
mod startup;
mod state;
mod ticker;
mod timing;
mod types;
mod uptime;

pub use adaptive_timing::StretchCause;
pub use compression::decode_entry;
pub use config::{Config, ConfigError, EngineKind, Limits, ListenPorts, LogConfig, PeerSpec};
pub use consensus::{
    Backlog, Consensus, ForeignPeer, MemberStatus, ProposeError, ReadError, SaveError,
    SavedSnapshot, Status, TransferError,
};
pub use data_dir::identity::IdentityError;
pub use disk::{DiskSpace, DiskSpaceLevel};
pub use feature_level::{BuildVersion, OutdatedMaster, UnsupportedFeatureLevel};
pub use health::ServingGate;
pub use leader::{QuorumDiskFull, Takeover};
pub use leadership::{Leadership, MasterAddress, Role};
pub use members::{Exclusion, MemberError, MemberView, Members};
pub use network::{MemberReport, MisconfiguredPeer, ProcessReport, RolledBack};
pub use offline::{RestoreError, RestoreOutcome, RestoreRequest, restore_snapshot};
pub use quorum::autopilot::AutopilotConfig;
pub use regency_log_engine::EngineError;
pub use regency_log_engine::failpoint::enable_small_limits;
pub use snapshot::{
    SnapshotError, SnapshotMember, SnapshotProgress, SnapshotSummary, inspect_snapshot,
    read_snapshot, verify_snapshot,
};
pub use startup::StartError;
pub use state::{
    AppliedEntry, AppliedState, AuditedState, EffectBatch, EffectReceiver, EffectsLost,
    EntryReceiver, StateDivergence, StateReader, WaitError,
};
pub use timing::{Profile, Timing, TimingError, UnknownProfile};
