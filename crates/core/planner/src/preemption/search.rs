//! The search for the *victims* (tasks of jobs, or whole gangs) whose end makes room for a request.
//! It tries kills on the model, and takes them back.
//!
//! The shortest prefix of the candidates that makes room is chosen, and then every victim that is
//! not needed is spared. For example, a task needs two cpus, and the candidates A, B and C have one
//! each. A and C share an agent. The prefix is A, B, C, and B is spared.

use std::collections::BTreeSet;

use crate::cluster::{Cluster, NodeIndex, PoolName, VictimIndex};
use crate::placement::{Placement, PlacementRequest};
use crate::room_rules::RoomRules;

impl<'a> Cluster<'a> {
    /// Chooses victims that make room for `request`, and counts them as killed in the model. Another pool (top-level
    /// role) loses a victim only while it is above its guarantee of the `scarce` resources, which are those that the
    /// request lacks.
    ///
    /// There are up to two searches. The first considers all candidates, and its result is used if it respects the
    /// guarantees. Only the second is restricted to what each pool can lose, because that restriction might leave only
    /// victims on agents where the request does not fit.
    pub(super) fn choose_sparing_guarantees(
        &mut self,
        candidates: &[VictimIndex],
        scarce: &[String],
        request: PlacementRequest<'_, 'a>,
        rules: RoomRules<'_>,
    ) -> Option<(Vec<VictimIndex>, Placement)> {
        let (victims, placement) = self.choose_victims(candidates, request, rules)?;
        // The check of guarantees replays the kills one by one, so it must begin without them.
        self.undo_kills(&victims);
        let dispensable = self.victims_that_pools_can_lose(&victims, request.pool(), scarce);
        if dispensable == victims {
            self.count_as_killed(&victims);
            return Some((victims, placement));
        }
        // That choice takes too much from a pool. Choose again among the victims that the pools
        // can lose, preferring those of the first choice.
        let others = candidates.iter().filter(|it| !victims.contains(it));
        let order: Vec<VictimIndex> = victims.iter().chain(others).copied().collect();
        let eligible = self.victims_that_pools_can_lose(&order, request.pool(), scarce);
        self.choose_victims(&eligible, request, rules)
    }

    /// Those victims whose pool is `own_pool`, or still above its guarantee when the earlier ones are gone.
    fn victims_that_pools_can_lose(
        &mut self,
        victims: &[VictimIndex],
        own_pool: PoolName<'_>,
        scarce: &[String],
    ) -> Vec<VictimIndex> {
        let mut eligible = Vec::new();
        for victim in victims {
            if self.is_unprotected(*victim, own_pool, scarce) {
                self.count_as_killed(&[*victim]);
                eligible.push(*victim);
            }
        }
        self.undo_kills(&eligible);
        eligible
    }

    /// Chooses the victims that let the most tasks fit, and counts them as killed. `None`, with all spared, if there
    /// are no candidates or killing all of them is not enough.
    fn choose_victims(
        &mut self,
        candidates: &[VictimIndex],
        request: PlacementRequest<'_, 'a>,
        rules: RoomRules<'_>,
    ) -> Option<(Vec<VictimIndex>, Placement)> {
        if candidates.is_empty() {
            return None;
        }
        let mut place_after_killing = |n: usize, request: PlacementRequest<'_, 'a>| {
            self.count_only_prefix_as_killed(candidates, n);
            self.place(request, rules).ok()
        };
        let Some(mut placement) = place_after_killing(candidates.len(), request) else {
            self.undo_kills(candidates);
            return None;
        };
        let request = PlacementRequest {
            required: placement.len(),
            wanted: placement.len(),
            ..request
        };
        // Binary search for the shortest prefix that makes room for as many tasks.
        let mut too_few = 0;
        let mut enough = candidates.len();
        while too_few + 1 < enough {
            let middle = usize::midpoint(too_few, enough);
            if let Some(new_placement) = place_after_killing(middle, request) {
                enough = middle;
                placement = new_placement;
            } else {
                too_few = middle;
            }
        }
        self.count_only_prefix_as_killed(candidates, enough);
        Some(self.spare_unneeded(&candidates[..enough], placement, request, rules))
    }

    /// Counts the first `n` candidates as killed and the others as running, whatever an earlier try has left.
    fn count_only_prefix_as_killed(&mut self, candidates: &[VictimIndex], n: usize) {
        self.count_as_killed(&candidates[..n]);
        self.undo_kills(&candidates[n..]);
    }

    /// Spares each `chosen` victim without which the tasks still fit on the nodes of `placement`,
    /// from the last in the order of preemption to the first. Returns the remaining victims and the final placement.
    fn spare_unneeded(
        &mut self,
        chosen: &[VictimIndex],
        mut placement: Placement,
        request: PlacementRequest<'_, 'a>,
        rules: RoomRules<'_>,
    ) -> (Vec<VictimIndex>, Placement) {
        let nodes: BTreeSet<NodeIndex> = placement
            .iter()
            .map(|(node_index, _)| *node_index)
            .collect();
        let mut victims = chosen.to_vec();
        for victim in chosen.iter().rev() {
            self.undo_kills(&[*victim]);
            match self.place_on(nodes.iter().copied(), request, rules) {
                Ok(new_placement) => placement = new_placement,
                Err(_) => self.count_as_killed(&[*victim]),
            }
        }
        victims.retain(|it| self.attempts.victims[*it].counts_as_killed);
        (victims, placement)
    }
}
