//! The connections of a port, each once it is known who made it.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use metrics::{counter, gauge};
use regency_runtime::net::{TcpListener, TcpStream};
use regency_tls::{Accepted, Acceptor, Stream};
use tokio::task::JoinSet;
use tonic::Status;

use crate::greeting::Greeted;
use crate::metrics::{HANDSHAKES, HANDSHAKES_FULL};

/// Pause after a failure to accept, such as too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How long a plain connection is answered with refusals before it is closed.
const REFUSAL_TIME: Duration = Duration::from_secs(1);

struct Incoming {
    listener: TcpListener,
    acceptor: Acceptor,
    handshakes: JoinSet<Option<Stream>>,
    handshakes_max: Option<usize>,
}

/// Handshakes run side by side. Beyond `handshakes_max` connections wait in the system's backlog.
pub(crate) fn incoming(
    listener: TcpListener,
    acceptor: Acceptor,
    handshakes_max: Option<usize>,
) -> impl futures::Stream<Item = io::Result<Greeted<Stream>>> {
    let incoming = Incoming {
        listener,
        acceptor,
        handshakes: JoinSet::new(),
        handshakes_max,
    };
    futures::stream::unfold(incoming, |mut incoming| async {
        let stream = incoming.next().await;
        Some((Ok(Greeted::new(stream)), incoming))
    })
}

impl Incoming {
    async fn next(&mut self) -> Stream {
        loop {
            let running = self.handshakes.len();
            let full = self.handshakes_max.is_some_and(|max| running >= max.max(1));
            if self.handshakes_max.is_some() {
                gauge!(HANDSHAKES).set(running as f64);
            }
            if full {
                counter!(HANDSHAKES_FULL).increment(1);
            }
            tokio::select! {
                biased;
                Some(ended) = self.handshakes.join_next() => match ended {
                    Ok(Some(stream)) => return stream,
                    Ok(None) => {}
                    Err(error) => tracing::debug!(%error, "handshake aborted"),
                },
                accepted = self.listener.accept(), if !full => match accepted {
                    Ok((tcp, peer)) => {
                        self.handshakes.spawn(handshake(self.acceptor.clone(), tcp, peer));
                    }
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept connection");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                },
            }
        }
    }
}

async fn handshake(acceptor: Acceptor, tcp: TcpStream, peer: SocketAddr) -> Option<Stream> {
    // Small messages must not wait for each other; a failure only makes them slower.
    let _ = tcp.set_nodelay(true);
    match acceptor.accept(tcp, peer).await {
        Accepted::Open(stream) => return Some(stream),
        Accepted::NeedsTls(stream) => refuse(stream).await,
        Accepted::Closed => {}
    }
    None
}

/// Answers in gRPC, so that the reason is in the log of the process that has to be changed.
async fn refuse(stream: Stream) {
    let refusal = service_fn(|_| async {
        let status = Status::unauthenticated(
            "this master requires TLS; start with --tls-cert, --tls-key and --tls-ca",
        );
        Ok::<_, Infallible>(status.into_http::<tonic::body::Body>())
    });
    let connection =
        http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), refusal);
    // However it ends, there is nobody left to tell.
    let _ = tokio::time::timeout(REFUSAL_TIME, connection).await;
}
