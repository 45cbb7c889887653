//! Scheduler events: the [`Event`] type, its conversion from the wire format, and the [`Events`] stream.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use regency_wire::v1::scheduler;
use regency_wire::v1::scheduler::event::Type;
use regency_wire::v1::{
    AgentId, ExecutorId, FrameworkId, InverseOffer, Offer, OfferId, OperationStatus, TaskStatus,
};
use tokio::sync::mpsc;

use crate::session::Break;

/// One event.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// The framework is subscribed. Offers that were outstanding and updates that were not
    /// acknowledged follow; offers that do not follow are gone.
    Subscribed {
        /// Its id; the same for all its life.
        framework_id: FrameworkId,
        /// `host:port` of the leading master.
        master: String,
        /// Whether it was subscribed before, in this process or an earlier one.
        resumed: bool,
    },
    /// The subscription was lost. It is being renewed, which ends in [`Event::Subscribed`]; no action is
    /// needed.
    Disconnected(Break),
    /// Resources are offered. After a new subscription, outstanding offers are sent again under their old ids. That
    /// includes an offer whose ACCEPT is still in flight, and which that call will use up.
    Offers(Vec<Offer>),
    /// This offer cannot be accepted any more.
    Rescinded(OfferId),
    /// Inverse offers: resources are requested back for maintenance.
    InverseOffers(Vec<InverseOffer>),
    /// An inverse offer was rescinded.
    InverseRescinded(OfferId),
    /// A task changed its state. With a `uuid` it is repeated until acknowledged.
    Update(TaskStatus),
    /// An operation changed its state. With a `uuid` it is repeated until acknowledged.
    OperationUpdate(OperationStatus),
    /// A message of an executor.
    Message {
        /// The agent of the executor.
        agent_id: AgentId,
        /// The executor.
        executor_id: ExecutorId,
        /// The content of the message.
        data: Bytes,
    },
    /// An agent is lost; its tasks have updates of their own.
    AgentLost(AgentId),
    /// An executor terminated.
    ExecutorEnded {
        /// The agent of the executor.
        agent_id: Option<AgentId>,
        /// The executor.
        executor_id: ExecutorId,
        /// Its status, as in `wait(2)`.
        wait_status: Option<i32>,
    },
    /// The master refuses the framework, or another process took over its id. The last event.
    Refused(String),
}

/// The content of a stream record.
#[derive(Debug, PartialEq)]
pub(crate) enum StreamRecord {
    Subscribed(scheduler::event::Subscribed),
    Heartbeat,
    Event(Event),
    /// Unknown type, or missing content.
    Unknown(i32),
}

impl StreamRecord {
    pub(crate) fn from_event(event: scheduler::Event) -> Self {
        let number = event.r#type.unwrap_or_default();
        let known = match event.r#type() {
            Type::Unknown => None,
            Type::Heartbeat => return Self::Heartbeat,
            Type::Subscribed => match event.subscribed {
                Some(subscribed) => return Self::Subscribed(subscribed),
                None => None,
            },
            Type::Offers => event.offers.map(|part| Event::Offers(part.offers)),
            Type::Rescind => event.rescind.map(|part| Event::Rescinded(part.offer_id)),
            Type::InverseOffers => event
                .inverse_offers
                .map(|part| Event::InverseOffers(part.inverse_offers)),
            Type::RescindInverseOffer => event
                .rescind_inverse_offer
                .map(|part| Event::InverseRescinded(part.inverse_offer_id)),
            Type::Update => event.update.map(|part| Event::Update(part.status)),
            Type::UpdateOperationStatus => event
                .update_operation_status
                .map(|part| Event::OperationUpdate(part.status)),
            Type::Message => event.message.map(|part| Event::Message {
                agent_id: part.agent_id,
                executor_id: part.executor_id,
                data: part.data,
            }),
            Type::Failure => event.failure.and_then(|part| match part.executor_id {
                Some(executor_id) => Some(Event::ExecutorEnded {
                    agent_id: part.agent_id,
                    executor_id,
                    wait_status: part.status,
                }),
                None => part.agent_id.map(Event::AgentLost),
            }),
            Type::Error => event.error.map(|part| Event::Refused(part.message)),
        };
        known.map_or(Self::Unknown(number), Self::Event)
    }
}

/// The events of one framework. Also a [`tokio_stream::Stream`].
///
/// Dropping it ends the subscription; the framework and its tasks then live on for its failover
/// timeout. Tear it down first if they should not.
#[derive(Debug)]
pub struct Events {
    events: mpsc::Receiver<Event>,
    /// Channel for automatic acknowledgements.
    acknowledge: Option<mpsc::Sender<TaskStatus>>,
    /// The last returned update. It is acknowledged when the next event is requested, because then the
    /// framework has processed it.
    update_to_acknowledge: Option<TaskStatus>,
}

impl Events {
    pub(crate) fn new(
        events: mpsc::Receiver<Event>,
        acknowledge: Option<mpsc::Sender<TaskStatus>>,
    ) -> Self {
        Self {
            events,
            acknowledge,
            update_to_acknowledge: None,
        }
    }

    /// The next event; `None` after the end of the subscription ([`Event::Refused`], or
    /// [`crate::Framework::teardown`]).
    pub async fn next(&mut self) -> Option<Event> {
        std::future::poll_fn(|cx| self.poll_event(cx)).await
    }

    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Option<Event>> {
        if let (Some(status), Some(acknowledge)) =
            (self.update_to_acknowledge.take(), &self.acknowledge)
        {
            // A full queue means that the master has long taken no acknowledgements. Dropping this one is safe: the
            // master repeats the update, and it is acknowledged then.
            if acknowledge.try_send(status).is_err() {
                tracing::debug!("too many pending acknowledgements");
            }
        }
        let event = std::task::ready!(self.events.poll_recv(cx));
        if let Some(Event::Update(status)) = &event
            && self.acknowledge.is_some()
            && status.uuid.is_some()
        {
            self.update_to_acknowledge = Some(status.clone());
        }
        Poll::Ready(event)
    }
}

impl tokio_stream::Stream for Events {
    type Item = Event;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Event>> {
        self.poll_event(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_become_events_of_the_same_meaning() {
        let offer_id = OfferId { value: "o".into() };
        assert_eq!(
            StreamRecord::from_event(scheduler::Event::rescind(offer_id.clone())),
            StreamRecord::Event(Event::Rescinded(offer_id))
        );
        assert_eq!(
            StreamRecord::from_event(scheduler::Event::heartbeat()),
            StreamRecord::Heartbeat
        );
        let agent_id = AgentId { value: "a".into() };
        assert_eq!(
            StreamRecord::from_event(scheduler::Event::agent_lost(agent_id.clone())),
            StreamRecord::Event(Event::AgentLost(agent_id.clone()))
        );
        let executor_id = ExecutorId { value: "e".into() };
        assert_eq!(
            StreamRecord::from_event(scheduler::Event::executor_ended(
                agent_id.clone(),
                executor_id.clone(),
                Some(9)
            )),
            StreamRecord::Event(Event::ExecutorEnded {
                agent_id: Some(agent_id),
                executor_id,
                wait_status: Some(9)
            })
        );
        assert_eq!(
            StreamRecord::from_event(scheduler::Event::error("no")),
            StreamRecord::Event(Event::Refused("no".into()))
        );
    }

    #[test]
    fn an_unknown_type_or_a_missing_payload_is_no_event() {
        let mut event = scheduler::Event {
            r#type: Some(77),
            ..scheduler::Event::default()
        };
        assert_eq!(
            StreamRecord::from_event(event.clone()),
            StreamRecord::Unknown(77)
        );
        event.r#type = Some(Type::Offers as i32);
        assert_eq!(
            StreamRecord::from_event(event),
            StreamRecord::Unknown(Type::Offers as i32)
        );
    }
}
