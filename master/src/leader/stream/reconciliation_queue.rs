//! The queue of a framework's RECONCILE calls. A background task answers them only as fast as the framework reads.

use std::task::{Context, Poll};

use regency_wire::v1::scheduler::Event;

use super::FrameworkStream;
use crate::leader::Reconciliation;

/// Answers to a reconciliation are held back while more than this is unread.
const READ_AHEAD_BYTES: usize = 256 << 10;

#[derive(Debug)]
pub(super) struct QueuedReconciliation {
    call: Reconciliation,
    /// The minimum size of its answers.
    bytes: usize,
}

impl FrameworkStream {
    /// Queues a call whose answers take at least `bytes`, or ends the stream if too much is unread. An empty queue
    /// accepts a call of any size. Returns whether the caller must start the answering task.
    pub(in crate::leader) fn queue_reconciliation(
        &self,
        call: Reconciliation,
        bytes: usize,
    ) -> bool {
        let mut inner = self.lock();
        if !inner.reconciliations.is_empty() && inner.unread_bytes() + bytes > self.bytes_max {
            self.close_as_too_slow(&mut inner);
        }
        if inner.events.is_none() {
            return false;
        }
        inner
            .reconciliations
            .push_back(QueuedReconciliation { call, bytes });
        inner.reconciliation_bytes += bytes;
        let was_reconciling = std::mem::replace(&mut inner.is_reconciling, true);
        !was_reconciling
    }

    /// The number of queued calls. With an empty queue or a closed stream, it returns `None` and records the answering
    /// task as ended, so that task must end.
    pub(in crate::leader) fn count_reconciliations_or_finish(&self) -> Option<usize> {
        let mut inner = self.lock();
        inner.is_reconciling = inner.events.is_some() && !inner.reconciliations.is_empty();
        inner.is_reconciling.then_some(inner.reconciliations.len())
    }

    pub(in crate::leader) fn next_reconciliation(&self) -> Option<Reconciliation> {
        let mut inner = self.lock();
        let QueuedReconciliation { call, bytes } = inner.reconciliations.pop_front()?;
        inner.reconciliation_bytes -= bytes;
        Some(call)
    }

    /// Waits until the framework has read most of its events, and sends more. These are made under the stream's lock, so
    /// none follows an event from a newer state. Returns `false` if there were none, or the stream has ended.
    pub(in crate::leader) async fn send_when_caught_up(
        &self,
        make_events: impl FnOnce() -> Vec<Event>,
    ) -> bool {
        let read_ahead = READ_AHEAD_BYTES.min(self.bytes_max / 4);
        let is_read = |cx: &mut Context<'_>| match &self.lock().events {
            Some(events) => events.poll_unread_at_most(read_ahead, cx),
            None => Poll::Ready(()),
        };
        std::future::poll_fn(is_read).await;
        let mut inner = self.lock();
        if inner.events.is_none() {
            return false;
        }
        let events = make_events();
        for event in &events {
            self.send_locked(&mut inner, event);
        }
        !events.is_empty()
    }
}
