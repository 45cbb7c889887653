//! Marathon's `/v2/events`, as server-sent events. The `id` of an event is its position in the log, which is the same
//! on every master: a client that sends it back as `Last-Event-ID` misses nothing.
//!
//! A *frame* is the text of one event, and `:` begins a comment. There is a *gap* if this master does not have all
//! events after the client's position. The client then gets the newest event of each app instead.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use futures::{StreamExt as _, stream};
use regency_services::Error;
use regency_services::events::{self, StreamEvent};
use tokio::time::{Instant, timeout_at};

use super::{RequestContext, WorkloadError};
use crate::api::operator::events::EventPosition;
use crate::leader_loss;
use crate::metrics::services;
use crate::slots::Slot;

/// A silent stream gets a comment this often, so that proxies keep it open.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
const EMPTY_COMMENT: &str = ":\n";

struct Subscriber {
    context: RequestContext,
    position: EventPosition,
    _permit: Slot,
}

pub(in crate::api) async fn stream(context: RequestContext) -> Result<Response, WorkloadError> {
    let last_position = last_event_id(&context)?;
    let permit = context
        .cx
        .services
        .streams
        .try_acquire(context.caller().principal());
    let permit = permit.ok_or_else(|| {
        WorkloadError::unavailable("this master has reached --max-service-event-streams")
    })?;
    // The position is taken before the barrier, which waits until this master is up to date and may last through an
    // election. What is committed during that wait is then part of the stream.
    let (index, catalog) = context.cx.services.feed.newest();
    let commit_index = context.read_barrier().await?;
    // The stream ends when credentials or ACLs change, so that the client is authorized again.
    let policy_change = context.caller().clone().policy_changed();
    // It also ends if this master is cut off, so that the client tries another.
    let leader_loss = leader_loss::wait_until_lost(context.cx.clone());
    let now = context.cx.clock.wall();
    let position = last_position.unwrap_or(EventPosition::after_entry(index));
    let mut subscriber = Subscriber {
        context,
        position,
        _permit: permit,
    };
    let mut first_frames = format!(
        "{EMPTY_COMMENT}{}",
        subscriber.frame_if_wanted(&StreamEvent::attached(now), Some(position))
    );
    match last_position {
        // A new client may be a load balancer, which must stop using the instances that are being killed.
        None => first_frames += &subscriber.frames_without_ids(&events::being_killed(&catalog)),
        // A position beyond the log is from before the cluster was restored.
        Some(last_position) if last_position.index > commit_index => {
            first_frames += &subscriber.skip_gap()
        }
        Some(_) => {}
    }
    let rest = stream::unfold(subscriber, |mut subscriber| async {
        Some((subscriber.next_frames().await, subscriber))
    });
    let frames = stream::iter([first_frames])
        .chain(rest)
        .take_until(policy_change)
        .take_until(leader_loss)
        .map(Ok::<_, Infallible>);
    let headers = [
        (CONTENT_TYPE, "text/event-stream"),
        (CACHE_CONTROL, "no-cache"),
    ];
    Ok((headers, Body::from_stream(frames)).into_response())
}

/// The position after which the client wants to resume.
fn last_event_id(context: &RequestContext) -> Result<Option<EventPosition>, Error> {
    let last_position = context
        .header("last-event-id")
        .filter(|text| !text.is_empty())
        .map(|text| {
            text.parse::<EventPosition>()
                .map_err(|error| Error::Parameter(format!("Last-Event-ID is '{text}': {error}")))
        });
    last_position.transpose()
}

impl Subscriber {
    async fn next_frames(&mut self) -> String {
        let deadline = Instant::now() + HEARTBEAT_INTERVAL;
        let mut frames = String::new();
        while frames.is_empty() {
            let cx = &self.context.cx;
            frames = match timeout_at(deadline, cx.services.feed.events_after(self.position)).await
            {
                Ok(Some(events)) => {
                    self.position = events
                        .last()
                        .map_or(self.position, |(position, _)| *position);
                    events
                        .iter()
                        .map(|(position, event)| self.frame_if_wanted(event, Some(*position)))
                        .collect()
                }
                Ok(None) => self.skip_gap(),
                // There was no event until the heartbeat was due.
                Err(_) => EMPTY_COMMENT.to_owned(),
            };
        }
        frames
    }

    /// Jumps to the newest position, and returns the newest event of each app. These frames have no id: a client that
    /// is disconnected partway through needs all of them again.
    fn skip_gap(&mut self) -> String {
        ::metrics::counter!(services::EVENT_GAPS).increment(1);
        let (index, catalog) = self.context.cx.services.feed.newest();
        self.position = EventPosition::after_entry(index);
        self.frames_without_ids(&events::newest_of_each_app(&catalog))
    }

    fn frames_without_ids(&self, events: &[StreamEvent]) -> String {
        events
            .iter()
            .map(|event| self.frame_if_wanted(event, None))
            .collect()
    }

    /// Empty if the client does not want the event, or may not see it.
    fn frame_if_wanted(&self, event: &StreamEvent, position: Option<EventPosition>) -> String {
        let mut kinds = self.context.parameters.all("event_type").peekable();
        let is_wanted = kinds.peek().is_none() || kinds.any(|kind| kind == event.kind);
        if !is_wanted || !event.is_visible(&self.context.rights) {
            return String::new();
        }
        let id = position
            .map(|position| format!("id: {position}\n"))
            .unwrap_or_default();
        format!("event: {}\n{id}data: {}\n\n", event.kind, event.data())
    }
}
