//! The working state of one pass of the planner over all waiting apps and runs.
//!
//! In a pass, the planner decides where the missing tasks of apps and of job runs go. It works on a model of the
//! cluster, in which each agent is a *node* and unused resources are *room*. This file has the state that the steps of
//! a pass share, and three calculations about room that several steps need.
//!
//! - A *demand* is the tasks that one app or run lacks, and a *lane* is a queue of demands with equal tasks.
//! - A *placement* gives the node and the resources for each of a demand's tasks.
//! - A *claim* is a stored record that keeps room for a demand that cannot launch yet.
//! - A *search* looks for room that such a demand can get later (steps 4b to 4e).
//! - A *pool* is a top-level role. The allocator gives *turns* to roles, and each turn serves one demand.
//! - An *outside framework* is one that is not built in.
//!
//! | order | module | step |
//! |---|---|---|
//! | | `outline` | calls the steps below |
//! | 1 | `commitments` | adds the offers and claims of earlier passes to the model |
//! | 2 | `restart`, `tied_instances`, `volumes` | serves the apps that need not wait for a turn |
//! | 3 | `admission` | queues the remaining work |
//! | 4 | `turn` | serves one app or run at a time, with the first of these steps that is possible: |
//! | 4a | `launch` | launches a task now |
//! | 4b | `assured_claim` | claims room that is about to become free |
//! | 4c | `offer_wait` | waits for offers to return |
//! | 4d | `preempt` | kills tasks of jobs, and claims their room |
//! | 4e | `waiting` | waits for tasks of jobs to end |
//! | 5 | `finish` | turns the `decisions` into a plan |

mod admission;
mod assured_claim;
mod commitments;
mod decisions;
mod finish;
mod lane;
mod launch;
mod memory;
mod no_fit_cache;
mod node_search;
mod offer_wait;
mod outline;
mod preempt;
mod queue;
mod restart;
mod tied_instances;
mod turn;
mod volumes;
mod waiting;

use std::collections::BTreeMap;

use regency_allocator::Turns;
use regency_resources::{Quantities, Resources};
use regency_types::{ClusterTime, DurationMs};

use self::decisions::Decisions;
pub use self::decisions::{Award, Plan};
pub(crate) use self::finish::URGENT_PAUSE;
pub(crate) use self::memory::PassMemory;
use self::memory::Timers;
pub(crate) use self::outline::{PassInput, run};
use self::queue::{LaneIndex, LaneQueue};
use crate::cluster::{Cluster, NodeIndex, PoolName, RoomByNode, sum_by_node};
use crate::room_rules::RoomRules;
use crate::shape::Shape;

/// For how long a demand awaits the offers of outside frameworks before it takes a worse agent, or rescinds them.
const OFFER_WAIT_MAX: DurationMs = DurationMs::from_secs(1);
/// Storing a claim rescinds offers, so it is postponed while tasks are about to launch on them. In a busy pool that
/// may be so in every pass. After this time the claim is stored anyway.
const POSTPONEMENT_MAX: DurationMs = DurationMs::from_secs(1);
/// Most tasks that one pass launches.
const LAUNCHES_MAX: usize = 1_024;

/// The working state of one pass.
struct Pass<'p, 'a> {
    now: ClusterTime,
    seed: u64,
    /// Whether demands may claim and preempt: the cluster uses pools, and all waiting runs are known.
    may_claim: bool,
    cluster: Cluster<'a>,
    /// Decides whose turn it is, and makes the offers to frameworks that are not built in.
    allocator: Turns<'p>,
    queue: LaneQueue<'a>,
    pools: BTreeMap<PoolName<'a>, PoolProgress<'a>>,
    /// The number of searches that may fail for one pool in this pass. After that, its demands get no more searches.
    failed_searches_max: usize,
    /// The timers that the last pass left. Those of this pass are in `memory`.
    previous_timers: Timers,
    memory: &'p mut PassMemory,
    decisions: Decisions<'a>,
}

/// How far a pass has got with one pool.
#[derive(Debug, Default)]
struct PoolProgress<'a> {
    n_failed_searches: usize,
    /// Whether this pass has decided who gets the pool's one claim on the room of running jobs (step 4e).
    is_waiting_claim_decided: bool,
    /// Whether a demand got no search, because the pool had used up `failed_searches_max`.
    has_skipped_search: bool,
    /// The pool's work that waits without a claim.
    unserved: Option<UnservedDemand<'a>>,
}

/// Work that waits without a claim.
#[derive(Debug)]
enum UnservedDemand<'a> {
    /// An outside framework, which may take anything.
    Framework,
    /// Apps and runs: what their tasks need, and the least amounts with which the first of them can start.
    Tasks {
        shapes: Vec<Shape<'a>>,
        amounts: Quantities,
    },
}

impl Pass<'_, '_> {
    /// The default rules for the room that a lane's current demand may use.
    fn room_rules(&self, lane_index: LaneIndex) -> RoomRules<'static> {
        let demand = self.queue.lanes[lane_index].current_demand.as_ref();
        RoomRules {
            may_borrow_guarantees: demand.is_some_and(|demand| demand.may_borrow_guarantees),
            ..RoomRules::default()
        }
    }

    /// The room that a placement needs on each node. If the lane's current demand replaces a running app instance, its
    /// *predecessor*, the resources of that instance are subtracted, because they become free when it stops.
    fn room_needed_beyond_predecessor(
        &self,
        lane_index: LaneIndex,
        placement: &[(NodeIndex, Resources)],
    ) -> RoomByNode {
        let mut parts = sum_by_node(placement);
        if let Some(task) = self.queue.lanes[lane_index].predecessor()
            && let Some(node_index) = self.cluster.node_index_of(&task.agent)
            && let Some(part) = parts.get_mut(&node_index)
        {
            *part = part.saturating_sub(&task.resources);
        }
        parts.retain(|_, it| !it.is_empty());
        parts
    }

    /// Storing a claim rescinds the offers on its agents, and those that count against its pool's limit.
    fn would_rescind_launches(&self, pool: PoolName<'_>, claimed_room: &RoomByNode) -> bool {
        let has_limits = !self.cluster.account(pool).quota.limits.is_empty();
        let mut launches = self.cluster.pending_launches.iter();
        launches.any(|(node_index, launch_pool)| {
            claimed_room.contains_key(node_index) || (has_limits && *launch_pool == pool)
        })
    }

    /// Keeps `claimed_room` out of the allocator's offers. `stored_room` is what an earlier pass has stored
    /// for this claim; the allocator already withholds that, so only the excess is added.
    fn withhold_unstored_room(
        &mut self,
        role: &str,
        claimed_room: &RoomByNode,
        stored_room: &RoomByNode,
    ) {
        for (node_index, claimed) in claimed_room {
            let unstored = match stored_room.get(node_index) {
                Some(stored) => claimed.saturating_sub(stored),
                None => claimed.clone(),
            };
            let agent = &self.cluster.nodes[*node_index].agent.id;
            self.allocator.withhold_from_offers(role, agent, &unstored);
        }
    }
}
