//! Live updates of web pages: `/ui/live?page=PATH&page=PATH…` sends server-sent events for all tabs of a browser.
//!
//! | event | data | when |
//! |---|---|---|
//! | without a name | `page`, and as HTML its `news` and the `state` of the cluster | the page changed |
//! | `pulse` | `state`, and the `age_ms` of this master's data | five times a second, so that a frozen master is noticed |
//! | `still` | `page` | no updates follow: it is beyond `--ui-live-pages-max`, or cannot be rendered |

use std::convert::Infallible;
use std::future::ready;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{Query, State};
use axum::http::{Response, StatusCode};
use axum::response::IntoResponse as _;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use serde_json::json;
use tokio::time::sleep;

use super::page::Page;
use super::page_context::StatusLine;
use super::visitor::Visitor;
use super::{WebState, layout, live_pages};
use crate::api::text;
use crate::context::MasterContext;
use crate::metrics::web;
use crate::slots::Slot;

const PULSE_EVERY: Duration = Duration::from_millis(200);
/// Maximum number of pages per stream; `stream.js` requests no more.
const PAGES_MAX: usize = 32;

/// Counts a stream while it is open.
struct StreamGuard {
    _permit: Slot,
}

impl StreamGuard {
    fn new(permit: Slot) -> Self {
        ::metrics::gauge!(web::STREAMS).increment(1);
        Self { _permit: permit }
    }

    fn count_sent_bytes(&self, event: Bytes) -> Result<Bytes, Infallible> {
        ::metrics::counter!(web::SENT_BYTES).increment(event.len() as u64);
        Ok(event)
    }
}

impl Drop for StreamGuard {
    fn drop(&mut self) {
        ::metrics::gauge!(web::STREAMS).decrement(1);
    }
}

pub(super) async fn live(
    State(web_state): State<WebState>,
    Query(parameters): Query<Vec<(String, String)>>,
    visitor: Visitor,
) -> Response<Body> {
    let paths = parameters.iter().filter(|(name, _)| name == "page");
    let pages: Option<Vec<Page>> = paths.map(|(_, path)| Page::from_path(path)).collect();
    let Some(pages) = pages.filter(|pages| pages.len() <= PAGES_MAX) else {
        let message =
            format!("'page' is the path of a page, as in /ui/agents, up to {PAGES_MAX} times");
        return text(StatusCode::BAD_REQUEST, message);
    };
    let Some(permit) = web_state.streams.try_acquire(visitor.caller.principal()) else {
        web::limit_reached("streams");
        return text(
            StatusCode::SERVICE_UNAVAILABLE,
            "as many browsers as --ui-streams-max allows get updates; reload the page to see news",
        );
    };
    let guard = StreamGuard::new(permit);
    let page_streams = pages
        .into_iter()
        .map(|page| page_updates(&web_state, &visitor, page));
    let events = stream::select_all(page_streams.chain([pulses(web_state.cx.clone())]));
    let events = events
        // When credentials or ACLs change, the browser has to authenticate again.
        .take_until(visitor.caller.policy_changed())
        // The closure owns the guard, which therefore lives as long as the stream.
        .map(move |event| guard.count_sent_bytes(event));
    let headers = [
        ("content-type", "text/event-stream"),
        ("cache-control", "no-store"),
    ];
    (headers, Body::from_stream(events)).into_response()
}

fn page_updates(web_state: &WebState, visitor: &Visitor, page: Page) -> BoxStream<'static, Bytes> {
    let no_more_updates_event = format!("event: still\ndata: {}\n\n", json!({"page": page.path()}));
    let no_more_updates_event = stream::once(ready(Bytes::from(no_more_updates_event)));
    let Some(mut updates) = live_pages::subscribe(web_state, visitor, page) else {
        return no_more_updates_event.boxed();
    };
    // Start with the current event. It is empty, and is left out below, until the page is first rendered.
    updates.mark_changed();
    let events = stream::unfold(updates, |mut updates| async move {
        updates.changed().await.ok()?;
        let event = updates.borrow_and_update().clone();
        Some((event, updates))
    });
    events
        .filter(|event| ready(!event.is_empty()))
        .chain(no_more_updates_event)
        .boxed()
}

fn pulses(cx: MasterContext) -> BoxStream<'static, Bytes> {
    let ticks = stream::once(ready(())).chain(stream::repeat(PULSE_EVERY).then(sleep));
    let pulses = ticks.map(move |()| {
        let status_line = StatusLine::now(&cx);
        let age_ms = status_line.age.map(|age| age.as_millis());
        let pulse = json!({"state": layout::status_line(&status_line).0, "age_ms": age_ms});
        format!("event: pulse\ndata: {pulse}\n\n").into()
    });
    pulses.boxed()
}
