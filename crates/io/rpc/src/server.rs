//! The gRPC server.
//!
//! A master has one port for other masters and one for agents. The latter also accepts *direct* connections, which
//! carry one call without HTTP/2. The first byte of a connection distinguishes the two kinds.
//!
//! Three deadlines keep silent clients from holding resources:
//!
//! - On both ports, a new connection must send its first bytes, the *preface*, in time.
//! - On the port for masters, each call must send its first message, which identifies the caller, in time.
//! - On the port for agents, an HTTP/2 connection is closed if no agent has had a call open on it for too long. A
//!   direct connection does not get this deadline, since it carries only one call.

mod listener;

use std::convert::Infallible;
use std::future::Future;
use std::io;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use http::{Request, Response};
use regency_tls::{Stream, Transport};
use tokio::sync::watch;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::Connected as _;
use tower::util::MapRequestLayer;
use tower::{Layer as _, Service};

pub use self::listener::{BindError, Listener};
use crate::arrivals::{Arrivals, FIRST_MESSAGE_TIMEOUT, with_first_message_deadline};
use crate::channel::BULK_KEEPALIVE_TIMEOUT;
use crate::incoming::incoming;
use crate::preface::{ConnectionInfo, PrefaceStream};
use crate::{direct, message_budget};

/// The default limit of concurrent handshakes on an [`AgentPort`](crate::AgentPort).
pub const HANDSHAKES_MAX: usize = 1024;

/// Interval of HTTP/2 pings to a silent client.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);
const STREAM_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
const CONNECTION_WINDOW_BYTES: u32 = 8 * 1024 * 1024;

/// Serves `routes` until `stop` is ready, then lets calls in progress end.
///
/// # Errors
/// When the listener cannot be used on this runtime or the server fails.
///
/// # Panics
/// When called outside of a tokio runtime with I/O.
pub async fn serve(
    listener: Listener,
    routes: Routes,
    stop: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    let budget = listener.message_budget();
    let is_for_masters = listener.limits.agent_port().is_none();
    let budget_layer = MapRequestLayer::new(move |request| {
        let request = ConnectionInfo::unpack_into_extensions(request);
        // Both branches add `Arrivals`, a counter of received bytes, to the request's extensions. A handler sees only
        // complete messages, so it needs the counter to distinguish a slow sender from a silent one.
        let counted = if is_for_masters {
            with_first_message_deadline(request, FIRST_MESSAGE_TIMEOUT)
        } else {
            Arrivals::default().count_request(request)
        };
        message_budget::with_memory_budget(counted, &budget)
    });
    let accepts_direct_calls = !is_for_masters;
    let direct_service = accepts_direct_calls.then(|| budget_layer.layer(routes.clone().prepare()));
    let server = Server::builder()
        .http2_keepalive_interval(is_for_masters.then_some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(BULK_KEEPALIVE_TIMEOUT))
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .layer(budget_layer)
        .add_routes(routes);
    let acceptor = listener.acceptor.clone();
    let limits = listener.limits.clone();
    let listener = listener.into_net().await.map_err(ServeError::Listener)?;

    // This channel carries no values. Each direct call holds a receiver until it ends, so that `closed` below waits for
    // all direct calls.
    let direct_calls = watch::Sender::new(());
    let http2_connections = incoming(listener, acceptor, limits)
        .map_ok(|stream| divert_if_direct(stream, direct_service.clone(), direct_calls.subscribe()))
        // Concurrently, or a silent client would hold up those behind it. The port limits their number.
        .try_buffer_unordered(usize::MAX)
        .filter_map(|connection| {
            std::future::ready(match connection {
                Ok(Connection::Http2(stream)) => Some(io::Result::Ok(stream)),
                Ok(Connection::Direct) => None,
                Err(error) => {
                    tracing::debug!(%error, "connection ended before its preface");
                    None
                }
            })
        });
    server
        .serve_with_incoming_shutdown(http2_connections, stop)
        .await
        .map_err(ServeError::Server)?;
    direct_calls.closed().await;
    Ok(())
}

enum Connection {
    /// To be served by tonic.
    Http2(PrefaceStream<Stream>),
    /// Already served by a task of its own.
    Direct,
}

/// Spawns a task for a direct connection, and returns any other. Only the port for agents has a `direct_service`.
async fn divert_if_direct<S>(
    mut stream: PrefaceStream<Stream>,
    direct_service: Option<S>,
    in_progress: watch::Receiver<()>,
) -> io::Result<Connection>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Send + 'static,
    S::Future: Send,
{
    if let Some(service) = direct_service
        && stream.peek().await? == direct::PREFACE[0]
    {
        let transport = stream.connect_info().transport;
        let stream = Box::new(stream);
        tokio::spawn(async move {
            if let Err(error) = direct::serve(stream, transport, service).await {
                tracing::debug!(%error, "connection of agent failed");
            }
            drop(in_progress);
        });
        return Ok(Connection::Direct);
    }
    Ok(Connection::Http2(stream.with_call_deadline()))
}

/// Returns the transport of a call, with the peer's identity.
#[must_use]
pub fn transport<T>(request: &tonic::Request<T>) -> Transport {
    request.extensions().get().cloned().unwrap_or_default()
}

/// A failure that ends a server.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The listener cannot be used.
    #[error("the listener cannot be used")]
    Listener(#[source] io::Error),
    /// The server failed.
    #[error("the server failed")]
    Server(#[source] tonic::transport::Error),
}
