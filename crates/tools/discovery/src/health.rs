//! The age of the list, and the failures that explain it.
//!
//! The *list* is this process's copy of the endpoints that the masters publish. Each line of a master's stream
//! *confirms* it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

#[derive(Debug)]
pub(crate) struct Health {
    stale_after: Duration,
    /// The time of the last line from a master, or else of the start.
    confirmed_at: Instant,
    /// The sender of the last line.
    pub(crate) confirmed_by: Option<String>,
    /// The last failure of each master since `confirmed_at`.
    failures: BTreeMap<String, String>,
    /// The reason why the list on disk is unusable or outdated.
    pub(crate) store_problem: Option<String>,
}

impl Health {
    pub(crate) fn new(stale_after: Duration, now: Instant) -> Self {
        Self {
            stale_after,
            confirmed_at: now,
            confirmed_by: None,
            failures: BTreeMap::new(),
            store_problem: None,
        }
    }

    pub(crate) fn confirm(&mut self, master: &str, now: Instant) {
        self.confirmed_at = now;
        self.confirmed_by = Some(master.to_owned());
        self.failures.clear();
    }

    /// Returns whether `failure` differs from the last failure of this master.
    pub(crate) fn record_failure(&mut self, master: &str, failure: &str) -> bool {
        let previous = self.failures.insert(master.to_owned(), failure.to_owned());
        previous.as_deref() != Some(failure)
    }

    pub(crate) fn failures(&self) -> Vec<String> {
        self.failures
            .iter()
            .map(|(master, failure)| format!("master {master}: {failure}"))
            .collect()
    }

    pub(crate) fn time_since_confirmation(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.confirmed_at)
    }

    /// The reason why the list is stale, if it is. Time alone does not change the text.
    pub(crate) fn stale_reason(&self, now: Instant) -> Option<String> {
        if self.time_since_confirmation(now) <= self.stale_after {
            return None;
        }
        let mut parts = vec![format!(
            "no list from a master for over {}",
            humantime::format_duration(self.stale_after)
        )];
        parts.extend(self.failures());
        Some(parts.join("; "))
    }
}
