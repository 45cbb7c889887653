//! The state of a running deployment's lock on its apps.
//!
//! When a request changes a locked app, the leader computes this state. The module `locks` then uses it to refuse the
//! request, to end the deployment, or to *take the app over*. After a takeover, the request's own deployment locks the
//! app, and the earlier deployment waits for its result.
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
    /// The deployment is paused at a gate (see `is_paused_at_gate`), and the request interrupts no rollout that is making
    /// progress. The request needs no `force`, because a further request is the way out of a failed `beforeDeploy` or a
    /// canary.
    AtGate {
        /// Whether ending the deployment would affect more than the request's apps, which is a reason to keep it
        /// running. That is so if it has unfinished apps that the request leaves alone, or if an earlier deployment
        /// waits for it and would fail with it.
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
        // `own_changes` has only the apps that the deployment still locks, and so none that were taken over.
        let unfinished: Vec<&PathId> = deployment
            .own_changes()
            .filter(|change| needs_lock(catalog, change))
            .map(|change| &change.app)
            .collect();
        if unfinished.is_empty() {
            return LockState::NoLongerNeeded;
        }
        // Here the apps that were taken over count too, because the deployment still waits for them.
        let has_paused_app = deployment
            .changes
            .iter()
            .any(|change| self.is_paused_at_gate(&change.app));
        if !has_paused_app {
            return LockState::NeedsForce;
        }

        // Without `force`, the request may change an unfinished app only if that app is blocked: it is paused itself,
        // or it waits for a paused app that the request changes too.
        let waiting = deployment.waiting_apps(catalog);
        let is_in_request = |app: &PathId| self.apps.contains_key(app);
        let waits_for_paused_app_in_request = |app: &PathId| {
            waiting.get(app).is_some_and(|wait| {
                self.is_paused_at_gate(wait.awaited_app) && is_in_request(wait.awaited_app)
            })
        };
        let is_blocked =
            |app: &PathId| self.is_paused_at_gate(app) || waits_for_paused_app_in_request(app);
        let interrupts_rollout = unfinished
            .iter()
            .any(|&app| is_in_request(app) && !is_blocked(app));
        if interrupts_rollout {
            return LockState::NeedsForce;
        }
        let leaves_unfinished_apps = unfinished.iter().any(|&app| !is_in_request(app));
        LockState::AtGate {
            has_other_apps: leaves_unfinished_apps
                || is_awaited_by_earlier_deployment(catalog, deployment),
        }
    }

    /// Whether an app waits for a user's decision or for its dependencies.
    ///
    /// For a request with `force`, a gate that is still in progress counts too, such as a running `beforeDeploy`. Such
    /// a request passes the lock in any state. But `AtGate` keeps the deployment running for its other apps, which
    /// could otherwise start without waiting for this one.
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
