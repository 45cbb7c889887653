//! The room of app instances that are being killed or have just ended.
//!
//! The service engine reports such a task as *vacated* to request its room for a successor. The
//! engine may lag behind the planner, so the room must not go to other work in between.

use std::collections::BTreeSet;

use regency_state::State;
use regency_state::model::Task;

use super::UNSEEN_END_MAX;
use crate::cluster::QuotaConsumer;
use crate::pass::Pass;
use crate::pass::memory::continue_timer;

impl<'a> Pass<'_, 'a> {
    /// Counts the room (the resources) of instances that are being killed as free soon. This is done only on agents
    /// where work is to start in that room:
    ///
    /// - agents with a vacated task;
    /// - agents with an *assured* claim: room kept for an app or run, all of which is free or being freed by kills.
    ///
    /// The agents of other claims are left out. Each pass computes those claims again from the free room, so they must
    /// not change what counts as free.
    ///
    /// `seen_by_engine` is the state from which the service engine made its demands.
    pub(crate) fn count_killed_instances_as_ending(&mut self, seen_by_engine: Option<&State>) {
        let assured = self.cluster.state.claims().filter(|claim| claim.is_assured);
        let claimed_agents = assured.flat_map(|claim| claim.parts.keys());
        let demands = self
            .queue
            .lanes
            .iter()
            .filter_map(|lane| lane.current_demand.as_ref());
        let vacated = demands.flat_map(|demand| &demand.restart.vacated);
        // A generation identifies one launch of a task.
        let vacated_generations: BTreeSet<_> =
            vacated.clone().map(|task| task.generation).collect();
        let may_count_as_free = |task: &Task| {
            if vacated_generations.contains(&task.generation) {
                return true;
            }
            // If the engine has seen the task but not its kill, it may yet request the room for a successor.
            let task_as_seen = seen_by_engine.and_then(|state| state.task(&task.key));
            task_as_seen.is_none_or(|seen| seen.kill.is_some())
        };
        self.cluster.count_killed_instances_as_ending(
            claimed_agents.chain(vacated.map(|task| &task.agent)),
            may_count_as_free,
        );
    }

    /// Withholds the room of an instance whose end the service engine has not seen yet, for at most
    /// [`UNSEEN_END_MAX`].
    pub(super) fn withhold_unseen_end(&mut self, task: &'a Task) {
        let Some(node_index) = self.cluster.usable_node_index_of(&task.agent) else {
            return;
        };
        let unseen_for = continue_timer(
            &self.previous_timers.unseen_ends,
            &mut self.memory.timers.unseen_ends,
            &task.key,
            self.now,
        );
        if unseen_for < UNSEEN_END_MAX {
            // The room could be taken in three ways: by a placement of this pass, by the offer of a run's
            // claim, or by an offer of the allocator.
            let consumer = QuotaConsumer::app(&task.role);
            self.cluster
                .set_aside(consumer, node_index, &task.resources);
            *self.decisions.unseen_ends.entry(node_index).or_default() += &task.resources;
            self.allocator
                .withhold_from_offers(&task.role, &task.agent, &task.resources);
        }
    }
}
