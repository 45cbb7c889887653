//! One HTTP connection after its handshake: its requests, its timeouts and its end.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::{HeaderName, HeaderValue, Request, Response};
use hyper::body::{Body, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use regency_tls::Stream;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, interval_at, timeout};
use tower::{Service, ServiceExt as _};

use super::progress::{ClientPresence, InFlightGuard, RequestPhase, TimeoutKind, TrackedBody};
use super::request::{self, RequestBody};
use super::response_budget::{BudgetExemption, ResponseAccount};
use super::stream::TrackedStream;
use super::{
    BoxError, CLOSE_GRACE, ConnectionTimeouts, DrainExemption, HttpCapacity, LocalAddr, PeerAddr,
};
use crate::metrics::OVER_LIMIT;

/// Without it nginx holds a stream back until a buffer is full (`proxy_buffering` in its manual).
const ACCEL_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// The values that every request of a connection gets as extensions.
pub(super) struct ConnectionExtensions {
    pub(super) peer: PeerAddr,
    pub(super) local: LocalAddr,
    pub(super) account: Arc<ResponseAccount>,
}

/// The events outside of a connection that may end it.
pub(super) struct ConnectionSignals<F> {
    pub(super) drain: F,
    pub(super) port_full: Arc<Notify>,
    /// Closed when the server stops.
    pub(super) serving: watch::Receiver<()>,
}

#[derive(PartialEq, Eq)]
enum CloseMode {
    Immediate,
    /// A response in progress gets `CLOSE_GRACE` to finish.
    Graceful,
}

/// Serves one connection until it ends, times out, is evicted by the response budget, or the server stops.
pub(super) async fn serve_connection<S, B>(
    stream: Stream,
    extensions: ConnectionExtensions,
    service: S,
    timeouts: ConnectionTimeouts,
    capacity: HttpCapacity,
    signals: ConnectionSignals<impl Future<Output = ()>>,
) where
    S: Service<Request<RequestBody>, Response = Response<B>> + Clone + Send + 'static,
    S::Error: Into<BoxError>,
    S::Future: Send,
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<BoxError>,
{
    let ConnectionExtensions {
        peer,
        local,
        account,
    } = extensions;
    let ConnectionSignals {
        drain,
        port_full,
        mut serving,
    } = signals;
    let progress = account.progress();
    let transport = stream.transport();
    let tracked_stream = TrackedStream::new(stream, Arc::clone(&progress));
    let handler_progress = Arc::clone(&progress);
    let handler_account = Arc::clone(&account);
    let handler = service_fn(move |request: Request<Incoming>| {
        let in_progress = handler_progress.begin_request(request.version(), request.method());
        let progress = Arc::clone(&handler_progress);
        let mut request = request::wrap_body(request, timeouts, Arc::clone(&progress));
        request.extensions_mut().insert(peer);
        request.extensions_mut().insert(local);
        request.extensions_mut().insert(transport.clone());
        let account = Arc::clone(&handler_account);
        request.extensions_mut().insert(Arc::clone(&account));
        let call = service.clone().oneshot(request);
        async move {
            let mut call = pin!(call);
            // The stream ends a pause during a read. hyper polls the handler after each read, so it needs no waker
            // (`poll_loop` in `src/proto/h1/dispatch.rs`).
            let response = poll_fn(|cx| match progress.client() {
                ClientPresence::Assumed => call.as_mut().poll(cx),
                ClientPresence::InDoubt | ClientPresence::Gone => Poll::Pending,
            })
            .await?;
            Ok::<_, S::Error>(track_response(response, account, in_progress))
        }
    });
    let builder = connection_builder(capacity);
    let connection = builder.serve_connection(TokioIo::new(tracked_stream), handler);
    tokio::pin!(connection, drain);
    let mut awaits_drain = true;
    let check_interval = timeouts.check_interval();
    let mut ticks = interval_at(Instant::now() + check_interval, check_interval);
    let close_mode = loop {
        // In the middle of a body hyper passes a failed read on to the handler, and waits for its response.
        let end = poll_fn(|cx| match poll_twice(connection.as_mut(), cx) {
            Poll::Pending if progress.client() == ClientPresence::Gone => Poll::Ready(Ok(())),
            polled => polled,
        });
        let timeouts_in_force = tokio::select! {
            result = end => {
                count_oversized_headers(&result);
                return;
            }
            () = &mut drain, if awaits_drain => {
                awaits_drain = false;
                if !progress.is_exempt_from_drain() {
                    connection.as_mut().graceful_shutdown();
                }
                timeouts
            }
            _closed = serving.changed() => break CloseMode::Graceful,
            () = account.eviction.notified() => break CloseMode::Immediate,
            _ = ticks.tick() => timeouts,
            () = port_full.notified() => timeouts.when_full(),
        };
        if let Some(exceeded_timeout) = progress.exceeded_timeout(&timeouts_in_force) {
            timeouts.count_closed(exceeded_timeout);
            break match exceeded_timeout {
                TimeoutKind::Idle => CloseMode::Graceful,
                TimeoutKind::NoRequest | TimeoutKind::Unread => CloseMode::Immediate,
            };
        }
    };
    if close_mode == CloseMode::Graceful {
        connection.as_mut().graceful_shutdown();
        let _ = timeout(CLOSE_GRACE, connection).await;
    }
}

fn connection_builder(capacity: HttpCapacity) -> Builder<TokioExecutor> {
    // Headers are written in title case, as Mesos does: not every client finds `Mesos-Stream-Id` in another case.
    let mut builder = Builder::new(TokioExecutor::new()).title_case_headers(true);
    let header_bytes = capacity.http_header_bytes_max;
    builder.http1().max_buf_size(header_bytes as usize);
    builder.http2().max_header_list_size(header_bytes);
    builder
}

fn count_oversized_headers(result: &Result<(), BoxError>) {
    let error = result.as_ref().err().and_then(|error| error.downcast_ref());
    if error.is_some_and(hyper::Error::is_parse_too_large) {
        metrics::counter!(OVER_LIMIT, "limit" => "header_bytes").increment(1);
    }
}

/// hyper 1.12 sometimes waits for the client though the next request lies in its buffer: when the last bytes of an
/// answer are written by the second attempt in `poll_loop` (`src/proto/h1/dispatch.rs`), it does not look there
/// again. Asked once more, it does.
fn poll_twice<F: Future>(mut connection: Pin<&mut F>, cx: &mut Context<'_>) -> Poll<F::Output> {
    match connection.as_mut().poll(cx) {
        Poll::Pending => connection.poll(cx),
        ready => ready,
    }
}

/// Keeps the request in flight while the body lives, and charges the body to `account` unless it is exempt.
fn track_response<B: Body>(
    mut response: Response<B>,
    account: Arc<ResponseAccount>,
    in_progress: InFlightGuard,
) -> Response<TrackedBody<B>> {
    let is_sized = response.body().size_hint().exact().is_some()
        || response.headers().contains_key(CONTENT_LENGTH);
    let phase = if is_sized {
        RequestPhase::SizedResponse
    } else {
        response
            .headers_mut()
            .insert(ACCEL_BUFFERING, HeaderValue::from_static("no"));
        RequestPhase::StreamedResponse
    };
    let is_exempt_from_drain = response.extensions().get::<DrainExemption>().is_some();
    in_progress.record_response(phase, is_exempt_from_drain);
    let is_exempt = response.extensions().get::<BudgetExemption>().is_some();
    let account = if is_exempt { None } else { Some(account) };
    response.map(|body| TrackedBody::new(body, account, in_progress))
}
