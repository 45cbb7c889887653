//! The request body that handlers get: with timeouts, without byte-order mark, drained when unread.
//!
//! - A text loses the byte-order mark that some editors and shells put in front of it.
//! - A client that stalls in the middle of a body, or sends too slowly, times out.
//! - An unread body is read and discarded, within bounds, so that the connection can be reused.

use std::future::poll_fn;
use std::mem;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use http::header::{CONTENT_TYPE, EXPECT};
use http::{HeaderMap, Request};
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

/// The byte-order mark of UTF-8.
const BOM_UTF8: &[u8] = b"\xef\xbb\xbf";
/// The byte-order marks of UTF-16.
const BOMS_UTF16: [&[u8]; 2] = [b"\xff\xfe", b"\xfe\xff"];

/// A failure to read the body of a request.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    /// The client stopped sending.
    #[error("no byte of the request body came for {0:?}")]
    Silent(Duration),
    /// The client sends too slowly.
    #[error("the request body came with less than {BYTES_PER_SECOND_MIN} bytes per second")]
    Slow,
    /// The text is in an encoding that is not read.
    #[error("the request body is UTF-16, as its byte-order mark says; send UTF-8")]
    Utf16,
    /// The connection broke.
    #[error(transparent)]
    Broken(#[from] hyper::Error),
}

/// The body of a request.
#[derive(Debug)]
pub struct RequestBody {
    /// `None` after the end or an error.
    incoming: Option<Incoming>,
    /// The first bytes of a text body, buffered until they suffice to detect a byte-order mark.
    bom_buffer: Option<BytesMut>,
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
    let kind = BodyKind::from_headers(request.headers());
    // A client with `Expect: 100-continue` holds its body back until it is read, so there is nothing to drain.
    let drains_on_drop = !request.headers().contains_key(EXPECT);
    let stream = (kind == BodyKind::Stream).then(InputStream::default);
    if let Some(stream) = &stream {
        request.extensions_mut().insert(stream.clone());
    }
    request.map(|incoming| RequestBody {
        bom_buffer: (kind == BodyKind::Text && !incoming.is_end_stream()).then(BytesMut::new),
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

/// The kind of a request body, by its `Content-Type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BodyKind {
    Text,
    Binary,
    /// RecordIO, whose records may come at any time.
    Stream,
}

impl BodyKind {
    fn from_headers(headers: &HeaderMap) -> Self {
        let media = headers.get(CONTENT_TYPE).map(|value| value.as_bytes());
        match media {
            Some(media) if media.starts_with(b"application/recordio") => Self::Stream,
            Some(media) if media.starts_with(b"application/x-protobuf") => Self::Binary,
            _ => Self::Text,
        }
    }
}

/// Copies nothing if `front` is empty.
fn concatenate(mut front: BytesMut, back: Bytes) -> Bytes {
    if front.is_empty() {
        return back;
    }
    front.extend_from_slice(&back);
    front.freeze()
}

/// The beginning of a text, without its mark.
fn strip_bom(mut bom_buffer: Bytes) -> Result<Bytes, BodyError> {
    if BOMS_UTF16.iter().any(|mark| bom_buffer.starts_with(mark)) {
        return Err(BodyError::Utf16);
    }
    if bom_buffer.starts_with(BOM_UTF8) {
        bom_buffer.advance(BOM_UTF8.len());
    }
    Ok(bom_buffer)
}

impl RequestBody {
    /// Polls the first bytes of a text: enough to detect a byte-order mark, or all of a shorter text.
    fn poll_text_start(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut BytesMut,
    ) -> Poll<Option<Result<Bytes, BodyError>>> {
        while let Some(frame) = ready!(self.poll_incoming(cx)) {
            let Ok(data) = frame?.into_data() else {
                // Trailers follow the last data.
                return Poll::Ready(Some(Ok(mem::take(buffer).freeze())));
            };
            if buffer.len() + data.len() >= BOM_UTF8.len() {
                return Poll::Ready(Some(Ok(concatenate(mem::take(buffer), data))));
            }
            buffer.extend_from_slice(&data);
        }
        if buffer.is_empty() {
            return Poll::Ready(None);
        }
        Poll::Ready(Some(Ok(mem::take(buffer).freeze())))
    }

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
        // Once the mark is dealt with, or if the body is not text, frames pass unchanged.
        let Some(mut bom_buffer) = self.bom_buffer.take() else {
            return self.poll_incoming(cx);
        };
        let Poll::Ready(start) = self.poll_text_start(cx, &mut bom_buffer) else {
            self.bom_buffer = Some(bom_buffer);
            return Poll::Pending;
        };
        Poll::Ready(start.map(|start| start.and_then(strip_bom).map(Frame::data)))
    }

    fn is_end_stream(&self) -> bool {
        let ended = self.incoming.as_ref().is_none_or(Body::is_end_stream);
        ended && self.bom_buffer.as_ref().is_none_or(BytesMut::is_empty)
    }

    fn size_hint(&self) -> SizeHint {
        let rest = self.incoming.as_ref().map(Body::size_hint);
        let rest = rest.unwrap_or_else(|| SizeHint::with_exact(0));
        let Some(bom_buffer) = &self.bom_buffer else {
            return rest;
        };
        // No lower bound: a byte-order mark may still be removed.
        let mut hint = SizeHint::new();
        if let Some(upper) = rest.upper() {
            hint.set_upper(upper + bom_buffer.len() as u64);
        }
        hint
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
