//! Middleware that forwards leader-only requests to the leader, so that clients can use any master.
//!
//! A handler responds with a redirect to the leader, as in Mesos. This middleware follows it, since many clients
//! cannot, or drop their credentials when they do. The scheduler API keeps its redirects, because a framework must
//! connect to the leader itself.
//!
//! During an election, a request waits up to 5 s: it is tried again for as long as it was certainly not applied.
//!
//! If the leader's response is lost, a *repeatable* request is sent again: a read, or a write whose repetition the
//! leader detects. Any other request gets a 503 which says that its outcome is unknown.

mod succession;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{FromRequest as _, Request, State};
use axum::http::header::ORIGIN;
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, Response, StatusCode};
use axum::middleware::Next;
use axum::response::IntoResponse as _;
use regency_auth::Caller;
use regency_http::server::DrainExemption;
use regency_http::{Http, RequestError};
use regency_raft_store::Leadership;
use regency_runtime::IdGenerator;
use regency_types::Term;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

use self::succession::SuccessorWatch;
use super::latency::CallName;
use super::responses::{LeaderRedirect, NOT_APPLIED, text};
use crate::metrics;

/// Header of a forwarded request: the node id of the forwarding master. Such a request is not forwarded again.
const FORWARDED_BY: HeaderName = HeaderName::from_static("regency-forwarded-by");
/// Header of a write, set by the client or else by the first master that receives it, so that the leader can
/// distinguish a retry from a second request.
pub(super) const REQUEST_ID: HeaderName = HeaderName::from_static("regency-request-id");
/// Timeout for the start of the leader's response. Membership changes take longest.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// A connection on which no bytes of a request are acknowledged for this long is dead, or loses large packets. One more
/// attempt then fits into [`LEADER_SEARCH_TIMEOUT`].
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(3);
/// Time limit for finding a reachable leader.
const LEADER_SEARCH_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Extension of a redirect: the leader detects a repeated request, so it may be resent if its response is lost.
#[derive(Debug, Clone, Copy)]
pub(super) struct Idempotent;

/// The handles needed to forward a request.
#[derive(Debug, Clone)]
pub(crate) struct Forwarder {
    /// The HTTP client of the current term. Older connections may lead to a machine that restarted without closing
    /// them.
    pool: Arc<Mutex<(Term, Http)>>,
    leadership: Arc<watch::Receiver<Leadership>>,
    /// This master's id, sent in [`FORWARDED_BY`] to prevent forwarding loops.
    node: u64,
    ids: Arc<dyn IdGenerator>,
    /// Notified when the leader gives no answer to an attempt.
    unanswered: Arc<Notify>,
}

/// Handles a request locally, or returns the leader's response. Handlers find the [`Forwarder`] among the extensions.
pub(crate) async fn to_leader(
    State(forwarder): State<Forwarder>,
    request: Request,
    next: Next,
) -> Response<Body> {
    let (mut head, body) = request.into_parts();
    head.extensions.insert(forwarder.clone());
    forwarder.ensure_request_id(&mut head);
    // The extractor applies the same size limit and errors as in a handler.
    let body = match Bytes::from_request(Request::from_parts(head.clone(), body), &()).await {
        Ok(body) => body,
        Err(error) => return error.into_response(),
    };
    let handle_locally = || next.clone().run(clone_request(&head, &body));
    forwarder.run_at_leader(&head, &body, handle_locally).await
}

impl Forwarder {
    /// Returns the response of `handle_locally` or, if that redirects, that of the leader to `head` and `body`.
    ///
    /// Each pass of the loop runs the local handler again, because this master may have become the leader.
    pub(super) async fn run_at_leader<F: Future<Output = Response<Body>>>(
        &self,
        head: &Parts,
        body: &Bytes,
        handle_locally: impl Fn() -> F,
    ) -> Response<Body> {
        if head.headers.contains_key(FORWARDED_BY) {
            let mut response = handle_locally().await;
            // A master finds the next leader by itself. If its connection were closed just as it sends a write, the
            // outcome would be unknown.
            response.extensions_mut().insert(DrainExemption);
            return response;
        }
        let received_at = Instant::now();
        let mut search_deadline = None;
        loop {
            // Created before the handler names a leader, so that no leader change is missed.
            let mut successor = SuccessorWatch::new(&self.leadership);
            let mut local_response = handle_locally().await;
            // The search for a reachable leader begins at the first response, and not at `received_at`, because the
            // local handler may have waited for an election.
            let deadline =
                *search_deadline.get_or_insert_with(|| Instant::now() + LEADER_SEARCH_TIMEOUT);
            let Some(LeaderRedirect(leader)) = local_response.extensions().get().cloned() else {
                let needs_leader = local_response.headers_mut().remove(NOT_APPLIED).is_some();
                if !needs_leader || Instant::now() >= deadline {
                    return local_response;
                }
                sleep(RETRY_INTERVAL).await;
                continue;
            };
            let is_repeatable =
                head.method.is_safe() || local_response.extensions().get::<Idempotent>().is_some();
            let attempt = self.attempt(&leader, head, body, is_repeatable, &mut successor);
            match attempt.await {
                AttemptOutcome::Answered(leader_response) => {
                    count_forwarded("answered");
                    let mut leader_response = leader_response
                        .map(|body| successor.fail_body_once_replaced(leader, Body::new(body)));
                    // The latency metric needs the name that the local handler gave to the call.
                    CallName::copy(&local_response, &mut leader_response);
                    return leader_response;
                }
                AttemptOutcome::Unknown(error) => {
                    return unknown_outcome(&leader, &error.to_string());
                }
                AttemptOutcome::LeaderReplaced => {
                    let may_resend = is_repeatable && received_at.elapsed() < ANSWER_TIMEOUT;
                    if !may_resend {
                        return unknown_outcome(&leader, "another master leads now");
                    }
                    count_forwarded("repeated");
                    // The search for the new leader gets its full time.
                    search_deadline = None;
                }
                AttemptOutcome::SafeToRetry => {
                    if Instant::now() >= deadline {
                        return leader_unreachable(&leader);
                    }
                    tokio::select! {
                        () = sleep(RETRY_INTERVAL) => {}
                        () = successor.wait_until_replaced(&leader) => {}
                    }
                }
            }
        }
    }
}

/// The outcome of sending a request to the presumed leader once.
enum AttemptOutcome {
    Answered(Response<hyper::body::Incoming>),
    /// The request cannot be repeated, and may have been carried out.
    Unknown(RequestError),
    /// Another master became the leader before a response arrived.
    LeaderReplaced,
    /// That master no longer leads or cannot be reached. It did nothing, or the request is repeatable.
    SafeToRetry,
}

fn is_request_id(value: &HeaderValue) -> bool {
    value.len() == 32 && value.as_bytes().iter().all(u8::is_ascii_hexdigit)
}

fn unknown_outcome(leader: &str, reason: &str) -> Response<Body> {
    count_forwarded("unknown");
    unavailable(format!(
        "no answer from the leader at {leader}; the request may have been carried out: {reason}"
    ))
}

fn leader_unreachable(leader: &str) -> Response<Body> {
    count_forwarded("unreachable");
    unavailable(format!(
        "the leader changes, or {leader} cannot be reached; try again"
    ))
}

fn unavailable(reason: String) -> Response<Body> {
    text(StatusCode::SERVICE_UNAVAILABLE, reason)
}

fn count_forwarded(result: &'static str) {
    ::metrics::counter!(metrics::FORWARDED, metrics::RESULT => result).increment(1);
}

impl Forwarder {
    pub(crate) fn new(
        http: Http,
        node: u64,
        ids: Arc<dyn IdGenerator>,
        leadership: watch::Receiver<Leadership>,
        unanswered: Arc<Notify>,
    ) -> Self {
        Self {
            pool: Arc::new(Mutex::new((
                Term(0),
                http.with_dead_peer_detection(UNACKNOWLEDGED_MAX),
            ))),
            leadership: Arc::new(leadership),
            node,
            ids,
            unanswered,
        }
    }

    /// Gives a write a [`REQUEST_ID`], unless the client has sent a valid one.
    fn ensure_request_id(&self, head: &mut Parts) {
        let is_write = !head.method.is_safe();
        if is_write && !head.headers.get(REQUEST_ID).is_some_and(is_request_id) {
            let id = HeaderValue::from_str(&format!("{:032x}", self.ids.uuid()));
            head.headers
                .insert(REQUEST_ID, id.expect("digits are ASCII"));
        }
    }

    fn client_for_current_term(&self) -> Http {
        let term = self.leadership.borrow().term;
        let mut pool = self.pool.lock().unwrap_or_else(PoisonError::into_inner);
        let (client_term, client) = &mut *pool;
        if *client_term < term {
            *client_term = term;
            *client = client.with_own_connections();
        }
        client.clone()
    }

    /// What has killed one connection may have killed the idle ones too.
    fn drop_idle_connections(&self) {
        let mut pool = self.pool.lock().unwrap_or_else(PoisonError::into_inner);
        let (_, client) = &mut *pool;
        *client = client.with_own_connections();
    }

    async fn attempt(
        &self,
        leader: &str,
        head: &Parts,
        body: &Bytes,
        is_repeatable: bool,
        successor: &mut SuccessorWatch,
    ) -> AttemptOutcome {
        // A frozen leader never responds, so the wait ends when another master leads. If the request cannot be
        // repeated, only the old leader's response can tell its outcome, so that gets a grace period.
        let replaced = async {
            if is_repeatable {
                successor.wait_until_replaced(leader).await
            } else {
                successor.wait_until_replaced_with_grace(leader).await
            }
        };
        let result = tokio::select! {
            biased;
            result = self.send(leader, head, body.clone()) => result,
            () = replaced => return AttemptOutcome::LeaderReplaced,
        };
        match result {
            // That master does not lead, or not yet, and did nothing.
            Ok(response)
                if response.status() == StatusCode::TEMPORARY_REDIRECT
                    || response.headers().contains_key(NOT_APPLIED) =>
            {
                AttemptOutcome::SafeToRetry
            }
            Ok(response) => AttemptOutcome::Answered(response),
            Err(error) if error.was_not_sent() || is_repeatable => {
                tracing::debug!(%leader, %error, "cannot reach leader; looking for it again");
                AttemptOutcome::SafeToRetry
            }
            Err(error) => AttemptOutcome::Unknown(error),
        }
    }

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
        // `Origin` was checked against this master's host, and would not match the leader's.
        head.headers.remove(ORIGIN);
        let path = head.uri.path_and_query().map_or("/", |path| path.as_str());
        let path = path.to_owned();
        let mut unanswered = NotifyOnDrop(Some(&self.unanswered));
        let response = self
            .client_for_current_term()
            .forward(leader, &path, &head, body, ANSWER_TIMEOUT)
            .await
            .inspect_err(|_| self.drop_idle_connections())?;
        unanswered.0 = None;
        Ok(response)
    }
}

fn clone_request(head: &Parts, body: &Bytes) -> Request {
    Request::from_parts(head.clone(), Body::from(body.clone()))
}

/// A notification that is also sent if a client gives up before the attempt times out.
struct NotifyOnDrop<'a>(Option<&'a Notify>);

impl Drop for NotifyOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(notify) = self.0 {
            notify.notify_one();
        }
    }
}
