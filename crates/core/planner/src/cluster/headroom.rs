//! The *headroom*: the unused resources of the whole cluster. A pool (top-level role) may be guaranteed an amount of
//! resources, and the planner uses the headroom to check that a placement leaves enough for the guarantees of others.
//!
//! The headroom depends on the *horizon*, the time for which the planner plans: `Now`; `Soon`, when offers have
//! returned and pending kills have taken effect; or `AfterJobs`, when all tasks of jobs have ended as well.
//!
//! It covers only the resources that are charged to quotas, and the nodes (agents) that are *in use*. A what-if
//! trial takes nodes into use or out of it, to see whether tasks would fit on more or fewer agents.

use regency_resources::{Quantities, Resource, Resources, Sign, Tally};
use regency_state::is_charged;
use regency_state::model::Agent;

use super::{Cluster, Horizon, NodeIndex};

/// The headroom at [`Horizon::Now`] and at [`Horizon::Soon`]. That at [`Horizon::AfterJobs`] is computed on demand.
#[derive(Debug, Default)]
pub(super) struct Headroom {
    /// What can be offered immediately: it is on a connected agent, and neither allocated nor offered.
    pub(super) now: Tally,
    /// What is free once offers have returned and pending kills have taken effect, on disconnected agents too.
    pub(super) soon: Tally,
}

impl Headroom {
    /// Adds the unused resources of an agent. Tasks that are being killed still count as allocated here; their
    /// resources are added to `soon` separately, by `Cluster::change_use`.
    pub(super) fn add_agent(&mut self, agent: &Agent, is_attached: bool) {
        count_charged(&mut self.soon, Sign::Plus, &agent.total);
        count_charged(&mut self.soon, Sign::Minus, &agent.allocated);
        if is_attached {
            count_charged(&mut self.now, Sign::Plus, &agent.total);
            count_charged(&mut self.now, Sign::Minus, &agent.allocated);
            count_charged(&mut self.now, Sign::Minus, &agent.offered);
        }
    }
}

impl Cluster<'_> {
    /// The room of all nodes in use, as far as it counts against quotas. Empty if no pool is configured.
    pub(crate) fn headroom(&self, horizon: Horizon) -> Quantities {
        let Some(headroom) = &self.headroom else {
            return Quantities::new();
        };
        match horizon {
            Horizon::Now => headroom.now.quantities(),
            Horizon::Soon => headroom.soon.quantities(),
            Horizon::AfterJobs => {
                let used_by_jobs = &self.attempts.on_nodes;
                let mut sum = headroom.soon.quantities();
                sum.add_all(used_by_jobs);
                sum
            }
        }
    }

    /// Takes a node into use or out of it, for a trial. The headroom for `Horizon::Now` is not updated.
    pub(crate) fn set_in_use(&mut self, node_index: NodeIndex, is_in_use: bool) {
        let node = &mut self.nodes[node_index];
        let was_in_use = std::mem::replace(&mut node.is_in_use, is_in_use);
        if was_in_use != is_in_use
            && let Some(headroom) = &mut self.headroom
        {
            let sign = if is_in_use { Sign::Plus } else { Sign::Minus };
            count_charged(
                &mut headroom.soon,
                sign,
                &node.unclaimed_room(Horizon::Soon),
            );
            self.change_preemptible_use_on(sign, node_index);
        }
    }
}

/// Adds or subtracts the scalars of `resources` that count against quotas.
pub(super) fn count_charged(tally: &mut Tally, sign: Sign, resources: &Resources) {
    let entries = resources.entries().iter().filter(|it| is_charged(it));
    tally.count(sign, entries.filter_map(Resource::scalar_sum));
}
