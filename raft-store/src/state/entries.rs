//! The channel that delivers the state after every single entry, for a consumer that must not miss any.
//!
//! Readers of the newest state (`StateReader`) may skip entries, but a publisher of change events may not: it receives
//! every state in order, or is notified of the gap.

use std::sync::{Arc, Mutex, PoisonError};

use regency_state::State;
use regency_state::model::OperationOutcome;
use tokio::sync::mpsc;

/// The state after an entry.
#[derive(Debug, Clone)]
pub struct AppliedEntry {
    /// Index of the entry.
    pub index: u64,
    /// The state after the entry. A cheap clone.
    pub state: State,
    /// The outcomes of the resource operations that the entry requested.
    pub operations: Vec<OperationOutcome>,
    /// Whether this entry directly follows the one received before. It does not after a snapshot was installed, or
    /// after entries were dropped because the receiver was too slow.
    pub follows: bool,
}

/// Receives the state after each entry, from the moment it was made.
#[derive(Debug)]
pub struct EntryReceiver {
    entries: mpsc::Receiver<AppliedEntry>,
}

impl EntryReceiver {
    /// The next one; `None` when this master applies nothing any more, or another receiver was made.
    pub async fn recv(&mut self) -> Option<AppliedEntry> {
        self.entries.recv().await
    }
}

#[derive(Debug)]
struct Subscription {
    entries: mpsc::Sender<AppliedEntry>,
    /// Whether an entry was dropped since the last one that was delivered, or none was delivered yet.
    gap: bool,
}

/// The sending side of the channel, used by the state machine.
#[derive(Debug, Clone, Default)]
pub(crate) struct EntrySink {
    subscription: Arc<Mutex<Option<Subscription>>>,
}

impl EntrySink {
    fn with_subscription<T>(&self, act: impl FnOnce(&mut Option<Subscription>) -> T) -> T {
        act(&mut self
            .subscription
            .lock()
            .unwrap_or_else(PoisonError::into_inner))
    }

    /// Creates the receiver, and disconnects the previous one.
    pub(crate) fn subscribe(&self, waiting_max: usize) -> EntryReceiver {
        let (sender, entries) = mpsc::channel(waiting_max.max(1));
        self.with_subscription(|slot| {
            *slot = Some(Subscription {
                entries: sender,
                gap: true,
            });
        });
        EntryReceiver { entries }
    }

    /// Whether there is a receiver.
    pub(crate) fn has_receiver(&self) -> bool {
        self.with_subscription(|slot| slot.is_some())
    }

    /// Sends an entry without blocking; drops it if the queue is full.
    pub(crate) fn put(&self, mut entry: AppliedEntry) {
        self.with_subscription(|slot| {
            let Some(subscription) = slot else { return };
            entry.follows &= !subscription.gap;
            match subscription.entries.try_send(entry) {
                Ok(()) => subscription.gap = false,
                Err(mpsc::error::TrySendError::Full(_)) => subscription.gap = true,
                Err(mpsc::error::TrySendError::Closed(_)) => *slot = None,
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64, follows: bool) -> AppliedEntry {
        AppliedEntry {
            index,
            state: State::default(),
            operations: Vec::new(),
            follows,
        }
    }

    fn put(sink: &EntrySink, index: u64) {
        sink.put(entry(index, true));
    }

    async fn next(receiver: &mut EntryReceiver) -> (u64, bool) {
        let entry = receiver.recv().await.expect("there is one");
        (entry.index, entry.follows)
    }

    #[tokio::test]
    async fn every_entry_is_received_or_its_loss_is_reported() {
        let sink = EntrySink::default();
        put(&sink, 1);
        assert!(!sink.has_receiver());
        let mut receiver = sink.subscribe(2);
        for index in 2..=5 {
            put(&sink, index);
        }
        assert_eq!(
            next(&mut receiver).await,
            (2, false),
            "what was before is not known"
        );
        assert_eq!(next(&mut receiver).await, (3, true));
        put(&sink, 6);
        assert_eq!(next(&mut receiver).await, (6, false), "4 and 5 are lost");
        put(&sink, 7);
        assert_eq!(next(&mut receiver).await, (7, true));
        sink.put(entry(90, false));
        assert_eq!(next(&mut receiver).await, (90, false), "a snapshot");
        drop(receiver);
        put(&sink, 91);
        assert!(!sink.has_receiver());
    }

    #[tokio::test]
    async fn a_newer_receiver_takes_the_place_of_the_older() {
        let sink = EntrySink::default();
        let mut old = sink.subscribe(2);
        let mut new = sink.subscribe(2);
        put(&sink, 1);
        assert!(old.recv().await.is_none());
        assert_eq!(next(&mut new).await, (1, false));
    }
}
