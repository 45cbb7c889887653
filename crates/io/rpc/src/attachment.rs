//! The master's end of the gRPC call with which an agent attaches: it decodes the agent's messages and encodes the
//! master's.
//!
//! An agent *attaches* with one long call that streams messages in both directions. The call runs either over HTTP/2 or
//! over a *direct* connection, which carries only this call (module `direct`).
//!
//! This server is written by hand to save memory, because a leader has one call for every agent. The server that tonic
//! generates keeps a buffer in each direction that grows to the largest burst and never shrinks (`buf` in its
//! `src/codec/decode.rs` and `encode.rs`).

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{BufMut as _, Bytes};
use futures::{Stream, StreamExt as _, stream};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use prost::Message as _;
use regency_tls::Transport;
use tokio::sync::mpsc;
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;

use crate::call_deadline::{CallGuard, OpenCalls};
use crate::message_budget::HEADER_BYTES;
use crate::metrics::HANDSHAKE_TIMEOUTS;
use crate::proto::regency::agent::v1::{AgentMessage, MasterMessage, agent_attachment_server};
use crate::{Arrivals, CallTask, MESSAGE_BYTES_MAX};

pub(crate) const ATTACH_PATH: &str = "/regency.agent.v1.AgentAttachment/Attach";
/// Messages that wait are written together until they have this size.
const CHUNK_BYTES: usize = 32 << 10;

/// The messages to an agent. Boxed, because a channel allocates room for 32 values at a time (`BLOCK_CAP` in tokio's
/// `src/sync/mpsc/mod.rs`).
pub type MasterMessages = mpsc::Receiver<Box<MasterMessage>>;

/// The messages from an agent. [`serve`](crate::serve) has checked their sizes, and passes a large one in one piece.
#[derive(Debug)]
pub struct AgentMessages {
    body: Body,
    /// The bytes that were received and are not decoded yet.
    unread: Bytes,
    /// The number of bytes received so far, including those of an incomplete message.
    arrivals: Arrivals,
    /// The counter of open calls on its HTTP/2 connection. This call is counted from its first message on.
    open_calls: Option<OpenCalls>,
    /// Keeps the HTTP/2 connection open once the first message has arrived.
    _call_guard: Option<CallGuard>,
    /// The async task in which these messages are to be read; see [`Self::take_task`].
    task: CallTask,
}

impl AgentMessages {
    /// Takes the body, and the handles that the server has put among the request's extensions, each by its type.
    fn new(mut request: Request<Body>) -> Self {
        Self {
            arrivals: request
                .extensions_mut()
                .remove::<Arrivals>()
                .unwrap_or_default(),
            open_calls: request.extensions_mut().remove::<OpenCalls>(),
            _call_guard: None,
            task: CallTask(request.extensions_mut().remove()),
            body: request.into_body(),
            unread: Bytes::new(),
        }
    }

    /// The count of bytes received, by which the caller detects and ends a silent call. Only the first message has a
    /// deadline here.
    #[must_use]
    pub fn arrivals(&self) -> Arrivals {
        self.arrivals.clone()
    }

    /// The handle with which the caller starts the future that reads these messages. That future runs in the task of a
    /// direct connection, or else in a new task.
    pub fn take_task(&mut self) -> CallTask {
        std::mem::take(&mut self.task)
    }

    /// The message that ends the handshake. From then on the connection stays open for this call.
    ///
    /// # Errors
    /// Those of [`Self::message`], and `DeadlineExceeded` if it is not complete within `timeout`.
    pub async fn first_message(
        &mut self,
        timeout: Duration,
    ) -> Result<Option<AgentMessage>, Status> {
        let Ok(message) = tokio::time::timeout(timeout, self.message()).await else {
            metrics::counter!(HANDSHAKE_TIMEOUTS).increment(1);
            return Err(Status::deadline_exceeded("the first message is late"));
        };
        if matches!(message, Ok(Some(_))) {
            self._call_guard = self.open_calls.take().map(OpenCalls::begin_call);
        }
        message
    }

    /// The next message, or `None` at the end. Cancelling it loses nothing.
    ///
    /// # Errors
    /// When the connection fails, or the bytes are no message.
    pub async fn message(&mut self) -> Result<Option<AgentMessage>, Status> {
        loop {
            if let Some(message) = self.take_complete_message()? {
                return Ok(Some(message));
            }
            let data = match self.body.frame().await.transpose()? {
                Some(frame) => frame.into_data().unwrap_or_default(),
                None if self.unread.is_empty() => return Ok(None),
                None => return Err(Status::internal("the call ended within a message")),
            };
            self.unread = if self.unread.is_empty() {
                data
            } else {
                [&self.unread[..], &data].concat().into()
            };
        }
    }

    /// Decodes and removes the first message of `unread`, if all of it has arrived.
    fn take_complete_message(&mut self) -> Result<Option<AgentMessage>, Status> {
        // The header of a gRPC message is one byte that marks compression, and four with the length.
        let Some(([compressed, length @ ..], rest)) =
            self.unread.split_first_chunk::<HEADER_BYTES>()
        else {
            return Ok(None);
        };
        if *compressed != 0 {
            return Err(Status::unimplemented(
                "compressed messages are not accepted",
            ));
        }
        let Some((message, rest)) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)
        else {
            return Ok(None);
        };
        // Decoding a slice copies the fields. Decoded from `Bytes`, one stored field would keep the whole buffer alive.
        let message =
            AgentMessage::decode(message).map_err(|error| Status::internal(error.to_string()))?;
        self.unread = self.unread.slice_ref(rest);
        Ok(Some(message))
    }
}

/// The gRPC service `AgentAttachment`, which hands each call to a function.
#[derive(Debug, Clone)]
pub struct AttachmentServer<F>(pub F);

impl<F> NamedService for AttachmentServer<F> {
    const NAME: &'static str = agent_attachment_server::SERVICE_NAME;
}

impl<F: Fn(Transport, AgentMessages) -> MasterMessages> tower::Service<Request<Body>>
    for AttachmentServer<F>
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        if request.uri().path() != ATTACH_PATH {
            return ready(Ok(Status::unimplemented("no such method").into_http()));
        }
        let transport = request.extensions_mut().remove().unwrap_or_default();
        let incoming = AgentMessages::new(request);
        let mut outgoing = self.0(transport, incoming);
        let chunks = stream::poll_fn(move |cx| {
            outgoing
                .poll_recv(cx)
                .map(|first| Some(encode_batch(first?, &mut outgoing)))
        });
        ready(Ok(grpc_response(chunks)))
    }
}

/// Encodes `first` and the messages that already wait behind it into one chunk.
fn encode_batch(first: Box<MasterMessage>, waiting: &mut MasterMessages) -> Result<Bytes, Status> {
    let mut chunk = Vec::new();
    for message in std::iter::once(first).chain(std::iter::from_fn(|| waiting.try_recv().ok())) {
        let length = message.encoded_len();
        if length > MESSAGE_BYTES_MAX {
            return Err(Status::out_of_range(format!(
                "a message has {length} bytes, more than {MESSAGE_BYTES_MAX}"
            )));
        }
        chunk.reserve(HEADER_BYTES + length);
        // The first byte, which would mark compression, stays 0.
        chunk.put_uint(length as u64, HEADER_BYTES);
        message
            .encode(&mut chunk)
            .map_err(|error| Status::internal(error.to_string()))?;
        if chunk.len() >= CHUNK_BYTES {
            break;
        }
    }
    Ok(chunk.into())
}

/// A gRPC response that ends with the status OK.
pub(crate) fn grpc_response(
    chunks: impl Stream<Item = Result<Bytes, Status>> + Send + 'static,
) -> Response<Body> {
    let ok = stream::once(async {
        Ok(Frame::trailers(HeaderMap::from_iter([(
            Status::GRPC_STATUS,
            HeaderValue::from_static("0"),
        )])))
    });
    let frames = chunks.map(|it| it.map(Frame::data)).chain(ok);
    let mut response = Response::new(Body::new(StreamBody::new(frames)));
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of messages in these bytes, which arrive one by one, and the error after them.
    async fn read(bytes: &'static [u8]) -> (usize, Option<tonic::Code>) {
        let body =
            grpc_response(stream::iter(bytes.chunks(1)).map(|it| Ok(Bytes::from_static(it))))
                .into_body();
        let mut messages = AgentMessages::new(Request::new(body));
        let mut n_read = 0;
        loop {
            match messages.message().await {
                Ok(Some(_)) => n_read += 1,
                end => return (n_read, end.err().map(|it| it.code())),
            }
        }
    }

    #[tokio::test]
    async fn only_whole_and_plain_messages_are_read() {
        assert_eq!(read(b"\0\0\0\0\0\0\0\0\0\x02\x12\0").await, (2, None));
        assert_eq!(
            read(b"\0\0\0\0\0\0\0\0\0\x02\x12").await,
            (1, Some(tonic::Code::Internal))
        );
        assert_eq!(
            read(b"\0\0\0\0\x01\xff").await,
            (0, Some(tonic::Code::Internal))
        );
        assert_eq!(
            read(b"\x01\0\0\0\0").await,
            (0, Some(tonic::Code::Unimplemented))
        );
    }
}
