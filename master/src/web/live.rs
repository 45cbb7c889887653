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

    fn send(&self, event: Bytes) -> Result<Bytes, Infallible> {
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
    State(pages): State<WebState>,
    Query(given): Query<Vec<(String, String)>>,
    visitor: Visitor,
) -> Response<Body> {
    let paths = given.iter().filter(|(name, _)| name == "page");
    let wanted: Option<Vec<Page>> = paths.map(|(_, path)| Page::from_path(path)).collect();
    let Some(wanted) = wanted.filter(|wanted| wanted.len() <= PAGES_MAX) else {
        let why =
            format!("'page' is the path of a page, as in /ui/agents, up to {PAGES_MAX} times");
        return text(StatusCode::BAD_REQUEST, why);
    };
    let Some(permit) = pages.streams.try_acquire(visitor.caller.principal()) else {
        web::limit_reached("streams");
        return text(
            StatusCode::SERVICE_UNAVAILABLE,
            "as many browsers as --ui-streams-max allows get updates; reload the page to see news",
        );
    };
    let open = StreamGuard::new(permit);
    let all = wanted
        .into_iter()
        .map(|page| page_updates(&pages, &visitor, page));
    let events = stream::select_all(all.chain([pulses(pages.cx.clone())]));
    let events = events
        // When credentials or ACLs change, the browser has to ask again.
        .take_until(visitor.caller.policy_changed())
        .map(move |event| open.send(event));
    let headers = [
        ("content-type", "text/event-stream"),
        ("cache-control", "no-store"),
    ];
    (headers, Body::from_stream(events)).into_response()
}

fn page_updates(pages: &WebState, visitor: &Visitor, page: Page) -> BoxStream<'static, Bytes> {
    let still = format!("event: still\ndata: {}\n\n", json!({"page": page.path()}));
    let still = stream::once(ready(Bytes::from(still)));
    let Some(mut news) = live_pages::subscribe(pages, visitor, page) else {
        return still.boxed();
    };
    news.mark_changed();
    let events = stream::unfold(news, |mut news| async move {
        news.changed().await.ok()?;
        let event = news.borrow_and_update().clone();
        Some((event, news))
    });
    events
        .filter(|event| ready(!event.is_empty()))
        .chain(still)
        .boxed()
}

fn pulses(cx: MasterContext) -> BoxStream<'static, Bytes> {
    let ticks = stream::once(ready(())).chain(stream::repeat(PULSE_EVERY).then(sleep));
    let pulses = ticks.map(move |()| {
        let standing = StatusLine::now(&cx);
        let age_ms = standing.age.map(|age| age.as_millis());
        let pulse = json!({"state": layout::status_line(&standing).0, "age_ms": age_ms});
        format!("event: pulse\ndata: {pulse}\n\n").into()
    });
    pulses.boxed()
}
