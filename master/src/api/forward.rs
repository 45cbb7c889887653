//! Middleware that forwards leader-only requests to the leader, so that clients can use any master.
//!
//! A handler responds with a redirect to the leader, as in Mesos. This middleware follows it, since many clients
//! cannot, or drop their credentials when they do. The scheduler API keeps its redirects, because a framework must
//! connect to the leader itself.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{FromRequest as _, Request, State};
use axum::http::header::ORIGIN;
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, Response, StatusCode};
use axum::middleware::Next;
use axum::response::IntoResponse as _;
use regency_auth::Caller;
use regency_http::{Http, RequestError};
use regency_runtime::IdGenerator;
use tokio::time::Instant;

use super::latency::CallName;
use super::responses::{LeaderRedirect, text};
use crate::metrics;

/// Header of a forwarded request: the node id of the forwarding master. Such a request is not forwarded again.
const FORWARDED_BY: HeaderName = HeaderName::from_static("regency-forwarded-by");
/// Header of a write, set by the first master that receives it, so that the leader can distinguish
/// a retry from a second request.
pub(super) const REQUEST_ID: HeaderName = HeaderName::from_static("regency-request-id");
/// Timeout for the start of the leader's response. Membership changes take longest.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for finding a reachable leader.
const LEADER_SEARCH_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Extension of a redirect: the leader detects a repeated request, so it may be resent if its response is lost.
#[derive(Debug, Clone, Copy)]
pub(super) struct Idempotent;

/// The handles needed to forward a request.
#[derive(Debug, Clone)]
pub(crate) struct Forwarder {
    pub(crate) http: Http,
    /// This master, for the leader's log and against circles.
    pub(crate) node: u64,
    pub(crate) ids: Arc<dyn IdGenerator>,
}

/// Handles a request locally, or returns the leader's response.
pub(crate) async fn to_leader(
    State(forwarder): State<Forwarder>,
    request: Request,
    next: Next,
) -> Response<Body> {
    if request.headers().contains_key(FORWARDED_BY) {
        return next.run(request).await;
    }
    let (mut head, body) = request.into_parts();
    if !head.method.is_safe() {
        let id = HeaderValue::from_str(&format!("{:032x}", forwarder.ids.uuid()));
        head.headers
            .insert(REQUEST_ID, id.expect("digits are ASCII"));
    }
    // With the bound, and the refusals, of a handler that reads the body.
    let body = match Bytes::from_request(Request::from_parts(head.clone(), body), &()).await {
        Ok(body) => body,
        Err(refused) => return refused.into_response(),
    };
    let mut deadline = None;
    loop {
        let response = next.clone().run(clone_request(&head, &body)).await;
        let Some(LeaderRedirect(leader)) = response.extensions().get().cloned() else {
            return response;
        };
        let is_repeatable = response.extensions().get::<Idempotent>().is_some();
        // Not before: a handler may itself have waited for a leader.
        let deadline = *deadline.get_or_insert_with(|| Instant::now() + LEADER_SEARCH_TIMEOUT);
        match forwarder.send(&leader, &head, body.clone()).await {
            // That master is no longer the leader and did nothing, so the request is retried at the current leader.
            Ok(answer) if answer.status() == StatusCode::TEMPORARY_REDIRECT => {}
            Ok(answer) => {
                count("answered");
                let mut answer = answer.map(Body::new);
                CallName::copy(&response, &mut answer);
                return answer;
            }
            Err(error) if error.was_not_sent() || is_repeatable => {
                tracing::debug!(%leader, %error, "cannot reach leader; looking for it again");
            }
            Err(error) => {
                count("unknown");
                return unavailable(format!(
                    "no answer from the leader at {leader}; the request may have been carried out: {error}"
                ));
            }
        }
        if Instant::now() >= deadline {
            count("unreachable");
            return unavailable(format!(
                "the leader changes, or {leader} cannot be reached; try again"
            ));
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

fn unavailable(why: String) -> Response<Body> {
    text(StatusCode::SERVICE_UNAVAILABLE, why)
}

fn count(result: &'static str) {
    ::metrics::counter!(metrics::FORWARDED, metrics::RESULT => result).increment(1);
}

impl Forwarder {
    async fn send(
        &self,
        leader: &str,
        head: &Parts,
        body: Bytes,
    ) -> Result<Response<hyper::body::Incoming>, RequestError> {
        let mut head = head.clone();
        let node = HeaderValue::from(self.node);
        head.headers.insert(FORWARDED_BY, node);
        let caller = head.extensions.get::<Caller>().cloned().unwrap_or_default();
        caller.set_forwarded_principal(&mut head.headers);
        // It was compared with the host that the client asked, which the leader is not.
        head.headers.remove(ORIGIN);
        let path = head.uri.path_and_query().map_or("/", |path| path.as_str());
        let path = path.to_owned();
        self.http
            .forward(leader, &path, &head, body, ANSWER_TIMEOUT)
            .await
    }
}

/// A copy of the request.
fn clone_request(head: &Parts, body: &Bytes) -> Request {
    Request::from_parts(head.clone(), Body::from(body.clone()))
}
