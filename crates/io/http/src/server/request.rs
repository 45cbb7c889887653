//! The request body that handlers get: with timeouts, and drained when unread.
//!
//! - A client that stalls in the middle of a body, or sends too slowly, times out.
//! - An unread body is read and discarded, within bounds, so that the connection can be reused.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http::header::{CONTENT_TYPE, EXPECT};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::runtime::Handle;
use tokio::time::{Instant, Sleep, sleep_until};

use super::ConnectionTimeouts;
use super::progress::ConnectionProgress;

/// Maximum number of bytes drained from an unread body.
const DRAIN_BYTES_MAX: usize = 256 * 1024;
/// Time limit for draining an unread body.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Minimum transfer rate: beyond the request timeout, a body gets one second for each this many bytes.
const BYTES_PER_SECOND_MIN: u64 = 16 * 1024;

/// A failure to read the body of a request.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    /// The client stopped sending.
    #[error("no byte of the request body came for {0:?}")]
    Silent(Duration),
    /// The client sends too slowly.
    #[error("the request body came with less than {BYTES_PER_SECOND_MIN} bytes per second")]
    Slow,
    /// The connection broke.
    #[error(transparent)]
    Broken(#[from] hyper::Error),
}

/// The body of a request.
#[derive(Debug)]
pub struct RequestBody {
    /// `None` after the end or an error.
    incoming: Option<Incoming>,
    timeouts: ConnectionTimeouts,
    progress: Arc<ConnectionProgress>,
    /// Set for a RecordIO body, which its handler may allow to stream indefinitely.
    stream: Option<InputStream>,
    /// Time at which the body was first awaited.
    started_at: Option<Instant>,
    received_bytes: u64,
    /// The timer for the next frame, and the error to return when it fires.
    deadline: Option<(Pin<Box<Sleep>>, BodyError)>,
    /// Whether the unread rest is drained on drop.
    drains_on_drop: bool,
}

/// An extension of requests whose body is RecordIO.
#[derive(Debug, Clone, Default)]
pub struct InputStream(Arc<AtomicBool>);

impl InputStream {
    /// Lets the body stream indefinitely, and be silent for as long as an idle connection. For authorized callers.
    pub fn allow_endless_streaming(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    fn may_stream_endlessly(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Wraps the body of a request for its handler.
pub(super) fn wrap_body(
    mut request: Request<Incoming>,
    timeouts: ConnectionTimeouts,
    progress: Arc<ConnectionProgress>,
) -> Request<RequestBody> {
    let media = request.headers().get(CONTENT_TYPE);
    let is_stream = media.is_some_and(|it| it.as_bytes().starts_with(b"application/recordio"));
    // A client with `Expect: 100-continue` holds its body back until it is read, so there is nothing to drain.
    let drains_on_drop = !request.headers().contains_key(EXPECT);
    let stream = is_stream.then(InputStream::default);
    if let Some(stream) = &stream {
        request.extensions_mut().insert(stream.clone());
    }
    request.map(|incoming| RequestBody {
        timeouts,
        progress,
        stream,
        started_at: None,
        received_bytes: 0,
        deadline: None,
        drains_on_drop,
        incoming: Some(incoming),
    })
}

impl RequestBody {
    /// Polls the next frame, subject to the timeouts.
    fn poll_incoming(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let Some(incoming) = &mut self.incoming else {
            return Poll::Ready(None);
        };
        let polled = Pin::new(incoming).poll_frame(cx);
        self.progress.set_awaits_body(polled.is_pending());
        if let Poll::Ready(frame) = polled {
            self.deadline = None;
            match &frame {
                Some(Ok(frame)) => {
                    self.received_bytes += frame.data_ref().map_or(0, Bytes::len) as u64
                }
                Some(Err(_)) | None => self.incoming = None,
            }
            return Poll::Ready(frame.map(|frame| frame.map_err(BodyError::Broken)));
        }
        let (mut sleep, error) = self.deadline.take().unwrap_or_else(|| {
            let (at, error) = self.next_deadline();
            (Box::pin(sleep_until(at)), error)
        });
        if sleep.as_mut().poll(cx).is_pending() {
            self.deadline = Some((sleep, error));
            return Poll::Pending;
        }
        self.incoming = None;
        Poll::Ready(Some(Err(error)))
    }

    /// The time by which the next frame must arrive, and the error if it does not.
    fn next_deadline(&mut self) -> (Instant, BodyError) {
        let now = Instant::now();
        if self
            .stream
            .as_ref()
            .is_some_and(InputStream::may_stream_endlessly)
        {
            return (
                now + self.timeouts.idle,
                BodyError::Silent(self.timeouts.idle),
            );
        }
        let time_at_minimum_rate =
            Duration::from_secs(self.received_bytes.div_ceil(BYTES_PER_SECOND_MIN));
        let due_at = *self.started_at.get_or_insert(now) + time_at_minimum_rate;
        let is_below_minimum_rate = due_at < now;
        if is_below_minimum_rate {
            // The timeout does not restart with each frame, or a client could trickle single bytes for ever.
            (due_at + self.timeouts.request, BodyError::Slow)
        } else {
            (
                now + self.timeouts.request,
                BodyError::Silent(self.timeouts.request),
            )
        }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        self.poll_incoming(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.incoming.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        let rest = self.incoming.as_ref().map(Body::size_hint);
        rest.unwrap_or_else(|| SizeHint::with_exact(0))
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        let unread = self.incoming.take().filter(|body| !body.is_end_stream());
        if self.drains_on_drop
            && let Some(unread) = unread
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(tokio::time::timeout(DRAIN_TIMEOUT, drain(unread)));
        }
    }
}

/// Reads and discards an unread body.
async fn drain(mut unread: Incoming) {
    let mut bytes = 0;
    while let Some(Ok(frame)) = poll_fn(|cx| Pin::new(&mut unread).poll_frame(cx)).await {
        bytes += frame.data_ref().map_or(0, Bytes::len);
        if bytes > DRAIN_BYTES_MAX {
            return;
        }
    }
}
