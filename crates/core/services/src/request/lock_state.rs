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
    /// The state of the lock of `deployment`, for the request that this draft holds.
    ///
    /// Suppose that the `beforeDeploy` of `/db` has failed, and `/web` waits for `/db`. A request that changes `/db`, or
    /// both apps, finds the lock `AtGate`. If it also changes `/cache`, whose instances the same deployment is still
    /// replacing, it needs `force`.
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
        let has_paused_app = deployment
            .changes
            .iter()
            .any(|change| self.is_paused_at_gate(&change.app));
        if !has_paused_app {
            return LockState::NeedsForce;
        }
        let is_in_request = |app: &PathId| self.apps.contains_key(app);
        let waits_for_paused_app_in_request = |app: &PathId| {
            waiting.get(app).is_some_and(|wait| {
                self.is_paused_at_gate(wait.awaited_app) && is_in_request(wait.awaited_app)
            })
        };
        let interrupts_rollout = unfinished.iter().any(|&app| {
            is_in_request(app)
                && !self.is_paused_at_gate(app)
                && !waits_for_paused_app_in_request(app)
        });
        if interrupts_rollout {
            return LockState::NeedsForce;
        }
        let leaves_unfinished_apps = unfinished.iter().any(|&app| !is_in_request(app));
        LockState::AtGate {
            has_other_apps: leaves_unfinished_apps
                || is_awaited_by_earlier_deployment(catalog, deployment),
        }
    }

    /// Whether an app waits for a user's decision or for its dependencies. For a request with `force`, a gate that
    /// is still in progress counts too, such as a running `beforeDeploy`.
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

/// Whether `deployment` took apps over from a running deployment, which therefore waits for it.
fn is_awaited_by_earlier_deployment(catalog: &Catalog, deployment: &Deployment) -> bool {
    catalog
        .running_deployments()
        .flat_map(Deployment::successors)
        .any(|id| *id == deployment.id)
}

/// Whether a change still needs its lock. Two kinds of unfinished apps do not:
///
/// - One that lacks only the default minimum uptime. Marathon has no such wait, so its clients send their next request
///   as soon as the tasks run.
/// - One whose instances differ from its definition in a restored backup. Its rollout stops until a user's request
///   settles which is right.
fn needs_lock(catalog: &Catalog, change: &AppChange) -> bool {
    let is_exempt = |service: &Service| {
        service.lacks_only_default_uptime() || service.backup_contradiction().is_some()
    };
    !change.is_done(catalog) && !catalog.service(&change.app).is_some_and(is_exempt)
}
