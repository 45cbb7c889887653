//! The room that a waiting claim must leave to other pools.
//!
//! A *waiting claim* keeps resources idle for one app or run until enough tasks of jobs have ended.
//! *Outside* frameworks are those that are not built in.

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
        if cluster.precedence_of_claim(pool, claim).is_below_guarantee {
            return true;
        }
        let mut owed = Quantities::new();
        let wanted = pools_wanted_by_frameworks(cluster.state)
            .into_iter()
            .map(PoolName::from_role);
        for other in wanted.filter(|other| *other != pool) {
            owed.add_all(&cluster.account(other).unused_guarantee());
        }
        let mut free = cluster.headroom(Horizon::Soon);
        // A claim keeps room from other work only once its owner is known to be first in its pool's queue.
        for other_claim in cluster
            .waiting_claims
            .values()
            .filter(|other| other.is_first_in_pool)
        {
            free = free.less(&self.idle_amounts(other_claim));
        }
        // If the guarantees already exceed what is free, the claim only must not make that worse.
        let owed_and_free = owed.least(&free);
        let free_beside_claim = free.less(&self.idle_amounts(claim));
        free_beside_claim.contains(&owed_and_free)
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
