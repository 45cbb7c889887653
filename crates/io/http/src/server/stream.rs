//! The socket of an HTTP connection, with progress tracking and lingering close.
//!
//! If a socket is closed with unread bytes in it, the kernel resets the connection, and the client loses what it has
//! not received yet: for example the end of a large response to a request whose body was not read. So the sending side
//! is closed first, and further input is discarded.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use regency_tls::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

use super::half_close::HalfClose;
use super::progress::{ClientPresence, ConnectionProgress};

/// Maximum silence of the client before the connection is fully closed.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// Maximum time for which further input is discarded.
const LINGER_MAX: Duration = Duration::from_secs(30);

/// A client connection that reports its reads and writes to [`ConnectionProgress`], and lingers on shutdown.
#[derive(Debug)]
pub(super) struct TrackedStream {
    stream: Stream,
    progress: Arc<ConnectionProgress>,
    last_input: Instant,
    /// Once the client has closed its sending side.
    half_close: Option<HalfClose>,
    /// Once the sending side is closed.
    lingering: Option<LingerState>,
}

#[derive(Debug)]
struct LingerState {
    since: Instant,
    silence: Pin<Box<Sleep>>,
}

impl TrackedStream {
    pub(super) fn new(stream: Stream, progress: Arc<ConnectionProgress>) -> Self {
        Self {
            stream,
            progress,
            last_input: Instant::now(),
            half_close: None,
            lingering: None,
        }
    }

    /// Returns how many bytes at the start of `buf` a probe has already sent; `None` if none.
    fn skip_sent_bytes(&mut self, buf: &[u8]) -> Option<usize> {
        let n_skipped = self.half_close.as_mut()?.skip_sent_bytes(buf.len());
        (n_skipped > 0).then_some(n_skipped)
    }

    /// Records whether a write went through or is blocked by the client, and passes its result on.
    fn record_write(&self, polled: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if polled.is_ready() {
            self.progress.record_unblocked();
            self.progress.record_output();
        } else {
            self.progress.record_blocked();
        }
        polled
    }
}

impl AsyncRead for TrackedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.half_close.is_none() {
            let filled_before = buf.filled().len();
            ready!(Pin::new(&mut this.stream).poll_read(cx, buf))?;
            if buf.filled().len() > filled_before {
                this.last_input = Instant::now();
                this.progress.record_input();
                return Poll::Ready(Ok(()));
            }
        }
        let half_close = this
            .half_close
            .get_or_insert_with(|| HalfClose::new(this.last_input));
        let end = ready!(half_close.poll_end(&mut this.stream, &this.progress, cx));
        // hyper reads no more after this, so nothing else would end a pause.
        this.progress.set_client(match end {
            Ok(()) => ClientPresence::Assumed,
            Err(_) => ClientPresence::Gone,
        });
        Poll::Ready(end)
    }
}

impl AsyncWrite for TrackedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        if let Some(n_skipped) = self.skip_sent_bytes(buf) {
            return Poll::Ready(Ok(n_skipped));
        }
        let polled = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.record_write(polled)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let first = bufs.iter().find(|buf| !buf.is_empty());
        if let Some(n_skipped) = first.and_then(|buf| self.skip_sent_bytes(buf)) {
            return Poll::Ready(Ok(n_skipped));
        }
        let polled = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.record_write(polled)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_flush(cx);
        // TLS takes the end of an answer into its buffer, and waits here for a client that does not read.
        if self.stream.is_tls() {
            if polled.is_ready() {
                self.progress.record_unblocked();
            } else {
                self.progress.record_blocked();
            }
        }
        polled
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.lingering.is_none() {
            ready!(Pin::new(&mut this.stream).poll_shutdown(cx))?;
        }
        let lingering = this.lingering.get_or_insert_with(|| LingerState {
            since: Instant::now(),
            silence: Box::pin(sleep(SILENCE_MAX)),
        });
        lingering.poll_discard_input(&mut this.stream, cx).map(Ok)
    }
}

impl LingerState {
    /// Discards input until the client closes its side or is silent for `SILENCE_MAX`, or still sends after `LINGER_MAX`.
    fn poll_discard_input(&mut self, stream: &mut Stream, cx: &mut Context<'_>) -> Poll<()> {
        let mut discarded = [0; 16 * 1024];
        loop {
            let mut buf = ReadBuf::new(&mut discarded);
            let Poll::Ready(read) = Pin::new(&mut *stream).poll_read(cx, &mut buf) else {
                return self.silence.as_mut().poll(cx);
            };
            let is_closed = read.is_err() || buf.filled().is_empty();
            if is_closed || self.since.elapsed() >= LINGER_MAX {
                return Poll::Ready(());
            }
            self.silence.as_mut().reset(Instant::now() + SILENCE_MAX);
        }
    }
}
