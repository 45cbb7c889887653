//! The steps of a deployment, which make an app start after its dependencies.
//!
//! A deployment has one `AppChange` for each app. The `successor` of a change is a later deployment that took its app
//! over.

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
        // Once its own apps are done, a deployment unlocks them, and waits only for those that were taken over.
        let mut awaited = self
            .changes
            .iter()
            .filter(|it| it.successor.is_some() || !self.has_released_apps);
        let open = awaited.find(|change| !change.is_done(catalog));
        open.map(|change| change.step)
    }

    /// The apps whose turn has not come, each with its change and an app that it waits for.
    pub(crate) fn waiting_apps<'a>(
        &'a self,
        catalog: &'a Catalog,
    ) -> BTreeMap<&'a PathId, DependencyWait<'a>> {
        let before_last_step = self
            .changes
            .iter()
            .filter(|it| it.step + 1 < self.n_steps());
        let mut unfinished = before_last_step
            .filter(|change| self.holds_up_later_steps(change, catalog))
            .peekable();
        let Some(first) = unfinished.peek().copied() else {
            return BTreeMap::new();
        };
        let later = || self.own_changes().filter(|it| it.step > first.step);
        // Deployments from older feature levels lack this flag, and proceed strictly step by step. So does any
        // deployment while its first unfinished change is a deletion.
        let is_step_by_step =
            !self.apps_await_only_own_dependencies || first.action == Action::Stop;
        if !is_step_by_step {
            let unfinished: BTreeSet<&PathId> = unfinished.map(|it| &it.app).collect();
            let search = DependencyGraph::from_catalog(catalog)
                .find_dependencies(later().map(|it| &it.app), |app| unfinished.contains(app));
            // The search fails only on a cycle, which takes damaged documents. The steps then still give an order.
            if let Ok(unfinished_dependency_of) = search {
                return waits_by_app(later(), |app| unfinished_dependency_of[app]);
            }
        }
        // Step by step: all apps of later steps wait for the first unfinished one.
        waits_by_app(later(), |_| Some(&first.app))
    }

    fn holds_up_later_steps(&self, change: &AppChange, catalog: &Catalog) -> bool {
        if change.successor.is_none() {
            return !change.is_done(catalog);
        }
        // An app that was taken over matters only as a dependency, which a deleted app cannot be.
        if !self.apps_await_only_own_dependencies || change.action == Action::Stop {
            return false;
        }
        // Dependents need only this app's instances, even if the successor is still busy with other apps.
        let has_successor_ended = change.is_done(catalog);
        !has_successor_ended && !change.has_reached_goal(catalog)
    }

    /// The time that deadlines do not count: the sum, over the steps, of the longest delay of an app in that step. An
    /// app's delay is its shutdown delays plus what `pause` returns for it.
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
