//! A client for the event stream of the v1 operator API. It reads raw HTTP, to check that each RecordIO record is
//! exactly one chunk.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use regency_client::Http;
use regency_runtime::net::TcpStream;
use regency_tls::{Expected, Stream};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

/// Timeout for the response headers and the first two records.
const HEAD_TIMEOUT: Duration = Duration::from_secs(5);

/// An open event stream from one master.
#[derive(Debug)]
pub struct EventStream {
    body: BufReader<Stream>,
    /// `get_state` of SUBSCRIBED; none if the stream was resumed.
    pub state: Option<Value>,
    /// The `regency_position` of the last record. A new stream can resume after it.
    pub position: String,
}

impl EventStream {
    /// Subscribes after a position, `0` for the first time.
    ///
    /// # Errors
    /// When the master does not respond, or its response is invalid.
    pub async fn open(http: &Http, master: &str, after: &str) -> Result<Self> {
        let opened = tokio::time::timeout(
            HEAD_TIMEOUT,
            Self::open_without_timeout(http, master, after),
        );
        opened.await.context("timeout")?
    }

    async fn open_without_timeout(http: &Http, master: &str, after: &str) -> Result<Self> {
        let connector = http.tls().connector(Expected::Master);
        let mut stream = connector
            .connect(master, || TcpStream::connect(master))
            .await?;
        stream
            .write_all(subscribe_request(http, master, after).as_bytes())
            .await?;
        stream.flush().await?;
        let mut body = BufReader::new(stream);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            ensure!(body.read_line(&mut head).await? > 0, "no response");
        }
        ensure!(head.starts_with("HTTP/1.1 200 "), "{head}");
        let mut stream = Self {
            body,
            state: None,
            position: after.to_owned(),
        };
        let mut first = stream.read_record().await?;
        ensure!(first["type"] == "SUBSCRIBED", "{first}");
        let state = first["subscribed"]["get_state"].take();
        stream.state = state.is_object().then_some(state);
        let second = stream.read_record().await?;
        ensure!(second["type"] == "HEARTBEAT", "{second}");
        Ok(stream)
    }

    /// The next event that is no heartbeat; [`Self::position`] is then the position after it.
    ///
    /// # Errors
    /// When the stream ends or is invalid.
    pub async fn next(&mut self) -> Result<Value> {
        loop {
            let event = self.read_record().await?;
            if event["type"] != "HEARTBEAT" {
                return Ok(event);
            }
        }
    }

    /// Reads one chunk, which must hold exactly one record.
    async fn read_record(&mut self) -> Result<Value> {
        let mut line = String::new();
        self.body.read_line(&mut line).await?;
        let bytes = usize::from_str_radix(line.trim_end(), 16)
            .ok()
            .filter(|bytes| *bytes > 0)
            .context("stream closed")?;
        let mut chunk = vec![0; bytes + b"\r\n".len()];
        self.body.read_exact(&mut chunk).await?;
        chunk.truncate(bytes);
        let chunk = String::from_utf8(chunk)?;
        let (length, json) = chunk.split_once('\n').context("a length and a record")?;
        ensure!(length.parse() == Ok(json.len()), "one record in one chunk");
        let mut event: Value = serde_json::from_str(json)?;
        let position = event["regency_position"].take();
        self.position = position.as_str().context("a position")?.to_owned();
        if let Some(members) = event.as_object_mut() {
            members.remove("regency_position");
        }
        Ok(event)
    }
}

/// The raw HTTP request for a stream that resumes after a position.
#[must_use]
pub fn subscribe_request(http: &Http, master: &str, after: &str) -> String {
    let call = r#"{"type":"SUBSCRIBE"}"#;
    let authorization = http
        .credentials()
        .map(|it| format!("Authorization: {}\r\n", it.expose()))
        .unwrap_or_default();
    format!(
        "POST /api/v1 HTTP/1.1\r\nHost: {master}\r\nContent-Type: application/json\r\n\
         Accept: application/json\r\nAccept-Encoding: gzip\r\nX-Regency-After: {after}\r\n\
         {authorization}Content-Length: {}\r\n\r\n{call}",
        call.len()
    )
}
