//! The checker of whole applications.
//!
//! | rule | |
//! |---|---|
//! | A1 | no instance starts before the migration of its release has succeeded |
//! | A2 | a migration runs once, and beside no other of its app |
//! | A3 | an upgrade has no more new instances than canaries until it is promoted |
//! | A4 | a machine has one exporter, which stops last in a gentle drain |

use std::collections::{BTreeMap, BTreeSet};

use regency_services::Version;
use regency_state::Command;
use regency_types::TaskState;
use regency_workload::Call;

use super::{Checker, Event, Order, require};
use crate::CheckResult;
use crate::simulation::applications::MIGRATION_RELEASE;
use crate::simulation::definitions::{AppName, AppSpec, JobKind};
use crate::simulation::machine::{Process, Workload};
use crate::simulation::world::World;

#[derive(Default)]
pub(super) struct RolloutChecker {
    /// The releases whose migration has started, and those whose migration has succeeded.
    started: BTreeSet<u64>,
    migrated: BTreeSet<u64>,
    /// The releases that a person has promoted or retried.
    permitted: BTreeSet<u64>,
    /// The configuration of each app that was at a canary in the last tick.
    canaries: BTreeMap<AppName, Version>,
    /// The processes that an order has named.
    named: BTreeSet<u64>,
}

/// The app and the release that a process migrates.
fn migration(process: &Process) -> Option<(AppName, u64)> {
    let Workload::Job(job) = process.workload else {
        return None;
    };
    let JobKind::Migration { app, .. } = job.kind else {
        return None;
    };
    Some((app, job.release - MIGRATION_RELEASE))
}

impl Checker for RolloutChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::Committing(Command::ExpireFilters(_)) => {}
            Event::Committing(_) => {
                let processes = world.machines.iter().flat_map(|it| &it.processes);
                let finished = processes.filter(|it| it.state == TaskState::Finished);
                self.migrated
                    .extend(finished.filter_map(migration).map(|(_, release)| release));
            }
            Event::Ordered(Order::PassGate(release)) => self.permitted.extend([release]),
            Event::Ordered(Order::Kill(process)) => self.named.extend([process.pid]),
            // It may be a rollback, which passes no canary.
            Event::Ordered(Order::Define(name) | Order::TakeAlong(name)) => {
                self.canaries.remove(&name);
            }
            // It lets the runs of the backup go on.
            Event::Ordered(Order::Release) => self.permitted.extend(&self.started),
            Event::Starting(process) => match process.app() {
                Some(app) => self.check_instance(world, process, app)?,
                None => self.check_migration(world, process)?,
            },
            _ if world.masters.is_isolated => {}
            Event::Decided(calls) => self.check_exporter_kills(world, calls)?,
            Event::Tick => self.check_promotions(world)?,
            _ => {}
        }
        Ok(())
    }
}

impl RolloutChecker {
    fn check_instance(&self, world: &World, process: &Process, app: AppSpec) -> CheckResult {
        if world
            .old_version(app.name)
            .is_some_and(|old| old.release == app.release)
        {
            world.count("an old version replaces an instance");
        }
        if app.fields().migration.is_some() {
            world.count("A1: an instance starts after its migration");
            require(
                self.migrated.contains(&app.release),
                "A1 start before the migration",
                || process.to_string(),
            )?;
        }
        let mut exporters = world.instances(AppName::Exporter).map(|(_, it)| it);
        require(
            app.name != AppName::Exporter
                || exporters.all(|it| it.spec.agent != process.spec.agent),
            "A4 two on an agent",
            || process.to_string(),
        )
    }

    fn check_migration(&mut self, world: &World, process: &Process) -> CheckResult {
        let Some((app, release)) = migration(process) else {
            return Ok(());
        };
        if !self.started.insert(release) {
            world.count("A2: a migration is repeated with a cause");
            require(
                self.permitted.remove(&release),
                "A2 migration runs twice",
                || process.to_string(),
            )?;
        }
        let mut known = world
            .processes()
            .filter(|(machine, _)| !machine.is_marked_gone && world.has_reported(machine));
        require(
            known.all(|(_, it)| migration(it).is_none_or(|(other, _)| other != app)),
            "A2 two migrations",
            || process.to_string(),
        )
    }

    /// The number of canaries is checked with the other bounds of launches.
    fn check_promotions(&mut self, world: &World) -> CheckResult {
        for name in [AppName::Web, AppName::Api] {
            let earlier = self.canaries.remove(&name);
            let Some(config) = world
                .service(name)
                .and_then(|it| Some(it.definition()?.config))
            else {
                continue;
            };
            if world.is_at_canary(name) {
                self.canaries.insert(name, config);
            } else if let Some(app) = world
                .wanted(name)
                .filter(|_| earlier == Some(config) && !world.is_restored())
            {
                world.count("A3: a canary is promoted");
                require(
                    app.fields().promotes_itself || self.permitted.contains(&app.release),
                    "A3 promoted without an order",
                    || app.to_string(),
                )?;
            }
        }
        Ok(())
    }

    fn check_exporter_kills(&self, world: &World, calls: &[Call]) -> CheckResult {
        for (machine, victim) in world.victims(calls) {
            if !victim.belongs_to(AppName::Exporter)
                || !victim.is_serving()
                || self.named.contains(&victim.pid)
                || world.wanted(AppName::Exporter).is_none()
            {
                continue;
            }
            if world.is_open(machine) {
                world.count("A4: an exporter is upgraded in place");
                continue;
            }
            world.count("A4: an exporter stops last");
            require(
                machine.alive().all(|it| it.pid == victim.pid),
                "A4 stopped before other work",
                || format!("{victim} on {}", machine.name),
            )?;
        }
        Ok(())
    }
}
