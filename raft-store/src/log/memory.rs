//! The in-memory state of the log: vote, positions, and the cache of recent entries.

use std::collections::VecDeque;

use regency_log_engine::Position;

use crate::types::{Entry, EntryPayload, LogId, Vote};

/// Memory that the cache counts for each entry in addition to its payload.
pub(super) const ENTRY_OVERHEAD_BYTES: usize = 128;

/// The in-memory state of the log. `cache` holds the entries from `cached_from` to the last one.
pub(super) struct MemoryLog {
    /// The last entry that was removed from the front of the log.
    pub(super) purged: Option<LogId>,
    pub(super) last: Option<LogId>,
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    /// `committed`, until it is passed to the writer thread.
    pub(super) unsaved_commit: Option<Position>,
    pub(super) cache: VecDeque<Entry>,
    pub(super) cached_from: u64,
    pub(super) cached_bytes: usize,
    /// All entries below this index are durable.
    pub(super) durable_below: u64,
    /// A counter that changes when entries are removed, so that a disk reader can detect it.
    pub(super) removals: u64,
}

impl MemoryLog {
    pub(super) fn next_index(&self) -> u64 {
        self.last.map_or(0, |last| last.index + 1)
    }

    pub(super) fn first_index(&self) -> u64 {
        self.purged.map_or(0, |purged| purged.index + 1)
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.cached_bytes += cache_cost_bytes(&entry);
        self.last = Some(entry.log_id);
        self.cache.push_back(entry);
    }

    fn pop_front(&mut self) {
        if let Some(entry) = self.cache.pop_front() {
            self.cached_bytes -= cache_cost_bytes(&entry);
            self.cached_from += 1;
        }
    }

    /// Removes the entries after `last`, or all entries if it is `None`.
    pub(super) fn truncate_after(&mut self, last: Option<LogId>) {
        let from = last.map_or(0, |last| last.index + 1);
        while self
            .cache
            .back()
            .is_some_and(|entry| entry.log_id.index >= from)
        {
            if let Some(entry) = self.cache.pop_back() {
                self.cached_bytes -= cache_cost_bytes(&entry);
            }
        }
        self.cached_from = self.cached_from.min(from);
        self.last = last;
        self.durable_below = self.durable_below.min(from);
        self.removals += 1;
    }

    /// Removes the entries up to and including `upto`.
    pub(super) fn purge_upto(&mut self, upto: LogId) {
        while self.cached_from <= upto.index && !self.cache.is_empty() {
            self.pop_front();
        }
        self.purged = Some(upto);
        // A snapshot from the leader may reach beyond the end of this log.
        if self.last.is_none_or(|last| last.index < upto.index) {
            self.last = Some(upto);
        }
        if self.cache.is_empty() {
            self.cached_from = self.cached_from.max(upto.index + 1);
        }
        self.durable_below = self.durable_below.max(upto.index + 1);
        self.removals += 1;
    }

    /// Evicts the oldest durable entries until the cache fits `bytes_max`.
    pub(super) fn shrink(&mut self, bytes_max: usize) {
        while self.cached_bytes > bytes_max && self.cached_from < self.durable_below {
            self.pop_front();
        }
    }
}

/// Returns the bytes that an entry counts towards the cache's limit.
fn cache_cost_bytes(entry: &Entry) -> usize {
    ENTRY_OVERHEAD_BYTES + payload_bytes(entry)
}

pub(super) fn payload_bytes(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(proposal) => proposal.bytes.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}
