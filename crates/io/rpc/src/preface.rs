//! Timeout for the HTTP/2 connection preface of gRPC clients.
//!
//! HTTP/2 detects dead peers by pings, but only after the client's preface: a client that connects and sends nothing
//! would stay connected for ever.
//!
//! At the port that agents connect to, the same wrapper also ends connections that have no open call for too long.
//! [`ConnectionInfo`] gives each request the transport and the open calls of its connection.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use regency_tls::{Stream, Transport};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};
use tonic::transport::server::Connected;

use crate::admission::{AgentPortPermit, ConnectionPermit};
use crate::call_deadline::{CallDeadline, OpenCalls};
use crate::metrics::HANDSHAKE_TIMEOUTS;

/// Timeout for a client's HTTP/2 preface.
const PREFACE_TIMEOUT: Duration = Duration::from_secs(10);
/// Length of that preface.
const PREFACE_BYTES: usize = 24;

/// A stream whose reads fail if the client does not send the preface in time.
#[derive(Debug)]
pub(crate) struct PrefaceStream<S> {
    stream: S,
    pending_preface: Option<PendingPreface>,
    /// A byte that the next read returns again.
    peeked: Option<u8>,
    /// Counts this connection against the port's limits.
    permit: Option<ConnectionPermit>,
    /// At the agent port: expires when no agent has had a call open on this connection for too long.
    call_deadline: Option<CallDeadline>,
}

#[derive(Debug)]
struct PendingPreface {
    missing_bytes: usize,
    deadline: Pin<Box<Sleep>>,
}

impl<S> PrefaceStream<S> {
    pub(crate) fn new(stream: S, permit: Option<ConnectionPermit>) -> Self {
        Self {
            permit,
            ..Self::with_timeout(PREFACE_TIMEOUT, stream)
        }
    }

    /// At the agent port, lets reads also fail when no agent has had a call open for too long. At other ports this
    /// does nothing.
    pub(crate) fn with_call_deadline(mut self) -> Self {
        let timeout = self
            .permit
            .as_ref()
            .and_then(|permit| permit.of_agent_port.as_ref())
            .map(AgentPortPermit::handshake_timeout);
        self.call_deadline = timeout.map(CallDeadline::new);
        self
    }

    fn with_timeout(timeout: Duration, stream: S) -> Self {
        let pending_preface = Some(PendingPreface {
            missing_bytes: PREFACE_BYTES,
            deadline: Box::pin(sleep(timeout)),
        });
        Self {
            stream,
            pending_preface,
            permit: None,
            call_deadline: None,
            peeked: None,
        }
    }
}

impl<S: AsyncRead + Unpin> PrefaceStream<S> {
    /// The next byte, which stays to be read.
    pub(crate) async fn peek(&mut self) -> io::Result<u8> {
        let byte = self.read_u8().await?;
        Ok(*self.peeked.insert(byte))
    }
}

/// The extension that tonic gives each request of a connection.
#[derive(Debug, Clone)]
pub(crate) struct ConnectionInfo {
    pub(crate) transport: Transport,
    calls: Option<OpenCalls>,
}

impl ConnectionInfo {
    /// Replaces this extension by its fields.
    pub(crate) fn unpack_into_extensions<B>(mut request: http::Request<B>) -> http::Request<B> {
        let extensions = request.extensions_mut();
        if let Some(info) = extensions.remove::<Self>() {
            extensions.insert(info.transport);
            if let Some(calls) = info.calls {
                extensions.insert(calls);
            }
        }
        request
    }
}

impl Connected for PrefaceStream<Stream> {
    type ConnectInfo = ConnectionInfo;

    fn connect_info(&self) -> ConnectionInfo {
        ConnectionInfo {
            transport: self.stream.transport(),
            calls: self.call_deadline.as_ref().map(|it| it.calls.clone()),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for PrefaceStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if let Some(byte) = this.peeked
            && buf.remaining() > 0
        {
            this.peeked = None;
            buf.put_slice(&[byte]);
            return Poll::Ready(Ok(()));
        }
        if let Some(deadline) = &mut this.call_deadline
            && deadline.poll_expired(cx).is_ready()
        {
            metrics::counter!(HANDSHAKE_TIMEOUTS).increment(1);
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        let filled_before = buf.filled().len();
        let result = Pin::new(&mut this.stream).poll_read(cx, buf);
        let Some(pending_preface) = &mut this.pending_preface else {
            return result;
        };
        if result.is_pending() {
            ready!(pending_preface.deadline.as_mut().poll(cx));
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        let bytes = buf.filled().len() - filled_before;
        pending_preface.missing_bytes = pending_preface.missing_bytes.saturating_sub(bytes);
        if pending_preface.missing_bytes == 0 {
            this.pending_preface = None;
        }
        result
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for PrefaceStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    #[tokio::test]
    async fn a_client_that_sends_no_preface_times_out() {
        let (mut client, server) = duplex(64);
        client.write_all(b"PRI * HTTP/2.0").await.expect("sent");
        let mut server = PrefaceStream::with_timeout(Duration::from_millis(1), server);
        let mut greeting = Vec::new();
        let error = server.read_to_end(&mut greeting).await.expect_err("late");
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn a_client_may_be_idle_after_its_preface() {
        let (mut client, server) = duplex(64);
        let sent = client.write_all(&[b'x'; PREFACE_BYTES]).await;
        sent.expect("sent");
        let mut server = PrefaceStream::new(server, None);
        let mut greeting = [0; PREFACE_BYTES];
        server.read_exact(&mut greeting).await.expect("greeted");
        assert!(server.pending_preface.is_none(), "nothing more is awaited");
    }
}
