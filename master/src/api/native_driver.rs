//! Refusal of frameworks that use the native Mesos driver (libmesos), with an error that states the reason.
//!
//! That driver sends libprocess messages: POSTs whose responses it discards. A refusal in the response would leave it
//! waiting forever. A `FrameworkErrorMessage` sent to its own address aborts it and reaches the framework (Mesos,
//! `src/sched/sched.cpp`, `error`). Nothing else of that protocol is implemented.

use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{FromRequest as _, Request, State};
use axum::http::header::USER_AGENT;
use axum::http::{HeaderMap, HeaderName, Response, StatusCode};
use axum::response::IntoResponse as _;
use axum::routing::post;
use prost::Message as _;
use regency_http::Http;
use regency_http::server::PeerAddr;
use tokio::sync::Semaphore;

use super::responses::text;
use crate::context::MasterContext;
use crate::metrics;
use crate::query::master::own_pid;

/// The error for the framework's log, which names the alternative.
const REFUSAL: &str = "this master does not support the native Mesos driver (libmesos); use a framework library for \
                       the v1 scheduler API over HTTP. For Spark, put regency-spark.jar on the class path before \
                       Spark's own jars";

/// The first message of a driver with a credential. Its body names the driver; its sender is a helper actor.
const AUTHENTICATE_PATH: &str = "/master/mesos.internal.AuthenticateMessage";
/// The first messages of drivers: since Mesos 0.23, and before.
const SUBSCRIBE_PATHS: [&str; 3] = [
    "/master/mesos.scheduler.Call",
    "/master/mesos.internal.RegisterFrameworkMessage",
    "/master/mesos.internal.ReregisterFrameworkMessage",
];

const LIBPROCESS_FROM: HeaderName = HeaderName::from_static("libprocess-from");
/// Timeout for a driver to accept the message.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Limit of concurrent error messages to drivers.
static SEND_PERMITS: Semaphore = Semaphore::const_new(16);

#[derive(prost::Message)]
struct AuthenticateMessage {
    #[prost(string, tag = "1")]
    pid: String,
}

#[derive(prost::Message)]
struct FrameworkErrorMessage {
    #[prost(string, tag = "2")]
    message: String,
}

pub(super) fn routes() -> Router<MasterContext> {
    let routes = Router::new().route(AUTHENTICATE_PATH, post(refuse));
    SUBSCRIBE_PATHS
        .into_iter()
        .fold(routes, |routes, path| routes.route(path, post(refuse)))
}

async fn refuse(State(cx): State<MasterContext>, request: Request) -> Response<Body> {
    let peer = request.extensions().get::<PeerAddr>().copied();
    let sender = sender_pid(request.headers());
    let driver = if sender.is_some() && request.uri().path() == AUTHENTICATE_PATH {
        let body = match Bytes::from_request(request, &()).await {
            Ok(body) => body,
            Err(error) => return error.into_response(),
        };
        AuthenticateMessage::decode(body).ok().map(|m| m.pid)
    } else {
        sender
    };
    if let (Some(PeerAddr(peer)), Some(driver)) = (peer, driver) {
        // A default client, so that the master's certificate is not presented to a driver.
        let result = send_error(&Http::default(), &own_pid(&cx.identity), peer, &driver).await;
        ::metrics::counter!(metrics::NATIVE_DRIVERS, metrics::RESULT => result).increment(1);
    }
    text(StatusCode::NOT_IMPLEMENTED, REFUSAL)
}

/// Returns the sender of a message, as libprocess determines it (`3rdparty/libprocess/src/process.cpp`, `parse`).
fn sender_pid(headers: &HeaderMap) -> Option<String> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let user_agent = || text(USER_AGENT)?.strip_prefix("libprocess/");
    text(LIBPROCESS_FROM).or_else(user_agent).map(str::to_owned)
}

/// Sends the refusal to a driver, and logs it; returns the result for the metric.
async fn send_error(http: &Http, master: &str, peer: SocketAddr, driver: &str) -> &'static str {
    let Ok(_permit) = SEND_PERMITS.try_acquire() else {
        return "too_many";
    };
    let Some((id, address)) =
        parse_driver_pid(driver).filter(|(_, address)| is_same_host(peer, *address))
    else {
        tracing::warn!(
            driver,
            %peer,
            "native driver (libmesos) is not supported; cannot tell the framework, because the driver's address is not \
             that of its connection"
        );
        return "other_address";
    };
    let user_agent = format!("libprocess/{master}");
    let headers = [
        ("User-Agent", user_agent.as_str()),
        ("Libprocess-From", master),
    ];
    let address = address.to_string();
    let path = format!("/{id}/mesos.internal.FrameworkErrorMessage");
    let message = FrameworkErrorMessage {
        message: REFUSAL.to_owned(),
    };
    let body = message.encode_to_vec().into();
    let response = http.post(&address, &path, &headers, body, TIMEOUT);
    match response.await {
        Ok(answer) if answer.status.is_success() => {
            tracing::warn!(
                driver,
                "native driver (libmesos) is not supported; sent an error to the framework"
            );
            "sent"
        }
        Ok(answer) => {
            tracing::warn!(driver, status = %answer.status, "native driver (libmesos) is not supported; it refused the error");
            "failed"
        }
        Err(error) => {
            tracing::warn!(driver, %error, "native driver (libmesos) is not supported; cannot send it the error");
            "failed"
        }
    }
}

/// Id and address of a driver's actor, `scheduler-UUID@IP:PORT` or `scheduler(1)@IP:PORT`.
fn parse_driver_pid(pid: &str) -> Option<(&str, SocketAddr)> {
    let (id, address) = pid.rsplit_once('@')?;
    let is_id_character = |c: char| c.is_ascii_alphanumeric() || "-_.()".contains(c);
    let is_scheduler = id.starts_with("scheduler") && id.chars().all(is_id_character);
    let address: SocketAddr = address.parse().ok()?;
    (is_scheduler && address.port() != 0).then_some((id, address))
}

/// Whether an address is on the host that the connection comes from. The master connects to no other address.
fn is_same_host(peer: SocketAddr, address: SocketAddr) -> bool {
    // A listener for IPv6 sees clients of IPv4 as mapped addresses.
    peer.ip().to_canonical() == address.ip().to_canonical()
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn only_drivers_on_the_machine_of_the_peer_are_written_to() {
        let v4 = "10.0.0.1:40000";
        for (peer, pid, expect) in [
            (v4, "scheduler-1-a@10.0.0.1:5072", true),
            (v4, "scheduler(1)@10.0.0.1:5072", true),
            (
                "[::ffff:10.0.0.1]:40000",
                "scheduler(1)@10.0.0.1:5072",
                true,
            ),
            (v4, "scheduler(1)@10.0.0.2:5072", false),
            (v4, "scheduler(1)@10.0.0.1:0", false),
            (v4, "scheduler(1)@host:5072", false),
            (v4, "slave(1)@10.0.0.1:5051", false),
            (v4, "scheduler/../x@10.0.0.1:5072", false),
            (v4, "scheduler(1)", false),
        ] {
            let peer = peer.parse().expect("an address");
            let is_notified =
                parse_driver_pid(pid).is_some_and(|(_, address)| is_same_host(peer, address));
            assert_eq!(is_notified, expect, "{pid} from {peer}");
        }
    }

    #[test]
    fn the_sender_is_in_either_header() {
        for (name, value, expect) in [
            ("libprocess-from", "a@1.2.3.4:5", Some("a@1.2.3.4:5")),
            ("user-agent", "libprocess/a@1.2.3.4:5", Some("a@1.2.3.4:5")),
            ("user-agent", "curl/8", None),
        ] {
            let name = HeaderName::from_static(name);
            let headers = HeaderMap::from_iter([(name, value.parse().expect("a header"))]);
            assert_eq!(sender_pid(&headers).as_deref(), expect, "{value}");
        }
    }

    #[tokio::test]
    async fn a_driver_gets_a_message_with_the_reason() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("bound").port();
        let driver = regency_runtime::spawn(async move {
            let (mut stream, _) = listener.accept().await.expect("a connection");
            let mut request = Vec::new();
            // The reason is the last field.
            while !request.ends_with(REFUSAL.as_bytes()) {
                assert_ne!(stream.read_buf(&mut request).await.expect("read"), 0);
            }
            let answer = b"HTTP/1.1 202 Accepted\r\nContent-Length: 0\r\n\r\n";
            stream.write_all(answer).await.expect("written");
            String::from_utf8_lossy(&request).into_owned()
        });
        let peer = SocketAddr::from(([127, 0, 0, 1], 1));
        let pid = format!("scheduler(1)@127.0.0.1:{port}");
        let result = send_error(&Http::default(), "master@127.0.0.1:7", peer, &pid).await;
        assert_eq!(result, "sent");
        let request = driver.await.expect("no panic");
        let begin = "POST /scheduler(1)/mesos.internal.FrameworkErrorMessage HTTP/1.1\r\n";
        assert!(request.starts_with(begin), "{request}");
        assert!(request.contains(": master@127.0.0.1:7\r\n"), "{request}");
    }
}
