//! The changes of apps, field by field: those that a request would make, and those between the versions of one.
//!
//! The plan of a request also names the *obstacle* that would keep an app's new instances from starting. To find it,
//! they are placed in a *trial*, the planner's simulation of the cluster. A *gate* is a step before a new version
//! replaces the old one: the wait for dependencies, `beforeDeploy`, or a canary.
//!
//! A *rival* is other work that an obstacle may name. A *wipe* kills instances and destroys their volumes.

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_api::plan::{AppVersion, ChangePlan, FieldChange, VersionList};
use regency_planner::{ActiveRun, Cluster, Conditions, Owner, PendingTasks, Rival, Shape, Trial};
use regency_workload::Denial;
use regency_workload::fit::Requirements;
use regency_workload::framework::SERVICES;
use regency_workload::pattern::PatternBudget;
use regency_workload::preview::{FieldBudget, author_change, field_changes};
use serde_json::json;

use crate::before_deploy::task_demand;
use crate::instance::instance_of;
use crate::progress::BeforeDeployPhase;
use crate::volume::WipedInstances;
use crate::{
    AcceptedRoles, Catalog, Definition, Deployment, Instance, Rights, RunAs, Service, shape,
};

const NO_ROOM_BESIDE_OLD: &str =
    "no new instance fits beside the old ones, which minimumHealthCapacity keeps";

fn differences(before: &Definition, after: &Definition) -> Vec<FieldChange> {
    field_changes(&json!(before.app), &json!(after.app))
}

/// A phrase for each gate that a version has yet to pass, in their order.
fn gates(definition: &Definition) -> Vec<String> {
    let progress = &definition.progress;
    let before_deploy = progress.before_deploy.as_ref().map(|phase| match phase {
        BeforeDeployPhase::Due { .. } => "runs beforeDeploy first",
        BeforeDeployPhase::Started { .. } => "waits for the run of beforeDeploy that has started",
        BeforeDeployPhase::Failed { .. } => {
            "starts nothing new, because its beforeDeploy has not succeeded"
        }
    });
    let canary = progress.canary.and(definition.app.canary).map(|canary| {
        let end = canary
            .promote_after_seconds
            .map_or("until it is promoted".to_owned(), |seconds| {
                format!("for {seconds} s")
            });
        format!(
            "pauses at {} canary instance(s) {end}",
            definition.app.n_canaries()
        )
    });
    let wait = progress.waiting_since.map(|_| match &progress.halt {
        Some(cause) => format!("starts nothing new, because {cause}"),
        None => "waits for the gates of its dependencies".to_owned(),
    });
    wait.into_iter()
        .chain(before_deploy.map(str::to_owned))
        .chain(canary)
        .collect()
}

/// The task of a `beforeDeploy` that is due.
fn before_deploy_task<'a>(
    catalog: &'a Catalog,
    definition: &'a Definition,
    surroundings: Surroundings<'a>,
) -> Option<PendingTasks<'a>> {
    let app = &definition.app;
    let is_due = matches!(
        definition.progress.before_deploy,
        Some(BeforeDeployPhase::Due { .. })
    );
    if !is_due {
        return None;
    }
    let demand = task_demand(catalog, definition, surroundings.default_roles)?;
    let needs = Requirements::new(demand, std::iter::empty(), surroundings.region);
    Some(shape::pending(&app.id, Shape::for_run(needs), 1))
}

/// The versions of an app that the reader may see.
#[must_use]
pub fn versions(catalog: &Catalog, service: &Service, rights: &dyn Rights) -> VersionList {
    let ended = SERVICES
        .current(&catalog.state)
        .into_iter()
        .flat_map(|it| &it.completed_tasks);
    let crashed: Vec<_> = ended
        .filter_map(|it| Instance::new(it, Default::default()))
        .filter(|it| *it.app() == service.id && it.has_crashed())
        .collect();
    let all: Vec<_> = service
        .versions()
        .filter(|it| rights.may_view(Some(&it.app.run_as())))
        .collect();
    // Instances count for the newest of the versions that share their configuration.
    let position = |one: &Instance| all.iter().position(|it| it.config == one.labels.config);
    let versions = all.iter().enumerate().map(|(n, definition)| AppVersion {
        version: definition.version.to_string(),
        number: service
            .version_number(definition.version)
            .unwrap_or_default(),
        outcome: service.outcome(definition.version, catalog.state.wall()),
        author: definition.author.clone(),
        rollback_reason: definition.rollback_reason.clone(),
        serving: service
            .instances()
            .filter(|one| one.is_serving() && position(one) == Some(n))
            .count(),
        crashed: crashed
            .iter()
            .filter(|one| position(one) == Some(n))
            .count(),
        fields: all.get(n + 1).map(|before| differences(before, definition)),
    });
    VersionList {
        versions: versions.collect(),
    }
}

/// What placement depends on beside the apps.
#[derive(Clone, Copy)]
pub struct Surroundings<'a> {
    /// What the leader knows of agents and loans.
    pub conditions: Conditions<'a>,
    /// The runs that have tasks.
    pub runs: &'a [ActiveRun<'a>],
    /// The default for apps that set no `acceptedResourceRoles`.
    pub default_roles: AcceptedRoles,
    /// The region of the masters.
    pub region: Option<&'a str>,
}

/// The effect of a deployment that leads from `before` to `after`. Its apps are placed in the order of its steps.
#[must_use]
pub fn changes(
    [before, after]: [&Catalog; 2],
    deployment: &Deployment,
    rights: &dyn Rights,
    surroundings: Surroundings<'_>,
    check_launch: &dyn Fn(&RunAs) -> Result<(), Denial>,
) -> Vec<ChangePlan> {
    let mut cluster = Cluster::survey(
        &after.state,
        &after.hosts,
        surroundings.conditions,
        surroundings.runs,
    );
    // A claim keeps room for its owner. Those of the changed apps are left out, so that these may use their room.
    let changed: BTreeSet<Owner> = deployment
        .changes
        .iter()
        .map(|it| Owner::app(it.app.as_str()))
        .collect();
    cluster.add_claims(|claim| !changed.contains(claim.owner.as_str()));
    let mut trial = Trial::new(cluster);
    let may_see = |rival: Rival<'_>| super::queue::may_see(after, rights, rival);
    let mut all = Vec::new();
    let mut field_budget = FieldBudget::default();
    let mut patterns = PatternBudget::default();
    let wiped = after.wiped_instances();
    for service in deployment
        .changes
        .iter()
        .filter_map(|it| after.services.get(&it.app))
    {
        let old = before.definition(&service.id);
        let new = service.definition();
        let rollout = PlannedRollout::new(after, service, surroundings);
        let action = match (old, new) {
            (_, None) => "remove",
            (None, Some(_)) => "create",
            (Some(_), Some(_)) => "update",
        };
        let visible_old = old.filter(|it| rights.may_view(Some(&it.app.run_as())));
        let mut fields = Vec::new();
        if let (Some(old), Some(new)) = (visible_old, new) {
            fields = field_budget.compare(&old.app, &new.app);
            fields.extend(author_change(old.author.as_deref(), new.author.as_deref()));
        }
        let mut plan = ChangePlan {
            id: service.id.to_string(),
            action: action.to_owned(),
            version: Some(before.version_number(&service.id)),
            fields,
            starts: rollout.n_starts(),
            stops: rollout.stopped.len(),
            gates: new.map(|it| gates(it)).unwrap_or_default(),
            obstacle: None,
            warnings: new.map(|it| after.warnings(it, rights)).unwrap_or_default(),
            volumes: super::volume::changes(service, &wiped, rights),
        };
        // The cost of the regular expressions in constraints is limited. Scaling a group or rolling it back brings
        // some that the request has not counted.
        let is_too_large = new.is_some_and(|it| patterns.charge(&it.app.constraints, "").is_err());
        plan.obstacle = if is_too_large {
            (plan.starts > 0).then(|| "not tried, because the request is too large".to_owned())
        } else {
            let n_owned = service
                .volumes
                .values()
                .filter(|it| service.owns(it))
                .count();
            let n_volumes = plan.volumes.adopted.len() + n_owned;
            rollout.obstacle(&mut trial, n_volumes, &may_see, check_launch)
        };
        all.push(plan);
    }
    if deployment.wipe {
        all.extend(wipe_plans(after, deployment, &wiped, rights));
    }
    all
}

/// The effect of a wipe. It changes no definition, but replaces instances and destroys their volumes.
fn wipe_plans(
    catalog: &Catalog,
    deployment: &Deployment,
    wiped: &WipedInstances<'_>,
    rights: &dyn Rights,
) -> Vec<ChangePlan> {
    let plans = deployment.kills.iter().filter_map(|(id, tasks)| {
        let service = catalog.services.get(id)?;
        let n_running = tasks
            .iter()
            .filter(|it| service.instances.contains_key(*it))
            .count();
        Some(ChangePlan {
            id: id.to_string(),
            action: "update".to_owned(),
            starts: n_running,
            stops: n_running,
            volumes: super::volume::changes(service, wiped, rights),
            ..ChangePlan::default()
        })
    });
    plans.collect()
}

/// What a request would do to the instances of one app.
struct PlannedRollout<'a> {
    /// The catalog after the request.
    catalog: &'a Catalog,
    service: &'a Service,
    surroundings: Surroundings<'a>,
    /// The number of instances that the app should have afterwards.
    n_wanted: usize,
    /// The active instances that go on running.
    kept: Vec<&'a Arc<Instance>>,
    /// The active instances that have another configuration, or are too many.
    stopped: Vec<&'a Arc<Instance>>,
}

impl<'a> PlannedRollout<'a> {
    fn new(catalog: &'a Catalog, service: &'a Service, surroundings: Surroundings<'a>) -> Self {
        let new = service.definition();
        let active = service.instances().filter(|it| it.is_active());
        let (mut kept, mut stopped): (Vec<_>, Vec<_>) =
            active.partition(|it| new.is_some_and(|new| new.config == it.labels.config));
        let n_wanted = new.map_or(0, |it| it.app.instances as usize);
        if service.is_on_every_agent() {
            // Up-to-date instances on agents that are out of use stay as they are, and are in neither list.
            kept.retain(|it| service.target_agents.contains(&it.task.agent));
        }
        stopped.extend(kept.drain(n_wanted.min(kept.len())..));
        Self {
            catalog,
            service,
            surroundings,
            n_wanted,
            kept,
            stopped,
        }
    }

    fn n_starts(&self) -> usize {
        self.n_wanted - self.kept.len()
    }

    /// Plays the rollout in the trial, and returns what would hold it up. The app owns or adopts the volumes of
    /// `n_volumes` instances.
    fn obstacle(
        &self,
        trial: &mut Trial<'a>,
        n_volumes: usize,
        may_see: &dyn Fn(Rival<'_>) -> bool,
        check_launch: &dyn Fn(&RunAs) -> Result<(), Denial>,
    ) -> Option<String> {
        let Some(new) = self.service.definition() else {
            self.vacate_stopped(trial);
            return None;
        };
        let pending = |count: usize| self.new_instances(new, count, n_volumes);

        // Three things must fit while the old instances still run. `probe` tries tasks without leaving them in the
        // trial.
        let first_instance_obstacle = self
            .must_start_before_stopping(new)
            .then(|| pending(1))
            .and_then(|tasks| trial.probe(&tasks, may_see));
        let before_deploy_obstacle = before_deploy_task(self.catalog, new, self.surroundings)
            .and_then(|tasks| trial.probe(&tasks, may_see))
            .map(|cause| format!("its beforeDeploy has no room: {cause}"));
        let n_new_canaries = (new.app.n_canaries() as usize).saturating_sub(self.kept.len());
        let canary_obstacle = new
            .progress
            .canary
            .and_then(|_| trial.probe(&pending(n_new_canaries), may_see))
            .map(|cause| format!("the canaries do not fit beside the old instances: {cause}"));

        // All new instances must be allowed, and must fit once the old ones have stopped.
        self.vacate_stopped(trial);
        if let Some(reason) = new.app.unsupported() {
            return Some(reason.to_owned());
        }
        if self.n_starts() > 0
            && let Err(denial) = check_launch(&new.app.run_as())
        {
            return Some(denial.to_string());
        }
        trial
            .preview(&pending(self.n_starts()), may_see)
            .or(before_deploy_obstacle)
            .or(canary_obstacle)
            .or_else(|| {
                first_instance_obstacle.map(|cause| format!("{NO_ROOM_BESIDE_OLD}: {cause}"))
            })
    }

    /// Whether instances are replaced, and `minimumHealthCapacity` lets no old one stop before a new one has started.
    fn must_start_before_stopping(&self, new: &Definition) -> bool {
        let replaces_instances = self.n_starts() > 0 && !self.stopped.is_empty();
        let n_active = self.kept.len() + self.stopped.len();
        let has_no_spare = !new.app.every_agent && n_active <= new.app.capacity().healthy_min;
        replaces_instances && has_no_spare && self.stopped.iter().all(|it| it.passes_checks())
    }

    fn vacate_stopped(&self, trial: &mut Trial<'a>) {
        for &instance in &self.stopped {
            trial.vacate(&instance.task);
        }
    }

    /// Describes `count` instances of `new` to the planner.
    fn new_instances(
        &self,
        new: &'a Definition,
        count: usize,
        n_volumes: usize,
    ) -> PendingTasks<'a> {
        let service = self.service;
        let default_roles = self.surroundings.default_roles;
        let region = self.surroundings.region;
        let all_stay = |_: &Instance| true;
        let mut shape = shape::beside(self.catalog, new, default_roles, region, all_stay);
        if let Some(volumes) = &mut shape.volumes {
            volumes.n_new = self.n_wanted.saturating_sub(n_volumes);
            let used: BTreeSet<&str> = self.kept.iter().map(|it| instance_of(it.id())).collect();
            let owned = service.volumes.values().filter(|it| service.owns(it));
            let idle = owned.filter(|it| !used.contains(it.instance.as_str()));
            volumes.idle = idle.map(|it| shape::idle_volume(it)).collect();
        }
        if new.app.every_agent {
            let stays = |instance: &Instance| instance.labels.config == new.config;
            shape.slots = Some(shape::slots(service, &service.target_agents, stays));
        }
        shape::pending(&service.id, shape, count)
    }
}
