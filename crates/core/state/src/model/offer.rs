//! Records of offers: outstanding ones, and consumed ones that are kept to recognize retried calls.

use regency_resources::Resources;
use regency_types::{AgentId, ClusterTime, FrameworkId, OfferId, WallTime};

use crate::outcome::Verdict;

/// An outstanding offer: resources of one agent promised to one role of one framework.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Offer {
    /// Its number.
    pub id: OfferId,
    /// The framework.
    pub framework: FrameworkId,
    /// For which of the framework's roles.
    pub role: String,
    /// On which agent.
    pub agent: AgentId,
    /// The resources.
    pub resources: Resources,
    /// The expiry time; `None` means never.
    pub deadline: Option<ClusterTime>,
    /// The creation time, for display.
    pub created_at: WallTime,
}

/// The way in which an offer ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Consumption {
    /// Used by a call; a repetition with the same content gets the same verdict.
    Call {
        /// Digest of the call's content as computed by the master that received it.
        content_digest: u64,
        /// The verdict of the first call.
        verdict: Verdict,
    },
    /// Taken back.
    Rescinded,
}

/// The record of an offer that ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumedOffer {
    /// The framework that held the offer.
    pub framework: FrameworkId,
    /// The way in which the offer ended.
    pub consumption: Consumption,
}
