//! The checker of W3: never two processes of a single-instance app, or of a job that forbids it.

use std::collections::BTreeMap;

use super::{Checker, Event, require};
use crate::CheckResult;
use crate::simulation::definitions::{AppName, JobKind};
use crate::simulation::machine::{Process, Workload};
use crate::simulation::world::World;

#[derive(Default)]
pub(super) struct ExclusivityChecker {
    /// The processes beside which another may start, each with the reason.
    exempt: BTreeMap<u64, &'static str>,
}

impl Checker for ExclusivityChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::Decided(_) if !world.masters.is_isolated => self.record_exemptions(world),
            Event::Starting(process) => {
                let Some(broken) = rule(process) else {
                    return Ok(());
                };
                world.count("W3: an exclusive process starts");
                if process.app().is_some_and(|it| it.has_external_volume) {
                    world.count("W3: an instance with an external volume starts");
                }
                for (machine, other) in world.processes().filter(|(_, it)| rule(it) == Some(broken))
                {
                    let exemption = match machine.is_marked_gone {
                        true => Some("W3: an agent that was marked gone"),
                        false => self.exempt.get(&other.pid).copied(),
                    };
                    exemption.inspect(|it| world.exempt(it));
                    require(exemption.is_some(), broken, || {
                        format!("{process} starts while {other} runs on {}", machine.name)
                    })?;
                    world.count("W3: two run with an exemption");
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl ExclusivityChecker {
    fn record_exemptions(&mut self, world: &World) {
        for (machine, process) in world.processes().filter(|(_, it)| rule(it).is_some()) {
            if world.agent(machine).is_some_and(|it| it.is_registered()) {
                continue;
            }
            let is_accepted = match process.workload {
                Workload::App(app) => {
                    app.replaces_unreachable
                        || world
                            .old_version(app.name)
                            .is_some_and(|it| it.replaces_unreachable)
                        || world
                            .wanted(app.name)
                            .is_some_and(|it| it.replaces_unreachable)
                }
                Workload::Job(job) => job.replaces_unreachable,
                Workload::Outside => false,
            };
            let is_unknowable = !world.has_reported(machine) && world.task(process).is_none();
            if is_accepted {
                self.exempt.insert(
                    process.pid,
                    "W3: an unreachable process whose owner accepts that",
                );
            } else if is_unknowable {
                self.exempt
                    .insert(process.pid, "W3: a process that the restored backup lacks");
            }
        }
    }
}

/// The rule that a second process of this kind breaks.
fn rule(process: &Process) -> Option<&'static str> {
    match process.workload {
        Workload::App(app) if app.name == AppName::Billing => Some("W3 two instances"),
        Workload::Job(job) if job.kind == JobKind::Scheduled => Some("W3 two runs"),
        _ => None,
    }
}
