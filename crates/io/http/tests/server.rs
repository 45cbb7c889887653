//! Tests of the HTTP server over real sockets: unread bodies, stalled and slow clients, idle connections, half-closes.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::Frame;
use regency_http::server::{ConnectionTimeouts, HttpCapacity, Listener, RequestBody, serve};
use regency_runtime::net::TcpListener;
use regency_testkit::wait::PATIENCE;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::UnboundedReceiverStream;

/// A body size that exceeds the socket buffers of both sides.
const LARGE: usize = 24 * 1024 * 1024;
const LONG: Duration = Duration::from_secs(3600);
const SHORT: Duration = Duration::from_millis(100);

const LIMITS: ConnectionTimeouts = ConnectionTimeouts {
    request: LONG,
    idle: LONG,
    unread: LONG,
    closed_counter_name: "closed_total",
};

type Answer = UnsyncBoxBody<Bytes, Infallible>;
/// The sender of one `/events` stream; it notices when the stream is dropped.
type Events = mpsc::UnboundedSender<Bytes>;

async fn answer(
    request: Request<RequestBody>,
    events: mpsc::UnboundedSender<Events>,
) -> Result<Response<Answer>, Infallible> {
    let mut status = StatusCode::OK;
    let full = |bytes: Bytes| Full::new(bytes).boxed_unsync();
    let body = match request.uri().path() {
        "/refused" => full(Bytes::from_static(b"refused")),
        "/slow" => {
            // The test sees by this channel that the handler runs, or was dropped.
            let (sender, mut records) = mpsc::unbounded_channel();
            events.send(sender).expect("the test waits");
            full(records.recv().await.expect("the test sends the body"))
        }
        "/later" => {
            // The end of the input may be seen only at the next turn of the runtime.
            tokio::time::sleep(SHORT / 10).await;
            events
                .send(mpsc::unbounded_channel().0)
                .expect("the test waits");
            full(Bytes::new())
        }
        "/upload" => {
            let (sender, _held) = mpsc::unbounded_channel();
            events.send(sender).expect("the test waits");
            let is_whole = request.into_body().collect().await.is_ok();
            full(is_whole.to_string().into())
        }
        "/large" => full(vec![b'x'; LARGE].into()),
        "/events" => {
            let (sender, records) = mpsc::unbounded_channel();
            events.send(sender).expect("the test waits");
            let records = UnboundedReceiverStream::new(records);
            StreamBody::new(records.map(|record| Ok(Frame::data(record)))).boxed_unsync()
        }
        _ => match request.into_body().collect().await {
            Ok(body) => full(body.to_bytes()),
            Err(error) => {
                status = StatusCode::BAD_REQUEST;
                full(error.to_string().into())
            }
        },
    };
    let mut response = Response::new(body);
    *response.status_mut() = status;
    Ok(response)
}

/// A server, and the streams that are opened at it.
async fn server(limits: ConnectionTimeouts) -> (SocketAddr, mpsc::UnboundedReceiver<Events>) {
    let listener = TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0))).await;
    let listener = listener.expect("a free port");
    let address = listener.local_addr().expect("bound");
    let capacity = HttpCapacity {
        http_unread_bytes_max: LARGE as u64,
        ..HttpCapacity::default()
    };
    let listener = Listener::new(listener, regency_tls::Acceptor::default(), capacity);
    let (events, opened) = mpsc::unbounded_channel();
    let service = tower::service_fn(move |request| answer(request, events.clone()));
    let never = std::future::pending;
    tokio::spawn(serve(listener, service, limits, never, never()));
    (address, opened)
}

async fn connect(address: SocketAddr, text: impl AsRef<[u8]>) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.expect("a server");
    stream.write_all(text.as_ref()).await.expect("sent");
    stream
}

/// Everything until the server closes the connection.
async fn read_until_closed(mut stream: TcpStream) -> Vec<u8> {
    let mut bytes = Vec::new();
    let read = tokio::time::timeout(PATIENCE, stream.read_to_end(&mut bytes)).await;
    read.expect("in time").expect("not reset");
    bytes
}

#[tokio::test]
async fn a_large_response_arrives_whole_although_the_request_body_is_unread() {
    let (address, _) = server(LIMITS).await;
    for (path, length, least) in [("large", 20, LARGE), ("refused", 4 * 1024 * 1024, 7)] {
        let head = format!(
            "GET /{path} HTTP/1.1\r\nHost: h\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n"
        );
        let mut stream = connect(address, head).await;
        // The answer has begun before the body comes.
        let first = tokio::time::timeout(PATIENCE, stream.read_u8()).await;
        first.expect("in time").expect("an answer");
        stream.write_all(&vec![b'b'; length]).await.expect("sent");
        let bytes = read_until_closed(stream).await;
        assert!(bytes.len() > least, "{} bytes came", bytes.len());
    }
}

#[tokio::test]
async fn a_connection_is_reusable_after_an_unread_body() {
    let (address, _) = server(LIMITS).await;
    let get = "GET /large HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\n\r\n";
    let mut stream = connect(address, get).await;
    stream.read_u8().await.expect("an answer");
    let next =
        "12345POST / HTTP/1.1\r\nHost: h\r\nConnection: close\r\nContent-Length: 5\r\n\r\nagain";
    stream.write_all(next.as_bytes()).await.expect("sent");
    assert!(read_until_closed(stream).await.ends_with(b"\r\n\r\nagain"));
}

#[tokio::test]
async fn an_incomplete_request_times_out() {
    let limits = ConnectionTimeouts {
        request: SHORT,
        ..LIMITS
    };
    let (address, _) = server(limits).await;
    for beginning in ["", "P", "GET / HTTP/1.1\r\nHost:"] {
        let stream = connect(address, beginning).await;
        assert_eq!(read_until_closed(stream).await, b"", "{beginning}");
    }
    // The same on a connection that was of use before, and in the middle of a body.
    let whole = "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 2\r\n\r\nok";
    let mut stream = connect(address, whole).await;
    let mut response = Vec::new();
    while !response.ends_with(b"ok") {
        response.push(stream.read_u8().await.expect("an answer"));
    }
    stream.write_all(b"GET").await.expect("sent");
    assert_eq!(
        read_until_closed(stream).await,
        b"",
        "of the second request"
    );
    let stream = connect(address, whole.replace("ok", "o")).await;
    let text = String::from_utf8(read_until_closed(stream).await).expect("an answer");
    assert!(
        text.starts_with("HTTP/1.1 400") && text.contains("no byte"),
        "{text}"
    );
}

#[tokio::test]
async fn a_body_that_trickles_or_calls_itself_a_stream_has_a_time_limit_too() {
    let limits = ConnectionTimeouts {
        request: 5 * SHORT,
        ..LIMITS
    };
    let (address, _) = server(limits).await;
    let head = "POST / HTTP/1.1\r\nHost: h\r\nContent-Type: application/recordio\r\nContent-Length: 9999\r\n\r\n";
    let silent = read_until_closed(connect(address, head).await).await;
    assert!(silent.starts_with(b"HTTP/1.1 400"));
    let (mut read, mut write) = connect(address, head).await.into_split();
    tokio::spawn(async move {
        while write.write_all(b"x").await.is_ok() {
            tokio::time::sleep(SHORT).await;
        }
    });
    let mut status = [0; 12];
    let answered = tokio::time::timeout(PATIENCE, read.read_exact(&mut status)).await;
    answered.expect("in time").expect("an answer");
    assert_eq!(&status, b"HTTP/1.1 400");
}

#[tokio::test]
async fn an_idle_connection_ends_and_a_quiet_stream_does_not() {
    let limits = ConnectionTimeouts {
        request: SHORT,
        idle: SHORT,
        unread: SHORT,
        ..LIMITS
    };
    let (address, mut opened) = server(limits).await;
    let mut quiet = connect(address, "GET /events HTTP/1.1\r\nHost: h\r\n\r\n").await;
    let events = opened.recv().await.expect("a stream");
    for _ in 0..3 {
        let request = "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n\r\n";
        assert!(
            read_until_closed(connect(address, request).await)
                .await
                .ends_with(b"\r\n\r\n")
        );
    }
    events
        .send(Bytes::from_static(b"event"))
        .expect("it is open");
    let mut text = Vec::new();
    while !text.ends_with(b"event\r\n") {
        let byte = tokio::time::timeout(PATIENCE, quiet.read_u8()).await;
        text.push(byte.expect("in time").expect("it is open"));
    }
}

#[tokio::test]
async fn a_client_that_does_not_read_is_disconnected() {
    let limits = ConnectionTimeouts {
        unread: SHORT,
        ..LIMITS
    };
    let (address, mut opened) = server(limits).await;
    let _deaf = connect(address, "GET /events HTTP/1.1\r\nHost: h\r\n\r\n").await;
    let events = opened.recv().await.expect("a stream");
    events.send(vec![b'x'; LARGE].into()).expect("it is open");
    let dropped = tokio::time::timeout(PATIENCE, events.closed()).await;
    dropped.expect("the stream is dropped, with what waited for it");
}

#[tokio::test]
async fn a_stalled_reader_is_cut_when_unread_responses_exceed_the_budget() {
    let (address, _) = server(LIMITS).await;
    let get = "GET /large HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n";
    let mut readers = Vec::new();
    for _ in 0..3 {
        let mut stream = connect(address, get).await;
        stream.read_u8().await.expect("an answer");
        readers.push(stream);
    }
    let mut is_whole = Vec::new();
    for stream in readers {
        is_whole.push(read_until_closed(stream).await.len() > LARGE);
    }
    // Which of the first two sockets took bytes last is up to the kernel.
    assert!(is_whole[0] != is_whole[1] && is_whole[2], "{is_whole:?}");
}

#[tokio::test]
async fn a_client_that_half_closes_gets_its_answer() {
    let (address, mut opened) = server(LIMITS).await;
    for line in ["GET /slow HTTP/1.0", "POST /slow HTTP/1.1"] {
        for length in [2, LARGE] {
            let mut stream = connect(address, format!("{line}\r\nHost: h\r\n\r\n")).await;
            stream.shutdown().await.expect("closed");
            let handler = tokio::time::timeout(PATIENCE, opened.recv()).await;
            let handler = handler.expect("in time").expect("a handler");
            handler.send(vec![b'x'; length].into()).expect("it waits");
            let response = read_until_closed(stream).await;
            assert!(
                response.starts_with(b"HTTP/1.") && response[8..].starts_with(b" 200 OK\r\n"),
                "{line}"
            );
            assert!(
                response[..response.len() - length].ends_with(b"\r\n\r\n"),
                "{line}"
            );
        }
    }
}

#[tokio::test]
async fn handlers_and_streams_end_with_their_client() {
    let (address, mut opened) = server(LIMITS).await;
    for line in ["GET /slow", "POST /slow", "GET /events"] {
        let stream = connect(address, format!("{line} HTTP/1.1\r\nHost: h\r\n\r\n")).await;
        let handler = opened.recv().await.expect("a handler");
        drop(stream);
        let dropped = tokio::time::timeout(PATIENCE, handler.closed()).await;
        dropped.expect(line);
    }
    for request in [
        "GET /events HTTP/1.1\r\nHost: h\r\n\r\n",
        "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 9\r\n\r\npart",
    ] {
        let mut stream = connect(address, request).await;
        stream.shutdown().await.expect("closed");
        assert!(read_until_closed(stream).await.starts_with(b"HTTP/1."));
    }
}

#[tokio::test]
async fn an_upload_ends_with_its_client_at_any_point_of_the_body() {
    let (address, mut opened) = server(LIMITS).await;
    for rest in [
        "Content-Length: 9\r\n\r\n",
        "Content-Length: 9\r\n\r\npart",
        "Transfer-Encoding: chunked\r\n\r\n9\r\npart",
        "Transfer-Encoding: chunked\r\n\r\n4\r\npart\r\n",
    ] {
        for resets in [false, true] {
            let request = format!("PUT /upload HTTP/1.1\r\nHost: h\r\n{rest}");
            let stream = connect(address, request).await;
            let handler = opened.recv().await.expect("a handler");
            if resets {
                stream.set_zero_linger().expect("a socket");
            }
            drop(stream);
            let dropped = tokio::time::timeout(PATIENCE, handler.closed()).await;
            assert!(dropped.is_ok(), "{rest:?}, reset: {resets}");
        }
    }
}

#[tokio::test]
async fn a_write_whose_client_left_before_it_was_read_is_not_carried_out() {
    let (address, mut opened) = server(LIMITS).await;
    // The server shares this thread, so it is frozen during these calls.
    let request = b"POST /later HTTP/1.1\r\nHost: h\r\n\r\n";
    let mut left = std::net::TcpStream::connect(address).expect("a server");
    std::io::Write::write_all(&mut left, request).expect("sent");
    drop(left);
    // A later write that half-closes takes at least as long to begin.
    let mut stayed = connect(address, "POST /later HTTP/1.1\r\nHost: h\r\n\r\n").await;
    stayed.shutdown().await.expect("closed");
    assert!(read_until_closed(stayed).await.starts_with(b"HTTP/1.1 200"));
    opened.try_recv().expect("it was carried out");
    assert!(opened.try_recv().is_err(), "both were carried out");
}
