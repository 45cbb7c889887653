//! Progress tracking of one HTTP connection, for its request, idle and write timeouts.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{Method, Version};
use hyper::body::{Body, Frame, SizeHint};
use tokio::time::Instant;

use super::{ConnectionTimeouts, ResponseAccount};

/// The timeout that a connection exceeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TimeoutKind {
    /// No request came, or only the beginning of one.
    NoRequest,
    /// No further request came.
    Idle,
    /// The client did not read the response.
    Unread,
}

impl TimeoutKind {
    /// The label of a metric.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::NoRequest => "no_request",
            Self::Idle => "idle",
            Self::Unread => "unread",
        }
    }
}

/// The state of the request of an HTTP/1 connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestPhase {
    /// No request is in flight.
    Idle,
    /// The handler has not responded yet.
    Handler { is_read: bool },
    /// A response of known length is being sent.
    SizedResponse,
    /// A response of unknown length is being sent.
    StreamedResponse,
}

/// What is known of whether the client is still there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ClientPresence {
    /// Nothing speaks against it. Only then does a handler run.
    Assumed,
    /// A probe is under way.
    InDoubt,
    /// A probe has failed.
    Gone,
}

/// The progress of one connection, shared by its stream, requests and response bodies.
#[derive(Debug)]
pub(super) struct ConnectionProgress(Mutex<ProgressState>);

#[derive(Debug)]
struct ProgressState {
    /// Requests whose answer has not ended.
    n_in_flight: usize,
    /// The input that is awaited while no request is in progress.
    awaited: AwaitedInput,
    awaited_since: Instant,
    /// The time since which writes block, because the client does not read.
    blocked_since: Option<Instant>,
    /// The time at which the socket last took output.
    last_sent: Instant,
    /// With HTTP/2, bytes on an idle connection may be pings, and do not begin a request.
    is_http2: bool,
    /// That of the newest request.
    phase: RequestPhase,
    /// Whether the handler waits for more of the request's body.
    awaits_body: bool,
    client: ClientPresence,
    /// Whether the newest response had a `DrainExemption`.
    is_exempt_from_drain: bool,
}

/// The input that a connection without requests in flight waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AwaitedInput {
    /// The first request, or the rest of one that has begun.
    RequestHead,
    /// Another request.
    NextRequest,
}

impl ConnectionProgress {
    pub(super) fn new() -> Self {
        Self(Mutex::new(ProgressState {
            n_in_flight: 0,
            awaited: AwaitedInput::RequestHead,
            awaited_since: Instant::now(),
            blocked_since: None,
            last_sent: Instant::now(),
            is_http2: false,
            phase: RequestPhase::Idle,
            awaits_body: false,
            client: ClientPresence::Assumed,
            is_exempt_from_drain: false,
        }))
    }

    fn lock(&self) -> MutexGuard<'_, ProgressState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a request as in progress until the guard is dropped.
    pub(super) fn begin_request(
        self: &Arc<Self>,
        version: Version,
        method: &Method,
    ) -> InFlightGuard {
        let mut state = self.lock();
        state.n_in_flight += 1;
        state.is_http2 = version == Version::HTTP_2;
        state.phase = RequestPhase::Handler {
            is_read: method.is_safe(),
        };
        state.awaits_body = false;
        InFlightGuard(Arc::clone(self))
    }

    /// Always `Idle` with HTTP/2, whose requests end independently of the connection.
    pub(super) fn request_phase(&self) -> RequestPhase {
        let state = self.lock();
        if state.n_in_flight == 0 || state.is_http2 {
            RequestPhase::Idle
        } else {
            state.phase
        }
    }

    pub(super) fn set_awaits_body(&self, awaits_body: bool) {
        self.lock().awaits_body = awaits_body;
    }

    pub(super) fn awaits_body(&self) -> bool {
        self.lock().awaits_body
    }

    pub(super) fn set_client(&self, client: ClientPresence) {
        self.lock().client = client;
    }

    pub(super) fn client(&self) -> ClientPresence {
        self.lock().client
    }

    pub(super) fn is_exempt_from_drain(&self) -> bool {
        self.lock().is_exempt_from_drain
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.lock().blocked_since.is_some()
    }

    /// Records that bytes were received.
    pub(super) fn record_input(&self) {
        let mut state = self.lock();
        if state.n_in_flight == 0 && state.awaited == AwaitedInput::NextRequest && !state.is_http2 {
            state.awaited = AwaitedInput::RequestHead;
            state.awaited_since = Instant::now();
        }
    }

    /// Records that a write or flush blocks, because the client does not read.
    pub(super) fn record_blocked(&self) {
        self.lock().blocked_since.get_or_insert_with(Instant::now);
    }

    /// Records that a write or flush went through.
    pub(super) fn record_unblocked(&self) {
        self.lock().blocked_since = None;
    }

    /// Records that the socket took output.
    pub(super) fn record_output(&self) {
        self.lock().last_sent = Instant::now();
    }

    pub(super) fn last_sent(&self) -> Instant {
        self.lock().last_sent
    }

    /// The timeout that is exceeded, if any.
    pub(super) fn exceeded_timeout(&self, timeouts: &ConnectionTimeouts) -> Option<TimeoutKind> {
        let state = self.lock();
        if let Some(blocked_since) = state.blocked_since {
            return (blocked_since.elapsed() >= timeouts.unread).then_some(TimeoutKind::Unread);
        }
        if state.n_in_flight > 0 {
            return None;
        }
        let (limit, exceeded_timeout) = match state.awaited {
            AwaitedInput::RequestHead => (timeouts.request, TimeoutKind::NoRequest),
            AwaitedInput::NextRequest => (timeouts.idle, TimeoutKind::Idle),
        };
        (state.awaited_since.elapsed() >= limit).then_some(exceeded_timeout)
    }
}

/// Counts a request as in flight until it is dropped.
#[derive(Debug)]
pub(super) struct InFlightGuard(Arc<ConnectionProgress>);

impl InFlightGuard {
    pub(super) fn record_response(&self, phase: RequestPhase, is_exempt_from_drain: bool) {
        let mut state = self.0.lock();
        state.phase = phase;
        state.is_exempt_from_drain = is_exempt_from_drain;
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.n_in_flight -= 1;
        state.awaited = AwaitedInput::NextRequest;
        state.awaited_since = Instant::now();
    }
}

/// A response body that keeps its request in flight until the body is dropped. Its data counts against `account`, the
/// connection's share of the memory for responses.
#[derive(Debug)]
pub(super) struct TrackedBody<B> {
    body: B,
    account: Option<Arc<ResponseAccount>>,
    _in_progress: InFlightGuard,
}

impl<B> TrackedBody<B> {
    pub(super) fn new(
        body: B,
        account: Option<Arc<ResponseAccount>>,
        in_progress: InFlightGuard,
    ) -> Self {
        Self {
            body,
            account,
            _in_progress: in_progress,
        }
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for TrackedBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        match &self.account {
            Some(account) => {
                polled.map_ok(|frame| frame.map_data(|data| account.charge_until_freed(data)))
            }
            None => polled,
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
