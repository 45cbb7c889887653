//! Accessors of [`State`] for claims, and the resources that they withhold from offers.
//!
//! A *claim* keeps resources for its *owner*, a waiting run or app. It has one *part* for each agent.

use std::collections::BTreeMap;
use std::sync::Arc;

use regency_resources::Resources;
use regency_types::AgentId;

use crate::model::{Claim, ClaimPart};
use crate::state::State;

impl State {
    /// The claim of one owner.
    #[must_use]
    pub fn claim(&self, owner: &str) -> Option<&Arc<Claim>> {
        self.claims.get(owner)
    }

    /// All claims, in the order of their owners.
    pub fn claims(&self) -> impl ExactSizeIterator<Item = &Arc<Claim>> {
        self.claims.values()
    }

    /// The parts of a claim that have no outstanding offer.
    pub fn unoffered_parts<'a>(
        &'a self,
        claim: &'a Claim,
    ) -> impl Iterator<Item = (&'a AgentId, &'a ClaimPart)> {
        let parts = claim.parts.iter();
        parts.filter(|(_, part)| part.offer.is_none_or(|id| !self.offers.contains_key(&id)))
    }

    /// The sum of the claims on each agent that are not offered yet. No other offer may take from it.
    #[must_use]
    pub fn unoffered_claims_by_agent(&self) -> BTreeMap<AgentId, Resources> {
        let mut sums: BTreeMap<AgentId, Resources> = BTreeMap::new();
        for (agent, part) in self.claims().flat_map(|claim| self.unoffered_parts(claim)) {
            *sums.entry(agent.clone()).or_default() += &part.resources;
        }
        sums
    }
}
