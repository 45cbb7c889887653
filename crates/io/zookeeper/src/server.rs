//! The TCP server of the ZooKeeper facade: client connections, session timeouts and limits.
//!
//! The *facade* is a read-only imitation of ZooKeeper, through which clients find the leading master.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::{SinkExt, StreamExt};
use metrics::{counter, gauge};
use rand::Rng;
use regency_runtime::sockets::SocketShare;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::codec::{Framed, FramedParts};

use crate::codec::{Codec, LARGE_REQUESTS_MAX};
use crate::four_letter::{self, ServerStats};
use crate::metrics::{CLOSED, CONNECTIONS, REASON, REQUESTS};
use crate::protocol::{ConnectRequest, PASSWORD_BYTES, Request};
use crate::session::Session;
use crate::tree::{BasePath, LeaderView};

/// Session timeouts that are granted: what ZooKeeper grants by default.
const SESSION_MS: std::ops::RangeInclusive<i32> = 4_000..=40_000;
/// Timeout for the first request of a new connection.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for sending a reply to a client that does not read.
const SEND_TIMEOUT: Duration = Duration::from_secs(4);
/// Pause after a failure to accept, such as too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// This master's current knowledge of the leader.
#[derive(Debug, Clone, Default)]
pub struct LeaderState {
    /// The newest leader this master knows. `None` before the first one: no client is served then. Its term
    /// never goes back.
    pub view: Option<LeaderView>,
    /// Since when the leader is unknown.
    pub leader_unknown_since: Option<Instant>,
    /// Whether this master leads.
    pub leads: bool,
}

/// The source of the leader information that the facade serves.
pub trait LeaderSource: Clone + Send + Sync + 'static {
    /// The current view and its changes.
    fn leader_state(&self) -> watch::Receiver<LeaderState>;

    /// Waits until everything committed before the call is visible here; `false` if that cannot be confirmed.
    fn barrier(&self) -> impl Future<Output = bool> + Send;
}

/// Limits that bound the memory of the facade.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Maximum number of connections; further ones are closed.
    pub connections: usize,
    /// Watches of each kind for each connection.
    pub watches: usize,
    /// Bytes of a request.
    pub request_bytes: usize,
}

/// Shared by all connections.
#[derive(Debug)]
struct Facade<S> {
    source: S,
    base: BasePath,
    limits: Limits,
    connection_permits: Arc<Semaphore>,
    large_requests: Arc<Semaphore>,
    received: AtomicU64,
    sent: AtomicU64,
}

/// Serves until `stop` is true, or its sender is gone. A new connection is closed while `sockets` has no room.
pub async fn serve<S: LeaderSource>(
    listener: TcpListener,
    source: S,
    base: BasePath,
    limits: Limits,
    sockets: SocketShare,
    mut stop: watch::Receiver<bool>,
) {
    let facade = Arc::new(Facade {
        source,
        base,
        limits,
        connection_permits: Arc::new(Semaphore::new(limits.connections)),
        large_requests: Arc::new(Semaphore::new(LARGE_REQUESTS_MAX)),
        received: AtomicU64::new(0),
        sent: AtomicU64::new(0),
    });
    loop {
        let stream = tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => stream,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept ZooKeeper client connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            },
            () = stopped(&mut stop) => return,
        };
        let port_permit = Arc::clone(&facade.connection_permits).try_acquire_owned();
        let Some(permits) = port_permit.ok().zip(sockets.try_acquire()) else {
            record_close(&DisconnectReason::TooManyConnections);
            continue;
        };
        // Disables Nagle's algorithm; a failure only makes small replies slower.
        let _ = stream.set_nodelay(true);
        let facade = Arc::clone(&facade);
        let mut stop = stop.clone();
        tokio::spawn(async move {
            gauge!(CONNECTIONS).increment(1);
            let end = tokio::select! {
                end = facade.serve_connection(stream) => end,
                () = stopped(&mut stop) => Ok(()),
            };
            gauge!(CONNECTIONS).decrement(1);
            if let Err(reason) = end {
                record_close(&reason);
            }
            drop(permits);
        });
    }
}

/// Completes when the server should stop, also if the sender is gone.
async fn stopped(stop: &mut watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await;
}

async fn sleep_until_or_forever(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// The reason why the server closed a connection.
#[derive(Debug, thiserror::Error)]
enum DisconnectReason {
    #[error("too many connections")]
    TooManyConnections,
    #[error("more watches than one client may have")]
    TooManyWatches,
    #[error("too many large requests at a time")]
    TooManyLargeRequests,
    #[error("malformed request: {0}")]
    Malformed(String),
    #[error("session timed out")]
    Silent,
    #[error("client has seen a newer leader than this master")]
    ClientAhead,
    #[error("no known leader")]
    NoLeader,
    /// The client went away, in whatever manner.
    #[error("{0}")]
    ClientGone(io::Error),
}

impl DisconnectReason {
    /// The label for the metric; `None` if the client went away, which is not counted.
    fn metric_label(&self) -> Option<&'static str> {
        Some(match self {
            Self::TooManyConnections => "too_many_connections",
            Self::TooManyWatches => "too_many_watches",
            Self::TooManyLargeRequests => "too_many_large_requests",
            Self::Malformed(_) => "malformed",
            Self::Silent => "silent",
            Self::ClientAhead => "ahead",
            Self::NoLeader => "no_leader",
            Self::ClientGone(_) => return None,
        })
    }
}

impl From<io::Error> for DisconnectReason {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            // A frame that is too long.
            io::ErrorKind::InvalidData => Self::Malformed(error.to_string()),
            // The codec got no permit of `large_requests`.
            io::ErrorKind::OutOfMemory => Self::TooManyLargeRequests,
            _ => Self::ClientGone(error),
        }
    }
}

impl From<crate::jute::MalformedRequest> for DisconnectReason {
    fn from(error: crate::jute::MalformedRequest) -> Self {
        Self::Malformed(error.to_string())
    }
}

fn record_close(close: &DisconnectReason) {
    let Some(reason) = close.metric_label() else {
        return;
    };
    tracing::debug!(reason = %close, "closed ZooKeeper client connection");
    counter!(CLOSED, REASON => reason).increment(1);
}

/// Generates the id and password of a new session, or repeats those of a resumed session. Sessions have no state, so
/// sessions of other servers are accepted.
fn session_id_and_password(connect: &ConnectRequest) -> (i64, Vec<u8>) {
    const NEW_SESSION: i64 = 0;
    if connect.session != NEW_SESSION {
        return (connect.session, connect.password.clone());
    }
    let mut random = rand::rng();
    let password: [u8; PASSWORD_BYTES] = random.random();
    (random.random_range(1..i64::MAX), password.to_vec())
}

type Frames = Framed<TcpStream, Codec>;

impl<S: LeaderSource> Facade<S> {
    /// Serves one connection: a four-letter monitoring command, or a session.
    async fn serve_connection(&self, mut stream: TcpStream) -> Result<(), DisconnectReason> {
        let mut first_bytes = [0; 4];
        match timeout(FIRST_REQUEST_TIMEOUT, stream.read_exact(&mut first_bytes)).await {
            Ok(read) => read?,
            Err(_) => return Err(DisconnectReason::Silent),
        };
        let leader_state = self.source.leader_state().borrow().clone();
        if let Some(text) = four_letter::answer(first_bytes, &self.stats(&leader_state)) {
            stream.write_all(text.as_bytes()).await?;
            stream.shutdown().await?;
            // Unread bytes, such as the end of the line, would reset the connection, and with it unsent data.
            let mut discarded = [0; 64];
            let closed = async { while stream.read(&mut discarded).await.is_ok_and(|n| n > 0) {} };
            let _ = timeout(SEND_TIMEOUT, closed).await;
            return Ok(());
        }
        let codec = Codec::new(self.limits.request_bytes, Arc::clone(&self.large_requests));
        let mut parts = FramedParts::new::<Bytes>(stream, codec);
        parts.read_buf.extend_from_slice(&first_bytes);
        let mut frames = Framed::from_parts(parts);
        let connect = match timeout(FIRST_REQUEST_TIMEOUT, frames.next()).await {
            Ok(Some(frame)) => ConnectRequest::decode(&frame?)?,
            Ok(None) => return Ok(()),
            Err(_) => return Err(DisconnectReason::Silent),
        };
        self.serve_session(frames, &connect).await
    }

    fn stats<'a>(&'a self, leader_state: &'a LeaderState) -> ServerStats<'a> {
        ServerStats {
            view: leader_state.view.as_ref(),
            base: &self.base,
            leads: leader_state.leads,
            connections: self.limits.connections - self.connection_permits.available_permits(),
            received: self.received.load(Ordering::Relaxed),
            sent: self.sent.load(Ordering::Relaxed),
        }
    }

    async fn serve_session(
        &self,
        mut frames: Frames,
        connect: &ConnectRequest,
    ) -> Result<(), DisconnectReason> {
        let timeout_ms = connect
            .timeout_ms
            .clamp(*SESSION_MS.start(), *SESSION_MS.end());
        let session_timeout = Duration::from_millis(timeout_ms.unsigned_abs().into());
        let mut changes = self.source.leader_state();
        let leader_state = changes.borrow_and_update().clone();
        let view = leader_state.view.ok_or(DisconnectReason::NoLeader)?;
        // The zxid, ZooKeeper's transaction id, is the leader's term here.
        if connect.last_zxid > view.zxid() {
            return Err(DisconnectReason::ClientAhead);
        }
        // After half a session timeout without a known leader, the connection is closed: its view may be outdated.
        let deadline_from = |since: Option<Instant>| since.map(|since| since + session_timeout / 2);
        let mut no_leader_deadline = deadline_from(leader_state.leader_unknown_since);
        if no_leader_deadline.is_some_and(|at| at <= Instant::now()) {
            return Err(DisconnectReason::NoLeader);
        }
        let (session_id, password) = session_id_and_password(connect);
        let accepted = connect.encode_response(session_id, &password, timeout_ms);
        self.send(&mut frames, vec![accepted]).await?;

        let mut session = Session::new(self.base.clone(), view, self.limits.watches);
        let mut last_contact = Instant::now();
        loop {
            tokio::select! {
                frame = frames.next() => {
                    let Some(frame) = frame else { return Ok(()) };
                    last_contact = Instant::now();
                    let is_last = self.answer(&mut frames, &mut session, &changes, &frame?).await?;
                    if is_last {
                        return Ok(());
                    }
                }
                changed = changes.changed() => {
                    if changed.is_err() {
                        return Ok(());
                    }
                    let leader_state = changes.borrow_and_update().clone();
                    no_leader_deadline = deadline_from(leader_state.leader_unknown_since);
                    if let Some(view) = &leader_state.view {
                        let events = session.advance_to(view);
                        self.send(&mut frames, events).await?;
                    }
                }
                () = sleep_until(last_contact + session_timeout) => return Err(DisconnectReason::Silent),
                () = sleep_until_or_forever(no_leader_deadline) => return Err(DisconnectReason::NoLeader),
            }
        }
    }

    /// Answers one request; `true` when it was the last.
    async fn answer(
        &self,
        frames: &mut Frames,
        session: &mut Session,
        changes: &watch::Receiver<LeaderState>,
        frame: &BytesMut,
    ) -> Result<bool, DisconnectReason> {
        self.received.fetch_add(1, Ordering::Relaxed);
        counter!(REQUESTS).increment(1);
        let (xid, request) = Request::decode(frame)?;
        if matches!(request, Request::Sync { .. }) {
            let is_up_to_date = self.source.barrier().await;
            if !is_up_to_date {
                return Err(DisconnectReason::NoLeader);
            }
        }
        // The watch events of a leader change go out before a reply that shows the new leader.
        let current_view = changes.borrow().view.clone();
        let mut out = current_view.map_or_else(Vec::new, |view| session.advance_to(&view));
        let replies = session.answer(xid, &request);
        out.extend(replies.map_err(|_| DisconnectReason::TooManyWatches)?);
        self.send(frames, out).await?;
        Ok(request == Request::CloseSession)
    }

    async fn send(&self, frames: &mut Frames, out: Vec<Vec<u8>>) -> Result<(), DisconnectReason> {
        let n = u64::try_from(out.len()).unwrap_or(u64::MAX);
        let sending = async {
            for frame in out {
                frames.feed(Bytes::from(frame)).await?;
            }
            SinkExt::<Bytes>::flush(frames).await
        };
        timeout(SEND_TIMEOUT, sending)
            .await
            .map_err(|_| DisconnectReason::Silent)??;
        self.sent.fetch_add(n, Ordering::Relaxed);
        Ok(())
    }
}
