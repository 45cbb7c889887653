//! The effect of a request on running deployments of the same apps: it is refused, supersedes them, or takes the apps
//! over.
//!
//! To *supersede* a deployment ends it as failed. To *take an app over* leaves it running as a *predecessor*, which
//! waits for the result of the new deployment, its *successor*.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_api::short_id;
use regency_types::WallTime;

use super::Draft;
use crate::rollout::Phase;
use crate::{Action, AppChange, Catalog, Deployment, Error, Service, Status, Version};

/// What a request does about a running deployment that has one of its apps.
enum LockAction {
    Refuse,
    TakeOver,
    Supersede,
}

impl<'a> Draft<'a> {
    /// Supersedes the deployments that lock the request's apps, takes the apps over, or fails with `Error::Locked`.
    pub(super) fn take_locks(&mut self) -> Result<(), Error> {
        let reason = format!(
            "superseded by deployment {}",
            short_id::deployment(&self.deployment.id)
        );
        let mut blocking_ids = Vec::new();
        let mut predecessors = Vec::new();
        for deployment in self.locking_deployments() {
            match self.action_on_lock(deployment)? {
                LockAction::Refuse => blocking_ids.push(deployment.id.clone()),
                LockAction::TakeOver => predecessors.push(Deployment::clone(deployment)),
                LockAction::Supersede => {
                    self.abandon_deployment(deployment, reason.clone())?;
                }
            }
        }
        if !blocking_ids.is_empty() {
            return Err(Error::Locked(blocking_ids));
        }
        self.take_over(predecessors);
        // Each changed deployment is one more write, and all must fit in one log entry.
        self.check_write_count()
    }

    /// The deployments that lock an app which the request changes, except one that it cancels or rolls back.
    fn locking_deployments(&self) -> Vec<&'a Deployment> {
        let catalog = self.catalog;
        let ids: BTreeSet<&String> = self
            .apps
            .keys()
            .filter_map(|id| catalog.services.get(id)?.deployment.as_ref())
            .filter(|id| !self.abandoned_deployments.contains_key(id.as_str()))
            .collect();
        let deployments = ids.into_iter().filter_map(|id| catalog.deployments.get(id));
        deployments.map(Arc::as_ref).collect()
    }

    fn action_on_lock(&self, deployment: &Deployment) -> Result<LockAction, Error> {
        let catalog = self.catalog;
        let is_named = |change: &&AppChange| self.apps.contains_key(&change.app);
        let service = |change: &AppChange| catalog.service(&change.app);
        let is_stalled = |change: &AppChange| {
            service(change).is_some_and(|it| is_stalled(catalog, it, self.context.wall))
        };
        let unfinished: Vec<_> = deployment
            .own_changes()
            .filter(|it| needs_lock(catalog, it))
            .collect();
        let has_stalled_app = deployment.changes.iter().any(is_stalled);
        if !self.context.force {
            if unfinished.is_empty() {
                return Ok(LockAction::TakeOver);
            }
            // A further request is the way out of a failure or a canary. It interrupts nothing that makes progress.
            if !has_stalled_app
                || unfinished
                    .iter()
                    .copied()
                    .filter(is_named)
                    .any(|it| !is_stalled(it))
            {
                return Ok(LockAction::Refuse);
            }
        }
        // Apps that wait, or that a rollback leaves alone, keep their deployment, by which commands follow them and their labels act.
        let is_at_gate =
            |change: &AppChange| service(change).is_some_and(|it| it.rollout.is_at_gate());
        let leaves_waiting_apps =
            (self.is_rollback || has_stalled_app || deployment.changes.iter().any(is_at_gate))
                && !unfinished.iter().all(is_named);
        let mut awaited = catalog
            .running_deployments()
            .flat_map(Deployment::successors);
        if !leaves_waiting_apps && !awaited.any(|id| *id == deployment.id) {
            // Apps that are done or were taken over lose nothing, and may belong to another team.
            self.authorize_ending(deployment.own_changes().filter(|it| !it.is_done(catalog)))?;
            return Ok(LockAction::Supersede);
        }
        if unfinished
            .iter()
            .copied()
            .filter(is_named)
            .any(|it| !is_stalled(it) && !is_at_gate(it))
        {
            self.authorize_ending(unfinished.iter().copied())?;
        }
        Ok(LockAction::TakeOver)
    }

    /// Links the predecessors' changes of the same apps to this deployment, which inherits their rollback targets.
    fn take_over(&mut self, mut predecessors: Vec<Deployment>) {
        let mut earlier_changes: BTreeMap<_, _> = predecessors
            .iter_mut()
            .flat_map(|it| &mut it.changes)
            .filter(|it| it.successor.is_none())
            .map(|it| (it.app.clone(), it))
            .collect();
        for change in &mut self.deployment.changes {
            let Some(earlier) = earlier_changes.remove(&change.app) else {
                continue;
            };
            if !earlier.is_done(self.catalog) {
                // The rollback of another app can bring a deleted one back, which then needs the version that last had its data.
                let newest = self.catalog.definition(&change.app);
                let removes_app_with_data = change.action == Action::Stop
                    && newest.is_some_and(|it| it.app.has_persistent_volumes());
                if !removes_app_with_data {
                    change.before = inherited_target(self.catalog, earlier).or(change.before);
                }
                change.is_takeover = true;
            }
            earlier.successor = Some(self.deployment.id.clone());
        }
        self.predecessors = predecessors;
    }
}

/// The rollback target to inherit: the version before an unfinished upgrade. `None` after a creation, since undoing
/// it would delete the app with its volumes. Also `None` after a mere scaling (equal `config`), since undoing it would
/// stop instances that have no fault.
fn inherited_target(catalog: &Catalog, earlier: &AppChange) -> Option<Version> {
    let service = catalog.services.get(&earlier.app)?;
    let target = service.version(earlier.before?)?;
    (target.config != service.definition()?.config).then_some(target.version)
}

/// Whether an app has failed or waits for a user's decision, or waits for a gate or for such an app.
fn is_stalled(catalog: &Catalog, service: &Service, wall: WallTime) -> bool {
    let awaited = |it: &&Service| catalog.service(catalog.awaited_app(&it.id)?);
    std::iter::successors(Some(service), awaited).any(|it| {
        let phase = it.rollout.phase();
        phase.awaits_decision()
            || matches!(phase, Phase::Waiting(wait) if wait.is_behind_gate)
            || it.status(wall) == Status::Failing
            || it
                .definition()
                .is_some_and(|it| it.app.unsupported_reason().is_some())
    })
}

/// Whether a change still needs its lock. Two kinds of unfinished apps do not:
///
/// - One that lacks only the default minimum uptime. Marathon has no such wait, so its clients send their next request
///   as soon as the tasks run.
/// - One whose instances contradict a restored backup. Its rollout stops until a request settles which is right.
fn needs_lock(catalog: &Catalog, change: &AppChange) -> bool {
    let is_exempt = |service: &Service| {
        service.lacks_only_default_uptime() || service.backup_contradiction().is_some()
    };
    !change.is_done(catalog) && !catalog.service(&change.app).is_some_and(is_exempt)
}
