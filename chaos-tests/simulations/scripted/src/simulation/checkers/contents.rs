//! The checker of the contents of volumes in W1: a database that returns to an earlier release has the rows that this
//! release had, and not a volume that the undone one began.

use std::collections::BTreeSet;

use super::{Checker, Event, Order, require};
use crate::CheckResult;
use crate::simulation::definitions::AppName;
use crate::simulation::world::World;

#[derive(Default)]
pub(super) struct ContentChecker {
    /// The volumes with which each release last served, as long as no later release has given one of them up.
    served: Vec<(u64, BTreeSet<String>)>,
    wiped: BTreeSet<String>,
}

impl Checker for ContentChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            _ if world.masters.is_isolated => {}
            Event::Ordered(Order::Define(_) | Order::TakeAlong(_)) => {
                let count = world.wanted(AppName::Db).map_or(0, |it| it.instances);
                self.served.retain(|(_, volumes)| volumes.len() <= count);
            }
            Event::Ordered(Order::PassGate(_)) => {}
            // The process may serve on until a new leader has sent the kill.
            Event::Ordered(Order::DestroyVolume(volume)) => {
                self.served.clear();
                self.wiped.insert(volume.to_owned());
            }
            // These may choose other volumes, or lose some.
            Event::Ordered(_) | Event::Restored(_) => self.served.clear(),
            Event::Tick => self.check(world)?,
            _ => {}
        }
        Ok(())
    }
}

impl ContentChecker {
    fn check(&mut self, world: &World) -> CheckResult {
        let Some(wanted) = world.wanted(AppName::Db) else {
            return Ok(());
        };
        let instances: Vec<_> = world.instances(AppName::Db).collect();
        let is_complete = instances.len() == wanted.instances
            && instances.iter().all(|(machine, it)| {
                world.is_attached(machine)
                    && it.is_serving()
                    && !world.has_committed_kill(it)
                    && it.app().is_some_and(|it| it.release == wanted.release)
            });
        if !is_complete {
            return Ok(());
        }
        let in_use: BTreeSet<_> = instances
            .iter()
            .filter_map(|(_, it)| it.volume.clone())
            .filter(|it| !self.wiped.contains(it))
            .collect();
        let is_return = self
            .served
            .last()
            .is_some_and(|(release, _)| *release != wanted.release);
        let earlier = self
            .served
            .iter()
            .find(|(release, _)| *release == wanted.release);
        if let Some((_, volumes)) = earlier {
            if is_return {
                world.count("W1: a database returns to an earlier release");
            }
            require(
                volumes.is_subset(&in_use),
                "W1 rollback to other data",
                || format!("{wanted} had {volumes:?}, and now has {in_use:?}"),
            )?;
        }
        self.served
            .retain(|(release, volumes)| *release != wanted.release && volumes.is_subset(&in_use));
        self.served.push((wanted.release, in_use));
        Ok(())
    }
}
