//! The planner's accounting for the resources (the *room*) of app instances that are being killed or have just ended.
//!
//! The service engine, which runs the apps, requests the room of such an instance for its successor by reporting the
//! task as *vacated*. But the engine may work from an older state than the planner. So before each pass of the planner
//! hands out room, it deals with two cases:
//!
//! - An instance is being killed. Its room is counted as "free soon", so that work can be planned into it, unless the
//!   engine has yet to learn of the kill.
//! - An instance has ended, and the engine has yet to learn of that. Its room is withheld for a short time. Otherwise
//!   other work could take it before the engine requests it.

use std::collections::BTreeSet;

use regency_state::State;
use regency_state::model::Task;
use regency_types::DurationMs;

use super::UNSEEN_END_MAX;
use crate::cluster::QuotaConsumer;
use crate::pass::Pass;
use crate::pass::memory::continue_timer;

/// The room of a withdrawn instance is coming only when its kill is this near. Its delay may be an hour.
const SIGNAL_WAIT_MAX: DurationMs = DurationMs::from_secs(10);

impl<'a> Pass<'_, 'a> {
    /// Counts the room of instances that are being killed as free soon: the pass may promise it to an app or run, but
    /// cannot offer it yet. Such a promise is a *claim*. This is done only on agents where work relies on that room:
    ///
    /// - agents with a vacated task;
    /// - agents with an *assured* claim, one whose room is complete once pending kills and offers have ended.
    ///
    /// A claim that is not assured, because it waits for running jobs to end, does not select an agent. Each pass
    /// chooses the agents of such a claim again, based on their free room. If the claim made more room count as free on
    /// its current agents, each choice would distort the next one.
    ///
    /// `seen_by_engine` is the state from which the service engine worked out which instances the apps lack.
    pub(crate) fn count_killed_instances_as_ending(&mut self, seen_by_engine: Option<&State>) {
        // First collect the claims and the vacated tasks, which select the agents.
        let assured = self.cluster.state.claims().filter(|claim| claim.is_assured);
        let claimed_agents = assured.flat_map(|claim| claim.parts.keys());
        let demands = self
            .queue
            .lanes
            .iter()
            .filter_map(|lane| lane.current_demand.as_ref());
        let vacated = demands.flat_map(|demand| &demand.restart.vacated);
        let agents = claimed_agents.chain(vacated.clone().map(|task| &task.agent));

        // Then select the tasks on those agents. Room may count as free once the engine has decided whether the app
        // needs it again. Otherwise other work could get it before the engine requests it.
        //
        // A generation identifies one launch of a task.
        let vacated_generations: BTreeSet<_> = vacated.map(|task| task.generation).collect();
        let signal_deadline = self.now + SIGNAL_WAIT_MAX;
        let may_count_as_free = |task: &Task| {
            if vacated_generations.contains(&task.generation) {
                // The engine has requested the room. It must count as free so that the pass can give it to the
                // successor, which is served before other work.
                return true;
            }
            if task.signal_at().is_some_and(|at| at > signal_deadline) {
                return false;
            }
            // The engine has not requested the room. That is its decision if it has seen the kill. There is no decision
            // to wait for if it does not know the task.
            let task_as_seen = seen_by_engine.and_then(|state| state.task(&task.key));
            task_as_seen.is_none_or(|seen| seen.kill.is_some())
        };
        self.cluster
            .count_killed_instances_as_ending(agents, may_count_as_free);
    }

    /// Whether turns are postponed, because the service engine has not seen the end of an instance. Otherwise its app
    /// could preempt jobs although its own room is only withheld, or small work could pass work that fits only in that
    /// room. All pools wait, which keeps their order, and for [`UNSEEN_END_MAX`] at most.
    pub(crate) fn awaits_service_engine(&self) -> bool {
        let since = self.memory.timers.any_unseen_end;
        since.is_some_and(|since| self.now.since(since) < UNSEEN_END_MAX)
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
            let since = self.previous_timers.any_unseen_end.unwrap_or(self.now);
            self.memory.timers.any_unseen_end = Some(since);
            // Keep the room from the apps and runs that this pass places.
            let consumer = QuotaConsumer::app(&task.role);
            self.cluster
                .set_aside(consumer, node_index, &task.resources);
            // Keep it from being offered to a run that already has a claim.
            self.decisions.unseen_ends.push(task);
            // Keep the allocator from offering it to other frameworks.
            self.allocator
                .withhold_from_offers(&task.role, &task.agent, &task.resources);
        }
    }
}
