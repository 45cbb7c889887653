//! The engine's work list: keys that are due now, and timers that make others due later.

use std::collections::{BTreeMap, BTreeSet};

/// A work list of keys `K`, such as runs, with at most one timer each on a clock `T`.
#[derive(Debug)]
pub(super) struct Agenda<K, T> {
    /// The keys that the engine's next round looks at. A key stays until a round finds nothing to do
    /// for it, so work whose writes were not committed is done again.
    pub(super) due: BTreeSet<K>,
    /// The timer of each postponed key.
    times: BTreeMap<K, T>,
    /// The same timers, the earliest first.
    by_time: BTreeSet<(T, K)>,
}

impl<K, T> Default for Agenda<K, T> {
    fn default() -> Self {
        Self {
            due: BTreeSet::new(),
            times: BTreeMap::new(),
            by_time: BTreeSet::new(),
        }
    }
}

impl<K: Ord + Clone, T: Ord + Copy> Agenda<K, T> {
    /// Takes a key out of `due` until `time`, replacing its timer. With `None`, the key leaves the
    /// agenda.
    pub(super) fn postpone(&mut self, key: &K, time: Option<T>) {
        self.due.remove(key);
        if let Some(old_time) = self.times.remove(key) {
            self.by_time.remove(&(old_time, key.clone()));
        }
        if let Some(time) = time {
            self.times.insert(key.clone(), time);
            self.by_time.insert((time, key.clone()));
        }
    }

    pub(super) fn remove(&mut self, key: &K) {
        self.postpone(key, None);
    }

    /// Makes the keys due whose time has come.
    pub(super) fn fire_timers(&mut self, now: T) {
        while self.by_time.first().is_some_and(|(time, _)| *time <= now)
            && let Some((_, key)) = self.by_time.pop_first()
        {
            self.times.remove(&key);
            self.due.insert(key);
        }
    }

    /// The due key that follows `after` in the order of keys; the first one if `after` is `None`.
    pub(super) fn next_due(&self, after: Option<&K>) -> Option<K> {
        use std::ops::Bound::{Excluded, Unbounded};
        self.due
            .range((after.map_or(Unbounded, Excluded), Unbounded))
            .next()
            .cloned()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.due.is_empty() && self.times.is_empty()
    }
}

/// The earlier of two times, of which either may be absent.
pub(super) fn earliest<T: Ord>(first: Option<T>, second: Option<T>) -> Option<T> {
    match (first, second) {
        (Some(first), Some(second)) => Some(first.min(second)),
        (first, second) => first.or(second),
    }
}
