//! The steps of a deployment, as `/v2` shows them: deletions first, then each app after its dependencies.

use std::collections::BTreeMap;

use regency_types::DurationMs;

use super::Deployment;
use crate::{Catalog, Definition};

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
