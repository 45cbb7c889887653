//! The checker of the bounds of single features: over-capacity of apps, sizes of groups, kills of attempts, and the
//! agreement of all masters.

use std::collections::BTreeSet;

use prost::Message as _;
use regency_api::jobs::RunState;
use regency_services::Catalog;
use regency_services::restore::held_apps;
use regency_services::view::app::{Embed, Filter, list};
use regency_wire::v1::TaskInfo;
use regency_workload::{Call, Unrestricted};

use super::{Checker, Event, Order, launches, require};
use crate::simulation::definitions::{AppName, JobKind};
use crate::simulation::machine::{Process, Workload};
use crate::simulation::step::MachineStep;
use crate::simulation::world::World;
use crate::{CheckResult, Violation};

#[derive(Default)]
pub(super) struct BoundsChecker {
    machines_max: usize,
    stopped_jobs: BTreeSet<&'static str>,
    /// Whether a process or machine has failed or was taken away, which ends whole gangs and lost attempts.
    has_fault: bool,
    is_restored: bool,
    marked_gone: BTreeSet<String>,
    /// Whether an app was deleted, or an agent may have been removed.
    has_removal: bool,
    apps: Vec<AppName>,
}

impl Checker for BoundsChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        self.has_removal |= matches!(
            event,
            Event::Ordered(Order::Machine(..)) | Event::MachineCreated
        );
        if !self.has_removal && matches!(event, Event::Ordered(_) | Event::Tick) {
            self.has_removal = self.apps.iter().any(|it| world.wanted(*it).is_none());
            self.apps = AppName::ALL
                .into_iter()
                .filter(|it| world.wanted(*it).is_some())
                .collect();
        }
        match event {
            Event::Ordered(Order::Machine(machine, MachineStep::MarkGone)) => {
                self.has_fault = true;
                self.marked_gone.insert(machine.name.clone());
            }
            Event::Ordered(Order::GroupMaximum(max)) => {
                self.machines_max = self.machines_max.max(max)
            }
            Event::Ordered(Order::StopJob(kind)) => self.stopped_jobs.extend([kind.id()]),
            Event::Ordered(Order::Machine(..)) | Event::ProcessCrashed => self.has_fault = true,
            Event::Restored(_) => self.is_restored = true,
            _ if world.masters.is_isolated => {}
            Event::MachineCreated if !self.is_restored => {
                // One that is marked gone may be an orphan, which counts against no maximum.
                let n = world
                    .rented()
                    .filter(|it| !self.marked_gone.contains(&it.name))
                    .count();
                require(n <= self.machines_max, "group above its maximum", || {
                    format!("it has {n} machines")
                })?;
            }
            Event::DestroyingMachine(machine)
                if !machine.is_marked_gone && !machine.has_destroy_order =>
            {
                require(
                    machine.alive().next().is_none(),
                    "machine destroyed in use",
                    || format!("{} has processes", machine.name),
                )?;
            }
            Event::Decided(calls) => {
                check_over_capacity(world, calls)?;
                self.check_attempts(world, calls)?;
            }
            Event::RestBegins | Event::BackedUp => check_replicas(world, !self.has_removal)?,
            Event::Repaired if !self.has_fault && !self.is_restored => {
                for run in world.runs() {
                    require(
                        run.state != RunState::Failed
                            || regency_workload::before_deploy::is_job(&run.job),
                        "run fails without a fault",
                        || format!("{} of {}: {:?}", run.id, run.job, run.reason),
                    )?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl BoundsChecker {
    fn check_attempts(&self, world: &World, calls: &[Call]) -> CheckResult {
        for (_, victim) in world.victims(calls) {
            if let Workload::Job(job) = victim.workload {
                let has_cause = job.is_preemptible
                    || (job.kind == JobKind::Gang && (self.has_fault || self.is_restored))
                    || self.stopped_jobs.contains(job.kind.id())
                    || (job.replaces_unreachable && self.has_fault);
                require(has_cause, "attempt killed", || {
                    format!("{victim} is neither preemptible nor stopped")
                })?;
            }
        }
        Ok(())
    }
}

fn check_over_capacity(world: &World, calls: &[Call]) -> CheckResult {
    let commands: Vec<_> = launches(calls)
        .filter_map(|it| it.command.as_ref())
        .collect();
    if commands.is_empty() {
        return Ok(());
    }
    // An app that is held for its count replaces the instances that the agents have reported.
    let held = held_apps(&world.masters.apps);
    let apps = AppName::ALL
        .into_iter()
        .filter(|name| held.iter().all(|it| it.as_str() != name.path()));
    // A4 bounds the exporter.
    for wanted in apps
        .filter(|it| *it != AppName::Exporter)
        .filter_map(|it| world.wanted(it))
    {
        let is_at_canary = world.is_at_canary(wanted.name);
        let wanted = if is_at_canary {
            wanted.canaries()
        } else {
            wanted
        };
        let n_new = commands
            .iter()
            .filter(|it| it.value() == wanted.release.to_string())
            .count();
        let is_current = |it: &Process| {
            let first = launches(calls).find(|task| {
                task.command
                    .as_ref()
                    .is_some_and(|command| command.value() == wanted.release.to_string())
            });
            first.is_some_and(|task| {
                configuration(task)
                    == configuration(&TaskInfo::decode(it.spec.info.clone()).unwrap())
            })
        };
        let n_current = world
            .instances(wanted.name)
            .filter(|(machine, it)| {
                world.is_attached(machine)
                    && world
                        .agent(machine)
                        .is_some_and(|it| it.evacuation.is_none())
                    && it.signalled.is_none()
                    && !world.has_committed_kill(it)
                    && !calls.contains(&Call::Kill(it.spec.task.clone()))
                    && is_current(it)
            })
            .count();
        require(
            n_new == 0 || n_current + n_new <= wanted.instances,
            "instance launched twice",
            || format!("{n_new} launches beside {n_current} equal instances of {wanted}"),
        )?;
        let n_existing = world
            .instances(wanted.name)
            .filter(|(machine, it)| {
                let may_be_surplus =
                    matches!(wanted.name, AppName::Web | AppName::Api) && is_current(it);
                world
                    .task(it)
                    .is_some_and(|task| !(may_be_surplus && task.signal_at().is_some()))
                    && world.agent(machine).is_some_and(|it| it.is_registered())
            })
            .count();
        require(
            n_new == 0 || is_at_canary || n_existing + n_new <= wanted.existing_max(),
            "app above its capacity",
            || format!("{n_new} launches beside {n_existing} instances of {wanted}"),
        )?;
    }
    Ok(())
}

/// It differs after a restart, which keeps the release.
fn configuration(task: &TaskInfo) -> Option<&str> {
    let labels = &task.labels.as_ref()?.labels;
    Some(
        labels
            .iter()
            .find(|it| it.key == "regency.service.config")?
            .value(),
    )
}

/// A master that has followed the log shows the same apps as one that has read a snapshot.
/// They may differ in a failure whose agent or app was removed.
fn check_replicas(world: &World, last_failure: bool) -> CheckResult {
    let state = &world.masters.state;
    state
        .check_invariants()
        .map_err(|it| Violation::new("invalid state", it.to_string()))?;
    let embed = Embed {
        tasks: true,
        last_failure,
        ..Embed::default()
    };
    let render = |catalog: &Catalog| list(catalog, &Unrestricted, &Filter::default(), embed);
    let rebuilt = Catalog::from_state(state);
    let from_log = render(&world.masters.apps);
    let from_snapshot = render(&rebuilt);
    require(from_log == from_snapshot, "masters differ", || {
        format!("\n{from_log}\n{from_snapshot}")
    })
}
