//! The record of a claim: resources that are kept for one waiting run or app of a built-in framework.

use std::collections::BTreeMap;

use regency_resources::{Quantities, Resources};
use regency_types::{AgentId, ClusterTime, FrameworkId, OfferId};

use crate::state::role::quota_amounts;

/// Resources on named agents that are offered to nobody else as they become free. They count against the limits of
/// the role. Its framework and agents may have been removed since.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// The display name of the waiting run or app, which is also the key of the claim.
    pub owner: String,
    /// The framework that the resources will be offered to.
    pub framework: FrameworkId,
    /// The role of those offers.
    pub role: String,
    /// Whether all claimed resources are free, or used by tasks that are being killed. Otherwise the claim waits for
    /// tasks to end on their own.
    pub is_assured: bool,
    /// The claim is removed at this time, unless it is renewed.
    pub expires: ClusterTime,
    /// The resources on each agent.
    pub parts: BTreeMap<AgentId, ClaimPart>,
}

/// The part of a claim on one agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClaimPart {
    /// The claimed resources.
    pub resources: Resources,
    /// The last offer of exactly these resources to the owner, which may have ended.
    pub offer: Option<OfferId>,
}

impl Claim {
    /// The amounts that count against the quota of its role.
    #[must_use]
    pub fn charged(&self) -> Quantities {
        let mut sum = Quantities::new();
        for part in self.parts.values() {
            sum.add_all(&quota_amounts(&part.resources));
        }
        sum
    }

    /// The last offer of each part that has been offered.
    pub fn offers(&self) -> impl Iterator<Item = OfferId> {
        self.parts.values().filter_map(|part| part.offer)
    }
}
