//! HTTP client for masters and agents, with pooled connections, TLS and credentials.

mod connector;
mod credentials;
mod denial;
mod error;
mod forward;

use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, HOST, LOCATION};
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use regency_runtime::sockets::SocketShare;
use regency_tls::{Expected, Mode, Tls};

use self::connector::Connector;
pub use self::credentials::{Credentials, CredentialsError};
pub use self::denial::Denial;
pub use self::error::RequestError;

/// Timeout for opening a connection to one address. A host that is down does not refuse connections; they time out.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for which an unused connection is kept.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The size of a connection's read buffer, which also bounds the head of a response. hyper's default, 408 KiB
/// (`src/proto/h1/io.rs`), leaves megabytes of used pages behind after a large body.
const READ_BUFFER_BYTES: usize = 32 * 1024;
/// The longest answer read as a whole; streams of events are bounded per record instead.
const ANSWER_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A client for requests to masters and agents by `host:port`. Clones share connections. The default has
/// neither TLS nor credentials.
#[derive(Debug, Clone)]
pub struct Http {
    /// Sends all requests. It connects to masters, unless `for_agents` has replaced it with `agent_client`.
    client: Client<Connector, Full<Bytes>>,
    /// Connections are pooled by address, so those that were verified to be to agents are kept apart.
    agent_client: Client<Connector, Full<Bytes>>,
    tls: Tls,
    sockets: SocketShare,
    unacknowledged_max: Option<Duration>,
    credentials: Option<Credentials>,
    cluster: Option<String>,
}

/// An answer that was read as a whole.
#[derive(Debug, Clone)]
pub struct Answer {
    /// The status of the answer.
    pub status: StatusCode,
    /// Its headers.
    pub headers: HeaderMap,
    /// Its body.
    pub body: Bytes,
}

impl Answer {
    /// The body as text, for error messages.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).trim().to_owned()
    }
}

impl Default for Http {
    fn default() -> Self {
        Self::new(&Tls::default())
    }
}

impl Http {
    /// Creates a client that connects with the settings of `tls`, and accepts only the certificates of masters.
    #[must_use]
    pub fn new(tls: &Tls) -> Self {
        Self::with_sockets(tls, SocketShare::default())
    }

    /// Like [`Self::new`], for a client that opens a connection only if `sockets` has room for it.
    #[must_use]
    pub fn with_sockets(tls: &Tls, sockets: SocketShare) -> Self {
        Self::build(tls, sockets, None)
    }

    fn build(tls: &Tls, sockets: SocketShare, unacknowledged_max: Option<Duration>) -> Self {
        let client = |expected| {
            Client::builder(TokioExecutor::new())
                .pool_timer(TokioTimer::new())
                .pool_idle_timeout(IDLE_TIMEOUT)
                .http1_max_buf_size(READ_BUFFER_BYTES)
                .build(Connector {
                    tls: tls.connector(expected),
                    sockets: sockets.clone(),
                    unacknowledged_max,
                })
        };
        Self {
            client: client(Expected::Master),
            agent_client: client(Expected::Agent),
            tls: tls.clone(),
            sockets,
            unacknowledged_max,
            credentials: None,
            cluster: None,
        }
    }

    /// Returns a copy of this client that accepts only the certificates of agents.
    #[must_use]
    pub fn for_agents(&self) -> Self {
        Self {
            client: self.agent_client.clone(),
            ..self.clone()
        }
    }

    /// Returns a copy of this client that sends `credentials` with each request that has none of its own.
    #[must_use]
    pub fn with_credentials(&self, credentials: &Credentials) -> Self {
        Self {
            credentials: Some(credentials.clone()),
            ..self.clone()
        }
    }

    /// Returns a client for masters with the same settings and its own connection pool.
    #[must_use]
    pub fn with_own_connections(&self) -> Self {
        Self {
            credentials: self.credentials.clone(),
            cluster: self.cluster.clone(),
            ..Self::build(&self.tls, self.sockets.clone(), self.unacknowledged_max)
        }
    }

    /// Like [`Self::with_own_connections`], for connections that fail if the other machine takes none of their bytes
    /// for `time`. A response may still take any time.
    #[must_use]
    pub fn with_dead_peer_detection(&self, time: Duration) -> Self {
        let detecting = Self {
            unacknowledged_max: Some(time),
            ..self.clone()
        };
        detecting.with_own_connections()
    }

    /// Returns a copy of this client whose requests a master passes on to this peer cluster.
    #[must_use]
    pub fn for_cluster(&self, name: &str) -> Self {
        Self {
            cluster: Some(name.to_owned()),
            ..self.clone()
        }
    }

    /// The peer cluster that this client's requests are for. Addresses in that cluster's responses cannot be reached
    /// directly.
    #[must_use]
    pub fn cluster(&self) -> Option<&str> {
        self.cluster.as_deref()
    }

    /// Returns the client's TLS settings.
    #[must_use]
    pub const fn tls(&self) -> &Tls {
        &self.tls
    }

    /// Whether it tries TLS.
    #[must_use]
    pub fn uses_tls(&self) -> bool {
        self.tls.mode() != Mode::Off
    }

    /// Returns the credentials that the client authenticates with, besides a certificate.
    #[must_use]
    pub const fn credentials(&self) -> Option<&Credentials> {
        self.credentials.as_ref()
    }

    /// `GET http://<address><path>`, read as a whole.
    ///
    /// # Errors
    /// When there is no answer; an error status is not an error here.
    pub async fn get(
        &self,
        address: &str,
        path: &str,
        timeout: Duration,
    ) -> Result<Answer, RequestError> {
        self.get_with(address, path, &[], timeout).await
    }

    /// Like [`Self::get`], with headers.
    ///
    /// # Errors
    /// When there is no answer; an error status is not an error here.
    pub async fn get_with(
        &self,
        address: &str,
        path: &str,
        headers: &[(&'static str, &str)],
        timeout: Duration,
    ) -> Result<Answer, RequestError> {
        self.request(Method::GET, address, path, headers, Bytes::new(), timeout)
            .await
    }

    /// `POST http://<address><path>` with a body, read as a whole.
    ///
    /// # Errors
    /// When there is no answer; an error status is not an error here.
    pub async fn post(
        &self,
        address: &str,
        path: &str,
        headers: &[(&'static str, &str)],
        body: Bytes,
        timeout: Duration,
    ) -> Result<Answer, RequestError> {
        self.request(Method::POST, address, path, headers, body, timeout)
            .await
    }

    /// Like [`Self::post`], but returns when the response head has arrived. `timeout` applies to the head
    /// only.
    pub async fn post_for_stream(
        &self,
        address: &str,
        path: &str,
        headers: &[(&'static str, &str)],
        body: Bytes,
        timeout: Duration,
    ) -> Result<Response<Incoming>, RequestError> {
        let request = build_request(Method::POST, address, path, headers, body)?;
        with_timeout(timeout, address, self.send_request(address, request)).await
    }

    /// Like [`Self::get`], but returns when the response head has arrived.
    pub async fn get_for_stream(
        &self,
        address: &str,
        path: &str,
        timeout: Duration,
    ) -> Result<Response<Incoming>, RequestError> {
        let request = build_request(Method::GET, address, path, &[], Bytes::new())?;
        with_timeout(timeout, address, self.send_request(address, request)).await
    }

    /// A request with any method, read as a whole.
    ///
    /// # Errors
    /// When there is no answer; an error status is not an error here.
    pub async fn request(
        &self,
        method: Method,
        address: &str,
        path: &str,
        headers: &[(&'static str, &str)],
        body: Bytes,
        timeout: Duration,
    ) -> Result<Answer, RequestError> {
        let request = build_request(method, address, path, headers, body)?;
        with_timeout(timeout, address, async {
            let response = self.send_request(address, request).await?;
            read_whole(address, response).await
        })
        .await
    }

    async fn send_request(
        &self,
        address: &str,
        mut request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, RequestError> {
        if let Some(cluster) = &self.cluster {
            let path = request.uri().path_and_query().map_or("/", |it| it.as_str());
            let url = format!("http://{address}/clusters/{cluster}{path}");
            *request.uri_mut() =
                url.parse::<http::Uri>()
                    .map_err(|error| RequestError::BadUrl {
                        url,
                        source: error.into(),
                    })?;
        }
        if let Some(Credentials(value)) = &self.credentials {
            request
                .headers_mut()
                .entry(AUTHORIZATION)
                .or_insert_with(|| value.clone());
        }
        self.client.request(request).await.map_err(|source| {
            let address = address.to_owned();
            if source.is_connect() {
                RequestError::Connect { address, source }
            } else {
                RequestError::Lost {
                    address,
                    source: source.into(),
                }
            }
        })
    }
}

/// Reads the rest of an answer.
pub async fn read_whole(
    address: &str,
    response: Response<Incoming>,
) -> Result<Answer, RequestError> {
    let (head, body) = response.into_parts();
    let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await;
    let body = body.map_err(|source| RequestError::Lost {
        address: address.to_owned(),
        source,
    })?;
    Ok(Answer {
        status: head.status,
        headers: head.headers,
        body: body.to_bytes(),
    })
}

async fn with_timeout<T>(
    timeout: Duration,
    address: &str,
    work: impl Future<Output = Result<T, RequestError>>,
) -> Result<T, RequestError> {
    tokio::time::timeout(timeout, work)
        .await
        .unwrap_or_else(|_| {
            Err(RequestError::Timeout {
                address: address.to_owned(),
                timeout_ms: timeout.as_millis(),
            })
        })
}

fn build_request(
    method: Method,
    address: &str,
    path: &str,
    headers: &[(&'static str, &str)],
    body: Bytes,
) -> Result<Request<Full<Bytes>>, RequestError> {
    // The scheme is always `http`: the connector decides about TLS.
    let url = format!("http://{address}{path}");
    let mut builder = Request::builder()
        .method(method)
        .uri(&url)
        .header(HOST, address);
    for (name, value) in headers {
        builder = builder.header(*name, *value);
    }
    builder
        .body(Full::new(body))
        .map_err(|source| RequestError::BadUrl { url, source })
}

/// The `host:port` that a redirect names. Mesos leaves the scheme out: `//host:port/path`.
#[must_use]
pub fn redirected_to(headers: &HeaderMap) -> Option<String> {
    let location = headers.get(LOCATION)?.to_str().ok()?;
    let after_scheme = location.split_once("//")?.1;
    let authority = after_scheme.split('/').next()?;
    (!authority.is_empty()).then(|| authority.to_owned())
}

#[cfg(test)]
mod tests {
    use regency_testkit::loopback::unique_address;
    use regency_testkit::wait::PATIENCE;

    use super::*;

    #[test]
    fn a_redirect_names_its_target_with_and_without_a_scheme() {
        for (location, expected) in [
            ("//10.0.0.1:5050/api/v1/scheduler", Some("10.0.0.1:5050")),
            ("http://m1:5050", Some("m1:5050")),
            ("/api/v1/scheduler", None),
            ("///x", None),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(LOCATION, location.parse().unwrap());
            assert_eq!(redirected_to(&headers).as_deref(), expected, "{location}");
        }
        assert_eq!(redirected_to(&HeaderMap::new()), None);
    }

    /// A closed window counts as unacknowledged (`TCP_USER_TIMEOUT` in tcp(7)).
    #[tokio::test]
    async fn a_connection_that_takes_no_bytes_fails_before_the_timeout() {
        let listener = std::net::TcpListener::bind((unique_address(), 0)).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let http = Http::default().with_dead_peer_detection(Duration::from_millis(200));
        let body = Bytes::from(vec![0; 32 << 20]);
        let result = http
            .with_own_connections()
            .post(&address, "/", &[], body, PATIENCE)
            .await;
        assert!(
            matches!(result, Err(RequestError::Lost { .. })),
            "{result:?}"
        );
    }

    #[tokio::test]
    async fn without_room_for_a_socket_nothing_is_sent() {
        let listener = std::net::TcpListener::bind((unique_address(), 0)).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let sockets = regency_runtime::sockets::SocketBudget::new(0).add_share(0);
        let http = Http::with_sockets(&Tls::default(), sockets).with_own_connections();
        let error = http.get(&address, "/", PATIENCE).await.unwrap_err();
        assert!(error.was_not_sent(), "{error:?}");
    }

    #[tokio::test]
    async fn a_refused_connection_was_not_sent() {
        let listener = std::net::TcpListener::bind((unique_address(), 0)).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        drop(listener);
        let error = Http::default()
            .get(&address, "/", PATIENCE)
            .await
            .unwrap_err();
        assert!(error.was_not_sent(), "{error:?}");
        assert_eq!(error.to_string(), format!("cannot connect to {address}"));
    }
}
