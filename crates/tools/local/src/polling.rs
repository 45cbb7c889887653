//! Polling of the masters' statuses.

use std::time::Duration;

use regency_client::{Http, MasterStatus};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// Interval at which masters are polled while waiting for a change.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);
const STATUS_TIMEOUT_MIN: Duration = Duration::from_millis(500);
const STATUS_TIMEOUT_MAX: Duration = Duration::from_secs(4);

/// The timeout of one request. It starts short, so that a frozen master delays little, and grows with the wait, so
/// that the TLS handshakes of a busy machine are not all abandoned.
pub(crate) fn status_timeout(waiting_since: Instant) -> Duration {
    waiting_since
        .elapsed()
        .clamp(STATUS_TIMEOUT_MIN, STATUS_TIMEOUT_MAX)
}

/// Polls all masters concurrently; the results are in the order of the addresses.
pub(crate) async fn poll_statuses(
    http: &Http,
    addresses: &[String],
    waiting_since: Instant,
) -> Vec<Option<MasterStatus>> {
    let timeout = status_timeout(waiting_since);
    let mut requests = JoinSet::new();
    for (index, address) in addresses.iter().cloned().enumerate() {
        let http = http.clone();
        requests.spawn(async move { (index, MasterStatus::get(&http, &address, timeout).await) });
    }
    let mut statuses = vec![None; addresses.len()];
    for (index, status) in requests.join_all().await {
        statuses[index] = status.ok();
    }
    statuses
}

/// Polls until a master leads. Of several, it returns the one with the highest term.
pub(crate) async fn await_leader(http: &Http, addresses: &[String]) -> MasterStatus {
    let started = Instant::now();
    loop {
        let statuses = poll_statuses(http, addresses, started).await;
        let leaders = statuses.into_iter().flatten().filter(MasterStatus::leads);
        if let Some(leader) = leaders.max_by_key(|status| status.term) {
            return leader;
        }
        sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncWriteExt as _, copy, sink};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    async fn respond_slowly(mut stream: TcpStream) -> std::io::Result<u64> {
        let body =
            r#"{"node_id": 7, "term": 1, "role": "leader", "serving": true, "applied_index": 1}"#;
        let length = body.len();
        let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{body}");
        sleep(STATUS_TIMEOUT_MIN * 3 / 2).await;
        stream.write_all(response.as_bytes()).await?;
        copy(&mut stream, &mut sink()).await
    }

    #[tokio::test]
    async fn a_leader_that_always_responds_slowly_is_found() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addresses = [listener.local_addr().unwrap().to_string()];
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(respond_slowly(stream));
            }
        });
        let http = Http::default();
        let search = await_leader(&http, &addresses);
        let leader = tokio::time::timeout(regency_testkit::wait::PATIENCE, search).await;
        assert_eq!(leader.expect("a leader").node_id, 7);
    }
}
