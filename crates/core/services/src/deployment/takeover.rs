//! The takeover of a running deployment's apps by a later deployment, its *successor*.
//!
//! A running deployment locks its apps. If it only waits for a minimum uptime or for a user's decision, a later request
//! may change such an app anyway. The earlier deployment then waits for its successor, and fails if the successor
//! fails.

use super::{AppChange, Deployment};
use crate::Catalog;

impl Deployment {
    /// The changes of the apps that it still locks: no successor took them over, and it has not unlocked them as done.
    pub fn own_changes(&self) -> impl Iterator<Item = &AppChange> {
        self.changes
            .iter()
            .filter(|it| it.successor.is_none() && !self.has_released_apps)
    }

    /// The ids of the deployments that took some of its apps over, once for each app.
    pub(crate) fn successors(&self) -> impl Iterator<Item = &String> {
        self.changes.iter().filter_map(|it| it.successor.as_ref())
    }

    /// Whether it has no apps left, and waits only for the deployments that took some over.
    #[must_use]
    pub fn is_handed_over(&self) -> bool {
        !self.changes.is_empty() && self.own_changes().next().is_none()
    }

    /// The id of a deployment that has its apps now, if it has handed them over.
    pub(crate) fn last_successor<'a>(&'a self, catalog: &'a Catalog) -> Option<&'a String> {
        let next = |deployment: &'a Self| {
            let successor = deployment.successors().next()?;
            deployment.is_handed_over().then_some(successor)
        };
        // That successor may have handed them over in turn, so the chain is followed to its end.
        std::iter::successors(next(self), |id| next(catalog.deployments.get(*id)?)).last()
    }

    /// Whether it can unlock its remaining apps: they are done, while others were taken over by a successor.
    pub(crate) fn can_release_apps(&self, catalog: &Catalog) -> bool {
        self.successors().next().is_some()
            && !self.is_handed_over()
            && self.own_changes().all(|it| it.is_done(catalog))
    }

    /// The failure of a successor, which is its own too.
    pub(crate) fn failure_of_successor(&self, catalog: &Catalog) -> Option<String> {
        self.successors()
            .find_map(|id| catalog.deployments.get(id)?.end.as_ref()?.failure.clone())
    }
}
