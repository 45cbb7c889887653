//! Streams of JSON records from a master.
//!
//! A read is *hedged*: if one master is slow, the request may also go to another, and a successful response is used. A
//! write is not hedged, since it could take effect twice.

use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use http_body_util::BodyExt as _;
use regency_operator::{OperatorClient, RequestKind};
use regency_wire::recordio::Decoder;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::definitions::ApiRefusal;

pub(super) const JSON_HEADERS: [(&str, &str); 2] = [
    ("content-type", "application/json"),
    ("accept", "application/json"),
];
/// Three times the longest heartbeat interval of any stream.
const SILENCE_MAX: Duration = Duration::from_secs(90);
/// The first record of events has the whole state.
const RECORD_BYTES_MAX: usize = 1 << 30;
const UNKNOWN_OUTCOME: &str = "outcome unknown; check whether the command ran before you repeat it";

/// An error response after which the request must not be repeated.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct StreamRefused(String);

/// The `message` of an error response, or else its text.
pub(super) fn error_message(body: &[u8]) -> String {
    serde_json::from_slice::<ApiRefusal>(body).map_or_else(
        |_| String::from_utf8_lossy(body).into_owned(),
        |it| it.message,
    )
}

/// Whether a request may have taken effect despite the error `status`, and so must not be repeated. A 502 means that the
/// master passed the request on, to an agent or to a peer cluster, which may have received it.
fn may_have_written(kind: RequestKind, status: http::StatusCode) -> bool {
    kind == RequestKind::Write && status == http::StatusCode::BAD_GATEWAY
}

pub(super) struct RecordStream {
    /// The master that sends them.
    pub(super) master: String,
    body: BoxStream<'static, anyhow::Result<Bytes>>,
    decoder: Decoder,
}

impl RecordStream {
    /// Posts a request to the first master that takes it. A write is not repeated at a newer leader.
    pub(super) async fn open(
        client: &OperatorClient,
        kind: RequestKind,
        path: &str,
        request: &Value,
    ) -> anyhow::Result<Self> {
        let mut connection_error = None;
        let mut response_error = None;
        let send = |master: String| async move {
            let body = request.to_string().into();
            client
                .http()
                .post_for_stream(&master, path, &JSON_HEADERS, body, SILENCE_MAX)
                .await
        };
        let mut search = client.search(kind);
        while let Some(mut master) = search.next_master().await {
            let result = match kind {
                RequestKind::Read => {
                    let hedged = client
                        .hedge(&master, kind, send, |result| {
                            result
                                .as_ref()
                                .is_ok_and(|response| response.status().is_success())
                        })
                        .await;
                    master = hedged.master;
                    hedged.result
                }
                RequestKind::Write => client
                    .cancel_if_leader_replaced(send(master.clone()))
                    .await
                    .context(UNKNOWN_OUTCOME)?,
            };
            match result {
                Err(error) if kind == RequestKind::Write && !error.was_not_sent() => {
                    return Err(error).context(UNKNOWN_OUTCOME);
                }
                Err(error) => connection_error = Some(error.into()),
                Ok(response) if response.status().is_success() => {
                    return Ok(Self {
                        master,
                        body: response.into_data_stream().err_into().boxed(),
                        decoder: Decoder::new(RECORD_BYTES_MAX),
                    });
                }
                Ok(response) => {
                    let status = response.status();
                    let reason = format!(
                        "{} ({status})",
                        error_message(&response.collect().await?.to_bytes())
                    );
                    if status.is_client_error() || may_have_written(kind, status) {
                        bail!(StreamRefused(reason));
                    }
                    response_error = Some(anyhow!(reason));
                }
            }
        }
        // The response of one master says more than the silence of the others.
        Err(response_error
            .or(connection_error)
            .unwrap_or_else(|| anyhow!(search.failure.unwrap_or_default())))
    }

    /// `None` at the end of the stream.
    pub(super) async fn next<T: DeserializeOwned>(&mut self) -> anyhow::Result<Option<T>> {
        loop {
            if let Some(record) = self.decoder.next_record()? {
                return Ok(Some(serde_json::from_slice(&record)?));
            }
            match tokio::time::timeout(SILENCE_MAX, self.body.try_next())
                .await
                .context("the master is silent")??
            {
                Some(bytes) => self.decoder.feed(&bytes),
                None => return Ok(None),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// Starts a master that responds to probes. It counts each exec request, sends `failure` and closes the connection.
    async fn failing_master(n_posts: Arc<AtomicUsize>, failure: &'static [u8]) -> String {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((mut connection, _)) = listener.accept().await {
                let n_posts = Arc::clone(&n_posts);
                tokio::spawn(async move {
                    let mut request = [0; 4096];
                    let n_bytes = connection.read(&mut request).await?;
                    if request[..n_bytes].starts_with(b"POST /exec") {
                        n_posts.fetch_add(1, Ordering::SeqCst);
                        return connection.write_all(failure).await;
                    }
                    let response =
                        b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 2\r\n\r\n{}";
                    connection.write_all(response).await
                });
            }
        });
        address
    }

    /// Sends an exec request to a cluster of two failing masters. Returns the error, and how often the request arrived.
    async fn failed_exec(failure: &'static [u8]) -> (String, usize) {
        let n_posts = Arc::new(AtomicUsize::new(0));
        let masters = vec![
            failing_master(Arc::clone(&n_posts), failure).await,
            failing_master(Arc::clone(&n_posts), failure).await,
        ];
        let client = OperatorClient::new(masters, Default::default());
        let opened = RecordStream::open(&client, RequestKind::Write, "/exec", &Value::Null).await;
        let error = opened.err().unwrap().to_string();
        (error, n_posts.load(Ordering::SeqCst))
    }

    #[tokio::test]
    async fn a_write_whose_connection_is_lost_is_not_sent_again() {
        assert_eq!(failed_exec(b"").await, (UNKNOWN_OUTCOME.to_owned(), 1));
    }

    #[tokio::test]
    async fn a_write_that_may_have_reached_the_agent_is_not_sent_again() {
        let response = b"HTTP/1.1 502 Bad Gateway\r\ncontent-length: 7\r\n\r\ntimeout";
        let error = "timeout (502 Bad Gateway)".to_owned();
        assert_eq!(failed_exec(response).await, (error, 1));
    }
}
