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
    /// Counts the room of instances that are being killed as free soon, on the agents that have an
    /// assured claim or a vacated task.
    ///
    /// An agent with only a waiting claim is left out, or that claim would change the room that it
    /// was computed from.
    ///
    /// `seen_by_engine` is the state from which the engine made its demands. A task that was killed
    /// later counts only if it is listed as vacated, since otherwise its app has not requested the room yet.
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
            let task_as_seen = seen_by_engine.and_then(|state| state.task(&task.key));
            task_as_seen.is_none_or(|seen| seen.kill.is_some())
                || vacated_generations.contains(&task.generation)
        };
        self.cluster.count_killed_instances_as_ending(
            claimed_agents.chain(vacated.map(|task| &task.agent)),
            may_count_as_free,
        );
    }

    /// Withholds the room of an instance whose end the service engine has not seen yet.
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
            let consumer = QuotaConsumer::app(&task.role);
            self.cluster
                .set_aside(consumer, node_index, &task.resources);
            *self.decisions.unseen_ends.entry(node_index).or_default() += &task.resources;
            self.allocator
                .withhold_from_offers(&task.role, &task.agent, &task.resources);
        }
    }
}
