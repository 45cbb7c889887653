//! Listeners and streams of the machine's network or of the simulated one.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::simulated;

/// A port that is listened on.
pub struct TcpListener(Listener);

enum Listener {
    Real(tokio::net::TcpListener),
    Simulated(turmoil::net::TcpListener),
}

impl TcpListener {
    /// Opens a port.
    ///
    /// # Errors
    /// When the address is taken or not of this machine.
    pub async fn bind(address: SocketAddr) -> io::Result<Self> {
        Ok(Self(if simulated() {
            Listener::Simulated(turmoil::net::TcpListener::bind(address).await?)
        } else {
            Listener::Real(tokio::net::TcpListener::bind(address).await?)
        }))
    }

    /// A port that was opened already.
    ///
    /// # Errors
    /// When it cannot be used on this runtime.
    ///
    /// # Panics
    /// When called outside of a tokio runtime with I/O.
    pub fn from_std(listener: std::net::TcpListener) -> io::Result<Self> {
        let listener = tokio::net::TcpListener::from_std(listener)?;
        Ok(Self(Listener::Real(listener)))
    }

    /// Waits for the next connection.
    ///
    /// # Errors
    /// The error of the system call; the next call may succeed.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        match &self.0 {
            Listener::Real(listener) => {
                let (stream, peer) = listener.accept().await?;
                Ok((TcpStream(Stream::Real(stream)), peer))
            }
            Listener::Simulated(listener) => {
                let (stream, peer) = listener.accept().await?;
                Ok((TcpStream(Stream::Simulated(stream)), peer))
            }
        }
    }

    /// Returns the listen address.
    ///
    /// # Errors
    /// When the system call fails.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Listener::Real(listener) => listener.local_addr(),
            Listener::Simulated(listener) => listener.local_addr(),
        }
    }
}

/// A connection.
#[derive(Debug)]
pub struct TcpStream(Stream);

#[derive(Debug)]
enum Stream {
    Real(tokio::net::TcpStream),
    Simulated(turmoil::net::TcpStream),
}

impl TcpStream {
    /// Connects to "host:port".
    ///
    /// # Errors
    /// When the connection cannot be established.
    pub async fn connect(address: &str) -> io::Result<Self> {
        Ok(Self(if simulated() {
            Stream::Simulated(turmoil::net::TcpStream::connect(address).await?)
        } else {
            Stream::Real(tokio::net::TcpStream::connect(address).await?)
        }))
    }

    /// The connection of the machine's network that this is, if it is one.
    pub(super) fn real(&self) -> Option<&tokio::net::TcpStream> {
        match &self.0 {
            Stream::Real(stream) => Some(stream),
            Stream::Simulated(_) => None,
        }
    }

    /// Returns the local address.
    ///
    /// # Errors
    /// When the system call fails.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Stream::Real(stream) => stream.local_addr(),
            Stream::Simulated(stream) => stream.local_addr(),
        }
    }

    /// Sets whether small messages are sent immediately (`TCP_NODELAY`).
    ///
    /// # Errors
    /// When the system call fails.
    pub fn set_nodelay(&self, nodelay: bool) -> io::Result<()> {
        match &self.0 {
            Stream::Real(stream) => stream.set_nodelay(nodelay),
            Stream::Simulated(stream) => stream.set_nodelay(nodelay),
        }
    }
}

impl From<tokio::net::TcpStream> for TcpStream {
    fn from(stream: tokio::net::TcpStream) -> Self {
        Self(Stream::Real(stream))
    }
}

impl AsyncRead for TcpStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match &mut self.0 {
            Stream::Real(stream) => Pin::new(stream).poll_read(cx, buf),
            Stream::Simulated(stream) => Pin::new(stream).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        match &mut self.0 {
            Stream::Real(stream) => Pin::new(stream).poll_write(cx, buf),
            Stream::Simulated(stream) => Pin::new(stream).poll_write(cx, buf),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.0 {
            Stream::Real(stream) => Pin::new(stream).poll_flush(cx),
            Stream::Simulated(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.0 {
            Stream::Real(stream) => Pin::new(stream).poll_shutdown(cx),
            Stream::Simulated(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match &mut self.0 {
            Stream::Real(stream) => Pin::new(stream).poll_write_vectored(cx, bufs),
            Stream::Simulated(stream) => Pin::new(stream).poll_write_vectored(cx, bufs),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match &self.0 {
            Stream::Real(stream) => stream.is_write_vectored(),
            Stream::Simulated(stream) => stream.is_write_vectored(),
        }
    }
}
