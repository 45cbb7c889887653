//! The gRPC server, and its listener, which is bound before it is served.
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

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use metrics::gauge;
use regency_runtime::memory::{BUDGET_BYTES, MemoryBudget};
use regency_tls::{Acceptor, Tls, Transport};
use socket2::SockRef;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::Connected as _;
use tower::Layer as _;
use tower::util::MapRequestLayer;

use crate::admission::AgentPort;
use crate::arrivals::{Arrivals, FIRST_MESSAGE_TIMEOUT, with_first_message_deadline};
use crate::channel::BULK_KEEPALIVE_TIMEOUT;
use crate::incoming::incoming;
use crate::metrics::MESSAGE_MEMORY;
use crate::preface::ConnectionInfo;
use crate::{direct, message_budget};

/// The default limit of concurrent handshakes on an [`AgentPort`].
pub const HANDSHAKES_MAX: usize = 1024;

/// Connections that the kernel holds until they are accepted. It takes no more than `net.core.somaxconn`, and a
/// second listen(2) changes the number (`inet_listen` in Linux' `net/ipv4/af_inet.c`).
const BACKLOG: i32 = 65_535;

/// Interval of HTTP/2 pings to a silent client.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);
const STREAM_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
const CONNECTION_WINDOW_BYTES: u32 = 8 * 1024 * 1024;

/// A failure to bind a port.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address}")]
pub struct BindError {
    /// The address that was asked for.
    pub address: SocketAddr,
    #[source]
    source: io::Error,
}

/// A bound port that is not served yet.
///
/// Kept apart from [`serve`] so that a process can find out that a port is taken, or which port
/// the system chose for port 0, before it starts anything else.
#[derive(Debug)]
pub struct Listener {
    socket: ListenSocket,
    acceptor: Acceptor,
    agent_port: Option<Arc<AgentPort>>,
    memory_bytes_max: usize,
}

#[derive(Debug)]
enum ListenSocket {
    Port(std::net::TcpListener),
    #[cfg(feature = "simulation")]
    Simulated(SocketAddr),
}

impl Listener {
    /// Opens the port.
    ///
    /// # Errors
    /// When the address is taken or not of this machine.
    pub fn bind(address: SocketAddr) -> Result<Self, BindError> {
        #[cfg(feature = "simulation")]
        if regency_runtime::simulated() {
            return Ok(Self::simulated(address));
        }
        let socket = std::net::TcpListener::bind(address).and_then(|listener| {
            SockRef::from(&listener).listen(BACKLOG)?;
            listener.set_nonblocking(true)?;
            Ok(listener)
        });
        match socket {
            Ok(listener) => Ok(Self::new(ListenSocket::Port(listener))),
            Err(source) => Err(BindError { address, source }),
        }
    }

    /// A port of a simulated host, which is opened when it is served.
    #[cfg(feature = "simulation")]
    #[must_use]
    pub fn simulated(address: SocketAddr) -> Self {
        Self::new(ListenSocket::Simulated(address))
    }

    fn new(socket: ListenSocket) -> Self {
        Self {
            socket,
            acceptor: Acceptor::default(),
            agent_port: None,
            memory_bytes_max: BUDGET_BYTES,
        }
    }

    /// Lets [`serve`] take only the connections that `acceptor` does.
    #[must_use]
    pub fn with_tls(self, acceptor: Acceptor) -> Self {
        Self { acceptor, ..self }
    }

    /// Raises the memory for messages in progress. It is not lowered: the largest messages of a cluster must fit.
    #[must_use]
    pub fn with_memory(self, bytes_max: usize) -> Self {
        Self {
            memory_bytes_max: bytes_max.max(BUDGET_BYTES),
            ..self
        }
    }

    /// Applies the connection limits of `port`, and accepts the direct transport too. These connections get no HTTP/2
    /// pings: agents have their own pings, whose timeouts account for delays of this master.
    #[must_use]
    pub fn for_agents(self, port: Arc<AgentPort>) -> Self {
        Self {
            agent_port: Some(port),
            ..self
        }
    }

    /// The memory for messages in progress, which reports its use under the name of this port.
    fn message_budget(&self) -> Arc<MemoryBudget> {
        let report_memory: fn(usize) = match self.agent_port {
            Some(_) => |bytes| gauge!(MESSAGE_MEMORY, "port" => "agent").set(bytes as f64),
            None => |bytes| gauge!(MESSAGE_MEMORY, "port" => "raft").set(bytes as f64),
        };
        MemoryBudget::new(self.memory_bytes_max, report_memory)
    }

    /// The TLS of this port.
    #[must_use]
    pub const fn tls(&self) -> &Tls {
        self.acceptor.tls()
    }

    /// Returns the listen address, with the actual port.
    ///
    /// # Errors
    /// When the system call fails.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.socket {
            ListenSocket::Port(listener) => listener.local_addr(),
            #[cfg(feature = "simulation")]
            ListenSocket::Simulated(address) => Ok(*address),
        }
    }

    /// The listener for a server that is not gRPC; a simulated port is opened here.
    ///
    /// # Errors
    /// When it cannot be used on this runtime.
    ///
    /// # Panics
    /// When called outside of a tokio runtime with I/O.
    pub async fn into_net(self) -> io::Result<regency_runtime::net::TcpListener> {
        match self.socket {
            ListenSocket::Port(listener) => regency_runtime::net::TcpListener::from_std(listener),
            #[cfg(feature = "simulation")]
            ListenSocket::Simulated(address) => {
                regency_runtime::net::TcpListener::bind(address).await
            }
        }
    }

    /// The listener for a server that is never simulated.
    ///
    /// # Errors
    /// When it cannot be used on this runtime.
    ///
    /// # Panics
    /// When called outside of a tokio runtime with I/O.
    pub fn into_tokio(self) -> io::Result<tokio::net::TcpListener> {
        match self.socket {
            ListenSocket::Port(listener) => tokio::net::TcpListener::from_std(listener),
            #[cfg(feature = "simulation")]
            ListenSocket::Simulated(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }
}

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
    let is_for_masters = listener.agent_port.is_none();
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
    let agent_port = listener.agent_port.clone();
    let listener = listener.into_net().await.map_err(ServeError::Listener)?;

    // This channel carries no values. Each direct call holds a receiver until it ends, so that `closed` below waits for
    // all direct calls.
    let direct_calls = tokio::sync::watch::Sender::new(());
    // Step 1: each accepted connection becomes a future that finds out its kind. For a direct connection, the future
    // spawns a task to serve it and yields `None`. For an HTTP/2 connection, it yields the stream.
    let connections = incoming(listener, acceptor, agent_port).map_ok(|mut stream| {
        let service = direct_service.clone();
        let in_progress = direct_calls.subscribe();
        async move {
            match service {
                // Only the port for agents has this service, so only there is the first byte awaited. If that read
                // fails, `?` ends the future of this one connection.
                Some(service) if stream.peek().await? == direct::PREFACE[0] => {
                    let transport = stream.connect_info().transport;
                    let stream = Box::new(stream);
                    tokio::spawn(async move {
                        if let Err(error) = direct::serve(stream, transport, service).await {
                            tracing::debug!(%error, "connection of agent failed");
                        }
                        drop(in_progress);
                    });
                    Ok(None)
                }
                _ => Ok(Some(stream.with_call_deadline())),
            }
        }
    });
    // Step 2: those futures run concurrently, because a silent client would otherwise hold up the clients behind it.
    // The port limits their number. Failed connections (`Err`) and direct ones (`Ok(None)`) are left out.
    let http2_connections = connections
        .try_buffer_unordered(usize::MAX)
        .filter_map(|connection| {
            let stream = connection.inspect_err(
                |error| tracing::debug!(%error, "connection ended before its preface"),
            );
            let http2_stream = stream.ok().flatten();
            // tonic expects a stream of results, so each connection is wrapped in `Ok` again.
            std::future::ready(http2_stream.map(io::Result::Ok))
        });
    // Step 3: tonic serves the HTTP/2 connections.
    server
        .serve_with_incoming_shutdown(http2_connections, stop)
        .await
        .map_err(ServeError::Server)?;
    direct_calls.closed().await;
    Ok(())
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
