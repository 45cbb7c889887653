//! A cache of the cluster's statistics, updated with each applied entry and read by scrapes and other consumers.

mod text;

pub(super) use self::text::{RESOURCE, RESOURCE_NAMES, RESOURCES};
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use metrics::counter;
use regency_state::State;
use regency_stats::ClusterStats;
use regency_types::{DurationMs, TaskState, WallTime};

pub(crate) use text::METRICS;
use text::{OFFERS_ENDED, STATE, TASKS_ENDED};

/// The cluster's statistics as of the newest entry that was followed.
#[derive(Debug)]
pub(crate) struct StatsCache {
    stats: Mutex<ClusterStats>,
    resources_excluded_from_shares: BTreeSet<String>,
    process_start: WallTime,
}

impl StatsCache {
    pub(crate) fn new(
        state: &State,
        resources_excluded_from_shares: BTreeSet<String>,
        process_start: WallTime,
    ) -> Self {
        Self {
            stats: Mutex::new(ClusterStats::from_state(state)),
            resources_excluded_from_shares,
            process_start,
        }
    }

    pub(crate) fn get(&self) -> MutexGuard<'_, ClusterStats> {
        self.stats.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Updates the statistics with the state after the next entry.
    pub(crate) fn follow(&self, state: &State) {
        let ends = self.get().follow(state);
        if state.wall() < self.process_start {
            // An entry that is replayed at start-up is not counted.
            return;
        }
        for (task_state, n) in ends.tasks {
            counter!(TASKS_ENDED, STATE => task_state_label(task_state)).increment(n);
        }
        for (end, n) in ends.offers {
            counter!(OFFERS_ENDED, "end" => end.name()).increment(n);
        }
    }

    /// The gauges in Prometheus' text format, `age` after the newest entry.
    pub(crate) fn text(&self, age: Duration) -> String {
        let stats = self.get();
        let age = DurationMs(u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        text::text(
            &stats,
            &self.resources_excluded_from_shares,
            stats.now() + age,
        )
    }
}

/// A task state as a label value: `running` for `TASK_RUNNING`.
fn task_state_label(state: TaskState) -> String {
    state.name().trim_start_matches("TASK_").to_lowercase()
}
