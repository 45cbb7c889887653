//! Copying between a client and a backend.
//!
//! Data passes through one buffer for each thread. A connection holds memory only for what its receiver has not taken.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::os::fd::{AsRawFd as _, BorrowedFd};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use socket2::{SockRef, Socket, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWriteExt, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};

use super::delivery::{until_a_peer_vanishes, until_delivered};
use super::{Limits, ResetReason};

const CHUNK_BYTES: usize = 128 << 10;
/// The size of a read once `--forward-max-buffered-bytes` is reached. Stalled receivers thus slow other connections,
/// but never stop them.
const SMALL_CHUNK_BYTES: usize = 4 << 10;
/// After a failed write, the other direction gets this long to pass on the peer's last data, which often explains the
/// failure.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(100);
/// Checks for activity within one idle timeout.
const IDLE_CHECKS: u32 = 8;
/// With Linux' nine probes (tcp(7)), the vanished peer of an idle connection is noticed after 75 s.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(30))
    .with_interval(Duration::from_secs(5));

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; CHUNK_BYTES]);
}

/// Sets the options of either side. Closing the socket is a reset unless [`relay`] completes, even if this process
/// is killed, so that no peer takes a truncated stream for a whole one.
pub(crate) fn set_socket_options(socket: &Socket) -> io::Result<()> {
    socket.set_tcp_nodelay(true)?;
    socket.set_tcp_keepalive(&KEEPALIVE)?;
    socket.set_linger(Some(Duration::ZERO))
}

/// Copies until both sides have closed.
pub(super) async fn relay(
    mut client: TcpStream,
    mut backend: TcpStream,
    limits: &Limits,
) -> Result<(), ResetReason> {
    let connection = RelayState {
        limits,
        has_activity: AtomicBool::new(false),
        is_half_closed: AtomicBool::new(false),
        has_write_error: AtomicBool::new(false),
    };
    let (client_fd, from_client, to_client) = split(&mut client);
    let (backend_fd, from_backend, to_backend) = split(&mut backend);
    // The direction that ends first does not return, but waits in `half_close`. So the other one is not cut off.
    tokio::select! {
        copied = connection.copy(from_client, to_backend) => copied?,
        copied = connection.copy(from_backend, to_client) => copied?,
        () = connection.until_idle() => return Err(ResetReason::Idle),
        error = until_a_peer_vanishes([client_fd, backend_fd]) => return Err(error.into()),
    }
    // Both streams are complete, so closing is no longer a reset.
    SockRef::from(&client).set_linger(None)?;
    SockRef::from(&backend).set_linger(None)?;
    Ok(())
}

#[allow(
    unsafe_code,
    reason = "tokio's halves leave no shared borrow of their stream"
)]
fn split(stream: &mut TcpStream) -> (BorrowedFd<'_>, ReadHalf<'_>, WriteHalf<'_>) {
    // SAFETY: the stream stays borrowed for as long as the descriptor, and its halves cannot close it.
    let fd = unsafe { BorrowedFd::borrow_raw(stream.as_raw_fd()) };
    let (reader, writer) = stream.split();
    (fd, reader, writer)
}

/// The state that the two directions of a connection share.
struct RelayState<'a> {
    limits: &'a Limits,
    has_activity: AtomicBool,
    is_half_closed: AtomicBool,
    has_write_error: AtomicBool,
}

/// The result of one read.
enum CopyOutcome {
    Written,
    /// The part that the receiver has not taken.
    Remainder(Vec<u8>),
    WriteFailed(io::Error),
    End,
}

impl RelayState<'_> {
    /// Copies one direction, and returns when the whole connection is over.
    async fn copy(&self, mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
        loop {
            let written = match poll_fn(|cx| self.poll_copy_chunk(cx, &mut from, &to)).await? {
                CopyOutcome::Written => Ok(()),
                CopyOutcome::Remainder(data) => {
                    // Counts these bytes against `--forward-max-buffered-bytes` until they are written.
                    let _lease = self.limits.buffered_bytes.lease(data.len());
                    to.write_all(&data).await
                }
                CopyOutcome::WriteFailed(error) => Err(error),
                CopyOutcome::End => return self.half_close(from, to).await,
            };
            if written.is_err() {
                self.has_write_error.store(true, Ordering::Relaxed);
                tokio::time::sleep(FLUSH_TIMEOUT).await;
                return written;
            }
        }
    }

    /// Reads once into the thread's buffer, and writes as much of it as the receiver takes without waiting.
    fn poll_copy_chunk(
        &self,
        cx: &mut Context<'_>,
        from: &mut ReadHalf<'_>,
        to: &WriteHalf<'_>,
    ) -> Poll<io::Result<CopyOutcome>> {
        let has_memory =
            self.limits.buffered_bytes.get() < self.limits.flags.forward_max_buffered_bytes;
        let size = if has_memory {
            CHUNK_BYTES
        } else {
            SMALL_CHUNK_BYTES
        };
        BUFFER.with_borrow_mut(|buffer| {
            let mut buffer = ReadBuf::new(&mut buffer[..size]);
            ready!(Pin::new(from).poll_read(cx, &mut buffer))?;
            let data = buffer.filled();
            if data.is_empty() {
                return Poll::Ready(Ok(CopyOutcome::End));
            }
            self.has_activity.store(true, Ordering::Relaxed);
            self.limits.forwarded_bytes.increment(data.len() as u64);
            Poll::Ready(Ok(match to.try_write(data) {
                Ok(count) if count == data.len() => CopyOutcome::Written,
                Ok(count) => CopyOutcome::Remainder(data[count..].to_vec()),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    CopyOutcome::Remainder(data.to_vec())
                }
                Err(error) => CopyOutcome::WriteFailed(error),
            }))
        })
    }

    /// Handles the end of one direction. If the other has ended too, the connection is complete. Otherwise this passes
    /// the end on, and returns only when the connection fails.
    async fn half_close(&self, from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
        // A socket reports its reset only once. If a write got that error, reads see an ordinary end.
        if self.has_write_error.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        let has_other_direction_ended = self.is_half_closed.swap(true, Ordering::Relaxed);
        if has_other_direction_ended {
            return Ok(());
        }
        to.shutdown().await?;
        // The sender may still read its response, or may be gone. If it is gone, its keep-alive probes fail, which
        // ends this wait even if the other direction stays silent.
        from.ready(Interest::ERROR).await?;
        // Its stream was complete, and the reset would discard what a slow receiver has not taken yet.
        until_delivered(to.as_ref()).await?;
        Err(io::ErrorKind::ConnectionReset.into())
    }

    async fn until_idle(&self) {
        let mut idle_checks = 0;
        while idle_checks < IDLE_CHECKS {
            tokio::time::sleep(self.limits.flags.forward_idle_timeout / IDLE_CHECKS).await;
            idle_checks += 1;
            let was_active = self.has_activity.swap(false, Ordering::Relaxed);
            if was_active {
                idle_checks = 0;
            }
        }
    }
}
