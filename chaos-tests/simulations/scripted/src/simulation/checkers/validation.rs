//! The checker of damaged apps: each is refused with the path of a field, or can be read again once it is stored.

use regency_workload::Unrestricted;

use super::{Checker, Event, Order, require};
use crate::CheckResult;
use crate::simulation::world::World;

#[derive(Default)]
pub(super) struct ValidationChecker {
    n_accepted: usize,
}

impl Checker for ValidationChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::Ordered(Order::Define(_)) => self.n_accepted += 1,
            Event::AppRefused(error) => {
                world.count("a damaged app is refused");
                require(
                    error.body()["details"][0]["path"].is_string(),
                    "refusal names no field",
                    || format!("{error:?}"),
                )?;
            }
            Event::Starting(_) => world.count("a damaged app starts"),
            Event::Settled => {
                let n_listed = world.masters.apps.apps(&Unrestricted).count();
                require(
                    n_listed == self.n_accepted,
                    "accepted app is not listed",
                    || format!("{n_listed} of {} are", self.n_accepted),
                )?;
            }
            _ => {}
        }
        Ok(())
    }
}
