//! The Raft transport between masters: gRPC clients, channels, addresses and admission checks.
//!
//! Every call names the cluster, the sender and the receiver, and is rejected if any of them does not match. Each
//! rejection is counted, and logged as a warning with advice once per peer and reason.

mod addresses;
mod append_backoff;
mod append_pacing;
mod appends;
mod client;
mod contact_gate;
mod directories;
mod gate;
mod high_water;
mod high_water_format;
mod logged_rejections;
mod member_report;
mod peers;
mod progress;
mod reports;
mod requests;
mod send_snapshot;

pub use self::addresses::MisconfiguredPeer;
pub(crate) use self::addresses::verify_responder;
pub(crate) use self::append_pacing::AppendPacer;
pub(crate) use self::client::PeerNetworks;
pub(crate) use self::contact_gate::ContactPhase;
pub(crate) use self::gate::PeerGate;
pub(crate) use self::high_water::OwnDisk;
pub use self::high_water::RolledBack;
pub use self::member_report::MemberReport;
pub(crate) use self::peers::Peers;
pub(crate) use self::requests::{
    RequestError, WatchOutcome, connect_ahead, identify, identify_anonymously,
    identify_on_new_connection, read_index, request_pre_vote, state_hash, watch_connection,
};
pub use reports::ProcessReport;
