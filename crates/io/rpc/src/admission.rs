//! Admission control of a gRPC port: limit of connections, and the queue of those that wait for a handshake.
//!
//! The queue is LIFO. Clients time out after seconds, so in an overloaded queue the oldest connection has most likely
//! been abandoned.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use metrics::{counter, gauge};
use regency_runtime::net::{TcpStream, is_closed_by_peer};
use regency_runtime::sockets::{SocketPermit, SocketShare};

use crate::metrics::{
    CONNECTIONS, CONNECTIONS_DROPPED, CONNECTIONS_LIMIT, CONNECTIONS_WAITING, REASON,
};

/// A connection that waited longer may have been given up; agents of releases 0.1 and 0.2 do so after 2 s.
const LATE_AFTER: Duration = Duration::from_secs(1);
/// A connection that waited longer is dropped even if it is still open. Only an agent that registers for the first time
/// waits so long, and it connects again.
const DROP_AFTER: Duration = Duration::from_secs(10);
/// Minimum interval between warnings that the port is nearly full.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The limits and load of the port for agents.
#[derive(Debug)]
pub struct AgentPort {
    pub(crate) handshakes_max: usize,
    handshake_timeout: Duration,
    connections_max: usize,
    sockets: SocketShare,
    n_open: AtomicUsize,
    /// The arrival time of the oldest queued connection.
    oldest: Mutex<Option<Instant>>,
    /// Whether a connection was delayed or dropped since [`Self::take_fell_behind`].
    fell_behind: AtomicBool,
}

impl AgentPort {
    /// At most `handshakes_max` TLS handshakes run at the same time, and at most `connections_max` connections are
    /// open. An HTTP/2 connection is closed when it has had no open call for `handshake_timeout`.
    #[must_use]
    pub fn new(
        handshakes_max: usize,
        connections_max: usize,
        handshake_timeout: Duration,
    ) -> Arc<Self> {
        Self::with_sockets(
            handshakes_max,
            connections_max,
            handshake_timeout,
            SocketShare::default(),
        )
    }

    /// Like [`Self::new`], for a port that is also full while `sockets` has no room.
    #[must_use]
    pub fn with_sockets(
        handshakes_max: usize,
        connections_max: usize,
        handshake_timeout: Duration,
        sockets: SocketShare,
    ) -> Arc<Self> {
        gauge!(CONNECTIONS_LIMIT).set(connections_max as f64);
        Arc::new(Self {
            handshakes_max: handshakes_max.max(1),
            handshake_timeout,
            connections_max,
            sockets,
            n_open: AtomicUsize::new(0),
            oldest: Mutex::default(),
            fell_behind: AtomicBool::new(false),
        })
    }

    /// Whether no further connection is taken.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.n_open.load(Relaxed) >= self.connections_max || !self.sockets.has_room()
    }

    /// Whether a connection was kept waiting for long, or dropped, since the last call.
    pub fn take_fell_behind(&self) -> bool {
        let oldest = *self.oldest.lock().unwrap_or_else(PoisonError::into_inner);
        let fell_behind = self.fell_behind.swap(false, Relaxed);
        fell_behind || oldest.is_some_and(|at| at.elapsed() > LATE_AFTER)
    }

    pub(crate) fn record_falling_behind(&self) {
        self.fell_behind.store(true, Relaxed);
    }
}

/// The limits of a port, by its clients.
#[derive(Debug, Clone)]
pub(crate) enum PortLimits {
    Masters(SocketShare),
    Agents(Arc<AgentPort>),
}

impl PortLimits {
    pub(crate) const fn agent_port(&self) -> Option<&Arc<AgentPort>> {
        match self {
            Self::Masters(_) => None,
            Self::Agents(port) => Some(port),
        }
    }
}

/// Counts a connection until it is dropped.
#[derive(Debug)]
pub(crate) struct ConnectionPermit {
    pub(crate) of_agent_port: Option<AgentPortPermit>,
    _socket: SocketPermit,
}

#[derive(Debug)]
pub(crate) struct AgentPortPermit {
    port: Arc<AgentPort>,
}

impl AgentPortPermit {
    pub(crate) fn handshake_timeout(&self) -> Duration {
        self.port.handshake_timeout
    }
}

impl Drop for AgentPortPermit {
    fn drop(&mut self) {
        self.port.n_open.fetch_sub(1, Relaxed);
        gauge!(CONNECTIONS).decrement(1);
    }
}

/// An accepted connection that waits for its handshake.
#[derive(Debug)]
pub(crate) struct QueuedConnection {
    pub(crate) tcp: TcpStream,
    pub(crate) peer: SocketAddr,
    pub(crate) permit: ConnectionPermit,
    queued_at: Instant,
}

#[derive(Debug)]
pub(crate) struct ConnectionQueue {
    limits: PortLimits,
    waiting: VecDeque<QueuedConnection>,
    warned_at: Option<Instant>,
}

impl ConnectionQueue {
    pub(crate) fn new(limits: PortLimits) -> Self {
        Self {
            limits,
            waiting: VecDeque::new(),
            warned_at: None,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Queues a new connection, or closes it if the port is full.
    pub(crate) fn push(&mut self, tcp: TcpStream, peer: SocketAddr) {
        while self.waiting.front().is_some_and(is_abandoned) {
            self.waiting.pop_front();
            self.record_drop("abandoned");
        }
        let permit = match self.limits.clone() {
            PortLimits::Masters(sockets) => self.issue_master_permit(&sockets),
            PortLimits::Agents(port) => self.issue_agent_permit(port),
        };
        let Some(permit) = permit else {
            // All limits of a port follow from the process's limit of open files.
            return self.record_drop("open_files");
        };
        let queued_at = Instant::now();
        self.waiting.push_back(QueuedConnection {
            tcp,
            peer,
            permit,
            queued_at,
        });
        self.publish_queue_state();
    }

    /// The newest connection whose client still waits.
    pub(crate) fn pop_newest(&mut self) -> Option<QueuedConnection> {
        let next = loop {
            match self.waiting.pop_back() {
                Some(connection) if is_abandoned(&connection) => self.record_drop("abandoned"),
                next => break next,
            }
        };
        self.publish_queue_state();
        next
    }

    fn issue_master_permit(&mut self, sockets: &SocketShare) -> Option<ConnectionPermit> {
        let socket = sockets.try_acquire();
        if socket.is_none() && self.take_warning_turn() {
            tracing::warn!(
                "Raft port closes new connections at the limit of open files; find who connects to it with 'ss -tn'"
            );
        }
        Some(ConnectionPermit {
            of_agent_port: None,
            _socket: socket?,
        })
    }

    fn take_warning_turn(&mut self) -> bool {
        let is_due = self
            .warned_at
            .is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
        if is_due {
            self.warned_at = Some(Instant::now());
        }
        is_due
    }

    fn issue_agent_permit(&mut self, port: Arc<AgentPort>) -> Option<ConnectionPermit> {
        if port.is_full() {
            return None;
        }
        let socket = port.sockets.try_acquire()?;
        let n_open = port.n_open.fetch_add(1, Relaxed) + 1;
        gauge!(CONNECTIONS).increment(1);
        let is_nearly_full = n_open > port.connections_max / 5 * 4;
        if is_nearly_full && self.take_warning_turn() {
            tracing::warn!(
                connections = n_open,
                limit = port.connections_max,
                "agent connections near the limit of open files; raise LimitNOFILE or 'ulimit -Hn'"
            );
        }
        Some(ConnectionPermit {
            of_agent_port: Some(AgentPortPermit { port }),
            _socket: socket,
        })
    }

    fn record_drop(&self, reason: &'static str) {
        if let Some(port) = self.limits.agent_port() {
            counter!(CONNECTIONS_DROPPED, REASON => reason).increment(1);
            port.record_falling_behind();
        }
    }

    /// Updates the port's time of the oldest queued connection, and the gauge of the queue's length.
    fn publish_queue_state(&self) {
        if let Some(port) = self.limits.agent_port() {
            let oldest = self.waiting.front().map(|oldest| oldest.queued_at);
            *port.oldest.lock().unwrap_or_else(PoisonError::into_inner) = oldest;
            gauge!(CONNECTIONS_WAITING).set(self.waiting.len() as f64);
        }
    }
}

fn is_abandoned(connection: &QueuedConnection) -> bool {
    let waited = connection.queued_at.elapsed();
    waited > DROP_AFTER || (waited > LATE_AFTER && is_closed_by_peer(&connection.tcp))
}

#[cfg(test)]
mod tests {
    use regency_runtime::sockets::SocketBudget;
    use tokio::io::AsyncReadExt as _;

    use super::*;

    /// Queues a connection; gives its client.
    async fn connect(queue: &mut ConnectionQueue) -> tokio::net::TcpStream {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
        let listener = listener.expect("loopback");
        let client = tokio::net::TcpStream::connect(listener.local_addr().expect("bound"));
        let (client, accepted) = tokio::join!(client, listener.accept());
        let (tcp, peer) = accepted.expect("accepted");
        queue.push(tcp.into(), peer);
        client.expect("connected")
    }

    #[tokio::test]
    async fn the_newest_connection_comes_first_and_abandoned_ones_are_dropped() {
        let port = AgentPort::new(1, 10, Duration::MAX);
        let mut queue = ConnectionQueue::new(PortLimits::Agents(Arc::clone(&port)));
        let patient = connect(&mut queue).await;
        let gone = connect(&mut queue).await;
        let newest = connect(&mut queue).await;
        drop(gone);
        while !is_closed_by_peer(&queue.waiting[1].tcp) {
            tokio::task::yield_now().await;
        }
        for waiting in &mut queue.waiting {
            waiting.queued_at -= LATE_AFTER * 2;
        }
        let order = [(); 3].map(|()| queue.pop_newest().map(|waiting| waiting.peer));
        let [newest, patient] = [newest, patient].map(|client| client.local_addr().ok());
        assert_eq!(order, [newest, patient, None]);
        assert!(port.take_fell_behind());
        assert!(!port.take_fell_behind());
    }

    #[tokio::test]
    async fn the_port_for_masters_keeps_to_its_share_of_sockets() {
        let sockets = SocketBudget::new(1).add_share(1);
        let mut queue = ConnectionQueue::new(PortLimits::Masters(sockets));
        let _first = connect(&mut queue).await;
        let served = queue.pop_newest();
        let mut second = connect(&mut queue).await;
        assert_eq!(second.read(&mut [0]).await.ok(), Some(0));
        drop(served);
        let _third = connect(&mut queue).await;
        assert!(queue.pop_newest().is_some());
    }

    #[tokio::test]
    async fn a_full_port_closes_new_connections_until_one_ends() {
        let port = AgentPort::new(1, 1, Duration::MAX);
        let mut queue = ConnectionQueue::new(PortLimits::Agents(Arc::clone(&port)));
        let _first = connect(&mut queue).await;
        let served = queue.pop_newest();
        let mut second = connect(&mut queue).await;
        assert_eq!(second.read(&mut [0]).await.ok(), Some(0));
        assert!(port.is_full() && port.take_fell_behind() && queue.is_empty());
        drop(served);
        let _third = connect(&mut queue).await;
        assert!(queue.pop_newest().is_some());
    }
}
