//! The accept loop of a gRPC port: queues connections, runs their TLS handshakes, and yields the established ones.
//!
//! A `PrefaceStream` is a connection whose reads fail unless the client sends the HTTP/2 preface in time.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use metrics::{counter, gauge};
use regency_runtime::net::{TcpListener, enable_dead_peer_detection};
use regency_tls::{Accepted, Acceptor, Stream};
use tokio::task::JoinSet;
use tonic::Status;

use crate::admission::{AgentPort, ConnectionQueue, PortLimits, QueuedConnection};
use crate::metrics::{HANDSHAKES, HANDSHAKES_FULL};
use crate::preface::PrefaceStream;

/// Pause after a failure to accept, such as too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Time for which a plaintext connection gets refusals before it is closed.
const REFUSAL_TIME: Duration = Duration::from_secs(1);
/// Connections that are taken from the queue before the other tasks of the runtime have their turn.
const ADMISSION_BATCH_MAX: usize = 16;
/// A connection whose peer answers nothing for this long is closed by the kernel.
const DEAD_PEER_AFTER: Duration = Duration::from_secs(90);

struct AcceptLoop {
    listener: TcpListener,
    acceptor: Acceptor,
    /// The limits of the port for agents; `None` at the port for masters.
    agent_port: Option<Arc<AgentPort>>,
    queue: ConnectionQueue,
    handshakes: JoinSet<Option<PrefaceStream<Stream>>>,
}

/// The established connections of `listener`. Handshakes run concurrently, as many as `limits` allow.
pub(crate) fn incoming(
    listener: TcpListener,
    acceptor: Acceptor,
    limits: PortLimits,
) -> impl futures::Stream<Item = io::Result<PrefaceStream<Stream>>> {
    let incoming = AcceptLoop {
        listener,
        acceptor,
        agent_port: limits.agent_port().cloned(),
        queue: ConnectionQueue::new(limits),
        handshakes: JoinSet::new(),
    };
    futures::stream::unfold(incoming, |mut incoming| async {
        let stream = incoming.next().await;
        Some((Ok(stream), incoming))
    })
}

impl AcceptLoop {
    /// Starts the handshakes of the newest queued connections. Under overload, the clients of the oldest have most
    /// likely timed out.
    fn start_handshakes(&mut self, count_max: usize) {
        for _ in 0..count_max {
            let Some(connection) = self.queue.pop_newest() else {
                break;
            };
            self.handshakes
                .spawn(handshake(self.acceptor.clone(), connection));
        }
    }

    async fn next(&mut self) -> PrefaceStream<Stream> {
        loop {
            let n_running = self.handshakes.len();
            let handshakes_max = self
                .agent_port
                .as_ref()
                .map(|agent_port| agent_port.handshakes_max);
            let free_slots =
                handshakes_max.map_or(ADMISSION_BATCH_MAX, |max| max.saturating_sub(n_running));
            if handshakes_max.is_some() {
                gauge!(HANDSHAKES).set(n_running as f64);
            }
            if free_slots == 0 {
                counter!(HANDSHAKES_FULL).increment(1);
            }
            tokio::select! {
                biased;
                Some(result) = self.handshakes.join_next() => match result {
                    Ok(Some(stream)) => return stream,
                    // The connection was refused or closed.
                    Ok(None) => {}
                    Err(error) => tracing::debug!(%error, "handshake aborted"),
                },
                // Other tasks of the runtime get a turn before each batch.
                () = tokio::task::yield_now(), if free_slots > 0 && !self.queue.is_empty() => {
                    self.start_handshakes(free_slots.min(ADMISSION_BATCH_MAX));
                }
                accepted = self.listener.accept() => match accepted {
                    Ok((tcp, peer)) => self.queue.push(tcp, peer),
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept connection");
                        if let Some(agent_port) = &self.agent_port {
                            agent_port.record_falling_behind();
                        }
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                },
            }
        }
    }
}

async fn handshake(
    acceptor: Acceptor,
    connection: QueuedConnection,
) -> Option<PrefaceStream<Stream>> {
    let QueuedConnection {
        tcp, peer, permit, ..
    } = connection;
    // Disables Nagle's algorithm; a failure only makes small messages slower.
    let _ = tcp.set_nodelay(true);
    let is_agent_port = permit.of_agent_port.is_some();
    if is_agent_port && let Err(error) = enable_dead_peer_detection(&tcp, DEAD_PEER_AFTER) {
        tracing::debug!(%error, %peer, "cannot enable TCP keep-alive");
    }
    match acceptor.accept(tcp, peer).await {
        Accepted::Open(stream) => return Some(PrefaceStream::new(stream, Some(permit))),
        Accepted::NeedsTls(stream) => refuse_plaintext(stream).await,
        Accepted::Closed => {}
    }
    None
}

/// Refuses a plaintext client with a gRPC status, so that the reason is in the log of the process that lacks TLS.
async fn refuse_plaintext(stream: Stream) {
    let refusal = service_fn(|_| async {
        let status = Status::unauthenticated(
            "this master requires TLS; start with --tls-cert, --tls-key and --tls-ca",
        );
        Ok::<_, Infallible>(status.into_http::<tonic::body::Body>())
    });
    let connection =
        http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), refusal);
    // Errors are ignored: the connection is closed anyway.
    let _ = tokio::time::timeout(REFUSAL_TIME, connection).await;
}
