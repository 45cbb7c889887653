//! Reconciliation of one app: the instances to kill and to launch, given the running deployments.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_resources::Resources;
use regency_state::model::Agent;
use regency_types::{ClusterTime, DurationMs, Generation, TaskId, TaskState, WallTime};
use regency_workload::constraint::Host;
use regency_workload::fit::PendingTasks;
use regency_workload::pool::AppDemand;

use super::{Inputs, rollout};
use crate::fit::{AppRequirements, Volumes};
use crate::instance::instance_of;
use crate::restore::Contradiction;
use crate::volume::{Ownership, VolumeSet, WipedInstances};
use crate::{
    AcceptedRoles, Action, Catalog, Change, Definition, Instance, PathId, Service, evacuation,
};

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
    /// The last launch of the state in which the instances were counted.
    counted_at: Generation,
}

impl Demand {
    /// `None` while it is held, and if `catalog` has instances that were launched since it was counted.
    fn current_needs<'a>(
        &'a self,
        catalog: &'a Catalog,
        region: Option<&'a str>,
    ) -> Option<AppRequirements<'a>> {
        let mut instances = catalog
            .services
            .get(&self.definition.app.id)?
            .instances
            .values();
        let is_due =
            self.hold.is_none() && instances.all(|it| it.task.generation <= self.counted_at);
        is_due.then(|| AppRequirements::new(catalog, self, region))
    }

    /// The demand as agent groups need it to grow; `None` as for [`Self::for_preemption`].
    #[must_use]
    pub fn pending_tasks<'a>(
        &'a self,
        catalog: &'a Catalog,
        region: Option<&'a str>,
    ) -> Option<PendingTasks<'a>> {
        Some(
            self.current_needs(catalog, region)?
                .into_pending(self.count),
        )
    }

    /// The demand as the job engine needs it to make room. `None` while it is held, and if `catalog` has instances that
    /// were launched since it was counted. `region` is that of the masters.
    #[must_use]
    pub fn for_preemption<'a>(
        &'a self,
        catalog: &'a Catalog,
        region: Option<&'a str>,
    ) -> Option<AppDemand<'a>> {
        let app = &self.definition.app;
        let needs = self.current_needs(catalog, region)?;
        // No job is killed for an instance that only moves.
        let counts = catalog.services.get(&app.id)?.counts();
        if counts.displaced > 0 && counts.up_to_date >= app.instances as usize {
            return None;
        }
        let fit = move |agent: &Agent, host: &Host, free: &Resources| {
            let fit = needs.fit(agent, host, free, 0).ok()?;
            Some(match fit.volumes {
                Volumes::None => fit.resources,
                Volumes::Existing(set) => fit.resources + &set.resources,
                Volumes::New(_) => {
                    fit.resources + &Resources::from_scalar("disk", needs.volumes_size())
                }
            })
        };
        let is_independent = app.constraints.is_empty() && !app.is_resident();
        Some(AppDemand {
            app: app.id.to_string(),
            role: &app.role,
            count: if is_independent { self.count } else { 1 },
            fit: Box::new(fit),
        })
    }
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

/// Returns the instances of an app to kill, and the demand for new ones. Only instances that satisfy `is_confirmed` can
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
    let demand = |definition: &Arc<Definition>, count: usize, hold: Option<LaunchHold>| {
        let usable =
            |set: &&Arc<VolumeSet>| service.ownership(set, &orders.wiped) == Ownership::Owned;
        let n_volumes = service.volumes.values().filter(usable).count();
        (count > 0).then(|| Demand {
            definition: Arc::clone(definition),
            count,
            since: inputs.wall,
            hold,
            default_roles: inputs.default_roles,
            idle_volumes: resumable_volumes(service, definition, usable),
            n_new_volumes: (definition.app.instances as usize).saturating_sub(n_volumes),
            counted_at: Generation(inputs.catalog.state.counters().generation),
        })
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
            demand(
                before,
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
    let may_interrupt = || {
        service.instances.len() == newest.app.instances as usize
            && evacuation::has_room(
                inputs.catalog,
                newest,
                inputs.default_roles,
                inputs.region,
                inputs.is_attached,
            )
    };
    let step = rollout::step(
        newest,
        active,
        room,
        is_confirmed,
        &|it| has_just_returned(inputs, it),
        &may_interrupt,
    );
    kills.extend(step.kills);
    (kills, demand(newest, step.n_launches, None))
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
