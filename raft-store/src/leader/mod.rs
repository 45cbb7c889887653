//! The leader's side of Raft: beginning and ending a term, heartbeats, proposals, read confirmation, peer probes.

mod begin_term;
mod config_mismatches;
mod heartbeats;
mod initial_level;
mod liveness;
mod peer_probe;
mod peer_status;
mod proposal;
mod quorum_disk_full;
mod read_index;
mod session;
mod step_down;
mod takeover;
mod term;
mod transfer_target;

pub(crate) use self::config_mismatches::ConfigMismatches;
pub(crate) use self::heartbeats::Heartbeats;
pub(crate) use self::liveness::LeaderLiveness;
pub(crate) use self::peer_probe::{PeerProbe, timing_from_proto, timing_to_proto};
pub(crate) use self::peer_status::{PeerStatus, PeerStatuses};
pub(crate) use self::proposal::{WriteError, classify_write_result, write};
pub use self::quorum_disk_full::QuorumDiskFull;
pub(crate) use self::read_index::ReadIndex;
pub(crate) use self::session::Session;
pub use self::takeover::Takeover;
pub(crate) use self::term::TermTask;
pub(crate) use self::transfer_target::transfer_target;
