//! The newest catalog of services, and the recent events for the clients of `/v2/events`.
//!
//! The *catalog* is the view of all apps and their instances that is derived from the replicated state. Each master
//! updates it after every log entry that it applies, and turns the differences into events.
//!
//! All event streams read from one shared history. A stream keeps only its position in that history, so no events are
//! queued for a client that stops reading.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use regency_raft_store::StateReader;
use regency_services::Catalog;
use regency_services::events::{self, StreamEvent};
use regency_state::State;
use tokio::sync::watch;

use crate::query::event_position::EventPosition;

/// The maximum number of events that a stream takes at a time.
const BATCH_MAX: usize = 256;
const FOLLOW_WAIT_MAX: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct ServiceFeed {
    kept_bytes_max: usize,
    /// Its receivers are woken by new events.
    log: watch::Sender<EventLog>,
    /// The newest catalog with its log index. Each entry wakes its receivers, unless the cluster does not use services.
    catalog: watch::Sender<(u64, Catalog)>,
    /// A catalog that a reader has advanced beyond `catalog`, until that catches up.
    ahead: Mutex<Option<(u64, Catalog)>>,
}

#[derive(Debug)]
struct EventLog {
    /// All events after this position are kept.
    complete_after: EventPosition,
    events: VecDeque<(EventPosition, Arc<StreamEvent>)>,
    bytes: usize,
}

impl EventLog {
    fn after(index: u64) -> Self {
        Self {
            complete_after: EventPosition::after_entry(index),
            events: VecDeque::new(),
            bytes: 0,
        }
    }
}

impl ServiceFeed {
    pub(super) fn new(kept_bytes_max: usize) -> Self {
        Self {
            kept_bytes_max,
            log: watch::Sender::new(EventLog::after(0)),
            catalog: watch::Sender::default(),
            ahead: Mutex::default(),
        }
    }

    /// Updates the catalog to `state`, the state after the log entry `index`, and records the resulting events. If
    /// entries were skipped, their events are unknown, so the history is cleared.
    ///
    /// `follows_previous` is true if the caller knows that no entry was skipped since the last call. False does not
    /// prove a gap: the first entry that the caller receives never has this mark. In that case the indexes are
    /// compared.
    pub(crate) fn follow(&self, index: u64, state: &State, follows_previous: bool) {
        let (last_index, before) = self.newest();
        let mut after = before.clone();
        after.advance(state);
        let cluster_uses_services = after.is_used();
        // The catalog is always stored. The closure's result only decides whether the receivers are woken.
        self.catalog.send_if_modified(|newest| {
            *newest = (index, after.clone());
            cluster_uses_services
        });
        let overtaken = self.ahead().take_if(|(ahead, _)| *ahead <= index);
        drop(overtaken);
        let has_skipped_entries = !follows_previous && index != last_index + 1;
        if has_skipped_entries {
            self.log.send_replace(EventLog::after(index));
        } else if cluster_uses_services {
            self.append(index, events::between(&before, &after));
        }
    }

    fn append(&self, index: u64, events: Vec<StreamEvent>) {
        if events.is_empty() {
            return;
        }
        self.log.send_modify(|log| {
            // Trim before appending, so that streams that keep up get the new events whatever the limit is.
            while log.bytes > self.kept_bytes_max
                && let Some((position, event)) = log.events.pop_front()
            {
                log.bytes -= event.bytes();
                log.complete_after = position;
            }
            for (part, event) in (0..).zip(events) {
                log.bytes += event.bytes();
                log.events
                    .push_back((EventPosition { index, part }, Arc::new(event)));
            }
        });
    }

    /// The newest catalog, and its log index.
    pub(crate) fn newest(&self) -> (u64, Catalog) {
        self.catalog.borrow().clone()
    }

    /// The catalog of the newest applied state, and its log index. Readers share the work of catching up.
    pub(crate) fn caught_up(&self, states: &StateReader) -> (u64, Catalog) {
        let ahead = self.ahead().clone();
        let followed = self.newest();
        let (index, mut catalog) = ahead
            .filter(|(index, _)| *index > followed.0)
            .unwrap_or(followed);
        // Read last, since a catalog cannot go back.
        let applied = states.get();
        catalog.advance(&applied.state);
        if applied.index > index {
            let replaced = self.ahead().replace((applied.index, catalog.clone()));
            drop(replaced);
        }
        (applied.index, catalog)
    }

    /// A catalog with all that is applied now, and its log index. It waits for the feed, which must advance over the
    /// same entries anyway, and catches up itself only if that takes long.
    pub(crate) async fn followed(&self, states: &StateReader) -> (u64, Catalog) {
        let applied_index = states.get().index;
        let mut catalogs = self.catalogs();
        if catalogs.borrow().1.is_used() {
            let following = catalogs.wait_for(|(index, _)| *index >= applied_index);
            if let Ok(Ok(followed)) = tokio::time::timeout(FOLLOW_WAIT_MAX, following).await {
                return followed.clone();
            }
        }
        self.caught_up(states)
    }

    fn ahead(&self) -> MutexGuard<'_, Option<(u64, Catalog)>> {
        self.ahead.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn catalogs(&self) -> watch::Receiver<(u64, Catalog)> {
        self.catalog.subscribe()
    }

    pub(crate) fn kept_bytes(&self) -> usize {
        self.log.borrow().bytes
    }

    /// Waits for events after a position, and returns the next ones; `None` if some are no longer kept.
    pub(crate) async fn events_after(
        &self,
        after: EventPosition,
    ) -> Option<Vec<(EventPosition, Arc<StreamEvent>)>> {
        let mut log = self.log.subscribe();
        let has_new_events = |log: &EventLog| {
            let newest = log
                .events
                .back()
                .map_or(log.complete_after, |(position, _)| *position);
            newest > after
        };
        let log = log
            .wait_for(has_new_events)
            .await
            .expect("the sender is part of the feed");
        let start = log
            .events
            .partition_point(|(position, _)| *position <= after);
        if after < log.complete_after {
            return None;
        }
        Some(log.events.range(start..).take(BATCH_MAX).cloned().collect())
    }
}
