//! Probes of the other masters' `/readyz` for the health report: a restarted master votes before it has caught up and
//! serves clients.

use std::io::ErrorKind;
use std::time::Duration;

use futures::future::join_all;
use regency_http::{Http, RequestError};

use crate::context::MasterContext;

const SILENCE_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Longer than the connect timeout, to distinguish a failed connection from a missing response.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The result of probing one master.
pub(super) enum Readiness {
    Ready,
    /// It is reachable, but does not serve clients, or not yet.
    NotReady(String),
    /// The leader cannot reach its port for clients. Clients may still reach it, for example through a firewall.
    Unknown(String),
}

/// Probes masters concurrently, each given by its id and HTTP address.
pub(super) async fn probe_all(cx: &MasterContext, masters: &[(u64, String)]) -> Vec<Readiness> {
    let mut probes = Vec::new();
    for (id, address) in masters {
        probes.push(async move {
            tokio::select! {
                biased;
                readiness = probe(&cx.http, *id, address) => readiness,
                () = missed_heartbeats(cx, *id) => Readiness::NotReady(format!("node {id} does not answer clients or heartbeats")),
            }
        });
    }
    join_all(probes).await
}

/// Completes when a master has been silent for an election timeout, so that one that just froze delays no report.
async fn missed_heartbeats(cx: &MasterContext, id: u64) {
    loop {
        tokio::time::sleep(SILENCE_CHECK_INTERVAL).await;
        let limit = cx.consensus.timing_in_force().election_max;
        let (members, _) = cx.consensus.health();
        let member = members.members.iter().find(|member| member.node.0 == id);
        if member
            .and_then(|member| member.last_contact)
            .is_none_or(|age| age > limit)
        {
            return;
        }
    }
}

async fn probe(http: &Http, id: u64, address: &str) -> Readiness {
    match http.get(address, "/readyz", PROBE_TIMEOUT).await {
        Ok(answer) if answer.status.is_success() => Readiness::Ready,
        Ok(answer) => Readiness::NotReady(format!("node {id} is not ready: {}", answer.text())),
        Err(error) if is_unreachable(&error) => Readiness::Unknown(format!(
            "the port for clients of node {id} cannot be reached from the leader: {error}; requests to it that \
             only the leader can answer may fail, too"
        )),
        Err(error) => Readiness::NotReady(format!("node {id} does not answer clients: {error}")),
    }
}

/// Whether the host is unreachable, as opposed to refusing the connection.
fn is_unreachable(error: &RequestError) -> bool {
    let RequestError::Connect { source, .. } = error else {
        return false;
    };
    let mut cause: Option<&(dyn std::error::Error + 'static)> = Some(source);
    while let Some(error) = cause {
        if let Some(io) = error.downcast_ref::<std::io::Error>() {
            return io.kind() != ErrorKind::ConnectionRefused;
        }
        cause = error.source();
    }
    true
}
