//! The checker of W2 for apps that cannot overlap: a serving instance is stopped only if its successor's room is held.

use std::collections::BTreeSet;

use regency_state::{ClaimChange, Command};
use regency_types::TaskKey;

use super::{Checker, Event, Order, require};
use crate::CheckResult;
use crate::simulation::definitions::AppName;
use crate::simulation::machine::{Machine, Process};
use crate::simulation::world::World;

/// The longest time after which an instance without checks serves.
const WARM_UP_MS: u64 = 10_000;

#[derive(Default)]
pub(super) struct SuccessionChecker {
    /// The processes whose end was ordered, or was decided while they needed no successor.
    exempt: BTreeSet<u64>,
    from_backup: BTreeSet<u64>,
}

impl Checker for SuccessionChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::Ordered(Order::Kill(process)) => self.exempt.extend([process.pid]),
            Event::Ordered(Order::Remove(name) | Order::Define(name) | Order::TakeAlong(name))
                if world.wanted(name).is_none() =>
            {
                self.exempt
                    .extend(world.instances(name).map(|(_, it)| it.pid));
            }
            // The backup may have orders of its own.
            Event::Restored(_) => self
                .from_backup
                .extend(world.processes().map(|(_, it)| it.pid)),
            Event::Decided(calls) => {
                let victims = world.victims(calls);
                let spared = victims.iter().filter(|it| !needs_room(world, it, &victims));
                self.exempt.extend(spared.map(|(_, it)| it.pid));
            }
            Event::Committing(Command::KillTask(kill)) => {
                self.check(world, &[&kill.task], &[])?;
            }
            Event::Committing(Command::Transaction(it)) => {
                let kills = it.kills.iter().map(|kill| &kill.task);
                let withdrawals = it.withdrawals.iter().map(|withdrawal| &withdrawal.task);
                self.check(
                    world,
                    &kills.chain(withdrawals).collect::<Vec<_>>(),
                    &it.claims,
                )?;
            }
            _ => {}
        }
        Ok(())
    }
}

impl SuccessionChecker {
    fn check(&self, world: &World, kills: &[&TaskKey], claims: &[ClaimChange]) -> CheckResult {
        let victims: Vec<_> = world
            .processes()
            .filter(|(_, process)| kills.contains(&&process.launch.task))
            .collect();
        for victim @ (machine, process) in &victims {
            if self.exempt.contains(&process.pid) || !needs_room(world, victim, &victims) {
                continue;
            }
            let is_from_backup = self.from_backup.contains(&process.pid);
            if world.exempt_if(
                is_from_backup,
                "W2: the room of an instance that is older than a restore",
            ) {
                continue;
            }
            world.count("W2: an instance is stopped before its successor starts");
            let owner = format!("app {}", process.app().unwrap().name);
            let is_claimed = claims
                .iter()
                .any(|it| matches!(it, ClaimChange::Put(it) if it.owner.starts_with(&owner) && it.is_assured));
            require(is_claimed, "W2 room not held", || {
                format!("{process} on {} is killed without a claim", machine.name)
            })?;
        }
        Ok(())
    }
}

/// Whether one of the victims serves, and its app lacks an instance without them.
fn needs_room(
    world: &World,
    (machine, victim): &(&Machine, &Process),
    victims: &[(&Machine, &Process)],
) -> bool {
    let name = victim.app().map(|it| it.name);
    let name = name.filter(|it| {
        matches!(it, AppName::Db | AppName::Billing)
            || (*it == AppName::Exporter && world.is_open(machine))
    });
    let Some(wanted) = name.and_then(|it| world.version_in_force(it)) else {
        return false;
    };
    let survivors = world.stored_instances(wanted.name).filter(|task| {
        task.kill.is_none() && victims.iter().all(|(_, it)| it.launch.task != task.key)
    });
    let is_warm = victim.healthy.is_some() || victim.started.0 + WARM_UP_MS <= world.wall.0;
    victim.is_serving()
        && is_warm
        && !victim.has_unsent_status()
        && !world.has_committed_kill(victim)
        && world.is_attached(machine)
        && survivors.count() < wanted.instances
}
