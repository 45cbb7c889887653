//! The [`Consensus`] handle, this crate's main API: proposals, linearizable reads, status, leadership transfer.

mod audit;
mod backlog;
mod feature_level;
mod foreign_peers;
mod handle;
mod outage;
mod propose;
mod propose_error;
mod read;
mod reports;
mod saved_snapshot;
mod simulated;
mod status;
mod transfer;
mod write_checks;

pub use self::backlog::Backlog;
pub use self::foreign_peers::ForeignPeer;
pub use self::handle::Consensus;
pub(crate) use self::handle::ConsensusInner;
pub(crate) use self::propose::PERMIT_BYTES;
pub use self::propose_error::ProposeError;
pub use self::read::ReadError;
pub use self::saved_snapshot::{SaveError, SavedSnapshot};
pub use self::status::{MemberStatus, Status};
pub use self::transfer::TransferError;
