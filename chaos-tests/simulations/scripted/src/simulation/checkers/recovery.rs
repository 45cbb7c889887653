//! The checker of recovery: after all repairs, apps run as defined, runs end, and unused machines are given back.

use regency_workload::Unrestricted;

use super::{Checker, Event, require, silence};
use crate::simulation::definitions::{AppName, JobKind};
use crate::simulation::world::World;
use crate::{CheckResult, Violation};

pub(super) struct RecoveryChecker;

impl Checker for RecoveryChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::Repaired => check(world).map_err(|mut violation| {
                for problem in world.masters.problems(world.wall) {
                    violation.what += &format!("; listed: {}", problem.message);
                }
                violation
            }),
            _ => Ok(()),
        }
    }
}

pub(in crate::simulation) fn check(world: &World) -> CheckResult {
    let mut apps = AppName::ALL
        .into_iter()
        .filter(|it| world.wanted(*it).is_some());
    if let Some(deviation) = apps.find_map(|it| silence::app_deviation(world, it)) {
        return Err(Violation::new("app does not recover", deviation.what));
    }
    if let Some(deployment) = world.masters.apps.deployments(&Unrestricted).first() {
        return Err(Violation::new(
            "deployment does not end",
            format!("{:?}", deployment.changes),
        ));
    }
    for machine in world.rented() {
        let is_used = machine.alive().any(|it| {
            !it.belongs_to(AppName::Exporter) || world.wanted(AppName::Exporter).is_none()
        }) || !machine.volumes.is_empty()
            || world
                .agent(machine)
                .is_some_and(|it| !it.checkpointed.is_empty());
        require(is_used, "machine leaks", || {
            format!("{} is empty", machine.name)
        })?;
    }
    let is_movable = world
        .wanted(AppName::Web)
        .is_some_and(|it| !it.is_unique_per_host && it.existing_max() > it.instances);
    let n_underused = world
        .rented()
        .filter(|machine| {
            matches!(&machine.processes[..], [only] if only.belongs_to(AppName::Web))
                && world
                    .agent(machine)
                    .is_some_and(|it| it.checkpointed.is_empty())
        })
        .count();
    require(
        !is_movable || n_underused <= 1,
        "group does not shrink",
        || format!("{n_underused} machines run one instance each"),
    )?;
    for run in world
        .runs()
        .iter()
        .filter(|it| it.job != JobKind::Broken.id())
    {
        require(run.finished_ms.is_some(), "run does not end", || {
            format!("{} of {}: {:?}", run.id, run.job, run.reason)
        })?;
    }
    Ok(())
}
