//! Memory budget for incoming gRPC messages, enforced before tonic decodes them.
//!
//! tonic allocates a message's announced length and decodes whatever fits into it (`decode_chunk` in
//! `src/codec/decode.rs`). So a large message is collected here first, and passed on once its footprint is reserved.
//!
//! The *footprint* is the estimated memory of a message's bytes and its decoded form. Small messages are passed on as
//! they arrive, without a reservation.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::Request;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use regency_footprint::Layout;
use regency_runtime::memory::{MemoryBudget, MemoryError, Reservation};
use regency_tls::Transport;
use tonic::Status;
use tonic::body::Body;

use crate::MESSAGE_BYTES_MAX;
use crate::arrivals::Arrivals;
use crate::attachment::ATTACH_PATH;
use crate::metrics::MESSAGES_REFUSED;
use crate::proto::request_layout;

/// A flag and a length (PROTOCOL-HTTP2.md of gRPC).
pub(crate) const HEADER_BYTES: usize = 5;
/// Messages up to this size pass unexamined.
const SMALL_BYTES_MAX: usize = 16 << 10;
const MEMORY_WAIT: Duration = Duration::from_secs(1);
/// A large message has this long to arrive, and a second more for each [`BYTES_PER_SECOND_MIN`].
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(30);
const BYTES_PER_SECOND_MIN: usize = 64 << 10;

/// A request body that passes on a large message only after its memory is reserved.
struct BudgetedBody {
    body: Body,
    /// The structure of this method's request message, from which the footprint is estimated.
    layout: &'static Layout,
    /// The memory reserved for the last large message that was passed on.
    reservation: Reservation,
    /// The bytes that were read from `body` and are not passed on yet.
    buffered: Bytes,
    /// The number of bytes, from the start of `buffered`, that belong to small messages. Some may not have arrived yet.
    small_bytes_ahead: usize,
    /// Whether this is an agent's call.
    is_agent_call: bool,
    /// The count of this request's received bytes, which its handler may watch to detect a silent peer.
    arrivals: Arrivals,
}

/// Wraps a request so that its messages count against `budget`.
pub(crate) fn with_memory_budget(
    request: Request<Body>,
    budget: &Arc<MemoryBudget>,
) -> Request<Body> {
    // Nothing is decoded for an unknown method.
    let Some(layout) = request_layout(request.uri().path()) else {
        return request;
    };
    let identity = request.extensions().get().and_then(Transport::identity);
    let caller = identity.map(ToString::to_string).unwrap_or_default();
    let is_agent_call = request.uri().path() == ATTACH_PATH;
    let arrivals: Arrivals = request.extensions().get().cloned().unwrap_or_default();
    request.map(|body| {
        let messages = BudgetedBody {
            body,
            layout,
            reservation: budget.reservation(caller.into()),
            buffered: Bytes::new(),
            small_bytes_ahead: 0,
            is_agent_call,
            arrivals,
        };
        let frames = futures::stream::try_unfold(messages, |mut messages| async {
            let data = messages.next().await?;
            Ok::<_, Status>(data.map(|data| (Frame::data(data), messages)))
        });
        Body::new(StreamBody::new(frames))
    })
}

impl BudgetedBody {
    /// The next piece of the body: bytes of small messages, or one whole large message.
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        // tonic reads on only after it has decoded the previous message, so the reservation for that message ends here.
        self.reservation.release();
        loop {
            if let Some(bytes) = self.take_bytes_of_small_messages() {
                return Ok(Some(bytes));
            }
            if let Some(length) = self.next_message_length() {
                return Box::pin(self.read_large_message(length)).await.map(Some);
            }
            self.buffered = match self.read().await? {
                Some(data) if self.buffered.is_empty() => data,
                Some(data) => [&self.buffered[..], &data].concat().into(),
                None if self.buffered.is_empty() => return Ok(None),
                // The body ends within a header. Pass those bytes on, so that tonic reports the error.
                None => return Ok(Some(std::mem::take(&mut self.buffered))),
            };
        }
    }

    /// Takes the buffered bytes up to the first large message or incomplete header; `None` if there are none.
    fn take_bytes_of_small_messages(&mut self) -> Option<Bytes> {
        while let Some(length) = self.next_message_length()
            && length <= SMALL_BYTES_MAX
        {
            self.small_bytes_ahead += HEADER_BYTES + length;
        }
        let n_bytes = self.small_bytes_ahead.min(self.buffered.len());
        self.small_bytes_ahead -= n_bytes;
        (n_bytes > 0).then(|| self.buffered.split_to(n_bytes))
    }

    /// The length of the first message that is not known to be small.
    fn next_message_length(&self) -> Option<usize> {
        let [_compression_flag, length @ ..] = self
            .buffered
            .get(self.small_bytes_ahead..)?
            .first_chunk::<HEADER_BYTES>()?;
        Some(u32::from_be_bytes(*length) as usize)
    }

    async fn read(&mut self) -> Result<Option<Bytes>, Status> {
        let frame = self.body.frame().await.transpose()?;
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }

    async fn read_large_message(&mut self, length: usize) -> Result<Bytes, Status> {
        if length > MESSAGE_BYTES_MAX {
            return Err(refusal(&format!(
                "it has {length} bytes, more than {MESSAGE_BYTES_MAX}"
            )));
        }
        let no_memory = |error: MemoryError| refusal(&error.to_string());
        // Every footprint is at least this: the bytes and a decoded copy. The rest is reserved after the arrival.
        let result = self.reservation.grow_to(2 * length, MEMORY_WAIT).await;
        result.map_err(no_memory)?;
        let timeout = if self.handler_detects_silence() {
            Duration::MAX
        } else {
            ARRIVAL_TIMEOUT + Duration::from_secs((length / BYTES_PER_SECOND_MIN) as u64)
        };
        let message = tokio::time::timeout(timeout, self.read_exact(HEADER_BYTES + length)).await;
        let message =
            message.map_err(|_| refusal(&format!("it did not arrive within {timeout:?}")))??;
        let limit = self.reservation.bytes_max();
        let footprint = regency_footprint::protobuf(self.layout, &message[HEADER_BYTES..], limit);
        let result = self.reservation.grow_to(footprint, MEMORY_WAIT).await;
        result.map_err(no_memory)?;
        Ok(message)
    }

    /// Whether the call's handler notices a silent peer itself, so that a slow message needs no deadline here. This is
    /// true of the handler for agents, and of any handler that reads with `Arrivals::read_with_progress`.
    fn handler_detects_silence(&self) -> bool {
        self.is_agent_call || self.arrivals.is_observed()
    }

    /// Reads exactly `length` bytes into one buffer.
    async fn read_exact(&mut self, length: usize) -> Result<Bytes, Status> {
        let mut message = BytesMut::with_capacity(length);
        loop {
            let n_bytes = self.buffered.len().min(length - message.len());
            message.extend_from_slice(&self.buffered.split_to(n_bytes));
            if message.len() == length {
                return Ok(message.freeze());
            }
            let data = self.read().await?;
            self.buffered =
                data.ok_or_else(|| Status::internal("the call ended within a message"))?;
        }
    }
}

fn refusal(reason: &str) -> Status {
    metrics::counter!(MESSAGES_REFUSED).increment(1);
    Status::resource_exhausted(format!("message refused: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(message: &[u8]) -> Vec<u8> {
        let length = u32::try_from(message.len()).unwrap().to_be_bytes();
        [&[0], &length[..], message].concat()
    }

    /// An `AgentMessage` with one field of that number.
    fn message(number: u32, content: Vec<u8>) -> Vec<u8> {
        let mut bytes = Vec::new();
        prost::encoding::bytes::encode(number, &content, &mut bytes);
        frame(&bytes)
    }

    async fn passed(bytes: &[u8], piece_bytes: usize) -> Result<Bytes, Status> {
        let pieces = bytes.chunks(piece_bytes).map(Bytes::copy_from_slice);
        let frames: Vec<_> = pieces.map(|it| Ok::<_, Status>(Frame::data(it))).collect();
        let body = Body::new(StreamBody::new(futures::stream::iter(frames)));
        let request = Request::post("/regency.agent.v1.AgentAttachment/Attach").body(body);
        let request = with_memory_budget(request.unwrap(), &MemoryBudget::new(3 << 20, |_| {}));
        Ok(request.into_body().collect().await?.to_bytes())
    }

    #[tokio::test]
    async fn messages_pass_unchanged_in_whatever_pieces_they_come() {
        let sizes = [0, 3, SMALL_BYTES_MAX, 400_000, 400_000, 1];
        let mut bytes = sizes.map(|size| message(99, vec![7; size])).concat();
        bytes.extend(frame(b""));
        for piece_bytes in [3, 7, 16_384, usize::MAX] {
            assert_eq!(passed(&bytes, piece_bytes).await.unwrap(), bytes);
        }
    }

    #[tokio::test]
    async fn a_message_is_refused_by_its_footprint_and_by_its_announced_length() {
        let empty_reports = message(2, b"\x0a\x00".repeat(20_000));
        for bytes in [
            &empty_reports[..],
            b"\x00\x00\x10\x00\x00",
            b"\x00\xff\xff\xff\xff",
        ] {
            let refusal = passed(bytes, 1000).await.unwrap_err();
            assert_eq!(refusal.code(), tonic::Code::ResourceExhausted, "{refusal}");
        }
    }
}
