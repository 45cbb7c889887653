//! Reconciliation of one app: the instances to kill and to launch, given the running deployments.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_state::model::Task;
use regency_types::{AgentId, ClusterTime, DurationMs, Generation, TaskId, TaskState, WallTime};

use super::vacancy::Vacancy;
use super::{Inputs, rollout};
use crate::instance::instance_of;
use crate::restore::Contradiction;
use crate::volume::{Ownership, VolumeSet, WipedInstances};
use crate::{AcceptedRoles, Action, Catalog, Change, Definition, Instance, PathId, Service};

/// The time that a returned agent gets to report what happened while it was unreachable.
const RETURN_REPORT_MS: u64 = 5_000;

/// Instances that an app lacks.
#[derive(Debug, Clone)]
pub struct Demand {
    /// The definition to launch.
    pub definition: Arc<Definition>,
    /// The number of instances.
    pub count: usize,
    /// Since when this leader has seen the app lack instances.
    pub since: WallTime,
    /// The reason for which no offer is considered, if any.
    pub hold: Option<LaunchHold>,
    pub(crate) default_roles: AcceptedRoles,
    pub(crate) idle_volumes: Vec<Arc<VolumeSet>>,
    /// The number of instances that may get new volumes.
    pub(crate) n_new_volumes: usize,
    /// The volumes of the instances that are stopping, or will.
    pub(super) returning_volumes: Vec<Arc<VolumeSet>>,
    /// The instances that it lacks, also those that must wait for the end of others.
    pub(super) n_lacking: usize,
    pub(super) vacated: Vec<Vacancy>,
    /// The serving instance that is stopped as soon as its successor has room.
    pub(crate) predecessor: Option<Arc<Task>>,
    /// The agent of its last failure.
    pub(super) failed_on: Option<AgentId>,
    /// Whether records of the app must be committed before anything is launched or stopped.
    pub(super) is_deferred: bool,
    /// Changes with the shape of its instances.
    pub(super) digest: u128,
    /// The last launch of the state in which the instances were counted.
    pub(super) counted_at: Generation,
}

/// The reason for which instances are not launched, whatever is offered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LaunchHold {
    /// Earlier ones failed.
    Backoff {
        /// The time of the next launch.
        until: ClusterTime,
        /// The number of failures; instances that fail during one delay count once.
        failures: u32,
        /// The cause of the last failure.
        last: String,
    },
    /// This app comes earlier in its deployment and is not done.
    Dependency(PathId),
    /// The definition may not be run, for this reason.
    Refused(String),
}

/// The constraints of running deployments beyond the newest definitions: step order, kills, and volume wipes.
#[derive(Debug, Default)]
pub(super) struct DeploymentDirectives<'a> {
    /// Apps whose step has not come, each with an app that it waits for.
    waiting: BTreeMap<&'a PathId, (&'a Change, &'a PathId)>,
    kills: BTreeMap<&'a PathId, BTreeSet<&'a TaskId>>,
    pub(super) wiped: WipedInstances<'a>,
    /// Whether all of them wait, because the cluster was restored and has not heard from its agents.
    pub(super) awaits_agents: bool,
}

impl<'a> DeploymentDirectives<'a> {
    pub(super) fn from_catalog(catalog: &'a Catalog) -> Self {
        let mut orders = Self {
            wiped: catalog.wiped_instances(),
            awaits_agents: regency_workload::restore::awaits_agents(&catalog.state),
            ..Self::default()
        };
        for deployment in catalog.running() {
            if let Some(open) = deployment.own_changes().find(|it| !it.is_done(catalog)) {
                let later = deployment.own_changes().filter(|it| it.step > open.step);
                orders
                    .waiting
                    .extend(later.map(|it| (&it.app, (it, &open.app))));
            }
            for (app, tasks) in &deployment.kills {
                orders.kills.entry(app).or_default().extend(tasks);
            }
        }
        orders
    }

    /// The apps of which deployments kill instances.
    pub(super) fn apps_with_kills(&self) -> impl Iterator<Item = &'a PathId> {
        self.kills.keys().copied()
    }

    pub(super) fn kills_in(&self, app: &PathId) -> bool {
        self.kills.contains_key(app)
    }

    /// Whether an order names a volume, and its time has come.
    pub(super) fn may_destroy(&self, service: &Service, set: &VolumeSet) -> bool {
        let is_deferred = service.contradiction().is_some()
            || (service.deleted().is_some() && self.waiting.contains_key(&service.id));
        !self.awaits_agents
            && service.ownership(set, &self.wiped) == Ownership::Obsolete
            && (!is_deferred || self.wiped.contains(set.instance.as_str()))
    }
}

/// Returns the instances of an app to kill, and the demand for new ones, which may be empty. Only instances that satisfy `is_confirmed` can
/// replace one that is killed.
pub(super) fn reconcile_app<'a>(
    inputs: Inputs<'_>,
    orders: &DeploymentDirectives<'_>,
    service: &'a Service,
    is_confirmed: &dyn Fn(&Instance) -> bool,
) -> (Vec<&'a Instance>, Option<Demand>) {
    let named = orders
        .kills
        .get(&service.id)
        .filter(|_| !orders.awaits_agents);
    let active = service
        .instances
        .values()
        .map(|it| &**it)
        .filter(|it| it.is_active());
    let (mut kills, mut active): (Vec<_>, Vec<_>) =
        active.partition(|it| named.is_some_and(|ids| ids.contains(it.id())));
    let waiting = orders.waiting.get(&service.id);
    let restore_hold = match orders.awaits_agents {
        true => Some(
            "the restored cluster waits for the reports of its agents; see 'regency status'"
                .to_owned(),
        ),
        false => service.hold_reason(),
    };
    let Some(newest) = service.definition() else {
        if service.deleted().is_some() && waiting.is_none() && restore_hold.is_none() {
            kills.extend(active.into_iter().filter(|it| service.has_deleted(it)));
        }
        return (kills, None);
    };
    let given_up: Vec<_> = active
        .extract_if(.., |it| is_given_up(inputs, newest, it))
        .collect();
    let any_demand = |definition: &Arc<Definition>, count: usize, hold: Option<LaunchHold>| {
        let usable =
            |set: &&Arc<VolumeSet>| service.ownership(set, &orders.wiped) == Ownership::Owned;
        let n_volumes = service.volumes.values().filter(usable).count();
        Demand {
            definition: Arc::clone(definition),
            count,
            since: inputs.wall,
            hold,
            default_roles: inputs.default_roles,
            idle_volumes: resumable_volumes(service, definition, usable),
            n_new_volumes: (definition.app.instances as usize).saturating_sub(n_volumes),
            returning_volumes: Vec::new(),
            n_lacking: count,
            vacated: Vec::new(),
            predecessor: None,
            failed_on: None,
            is_deferred: false,
            digest: 0,
            counted_at: Generation(inputs.catalog.state.counters().generation),
        }
    };
    let demand = |definition: &Arc<Definition>, count: usize, hold: Option<LaunchHold>| {
        (count > 0).then(|| any_demand(definition, count, hold))
    };
    let n_current = active
        .iter()
        .filter(|it| it.marks.config == newest.config)
        .count();
    let n_lacking = (newest.app.instances as usize).saturating_sub(n_current);
    if let Some(reason) = restore_hold {
        let demand = match service.contradiction() {
            Some(Contradiction::MoreInstances(count)) if !orders.awaits_agents => {
                let mut reported = Definition::clone(newest);
                let count = if newest.app.is_single_instance() {
                    1
                } else {
                    count
                };
                reported.app.instances = count;
                let n_ended = (count as usize).saturating_sub(active.len());
                let room = rollout::free_slots(&reported.app, service, &active);
                demand(
                    &Arc::new(reported),
                    n_ended.min(room),
                    refusal(inputs, newest),
                )
            }
            _ => demand(newest, n_lacking, Some(LaunchHold::Refused(reason))),
        };
        return (kills, demand);
    }
    if newest.app.is_single_instance()
        && active.iter().any(|it| it.task.state == TaskState::Running)
    {
        kills.extend(given_up);
    }
    // A step that has begun continues, even if an app of an earlier step loses an instance.
    let has_begun = |change: &Change| change.action != Action::Scale && n_current > 0;
    if let Some((change, earlier)) = waiting.filter(|(change, _)| !has_begun(change)) {
        // Until its turn, instances that end are replaced as they were.
        let before = change.before.and_then(|version| service.version(version));
        // The earlier version may have accepted two instances, which the newest does not.
        let is_blocked = newest.app.waits_for_unreachable()
            && rollout::free_slots(&newest.app, service, &active) == 0;
        let replacements = before.filter(|_| !is_blocked).and_then(|before| {
            let wanted = before.app.instances.min(newest.app.instances) as usize;
            let mut definition = Arc::clone(before);
            if before.app.is_resident() && newest.app.instances < before.app.instances {
                // With the earlier count, an instance could start on an older or empty volume and be the one that stays.
                Arc::make_mut(&mut definition).app.instances = newest.app.instances;
            }
            demand(
                &definition,
                wanted.saturating_sub(active.len()).min(rollout::free_slots(
                    &before.app,
                    service,
                    &active,
                )),
                refusal(inputs, before),
            )
        });
        let hold = Some(LaunchHold::Dependency((*earlier).clone()));
        return (
            kills,
            replacements.or_else(|| demand(newest, n_lacking, hold)),
        );
    }
    let has_displaced = service.counts().displaced > 0;
    if (n_lacking > 0 || has_displaced)
        && let Some(hold) = refusal(inputs, newest)
    {
        // Nothing is killed that could not be replaced.
        return (kills, demand(newest, n_lacking, Some(hold)));
    }
    let room = rollout::free_slots(&newest.app, service, &active);
    let is_whole = service.instances.len() == newest.app.instances as usize;
    let step = rollout::step(
        newest,
        active,
        room,
        is_confirmed,
        &|it| has_just_returned(inputs, it),
        is_whole,
    );
    kills.extend(step.kills);
    let n_lacking = match step.predecessor {
        Some(_) => step.n_launches,
        None => step.n_launches.max(n_lacking),
    };
    let demand = (n_lacking > 0 || step.predecessor.is_some()).then(|| Demand {
        n_lacking,
        predecessor: step.predecessor.map(|it| Arc::clone(&it.task)),
        ..any_demand(newest, step.n_launches, None)
    });
    (kills, demand)
}

/// The idle volumes that instances return to: those that were used last, and no more than are missing. An instance
/// whose task is ending, or whose end is not acknowledged yet, keeps its place.
fn resumable_volumes(
    service: &Service,
    definition: &Definition,
    usable: impl Fn(&&Arc<VolumeSet>) -> bool,
) -> Vec<Arc<VolumeSet>> {
    let users: BTreeSet<&str> = service.instances.keys().map(instance_of).collect();
    let sets = service.volumes.values().filter(usable).cloned();
    let (used, mut idle): (Vec<_>, Vec<_>) =
        sets.partition(|it| users.contains(it.instance.as_str()));
    idle.sort_by_cached_key(|it| service.resumption_rank(it));
    idle.truncate((definition.app.instances as usize).saturating_sub(used.len()));
    idle
}

fn refusal(inputs: Inputs<'_>, definition: &Definition) -> Option<LaunchHold> {
    let invalid = definition.constraints().err().cloned();
    invalid
        .or_else(|| definition.app.unsupported().map(str::to_owned))
        .or_else(|| (inputs.authorize)(definition).err())
        .map(LaunchHold::Refused)
}

/// Whether an unreachable instance is replaced. It is not killed: it may be all that serves when its agent returns.
fn is_given_up(inputs: Inputs<'_>, newest: &Definition, instance: &Instance) -> bool {
    inputs
        .catalog
        .unreachable_since(instance)
        .is_some_and(|since| {
            let timeouts = newest.app.unreachable_timeouts();
            instance.marks.config != newest.config
                || timeouts.is_some_and(|it| {
                    inputs.now.since(since)
                        >= DurationMs::from_secs(it.inactive_after_seconds.into())
                })
        })
}

/// Whether its status may still be the one from before a partition.
fn has_just_returned(inputs: Inputs<'_>, instance: &Instance) -> bool {
    let returned = || {
        inputs
            .catalog
            .state
            .agent(&instance.task.agent)?
            .reregistered
    };
    instance.reached(TaskState::Unreachable).is_some()
        && returned().is_some_and(|at| at.0.abs_diff(inputs.wall.0) < RETURN_REPORT_MS)
}
