//! The steps of a deployment: which step is current, which apps must wait, and how much delay is planned.
//!
//! A deployment has one `AppChange` for each app, and each change belongs to a numbered step. Deletions
//! (`Action::Stop`) come first. After them, each app is in a later step than its dependencies. The service engine makes
//! apps wait in one of two ways:
//!
//! - *By dependency*: an app waits only for its own unfinished dependencies.
//! - *Step by step*: an app waits for all apps of earlier steps. Older masters know only this way, so deployments from
//!   before the cluster's upgrade use it. They lack the flag `apps_await_only_own_dependencies`.
//!
//! A later deployment can *take over* an app by changing it again. That deployment is then the `successor` of the
//! earlier change, which counts as done when the successor has ended. The other changes are the deployment's *own*.

use std::collections::{BTreeMap, BTreeSet};

use regency_types::DurationMs;

use super::{Action, AppChange, Deployment};
use crate::dependencies::DependencyGraph;
use crate::{Catalog, Definition, PathId};

/// The wait of one app for an earlier step of its deployment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DependencyWait<'a> {
    /// The change of the waiting app.
    pub(crate) change: &'a AppChange,
    pub(crate) awaited_app: &'a PathId,
}

/// The waits of those `changes` for whose app `awaited_by` returns another app.
fn waits_by_app<'a>(
    changes: impl Iterator<Item = &'a AppChange>,
    awaited_by: impl Fn(&PathId) -> Option<&'a PathId>,
) -> BTreeMap<&'a PathId, DependencyWait<'a>> {
    changes
        .filter_map(|change| {
            let wait = DependencyWait {
                change,
                awaited_app: awaited_by(&change.app)?,
            };
            Some((&change.app, wait))
        })
        .collect()
}

impl Deployment {
    /// Returns the number of steps.
    #[must_use]
    pub fn n_steps(&self) -> usize {
        self.changes.last().map_or(0, |change| change.step + 1)
    }

    /// The first step with an app that is not yet as it should be, from 0; `None` if all are.
    #[must_use]
    pub fn current_step(&self, catalog: &Catalog) -> Option<usize> {
        // A deployment always waits for the changes that were taken over. It waits for its own changes only until it
        // has released (unlocked) their apps, which it does once all of them are done.
        let awaits_own_changes = !self.has_released_apps;
        let mut awaited = self
            .changes
            .iter()
            .filter(|it| it.successor.is_some() || awaits_own_changes);
        let open = awaited.find(|change| !change.is_done(catalog));
        open.map(|change| change.step)
    }

    /// The apps whose turn has not come, each with its change and an app that it waits for.
    pub(crate) fn waiting_apps<'a>(
        &'a self,
        catalog: &'a Catalog,
    ) -> BTreeMap<&'a PathId, DependencyWait<'a>> {
        // No app can wait for a change of the last step, so those changes need not be checked.
        let before_last_step = self
            .changes
            .iter()
            .filter(|it| it.step + 1 < self.n_steps());
        let mut unfinished = before_last_step
            .filter(|change| self.holds_up_later_steps(change, catalog))
            .peekable();
        let Some(first_unfinished) = unfinished.peek().copied() else {
            return BTreeMap::new();
        };
        let later_changes = || {
            self.own_changes()
                .filter(|it| it.step > first_unfinished.step)
        };
        // A deleted app is no longer in the dependency graph, so a deletion can only be awaited step by step.
        let waits_by_dependency =
            self.apps_await_only_own_dependencies && first_unfinished.action != Action::Stop;
        if waits_by_dependency {
            let unfinished: BTreeSet<&PathId> = unfinished.map(|it| &it.app).collect();
            let search = DependencyGraph::from_catalog(catalog)
                .find_dependencies(later_changes().map(|it| &it.app), |app| {
                    unfinished.contains(app)
                });
            // The search fails only on a cycle, which takes damaged documents. The steps then still give an order.
            if let Ok(unfinished_dependency_of) = search {
                return waits_by_app(later_changes(), |app| unfinished_dependency_of[app]);
            }
        }
        // Step by step: all apps of later steps wait for the first unfinished one.
        waits_by_app(later_changes(), |_| Some(&first_unfinished.app))
    }

    /// Whether apps of later steps may still have to wait for this change.
    fn holds_up_later_steps(&self, change: &AppChange, catalog: &Catalog) -> bool {
        if change.successor.is_none() {
            return !change.is_done(catalog);
        }
        // The app was taken over, so only the apps that depend on it still wait for it. That requires a deployment that
        // waits by dependency, and an app that is not deleted.
        let can_be_awaited_as_dependency =
            self.apps_await_only_own_dependencies && change.action != Action::Stop;
        if !can_be_awaited_as_dependency {
            return false;
        }
        // For a change that was taken over, `is_done` reports the end of the whole successor. The wait is over sooner
        // if this app's instances already match its definition, since that is all that its dependents need.
        let has_successor_ended = change.is_done(catalog);
        !has_successor_ended && !change.has_reached_goal(catalog)
    }

    /// The time that deadlines do not count: the sum, over the steps, of the longest delay of an app in that step. An
    /// app's delay is its shutdown delays plus `pause`, with which the caller can add an intended wait, such as the
    /// time until a canary is promoted.
    pub(crate) fn planned_delays(
        &self,
        catalog: &Catalog,
        pause: impl Fn(&Definition) -> DurationMs,
    ) -> DurationMs {
        let mut by_step = BTreeMap::new();
        for change in self.own_changes() {
            let definition = catalog.definition(&change.app);
            let delay = definition.map_or(0, |it| it.app.total_shutdown_delay().0 + pause(it).0);
            let longest = by_step.entry(change.step).or_default();
            *longest = delay.max(*longest);
        }
        DurationMs(by_step.values().sum())
    }
}
