//! A set of keys with start times, which gives the age of the oldest.

use std::collections::{BTreeMap, BTreeSet};

use regency_types::{ClusterTime, DurationMs};

/// Keys, ordered by the time at which they began.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Ages<K> {
    since: BTreeMap<K, ClusterTime>,
    oldest: BTreeSet<(ClusterTime, K)>,
}

impl<K> Default for Ages<K> {
    fn default() -> Self {
        Self {
            since: BTreeMap::new(),
            oldest: BTreeSet::new(),
        }
    }
}

impl<K: Ord + Clone> Ages<K> {
    /// Sets the start time of a key, replacing an earlier one.
    pub(crate) fn insert(&mut self, key: &K, at: ClusterTime) {
        self.remove(key);
        self.since.insert(key.clone(), at);
        self.oldest.insert((at, key.clone()));
    }

    pub(crate) fn remove(&mut self, key: &K) {
        if let Some((key, at)) = self.since.remove_entry(key) {
            self.oldest.remove(&(at, key));
        }
    }

    pub(crate) fn len(&self) -> u64 {
        self.since.len() as u64
    }

    /// The age of the oldest; zero where there is none.
    pub(crate) fn oldest_age(&self, now: ClusterTime) -> DurationMs {
        let oldest = self.oldest.first();
        oldest.map_or(DurationMs(0), |(at, _)| now.since(*at))
    }
}
