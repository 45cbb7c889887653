//! The event stream of one subscribed framework, with the offers sent on it and its buffer of unread events.
//!
//! Methods whose names end in `_locked` are for a caller that already holds the stream's lock.

mod body;
mod reconciliation_queue;

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use prost::Message;
use regency_leader_core::subscription;
use regency_state::State;
use regency_state::model::Offer;
use regency_telemetry::ClusterEvent;
use regency_types::{
    BatchLimit, ClusterId, FrameworkId, OfferId, OperationKey, StreamId, TaskKey,
    split_into_batches,
};
use regency_wire::v1::scheduler::Event;
use regency_wire::v1::scheduler::event::Type;
use regency_wire::{ContentType, encode, recordio};
use tokio::sync::mpsc;

pub(crate) use self::body::EventBody;
use self::reconciliation_queue::QueuedReconciliation;
use super::frameworks::StreamEnd;
use crate::metrics;
use crate::metrics::mesos::{FrameworkCounters, OfferOutcome};
use crate::query;
use crate::stream_buffer::{PushError, RecordSender, record_channel};

/// The limit of the offers in one event. It bounds only their size, not their number.
const OFFERS_MAX: BatchLimit = BatchLimit::for_items(usize::MAX);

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
    /// A built-in framework reads offers and updates from the state, so they are counted but not encoded.
    is_builtin: bool,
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
            is_builtin: framework.is_builtin(),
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
        let outstanding = offers.iter().filter_map(|id| state.offer(*id));
        let is_unsent =
            |it: &&Arc<Offer>| it.framework == self.framework && inner.sent_offers.insert(it.id);
        let unsent = outstanding.filter(is_unsent);
        if self.is_builtin {
            let n_offers = unsent.count();
            self.counters.count_offers(OfferOutcome::Sent, n_offers);
            if n_offers > 0 {
                self.count_event(Type::Offers);
            }
            return;
        }
        let unsent_offers = Vec::from_iter(unsent.filter_map(|it| query::offer::encode(state, it)));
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
        if self.is_builtin {
            return self.count_event(Type::Update);
        }
        let status = query::status::from_agent_update(task, update, &framework.spec.capabilities);
        self.send_locked(inner, &Event::update(status));
    }

    fn send_locked(&self, inner: &mut Inner, event: &Event) {
        let Some(events) = &inner.events else { return };
        let record = recordio::frame(&encode(self.content, event));
        match events.push(record) {
            Ok(()) => self.count_event(event.r#type()),
            Err(PushError::Gone) => inner.events = None,
            Err(PushError::TooSlow) => self.close_as_too_slow(inner),
        }
    }

    fn count_event(&self, event: Type) {
        ::metrics::counter!(metrics::EVENTS_SENT, metrics::EVENT => metric_label(event))
            .increment(1);
        self.counters.count_event(event);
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

fn metric_label(event: Type) -> &'static str {
    match event {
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
