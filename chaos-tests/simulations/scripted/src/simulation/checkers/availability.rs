//! The checker of W2: no kill that the masters choose takes an app below what its strategy allows.
//!
//! A kill cannot be taken back, so that of an engine is judged when it is decided, by what really runs then. Any other
//! is judged when it reaches the process.

use std::collections::BTreeSet;

use regency_types::TaskId;
use regency_workload::Call;

use super::{Checker, Event, Order, SignalCause, require};
use crate::CheckResult;
use crate::simulation::definitions::{AppName, AppSpec};
use crate::simulation::machine::{Machine, Process};
use crate::simulation::world::World;

/// The least time that an instance without checks must have run to replace another.
const WARM_UP_MS: u64 = 5_000;

#[derive(Default)]
pub(super) struct AvailabilityChecker {
    /// The processes that an order has named.
    named: BTreeSet<u64>,
    /// The tasks whose kill an engine has decided, also before their processes began.
    judged: BTreeSet<TaskId>,
}

impl Checker for AvailabilityChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::Ordered(Order::Kill(process)) => self.named.extend([process.pid]),
            Event::Decided(calls) if !world.masters.is_isolated => {
                let victims = world.victims(calls);
                self.judged
                    .extend(calls.iter().filter_map(|call| match call {
                        Call::Kill(task) => Some(task.clone()),
                        _ => None,
                    }));
                self.check(world, &victims)?;
            }
            Event::Signalling(machine, process, cause) => {
                let is_ordered = matches!(cause, SignalCause::Drain | SignalCause::Maintenance)
                    || machine.is_marked_gone;
                if !world.exempt_if(
                    is_ordered,
                    "W2: a plain drain, maintenance, or an agent marked gone",
                ) && !self.judged.contains(&process.spec.task)
                {
                    self.check(world, &[(machine, process)])?;
                }
            }
            Event::DestroyingMachine(machine)
                if !machine.is_marked_gone && !machine.has_destroy_order =>
            {
                self.check(
                    world,
                    &machine.alive().map(|it| (machine, it)).collect::<Vec<_>>(),
                )?;
            }
            _ => {}
        }
        Ok(())
    }
}

impl AvailabilityChecker {
    fn check(&self, world: &World, victims: &[(&Machine, &Process)]) -> CheckResult {
        for (machine, victim) in victims {
            let Some(wanted) = victim.app().and_then(|it| world.version_in_force(it.name)) else {
                continue;
            };
            if !victim.is_serving()
                || world.exempt_if(
                    victim.has_unsent_status(),
                    "W2: a status that is not sent yet",
                )
                || world.exempt_if(
                    self.named.contains(&victim.pid),
                    "W2: an instance that an order names",
                )
            {
                continue;
            }
            let remains = |it: &Process| {
                let is_warm = it.healthy.is_some() || it.started.0 + WARM_UP_MS <= world.wall.0;
                (it.is_serving() || it.has_unsent_status())
                    && is_warm
                    && !world.has_committed_kill(it)
                    && victims.iter().all(|(_, other)| other.pid != it.pid)
            };
            let n_left = world
                .instances(wanted.name)
                .filter(|(_, it)| remains(it))
                .count();
            let minimum = serving_min(world, wanted, machine, victim);
            if n_left == minimum && minimum > 0 {
                world.count("W2: a kill leaves exactly the minimum");
            }
            let rule = match world.is_attached(machine) {
                true => "W2 kill",
                false => "W2 kill behind a partition",
            };
            require(n_left >= minimum, rule, || {
                format!(
                    "the kill of {victim} leaves {n_left} serving, and {wanted} needs {minimum}"
                )
            })?;
        }
        Ok(())
    }
}

/// The instances of an app that must serve after the kill of one.
fn serving_min(world: &World, app: AppSpec, machine: &Machine, victim: &Process) -> usize {
    if app.name == AppName::Exporter {
        // An agent without room holds no upgrade.
        let open = world
            .masters
            .state
            .agents()
            .filter(|it| it.is_active() && it.evacuation.is_none());
        let full = open.filter(|agent| {
            let free = |name| (agent.total.scalar(name) - agent.allocated.scalar(name)).0;
            (free("cpus") < app.millicpus() || free("mem") < app.footprint.mem * 1000)
                && world
                    .stored_instances(app.name)
                    .all(|it| it.agent != agent.id)
        });
        return if world.is_open(machine) {
            app.serving_min().saturating_sub(full.count())
        } else {
            0
        };
    }
    let newest = world
        .wanted(app.name)
        .filter(|_| world.is_at_canary(app.name));
    match newest.filter(|it| victim.app().is_some_and(|own| own.release == it.release)) {
        Some(newest) => newest.canaries().serving_min().min(app.serving_min()),
        None => app.serving_min(),
    }
}
