//! Leader failure detection and elections.
//!
//! Broken connections (`connection_watch`) and a silence with an unanswered probe (`silence`) both start a fast
//! election (`campaign`). The ordinary election timer (`timer`) covers every other case.

mod campaign;
mod connection_watch;
mod evidence;
mod failed_transfer;
mod leader_probe;
mod lockout;
mod pre_vote;
mod silence;
mod timer;

pub(crate) use self::campaign::FastCampaign;
pub(crate) use self::connection_watch::ConnectionWatch;
pub(crate) use self::evidence::FailureEvidence;
pub(crate) use self::timer::{ElectionTimer, TickDurations};
