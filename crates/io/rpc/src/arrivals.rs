//! Two wrappers of gRPC bodies, which detect a stalled peer.
//!
//! tonic gives a handler only complete messages, so a peer that sends a large message slowly looks like a silent one.
//! `Arrivals` counts the bytes as they arrive, which lets the handler distinguish the two.
//!
//! On the port on which masters call each other, the first message of a call identifies the caller. `BodyWithDeadline`
//! fails the call if the *opening* is late: the first message, or its first `OPENING_BYTES_MAX` bytes if it is longer.
//!
//! The module `message_budget`, which limits the memory for incoming messages, has a separate deadline for large
//! messages. It omits that deadline if the handler watches the peer's progress through `Arrivals`.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use tonic::body::Body;
use tower::ServiceExt as _;

use crate::AgentChannel;
use crate::message_budget::HEADER_BYTES;
use crate::metrics::MESSAGES_REFUSED;

/// The time within which the opening of a call must arrive.
pub(crate) const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of bytes of a call's first message that must arrive within `FIRST_MESSAGE_TIMEOUT`. The rest of a longer
/// message falls under the deadline in `message_budget`.
pub const OPENING_BYTES_MAX: usize = 16 << 10;

/// The number of bytes of a request or response that have been read, including those of an incomplete message.
#[derive(Debug, Clone, Default)]
pub struct Arrivals(Arc<ArrivalCount>);

#[derive(Debug, Default)]
struct ArrivalCount {
    bytes: AtomicUsize,
    /// Whether the handler watches this count, which it does from its first call of [`Arrivals::read_with_progress`].
    is_observed: AtomicBool,
}

impl Arrivals {
    /// Returns the counter of a request on the port for masters.
    #[must_use]
    pub fn from_request<T>(request: &tonic::Request<T>) -> Self {
        request.extensions().get().cloned().unwrap_or_default()
    }

    /// Wraps a channel so that the bytes of its responses count.
    #[must_use]
    pub fn count_responses(&self, channel: AgentChannel) -> AgentChannel {
        let arrivals = self.clone();
        AgentChannel::new(channel.map_response(move |response: Response<Body>| {
            response.map(|body| arrivals.count_body(body))
        }))
    }

    /// Wraps a request so that its bytes count, and stores this counter in the request's extensions.
    pub(crate) fn count_request(self, mut request: Request<Body>) -> Request<Body> {
        request.extensions_mut().insert(self.clone());
        request.map(|body| self.count_body(body))
    }

    pub(crate) fn is_observed(&self) -> bool {
        self.0.is_observed.load(Relaxed)
    }

    fn count_body(self, body: Body) -> Body {
        Body::new(body.map_frame(move |frame: Frame<Bytes>| {
            self.0
                .bytes
                .fetch_add(frame.data_ref().map_or(0, Bytes::len), Relaxed);
            frame
        }))
    }

    /// Awaits `reading`, which must read a message from the body whose bytes are counted here. Calls `on_progress`
    /// whenever bytes arrive that do not complete the message.
    ///
    /// From now on, large messages in this body have no deadline. So use this only after the peer has been identified
    /// and accepted; otherwise any client could hold memory with a message that it never completes.
    pub async fn read_with_progress<T>(
        &self,
        reading: impl Future<Output = T>,
        mut on_progress: impl FnMut(),
    ) -> T {
        self.0.is_observed.store(true, Relaxed);
        let mut reading = pin!(reading);
        poll_fn(|cx| {
            let before = self.0.bytes.load(Relaxed);
            let polled = reading.as_mut().poll(cx);
            if polled.is_pending() && self.0.bytes.load(Relaxed) != before {
                on_progress();
            }
            polled
        })
        .await
    }
}

/// Adds [`Arrivals`] to a request, and fails its body unless the opening arrives within `timeout`.
pub(crate) fn with_first_message_deadline(
    request: Request<Body>,
    timeout: Duration,
) -> Request<Body> {
    let arrivals = Arrivals::default();
    arrivals.clone().count_request(request).map(|body| {
        let counted = BodyWithDeadline {
            body,
            arrivals,
            header: Vec::new(),
            deadline: Instant::now() + timeout,
        };
        let frames = futures::stream::try_unfold(counted, |mut counted| async {
            let frame = counted.next_frame().await?;
            Ok::<_, Status>(frame.map(|frame| (frame, counted)))
        });
        Body::new(StreamBody::new(frames))
    })
}

/// A request body that fails unless its opening arrives by `deadline`.
struct BodyWithDeadline {
    body: Body,
    arrivals: Arrivals,
    /// The header of the first message, as far as it has arrived.
    header: Vec<u8>,
    deadline: Instant,
}

impl BodyWithDeadline {
    fn has_opening_arrived(&self) -> bool {
        let Some([_compression_flag, length @ ..]) = self.header.first_chunk::<HEADER_BYTES>()
        else {
            return false;
        };
        let length = u32::from_be_bytes(*length) as usize;
        self.arrivals.0.bytes.load(Relaxed) >= HEADER_BYTES + length.min(OPENING_BYTES_MAX)
    }

    async fn next_frame(&mut self) -> Result<Option<Frame<Bytes>>, Status> {
        let frame = if self.has_opening_arrived() {
            self.body.frame().await
        } else {
            let in_time = timeout_at(self.deadline, self.body.frame()).await;
            in_time.map_err(|_| {
                metrics::counter!(MESSAGES_REFUSED).increment(1);
                Status::deadline_exceeded("the first message of the call did not arrive in time")
            })?
        };
        let frame = frame.transpose()?;
        if let Some(data) = frame.as_ref().and_then(Frame::data_ref) {
            let n_missing = HEADER_BYTES - self.header.len();
            self.header.extend(data.iter().take(n_missing));
        }
        Ok(frame)
    }
}

#[cfg(test)]
mod tests {
    use futures::{StreamExt as _, stream};

    use super::*;

    /// A request without time for its first message, which stalls after these bytes.
    fn stalling_request(bytes: &'static [u8]) -> Request<Body> {
        let frames: Vec<_> = bytes
            .chunks(2)
            .map(|it| Ok::<_, Status>(Frame::data(Bytes::from_static(it))))
            .collect();
        let frames = stream::iter(frames).chain(stream::pending());
        with_first_message_deadline(
            Request::new(Body::new(StreamBody::new(frames))),
            Duration::ZERO,
        )
    }

    #[tokio::test]
    async fn an_incomplete_first_message_times_out() {
        for bytes in [&b""[..], b"\0\0\0", b"\0\0\0\0\x02a"] {
            let read = stalling_request(bytes).into_body().collect().await;
            assert_eq!(
                read.err().map(|status| status.code()),
                Some(tonic::Code::DeadlineExceeded)
            );
        }
    }

    #[tokio::test]
    async fn a_later_message_has_no_deadline_and_its_bytes_are_progress() {
        let request = tonic::Request::from_http(stalling_request(b"\0\0\0\0\x02ab\0\0"));
        let arrivals = Arrivals::from_request(&request);
        assert!(!arrivals.is_observed());
        let mut n_reports = 0;
        let reading =
            arrivals.read_with_progress(request.into_inner().collect(), || n_reports += 1);
        let ended = tokio::time::timeout(Duration::from_millis(20), reading).await;
        assert!(ended.is_err());
        assert_eq!(n_reports, 1);
        assert!(arrivals.is_observed());
    }
}
