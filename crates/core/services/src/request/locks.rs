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

use regency_api::short_id;

use super::Draft;
use super::lock_state::LockState;
use crate::{AppChange, Catalog, Deployment, Error, PathId, Version};

/// What a request does about a running deployment that locks one of its apps.
enum LockAction {
    /// Fails the request.
    Refuse,
    /// Leaves the deployment running, and takes over the apps that the request changes.
    TakeOver,
    /// Ends the deployment. If `deployments_that_survive_force` spares it, the apps are taken over instead.
    SupersedeUnlessSpared,
}

impl Draft<'_> {
    /// Supersedes the deployments that lock the request's apps, takes the apps over, or fails with `Error::Locked`.
    pub(super) fn take_locks(&mut self) -> Result<(), Error> {
        let catalog = self.catalog;
        // A request that cancels or rolls back a deployment has already abandoned it, so that lock is ignored.
        let ids: BTreeSet<&String> = self
            .apps
            .keys()
            .filter_map(|id| catalog.services.get(id)?.deployment.as_ref())
            .filter(|id| !self.abandoned_deployments.contains_key(id.as_str()))
            .collect();
        let running = ids.into_iter().filter_map(|id| catalog.deployments.get(id));
        let reason = format!(
            "superseded by deployment {}",
            short_id::deployment(&self.deployment.id)
        );
        let spared_ids = self.deployments_that_survive_force();
        let mut blocking_ids = Vec::new();
        let mut predecessors = Vec::new();
        for deployment in running {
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

    /// Chooses the action from the state of one deployment's lock. Whether the deployment is spared also depends on its
    /// predecessors, so `take_locks` determines that once for all deployments.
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

    /// The ids of the deployments that `force` must not end.
    ///
    /// Suppose that a file defines `db` and `web`, and `web` waits for `db`, which fails to start. The user corrects
    /// `db` and applies the file again with `force`. That request names `web` without changing it, so if the first
    /// deployment ended, `web` would start without waiting for `db`.
    ///
    /// The successors of such a deployment are included, since it would fail with them.
    fn deployments_that_survive_force(&self) -> BTreeSet<String> {
        let catalog = self.catalog;
        let mut ids = BTreeSet::new();
        // Only a forced change spares deployments. A rollback is meant to end the deployment that it undoes.
        if !self.context.force || self.is_rollback || self.auto_rollback_reason.is_some() {
            return ids;
        }
        // True for `web` in the example. `scope` has all apps that the request names, `apps` only those that it
        // changes.
        let is_named_unchanged =
            |app: &PathId| self.deployment.scope.contains(app) && !self.apps.contains_key(app);
        let has_waiting_app = |deployment: &Deployment| {
            deployment
                .waiting_apps(catalog)
                .into_keys()
                .any(is_named_unchanged)
        };
        // Once the corrected `db` serves, `web` no longer waits, but may still be starting. A second correction of `db`
        // must not fail the first deployment either. That deployment is recognized by two facts: it has a successor,
        // because the first correction took `db` over, and it still locks `web`.
        let was_corrected = |deployment: &Deployment| {
            let has_successor = deployment.successors().next().is_some();
            let mut still_locked = deployment.own_changes();
            has_successor && still_locked.any(|change| is_named_unchanged(&change.app))
        };
        let mut unvisited: Vec<&Deployment> = catalog
            .running_deployments()
            // Deployments stored by earlier releases of Regency are left out. They deploy their apps in fixed batches,
            // so an app may be waiting there for one that it does not depend on.
            .filter(|it| it.apps_await_only_own_dependencies)
            .filter(|it| has_waiting_app(it) || was_corrected(it))
            .collect();
        // Collect these deployments, their successors, the successors of those, and so on.
        while let Some(deployment) = unvisited.pop() {
            if ids.insert(deployment.id.clone()) {
                let successors = deployment.successors();
                unvisited.extend(successors.filter_map(|id| Some(&**catalog.deployments.get(id)?)));
            }
        }
        ids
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
