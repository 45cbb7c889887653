//! Leader discovery: concurrent status requests to all masters, of which the first useful response counts.
//!
//! One such set of requests is a *round*. A *watch* is a request that a master holds until there is a newer leader.

use std::time::Duration;

use http::StatusCode;
use regency_api::routes::STATUS;
use regency_runtime::Backoff;
use tokio::task::JoinSet;

use crate::cluster::{ClusterView, Leader, WATCH_DELAY};
use regency_http::client::redirected_to;
use regency_http::{Denial, Http};

/// Timeout for the status of one master.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// Delays between rounds without a leader. Short at first, because an election takes about as long.
const ROUND_DELAY_FIRST: Duration = Duration::from_millis(10);
const ROUND_DELAY_MAX: Duration = Duration::from_millis(500);

/// The configured masters, and a leader that is currently not trusted.
#[derive(Debug, Clone)]
pub(crate) struct LeaderFinder {
    pub(crate) cluster: ClusterView,
    http: Http,
    /// The address of a leader that failed. Other masters keep naming it until they notice, and trying a dead machine
    /// costs a timeout. So it counts as leader again only if it says so itself.
    failed_leader: Option<String>,
    backoff: Backoff,
}

impl LeaderFinder {
    pub(crate) fn new(addresses: &[String], http: Http) -> Self {
        Self {
            cluster: ClusterView::new(addresses, http.clone()),
            http,
            failed_leader: None,
            backoff: Backoff::new(ROUND_DELAY_FIRST, ROUND_DELAY_MAX),
        }
    }

    /// Records that the subscription at this leader ended or failed.
    pub(crate) fn record_failure(&mut self, address: &str) {
        self.failed_leader = Some(address.to_owned());
    }

    /// Records that a leader was found and serves.
    pub(crate) fn record_success(&mut self) {
        self.failed_leader = None;
        self.backoff.reset();
    }

    /// Waits a little before the next attempt.
    pub(crate) async fn pause(&mut self) {
        self.backoff.wait().await;
    }

    /// Repeats until a master names a leader. Fails if the TLS settings match no master, unless
    /// `retries_tls_mismatch` is set.
    pub(crate) async fn find(&mut self, retries_tls_mismatch: bool) -> Result<Leader, TlsMismatch> {
        if !self.cluster.knows_cluster_id() {
            self.identify_cluster().await;
        }
        let cluster = self.cluster.clone();
        // A round that began during an election may be stuck at a frozen master, so also watch for any new leader.
        let delayed_watch = async {
            tokio::time::sleep(WATCH_DELAY).await;
            cluster.newer_leader(&Leader::default()).await
        };
        // If the previous leader has failed, an election is likely, so its successor is watched for without that delay.
        let previous = cluster.leader();
        let has_previous_failed = self.failed_leader.as_ref() == Some(&previous.address);
        tokio::select! {
            biased;
            result = self.query_until_named(retries_tls_mismatch) => result,
            leader = cluster.newer_leader(&previous), if has_previous_failed => Ok(leader),
            leader = delayed_watch => Ok(leader),
        }
    }

    /// Asks the masters for their status, from which `self.cluster` learns which cluster it belongs to.
    async fn identify_cluster(&self) {
        let addresses = self.cluster.addresses();
        self.cluster
            .first_response(&addresses, ANSWER_TIMEOUT)
            .await;
    }

    async fn query_until_named(
        &mut self,
        retries_tls_mismatch: bool,
    ) -> Result<Leader, TlsMismatch> {
        let mut has_warned = false;
        loop {
            let mut mismatches = Vec::new();
            if let Some(leader) = self.query_all(&mut mismatches).await {
                return Ok(leader);
            }
            if !retries_tls_mismatch && mismatches.len() == self.cluster.addresses().len() {
                return Err(mismatches.swap_remove(0));
            }
            if !has_warned && let Some(error) = mismatches.first() {
                tracing::warn!(%error, "cannot connect to master");
                has_warned = true;
            }
            self.pause().await;
        }
    }

    /// One round: returns the first master that leads, or the first one that names another leader than the
    /// failed one.
    async fn query_all(&self, mismatches: &mut Vec<TlsMismatch>) -> Option<Leader> {
        let mut queries = JoinSet::new();
        for address in self.cluster.addresses() {
            queries.spawn(query_leader(
                self.cluster.clone(),
                self.http.clone(),
                address,
            ));
        }
        let mut found_other_cluster = false;
        while let Some(response) = queries.join_next().await {
            match response {
                Ok(Some(LeaderHint::FromLeader(leader))) => return Some(leader),
                Ok(Some(LeaderHint::FromOther(leader)))
                    if self.failed_leader.as_ref() != Some(&leader.address) =>
                {
                    return Some(leader);
                }
                Ok(Some(LeaderHint::TlsMismatch(mismatch))) => mismatches.push(mismatch),
                Ok(Some(LeaderHint::OtherCluster)) => found_other_cluster = true,
                Ok(_) => {}
                Err(error) => tracing::warn!(%error, "cannot ask master for the leader"),
            }
        }
        if found_other_cluster {
            // It may be this cluster, restored from a backup.
            self.identify_cluster().await;
        }
        None
    }
}

/// One master's information about the leader.
enum LeaderHint {
    FromLeader(Leader),
    FromOther(Leader),
    /// No information, because the master is of another cluster.
    OtherCluster,
    /// No information, because the TLS settings of master and client do not match.
    TlsMismatch(TlsMismatch),
}

/// A master whose TLS settings do not match the client's.
#[derive(Debug, thiserror::Error)]
#[error("{address}: {denial}")]
pub(crate) struct TlsMismatch {
    address: String,
    denial: Denial,
}

async fn query_leader(cluster: ClusterView, http: Http, address: String) -> Option<LeaderHint> {
    let probe = cluster
        .clone()
        .probe(address.clone(), STATUS.to_owned(), ANSWER_TIMEOUT)
        .await;
    if cluster.is_from_other_cluster(&probe) {
        return Some(LeaderHint::OtherCluster);
    }
    let leader = if let Some(status) = cluster.learn_from(&probe) {
        Leader::from_status(&address, status)?
    } else {
        let result = probe.result.as_ref().map(|response| response.status);
        let has_no_status_route = matches!(result, Ok(StatusCode::NOT_FOUND));
        match Denial::of(&probe.result) {
            Some(denial @ (Denial::NeedsTls | Denial::Tls(_))) => {
                return Some(LeaderHint::TlsMismatch(TlsMismatch { address, denial }));
            }
            None if !has_no_status_route => {
                tracing::debug!(%address, ?result, "master returned no status");
                return None;
            }
            _ => leader_by_redirect(&http, &address).await?,
        }
    };
    Some(if leader.address == address {
        LeaderHint::FromLeader(leader)
    } else {
        LeaderHint::FromOther(leader)
    })
}

/// A Mesos master has no status route, and a framework may not be allowed to read it. The redirect works in both cases.
async fn leader_by_redirect(http: &Http, address: &str) -> Option<Leader> {
    let response = http
        .get(address, "/master/redirect", ANSWER_TIMEOUT)
        .await
        .ok()?;
    Some(Leader {
        address: redirected_to(&response.headers)?,
        ..Leader::default()
    })
}
