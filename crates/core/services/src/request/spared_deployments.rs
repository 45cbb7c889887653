//! The running deployments that a request with `force` does not end, although it changes their apps.
//!
//! Suppose that a file defines `db` and `web`, and `web` waits for `db`, which fails to start. The user corrects `db`
//! and applies the file again with `force`. That request names `web` without changing it, so if the first deployment
//! ended, `web` would start without waiting for `db`. The first deployment therefore keeps running, and the new one,
//! its *successor*, only takes `db` over.

use std::collections::BTreeSet;

use super::Draft;
use crate::{Catalog, Deployment, PathId};

impl Draft<'_> {
    /// The ids of the spared deployments. Their successors are included, since a deployment fails with its successor.
    pub(super) fn deployments_that_survive_force(&self) -> BTreeSet<String> {
        // A rollback is meant to end the deployment that it undoes.
        if !self.context.force || self.is_rollback || self.auto_rollback_reason.is_some() {
            return BTreeSet::new();
        }
        let spared = self
            .catalog
            .running_deployments()
            // Deployments stored by earlier releases of Regency are left out. They deploy their apps in fixed batches,
            // so an app may be waiting there for one that it does not depend on.
            .filter(|it| it.apps_await_only_own_dependencies)
            .filter(|it| self.names_app_waiting_in(it) || self.corrects_again(it));
        ids_with_successors(self.catalog, spared.collect())
    }

    /// True for the first correction of `db`, while `web` waits.
    fn names_app_waiting_in(&self, deployment: &Deployment) -> bool {
        let mut waiting = deployment.waiting_apps(self.catalog).into_keys();
        waiting.any(|app| self.names_without_changing(app))
    }

    /// True for a second correction of `db`, when `web` no longer waits, but may still be starting.
    fn corrects_again(&self, deployment: &Deployment) -> bool {
        let was_corrected = deployment.successors().next().is_some();
        let mut still_locked = deployment.own_changes();
        was_corrected && still_locked.any(|change| self.names_without_changing(&change.app))
    }

    fn names_without_changing(&self, app: &PathId) -> bool {
        self.deployment.scope.contains(app) && !self.apps.contains_key(app)
    }
}

/// The ids of these deployments, of their successors, of the successors of those, and so on.
fn ids_with_successors<'a>(
    catalog: &'a Catalog,
    mut unvisited: Vec<&'a Deployment>,
) -> BTreeSet<String> {
    let mut ids = BTreeSet::new();
    while let Some(deployment) = unvisited.pop() {
        if ids.insert(deployment.id.clone()) {
            let successors = deployment.successors();
            unvisited.extend(successors.filter_map(|id| Some(&**catalog.deployments.get(id)?)));
        }
    }
    ids
}
