//! The event stream of one subscribed framework, with the offers sent on it and its buffer of unread events.
//!
//! It also queues the framework's RECONCILE calls. A background task answers them only as fast as the framework reads.
//!
//! Methods whose names end in `_locked` are for a caller that already holds the stream's lock.

use std::collections::{BTreeSet, VecDeque};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use prost::Message;
use regency_leader_core::subscription;
use regency_state::State;
use regency_telemetry::ClusterEvent;
use regency_types::{
    BatchLimit, ClusterId, FrameworkId, OfferId, OperationKey, StreamId, TaskKey,
    split_into_batches,
};
use regency_wire::v1::scheduler::Event;
use regency_wire::{ContentType, encode, recordio};
use tokio::sync::mpsc;

use super::Reconciliation;
use super::frameworks::StreamEnd;
use crate::metrics;
use crate::metrics::mesos::{FrameworkCounters, OfferOutcome};
use crate::query;
use crate::stream_buffer::{PushError, RecordReceiver, RecordSender, record_channel};

/// The limit of the offers in one event. It bounds only their size, not their number.
const OFFERS_MAX: BatchLimit = BatchLimit::for_items(usize::MAX);
/// Answers to a reconciliation are held back while more than this is unread.
const READ_AHEAD_BYTES: usize = 256 << 10;

/// The framework, id and encoding of a stream.
#[derive(Debug)]
pub(crate) struct Subscription {
    pub(crate) framework: FrameworkId,
    pub(crate) id: StreamId,
    pub(crate) content: ContentType,
    pub(crate) cluster: ClusterId,
}

/// The sending side of a subscription.
///
/// Every event passes through here, which ensures that each offer is sent at most once on a stream, and is rescinded
/// only if it was sent.
#[derive(Debug)]
pub(crate) struct FrameworkStream {
    pub(crate) framework: FrameworkId,
    pub(crate) id: StreamId,
    content: ContentType,
    cluster: ClusterId,
    bytes_max: usize,
    counters: Arc<FrameworkCounters>,
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    /// Absent once the stream is closed.
    events: Option<RecordSender>,
    /// Offers and inverse offers sent and not known to have ended.
    sent_offers: BTreeSet<OfferId>,
    reconciliations: VecDeque<QueuedReconciliation>,
    /// The sum of the sizes in `reconciliations`.
    reconciliation_bytes: usize,
    /// Whether a background task is answering `reconciliations`.
    is_reconciling: bool,
}

#[derive(Debug)]
struct QueuedReconciliation {
    call: Reconciliation,
    /// The minimum size of its answers.
    bytes: usize,
}

impl Inner {
    fn unread_bytes(&self) -> usize {
        self.events
            .as_ref()
            .map_or(0, |it| it.unread_bytes() + self.reconciliation_bytes)
    }
}

impl FrameworkStream {
    /// A stream that begins with the events `first_events`, and the response body that yields its records. If the body is
    /// dropped before the stream is closed, the framework has left, which is reported to `stream_ends`.
    pub(crate) fn new(
        subscription: Subscription,
        first_events: &[Event],
        bytes_max: usize,
        stream_ends: mpsc::UnboundedSender<StreamEnd>,
        counters: Arc<FrameworkCounters>,
    ) -> (Arc<Self>, EventBody) {
        let Subscription {
            framework,
            id,
            content,
            cluster,
        } = subscription;
        let (events, records) = record_channel(bytes_max);
        let stream = Arc::new(Self {
            framework: framework.clone(),
            id,
            content,
            cluster,
            bytes_max,
            counters,
            inner: Mutex::new(Inner {
                events: Some(events),
                sent_offers: BTreeSet::new(),
                reconciliations: VecDeque::new(),
                reconciliation_bytes: 0,
                is_reconciling: false,
            }),
        });
        let stream_end = StreamEnd {
            framework,
            stream: id,
            closed_by_framework: true,
        };
        let body = EventBody {
            records,
            stream_end: Some((stream_end, stream_ends)),
        };
        for event in first_events {
            stream.send(event);
        }
        (stream, body)
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends all outstanding offers and updates under one lock, so that no other event comes between them. The leader
    /// must already route new events to this stream, or a change just after the call of `state` would be missed.
    pub(crate) fn send_outstanding(&self, state: impl FnOnce() -> State) {
        let mut inner = self.lock();
        // This burst may exceed `bytes_max` before the framework can read anything. So the limit is lifted for it, and
        // afterwards applies on top of what is unread.
        if let Some(events) = &inner.events {
            events.allow_more_bytes(usize::MAX);
        }
        self.send_outstanding_locked(&mut inner, &state());
        if let Some(events) = &inner.events {
            events.allow_more_bytes(self.bytes_max);
        }
    }

    fn send_outstanding_locked(&self, inner: &mut Inner, state: &State) {
        let Some(framework) = state.framework(&self.framework).cloned() else {
            return;
        };
        let offers: Vec<OfferId> = framework.offers.iter().copied().collect();
        self.send_offers_locked(inner, state, &offers);
        let inverse: Vec<OfferId> = framework.inverse_offers.iter().copied().collect();
        self.send_inverse_offers_locked(inner, state, &inverse);
        for task in state.tasks_of(&framework) {
            if task.unacked.is_some() {
                self.send_update_locked(inner, state, &task.key);
            }
        }
        for operation in state.operations_of(&framework.id) {
            let status = query::operation::finished(operation);
            self.send_locked(inner, &Event::update_operation_status(status));
        }
        for (_, refused) in &framework.refused_operations {
            let status = query::operation::refused(refused);
            self.send_locked(inner, &Event::update_operation_status(status));
        }
        // The statuses that the masters generated themselves: refused launches, and lost tasks.
        for status in subscription::statuses(state, &framework) {
            let status = query::status::from_master_status(
                status,
                &framework.spec.capabilities,
                state.wall(),
            );
            self.send_locked(inner, &Event::update(status));
        }
    }

    /// The size of the unread events, plus that of the reconciliation answers that are still owed.
    pub(crate) fn unread_bytes(&self) -> usize {
        self.lock().unread_bytes()
    }

    /// Queues a call whose answers take at least `bytes`, or ends the stream if too much is unread. An empty queue
    /// accepts a call of any size. Returns whether the caller must start the answering task.
    pub(super) fn queue_reconciliation(&self, call: Reconciliation, bytes: usize) -> bool {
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
    pub(super) fn count_reconciliations_or_finish(&self) -> Option<usize> {
        let mut inner = self.lock();
        inner.is_reconciling = inner.events.is_some() && !inner.reconciliations.is_empty();
        inner.is_reconciling.then_some(inner.reconciliations.len())
    }

    pub(super) fn next_reconciliation(&self) -> Option<Reconciliation> {
        let mut inner = self.lock();
        let QueuedReconciliation { call, bytes } = inner.reconciliations.pop_front()?;
        inner.reconciliation_bytes -= bytes;
        Some(call)
    }

    /// Waits until the framework has read most of its events, and sends more. These are made under the stream's lock, so
    /// none follows an event from a newer state. Returns `false` if there were none, or the stream has ended.
    pub(super) async fn send_when_caught_up(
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

    /// Sends one event.
    pub(crate) fn send(&self, event: &Event) {
        self.send_locked(&mut self.lock(), event);
    }

    /// Sends those of the offers that are outstanding and were not sent on this stream.
    pub(crate) fn send_offers(&self, state: &State, offers: &[OfferId]) {
        self.send_offers_locked(&mut self.lock(), state, offers);
    }

    /// Sends those of the inverse offers that are outstanding and were not sent on this stream.
    pub(crate) fn send_inverse_offers(&self, state: &State, offers: &[OfferId]) {
        self.send_inverse_offers_locked(&mut self.lock(), state, offers);
    }

    /// Rescinds an inverse offer, if it was sent on this stream.
    pub(crate) fn rescind_inverse(&self, offer: OfferId) {
        let mut inner = self.lock();
        if inner.sent_offers.remove(&offer) {
            let value = self.cluster.offer_id(offer);
            let id = regency_wire::v1::OfferId { value };
            self.send_locked(&mut inner, &Event::rescind_inverse_offer(id));
        }
    }

    /// Rescinds an offer, if it was sent on this stream.
    pub(crate) fn rescind(&self, offer: OfferId) {
        let mut inner = self.lock();
        if inner.sent_offers.remove(&offer) {
            self.counters.count_offers(OfferOutcome::Rescinded, 1);
            let value = self.cluster.offer_id(offer);
            self.send_locked(
                &mut inner,
                &Event::rescind(regency_wire::v1::OfferId { value }),
            );
        }
    }

    /// Forgets offers that the framework itself used or gave back.
    pub(crate) fn forget_offers(&self, offers: impl IntoIterator<Item = OfferId>) {
        let mut inner = self.lock();
        for offer in offers {
            inner.sent_offers.remove(&offer);
        }
    }

    /// Sends a task's oldest unacknowledged update.
    pub(crate) fn send_update(&self, state: &State, task: &TaskKey) {
        self.send_update_locked(&mut self.lock(), state, task);
    }

    /// Sends the status of a finished operation, unless it is already acknowledged.
    pub(crate) fn send_operation(&self, state: &State, operation: &OperationKey) {
        if let Some(operation) = state.operation(operation) {
            let status = query::operation::finished(operation);
            self.send(&Event::update_operation_status(status));
        }
    }

    /// Ends the stream, after an ERROR event if `error` is set.
    pub(crate) fn close(&self, error: Option<&str>) {
        let mut inner = self.lock();
        if let Some(message) = error {
            self.send_locked(&mut inner, &Event::error(message));
        }
        inner.events = None;
    }

    fn send_offers_locked(&self, inner: &mut Inner, state: &State, offers: &[OfferId]) {
        let mut unsent_offers = Vec::new();
        for id in offers {
            let Some(offer) = state.offer(*id).filter(|o| o.framework == self.framework) else {
                continue;
            };
            if inner.sent_offers.insert(*id)
                && let Some(offer) = query::offer::encode(state, offer)
            {
                unsent_offers.push(offer);
            }
        }
        self.counters
            .count_offers(OfferOutcome::Sent, unsent_offers.len());
        for offers in split_into_batches(unsent_offers, OFFERS_MAX, Message::encoded_len) {
            self.send_locked(inner, &Event::offers(offers));
        }
    }

    fn send_inverse_offers_locked(&self, inner: &mut Inner, state: &State, offers: &[OfferId]) {
        let mut unsent_offers = Vec::new();
        for id in offers {
            let offer = state.inverse_offer(*id);
            let Some(offer) = offer.filter(|o| o.framework == self.framework) else {
                continue;
            };
            if inner.sent_offers.insert(*id)
                && let Some(offer) = query::maintenance::inverse_offer(state, offer)
            {
                unsent_offers.push(offer);
            }
        }
        for offers in split_into_batches(unsent_offers, OFFERS_MAX, Message::encoded_len) {
            self.send_locked(inner, &Event::inverse_offers(offers));
        }
    }

    fn send_update_locked(&self, inner: &mut Inner, state: &State, task: &TaskKey) {
        let Some(framework) = state.framework(&self.framework) else {
            return;
        };
        let Some(task) = state.task(task) else { return };
        let Some(update) = &task.unacked else { return };
        let status = query::status::from_agent_update(task, update, &framework.spec.capabilities);
        self.send_locked(inner, &Event::update(status));
    }

    fn send_locked(&self, inner: &mut Inner, event: &Event) {
        let Some(events) = &inner.events else { return };
        let record = recordio::frame(&encode(self.content, event));
        match events.push(record) {
            Ok(()) => {
                ::metrics::counter!(metrics::EVENTS_SENT, metrics::EVENT => metric_label(event))
                    .increment(1);
                self.counters.count_event(event.r#type());
            }
            Err(PushError::Gone) => inner.events = None,
            Err(PushError::TooSlow) => self.close_as_too_slow(inner),
        }
    }

    /// Ends the stream of a framework that does not read.
    fn close_as_too_slow(&self, inner: &mut Inner) {
        let Some(events) = inner.events.take() else {
            return;
        };
        events.close_and_discard();
        inner.reconciliations.clear();
        inner.reconciliation_bytes = 0;
        ClusterEvent::FrameworkNotReading {
            framework_id: self.framework.to_string(),
            limit_bytes: self.bytes_max as u64,
        }
        .log();
        ::metrics::counter!(metrics::STREAMS_TOO_SLOW).increment(1);
    }
}

fn metric_label(event: &Event) -> &'static str {
    use regency_wire::v1::scheduler::event::Type;
    match event.r#type() {
        Type::Subscribed => "subscribed",
        Type::Heartbeat => "heartbeat",
        Type::Offers => "offers",
        Type::Rescind => "rescind",
        Type::InverseOffers => "inverse_offers",
        Type::RescindInverseOffer => "rescind_inverse_offer",
        Type::Update => "update",
        Type::UpdateOperationStatus => "update_operation_status",
        Type::Failure => "failure",
        Type::Error => "error",
        _ => "other",
    }
}

/// The records of a subscription as a response body: one record, one chunk.
#[derive(Debug)]
pub(crate) struct EventBody {
    records: RecordReceiver,
    /// The notice that is sent when the body is dropped, and the channel that takes it to the leader.
    stream_end: Option<(StreamEnd, mpsc::UnboundedSender<StreamEnd>)>,
}

impl EventBody {
    /// Returns the body as a stream in which each record waits for `may_serve`. If that returns `false`, the body ends,
    /// which does not count as a disconnect by the framework.
    pub(crate) fn while_serving<F: Future<Output = bool> + Send>(
        self,
        may_serve: impl Fn() -> F + Send + 'static,
    ) -> impl Stream<Item = Result<Bytes, std::convert::Infallible>> + Send {
        futures::stream::unfold((self, may_serve), |(mut body, may_serve)| async move {
            let record = body.next().await?;
            if may_serve().await {
                return Some((record, (body, may_serve)));
            }
            if let Some((stream_end, _)) = &mut body.stream_end {
                stream_end.closed_by_framework = false;
            }
            None
        })
    }
}

impl Stream for EventBody {
    type Item = Result<Bytes, std::convert::Infallible>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = Pin::new(&mut self.records).poll_next(cx);
        next.map(|record| record.map(Ok))
    }
}

impl Drop for EventBody {
    fn drop(&mut self) {
        // Whether dropped at its end or midway, this stream has no reader any more. The leader decides whether that is
        // a disconnection, since it may have closed the stream itself.
        if let Some((stream_end, stream_ends)) = self.stream_end.take() {
            let _ = stream_ends.send(stream_end);
        }
    }
}
