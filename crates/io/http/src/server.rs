//! The HTTP server of masters and agents: connection handling for any service.
//!
//! - A response arrives whole, even if the handler did not read the request's body: see `request` and `stream`.
//! - A stalled connection is closed: see `progress`. A quiet event stream is not stalled, and vanished peers are
//!   detected by TCP keep-alives.
//! - A client that closes only its sending side gets its answer: see `half_close`.
//! - Unread responses share one memory budget: see `response_budget`.
//! - Responses of unknown length get a header that disables buffering in proxies.

mod connection;
mod half_close;
mod listener;
mod progress;
mod request;
mod response_budget;
mod stream;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use hyper::body::Body;
use regency_runtime::net::{TcpStream, enable_dead_peer_detection, first_byte};
use regency_tls::{Accepted, Acceptor, Mode, Stream};
use tokio::io::AsyncWriteExt as _;
use tokio::sync::watch;
use tokio::time::timeout;
use tower::Service;

use self::connection::{ConnectionExtensions, ConnectionSignals, serve_connection};
use self::progress::{ConnectionProgress, TimeoutKind};
use self::response_budget::ResponseBudget;
use self::stream::TrackedStream;
pub use listener::{HttpCapacity, Listener};
pub use request::{BodyError, InputStream, RequestBody};
pub use response_budget::{BudgetExemption, ResponseAccount, ResponseCharge};

/// Grace period for a connection to finish its response in progress.
const CLOSE_GRACE: Duration = Duration::from_secs(1);

/// The idle timeout while the port is full, so that leaked connections cannot lock operators out.
const IDLE_WHEN_FULL: Duration = Duration::from_secs(5);

/// The body of the 400 with which a port that requires TLS answers plain HTTP.
pub const TLS_REQUIRED: &str = "This port requires TLS: use https:// and the CA of the cluster";

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The remote address of the connection, an extension of each request.
#[derive(Debug, Clone, Copy)]
pub struct PeerAddr(pub SocketAddr);

/// The local address of the connection, an extension of each request. So is [`regency_tls::Transport`].
#[derive(Debug, Clone, Copy)]
pub struct LocalAddr(pub SocketAddr);

/// Extension of a response whose connection is not drained, because the client must not lose its next request.
#[derive(Debug, Clone, Copy)]
pub struct DrainExemption;

/// The timeouts after which a stalled or idle connection is closed.
#[derive(Debug, Clone, Copy)]
pub struct ConnectionTimeouts {
    /// Timeout for the head of a request, and for silence within its body.
    pub request: Duration,
    /// Maximum time that a connection waits for its next request.
    pub idle: Duration,
    /// Maximum time that a client may read none of the pending output.
    pub unread: Duration,
    /// Name of the counter of connections that were closed for one of these, by `reason`.
    pub closed_counter_name: &'static str,
}

impl ConnectionTimeouts {
    fn when_full(self) -> Self {
        Self {
            request: self.request.min(IDLE_WHEN_FULL),
            idle: self.idle.min(IDLE_WHEN_FULL),
            ..self
        }
    }

    fn count_closed(&self, reason: TimeoutKind) {
        metrics::counter!(self.closed_counter_name, "reason" => reason.name()).increment(1);
    }

    /// Interval at which a connection is checked against these timeouts.
    fn check_interval(&self) -> Duration {
        let shortest = self.request.min(self.idle).min(self.unread);
        shortest.max(Duration::from_millis(1))
    }
}

/// Serves until `stop` completes; responses in progress then have a second to finish.
///
/// `drain_signal` creates a future for each connection, which *drains* it on completion: it takes no further request,
/// and is closed when its responses have ended, however long they last.
pub async fn serve<S, B, O>(
    listener: impl Into<Listener>,
    service: S,
    timeouts: ConnectionTimeouts,
    drain_signal: impl Fn() -> O,
    stop: impl Future<Output = ()>,
) where
    S: Service<Request<RequestBody>, Response = Response<B>> + Clone + Send + 'static,
    S::Error: Into<BoxError>,
    S::Future: Send,
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<BoxError>,
    O: Future<Output = ()> + Send + 'static,
{
    let mut listener = listener.into();
    let unread_bytes_max = listener.capacity.http_unread_bytes_max;
    let budget = ResponseBudget::new(usize::try_from(unread_bytes_max).unwrap_or(usize::MAX));
    // This channel carries no values: connections see that its sender is dropped.
    let serving = watch::Sender::new(());
    tokio::pin!(stop);
    loop {
        let (tcp, peer, permit) = tokio::select! {
            accepted = listener.accept() => accepted,
            () = &mut stop => return,
        };
        // Disables Nagle's algorithm; a failure only makes small responses slower.
        let _ = tcp.set_nodelay(true);
        if let Err(error) = enable_dead_peer_detection(&tcp, timeouts.unread) {
            tracing::debug!(%error, "cannot set keep-alives of a connection");
        }
        let acceptor = listener.acceptor.clone();
        let capacity = listener.capacity;
        let service = service.clone();
        let signals = ConnectionSignals {
            drain: drain_signal(),
            port_full: Arc::clone(&listener.port_full),
            serving: serving.subscribe(),
        };
        let budget = Arc::clone(&budget);
        tokio::spawn(async move {
            // Only a connection that is gone has no address.
            if let Ok(local) = tcp.local_addr()
                && let Some(stream) = handshake(&acceptor, tcp, peer, &timeouts).await
            {
                let extensions = ConnectionExtensions {
                    peer: PeerAddr(peer),
                    local: LocalAddr(local),
                    account: budget.open_account(peer),
                };
                serve_connection(stream, extensions, service, timeouts, capacity, signals).await;
            }
            drop(permit);
        });
    }
}

/// The connection after its handshake, unless it is refused.
async fn handshake(
    acceptor: &Acceptor,
    tcp: TcpStream,
    peer: SocketAddr,
    timeouts: &ConnectionTimeouts,
) -> Option<Stream> {
    // Clients open connections ahead of their requests. They have as long for the first byte as without TLS.
    if acceptor.tls().mode() != Mode::Off
        && timeout(timeouts.request, first_byte(&tcp)).await.is_err()
    {
        timeouts.count_closed(TimeoutKind::NoRequest);
        return None;
    }
    match acceptor.accept(tcp, peer).await {
        Accepted::Open(stream) => return Some(stream),
        Accepted::NeedsTls(stream) => demand_tls(stream).await,
        Accepted::Closed => {}
    }
    None
}

/// Answers plain HTTP without reading it.
async fn demand_tls(stream: Stream) {
    let response = format!(
        "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n{TLS_REQUIRED}\n",
        TLS_REQUIRED.len() + 1
    );
    let mut stream = TrackedStream::new(stream, Arc::new(ConnectionProgress::new()));
    if stream.write_all(response.as_bytes()).await.is_ok() {
        // Errors are ignored: the connection is closed anyway.
        let _ = timeout(CLOSE_GRACE, stream.shutdown()).await;
    }
}
