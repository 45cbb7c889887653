//! The notice of a follower that hears the leader, but cannot forward requests to it.
//!
//! A request without an answer only raises the suspicion, since most of them meet a leader that has just failed. Probes
//! then decide, until one succeeds.

use std::time::Duration;

use tokio::sync::watch;

use crate::context::{CurrentLeader, MasterContext};

const FORWARDING_NOTICE: &str = "forwarding-fails";
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Makes a probe fill packets, as a write does. It fits the smallest `--http-header-bytes-max`.
const PADDING_BYTES: usize = 7000;

/// Keeps the notice up to date for as long as the process runs.
pub(super) async fn monitor(
    cx: MasterContext,
    notice: watch::Sender<Option<(&'static str, String)>>,
) {
    loop {
        cx.unanswered_forward.notified().await;
        loop {
            tokio::time::sleep(PROBE_INTERVAL).await;
            let leader = match cx.leader() {
                CurrentLeader::Here(_) => break,
                CurrentLeader::There(leader) => leader,
                CurrentLeader::Nowhere => continue,
            };
            let http = cx.http.with_own_connections();
            let padding = "0".repeat(PADDING_BYTES);
            let headers = [("regency-padding", padding.as_str())];
            let probe = http.get_with(&leader.http, "/health", &headers, PROBE_TIMEOUT);
            let Err(error) = probe.await else {
                break;
            };
            if matches!(cx.leader(), CurrentLeader::There(current) if current.node == leader.node) {
                let error = anyhow::Error::from(error);
                let text = format!("it cannot forward requests to the leader: {error:#}");
                notice.send_replace(Some((FORWARDING_NOTICE, text)));
            }
        }
        notice.send_replace(None);
    }
}
