//! The state of a running deployment's lock on its apps, which decides whether a request to change them needs `force`.
//!
//! A *gate* is a step that a new version passes before it replaces the old one: its dependencies, its `beforeDeploy`
//! command or its canary.

use super::Draft;
use crate::{AppChange, Catalog, Deployment, PathId, Service};

/// What a running deployment means for a request that changes some of its apps.
pub(super) enum LockState {
    /// The request needs `force`.
    NeedsForce,
    /// None of its apps needs the lock any more (see `needs_lock`). Without `force`, the request takes them over.
    NoLongerNeeded,
    /// It is paused at a failed `beforeDeploy` or at a canary. Only a further request ends that, so it needs no `force`.
    AtGate {
        /// Whether it has unfinished apps that the request leaves alone, or an earlier deployment waits for it.
        has_other_apps: bool,
    },
}

impl Draft<'_> {
    /// The lock is `AtGate` if one app of the deployment is paused at a gate, and each unfinished app that the request
    /// changes is either paused too, or waits for a paused one that the request changes as well.
    pub(super) fn lock_of(&self, deployment: &Deployment) -> LockState {
        let catalog = self.catalog;
        let unfinished: Vec<&PathId> = deployment
            .own_changes()
            .filter(|change| needs_lock(catalog, change))
            .map(|change| &change.app)
            .collect();
        if unfinished.is_empty() {
            return LockState::NoLongerNeeded;
        }
        let waiting = deployment.waiting_apps(catalog);
        let is_changed = |app: &PathId| self.apps.contains_key(app);
        let waits_for_changed_gate = |app: &PathId| {
            waiting.get(app).is_some_and(|wait| {
                self.is_paused_at_gate(wait.awaited_app) && is_changed(wait.awaited_app)
            })
        };
        let may_change = |app: &&PathId| self.is_paused_at_gate(app) || waits_for_changed_gate(app);
        let has_predecessor = || {
            catalog
                .running_deployments()
                .flat_map(Deployment::successors)
                .any(|id| *id == deployment.id)
        };
        let has_gate = deployment
            .changes
            .iter()
            .any(|change| self.is_paused_at_gate(&change.app));
        let mut changed_apps = unfinished.iter().filter(|app| is_changed(app));
        let changes_only_paused_apps = has_gate && changed_apps.all(may_change);
        if !changes_only_paused_apps {
            return LockState::NeedsForce;
        }
        let leaves_unfinished_apps = unfinished.iter().any(|app| !is_changed(app));
        LockState::AtGate {
            has_other_apps: leaves_unfinished_apps || has_predecessor(),
        }
    }

    /// Whether an app waits for a user's decision or for its dependencies. With `force`, any gate counts.
    fn is_paused_at_gate(&self, app: &PathId) -> bool {
        let Some(definition) = self.catalog.definition(app) else {
            return false;
        };
        let progress = &definition.progress;
        progress.awaits_user_decision()
            || progress.awaits_dependencies_since.is_some()
            || (self.context.force && progress.is_at_gate())
    }
}

/// Whether a change still needs its lock. Two kinds of unfinished apps do not:
///
/// - One that lacks only the default minimum uptime. Marathon has no such wait, so its clients send their next request
///   as soon as the tasks run.
/// - One that is frozen because the agents contradict a restored backup. It waits for a request.
fn needs_lock(catalog: &Catalog, change: &AppChange) -> bool {
    let is_exempt = |service: &Service| {
        service.lacks_only_default_uptime() || service.backup_contradiction().is_some()
    };
    !change.is_done(catalog) && !catalog.service(&change.app).is_some_and(is_exempt)
}
