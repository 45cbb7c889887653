//! The listener of an HTTP port: TLS acceptor, limit of connections, eviction of idle ones.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use metrics::{counter, gauge};
use regency_runtime::net::{TcpListener, TcpStream};
use regency_runtime::sockets::{SocketPermit, SocketShare};
use regency_tls::Acceptor;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::metrics::{CONNECTIONS, CONNECTIONS_MAX, OVER_LIMIT};

/// Pause after a failure to accept, such as too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Minimum interval between evictions of idle connections at a full port.
const EVICTION_INTERVAL: Duration = Duration::from_secs(1);
/// How long a new connection waits for an idle one to close.
const EVICTION_WAIT: Duration = Duration::from_millis(100);
const EVICTION_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Interval at which a full port is logged.
const FULL_LOG_INTERVAL: Duration = Duration::from_mins(1);

/// Limits of an HTTP port.
#[derive(Debug, Clone, Copy, clap::Args)]
#[command(next_help_heading = "Connections of clients")]
pub struct HttpCapacity {
    /// Maximum number of open HTTP connections. Further ones replace idle connections, or are closed. Keep it well
    /// below the limit of open files.
    #[arg(long, default_value_t = Self::default().http_connections_max, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub http_connections_max: u32,

    /// Size of the buffer for the request line and headers. A request whose headers are still incomplete when it is
    /// full gets status 431.
    // hyper panics below 8192 (`MINIMUM_MAX_BUFFER_SIZE` in `src/proto/h1/io.rs`).
    #[arg(long, default_value_t = Self::default().http_header_bytes_max, value_name = "BYTES", value_parser = clap::value_parser!(u32).range(8192..))]
    pub http_header_bytes_max: u32,

    /// Maximum memory of all responses that clients have not read yet, besides the largest. Above it, the connection
    /// whose client has read nothing for longest is closed.
    #[arg(long, default_value_t = Self::default().http_unread_bytes_max, value_name = "BYTES", value_parser = clap::value_parser!(u64).range(1024 * 1024..))]
    pub http_unread_bytes_max: u64,
}

impl Default for HttpCapacity {
    fn default() -> Self {
        Self {
            http_connections_max: 16_384,
            http_header_bytes_max: 128 * 1024,
            http_unread_bytes_max: 256 << 20,
        }
    }
}

/// A port to be served. One made from a [`TcpListener`] has no TLS and the default capacity.
pub struct Listener {
    tcp: TcpListener,
    pub(super) acceptor: Acceptor,
    pub(super) capacity: HttpCapacity,
    permits: Arc<Semaphore>,
    sockets: SocketShare,
    /// Notified when the port is full, which makes idle connections close.
    pub(super) port_full: Arc<Notify>,
    evicted_at: Option<Instant>,
    logged_full_at: Option<Instant>,
}

/// Counts a connection until it is dropped.
pub(super) struct ConnectionPermit {
    _of_port: OwnedSemaphorePermit,
    _of_process: SocketPermit,
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        gauge!(CONNECTIONS).decrement(1);
    }
}

impl From<TcpListener> for Listener {
    fn from(tcp: TcpListener) -> Self {
        Self::new(tcp, Acceptor::default(), HttpCapacity::default())
    }
}

impl Listener {
    /// The port `tcp` with the TLS of `acceptor`.
    #[must_use]
    pub fn new(tcp: TcpListener, acceptor: Acceptor, capacity: HttpCapacity) -> Self {
        gauge!(CONNECTIONS_MAX).set(capacity.http_connections_max);
        let permits = Arc::new(Semaphore::new(capacity.http_connections_max as usize));
        Self {
            tcp,
            acceptor,
            capacity,
            permits,
            sockets: SocketShare::default(),
            port_full: Arc::default(),
            evicted_at: None,
            logged_full_at: None,
        }
    }

    /// Lets the port also count as full while `sockets` has no room.
    #[must_use]
    pub fn with_sockets(self, sockets: SocketShare) -> Self {
        Self { sockets, ..self }
    }

    /// Accepts the next connection within the limit, and closes those beyond it.
    pub(super) async fn accept(&mut self) -> (TcpStream, SocketAddr, ConnectionPermit) {
        loop {
            let (stream, peer) = match self.tcp.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    if self.take_turn_to_log() {
                        tracing::warn!(%error, "cannot accept connection");
                    }
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            if let Some(permit) = self.acquire_permit().await {
                return (stream, peer, permit);
            }
            counter!(OVER_LIMIT, "limit" => "connections").increment(1);
            if self.take_turn_to_log() {
                tracing::warn!(
                    %peer,
                    limit = self.capacity.http_connections_max,
                    "refused connection: --http-connections-max reached, or the limit of open files"
                );
            }
        }
    }

    fn take_turn_to_log(&mut self) -> bool {
        let is_due = self
            .logged_full_at
            .is_none_or(|at| at.elapsed() > FULL_LOG_INTERVAL);
        if is_due {
            self.logged_full_at = Some(Instant::now());
        }
        is_due
    }

    /// Takes a free permit, or one that an eviction of idle connections frees; `None` if the port stays full.
    async fn acquire_permit(&mut self) -> Option<ConnectionPermit> {
        if let Some(permit) = self.try_acquire_permit() {
            return Some(permit);
        }
        if self
            .evicted_at
            .is_some_and(|at| at.elapsed() < EVICTION_INTERVAL)
        {
            return None;
        }
        self.evicted_at = Some(Instant::now());
        self.port_full.notify_waiters();
        let deadline = Instant::now() + EVICTION_WAIT;
        loop {
            tokio::time::sleep(EVICTION_POLL_INTERVAL).await;
            let permit = self.try_acquire_permit();
            if permit.is_some() || Instant::now() >= deadline {
                return permit;
            }
        }
    }

    fn try_acquire_permit(&self) -> Option<ConnectionPermit> {
        let permit = ConnectionPermit {
            _of_port: Arc::clone(&self.permits).try_acquire_owned().ok()?,
            _of_process: self.sockets.try_acquire()?,
        };
        gauge!(CONNECTIONS).increment(1);
        Some(permit)
    }
}
