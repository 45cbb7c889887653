//! The checker of W7: whatever stays other than wanted is in the product's list of problems.

use regency_api::jobs::RunState;
use regency_state::model::Evacuation;
use regency_workload::Unrestricted;

use super::{Checker, Event};
use crate::cluster::id;
use crate::simulation::definitions::{AUTOSCALE_MAX, AppName};
use crate::simulation::machine::Workload;
use crate::simulation::provider::AGENT_GROUP;
use crate::simulation::world::World;
use crate::{CheckResult, Violation};

/// A difference between the ledgers and what users want.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::simulation) struct Deviation {
    pub(super) rule: &'static str,
    /// A problem must mention one of these, or be of such a kind.
    names: Vec<String>,
    pub(super) what: String,
}

fn deviation(rule: &'static str, names: &[&str], what: String) -> Deviation {
    Deviation {
        rule,
        names: names.iter().map(ToString::to_string).collect(),
        what,
    }
}

#[derive(Default)]
pub(super) struct SilenceChecker {
    /// The deviations that have lasted since the rest began.
    lasting: Vec<Deviation>,
}

impl Checker for SilenceChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::RestBegins => self.lasting = deviations(world),
            Event::RestEnds if !self.lasting.is_empty() => {
                let current = deviations(world);
                let is_new = |it| !self.lasting.contains(it);
                world.exempt_if(
                    current.iter().any(is_new),
                    "W7: what has changed during the rest",
                );
                self.lasting.retain(|it| current.contains(it));
                if !self.lasting.is_empty() {
                    world.count("W7: something stays other than wanted");
                }
                if let Some(silent) = unlisted(world).iter().find(|it| self.lasting.contains(it)) {
                    let listed: Vec<_> = world
                        .masters
                        .problems(world.wall)
                        .into_iter()
                        .map(|it| it.message)
                        .collect();
                    return Err(Violation::new(
                        silent.rule,
                        format!("for an hour {}; the problems are {listed:?}", silent.what),
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

pub(in crate::simulation) fn unlisted(world: &World) -> Vec<Deviation> {
    let mut all = deviations(world);
    for problem in world.masters.problems(world.wall) {
        // It says that the whole cluster does nothing.
        if problem.runbook == "restore-waits" && problem.subject == "cluster" {
            world.exempt("W7: a restored cluster that waits for its agents");
            return Vec::new();
        }
        all.retain(|it| {
            !it.names.iter().any(|name| {
                problem.subject == *name
                    || problem.runbook == *name
                    || problem.message.contains(name)
            })
        });
    }
    all
}

pub(in crate::simulation) fn deviations(world: &World) -> Vec<Deviation> {
    let mut all: Vec<_> = AppName::ALL
        .into_iter()
        .filter_map(|it| app_deviation(world, it))
        .collect();
    if world.wanted(AppName::Api).is_some_and(|it| {
        world
            .load
            .is_none_or(|load| load as usize > AUTOSCALE_MAX || load as usize > it.instances)
    }) {
        all.push(deviation(
            "W7 load",
            &[AppName::Api.path()],
            "the count of api does not follow its load".to_owned(),
        ));
    }
    add_run_deviations(world, &mut all);
    add_machine_deviations(world, &mut all);
    all
}

pub(super) fn app_deviation(world: &World, name: AppName) -> Option<Deviation> {
    let reachable: Vec<_> = world
        .instances(name)
        .filter(|(machine, _)| world.is_attached(machine))
        // An exporter stays as it is on an agent that is out of use.
        .filter(|(machine, _)| {
            name != AppName::Exporter || world.is_open(machine) || world.wanted(name).is_none()
        })
        .map(|(_, it)| it)
        .collect();
    let Some(wanted) = world.wanted(name) else {
        return reachable.first().map(|it| {
            deviation(
                "W7 orphaned instance",
                &[name.path()],
                format!("{it} runs without an app"),
            )
        });
    };
    let n_good = reachable
        .iter()
        .filter(|it| it.is_serving() && it.app().is_some_and(|it| it.release == wanted.release))
        .count();
    if n_good == wanted.instances && n_good == reachable.len() {
        return None;
    }
    let (service, _) = world
        .masters
        .apps
        .app(&id(name.path()), &Unrestricted)
        .unwrap();
    let names: Vec<_> = service
        .deployment
        .as_deref()
        .into_iter()
        .chain([name.path()])
        .collect();
    Some(deviation(
        "W7 app",
        &names,
        format!("{n_good} instances serve as {wanted}, or others run beside them"),
    ))
}

fn add_run_deviations(world: &World, all: &mut Vec<Deviation>) {
    let runs = world.runs();
    let attempts: Vec<_> = world
        .processes()
        .filter(|(machine, it)| {
            matches!(it.workload, Workload::Job(_)) && world.is_attached(machine)
        })
        .map(|(_, it)| it)
        .collect();
    let unfinished: Vec<_> = runs.iter().filter(|it| it.finished_ms.is_none()).collect();
    for run in &unfinished {
        let has_parent = unfinished
            .iter()
            .any(|it| it.id == run.id && run.dependencies.contains(&it.job));
        let awaits_turn = run.due_ms.is_some() && attempts.iter().any(|it| it.spec.name == run.job);
        if !has_parent
            && !awaits_turn
            && attempts
                .iter()
                .all(|it| !it.spec.task.as_str().contains(&run.id))
        {
            // Its own wait begins when the last of these has ended.
            let is_earlier = |it: &&regency_api::jobs::Run| {
                // A backfill also waits for the runs that existed when it was ordered.
                let is_before = it.due_ms < run.due_ms || it.created_ms <= run.created_ms;
                it.job == run.job && it.due_ms.and(run.due_ms).is_some() && is_before
            };
            let n_ended = runs
                .iter()
                .filter(|it| it.finished_ms.is_some() && is_earlier(it))
                .count();
            let what = format!(
                "run {} of {} is {} without a process, after {} launches and {n_ended} earlier runs",
                run.id,
                run.job,
                run.state.name(),
                run.launches
            );
            all.push(deviation("W7 run", &[&run.job], what));
        }
    }
    for attempt in attempts {
        if unfinished
            .iter()
            .all(|it| !attempt.spec.task.as_str().contains(&it.id))
        {
            all.push(deviation(
                "W7 orphaned run",
                &[&attempt.spec.name],
                format!("{attempt} runs without a run"),
            ));
        }
    }
    let last_scheduled = runs
        .iter()
        .filter(|it| it.due_ms.is_some())
        .max_by_key(|it| it.finished_ms);
    if let Some(run) = last_scheduled.filter(|it| it.state == RunState::Failed) {
        all.push(deviation(
            "W7 failed run",
            &[&run.job],
            format!("the last run of {} has failed", run.job),
        ));
    }
}

fn add_machine_deviations(world: &World, all: &mut Vec<Deviation>) {
    for machine in &world.machines {
        let name = &machine.name;
        let agent = world.agent(machine);
        // An agent that is known and silent is among the problems of agents.
        if machine.is_rented
            && world
                .masters
                .state
                .agents()
                .all(|it| it.spec.hostname != *name)
        {
            all.push(deviation(
                "W7 machine",
                &[name, "machines-missing"],
                format!("{name} is rented and has no agent"),
            ));
        }
        if !world.is_attached(machine) {
            continue;
        }
        let is_drained =
            agent.is_some_and(|it| it.drain.is_some() || it.evacuation == Some(Evacuation::Drain));
        if is_drained && machine.alive().next().is_some() {
            all.push(deviation(
                "W7 drain",
                &[name],
                format!("{name} is being drained"),
            ));
        }
        for id in machine
            .volumes
            .iter()
            .filter(|_| world.wanted(AppName::Db).is_none())
        {
            all.push(deviation(
                "W7 orphaned volume",
                &[id, AppName::Db.path()],
                format!("volume {id} has no app"),
            ));
        }
    }
    if world
        .masters
        .leader
        .groups
        .groups
        .iter()
        .any(|it| world.rented().count() < it.min as usize)
    {
        all.push(deviation(
            "W7 group",
            &[AGENT_GROUP],
            "the group is below its minimum".to_owned(),
        ));
    }
}
