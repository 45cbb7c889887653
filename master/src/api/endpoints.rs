//! The route `/regency/endpoints`, and the background loop that publishes changes to its streams. Every master answers
//! from its own state; no request is forwarded to the leader.
//!
//! The route lists the addresses of tasks. Its stream is lines of JSON: the whole list first, and then the changes.
//!
//! A *follower* is a client of the stream here (`?follow=true`), usually `regency discovery`, and not a Raft
//! follower.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use futures::{StreamExt as _, stream};
use regency_api::endpoints::HEARTBEAT_INTERVAL;
use regency_auth::Action;
use regency_endpoints::{Member, Snapshot};
use regency_runtime::spawn_blocking;
use regency_services::{Error, PathId, Rights, Unrestricted};
use regency_workload::restore;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::spawn_on_read_pool;
use super::workload::{RequestContext, WorkloadError};
use crate::access::permissions::may_view_all_endpoints;
use crate::access::realm::agent_name;
use crate::context::MasterContext;
use crate::endpoints::Follower;

pub(super) const NDJSON: &str = "application/x-ndjson";

/// The minimum interval between two reads of the state.
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// A line costs a write for each follower. With this pause after it, a busy cluster sends fewer and longer lines, and
/// spends a bounded share of its time on them.
const PAUSE_PER_FOLLOWER: Duration = Duration::from_micros(800);
/// A master counts as behind if no read barrier succeeds for this long, which is longer than an election.
const BARRIER_TIMEOUT: Duration = Duration::from_millis(1500);
const BARRIER_RETRY: Duration = Duration::from_millis(100);
/// How long a new follower waits for `publish` to provide a list that is recent enough to begin its stream.
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn get(request: RequestContext) -> Result<Response, WorkloadError> {
    let follows = request.parameters.bool_or("follow", false)?;
    let app = request.parameters.text("app").map(|id| PathId::new(&id));
    let app = app
        .transpose()
        .map_err(|reason| Error::Parameter(format!("app: {reason}")))?;
    if follows && app.is_some() {
        return Err(Error::Parameter(
            "a stream has all endpoints; leave out 'app' or 'follow'".to_owned(),
        )
        .into());
    }
    let scope = authorize(&request, app.is_some())?;
    let index = request.read_barrier().await?;
    if follows {
        return follow(request, index).await;
    }
    let response = spawn_on_read_pool(move || {
        let RequestContext { cx, rights, .. } = &request;
        let Some(app) = app else {
            return Ok(Json(snapshot(cx).list()).into_response());
        };
        let rights: &dyn Rights = match scope {
            EndpointScope::All => &Unrestricted,
            EndpointScope::VisibleApp => rights,
        };
        // Fails if the app is unknown, or hidden from the caller.
        cx.services.catalog(&cx.consensus).app(&app, rights)?;
        Ok(Json(snapshot(cx).list_of_app(&app)).into_response())
    });
    response.await?
}

/// The endpoints that a caller may read.
enum EndpointScope {
    All,
    /// Only those of the app that the request names, if the caller may see that app.
    VisibleApp,
}

/// A list is refused rather than filtered, because its reader would take it for complete.
fn authorize(request: &RequestContext, names_app: bool) -> Result<EndpointScope, WorkloadError> {
    // A caller with an agent's certificate needs only the right to register.
    if let Some(name) = agent_name(&request.head) {
        request
            .cx
            .access
            .caller(Some(name))
            .authorize(Action::RegisterAgents, None)?;
        return Ok(EndpointScope::All);
    }
    if may_view_all_endpoints(request.caller()) {
        return Ok(EndpointScope::All);
    }
    if names_app {
        return Ok(EndpointScope::VisibleApp);
    }
    // The caller lacks this right. The call records the refusal, and succeeds only if the ACLs are not enforced.
    request.caller().authorize(Action::ViewEndpoints, None)?;
    Ok(EndpointScope::All)
}

/// Streams the endpoints, beginning with a list that includes the log entry `index`. The stream ends when credentials or
/// ACLs change, so that its client is authorized again.
async fn follow(request: RequestContext, index: u64) -> Result<Response, WorkloadError> {
    let RequestContext { cx, rights, .. } = request;
    // Until the agents report, a restored cluster has only the tasks of its backup. Clients keep their newer endpoints.
    if restore::awaits_agents(&cx.consensus.state().get().state) {
        return Err(WorkloadError::unavailable(
            "the restored cluster waits for the reports of its agents",
        ));
    }
    if cx.consensus.state().get().state.cluster().is_none() {
        return Err(WorkloadError::unavailable(
            "this cluster has had no leader yet",
        ));
    }
    let (stream_start, follower) =
        timeout(JOIN_TIMEOUT, cx.endpoints.join(rights.principal(), index))
            .await
            .map_err(|_| WorkloadError::unavailable("this master hears no leader"))?
            .ok_or_else(|| {
                WorkloadError::unavailable("this master has reached --max-endpoint-streams")
            })?;
    // The first line is the whole list, which may take long to encode.
    let first_line = spawn_on_read_pool(move || stream_start.complete_line()).await?;
    let changes = stream::unfold(follower, |mut follower: Follower| async {
        Some((follower.next_line().await?, follower))
    });
    let lines = stream::iter(first_line).chain(changes.take_until(rights.0.policy_changed()));
    let headers = [(CONTENT_TYPE, NDJSON), (CACHE_CONTROL, "no-cache")];
    Ok((headers, Body::from_stream(lines.map(Ok::<_, Infallible>))).into_response())
}

/// The endpoints and masters in the newest applied state. Unchanged data is shared with the previous snapshot.
fn snapshot(cx: &MasterContext) -> Snapshot {
    let previous_snapshot = cx.endpoints.snapshot();
    let (index, catalog) = cx.services.feed.caught_up(&cx.consensus.state());
    let members = cx
        .consensus
        .members()
        .members
        .into_iter()
        .map(|member| Member {
            node: member.node,
            hostname: member.hostname,
            http: member.http,
        });
    let has_acls = cx.access.enforces_acls();
    Snapshot::new(
        index,
        catalog,
        members.collect(),
        has_acls,
        previous_snapshot.as_ref(),
    )
}

/// Publishes while there are followers. A master without any does nothing.
pub(super) async fn publish(cx: MasterContext) {
    loop {
        cx.endpoints.joined.notified().await;
        publish_while_followed(&cx).await;
        cx.endpoints.close();
    }
}

/// Completes when this master may have missed entries, because it has no contact with a leader or applies them late.
async fn wait_until_behind(cx: MasterContext) {
    loop {
        sleep(HEARTBEAT_INTERVAL).await;
        let barrier = async {
            while cx.consensus.read_barrier().await.is_err() {
                sleep(BARRIER_RETRY).await;
            }
        };
        if timeout(BARRIER_TIMEOUT, barrier).await.is_err() {
            return;
        }
    }
}

fn pause_after_line(n_followers: usize) -> Duration {
    (PAUSE_PER_FOLLOWER * n_followers as u32).clamp(PAUSE_MIN, HEARTBEAT_INTERVAL)
}

/// Publishes changes until no follower is left, or this master falls behind, so that followers switch to another
/// master.
async fn publish_while_followed(cx: &MasterContext) {
    let mut fallen_behind = pin!(wait_until_behind(cx.clone()));
    let mut states = cx.consensus.state();
    let mut last_line = Instant::now();
    while cx.endpoints.n_followers() > 0 {
        let context = cx.clone();
        let has_changes =
            match spawn_blocking(move || context.endpoints.publish(snapshot(&context))).await {
                Ok(has_changes) => has_changes,
                Err(error) => return tracing::error!(%error, "cannot publish endpoints"),
            };
        if has_changes {
            last_line = Instant::now();
        } else if last_line.elapsed() >= HEARTBEAT_INTERVAL {
            cx.endpoints.send_heartbeat();
            last_line = Instant::now();
        }
        let pause = if has_changes {
            pause_after_line(cx.endpoints.n_followers())
        } else {
            PAUSE_MIN
        };
        let next_state = async {
            sleep(pause).await;
            states.changed().await
        };
        tokio::select! {
            biased;
            () = &mut fallen_behind => return,
            changed = next_state => if changed.is_err() { return },
            () = sleep_until(last_line + HEARTBEAT_INTERVAL) => {}
        }
    }
}
