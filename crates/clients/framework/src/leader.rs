//! Leader discovery: concurrent status requests to all masters, of which the first useful response counts.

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
    /// A leader that failed. Other masters name it until they notice, and a dead machine costs a timeout; so
    /// until then only its own response counts.
    failed: Option<String>,
    backoff: Backoff,
}

impl LeaderFinder {
    pub(crate) fn new(addresses: &[String], http: Http) -> Self {
        Self {
            cluster: ClusterView::new(addresses, http.clone()),
            http,
            failed: None,
            backoff: Backoff::new(ROUND_DELAY_FIRST, ROUND_DELAY_MAX),
        }
    }

    /// Records that the subscription at this leader ended or failed.
    pub(crate) fn leader_failed(&mut self, address: &str) {
        self.failed = Some(address.to_owned());
    }

    /// Records that a leader was found and serves.
    pub(crate) fn leader_works(&mut self) {
        self.failed = None;
        self.backoff.reset();
    }

    /// Waits a little before the next attempt.
    pub(crate) async fn pause(&mut self) {
        self.backoff.wait().await;
    }

    /// Repeats until a master names a leader. Fails if TLS does not match any of them, unless `persist` is set.
    pub(crate) async fn find(&mut self, persist: bool) -> Result<Leader, String> {
        if !self.cluster.is_identified() {
            self.identify_cluster().await;
        }
        let cluster = self.cluster.clone();
        // A round that began during an election waits for the frozen master.
        let elected = async {
            tokio::time::sleep(WATCH_DELAY).await;
            cluster.newer_leader(&Leader::default()).await
        };
        // A successor that is being elected responds to a watch sooner than to the next round.
        let previous = cluster.leader();
        let has_failed = self.failed.as_ref() == Some(&previous.address);
        tokio::select! {
            biased;
            found = self.query_until_named(persist) => found,
            leader = cluster.newer_leader(&previous), if has_failed => Ok(leader),
            leader = elected => Ok(leader),
        }
    }

    async fn identify_cluster(&self) {
        let addresses = self.cluster.addresses();
        self.cluster
            .first_response(&addresses, ANSWER_TIMEOUT)
            .await;
    }

    async fn query_until_named(&mut self, persist: bool) -> Result<Leader, String> {
        let mut warned = false;
        loop {
            let mut mismatches = Vec::new();
            if let Some(leader) = self.query_all(&mut mismatches).await {
                return Ok(leader);
            }
            if !persist && mismatches.len() == self.cluster.addresses().len() {
                return Err(mismatches.swap_remove(0));
            }
            if let Some(error) = mismatches.first().filter(|_| !warned) {
                tracing::warn!(%error, "cannot connect to master");
                warned = true;
            }
            self.pause().await;
        }
    }

    /// One round: returns the first master that leads, or the first one that names another leader than the
    /// failed one.
    async fn query_all(&self, mismatches: &mut Vec<String>) -> Option<Leader> {
        let mut asked = JoinSet::new();
        for address in self.cluster.addresses() {
            asked.spawn(query_leader(
                self.cluster.clone(),
                self.http.clone(),
                address,
            ));
        }
        let mut has_foreign = false;
        while let Some(answer) = asked.join_next().await {
            match answer {
                Ok(Some(LeaderHint::FromLeader(leader))) => return Some(leader),
                Ok(Some(LeaderHint::FromOther(leader)))
                    if self.failed.as_ref() != Some(&leader.address) =>
                {
                    return Some(leader);
                }
                Ok(Some(LeaderHint::TlsMismatch(why))) => mismatches.push(why),
                Ok(Some(LeaderHint::Foreign)) => has_foreign = true,
                Ok(_) => {}
                Err(error) => tracing::warn!(%error, "cannot ask master for the leader"),
            }
        }
        if has_foreign {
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
    Foreign,
    /// No information, because the TLS settings of master and client do not match.
    TlsMismatch(String),
}

async fn query_leader(cluster: ClusterView, http: Http, address: String) -> Option<LeaderHint> {
    let probe = cluster
        .clone()
        .probe(address.clone(), STATUS.to_owned(), ANSWER_TIMEOUT)
        .await;
    if cluster.is_foreign(&probe) {
        return Some(LeaderHint::Foreign);
    }
    let code = probe.result.as_ref().map(|it| it.status);
    let leader = match (cluster.observe(&probe), Denial::of(&probe.result), code) {
        (Some(status), ..) => Leader::from_status(&address, status)?,
        (_, Some(denial @ (Denial::NeedsTls | Denial::Tls(_))), _) => {
            return Some(LeaderHint::TlsMismatch(format!("{address}: {denial}")));
        }
        // A Mesos master has no such page, and a framework may not be allowed to read it. All may be redirected.
        (_, Some(_), _) | (_, _, Ok(StatusCode::NOT_FOUND)) => {
            let answer = http
                .get(&address, "/master/redirect", ANSWER_TIMEOUT)
                .await
                .ok()?;
            Leader {
                address: redirected_to(&answer.headers)?,
                ..Leader::default()
            }
        }
        (_, _, result) => {
            tracing::debug!(%address, ?result, "master returned no status");
            return None;
        }
    };
    Some(match leader.address == address {
        true => LeaderHint::FromLeader(leader),
        false => LeaderHint::FromOther(leader),
    })
}
