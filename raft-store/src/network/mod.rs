//! Between masters: who may talk to whom, and how calls travel.
//!
//! Every call carries the cluster and both members, and is refused when any of them is not who it
//! should be. What is refused is said once per peer and reason at warning level, with what to do,
//! and counted every time.

mod addresses;
mod appends;
mod ask;
mod client;
mod gate;
mod high_water;
mod pace;
mod peers;
mod reports;
mod send_snapshot;

pub use self::addresses::WrongPeer;
pub(crate) use self::addresses::who_answers;
pub(crate) use self::ask::{Attendance, attend, identify, read_index, state_hash, would_vote};
pub(crate) use self::client::PeerNetworks;
pub(crate) use self::gate::Gate;
pub(crate) use self::high_water::OwnDisk;
pub use self::high_water::RolledBack;
pub(crate) use self::pace::Pace;
pub(crate) use self::peers::Peers;
pub use reports::ProcessReport;
