//! The work that certainly lacks nothing but room, by the users' definitions, the ledgers and the stored runs.

use std::collections::BTreeSet;
use std::fmt;

use regency_api::jobs::{Run, RunState};
use regency_jobs::RunKey;
use regency_services::Action;
use regency_services::restore::held_apps;
use regency_state::model::Evacuation;
use regency_workload::Unrestricted;

use super::{Cpus, ONE_CPU, OUTSIDE_OWNER, Task};
use crate::simulation::definitions::{
    AppName, AppSpec, Footprint, JobKind, JobSpec, OUTSIDE_POOL, Program, WORKFLOW_CHILD,
};
use crate::simulation::machine::{Machine, Process, Workload, volume_ids};
use crate::simulation::world::World;

/// Longer than the delay of any retry.
const RETRY_DELAY_MS: u64 = 10_000;

const OLD_VERSION: &str = " (old version)";

/// The next task of an app, run or framework; of a gang all members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Demand {
    /// In the words of a claim.
    pub(crate) owner: String,
    pub(crate) origin: Origin,
    pub(crate) pool: &'static str,
    /// Of one task.
    pub(crate) cpus: Cpus,
    pub(crate) mem: i64,
    pub(crate) n_tasks: i64,
    pub(crate) may_preempt: bool,
    /// The process that must end first, and leaves its room.
    pub(crate) predecessor: Option<u64>,
    /// Set if each host may have only one.
    pub(crate) taken_hosts: Option<BTreeSet<String>>,
    /// It differs after each launch.
    progress: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Origin {
    App(AppSpec),
    Run {
        job: String,
        id: String,
        spec: JobSpec,
    },
    Outside,
}

impl Demand {
    pub(crate) fn total(&self) -> Cpus {
        self.cpus * self.n_tasks
    }

    pub(crate) fn is_for_old_version(&self) -> bool {
        self.owner.ends_with(OLD_VERSION)
    }

    /// Whether it is an instance that neither moves nor waits for a kill.
    pub(crate) fn is_missing_instance(&self) -> bool {
        matches!(self.origin, Origin::App(_)) && self.may_preempt
    }

    /// Whether a task is an attempt of its own pool that ranks lower.
    pub(crate) fn precedes_in_pool(&self, task: &Task) -> bool {
        task.allocation.pool == self.pool
            && match (&self.origin, task.workload) {
                (Origin::App(_), Workload::Job(_)) => true,
                (Origin::Run { spec, .. }, Workload::Job(other)) => spec.priority > other.priority,
                _ => false,
            }
    }

    pub(super) fn is_preemptible(&self) -> bool {
        matches!(self.origin, Origin::Run { spec, .. } if spec.is_preemptible)
    }
}

impl fmt::Display for Demand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} ({} x {} cpus in {})",
            self.owner,
            self.n_tasks,
            self.cpus / ONE_CPU,
            self.pool
        )
    }
}

pub(crate) fn demands(world: &World) -> Vec<Demand> {
    let runs = world.runs();
    let apps = AppName::ALL.into_iter();
    apps.flat_map(|it| {
        app_demand(world, it)
            .into_iter()
            .chain(old_version_demand(world, it))
    })
    .chain(runs.iter().filter_map(|it| run_demand(world, it, &runs)))
    .chain(outside_demand(world))
    .collect()
}

/// It may wait for a back-off of up to a minute.
pub(crate) fn app_demand(world: &World, name: AppName) -> Option<Demand> {
    let wanted = world.wanted(name)?;
    if world.exempt_if(
        wanted.program != Program::Serves,
        "W4, W5: an app that never serves",
    ) {
        return None;
    }
    if name == AppName::Db {
        return idle_database(world);
    }
    let instances: Vec<_> = world.instances(name).collect();
    let is_current = |it: &Process| it.app().is_some_and(|it| it.release == wanted.release);
    let evacuation = |machine: &Machine| world.agent(machine)?.evacuation;
    if world.is_at_canary(name) {
        return missing_instance(world, wanted.canaries(), is_current);
    }
    if world.gate(name).is_some() {
        return None;
    }
    if name == AppName::Exporter {
        return missing_instance(world, wanted, |_| true)
            .filter(|_| instances.iter().all(|(_, it)| is_current(it)));
    }
    let current: Vec<_> = instances.iter().filter(|(_, it)| is_current(it)).collect();
    let is_complete =
        instances.len() == wanted.instances && instances.iter().all(|(_, it)| it.is_serving());
    let displaced = instances
        .iter()
        .find(|(machine, _)| evacuation(machine) == Some(Evacuation::Drain));
    // An old instance that must move, also for maintenance, gets its slot first.
    let must_move = instances.iter().any(|(it, _)| evacuation(it).is_some());
    let n_old_kept = world
        .old_version(name)
        .map_or(0, |old| old.instances + usize::from(must_move));
    let has_slot = instances.len().max(current.len() + n_old_kept) < wanted.existing_max();
    let is_missing = current.len() < wanted.instances;
    let predecessor = match (is_missing, has_slot, displaced) {
        (true, true, _) => None,
        (true, false, _) if is_complete && name == AppName::Billing => Some(instances[0].1.pid),
        (false, true, Some(_)) if is_complete => None,
        (false, false, Some((_, it))) if is_complete => Some(it.pid),
        _ => return None,
    };
    if !is_steady(world, name) || is_held(world, name) {
        return None;
    }
    let taken_hosts = current.iter().map(|(machine, _)| machine.name.clone());
    Some(Demand {
        owner: format!("app {name}"),
        origin: Origin::App(wanted),
        pool: wanted.pool,
        cpus: ONE_CPU,
        mem: wanted.footprint.mem,
        n_tasks: 1,
        may_preempt: is_missing && predecessor.is_none(),
        predecessor,
        taken_hosts: wanted.is_unique_per_host.then(|| taken_hosts.collect()),
        progress: instances.iter().map(|(_, it)| it.pid).sum(),
    })
}

/// An instance of the database that returns to its volume. The agent of that volume may be out of use.
pub(crate) fn idle_database(world: &World) -> Option<Demand> {
    let wanted = world
        .wanted(AppName::Db)
        .filter(|it| it.program == Program::Serves)?;
    let instances: Vec<_> = world.instances(AppName::Db).map(|(_, it)| it).collect();
    let is_current = |it: &&Process| it.app().is_some_and(|it| it.release == wanted.release);
    if world.gate(AppName::Db).is_some() || !instances.iter().all(is_current) {
        return None;
    }
    let demand = missing_instance(world, wanted, |_| true)?;
    let agents = world.masters.state.agents();
    let volumes: Vec<_> = agents
        .flat_map(|agent| volume_ids(&agent.checkpointed).map(|id| (&agent.spec.hostname, id)))
        .collect();
    let created = world.service(AppName::Db)?.definition()?.created;
    let has_one_past = !world.is_restored() && world.first_database == Some(created);
    let is_plain = has_one_past && volumes.len() == wanted.instances;
    if world.exempt_if(
        !is_plain,
        "W4, W5: a database with new, spare or inherited volumes",
    ) {
        return None;
    }
    let is_used = |id| instances.iter().any(|it| it.volume.as_ref() == Some(id));
    let is_idle_on = |name: &String| {
        volumes
            .iter()
            .any(|(host, id)| *host == name && !is_used(*id))
    };
    let hosts = world
        .masters
        .state
        .agents()
        .map(|it| it.spec.hostname.clone());
    Some(Demand {
        taken_hosts: Some(hosts.filter(|it| !is_idle_on(it)).collect()),
        ..demand
    })
}

/// The replacement of an old instance, while the new version has not proved itself.
fn old_version_demand(world: &World, name: AppName) -> Option<Demand> {
    let old = world
        .old_version(name)
        .filter(|it| name != AppName::Db && it.program == Program::Serves)?;
    let wanted = world.wanted(name)?;
    if world.gate(name).is_none() && world.instances(name).count() >= wanted.existing_max() {
        return None;
    }
    let newest = world.service(name)?.definition()?;
    let is_old = |it: &Process| {
        world
            .masters
            .apps
            .instance(&it.spec.task)
            .is_none_or(|stored| stored.version() < newest.config)
            || it.app().is_some_and(|app| app.release != wanted.release)
    };
    Some(Demand {
        owner: format!("app {name}{OLD_VERSION}"),
        ..missing_instance(world, old, |it| {
            (world.gate(name).is_some() && !world.is_at_canary(name)) || is_old(it)
        })?
    })
}

/// The demand of a version that has fewer of the instances that `counts` selects than it wants.
fn missing_instance(
    world: &World,
    app: AppSpec,
    counts: impl Fn(&Process) -> bool,
) -> Option<Demand> {
    let instances: Vec<_> = world
        .instances(app.name)
        .filter(|(_, it)| counts(it))
        .collect();
    let is_due =
        instances.len() < app.instances && is_steady(world, app.name) && !is_held(world, app.name);
    let hosts = instances.iter().map(|(machine, _)| machine.name.clone());
    is_due.then(|| Demand {
        owner: format!("app {}", app.name),
        origin: Origin::App(app),
        pool: app.pool,
        cpus: app.millicpus(),
        mem: app.footprint.mem,
        n_tasks: 1,
        may_preempt: true,
        predecessor: None,
        taken_hosts: (app.is_unique_per_host || app.name == AppName::Exporter)
            .then(|| hosts.collect()),
        progress: instances.iter().map(|(_, it)| it.pid).sum(),
    })
}

/// Whether none of its instances is unreachable or being killed.
fn is_steady(world: &World, name: AppName) -> bool {
    let mut stored = world.stored_instances(name);
    let is_unreachable = world.stored_instances(name).any(|it| !it.is_charged())
        || world
            .instances(name)
            .any(|(machine, _)| !world.is_attached(machine));
    !world.exempt_if(
        is_unreachable,
        "W4, W5: an app with an unreachable instance",
    ) && stored.all(|it| it.kill.is_none())
        && world.instances(name).all(|(_, it)| it.signalled.is_none())
}

/// Whether it may wait for an operator, or with its scaling for an earlier step of its deployment.
fn is_held(world: &World, name: AppName) -> bool {
    let apps = &world.masters.apps;
    let deployments = apps.deployments(&Unrestricted);
    let mut changes = deployments.iter().flat_map(|it| &it.changes);
    let is_scaled_later = changes
        .any(|it| it.app.as_str() == name.path() && it.step > 0 && it.action == Action::Scale);
    let is_held = held_apps(apps).iter().any(|it| it.as_str() == name.path());
    world.exempt_if(
        is_scaled_later,
        "W4, W5: an app that is scaled in a later step",
    ) || world.exempt_if(is_held, "W4, W5: an app that is held after a restore")
}

fn run_demand(world: &World, run: &Run, all: &[Run]) -> Option<Demand> {
    let is_open = matches!(run.state, RunState::Waiting | RunState::Running);
    let is_from_backup =
        run.due_ms.unwrap_or(run.created_ms).min(run.created_ms) <= world.last_restore.0;
    if !is_open
        || run.indexes.waiting == 0
        || world.exempt_if(is_from_backup, "W4, W5: a run of a restored backup")
    {
        return None;
    }
    let spec = definition(world, run);
    world.exempt_if(spec.is_none(), "W4, W5: a run whose version is ambiguous");
    let spec = spec.filter(|it| it.kind != JobKind::Broken)?;
    let is_gang = spec.kind == JobKind::Gang;
    let is_blocked_by = |other: &Run| match other.id == run.id {
        true => run.dependencies.contains(&other.job) && other.state != RunState::Succeeded,
        false => {
            spec.kind == JobKind::Scheduled && other.job == run.job && other.finished_ms.is_none()
        }
    };
    let backs_off = run.attempts.iter().any(|it| {
        // The delay begins when the masters learn of the end.
        let mut machines = world.machines.iter();
        let machine = machines.find(|machine| it.hostname.as_ref() == Some(&machine.name));
        let attached = machine.map_or(0, |it| it.last_attached.0);
        // A gang also pauses after a preemption.
        it.state != RunState::Succeeded
            && (is_gang || it.state != RunState::Preempted)
            && it
                .finished_ms
                .is_some_and(|it| it.max(attached) + RETRY_DELAY_MS > world.wall.0)
    });
    // A dropped launch is repeated after a delay too, but is no attempt.
    let mut dropped = world.machines.iter().flat_map(|it| &it.dropped);
    let backs_off = backs_off
        || dropped.any(|(task, time)| {
            time.0 + RETRY_DELAY_MS > world.wall.0 && task.as_str().contains(&run.id)
        });
    // The earlier run may be one that a restored backup lacks.
    let is_other_run = |it: &Process| {
        let key = RunKey::from_task_id(it.spec.task.as_str());
        key.is_some_and(|(key, ..)| key.job.as_str() == run.job && key.id.as_str() != run.id)
    };
    if backs_off
        || (spec.kind == JobKind::Scheduled && world.processes().any(|(_, it)| is_other_run(it)))
        || all.iter().any(is_blocked_by)
        || (is_gang && run.indexes.running > 0)
        || world.exempt_if(
            spec.bid.is_some() || spec.second_pool.is_some(),
            "W4, W5: a run with a bid or two pools",
        )
    {
        return None;
    }
    // A retry starts afresh.
    let is_retry = run.indexes.total == 1
        && run
            .attempts
            .last()
            .is_some_and(|it| it.state == RunState::Failed);
    Some(Demand {
        owner: format!("run {} of {}", run.id, run.job),
        origin: Origin::Run {
            job: run.job.clone(),
            id: run.id.clone(),
            spec,
        },
        pool: spec.pool.unwrap_or("*"),
        cpus: spec.cpus.cast_signed() * ONE_CPU,
        mem: spec.footprint.mem,
        n_tasks: if is_gang {
            run.indexes.waiting.into()
        } else {
            1
        },
        may_preempt: run.preemptions.is_empty() || is_retry,
        predecessor: None,
        taken_hosts: None,
        progress: run.launches,
    })
}

/// `None` if the versions of its job that it may have differ in what they need.
fn definition(world: &World, run: &Run) -> Option<JobSpec> {
    let mut versions = world.job_specs().filter(|it| {
        let is_child = it.kind == JobKind::Workflow && run.job == WORKFLOW_CHILD;
        (is_child || it.id() == run.job) && it.priority == u64::from(run.priority)
    });
    let needs = |it: JobSpec| (it.cpus, it.footprint.mem, it.pool, it.is_preemptible);
    let first = versions.next()?;
    versions
        .all(|it| needs(it) == needs(first))
        .then_some(first)
}

fn outside_demand(world: &World) -> Option<Demand> {
    let outside = world.outside.as_ref().filter(|it| it.n_wanted > 0)?;
    Some(Demand {
        owner: OUTSIDE_OWNER.to_owned(),
        origin: Origin::Outside,
        pool: OUTSIDE_POOL,
        mem: Footprint::SMALL.mem,
        cpus: ONE_CPU,
        n_tasks: 1,
        may_preempt: true,
        predecessor: None,
        taken_hosts: None,
        progress: outside.n_wanted as u64,
    })
}
