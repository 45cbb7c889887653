//! The hub that sends operator events to this master's subscribers, and keeps recent ones for streams that resume.
//!
//! The *position* of an event is the index of its log entry and its number within that entry. Its *owner* is the
//! framework and user by which ACLs hide it. A *record* is an event as it is encoded for a stream.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use metrics::{counter, gauge};
use regency_state::State;
use regency_wire::v1::master::Event;
use regency_wire::{ContentType, encode, recordio};
use tokio::sync::watch;

use super::queue::SubscriberQueue;
use crate::access::view_filter::ViewFilter;
use crate::flags::EventFlags;
use crate::metrics::mesos::count_entry;
use crate::metrics::{
    EVENT, OPERATOR_EVENTS, OPERATOR_EVENTS_KEPT, OPERATOR_EVENTS_KEPT_BYTES, OPERATOR_STREAMS,
    OPERATOR_STREAMS_CLOSED, REASON,
};
use crate::query::MasterIdentity;
use crate::query::event_position::EventPosition;
use crate::query::v1::events::{EventOwner, OperatorEvent, events_for, heartbeat};
use crate::stream_buffer::{PushError, RecordSender, record_channel};

/// Memory limits of event streams.
#[derive(Debug, Clone, Copy)]
pub struct EventLimits {
    /// Streams at a time; one more closes the oldest.
    pub streams: usize,
    /// Number of events kept for streams that resume.
    pub kept: usize,
    /// Maximum total size of those events.
    pub kept_bytes: usize,
    /// Maximum size of the unread events of one subscriber.
    pub waiting_bytes: usize,
}

impl From<&EventFlags> for EventLimits {
    fn from(flags: &EventFlags) -> Self {
        let size = |value: u32| usize::try_from(value).unwrap_or(usize::MAX);
        Self {
            streams: size(flags.max_operator_event_stream_subscribers),
            kept: size(flags.operator_events_kept),
            kept_bytes: size(flags.operator_events_kept_bytes),
            waiting_bytes: size(flags.operator_event_stream_buffer_bytes),
        }
    }
}

/// An event that was published, with its position and owner.
#[derive(Debug, Clone)]
pub(super) struct RetainedEvent {
    pub(super) position: EventPosition,
    pub(super) event: Arc<OperatorEvent>,
    owner: Option<EventOwner>,
}

impl RetainedEvent {
    /// Encodes the event for a stream; `None` if the stream's filter hides it.
    pub(super) fn encode_record(&self, format: StreamFormat, filter: &ViewFilter) -> Option<Bytes> {
        Some(format.encode_record(
            filter.visible_event(&self.event, self.owner.as_ref())?,
            self.position,
        ))
    }
}

/// The encoding that a subscriber requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StreamFormat {
    pub(super) content: ContentType,
    /// Whether each event carries its position.
    pub(super) includes_positions: bool,
}

impl StreamFormat {
    /// One record of a stream.
    pub(super) fn encode_record(self, mut event: Event, position: EventPosition) -> Bytes {
        if self.includes_positions {
            event.regency_position = Some(position.to_string());
        }
        recordio::frame(&encode(self.content, &event))
    }
}

/// Turns each applied entry into events, and sends them to the subscribers.
#[derive(Debug)]
pub struct EventHub {
    identity: Arc<MasterIdentity>,
    limits: EventLimits,
    inner: Mutex<HubState>,
    /// Index of the last entry whose events were published.
    index: watch::Sender<u64>,
}

#[derive(Debug)]
struct HubState {
    state: State,
    index: u64,
    /// All events after this position are in `kept`.
    oldest_resume_position: EventPosition,
    kept: VecDeque<RetainedEvent>,
    /// Total size of the events in `kept`.
    kept_bytes: usize,
    /// The oldest first.
    streams: VecDeque<Subscriber>,
    /// Number of the next stream.
    next_id: u64,
}

#[derive(Debug)]
struct Subscriber {
    id: u64,
    format: StreamFormat,
    /// `None` if nothing is hidden.
    filter: Option<ViewFilter>,
    records: RecordSender,
}

/// The initial state, missed events and queue of a new subscriber.
#[derive(Debug)]
pub(super) struct Subscription {
    /// The full state to send first; `None` if the stream resumes.
    pub(super) state: Option<State>,
    /// The position just after `state`, or the one at which the stream resumes.
    pub(super) position: EventPosition,
    /// The events since `position`.
    pub(super) missed: Vec<RetainedEvent>,
    /// The queue of future events.
    pub(super) queue: SubscriberQueue,
}

/// The reason why this master closed a stream; the label of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CloseReason {
    TooSlow,
    TooMany,
    Gap,
    NoLeader,
}

impl CloseReason {
    fn name(self) -> &'static str {
        match self {
            Self::TooSlow => "too_slow",
            Self::TooMany => "too_many",
            Self::Gap => "gap",
            Self::NoLeader => "no_leader",
        }
    }
}

impl EventHub {
    /// A hub that knows this state, with the entries up to `index` in it.
    #[must_use]
    pub fn new(
        identity: Arc<MasterIdentity>,
        limits: EventLimits,
        index: u64,
        state: State,
    ) -> Arc<Self> {
        Arc::new(Self {
            identity,
            limits,
            inner: Mutex::new(HubState {
                state,
                index,
                oldest_resume_position: EventPosition::after_entry(index),
                kept: VecDeque::new(),
                kept_bytes: 0,
                streams: VecDeque::new(),
                next_id: 0,
            }),
            index: watch::Sender::new(index),
        })
    }

    fn lock(&self) -> MutexGuard<'_, HubState> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn identity(&self) -> &MasterIdentity {
        &self.identity
    }

    /// Returns the number of subscribers.
    pub(crate) fn n_streams(&self) -> usize {
        self.lock().streams.len()
    }

    /// Index of the last entry whose events were published, and each change of it.
    pub(super) fn watch_published_index(&self) -> watch::Receiver<u64> {
        self.index.subscribe()
    }

    /// Takes the state after the next entry, and publishes its events.
    pub fn apply(&self, index: u64, state: State) {
        let mut inner = self.lock();
        if index <= inner.index {
            return;
        }
        let events = events_for(&inner.state, &state, &self.identity);
        count_entry(&inner.state, &state, &events);
        let before = std::mem::replace(&mut inner.state, state);
        inner.index = index;
        for (part, event) in (0..).zip(events) {
            let position = EventPosition { index, part };
            counter!(OPERATOR_EVENTS, EVENT => event.name()).increment(1);
            let retained_event = RetainedEvent {
                position,
                owner: event.owner([&inner.state, &before]),
                event: Arc::new(event),
            };
            if !inner.streams.is_empty() {
                self.broadcast(
                    &mut inner,
                    position,
                    &retained_event.event.event(),
                    Some(&retained_event),
                );
            }
            inner.kept_bytes += retained_event.event.bytes();
            inner.kept.push_back(retained_event);
        }
        self.evict_oldest_events(&mut inner);
        update_kept_gauges(&inner);
        self.index.send_replace(index);
    }

    fn evict_oldest_events(&self, inner: &mut HubState) {
        while (inner.kept.len() > self.limits.kept || inner.kept_bytes > self.limits.kept_bytes)
            && let Some(dropped) = inner.kept.pop_front()
        {
            inner.kept_bytes -= dropped.event.bytes();
            inner.oldest_resume_position = dropped.position;
        }
    }

    /// Resets the hub to a state that does not follow the previous one. The events in between are unknown, so no stream
    /// can resume from an earlier position.
    pub(super) fn reset_after_gap(&self, index: u64, state: State) {
        let mut inner = self.lock();
        inner.state = state;
        inner.index = index;
        inner.oldest_resume_position = EventPosition::after_entry(index);
        inner.kept.clear();
        inner.kept_bytes = 0;
        update_kept_gauges(&inner);
        close_all(&mut inner, CloseReason::Gap);
        self.index.send_replace(index);
    }

    /// Sends all subscribers a heartbeat with the current position.
    pub(super) fn heartbeat(&self) {
        let mut inner = self.lock();
        let position = EventPosition::after_entry(inner.index);
        self.broadcast(&mut inner, position, &heartbeat(), None);
    }

    /// Ends all streams.
    pub(super) fn close(&self, reason: CloseReason) {
        close_all(&mut self.lock(), reason);
    }

    /// Opens a stream. It resumes at `after` if all later events are retained, and otherwise begins with the full
    /// state.
    pub(super) fn subscribe(
        self: &Arc<Self>,
        format: StreamFormat,
        after: Option<EventPosition>,
        filter: ViewFilter,
    ) -> Subscription {
        let mut inner = self.lock();
        let end = EventPosition::after_entry(inner.index);
        // A client that has seen nothing names index 0. It gets the state even if all events are still kept.
        let can_resume = |after: &EventPosition| {
            after.index > 0 && (inner.oldest_resume_position..=end).contains(after)
        };
        let after = after.filter(can_resume);
        let (state, position, missed) = match after {
            None => (Some(inner.state.clone()), end, Vec::new()),
            Some(after) => {
                let known = inner.kept.partition_point(|kept| kept.position <= after);
                let missed = inner.kept.iter().skip(known).cloned().collect();
                (None, after, missed)
            }
        };
        let id = inner.next_id;
        inner.next_id += 1;
        let (records, receiver) = record_channel(self.limits.waiting_bytes);
        let filter = Some(filter).filter(|filter| !filter.hides_nothing());
        inner.streams.push_back(Subscriber {
            id,
            format,
            filter,
            records,
        });
        while inner.streams.len() > self.limits.streams.max(1) {
            inner.streams.pop_front();
            count_closed(CloseReason::TooMany);
        }
        update_stream_gauge(&inner);
        Subscription {
            state,
            position,
            missed,
            queue: SubscriberQueue::new(receiver, id, Arc::downgrade(self)),
        }
    }

    /// Removes a stream that has no reader any more.
    pub(super) fn unsubscribe(&self, id: u64) {
        let mut inner = self.lock();
        inner.streams.retain(|stream| stream.id != id);
        update_stream_gauge(&inner);
    }

    /// Queues an event for each subscriber that may see it, and drops those that are gone or too slow. A heartbeat has
    /// no `retained_event`, and is not filtered.
    fn broadcast(
        &self,
        inner: &mut HubState,
        position: EventPosition,
        event: &Event,
        retained_event: Option<&RetainedEvent>,
    ) {
        let mut shared = SharedEncodings {
            event,
            position,
            records: Vec::new(),
        };
        // A filter may change the event, so only streams without one share their encoding.
        inner.streams.retain(|stream| {
            let visible_record = match (retained_event, &stream.filter) {
                (Some(retained), Some(filter)) => retained.encode_record(stream.format, filter),
                _ => Some(shared.record(stream.format)),
            };
            let Some(record) = visible_record else {
                // The event is hidden from this subscriber, whose stream stays open.
                return true;
            };
            let result = stream.records.push(record);
            if result == Err(PushError::TooSlow) {
                tracing::warn!(
                    waiting_bytes_max = self.limits.waiting_bytes,
                    "operator client does not read its events; closing its stream"
                );
                count_closed(CloseReason::TooSlow);
            }
            result.is_ok()
        });
        update_stream_gauge(inner);
    }
}

/// An event that is encoded only once for each format.
struct SharedEncodings<'a> {
    event: &'a Event,
    position: EventPosition,
    records: Vec<(StreamFormat, Bytes)>,
}

impl SharedEncodings<'_> {
    fn record(&mut self, format: StreamFormat) -> Bytes {
        if let Some((_, record)) = self.records.iter().find(|(known, _)| *known == format) {
            return record.clone();
        }
        let record = format.encode_record(self.event.clone(), self.position);
        self.records.push((format, record.clone()));
        record
    }
}

fn close_all(inner: &mut HubState, reason: CloseReason) {
    for _ in inner.streams.drain(..) {
        count_closed(reason);
    }
    update_stream_gauge(inner);
}

fn update_kept_gauges(inner: &HubState) {
    gauge!(OPERATOR_EVENTS_KEPT).set(inner.kept.len() as f64);
    gauge!(OPERATOR_EVENTS_KEPT_BYTES).set(inner.kept_bytes as f64);
}

fn count_closed(reason: CloseReason) {
    counter!(OPERATOR_STREAMS_CLOSED, REASON => reason.name()).increment(1);
}

fn update_stream_gauge(inner: &HubState) {
    gauge!(OPERATOR_STREAMS).set(inner.streams.len() as f64);
}
