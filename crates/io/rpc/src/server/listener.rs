//! The listener of a server, which is bound before it is served.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use metrics::gauge;
use regency_runtime::memory::{BUDGET_BYTES, MemoryBudget};
use regency_runtime::sockets::SocketShare;
use regency_tls::{Acceptor, Tls};
use socket2::SockRef;

use crate::admission::{AgentPort, PortLimits};
use crate::metrics::MESSAGE_MEMORY;

/// Connections that the kernel holds until they are accepted. It takes no more than `net.core.somaxconn`, and a
/// second listen(2) changes the number (`inet_listen` in Linux' `net/ipv4/af_inet.c`).
const BACKLOG: i32 = 65_535;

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
/// Kept apart from [`serve`](super::serve) so that a process can find out that a port is taken, or which port
/// the system chose for port 0, before it starts anything else.
#[derive(Debug)]
pub struct Listener {
    socket: ListenSocket,
    pub(super) acceptor: Acceptor,
    pub(super) limits: PortLimits,
    memory_bytes_max: usize,
}

#[derive(Debug)]
enum ListenSocket {
    Port(std::net::TcpListener),
    Simulated(SocketAddr),
}

impl Listener {
    /// Opens the port.
    ///
    /// # Errors
    /// When the address is taken or not of this machine.
    pub fn bind(address: SocketAddr) -> Result<Self, BindError> {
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
    #[must_use]
    pub fn simulated(address: SocketAddr) -> Self {
        Self::new(ListenSocket::Simulated(address))
    }

    fn new(socket: ListenSocket) -> Self {
        Self {
            socket,
            acceptor: Acceptor::default(),
            limits: PortLimits::Masters(SocketShare::default()),
            memory_bytes_max: BUDGET_BYTES,
        }
    }

    /// Lets [`serve`](super::serve) take only the connections that `acceptor` does.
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

    /// Closes new connections while `sockets` has no room.
    #[must_use]
    pub fn for_masters(self, sockets: SocketShare) -> Self {
        Self {
            limits: PortLimits::Masters(sockets),
            ..self
        }
    }

    /// Applies the connection limits of `port`, and accepts the direct transport too. These connections get no HTTP/2
    /// pings: agents have their own pings, whose timeouts account for delays of this master.
    #[must_use]
    pub fn for_agents(self, port: Arc<AgentPort>) -> Self {
        Self {
            limits: PortLimits::Agents(port),
            ..self
        }
    }

    /// The memory for messages in progress, which reports its use under the name of this port.
    pub(super) fn message_budget(&self) -> Arc<MemoryBudget> {
        let report_memory: fn(usize) = match self.limits {
            PortLimits::Agents(_) => {
                |bytes| gauge!(MESSAGE_MEMORY, "port" => "agent").set(bytes as f64)
            }
            PortLimits::Masters(_) => {
                |bytes| gauge!(MESSAGE_MEMORY, "port" => "raft").set(bytes as f64)
            }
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
            ListenSocket::Simulated(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }
}
