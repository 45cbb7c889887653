//! Commands on offers: issue, decline, rescind, expire, and the expiry of decline filters.

use regency_resources::Resources;
use regency_types::{AgentId, DurationMs, FrameworkId, OfferId};

/// One offer that an allocation planned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OfferPlan {
    /// The framework.
    pub framework: FrameworkId,
    /// For which role.
    pub role: String,
    /// On which agent.
    pub agent: AgentId,
    /// The resources.
    pub resources: Resources,
    /// [`Framework::description_version`](crate::model::Framework::description_version) as the allocator saw it.
    pub description_version: u64,
}

/// Part of an allocation round.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssueOffers {
    /// Plans; those that no longer fit are left out.
    pub plans: Vec<OfferPlan>,
    /// Life of the offers; `None`: until used or rescinded.
    pub timeout: Option<DurationMs>,
}

/// A framework gives offers back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeclineOffers {
    /// The framework.
    pub framework: FrameworkId,
    /// The offers; unknown ones are ignored.
    pub offers: Vec<OfferId>,
    /// The time for which the same resources are not offered again.
    pub refuse_for: DurationMs,
}

/// The leader takes offers back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RescindOffers {
    /// The offers; unknown ones are ignored.
    pub offers: Vec<OfferId>,
}

/// Offers whose deadline came are taken back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpireOffers {
    /// The offers; those whose deadline has not passed are ignored.
    pub offers: Vec<OfferId>,
}

/// Filters and claims whose time is over are forgotten, all of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExpireFilters;
