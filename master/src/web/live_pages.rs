//! Shared rendering of the web pages that have viewers. Each page is rendered once for all its viewers, at most twice a
//! second, and not at all without viewers.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::body::Bytes;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::listing::TableQuery;
use super::page::Page;
use super::page_context::PageContext;
use super::visitor::Visitor;
use super::{WebState, layout, leader_query};
use crate::access::view_filter::ViewFilter;
use crate::api::spawn_on_read_pool;
use crate::metrics::web;

/// Minimum time between two renderings.
const PAUSE: Duration = Duration::from_millis(500);
/// Interval of renderings for changes outside the replicated state.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// Interval of requests to the leader for explanations.
const EXPLAIN_INTERVAL: Duration = Duration::from_secs(2);

/// The page and permissions of viewers who share a rendering.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct RenderingKey {
    page: Page,
    /// Principal and revision of the ACLs; `None` for all who see everything.
    restriction: Option<(Option<String>, u64)>,
}

#[derive(Debug)]
struct Audience {
    /// The newest event, ready to be sent; empty before the first. A slow viewer skips older ones.
    news: watch::Sender<Bytes>,
    /// The most recent visitor, who has the freshest credentials.
    visitor: Visitor,
}

/// All pages that have viewers.
#[derive(Debug, Default)]
pub(super) struct LivePages(Mutex<HashMap<RenderingKey, Audience>>);

impl LivePages {
    fn lock(&self) -> MutexGuard<'_, HashMap<RenderingKey, Audience>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the visitor on whose behalf a page is rendered next. Removes the page, under the same lock, if it has no
    /// viewers or rendering `failed`.
    fn next_visitor(&self, key: &RenderingKey, failed: bool) -> Option<Visitor> {
        let mut all = self.lock();
        let audience = all.get(key)?;
        if !failed && audience.news.receiver_count() > 0 {
            return Some(audience.visitor.clone());
        }
        all.remove(key);
        ::metrics::gauge!(web::WATCHED).set(all.len() as f64);
        None
    }
}

/// Subscribes to the events of a page; `None` if too many other pages have viewers.
pub(super) fn subscribe(
    pages: &WebState,
    visitor: &Visitor,
    page: Page,
) -> Option<watch::Receiver<Bytes>> {
    let caller = &visitor.caller;
    let restriction = (!ViewFilter::for_caller(caller).hides_nothing())
        .then(|| (caller.principal().map(str::to_owned), caller.revision()));
    let (key, visitor) = (RenderingKey { page, restriction }, visitor.clone());
    let mut all = pages.watched.lock();
    if let Some(audience) = all.get_mut(&key) {
        audience.visitor = visitor;
        return Some(audience.news.subscribe());
    }
    if all.len() >= pages.cx.ui.ui_live_pages_max {
        web::limit_reached("live_pages");
        return None;
    }
    let (news, receiver) = watch::channel(Bytes::new());
    regency_runtime::spawn(render_loop(pages.clone(), key.clone(), news.clone()));
    all.insert(key, Audience { news, visitor });
    ::metrics::gauge!(web::WATCHED).set(all.len() as f64);
    Some(receiver)
}

/// Renders a page until it has no viewers.
async fn render_loop(pages: WebState, key: RenderingKey, news: watch::Sender<Bytes>) {
    let mut states = pages.cx.consensus.state();
    let (mut answer, mut ask_at) = (None, Some(Instant::now()));
    let mut failed = false;
    while let Some(visitor) = pages.watched.next_visitor(&key, failed) {
        let mut look = PageContext::now(&pages.cx, &visitor).await;
        match leader_query::query_for_page(&look, &key.page) {
            None => answer = None,
            Some(_) if ask_at.is_none_or(|at| Instant::now() < at) => {}
            Some(question) => {
                answer = leader_query::render_result(&pages, &visitor, &question).await;
                // A refusal is logged, so it is not provoked again.
                ask_at = answer.is_some().then(|| Instant::now() + EXPLAIN_INTERVAL);
            }
        }
        look.why.clone_from(&answer);
        let page = key.page.clone();
        match spawn_on_read_pool(move || event(&look, &page)).await {
            Ok(event) if event == *news.borrow() => {}
            Ok(event) => drop(news.send_replace(event)),
            Err(error) => {
                tracing::error!(%error, page = key.page.path(), "cannot render page");
                failed = true;
            }
        }
        sleep(PAUSE).await;
        failed |= matches!(
            timeout(REFRESH_INTERVAL, states.changed()).await,
            Ok(Err(_stopped))
        );
    }
}

fn event(look: &PageContext, page: &Page) -> Bytes {
    ::metrics::counter!(web::RENDERINGS).increment(1);
    let main = page.render(look, &TableQuery::default());
    let main = main.unwrap_or_else(|| layout::notice(&page.title(), layout::UNKNOWN));
    let state = layout::status_line(&look.standing);
    let news = json!({"page": page.path(), "state": state.0, "news": main.0});
    format!("data: {news}\n\n").into()
}
