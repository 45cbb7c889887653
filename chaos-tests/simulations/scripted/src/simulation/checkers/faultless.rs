//! The checker of histories without faults: the state accepts every entry whole, pools keep their limits, and the rules
//! of the profile hold. It ends before the long ticks of the rest.

use super::{Checker, Event, require};
use crate::simulation::world::World;
use crate::{CheckResult, Violation};

/// Has the checker of the profile, until the history has settled.
pub(super) struct FaultlessChecker(pub(super) Option<Box<dyn Checker>>);

impl Checker for FaultlessChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        let Some(of_profile) = &mut self.0 else {
            return Ok(());
        };
        let result = of_profile.observe(world, event);
        match event {
            Event::EntryRefused(name) => return Err(Violation::new("entry refused", name)),
            Event::Tick => check_state(world)?,
            Event::Settled => self.0 = None,
            _ => {}
        }
        result
    }
}

fn check_state(world: &World) -> CheckResult {
    let state = &world.masters.state;
    state
        .check_invariants()
        .map_err(|it| Violation::new("invalid state", it.to_string()))?;
    for pool in state.role_configs() {
        for (resource, limit) in &pool.quota.limits {
            let used = state
                .consumed_quota(&pool.role)
                .including_offers()
                .get(resource);
            if used == *limit {
                world.count("a pool is at its limit");
            }
            require(used <= *limit, "pool above its limit", || {
                format!("{} has {used} of {limit} {resource}", pool.role)
            })?;
        }
    }
    Ok(())
}
