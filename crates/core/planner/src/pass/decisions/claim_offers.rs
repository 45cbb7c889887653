//! The choice of the claims of runs that can be offered now, because all their room has become free.

use std::collections::BTreeMap;

use regency_resources::{Quantities, Resources};
use regency_state::{ClaimChange, ClaimRequest, State, quota_amounts};
use regency_types::AgentId;

use super::Decisions;
use crate::cluster::{Cluster, PoolName};

impl Decisions<'_> {
    /// Offers the claims of runs whose resources are free beside those that are `offered` already.
    pub(super) fn offers_of_run_claims(
        &self,
        cluster: &Cluster<'_>,
        unoffered: &[ClaimRequest],
        mut offered: OfferedClaims,
    ) -> Vec<ClaimChange> {
        let state = cluster.state;
        // The room of restarting instances counts as taken. Otherwise a run would start in it, and
        // the app would have to wait for the run's victims to end.
        let kept = self.kept_rooms.values().flat_map(|room| &room.parts);
        for (node_index, resources) in kept.chain(&self.unseen_ends) {
            let agent = cluster.nodes[*node_index].agent.id.clone();
            *offered.by_agent.entry(agent).or_default() += resources;
        }
        let mut changes = Vec::new();
        for request in unoffered {
            let is_attached = |agent| {
                cluster
                    .node_index_of(agent)
                    .is_some_and(|node_index| cluster.nodes[node_index].is_attached)
            };
            if offered.has_room_for(state, request) && request.resources.keys().all(is_attached) {
                offered.add(&request.role, &request.resources);
                changes.push(ClaimChange::Offer(request.owner.clone()));
            }
        }
        changes
    }
}

/// The sums of the claims that are offered, or will be by this transaction.
#[derive(Default)]
pub(super) struct OfferedClaims {
    by_agent: BTreeMap<AgentId, Resources>,
    by_pool: BTreeMap<String, Quantities>,
}

impl OfferedClaims {
    pub(super) fn add(&mut self, role: &str, parts: &BTreeMap<AgentId, Resources>) {
        let pool = PoolName::from_role(role).as_str();
        for (agent, resources) in parts {
            *self.by_agent.entry(agent.clone()).or_default() += resources;
            let sum = self.by_pool.entry(pool.to_owned()).or_default();
            sum.add_all(&quota_amounts(resources));
        }
    }

    /// Whether a claim fits now, on its agents and within the limits of its pool. It does not while
    /// its victims are still ending.
    fn has_room_for(&self, state: &State, claim: &ClaimRequest) -> bool {
        let pool = PoolName::from_role(&claim.role).as_str();
        let mut amounts = Quantities::new();
        for (agent_id, resources) in &claim.resources {
            let unused = state
                .agent(agent_id)
                .map(|agent| agent.total.saturating_sub(&agent.allocated));
            let offered = self.by_agent.get(agent_id).cloned().unwrap_or_default();
            let free = unused.unwrap_or_default().saturating_sub(&offered);
            if !free.contains(resources) {
                return false;
            }
            amounts.add_all(&quota_amounts(resources));
        }
        let mut used = state.consumed_quota(pool).without_offers();
        if let Some(offered) = self.by_pool.get(pool) {
            used.add_all(offered);
        }
        let limits = state.quota_of(pool).limits;
        let is_allowed = |(name, amount)| {
            limits
                .get(name)
                .is_none_or(|limit| used.get(name) + amount <= *limit)
        };
        let framework = state.framework(&claim.framework);
        amounts.iter().all(is_allowed)
            && framework.is_some_and(|it| it.is_subscribed() && it.spec.roles.contains(&claim.role))
    }
}
