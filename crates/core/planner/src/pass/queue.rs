//! The order in which the waiting work of a pool is served: apps first, then runs by bid, by
//! priority, by whose submitter has least running, and by the time of submission. Runs bid only
//! in pools that have a price. So that a low bid does not starve, a run that has waited long enough is *aged*, and goes
//! before all bids. A pool is a top-level role, and includes the roles below it.
//!
//! A *demand* is the tasks that one app or run lacks, and a *lane* is a queue of demands with equal
//! tasks. Each role has a heap of lanes. A lane's rank falls as it is served, so the top of a heap
//! is ranked again before it gets a turn.
//!
//! A *pass* is one run of the planner over all waiting work. Earlier passes may have *promised* room to a demand,
//! either as offers or as a *claim*, which keeps resources on agents for it. A lane's *open roles* are the roles in
//! which it still competes in this pass.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use regency_resources::Milli;
use regency_types::ClusterTime;

use super::lane::{LaneState, PromisedRoom};
use crate::cluster::PoolName;
use crate::demand::BidStatus;
use crate::owner::Owner;

/// An index into [`LaneQueue::lanes`].
pub(super) type LaneIndex = usize;

/// All lanes of a pass, with their order in each role.
#[derive(Default)]
pub(super) struct LaneQueue<'a> {
    pub(super) lanes: Vec<LaneState<'a>>,
    /// The offers and claims that each app or run already holds, and has not launched on yet.
    pub(super) promised_by_owner: BTreeMap<Owner, PromisedRoom>,
    /// The tasks of each submitter, with those that were planned.
    pub(super) n_running: BTreeMap<Option<&'a str>, usize>,
    /// For each pool with a price, the highest bid of a run that can go nowhere else. It sets the pool's price.
    pub(super) highest_single_pool_bids: BTreeMap<PoolName<'a>, Milli>,
    pools: BTreeMap<PoolName<'a>, BTreeMap<&'a str, RoleQueue>>,
}

/// The lanes of one role. An entry may have a better rank than its lane has by now. Of equal ranks, the
/// lane with the lower index is first.
type RoleQueue = BinaryHeap<(LaneRank, Reverse<LaneIndex>)>;

/// The place of a lane in its pool. Greater is first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct LaneRank {
    urgency: Urgency,
    /// The tasks of the run's submitter; 0 for an app.
    n_running: Reverse<usize>,
    /// The place of its current demand in the order of submission.
    sequence: Reverse<u64>,
}

/// The part of a rank that is compared across the roles of a pool, before their fair shares.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Urgency {
    is_app: bool,
    /// The start of its wait, if it has waited long enough to go before all bids.
    aged_since: Option<Reverse<ClusterTime>>,
    bid: Milli,
    priority: Option<u8>,
}

impl<'a> LaneQueue<'a> {
    /// Lets a lane compete in its roles. `is_priced` is whether a role has a price.
    pub(super) fn enqueue(&mut self, lane_index: LaneIndex, is_priced: impl Fn(&str) -> bool) {
        let roles = self.lanes[lane_index].open_role_names();
        for role in roles.iter().copied() {
            // With a price, the rank depends on the bid of the first demand, which is therefore read now.
            if is_priced(role) {
                self.read_first_demand_once(lane_index);
            }
            let Some(rank) = self.rank(lane_index, role) else {
                continue;
            };
            let pool = PoolName::from_role(role);
            let queue = self.pools.entry(pool).or_default().entry(role).or_default();
            queue.push((rank, Reverse(lane_index)));
            if roles.len() == 1 && is_priced(role) {
                let highest_bid = self.highest_single_pool_bids.entry(pool).or_default();
                *highest_bid = rank.urgency.bid.max(*highest_bid);
            }
        }
    }

    /// The lane to serve when it is the turn of `role`, and the role in which that lane runs. A more
    /// urgent lane in another role of the same pool takes the turn; an equally urgent one does not.
    /// Lanes that `is_hopeless` selects are dropped.
    pub(super) fn first_in_pool(
        &mut self,
        role: &str,
        is_hopeless: &dyn Fn(&LaneState<'a>, &'a str) -> bool,
    ) -> Option<(LaneIndex, &'a str)> {
        let pool = self.pools.get(PoolName::from_role(role).as_str())?;
        let roles: Vec<&'a str> = pool.keys().copied().collect();
        let firsts = roles.into_iter().filter_map(|other| {
            let (rank, lane_index) = self.first_in_role(other, is_hopeless)?;
            let is_own_role = other == role;
            let precedence = (rank.urgency, is_own_role, rank);
            Some((precedence, lane_index, other))
        });
        let (_, lane_index, lane_role) = firsts.max_by_key(|(precedence, ..)| *precedence)?;
        Some((lane_index, lane_role))
    }

    /// The best lane of one role, with its rank. While the top of the heap has an outdated rank, it
    /// is queued again with its current one, or dropped if it no longer competes.
    fn first_in_role(
        &mut self,
        role: &'a str,
        is_hopeless: &dyn Fn(&LaneState<'a>, &'a str) -> bool,
    ) -> Option<(LaneRank, LaneIndex)> {
        loop {
            let (queued_rank, Reverse(lane_index)) = *self.role_queue(role)?.peek()?;
            if is_hopeless(&self.lanes[lane_index], role) {
                self.role_queue(role)?.pop();
                continue;
            }
            // A lane's demands are read only now, because many lanes never get a turn.
            self.read_first_demand_once(lane_index);
            let rank = self.rank(lane_index, role);
            if rank == Some(queued_rank) {
                return Some((queued_rank, lane_index));
            }
            let queue = self.role_queue(role)?;
            queue.pop();
            if let Some(rank) = rank {
                queue.push((rank, Reverse(lane_index)));
            }
        }
    }

    /// The rank of a lane in a role; `None` if it no longer competes there. Before its current demand is
    /// read, this is the best rank that it can have.
    fn rank(&self, lane_index: LaneIndex, role: &str) -> Option<LaneRank> {
        let lane = &self.lanes[lane_index];
        lane.open_role(role)?;
        let sequence = if lane.has_read_first_demand {
            lane.current_demand
                .as_ref()
                .filter(|demand| demand.count > 0)?
                .sequence
        } else {
            lane.lowest_sequence
        };
        let bid = match lane.bid_in(role) {
            BidStatus::Free => None,
            BidStatus::Priced(bid) => Some(bid),
            BidStatus::Unaffordable => return None,
        };
        let n_running = if lane.is_run() {
            self.n_running.get(&lane.submitter)
        } else {
            None
        };
        Some(LaneRank {
            urgency: Urgency {
                is_app: lane.is_app(),
                aged_since: bid.and_then(|bid| bid.aged_since).map(Reverse),
                bid: bid.map_or(Milli::ZERO, |bid| bid.rate),
                priority: lane.run_priority,
            },
            n_running: Reverse(n_running.copied().unwrap_or(0)),
            sequence: Reverse(sequence),
        })
    }

    fn read_first_demand_once(&mut self, lane_index: LaneIndex) {
        if !self.lanes[lane_index].has_read_first_demand {
            self.advance_to_next_demand(lane_index);
        }
    }

    /// Makes the lane's next demand its current one, after subtracting the tasks for which room is already promised.
    /// A run that then lacks nothing is skipped. If no demand remains, the lane is left without a current demand.
    pub(super) fn advance_to_next_demand(&mut self, lane_index: LaneIndex) {
        let lane = &mut self.lanes[lane_index];
        let previously_avoided_agents = lane
            .current_demand
            .take()
            .map(|demand| demand.failed_on)
            .unwrap_or_default();
        lane.has_read_first_demand = true;
        let is_app = lane.is_app();
        let [cpus_per_task, ..] = lane.amounts;
        for mut demand in lane.further_demands.by_ref() {
            let promised = self
                .promised_by_owner
                .remove(&demand.owner)
                .unwrap_or_default();
            promised.deduct_from(&mut demand, cpus_per_task, lane.roles.len());
            if !is_app {
                // The offered tasks are about to launch, so they already count against their submitter.
                *self.n_running.entry(lane.submitter).or_default() += promised.offered.len();
            }
            // An app is never skipped: even with nothing to launch, it may have room to keep or an instance to stop.
            if demand.count == 0 && !is_app {
                continue;
            }
            // The agents on which a demand has failed rank lower for it.
            if demand.failed_on != previously_avoided_agents {
                lane.forget_node_rankings();
            }
            lane.current_demand = Some(demand);
            lane.promised = promised;
            return;
        }
    }

    /// Whether any lane still competes in a role.
    pub(super) fn has_lanes(&self, role: &str) -> bool {
        let roles = self.pools.get(PoolName::from_role(role).as_str());
        roles
            .and_then(|queues| queues.get(role))
            .is_some_and(|queue| !queue.is_empty())
    }

    pub(super) fn pools_with_lanes(&self) -> impl Iterator<Item = PoolName<'a>> {
        let pools = self.pools.iter();
        pools
            .filter(|(_, roles)| roles.values().any(|queue| !queue.is_empty()))
            .map(|(pool, _)| *pool)
    }

    fn role_queue(&mut self, role: &'a str) -> Option<&mut RoleQueue> {
        self.pools
            .get_mut(&PoolName::from_role(role))?
            .get_mut(role)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::fixture::{Pool, Site, Work};

    #[test]
    fn an_instance_goes_before_an_earlier_run_also_in_another_role_of_its_pool() {
        let mut site = Site::new(&["cpus:2"]);
        site.want(Work::run("array", 1, 9).in_role("team/a"));
        site.want(Work::app("web", 1, 2).in_role("team/b"));
        site.settle();
        assert_eq!(site.running(), json!({"web": 2}));
    }

    #[test]
    fn pools_are_ordered_again_after_each_task() {
        let mut site = Site::new(&["cpus:6", "cpus:6"]);
        site.set_pool(Pool {
            weight: 2,
            ..Pool::new("heavy")
        });
        site.want(Work::run("a", 1, 99).in_role("heavy"));
        site.want(Work::run("b", 1, 99).in_role("light"));
        site.settle();
        assert_eq!(site.running(), json!({"a": 8, "b": 4}));
    }
}
