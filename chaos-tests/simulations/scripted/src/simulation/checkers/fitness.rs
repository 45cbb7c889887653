//! The checker of F1: an agent that the masters know to be unfit gets no new work.

use std::collections::BTreeMap;

use regency_types::{AgentId, ClusterTime};

use super::{Checker, Event, require};
use crate::CheckResult;
use crate::simulation::world::World;

#[derive(Default)]
pub(super) struct FitnessChecker {
    /// The end of the first tick at which each unfit agent had its fault in the state.
    unfit_since: BTreeMap<AgentId, ClusterTime>,
}

impl Checker for FitnessChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        let state = &world.masters.state;
        match event {
            Event::Restored(_) => self.unfit_since.clear(),
            Event::Committing(_) => self.unfit_since.retain(|id, _| {
                state
                    .agent(id)
                    .is_some_and(|it| it.spec.faults().next().is_some())
            }),
            // A late proposal may have been decided before the fault.
            Event::Tick if world.wall < world.log_is_slow_until => self.unfit_since.clear(),
            Event::Tick => {
                let unfit = state
                    .agents()
                    .filter(|it| it.spec.faults().next().is_some());
                let since = |id| {
                    self.unfit_since
                        .get(id)
                        .copied()
                        .unwrap_or(world.masters.now)
                };
                self.unfit_since = unfit.map(|it| (it.id.clone(), since(&it.id))).collect();
                if !self.unfit_since.is_empty() {
                    world.count("F1: an agent is unfit");
                }
            }
            Event::Dropping(process) => {
                world.count("F1: a launch is dropped");
                let launched = world.task(process).map(|it| it.launched);
                let since = self.unfit_since.get(&process.spec.agent);
                let is_late = since
                    .zip(launched)
                    .is_some_and(|(since, launched)| launched > *since);
                require(!is_late, "F1 work for an unfit agent", || {
                    format!("{process} was launched on an agent with a known fault")
                })?;
            }
            _ => {}
        }
        Ok(())
    }
}
