//! The claims of the replicated state, booked in the planner's model of the cluster.
//!
//! In each *pass*, the planner adds the stored claims to its model, and then serves the waiting apps and runs one after
//! another, which may move or end their claims. In the model, an agent is a *node*. A *pool* is a top-level role, whose
//! quota has guarantees and limits.
//!
//! A claim keeps resources on named agents (its *parts*) for one app or run. There are two kinds:
//!
//! - An *assured* claim has its resources when pending kills and offers have ended. They are set
//!   aside, and so count as used on their nodes and in the quota of the pool.
//! - A *waiting* claim needs running tasks of jobs to end first. It does not count as used, and
//!   only keeps later work out of its parts.
//!
//! For example, a run needs all 4 cpus of an agent, and a task of another run uses one. The run can
//! have a waiting claim on that agent, or an assured one if that task is preempted.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use regency_resources::{Quantities, Resources};
use regency_state::model::{Claim, Task};
use regency_state::quota_amounts;
use regency_types::AgentId;
use regency_workload::framework::SERVICES;

use super::pool::PoolPrecedence;
use super::{Cluster, Horizon, NodeIndex, PoolName, QuotaConsumer};
use crate::owner::Owner;

/// Resources by the index of their node.
pub(crate) type RoomByNode = BTreeMap<NodeIndex, Resources>;

/// Adds up the resources of tasks for each node. A task is given with the index of its node.
pub(crate) fn sum_by_node<'r>(
    tasks: impl IntoIterator<Item = &'r (NodeIndex, Resources)>,
) -> RoomByNode {
    let mut parts = RoomByNode::new();
    for (node_index, resources) in tasks {
        *parts.entry(*node_index).or_default() += resources;
    }
    parts
}

/// A claim that waits for tasks of jobs to end. A pool has one at most.
#[derive(Debug, Clone)]
pub(crate) struct WaitingClaim {
    pub(crate) owner: Owner,
    pub(crate) parts: RoomByNode,
    /// The sum of the parts, as far as it counts against quotas.
    pub(crate) amounts: Quantities,
    /// Whether its owner is known to go before the other work of its pool, which must then respect the claim.
    pub(crate) is_first_in_pool: bool,
    /// Whether the replicated state already has a claim of this owner, even if with other parts.
    pub(crate) is_stored: bool,
}

impl WaitingClaim {
    pub(crate) fn new(owner: Owner, parts: RoomByNode) -> Self {
        let mut amounts = Quantities::new();
        for part in parts.values() {
            amounts.add_all(&quota_amounts(part));
        }
        Self {
            owner,
            parts,
            amounts,
            is_first_in_pool: false,
            is_stored: false,
        }
    }
}

impl<'a> Cluster<'a> {
    /// Adds the stored claims that `is_wanted` selects, as far as they are valid.
    pub fn add_claims(&mut self, is_wanted: impl Fn(&Claim) -> bool) {
        let claims = self.state.claims().filter(|it| is_wanted(it));
        let claims: Vec<&Claim> = claims.map(AsRef::as_ref).collect();
        let assured = claims.iter().filter(|it| it.is_assured);
        let claimed_agents = assured.flat_map(|claim| claim.parts.keys());
        // An assured claim may count on the resources of any instance that is being killed.
        self.count_killed_instances_as_ending(claimed_agents, |_| true);
        for claim in claims {
            self.add_claim(claim);
        }
    }

    /// Counts the resources of app instances that are being killed on these agents as free soon, if
    /// `is_selected` accepts them. A second call on the same model would count them twice.
    pub(crate) fn count_killed_instances_as_ending<'i>(
        &mut self,
        agents: impl Iterator<Item = &'i AgentId>,
        is_selected: impl Fn(&Task) -> bool,
    ) {
        let state = self.state;
        let agents: BTreeSet<&AgentId> = agents.collect();
        for agent in agents.into_iter().filter_map(|id| state.agent(id)) {
            for key in &agent.tasks {
                let is_app_instance = SERVICES.has_id(key.framework.as_str());
                if is_app_instance && let Some(task) = state.task(key) {
                    // A task is charged to its quota until it has ended or become unreachable.
                    let is_ending = task.kill.is_some() && task.is_charged();
                    if is_ending && is_selected(task) {
                        self.count_as_ending(task);
                    }
                }
            }
        }
    }

    /// The parts of a claim; `None` if no tasks may be placed on one of its agents, for example because that agent has
    /// stopped responding.
    pub(crate) fn parts_of(&self, claim: &Claim) -> Option<RoomByNode> {
        let mut parts = RoomByNode::new();
        for (agent, part) in &claim.parts {
            let node_index = self.usable_node_index_of(agent)?;
            parts.insert(node_index, part.resources.clone());
        }
        Some(parts)
    }

    /// Whether no task uses the room of a claim that is not in the model yet.
    pub(crate) fn is_free_now(&self, claim: &Claim) -> bool {
        let mut parts = self.parts_of(claim).into_iter().flatten();
        parts.all(|(index, part)| {
            self.nodes[index]
                .unclaimed_room(Horizon::Now)
                .contains(&part)
        })
    }

    /// Adds a stored claim if it is still valid, and returns whether it was added. A claim of either kind is valid only
    /// while tasks may be placed on all of its agents.
    pub(crate) fn add_claim(&mut self, claim: &'a Claim) -> bool {
        let consumer = QuotaConsumer::from_claim(claim);
        let Some(parts) = self.parts_of(claim) else {
            return false;
        };
        if claim.is_assured {
            self.add_assured_claim(claim, consumer, parts)
        } else {
            self.add_waiting_claim(claim, consumer.pool, parts)
        }
    }

    /// Adds a waiting claim. Returns false if its pool has one already.
    fn add_waiting_claim(&mut self, claim: &Claim, pool: PoolName<'a>, parts: RoomByNode) -> bool {
        let Entry::Vacant(entry) = self.waiting_claims.entry(pool) else {
            return false;
        };
        entry.insert(WaitingClaim {
            is_stored: true,
            ..WaitingClaim::new(Owner::from_text(&claim.owner), parts)
        });
        true
    }

    /// Adds an assured claim. Returns false if it no longer fits its agents or its pool's limits.
    fn add_assured_claim(
        &mut self,
        claim: &'a Claim,
        consumer: QuotaConsumer<'a>,
        parts: RoomByNode,
    ) -> bool {
        // Limits are checked only for runs: an app's claim may rely on the quota of the instance
        // that it replaces, which still runs.
        let fits_limits = if consumer.is_run {
            self.load_account(consumer.pool);
            self.account(consumer.pool).limits_allow(&claim.charged())
        } else {
            true
        };
        let fits_agents = parts.iter().all(|(node_index, part)| {
            let free_soon = self.nodes[*node_index].unclaimed_room(Horizon::Soon);
            free_soon.contains(part)
        });
        let is_valid = fits_limits && fits_agents;
        if is_valid {
            self.set_aside_all(consumer, &parts);
            self.assured_claims.insert(&claim.owner, (consumer, parts));
        }
        is_valid
    }

    /// Takes the stored assured claim of an owner out of the model, and returns its parts.
    pub(crate) fn remove_assured_claim(&mut self, owner: &Owner) -> RoomByNode {
        let Some((consumer, parts)) = self.assured_claims.remove(owner.as_str()) else {
            return RoomByNode::new();
        };
        self.undo_set_aside_all(consumer, &parts);
        parts
    }

    /// Records the resources that a waiting claim gives up when its parts are replaced by `retained`, so that they stay
    /// blocked until the next pass. Otherwise they would go to whatever is served next, ahead of the apps and runs that
    /// were served earlier in this pass, while the claim was still in their way.
    pub(crate) fn release_waiting_claim(
        &mut self,
        pool: PoolName<'a>,
        mut claim: WaitingClaim,
        retained: &RoomByNode,
    ) {
        claim.parts.retain(|node_index, part| {
            if let Some(retained) = retained.get(node_index) {
                *part = part.saturating_sub(retained);
            }
            !part.is_empty()
        });
        if !claim.parts.is_empty() {
            self.released_claims.push((pool, claim));
        }
    }

    /// Ends the waiting claim of `owner`, if there is one, in favour of an assured claim of `retained`.
    pub(crate) fn release_waiting_claim_of(&mut self, owner: &Owner, retained: &RoomByNode) {
        let removed = self
            .waiting_claims
            .extract_if(.., |_, claim| claim.owner == *owner)
            .next();
        if let Some((pool, claim)) = removed {
            self.release_waiting_claim(pool, claim, retained);
        }
    }

    /// The precedence of a waiting claim, which decides whether work of other pools must respect it.
    ///
    /// Pools that use less than their guarantee go first, and after that their priority decides. A claim has the
    /// priority of its pool. It shares the advantage of being below the guarantee only if the pool's use plus the whole
    /// claim fits that guarantee. Otherwise a small guarantee would put a claim of any size first.
    pub(crate) fn precedence_of_claim(
        &self,
        pool: PoolName<'_>,
        claim: &WaitingClaim,
    ) -> PoolPrecedence {
        let account = self.account(pool);
        let precedence = account.precedence();
        let fits_guarantee = || {
            let mut guarantees = account.quota.guarantees.iter();
            guarantees.all(|(name, guarantee)| {
                account.used_soon.get(name) + claim.amounts.get(name) <= guarantee
            })
        };
        PoolPrecedence {
            is_below_guarantee: precedence.is_below_guarantee && fits_guarantee(),
            ..precedence
        }
    }
}
