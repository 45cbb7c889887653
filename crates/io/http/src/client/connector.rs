//! Connector of the HTTP client: plain or TLS, over the real or the simulated network.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use regency_runtime::net::{TcpStream, enable_dead_peer_detection};
use regency_runtime::sockets::{SocketPermit, SocketShare};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tower::Service;

use super::CONNECT_TIMEOUT;

/// The port of an address that names none.
const DEFAULT_PORT: u16 = 80;

type ConnectFuture = Pin<Box<dyn Future<Output = io::Result<TokioIo<Stream>>> + Send>>;

/// A hyper connector over this thread's network, real or simulated.
#[derive(Debug, Clone)]
pub(super) struct Connector {
    pub(super) tls: regency_tls::Connector,
    pub(super) sockets: SocketShare,
    pub(super) unacknowledged_max: Option<Duration>,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Stream>;
    type Error = io::Error;
    type Future = ConnectFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> ConnectFuture {
        let tls = self.tls.clone();
        let permit = self.sockets.try_acquire();
        let unacknowledged_max = self.unacknowledged_max;
        Box::pin(async move {
            let permit = permit.ok_or_else(|| {
                io::Error::other("the limit of open files allows no further connection")
            })?;
            let address = uri.authority().map_or("", |authority| authority.as_str());
            let stream = tls
                .connect(address, || dial(&uri, address, unacknowledged_max))
                .await?;
            Ok(TokioIo::new(Stream {
                inner: stream,
                _permit: permit,
            }))
        })
    }
}

async fn dial(
    uri: &Uri,
    address: &str,
    unacknowledged_max: Option<Duration>,
) -> io::Result<TcpStream> {
    if regency_runtime::simulated() {
        return tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await?;
    }
    let host = uri.host().unwrap_or_default();
    let address = format!("{host}:{}", uri.port_u16().unwrap_or(DEFAULT_PORT));
    let stream = regency_runtime::dial::connect(&address, CONNECT_TIMEOUT).await;
    let stream = stream.map(TcpStream::from).map_err(io::Error::other)?;
    if let Some(time) = unacknowledged_max {
        enable_dead_peer_detection(&stream, time)?;
    }
    Ok(stream)
}

/// A connection to a master.
#[derive(Debug)]
pub(super) struct Stream {
    inner: regency_tls::Stream,
    _permit: SocketPermit,
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
