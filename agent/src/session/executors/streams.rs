//! The event streams of subscribed executors.

use std::collections::BTreeMap;

use regency_agent_core::InstanceId;
use regency_wire::v1::executor::Event;
use tokio::sync::mpsc;

use crate::metrics;

/// Events that may wait for an executor to read; one that is further behind must subscribe again.
const EVENTS_MAX: usize = 1024;

/// The stream of each executor that is subscribed.
#[derive(Debug, Default)]
pub(crate) struct ExecutorStreams {
    open: BTreeMap<InstanceId, mpsc::Sender<Event>>,
}

impl ExecutorStreams {
    /// Opens a stream; an earlier one of the executor ends.
    pub(crate) fn open(&mut self, id: InstanceId) -> mpsc::Receiver<Event> {
        let (events, receiver) = mpsc::channel(EVENTS_MAX);
        self.open.insert(id, events);
        ::metrics::counter!(metrics::EXECUTOR_SUBSCRIPTIONS_TOTAL).increment(1);
        self.update_gauge();
        receiver
    }

    /// Whether an executor listens.
    pub(crate) fn is_open(&self, id: &InstanceId) -> bool {
        self.open.get(id).is_some_and(|events| !events.is_closed())
    }

    /// Sends an event. An executor that is gone or does not read loses its stream, and receives all relevant events
    /// when it resubscribes. Returns `false` when the executor has no stream or just lost it.
    pub(crate) fn send(&mut self, id: &InstanceId, event: Event) -> bool {
        let Some(events) = self.open.get(id) else {
            return false;
        };
        if let Err(error) = events.try_send(event) {
            if matches!(error, mpsc::error::TrySendError::Full(_)) {
                tracing::warn!(executor = %id, "executor does not read its events");
            }
            self.close(id);
            return false;
        }
        true
    }

    /// Ends the stream of an executor.
    pub(crate) fn close(&mut self, id: &InstanceId) {
        self.open.remove(id);
        self.update_gauge();
    }

    fn update_gauge(&self) {
        ::metrics::gauge!(metrics::EXECUTORS_SUBSCRIBED).set(self.open.len() as f64);
    }
}
