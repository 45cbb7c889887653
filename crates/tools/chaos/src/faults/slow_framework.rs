//! The framework of the `slow-reader` fault: it sends calls and never reads its event stream.

use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use regency_client::Http;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use super::clients::connect_with_small_buffer;

/// Timeout for the start of its stream, which it must read to learn its id, and for each call.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// Number of unknown tasks that one call reconciles; each is answered with an event.
const TASKS_PER_CALL: usize = 500;
/// Pause between two calls.
const PAUSE: Duration = Duration::from_millis(50);
const PATH: &str = "/api/v1/scheduler";

/// A subscribed framework whose event stream is never read.
#[derive(Debug)]
pub(super) struct SlowFramework {
    address: String,
    /// Open, and not read.
    _stream: TcpStream,
    framework_id: String,
    stream_id: String,
}

impl SlowFramework {
    /// Subscribes at a leader. Its roles are suppressed, so that others get the offers.
    pub(super) async fn subscribe(address: &str) -> anyhow::Result<Self> {
        let role = "chaos-silent";
        let call = json!({"type": "SUBSCRIBE", "subscribe": {
            "framework_info": {
                "user": "root", "name": role, "roles": [role],
                "capabilities": [{"type": "MULTI_ROLE"}],
            },
            "suppressed_roles": [role],
        }});
        let call = call.to_string();
        let mut stream = connect_with_small_buffer(address).await?;
        let head = format!(
            "POST {PATH} HTTP/1.1\r\nHost: {address}\r\nContent-Type: application/json\r\n\
             Accept: application/json\r\nContent-Length: {}\r\n\r\n{call}",
            call.len()
        );
        stream.write_all(head.as_bytes()).await?;
        let mut response = String::new();
        let (stream_id, framework_id) = timeout(ANSWER_WITHIN, async {
            loop {
                let mut buffer = [0; 256];
                let n = stream.read(&mut buffer).await?;
                anyhow::ensure!(n > 0, "subscription refused: {response}");
                response.push_str(&String::from_utf8_lossy(&buffer[..n]));
                if let Some(ids) = parse_ids(&response) {
                    return Ok(ids);
                }
            }
        })
        .await
        .context("no event stream")??;
        Ok(Self {
            address: address.to_owned(),
            _stream: stream,
            framework_id,
            stream_id,
        })
    }

    /// Reconciles unknown tasks until the time is over or the master closes the stream. Returns their number.
    pub(super) async fn reconcile_unknown_tasks(&self, http: &Http, duration: Duration) -> usize {
        let until = Instant::now() + duration;
        let tasks = (0..TASKS_PER_CALL)
            .map(|n| json!({"task_id": {"value": format!("chaos-nothing-{n}")}}));
        let call = json!({
            "type": "RECONCILE",
            "framework_id": {"value": self.framework_id},
            "reconcile": {"tasks": tasks.collect::<Vec<_>>()},
        });
        let call = Bytes::from(call.to_string());
        let headers = [
            ("content-type", "application/json"),
            ("accept", "application/json"),
            ("mesos-stream-id", self.stream_id.as_str()),
        ];
        let mut n_reconciled = 0;
        while Instant::now() < until {
            let request = http.post(&self.address, PATH, &headers, call.clone(), ANSWER_WITHIN);
            match request.await {
                Ok(answer) if answer.status.is_success() => n_reconciled += TASKS_PER_CALL,
                _ => break,
            }
            tokio::time::sleep(PAUSE).await;
        }
        n_reconciled
    }
}

/// The id of the stream, which is a header, and that of the framework, which is in the first event.
fn parse_ids(response: &str) -> Option<(String, String)> {
    let lines = response.split_inclusive("\r\n");
    let mut headers = lines.filter_map(|line| line.strip_suffix("\r\n")?.split_once(": "));
    let (_, stream) = headers.find(|(name, _)| name.eq_ignore_ascii_case("mesos-stream-id"))?;
    let (_, rest) = response.split_once("\"framework_id\"")?;
    let (_, rest) = rest.split_once("\"value\"")?;
    let mut quoted = rest.splitn(3, '"').skip(1);
    let framework = quoted.next()?;
    // Without the closing quote, it may be incomplete.
    quoted.next()?;
    Some((stream.to_owned(), framework.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_parsed_only_when_they_are_complete() {
        let response = "HTTP/1.1 200 OK\r\nMesos-Stream-Id: s-1\r\n\r\n5f\r\n90\n{\"subscribed\":{\
                    \"framework_id\":{\"value\":\"F-1\"}}}\r\n";
        let whole = Some(("s-1".to_owned(), "F-1".to_owned()));
        let end = response.find("F-1").expect("there") + 4;
        for at in 0..=response.len() {
            assert_eq!(
                parse_ids(&response[..at]),
                whole.clone().filter(|_| at >= end),
                "{at}"
            );
        }
    }
}
