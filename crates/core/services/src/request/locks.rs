//! The effect of a request on running deployments of the same apps: it is refused, supersedes them, or takes the apps
//! over.
//!
//! A running deployment locks its apps. When the leader plans a request that changes a locked app, it chooses a
//! `LockAction` for that deployment, from the state of the lock and from whether the request has `force`.
//!
//! To *supersede* the deployment ends it as failed. To *take an app over* leaves it running as a *predecessor*, which
//! waits for the result of the new deployment, its *successor*. The successor may inherit the app's *rollback target*
//! (`AppChange::before`), the version to which a rollback returns.
//!
//! A *gate* is a step that a new version passes before it replaces the old one: its dependencies, its `beforeDeploy`
//! command or its canary.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_api::short_id;

use super::Draft;
use super::lock_state::LockState;
use crate::{AppChange, Catalog, Deployment, Error, Version};

/// What a request does about a running deployment that locks one of its apps.
enum LockAction {
    /// Fails the request.
    Refuse,
    /// Leaves the deployment running, and takes over the apps that the request changes.
    TakeOver,
    /// Ends the deployment. If `deployments_that_survive_force` spares it, the apps are taken over instead.
    SupersedeUnlessSpared,
}

impl<'a> Draft<'a> {
    /// Supersedes the deployments that lock the request's apps, takes the apps over, or fails with `Error::Locked`.
    pub(super) fn take_locks(&mut self) -> Result<(), Error> {
        let reason = format!(
            "superseded by deployment {}",
            short_id::deployment(&self.deployment.id)
        );
        let spared_ids = self.deployments_that_survive_force();
        let mut blocking_ids = Vec::new();
        let mut predecessors = Vec::new();
        for deployment in self.locking_deployments() {
            match self.action_on_lock(deployment) {
                LockAction::Refuse => blocking_ids.push(deployment.id.clone()),
                LockAction::TakeOver => predecessors.push(Deployment::clone(deployment)),
                LockAction::SupersedeUnlessSpared if spared_ids.contains(&deployment.id) => {
                    // The apps are only taken over, but overriding the lock needs the same rights as superseding.
                    self.authorize_ending(deployment)?;
                    predecessors.push(Deployment::clone(deployment));
                }
                LockAction::SupersedeUnlessSpared => {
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

    /// Chooses the action from the state of one deployment's lock.
    fn action_on_lock(&self, deployment: &Deployment) -> LockAction {
        let is_auto_rollback = self.auto_rollback_reason.is_some();
        match self.lock_of(deployment) {
            // With `force`, these two states are treated alike. The next two arms are for requests without `force`.
            LockState::NeedsForce | LockState::NoLongerNeeded if self.context.force => {
                LockAction::SupersedeUnlessSpared
            }
            LockState::NeedsForce => LockAction::Refuse,
            LockState::NoLongerNeeded => LockAction::TakeOver,
            // A deployment with other apps keeps running, even with `force`. Otherwise those apps would start without
            // waiting for the app at the gate. An automatic rollback is the exception, because its purpose is to end
            // the failed deployment and undo it.
            LockState::AtGate { has_other_apps } if has_other_apps && !is_auto_rollback => {
                LockAction::TakeOver
            }
            LockState::AtGate { .. } => LockAction::SupersedeUnlessSpared,
        }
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
                change.before = inherited_target(self.catalog, earlier).or(change.before);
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
