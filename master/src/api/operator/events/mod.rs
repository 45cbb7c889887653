//! The operator API's SUBSCRIBE call: a stream of cluster events.
//!
//! Every master derives the events from the entries that it applies, so all send the same events in the same order.
//! Each event has an [`EventPosition`] in the log, with which a subscriber that lost its master resumes on another one
//! without gaps or repetitions:
//!
//! - The header [`AFTER_HEADER`], or the parameter `after`, requests positions: every event then has a member
//!   `regency_position`.
//! - Its value is the last position that the subscriber received, or `0` for a new one. If this master still has all
//!   later events, SUBSCRIBED comes without `get_state` and those events follow. Otherwise `get_state` is present and
//!   replaces the subscriber's state.
//!
//! Without the header the stream is as in Mesos.
//!
//! The *hub* turns applied entries into events, keeps the recent ones, and queues them for each subscriber.

mod hub;
mod log_feed;
mod queue;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{Extensions, HeaderMap, Response, StatusCode, Version};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use regency_wire::ContentType;

pub use crate::query::event_position::{EventPosition, ParsePositionError};
pub use hub::{EventHub, EventLimits};
pub(crate) use log_feed::follow_log;

use self::hub::{StreamFormat, Subscription};
use super::authorized::Operator;
use super::consistency::{self, MIN_INDEX_WAIT_MAX};
use super::error::OperatorError;
use super::parameters::{Parameters, parse_query};
use super::reply::{ok_with_body, with_index};
use super::{LeaderLocation, OperatorContext, Unavailable};
use crate::access::view_filter::ViewFilter;
use crate::api::read_pool::spawn_on_read_pool;
use crate::query::v1::events::{heartbeat, subscribed};

/// Request header: the position after which the stream resumes.
pub const AFTER_HEADER: &str = "x-regency-after";

/// Interval of heartbeats, as announced in SUBSCRIBED.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);

/// Marks a response that never ends. It is not compressed, because a compressor holds back small writes.
#[derive(Debug, Clone, Copy)]
struct StreamingResponse;

/// Whether a response is not an endless stream.
pub(super) fn is_finite(_: StatusCode, _: Version, _: &HeaderMap, extensions: &Extensions) -> bool {
    extensions.get::<StreamingResponse>().is_none()
}

/// Opens a stream.
pub(super) async fn subscribe<C: OperatorContext>(
    cx: &Operator<C>,
    parts: &Parts,
    content: ContentType,
) -> Result<Response<Body>, OperatorError> {
    let parameters = parse_query(parts)?;
    let after = parse_resume_position(parts, &parameters)?;
    let index = wait_for_start_index(cx, parts, &parameters, after).await?;
    if cx.leader() == LeaderLocation::Nowhere {
        return Err(Unavailable("no leader is known".to_owned()).into());
    }
    let hub = cx.events();
    wait_until_published(hub, index).await?;
    let format = StreamFormat {
        content,
        includes_positions: after.is_some(),
    };
    let filter = ViewFilter::for_caller(&cx.caller);
    let Subscription {
        state,
        position,
        missed,
        queue,
    } = hub.subscribe(format, after, filter.clone());
    // The state may be large, so SUBSCRIBED is filtered and encoded on the thread pool for reads.
    let hub = Arc::clone(hub);
    let state_filter = filter.clone();
    let encode_subscribed = move || {
        let state = state.map(|state| {
            if state_filter.hides_nothing() {
                state
            } else {
                state.filtered(&state_filter)
            }
        });
        format.encode_record(subscribed(state.as_ref(), hub.identity()), position)
    };
    let subscribed_record = spawn_on_read_pool(encode_subscribed)
        .await
        .map_err(|error| {
            tracing::error!(%error, "cannot encode first event of stream");
            Unavailable("the state could not be written".to_owned())
        })?;
    let first = [
        subscribed_record,
        format.encode_record(heartbeat(), position),
    ];
    let missed = missed
        .into_iter()
        .filter_map(move |event| event.encode_record(format, &filter));
    // The stream ends when credentials or ACLs change, so that the subscriber is authorized again.
    let records = stream::iter(first)
        .chain(stream::iter(missed))
        .chain(queue)
        .take_until(cx.caller.clone().policy_changed())
        .map(Ok::<Bytes, std::convert::Infallible>);
    let streaming = ok_with_body(content.media_type(), Body::from_stream(records));
    let mut response = with_index(streaming, position.index);
    response.extensions_mut().insert(StreamingResponse);
    Ok(response)
}

/// Waits until this master has applied a log index that meets the request's consistency options, and is not before
/// `after`. Returns that index.
async fn wait_for_start_index<C: OperatorContext>(
    cx: &Operator<C>,
    parts: &Parts,
    parameters: &Parameters,
    after: Option<EventPosition>,
) -> Result<u64, OperatorError> {
    // Only the index of the view is used, so it needs no filter.
    let mut index = consistency::filtered_view(ViewFilter::default(), cx, parts, parameters)
        .await?
        .index;
    if let Some(after) = after.filter(|after| after.index > index) {
        cx.wait_applied(after.index, MIN_INDEX_WAIT_MAX).await?;
        index = after.index;
    }
    Ok(index)
}

/// Waits for the events of the entry `index`, which the hub publishes shortly after the entry is applied.
async fn wait_until_published(hub: &EventHub, index: u64) -> Result<(), Unavailable> {
    let mut published_index = hub.watch_published_index();
    let caught_up = published_index.wait_for(|published| *published >= index);
    match tokio::time::timeout(MIN_INDEX_WAIT_MAX, caught_up).await {
        Ok(Ok(_)) => Ok(()),
        _ => Err(Unavailable(format!(
            "events of entry {index} are not available yet"
        ))),
    }
}

/// Returns the position up to which the subscriber already has events, if it wants positions.
fn parse_resume_position(
    parts: &Parts,
    parameters: &Parameters,
) -> Result<Option<EventPosition>, OperatorError> {
    let (name, text) = match parameters.get("after") {
        Some(text) => ("after", text.as_str()),
        None => match parts.headers.get(AFTER_HEADER) {
            Some(value) => (AFTER_HEADER, value.to_str().unwrap_or("?")),
            None => return Ok(None),
        },
    };
    let malformed = |error: ParsePositionError| {
        OperatorError::Malformed(format!("'{name}' is '{text}': {error}"))
    };
    text.parse().map(Some).map_err(malformed)
}

#[cfg(test)]
mod tests;
