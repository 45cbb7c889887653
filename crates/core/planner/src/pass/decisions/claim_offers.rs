//! The planner's choice of the claims of job runs that can be turned into offers.
//!
//! A *claim* keeps resources for a run of a job while the tasks that use them end or are preempted. Once all these
//! resources are free, the planner offers them to the claim's framework, which can then launch the run.
//!
//! The offer must also stay within the quota limits of the claim's *pool*, its top-level role. And all agents of the
//! claim must be *attached*, that is, connected to the leading master.

use std::collections::BTreeMap;

use regency_resources::{Quantities, Resources};
use regency_state::{ClaimChange, ClaimRequest, State, quota_amounts};
use regency_types::AgentId;

use super::Decisions;
use crate::cluster::{Cluster, PoolName};

impl Decisions<'_> {
    /// Offers each of the `unoffered` claims that fits beside the claims that are `offered` already.
    pub(super) fn offers_of_run_claims(
        &self,
        cluster: &Cluster<'_>,
        unoffered: &[ClaimRequest],
        mut offered: OfferedClaims,
    ) -> Vec<ClaimChange> {
        let state = cluster.state;
        // Runs must get neither the resources nor the quota that are kept for restarting app instances. Otherwise a run
        // whose preempted tasks are still ending would take them, and the app would have to wait for those tasks instead.
        for (owner, room) in &self.kept_rooms {
            let mut kept_quota = Quantities::new();
            for (node_index, resources) in &room.parts {
                offered.add_to_agent(&cluster.nodes[*node_index].agent.id, resources);
                kept_quota.add_all(&quota_amounts(resources));
            }
            // The use of the pool already includes the instances that are still ending.
            if let Some(ending_quota) = self.quota_of_ending_instances.get(owner) {
                kept_quota = kept_quota.less(ending_quota);
            }
            offered.add_to_pool(room.role, &kept_quota);
        }
        // The same holds for app instances that ended so recently that the service engine has not seen their end, and
        // so has not requested their restart yet.
        for task in &self.unseen_ends {
            offered.add_part(&task.role, &task.agent, &task.resources);
        }
        let mut changes = Vec::new();
        for request in unoffered {
            let is_attached = |agent| {
                cluster
                    .node_index_of(agent)
                    .is_some_and(|node_index| cluster.nodes[node_index].is_attached)
            };
            if offered.fits_on_agents(state, request)
                && offered.fits_in_pool_limits(state, request)
                && is_framework_subscribed_to_role(state, request)
                && request.resources.keys().all(is_attached)
            {
                offered.add(&request.role, &request.resources);
                changes.push(ClaimChange::Offer(request.owner.clone()));
            }
        }
        changes
    }
}

fn is_framework_subscribed_to_role(state: &State, claim: &ClaimRequest) -> bool {
    let framework = state.framework(&claim.framework);
    framework.is_some_and(|it| it.is_subscribed() && it.spec.roles.contains(&claim.role))
}

/// The sums of the claims that are offered, or will be by this transaction.
#[derive(Default)]
pub(super) struct OfferedClaims {
    /// The resources that further claims cannot use: those of the offered claims, and those kept for restarting apps.
    by_agent: BTreeMap<AgentId, Resources>,
    by_pool: BTreeMap<String, Quantities>,
}

impl OfferedClaims {
    pub(super) fn add(&mut self, role: &str, parts: &BTreeMap<AgentId, Resources>) {
        for (agent, resources) in parts {
            self.add_part(role, agent, resources);
        }
    }

    fn add_part(&mut self, role: &str, agent: &AgentId, resources: &Resources) {
        self.add_to_agent(agent, resources);
        self.add_to_pool(role, &quota_amounts(resources));
    }

    fn add_to_agent(&mut self, agent: &AgentId, resources: &Resources) {
        *self.by_agent.entry(agent.clone()).or_default() += resources;
    }

    fn add_to_pool(&mut self, role: &str, amounts: &Quantities) {
        let pool = PoolName::from_role(role).as_str();
        self.by_pool
            .entry(pool.to_owned())
            .or_default()
            .add_all(amounts);
    }

    /// A claim does not fit while the tasks that were preempted for it are still ending.
    fn fits_on_agents(&self, state: &State, claim: &ClaimRequest) -> bool {
        claim.resources.iter().all(|(agent_id, resources)| {
            let unused = state
                .agent(agent_id)
                .map(|agent| agent.total.saturating_sub(&agent.allocated));
            let offered = self.by_agent.get(agent_id).cloned().unwrap_or_default();
            let free = unused.unwrap_or_default().saturating_sub(&offered);
            free.contains(resources)
        })
    }

    fn fits_in_pool_limits(&self, state: &State, claim: &ClaimRequest) -> bool {
        let pool = PoolName::from_role(&claim.role).as_str();
        let mut amounts = Quantities::new();
        for resources in claim.resources.values() {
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
        amounts.iter().all(is_allowed)
    }
}
