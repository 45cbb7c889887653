//! A connection with or without TLS.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use regency_runtime::net::TcpStream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;
use tokio_rustls::TlsStream;

use crate::certificate::Certificate;
use crate::handle::SharedTlsState;
use crate::plain_peers::PlainConnectionGuard;
use crate::trust::CertificateUsage;
use crate::{ConnectError, Transport};

/// An established connection.
#[derive(Debug)]
pub struct Stream(Connection);

#[derive(Debug)]
enum Connection {
    Plain {
        tcp: TcpStream,
        /// Counts this as a plaintext connection until it is dropped.
        _guard: Option<PlainConnectionGuard>,
    },
    Tls(Box<TlsStream<TcpStream>>, RevocationState),
}

/// Whether the certificate of the peer was revoked after the handshake.
#[derive(Debug)]
pub(crate) enum RevocationState {
    Unwatched,
    Watched(oneshot::Receiver<()>),
    Revoked,
}

impl RevocationState {
    /// Fails if the certificate is revoked. Otherwise a later revocation wakes the task of `cx`.
    fn fail_if_revoked(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if let Self::Watched(revoked) = self
            && let Poll::Ready(message) = Pin::new(revoked).poll(cx)
        {
            *self = match message {
                Ok(()) => Self::Revoked,
                // The sender was dropped with the last `Tls` handle.
                Err(_) => Self::Unwatched,
            };
        }
        match self {
            Self::Revoked => Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "the certificate of the peer was revoked",
            )),
            Self::Unwatched | Self::Watched(_) => Ok(()),
        }
    }
}

impl Stream {
    pub(crate) const fn plain(tcp: TcpStream, guard: Option<PlainConnectionGuard>) -> Self {
        Self(Connection::Plain { tcp, _guard: guard })
    }

    pub(crate) fn tls(
        stream: impl Into<TlsStream<TcpStream>>,
        shared: &SharedTlsState,
        peer_usage: CertificateUsage,
    ) -> Self {
        let stream = Box::new(stream.into());
        let revocation = match stream.get_ref().1.peer_certificates() {
            Some(chain) => shared.watch_revocation(chain, peer_usage),
            None => RevocationState::Unwatched,
        };
        Self(Connection::Tls(stream, revocation))
    }

    /// Whether it is encrypted.
    #[must_use]
    pub const fn is_tls(&self) -> bool {
        matches!(self.0, Connection::Tls(..))
    }

    /// Returns the transport with the peer's identity. This parses a certificate, so call it once per connection.
    #[must_use]
    pub fn transport(&self) -> Transport {
        let Connection::Tls(stream, _) = &self.0 else {
            return Transport::Plain;
        };
        let (_, session) = stream.get_ref();
        let leaf = session.peer_certificates().and_then(|chain| chain.first());
        let peer = leaf.and_then(|leaf| Certificate::parse(leaf).ok()?.cluster_identity);
        Transport::Tls(peer.map(|peer| peer.identity))
    }

    fn writer(&mut self, cx: &mut Context<'_>) -> io::Result<Pin<&mut (dyn AsyncWrite + Unpin)>> {
        match &mut self.0 {
            Connection::Plain { tcp, .. } => Ok(Pin::new(tcp)),
            Connection::Tls(stream, revocation) => {
                revocation.fail_if_revoked(cx)?;
                Ok(Pin::new(stream))
            }
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let stream = match &mut self.0 {
            Connection::Plain { tcp, .. } => return Pin::new(tcp).poll_read(cx, buf),
            Connection::Tls(stream, revocation) => {
                revocation.fail_if_revoked(cx)?;
                stream
            }
        };
        Poll::Ready(match ready!(Pin::new(stream).poll_read(cx, buf)) {
            // A killed process sends no `close_notify`. HTTP finds truncated messages by their framing.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
            // In TLS 1.3 a client learns only now that its certificate was refused.
            Err(error) if ConnectError::is_own_certificate_rejected(&error) => {
                Err(ConnectError::Rejected.into())
            }
            read => read,
        })
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.writer(cx)?.poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.writer(cx)?.poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        match &self.0 {
            Connection::Plain { tcp, .. } => tcp.is_write_vectored(),
            Connection::Tls(stream, _) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer(cx)?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer(cx)?.poll_shutdown(cx)
    }
}
