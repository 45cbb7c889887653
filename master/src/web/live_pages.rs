//! Shared rendering of the web pages that have viewers. Each page is rendered once for all its viewers, at most twice a
//! second, and not at all without viewers.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::body::Bytes;
use maud::Markup;
use regency_auth::{Action, Caller};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::instance_usage::UsageSampler;
use super::leader_query::LeaderQuery;
use super::page::Page;
use super::page_context::PageContext;
use super::table_query::TableQuery;
use super::visitor::Visitor;
use super::{WebState, layout, leader_query};
use crate::access::view_filter::ViewFilter;
use crate::api::spawn_on_read_pool;
use crate::metrics::web;

/// Minimum time between two renderings.
const RENDER_PAUSE: Duration = Duration::from_millis(500);
/// Interval of renderings for changes outside the replicated state.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// Interval of requests to the leader for explanations.
const QUERY_INTERVAL: Duration = Duration::from_secs(2);

/// The page and permissions of viewers who share a rendering.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct RenderingKey {
    page: Page,
    /// `None` for viewers who see everything.
    restriction: Option<ViewRestriction>,
}

/// The inputs that decide which objects the ACLs hide from a viewer.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct ViewRestriction {
    principal: Option<String>,
    acl_revision: u64,
}

#[derive(Debug)]
struct Audience {
    /// The newest event, ready to be sent; empty before the first. A slow viewer skips older ones.
    updates: watch::Sender<Bytes>,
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
    /// viewers or rendering `has_failed`.
    fn visitor_or_remove_page(&self, key: &RenderingKey, has_failed: bool) -> Option<Visitor> {
        let mut audiences = self.lock();
        let audience = audiences.get(key)?;
        if !has_failed && audience.updates.receiver_count() > 0 {
            return Some(audience.visitor.clone());
        }
        audiences.remove(key);
        ::metrics::gauge!(web::WATCHED).set(audiences.len() as f64);
        None
    }
}

/// Subscribes to the events of a page; `None` if too many other pages have viewers.
pub(super) fn subscribe(
    web_state: &WebState,
    visitor: &Visitor,
    page: Page,
) -> Option<watch::Receiver<Bytes>> {
    let caller = &visitor.caller;
    let restriction = if sees_everything(caller) {
        None
    } else {
        Some(ViewRestriction {
            principal: caller.principal().map(str::to_owned),
            acl_revision: caller.revision(),
        })
    };
    let key = RenderingKey { page, restriction };
    let visitor = visitor.clone();
    let mut audiences = web_state.live_pages.lock();
    if let Some(audience) = audiences.get_mut(&key) {
        audience.visitor = visitor;
        return Some(audience.updates.subscribe());
    }
    if audiences.len() >= web_state.cx.ui.ui_live_pages_max {
        web::limit_reached("live_pages");
        return None;
    }
    let (updates, receiver) = watch::channel(Bytes::new());
    regency_runtime::spawn(render_loop(web_state.clone(), key.clone(), updates.clone()));
    audiences.insert(key, Audience { updates, visitor });
    ::metrics::gauge!(web::WATCHED).set(audiences.len() as f64);
    Some(receiver)
}

/// Whether no ACL hides anything on any page, so that the caller may get a rendering made for another principal.
fn sees_everything(caller: &Caller) -> bool {
    // These guard the stderr and outputs of runs, pools, and budgets.
    let actions = [
        Action::AccessSandboxes,
        Action::GetQuotas,
        Action::AdministerCluster,
    ];
    ViewFilter::for_caller(caller).hides_nothing()
        && actions
            .into_iter()
            .all(|action| caller.is_allowed_for_all_objects(action))
}

/// Renders a page until it has no viewers.
async fn render_loop(web_state: WebState, key: RenderingKey, updates: watch::Sender<Bytes>) {
    let mut states = web_state.cx.consensus.state();
    let mut query_cache = LeaderQueryCache::new();
    let mut usage_sampler = UsageSampler::default();
    let mut has_failed = false;
    while let Some(visitor) = web_state
        .live_pages
        .visitor_or_remove_page(&key, has_failed)
    {
        let mut context = PageContext::for_visitor(&web_state.cx, &visitor).await;
        let query = leader_query::query_for_page(&context, &key.page);
        query_cache.refresh(&web_state, &visitor, query).await;
        context.leader_query_html.clone_from(&query_cache.html);
        context.instance_usage = usage_sampler.poll(&web_state, &visitor, &context, &key.page);
        let page = key.page.clone();
        match spawn_on_read_pool(move || render_update_event(&context, &page)).await {
            Ok(event) if event == *updates.borrow() => {}
            Ok(event) => drop(updates.send_replace(event)),
            Err(error) => {
                tracing::error!(%error, page = key.page.path(), "cannot render page");
                has_failed = true;
            }
        }
        sleep(RENDER_PAUSE).await;
        let state_change = timeout(REFRESH_INTERVAL, states.changed()).await;
        if let Ok(Err(_consensus_stopped)) = state_change {
            has_failed = true;
        }
    }
}

/// The last result for the part of a page that only the leader knows, such as why a task waits.
struct LeaderQueryCache {
    html: Option<Markup>,
    next_query_time: Instant,
    /// A denied query is never repeated, since each denial is logged.
    was_denied: bool,
}

impl LeaderQueryCache {
    fn new() -> Self {
        Self {
            html: None,
            next_query_time: Instant::now(),
            was_denied: false,
        }
    }

    async fn refresh(
        &mut self,
        web_state: &WebState,
        visitor: &Visitor,
        query: Option<LeaderQuery>,
    ) {
        let Some(query) = query else {
            self.html = None;
            return;
        };
        if self.was_denied || Instant::now() < self.next_query_time {
            return;
        }
        self.html = leader_query::render_result(web_state, visitor, &query).await;
        self.was_denied = self.html.is_none();
        self.next_query_time = Instant::now() + QUERY_INTERVAL;
    }
}

/// Renders a page as a server-sent event. `state` and `news` are the ids of the HTML elements that it updates.
fn render_update_event(context: &PageContext, page: &Page) -> Bytes {
    ::metrics::counter!(web::RENDERINGS).increment(1);
    let main = page.render(context, &TableQuery::default());
    let main = main.unwrap_or_else(|| layout::notice(&page.title(), layout::NOT_FOUND_MESSAGE));
    let state = layout::status_line(&context.status_line);
    let event = json!({"page": page.path(), "state": state.0, "news": main.0});
    format!("data: {event}\n\n").into()
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};
    use regency_auth::{Access, AccessFlags, ServerKind};
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn a_principal_that_lacks_one_right_shares_no_rendering() {
        for (action, object) in [
            ("view_tasks", "users"),
            ("access_sandboxes", "users"),
            ("get_quotas", "roles"),
            ("administer_cluster", "operations"),
        ] {
            let acls = json!({action: [
                {"principals": {"values": ["admin"]}, object: {"type": "ANY"}},
                {"principals": {"values": ["viewer"]}, object: {"type": "NONE"}},
            ]});
            let arguments = AccessFlags::augment_args(clap::Command::new("master"))
                .try_get_matches_from(["master", "--acls", &acls.to_string()])
                .expect("valid arguments");
            let flags = AccessFlags::from_arg_matches(&arguments).expect("valid flags");
            let ip = [127, 0, 0, 1].into();
            let access = Access::start(&flags, ServerKind::default(), ip, regency_tls::Mode::Off)
                .expect("valid ACLs");
            assert!(sees_everything(&access.caller(Some("admin"))), "{action}");
            assert!(!sees_everything(&access.caller(Some("viewer"))), "{action}");
        }
    }
}
