//! The room that a waiting claim must leave to other pools.
//!
//! A *waiting claim* keeps resources idle for one app or run until enough tasks of jobs have ended. Before the planner
//! makes such a claim, it checks two things here: that the claim leaves enough for the guarantees of other pools, and
//! which nodes it must avoid because pools of a higher rank could use them.
//!
//! A *node* is the planner's model of an agent. *Outside* frameworks are those that are not built in. Room at
//! `Horizon::Soon` is what will be free once outstanding offers have returned and pending kills have taken effect.

use std::cmp::Reverse;

use regency_resources::Quantities;
use regency_state::quota_amounts;

use crate::cluster::{Horizon, NodeIndex, PoolName, WaitingClaim};
use crate::loans::pools_wanted_by_frameworks;
use crate::pass::{Pass, UnservedDemand};

impl<'a> Pass<'_, 'a> {
    /// Whether the claim leaves enough free for the guarantees of the other pools in which outside frameworks want
    /// offers. Unlike runs and apps, outside frameworks can never use room that a claim keeps.
    pub(super) fn spares_guarantees(&self, pool: PoolName<'_>, claim: &WaitingClaim) -> bool {
        let cluster = &self.cluster;
        // A claim within the guarantee of its own pool need not spare those of others.
        let fits_own_guarantee = cluster.precedence_of_claim(pool, claim).is_below_guarantee;
        if fits_own_guarantee {
            return true;
        }
        let mut owed = Quantities::new();
        let wanted = pools_wanted_by_frameworks(cluster.state)
            .into_iter()
            .map(PoolName::from_role);
        for other in wanted.filter(|other| *other != pool) {
            owed.add_all(&cluster.account(other).unused_guarantee());
        }
        // The headroom is the free room of all nodes together.
        let mut free = cluster.headroom(Horizon::Soon);
        // Subtract what other waiting claims keep idle. Only those that this pass has confirmed count: it sets
        // `is_first_in_pool` when it finds that the claim's owner still goes before the other work of its pool.
        for other_claim in cluster
            .waiting_claims
            .values()
            .filter(|other| other.is_first_in_pool)
        {
            free = free.less(&self.idle_amounts(other_claim));
        }
        // For each resource, the smaller of the owed and the free amount must stay free. For example, with 10 cpus free
        // and 6 owed, the claim may keep 4 idle. With 12 owed, it may keep none.
        let must_stay_free = owed.least(&free);
        let free_beside_claim = free.less(&self.idle_amounts(claim));
        free_beside_claim.contains(&must_stay_free)
    }

    /// The amounts that a claim keeps idle while it waits.
    pub(super) fn idle_amounts(&self, claim: &WaitingClaim) -> Quantities {
        let mut sum = Quantities::new();
        for (node_index, part) in &claim.parts {
            let free = self.cluster.nodes[*node_index].unclaimed_room(Horizon::Soon);
            sum.add_all(&quota_amounts(part).least(&quota_amounts(&free)));
        }
        sum
    }

    /// The work that waits without a claim in pools that rank before this one. Pools rank by precedence (an unmet
    /// guarantee, then priority), and then by the smaller share of the cluster. A new claim avoids the nodes that such
    /// work could use; otherwise pools would alternate regardless of their weights and priorities.
    ///
    /// There is one exception, so that a stream of small tasks cannot block a large one forever. A claimant that has
    /// waited too long (`is_starving`) overtakes work that needs less than its `amounts` and is ahead only by share.
    pub(super) fn unserved_work_ahead_of(
        &self,
        pool: PoolName<'_>,
        amounts: &Quantities,
        is_starving: bool,
    ) -> Vec<&UnservedDemand<'a>> {
        // A rank wraps the share in `Reverse` for sorting. The plain shares are compared here, so the smaller is ahead.
        let (precedence, Reverse(share)) = self.cluster.pool_rank(pool);
        let mut rivals = Vec::new();
        for (rival_pool, progress) in &self.pools {
            let Some(rival) = &progress.unserved else {
                continue;
            };
            let is_larger_than_rival = match rival {
                // Its needs are unknown, and it may take any amount, however small.
                UnservedDemand::Framework => true,
                UnservedDemand::Tasks {
                    amounts: rival_amounts,
                    ..
                } => !rival_amounts.contains(amounts),
            };
            let may_overtake = is_starving && is_larger_than_rival;
            let (rival_precedence, Reverse(rival_share)) = self.cluster.pool_rank(*rival_pool);
            let is_ahead_by_share = rival_precedence == precedence && rival_share < share;
            if rival_precedence > precedence || (is_ahead_by_share && !may_overtake) {
                rivals.push(rival);
            }
        }
        rivals
    }

    /// Whether waiting work would fit a node if all jobs ended. An outside framework is assumed to fit
    /// any.
    pub(super) fn could_use(&self, rival: &UnservedDemand<'a>, node_index: NodeIndex) -> bool {
        let UnservedDemand::Tasks { shapes, .. } = rival else {
            return true;
        };
        let room = self.cluster.nodes[node_index].unclaimed_room(Horizon::AfterJobs);
        shapes
            .iter()
            .any(|shape| self.cluster.task_fits(node_index, shape, &room))
    }
}
