//! The operator client, and its retry loop for idempotent requests that any master serves or passes on.
//!
//! The loop works in *rounds*, each of which tries the masters that respond. A request is *hedged* if a second copy
//! goes to another master while the first is still open. A *peer* is another cluster, to which the masters forward.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode};
use regency_client::cluster::{ClusterView, HEDGE_DELAY};
use regency_http::{Answer, Http};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::attempt_history::AttemptHistory;
use crate::denied::Denied;
use crate::request::{JSON, Request, V1_PATH, is_success, redirect_target};
use crate::search::RequestKind;

/// Makes a read linearizable at any master.
pub(crate) const CONSISTENT: &str = "?consistent=true";
/// For how long a request is retried.
pub(crate) const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
/// After this time without a response from any address, no master is assumed to run there.
pub(crate) const NO_RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout of one attempt: a write waits for its commit.
pub(crate) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest wait for further masters after one has responded.
const FURTHER_MASTERS_TIMEOUT_MAX: Duration = Duration::from_secs(2);
/// For how long a request is retried after the first 502 of a master that forwards it to a peer cluster.
const PEER_RETRY_TIMEOUT: Duration = Duration::from_secs(2);
/// More than one, because a redirect can be outdated during an election.
const REDIRECTS_MAX: usize = 2;

pub(crate) fn new_idempotency_key() -> String {
    format!("{:032x}", rand::random::<u128>())
}

/// A client for the masters of one cluster.
///
/// All copies of a request have the same idempotency key, by which the leader carries out only one of them.
#[derive(Debug, Clone)]
pub struct OperatorClient {
    pub(crate) masters: Vec<String>,
    pub(crate) http: Http,
    /// For how long requests search for a leader and retry.
    pub(crate) leader_timeout: Duration,
    pub(crate) cluster: ClusterView,
    /// The master that responded last.
    pub(crate) preferred: Arc<Mutex<Option<String>>>,
    /// Whether no other member may stand in for `masters`.
    pub(crate) is_pinned: bool,
    /// Whether a background task is about to read the list of masters again.
    pub(crate) is_refresh_scheduled: Arc<AtomicBool>,
}

/// The error of a request that any master can serve.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// No master responded.
    #[error(
        "no response from {masters}: {reason}; check --masters, or start a cluster with 'regency local'"
    )]
    NoResponse {
        /// The masters that were tried.
        masters: String,
        /// The last error.
        reason: String,
    },
    /// A master responded, but none served the request in time.
    #[error(
        "{master} cannot serve the request: {reason}; 'regency status' shows whether there is a leader with a majority"
    )]
    Unavailable {
        /// The last master that responded.
        master: String,
        /// Its response.
        reason: String,
    },
    /// The masters got no response from the peer cluster.
    #[error("{0}")]
    PeerUnreachable(String),
    /// The leader refused the request.
    #[error("{reason}")]
    Refused {
        /// The body of its response.
        reason: String,
        /// Whether an earlier attempt of a write had an unknown outcome, and so may have succeeded.
        may_be_done: bool,
    },
    /// The caller is not admitted.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// The server at this address is no Regency master, or one that lacks the route.
    #[error("unexpected response from {0}; is it a Regency master?")]
    UnexpectedResponse(String),
    /// The response is JSON, but not of the route's type.
    #[error("cannot read the response from {master}: {error}; is it a Regency master?")]
    InvalidBody {
        /// The master that responded.
        master: String,
        /// The field that does not fit.
        error: serde_json::Error,
    },
}

impl CallError {
    /// A line to append to the text of a refusal that may not be final; otherwise empty.
    #[must_use]
    pub const fn caveat(&self) -> &'static str {
        match self {
            Self::Refused {
                may_be_done: true, ..
            } => {
                "\nan earlier copy of this request has an unknown outcome, and may still take effect; check when all masters respond"
            }
            _ => "",
        }
    }
}

impl OperatorClient {
    /// A client for the masters at these addresses, each `host:port`.
    #[must_use]
    pub fn new(masters: Vec<String>, http: Http) -> Self {
        Self {
            cluster: ClusterView::new(&masters, http.clone()),
            preferred: Arc::default(),
            is_pinned: false,
            is_refresh_scheduled: Arc::default(),
            masters,
            http,
            leader_timeout: RETRY_TIMEOUT,
        }
    }

    /// Returns a copy of this client that sends requests only to `master`, for data that no other master has.
    #[must_use]
    pub fn pinned_to(&self, master: &str) -> Self {
        Self {
            masters: vec![master.to_owned()],
            preferred: Arc::default(),
            is_pinned: true,
            ..self.clone()
        }
    }

    /// Returns a copy of this client whose requests the masters pass on to a peer cluster. It still searches and
    /// watches the masters that it was given, and never connects to an address that the peer names.
    #[must_use]
    pub fn for_cluster(&self, name: &str) -> Self {
        Self {
            http: self.http.for_cluster(name),
            ..self.clone()
        }
    }

    /// Whether the masters pass its requests on to another cluster; see [`Self::for_cluster`].
    #[must_use]
    pub fn is_for_peer(&self) -> bool {
        self.http.cluster().is_some()
    }

    /// Sets for how long requests search for a leader; 20 seconds by default.
    #[must_use]
    pub const fn with_leader_timeout(mut self, timeout: Duration) -> Self {
        self.leader_timeout = timeout;
        self
    }

    /// The addresses that it was given, with those of [`Self::with_all_members`].
    #[must_use]
    pub fn masters(&self) -> &[String] {
        &self.masters
    }

    /// The HTTP client, with TLS and credentials.
    #[must_use]
    pub const fn http(&self) -> &Http {
        &self.http
    }

    /// Reads the JSON at a path.
    pub async fn get(&self, path: &str) -> Result<Value, CallError> {
        self.request(&Method::GET, path, None).await
    }

    /// Reads the JSON at a path that has no query, linearizably.
    pub async fn get_consistent(&self, path: &str) -> Result<Value, CallError> {
        self.get(&format!("{path}{CONSISTENT}")).await
    }

    /// Sends a v1 operator call that reads, linearizably.
    pub async fn read_call(&self, call: &Value) -> Result<Value, CallError> {
        self.request(&Method::POST, &format!("{V1_PATH}{CONSISTENT}"), Some(call))
            .await
    }

    /// Sends a v1 operator call that writes. A repetition has the same idempotency key.
    pub async fn write_call(&self, call: &Value) -> Result<(), CallError> {
        self.send_until_answered(&Method::POST, V1_PATH, Some(call))
            .await?;
        Ok(())
    }

    /// Sends any idempotent request, and returns the JSON of its response.
    pub async fn request(
        &self,
        method: &Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, CallError> {
        let (master, response) = self.send_until_answered(method, path, body).await?;
        serde_json::from_slice(&response).map_err(|_| CallError::UnexpectedResponse(master))
    }

    /// Tries the masters that respond in turn. Returns the one that served the request, and the body of its response.
    ///
    /// The outer loop runs once for each round, and the inner loop once for each master. They end with a success, with
    /// a final refusal, or when the retry timeout has passed at the end of a round.
    pub(crate) async fn send_until_answered(
        &self,
        method: &Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(String, Bytes), CallError> {
        // The masters keep one receipt for each key. If requests shared a key, a late copy of one would be carried out
        // after the next. The same value as request id identifies a retry even after other changes to the same app.
        let request_id = new_idempotency_key();
        let request = &Request::new(method.clone(), path, ATTEMPT_TIMEOUT)
            .json(body)
            .header("accept", JSON)
            .header("idempotency-key", &request_id)
            .header("regency-request-id", &request_id)
            .wait_for_rate_limit();
        let start = Instant::now();
        let mut history = AttemptHistory {
            last_error: "no masters given".to_owned(),
            ..AttemptHistory::default()
        };
        loop {
            history.tls_mismatches.clear();
            let mut search = self.search(request.kind());
            // Once one master has responded, the search waits only this long for the others. The wait starts short, so
            // that a frozen master does not delay the next round. It grows, so that a distant one gets its turn.
            search.further_masters_timeout = start
                .elapsed()
                .clamp(HEDGE_DELAY, FURTHER_MASTERS_TIMEOUT_MAX);
            while let Some(master) = search.next_master().await {
                let send = |master: String| async move {
                    request
                        .follow_redirects(&self.http, &master, REDIRECTS_MAX, |_target| true)
                        .await
                };
                let hedged = self
                    .hedge(&master, request.kind(), send, |delivery| {
                        is_success(&delivery.result)
                    })
                    .await;
                let Some((address, response)) = history.record_delivery(hedged)? else {
                    continue;
                };
                if matches!(response.status, StatusCode::OK | StatusCode::CREATED) {
                    self.refuse_empty_read(request, &response.body)?;
                    return Ok((address, response.body));
                }
                // A request with a body may be a v1 call. Such a call gets a 404 in plain text for a missing agent or
                // file, which would otherwise be mistaken for an unknown route.
                if body.is_none() && is_unknown_route(&response) {
                    return Err(CallError::UnexpectedResponse(address));
                }
                let reason = self.reason_to_retry(request, &response, &mut history)?;
                history.last_response = Some((address, reason));
            }
            // The error of an attempt that may have arrived, or that failed in TLS, says more than that of the search.
            let has_better_error = history.may_be_done || !history.tls_mismatches.is_empty();
            if !has_better_error && let Some(failure) = search.failure {
                history.last_error = failure;
            }
            self.fail_if_tls_failed_everywhere(&mut history)?;
            if start.elapsed() >= self.retry_timeout(&history) {
                return Err(self.timeout_error(request, history));
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Another round is pointless if the TLS settings of this client fit none of the masters.
    fn fail_if_tls_failed_everywhere(&self, history: &mut AttemptHistory) -> Result<(), CallError> {
        let has_tls_failed_everywhere = history.tls_mismatches.len() >= self.masters.len();
        if has_tls_failed_everywhere && let Some(denied) = history.tls_mismatches.pop() {
            return Err(denied.into());
        }
        Ok(())
    }

    /// A cluster that has responded, also to an earlier request, gets time to elect a leader or to come out of a stall.
    /// Addresses that have never responded are probably wrong.
    pub(crate) fn retry_timeout(&self, history: &AttemptHistory) -> Duration {
        if history.has_found_master || self.cluster.knows_cluster_id() {
            self.leader_timeout
        } else {
            NO_RESPONSE_TIMEOUT
        }
    }

    /// Describes an unsuccessful response that is worth another attempt. Fails if the response is final.
    fn reason_to_retry(
        &self,
        request: &Request<'_>,
        response: &Answer,
        history: &mut AttemptHistory,
    ) -> Result<String, CallError> {
        match response.status {
            StatusCode::TEMPORARY_REDIRECT => {
                let text = match redirect_target(response) {
                    Some(_) => "the masters name different leaders",
                    None => "it knows no leader",
                };
                Ok(text.to_owned())
            }
            StatusCode::SERVICE_UNAVAILABLE => {
                // This is also the response to a write with an unknown outcome.
                history.may_be_done = true;
                Ok(error_message(response))
            }
            StatusCode::BAD_GATEWAY if self.is_for_peer() => {
                let message = error_message(response);
                let since = history
                    .peer_unreachable_since
                    .get_or_insert_with(Instant::now);
                if since.elapsed() >= PEER_RETRY_TIMEOUT {
                    return Err(peer_unreachable(request, message));
                }
                history.may_be_done = true;
                Ok(message)
            }
            _ => Err(CallError::Refused {
                reason: response.text(),
                may_be_done: history.may_be_done && request.kind() == RequestKind::Write,
            }),
        }
    }

    fn timeout_error(&self, request: &Request<'_>, history: AttemptHistory) -> CallError {
        // A response takes precedence over later connection errors.
        if let Some((master, reason)) = history.last_response {
            return CallError::Unavailable { master, reason };
        }
        let reason = history.last_error;
        if history.may_be_done && request.kind() == RequestKind::Write {
            self.no_response(format!("{reason}; the change may still take effect"))
        } else {
            self.no_response(reason)
        }
    }

    /// Fails if a peer responds to a read with `{}`. The fields of bodies have defaults, so it would pass for an empty list.
    fn refuse_empty_read(&self, request: &Request<'_>, body: &[u8]) -> Result<(), CallError> {
        // `{}` is a valid response of `/quota`, which omits an empty list as in Mesos.
        let needs_fields = request.is_read() && !request.path().starts_with("/quota");
        let is_empty = body
            .iter()
            .filter(|byte| !byte.is_ascii_whitespace())
            .eq(b"{}");
        match self.http.cluster() {
            Some(peer) if needs_fields && is_empty => Err(CallError::InvalidBody {
                master: format!("cluster {peer}"),
                error: serde::de::Error::custom("it has no fields"),
            }),
            _ => Ok(()),
        }
    }

    pub(crate) fn no_response(&self, reason: String) -> CallError {
        CallError::NoResponse {
            masters: self.masters.join(","),
            reason,
        }
    }
}

/// The error for a request that got no response from the peer cluster.
fn peer_unreachable(request: &Request<'_>, message: String) -> CallError {
    let is_change = !request.is_read() && !request.path().contains("dryRun=true");
    CallError::PeerUnreachable(if is_change {
        format!("{message}; the outcome of the request is unknown")
    } else {
        message
    })
}

/// The `message` of a response in JSON, or else its text.
pub(crate) fn error_message(response: &Answer) -> String {
    let json: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    json["message"]
        .as_str()
        .map_or_else(|| response.text(), str::to_owned)
}

/// Whether a 404 is about the route itself. A 404 for a missing object of `/v2` has a JSON body instead.
fn is_unknown_route(response: &Answer) -> bool {
    response.status == StatusCode::NOT_FOUND && !response.body.starts_with(b"{")
}
