//! The simulation of one app's rollout, to find the obstacle that would keep its new instances from starting.
//!
//! The preview of a request runs this simulation for each app that the request changes. The instances are placed in a
//! `Trial`, the planner's model of the cluster. `Trial::preview` places tasks, and returns an explanation only if some
//! of them do not fit. A `Rival` is other work that competes for the same resources; the explanation names it only if
//! the client may see it.
//!
//! A *volume set* consists of the persistent volumes of one instance. It outlives the instance's task, and the next
//! task of that instance returns to it.

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_planner::{IdleVolume, PendingTasks, Rival, Shape, Trial};
use regency_workload::Denial;
use regency_workload::fit::Requirements;

use super::PlacementContext;
use crate::before_deploy::task_demand;
use crate::instance::instance_id_of_task;
use crate::rollout::Migration;
use crate::volume::VolumeSet;
use crate::{Catalog, Definition, Instance, RunAs, Service, shape};

const NO_ROOM_BESIDE_OLD: &str =
    "no new instance fits beside the old ones, which minimumHealthCapacity keeps";

/// What a request would do to the instances of one app.
pub(super) struct PlannedRollout<'a> {
    /// The catalog after the request.
    catalog: &'a Catalog,
    service: &'a Service,
    context: PlacementContext<'a>,
    /// The number of instances that the app should have afterwards.
    n_wanted: usize,
    /// The active instances that go on running.
    kept: Vec<&'a Arc<Instance>>,
    /// The active instances that have another configuration, or are too many.
    pub(super) stopped: Vec<&'a Arc<Instance>>,
}

impl<'a> PlannedRollout<'a> {
    pub(super) fn new(
        catalog: &'a Catalog,
        service: &'a Service,
        context: PlacementContext<'a>,
    ) -> Self {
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
            context,
            n_wanted,
            kept,
            stopped,
        }
    }

    pub(super) fn n_starts(&self) -> usize {
        self.n_wanted - self.kept.len()
    }

    /// Plays the rollout in the trial, and returns what would hold it up. The stops and placements remain in the trial,
    /// so they affect the apps that are simulated later.
    ///
    /// `n_adopted_sets` counts the orphaned volume sets that the app would take over.
    pub(super) fn obstacle(
        &self,
        trial: &mut Trial<'a>,
        n_adopted_sets: usize,
        may_see: &dyn Fn(Rival<'_>) -> bool,
        check_launch: &dyn Fn(&RunAs) -> Result<(), Denial>,
    ) -> Option<String> {
        let Some(new) = self.service.definition() else {
            self.vacate_stopped(trial);
            return None;
        };

        let n_volume_sets = n_adopted_sets + owned_volume_sets(self.service).count();
        let obstacle_beside_old =
            self.obstacle_beside_old_instances(trial, new, n_volume_sets, may_see);

        // All new instances must be allowed, and must fit once the old ones have stopped.
        self.vacate_stopped(trial);
        if let Some(reason) = new.app.unsupported_reason() {
            return Some(reason.to_owned());
        }
        if self.service.would_stop_everywhere() {
            return self.service.failure_message();
        }
        if self.n_starts() > 0
            && let Err(denial) = check_launch(&new.app.run_as())
        {
            return Some(denial.to_string());
        }
        let all_new = self.new_instances(new, self.n_starts(), n_volume_sets);
        trial.preview(&all_new, may_see).or(obstacle_beside_old)
    }

    /// Tries each thing that must fit while the old instances still run: the first new instance, the task of
    /// `beforeDeploy`, and the canaries. The trial is unchanged afterwards.
    fn obstacle_beside_old_instances(
        &self,
        trial: &mut Trial<'a>,
        new: &'a Definition,
        n_volume_sets: usize,
        may_see: &dyn Fn(Rival<'_>) -> bool,
    ) -> Option<String> {
        let pending = |count: usize| self.new_instances(new, count, n_volume_sets);
        let first_instance_obstacle = if self.must_start_before_stopping(new) {
            trial.preview_and_roll_back(&pending(1), may_see)
        } else {
            None
        };
        let rollout = &self.service.rollout;
        let is_due = matches!(rollout.migration(), Some(Migration::Due { .. }));
        let before_deploy_obstacle = is_due
            .then(|| before_deploy_task(self.catalog, new, self.context))
            .flatten()
            .and_then(|tasks| trial.preview_and_roll_back(&tasks, may_see))
            .map(|cause| format!("its beforeDeploy has no room: {cause}"));
        let n_new_canaries = (new.app.n_canaries() as usize).saturating_sub(self.kept.len());
        let canary_obstacle = rollout
            .canary()
            .and_then(|_| trial.preview_and_roll_back(&pending(n_new_canaries), may_see))
            .map(|cause| format!("the canaries do not fit beside the old instances: {cause}"));
        // The three tries are independent. Report the obstacle that a real rollout would meet first.
        before_deploy_obstacle.or(canary_obstacle).or_else(|| {
            first_instance_obstacle.map(|cause| format!("{NO_ROOM_BESIDE_OLD}: {cause}"))
        })
    }

    /// Whether instances are replaced, and `minimumHealthCapacity` lets no old one stop before a new one has started.
    fn must_start_before_stopping(&self, new: &Definition) -> bool {
        let replaces_instances = self.n_starts() > 0 && !self.stopped.is_empty();
        let n_active = self.kept.len() + self.stopped.len();
        let has_no_spare = !new.app.every_agent && n_active <= new.app.upgrade_bounds().healthy_min;
        // An old instance that fails its checks adds no healthy capacity, so it could stop first.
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
        n_volume_sets: usize,
    ) -> PendingTasks<'a> {
        let service = self.service;
        let default_roles = self.context.default_roles;
        let region = self.context.region;
        // Placement constraints take account of the existing instances that already have the new configuration.
        // `beside_instances` lets its caller leave out instances that will stop, but this simulation counts them all.
        let all_stay = |_: &Instance| true;
        let mut shape = shape::beside_instances(self.catalog, new, default_roles, region, all_stay);
        if let Some(volumes) = &mut shape.volumes {
            // Sets are created only until the app has one for each wanted instance.
            volumes.n_new = self.n_wanted.saturating_sub(n_volume_sets);
            volumes.idle = self.reusable_volumes();
        }
        if new.app.every_agent {
            // The slots are the agents that still need an instance with the new configuration.
            let stays = |instance: &Instance| instance.runs_config_of(new);
            shape.slots = Some(shape::slots(service, &service.target_agents, stays));
        }
        shape::pending_tasks(&service.id, shape, count)
    }

    /// The app's volume sets that no kept instance uses.
    fn reusable_volumes(&self) -> Vec<IdleVolume> {
        let used: BTreeSet<&str> = self
            .kept
            .iter()
            .map(|it| instance_id_of_task(it.id()))
            .collect();
        owned_volume_sets(self.service)
            .filter(|it| !used.contains(it.instance.as_str()))
            .map(shape::idle_volume)
            .collect()
    }
}

fn owned_volume_sets(service: &Service) -> impl Iterator<Item = &VolumeSet> {
    let sets = service.volumes.values().map(|it| &**it);
    sets.filter(move |it| service.owns_volumes(it))
}

/// The task of a `beforeDeploy` that is due.
fn before_deploy_task<'a>(
    catalog: &'a Catalog,
    definition: &'a Definition,
    context: PlacementContext<'a>,
) -> Option<PendingTasks<'a>> {
    let app = &definition.app;
    let demand = task_demand(catalog, definition, context.default_roles)?;
    let needs = Requirements::new(demand, std::iter::empty(), context.region);
    Some(shape::pending_tasks(&app.id, Shape::for_run(needs), 1))
}
