//! The direct transport: an agent's one gRPC call on a connection of its own, without HTTP/2 (docs/adr/0070).
//!
//! The agent sends [`PREFACE`], and the master returns it. After that each direction carries the body of the call: gRPC
//! messages with their length prefixes. The call ends with the connection, and has no status. An idle connection holds
//! no buffer here, whereas h2 allocates 28 KiB for each (`src/codec` of h2 0.4).

use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::channel::mpsc;
use futures::{FutureExt as _, SinkExt as _, TryStreamExt as _, stream};
use http::{Request, Response};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use regency_tls::{Stream, Transport};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::task::JoinSet;
use tonic::Status;
use tonic::body::Body;
use tower::util::BoxCloneService;
use tower::{BoxError, Service, ServiceExt as _};

use crate::attachment::{ATTACH_PATH, grpc_response};
use crate::call_task::SessionSlot;
use crate::channel::{self, AddressError, ChannelSettings};

/// The first bytes of a direct connection. They are as long as the preface of HTTP/2, and form a whole request for
/// HTTP/1, so that servers of both refuse them immediately.
pub(crate) const PREFACE: &[u8; 24] = b"REGENCY * DIRECT/1.0\r\n\r\n";
const READ_BYTES: usize = 16 << 10;
/// After its last message the master waits this long for the agent to close. Closing with unread data would reset the
/// connection, which can discard that message (RFC 9112, section 9.6).
const LINGER: Duration = Duration::from_secs(2);

/// A channel for an agent's attachment.
pub type AgentChannel = BoxCloneService<Request<Body>, Response<Body>, Status>;

/// A channel that uses HTTP/2, and whose calls share one connection.
///
/// # Errors
/// When `address` is not of the form `host:port`.
pub fn http2_channel(
    address: &str,
    settings: &ChannelSettings,
) -> Result<AgentChannel, AddressError> {
    Ok(BoxCloneService::new(
        channel::channel(address, settings)?.map_err(|error| Status::from_error(error.into())),
    ))
}

/// A channel that uses the direct transport, and HTTP/2 if the server is a gRPC proxy or a wrong port. A response over
/// HTTP/2 has its [`http::StatusCode`] as an extension, because tonic hides it (`create_response` in
/// `src/client/grpc.rs`).
///
/// # Errors
/// When `address` is not of the form `host:port`.
pub fn agent_channel(
    address: &str,
    settings: &ChannelSettings,
) -> Result<AgentChannel, AddressError> {
    let uri = channel::endpoint(address)?.uri().clone();
    let address = address.to_owned();
    let settings = settings.clone();
    let call = tower::service_fn(move |request: Request<Body>| {
        let uri = uri.clone();
        let address = address.clone();
        let settings = settings.clone();
        async move {
            let mut stream = channel::connect(uri, settings.clone()).await?.into_inner();
            let supports_direct = exchange_preface(&mut stream).await?;
            if supports_direct {
                return Ok(start_client_call(stream, request.into_body()));
            }
            drop(stream);
            let mut response = channel::channel(&address, &settings)?
                .oneshot(request)
                .await?;
            let status = response.status();
            response.extensions_mut().insert(status);
            Ok::<_, BoxError>(response)
        }
    });
    Ok(BoxCloneService::new(call.map_err(Status::from_error)))
}

/// Sends the preface. Returns whether the server echoed it, and so supports the direct transport.
async fn exchange_preface(stream: &mut Stream) -> io::Result<bool> {
    stream.write_all(PREFACE).await?;
    stream.flush().await?;
    let mut response = [0; PREFACE.len()];
    let mut n_read = 0;
    // A server that knows only HTTP answers with other bytes, or closes the connection.
    while n_read < response.len() && PREFACE.starts_with(&response[..n_read]) {
        match stream.read(&mut response[n_read..]).await {
            Ok(0) => break,
            Ok(n) => n_read += n,
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset
                ) =>
            {
                break;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(response == *PREFACE)
}

/// The client's side of a call. Dropping the response closes the connection.
fn start_client_call(stream: Stream, request: Body) -> Response<Body> {
    let (reader, writer) = tokio::io::split(stream);
    let mut sending = JoinSet::new();
    // The result of writing is ignored, because the reader reports a failed connection. The response owns `sending`, so
    // dropping it aborts the writer.
    sending.spawn(write_body(writer, request));
    let data = stream::try_unfold((reader, sending), |(mut reader, sending)| async {
        let chunk = read_chunk(&mut reader).await?;
        Ok::<_, io::Error>(chunk.map(|chunk| (chunk, (reader, sending))))
    });
    grpc_response(data.map_err(|error| Status::from_error(error.into())))
}

/// Serves the one call of a direct connection on the master.
///
/// After the exchange of prefaces, two futures run until either of them ends:
///
/// - `receiving` passes the agent's bytes to `service`, as the body of the request.
/// - `sending` calls `service`, which provides the response and a *session*: the future that handles the agent's
///   messages. It then runs that session while it writes the response.
///
/// So the session and the response are dropped as soon as the agent has closed the connection.
pub(crate) async fn serve<S>(
    stream: Box<impl AsyncRead + AsyncWrite + Unpin>,
    transport: Transport,
    service: S,
) -> io::Result<()>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
{
    let (mut reader, mut writer) = tokio::io::split(stream);
    let mut preface = [0; PREFACE.len()];
    reader.read_exact(&mut preface).await?;
    if preface != *PREFACE {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "unknown preface",
        ));
    }
    writer.write_all(PREFACE).await?;
    writer.flush().await?;

    let (mut chunks, received) = mpsc::channel(0);
    let receiving = async {
        while let Some(chunk) = read_chunk(&mut reader).await? {
            // Once the service has stopped reading, the rest is discarded.
            let _ = chunks.feed(Ok::<_, Status>(Frame::data(chunk))).await;
        }
        Ok(())
    };
    // Boxed, so that the memory of this future is freed once the service has responded, and not with the connection.
    let calling_service = Box::pin(async {
        // The service puts the session into this slot, so that the session runs in the task of the connection.
        let session = SessionSlot::default();
        let request = Request::post(ATTACH_PATH)
            .extension(transport)
            .extension(session.clone())
            .body(Body::new(StreamBody::new(received)));
        let Ok(response) = service
            .oneshot(request.expect("the method is a path"))
            .await;
        (response.into_body(), session)
    });
    let sending = async {
        let (response, session) = calling_service.await;
        // In this order one poll reads a message, handles it and writes the reply.
        tokio::try_join!(biased; session.run().map(Ok), write_body(writer, response))?;
        tokio::time::sleep(LINGER).await;
        Ok(())
    };
    tokio::select! {
        biased;
        result = receiving => result,
        result = sending => result,
    }
}

/// The data of a frame; empty for trailers.
fn frame_data(frame: Result<Frame<Bytes>, Status>) -> io::Result<Bytes> {
    let frame = frame.map_err(io::Error::other)?;
    Ok(frame.into_data().unwrap_or_default())
}

async fn write_body(mut writer: impl AsyncWrite + Unpin, mut body: Body) -> io::Result<()> {
    while let Some(frame) = body.frame().await.map(frame_data) {
        writer.write_all(&frame?).await?;
        writer.flush().await?;
    }
    writer.shutdown().await
}

/// The bytes that have arrived; `None` at the end. The buffer is on the stack, so a waiting read holds none.
fn read_chunk(
    reader: &mut (impl AsyncRead + Unpin),
) -> impl Future<Output = io::Result<Option<Bytes>>> {
    poll_fn(move |cx| {
        let mut space = [const { MaybeUninit::uninit() }; READ_BYTES];
        let mut buffer = ReadBuf::uninit(&mut space);
        ready!(Pin::new(&mut *reader).poll_read(cx, &mut buffer))?;
        Poll::Ready(Ok(match buffer.filled() {
            [] => None,
            data => Some(Bytes::copy_from_slice(data)),
        }))
    })
}

#[cfg(test)]
mod tests;
