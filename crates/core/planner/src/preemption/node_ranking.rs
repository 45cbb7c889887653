//! The ranking of *nodes* (agents) in the choice of *victims*, the tasks of jobs or whole gangs that are preempted.
//!
//! Tasks that started together tend to share a node, so killing the youngest would put all instances of an app there.
//! Among victims of equal rank, those on the nodes that a launch would prefer therefore go first. The ranking only
//! orders the candidates: the search still spares every victim that is not needed. Its last rule, the number of tasks
//! on a node, yields to the age of the victims.

use std::collections::{BTreeMap, BTreeSet};

use regency_resources::Quantities;

use crate::cluster::{Cluster, NodeIndex, VictimIndex};
use crate::placement::{Placement, PlacementRequest};
use crate::ranking::NodeRank;
use crate::room_rules::RoomRules;

/// The result of one search for victims.
struct VictimChoice {
    victims: Vec<VictimIndex>,
    placement: Placement,
    /// The sum of the unused guarantees of the other pools, once the victims have ended.
    unused_guarantees: Quantities,
}

impl<'a> Cluster<'a> {
    /// Chooses the victims for a request among `candidates`, which are in the order of preemption. The model is the
    /// same afterwards.
    pub(super) fn choose_on_best_nodes(
        &mut self,
        candidates: &[VictimIndex],
        scarce: &[String],
        request: PlacementRequest<'_, 'a>,
        rules: RoomRules<'_>,
    ) -> Option<(Vec<VictimIndex>, Placement)> {
        let by_age = self.try_order(candidates, scarce, request, rules)?;
        let best = self
            .choose_better_nodes(&by_age, candidates, scarce, request, rules)
            .unwrap_or(by_age);
        Some((best.victims, best.placement))
    }

    /// A choice that puts as many tasks as `by_age` on better nodes, with no victim of a higher rank, and without
    /// taking more of any guarantee.
    fn choose_better_nodes(
        &mut self,
        by_age: &VictimChoice,
        candidates: &[VictimIndex],
        scarce: &[String],
        request: PlacementRequest<'_, 'a>,
        rules: RoomRules<'_>,
    ) -> Option<VictimChoice> {
        let request = PlacementRequest {
            required: by_age.placement.len(),
            wanted: by_age.placement.len(),
            ..request
        };
        let rank = |victim: &VictimIndex| self.victim_rank(*victim, request.pool(), scarce);
        let highest_rank = by_age.victims.iter().map(rank).max()?;
        let n_lower = candidates.partition_point(|victim| rank(victim) < highest_rank);
        let n_allowed = candidates.partition_point(|victim| rank(victim) <= highest_rank);
        let allowed = &candidates[..n_allowed];

        let ranks_by_age = self.node_ranks(&by_age.placement, request);
        let target = self.place_after_killing_all(allowed, request, rules)?;
        if self.node_ranks(&target, request) >= ranks_by_age {
            return None;
        }
        let order = self.order_for_placement(allowed, n_lower, &target, request, rules);
        let choice = self.try_order(&order, scarce, request, rules)?;
        let takes_more_of_guarantees = scarce
            .iter()
            .any(|name| choice.unused_guarantees.get(name) > by_age.unused_guarantees.get(name));
        let has_better_nodes = self.node_ranks(&choice.placement, request) < ranks_by_age;
        (has_better_nodes && !takes_more_of_guarantees).then_some(choice)
    }

    /// Searches for victims in this order. The model is the same afterwards.
    fn try_order(
        &mut self,
        order: &[VictimIndex],
        scarce: &[String],
        request: PlacementRequest<'_, 'a>,
        rules: RoomRules<'_>,
    ) -> Option<VictimChoice> {
        let (victims, placement) = self.choose_sparing_guarantees(order, scarce, request, rules)?;
        let mut unused_guarantees = Quantities::new();
        for (pool, account) in &self.accounts {
            if *pool != request.pool() {
                unused_guarantees.add_all(&account.unused_guarantee());
            }
        }
        self.undo_kills(&victims);
        self.kills_fit_one_log_entry(&victims)
            .then_some(VictimChoice {
                victims,
                placement,
                unused_guarantees,
            })
    }

    /// The rank of each task's node at the time of its placement, sorted. The lesser list is the better placement.
    fn node_ranks(
        &self,
        placement: &Placement,
        request: PlacementRequest<'_, 'a>,
    ) -> Vec<NodeRank> {
        let mut shape = request.shape.clone();
        let mut ranks = Vec::with_capacity(placement.len());
        for (node_index, resources) in placement {
            let node = &self.nodes[*node_index];
            ranks.push(NodeRank::new(node, &shape, request.failed_on).without_crowding());
            shape.record_placed_task(node.agent, node.host, resources);
        }
        ranks.sort_unstable();
        ranks
    }

    /// Where the tasks would go if all `victims` ended. Of equal nodes, that with the earliest victim is taken.
    fn place_after_killing_all(
        &mut self,
        victims: &[VictimIndex],
        request: PlacementRequest<'_, 'a>,
        rules: RoomRules<'_>,
    ) -> Option<Placement> {
        let positions = self.positions_by_node(victims);
        let order = |node_index: NodeIndex, rank: NodeRank| {
            // A node without victims has `None`, which sorts first.
            let first_position = positions.get(&node_index).map(|on_node| on_node[0]);
            (rank.without_crowding(), first_position, rank)
        };
        self.count_as_killed(victims);
        let placement = self.place_ranked(0..self.nodes.len(), request, rules, order);
        self.undo_kills(victims);
        placement.ok()
    }

    /// Reorders `victims` after the first `n_fixed`: those that make room for the first task of `target` come next,
    /// then those for its second, and so on. The model is the same afterwards.
    fn order_for_placement(
        &mut self,
        victims: &[VictimIndex],
        n_fixed: usize,
        target: &Placement,
        request: PlacementRequest<'_, 'a>,
        rules: RoomRules<'_>,
    ) -> Vec<VictimIndex> {
        let (fixed, movable) = victims.split_at(n_fixed);
        let positions = self.positions_by_node(movable);
        let mut order = fixed.to_vec();
        self.count_as_killed(fixed);
        // Only amounts are compared, because a task need not get the very ports that it has in `target`.
        let mut needed_by_node: BTreeMap<NodeIndex, Quantities> = BTreeMap::new();
        for (node_index, resources) in target {
            let needed = needed_by_node.entry(*node_index).or_default();
            needed.add_resources(resources);
            for position in positions.get(node_index).into_iter().flatten() {
                let victim = movable[*position];
                if self.attempts.victims[victim].counts_as_killed {
                    continue;
                }
                let room = self.usable_room(*node_index, request.pool(), rules);
                if Quantities::from(&room).contains(needed) {
                    break;
                }
                self.count_as_killed(&[victim]);
                order.push(victim);
            }
        }
        self.undo_kills(&order);
        let ordered: BTreeSet<VictimIndex> = order.iter().copied().collect();
        order.extend(movable.iter().filter(|victim| !ordered.contains(*victim)));
        order
    }

    /// For each node in use that has some of `victims`, their positions in that list, ascending.
    fn positions_by_node(&self, victims: &[VictimIndex]) -> BTreeMap<NodeIndex, Vec<usize>> {
        let mut positions: BTreeMap<NodeIndex, Vec<usize>> = BTreeMap::new();
        for (position, victim) in victims.iter().enumerate() {
            for task in &self.attempts.victims[*victim].tasks {
                if let Some(node_index) = self.usable_node_index_of(&task.agent) {
                    positions.entry(node_index).or_default().push(position);
                }
            }
        }
        positions
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::fixture::{Pool, Site, Work};

    /// Agents of four cpus that one run fills one after the other, so that the last has its youngest tasks.
    fn filled(agents: &[&str], cpus_per_task: u32) -> Site {
        let mut site = Site::new(&[]);
        site.set_pool(Pool::new("web").guarantee("cpus:4").lending());
        site.want(
            Work::run("fill", cpus_per_task, 50)
                .in_role("batch")
                .preemptible(),
        );
        for agent in agents {
            site.add_agent(agent);
            site.settle();
        }
        site
    }

    #[test]
    fn instances_that_preempt_are_spread_as_far_as_the_victims_that_they_need_allow() {
        for (cpus_per_victim, n_killed, instances) in [
            (1, 4, [1, 1, 1, 1]),
            (2, 2, [0, 0, 2, 2]),
            (4, 1, [0, 0, 0, 4]),
        ] {
            let mut site = filled(&["cpus:4"; 4], cpus_per_victim);
            site.want(Work::app("web", 1, 4).in_role("web"));
            site.settle();
            assert_eq!(site.tasks_by_agent("web"), json!(instances));
            assert_eq!(site.n_killed, n_killed);
        }
    }

    #[test]
    fn a_further_instance_preempts_away_from_its_sibling() {
        let mut site = filled(&["cpus:4"; 3], 1);
        site.want(Work::app("web", 2, 1).in_role("web"));
        site.settle();
        assert_eq!(site.tasks_by_agent("web"), json!([0, 0, 1]));
        site.work_mut("web").count = 2;
        site.settle();
        assert_eq!(site.tasks_by_agent("web"), json!([0, 1, 1]));
        assert_eq!(site.n_killed, 4);
    }

    #[test]
    fn a_run_preempts_away_from_gpus_and_from_the_agent_of_its_failure() {
        let mut site = filled(&["cpus:4", "cpus:4", "cpus:4;gpus:1"], 1);
        site.want(Work {
            failed_on: Some(site.agent(1)),
            ..Work::run("retry", 1, 1).in_role("web")
        });
        site.settle();
        assert_eq!(site.tasks_by_agent("retry"), json!([1, 0, 0]));
    }

    #[test]
    fn the_lowest_priority_goes_first_even_if_instances_then_share_an_agent() {
        let mut site = Site::new(&[]);
        site.set_pool(Pool::new("p"));
        for (name, priority) in [("low", 10), ("high", 90)] {
            site.add_agent("cpus:2");
            site.want(Work {
                priority: Some(priority),
                ..Work::run(name, 1, 2).in_role("p").preemptible()
            });
            site.settle();
        }
        site.want(Work::app("web", 1, 2).in_role("p"));
        site.settle();
        assert_eq!(site.running(), json!({"high": 2, "web": 2}));
    }
}
