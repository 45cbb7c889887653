//! A client's view of its cluster, by which it stops waiting for a frozen or unplugged master.
//!
//! Such a master keeps its connections, so only other masters can end the wait for it. `probe` finds a master that
//! responds, `silent_master` detects one that does not, and `term_watch` finds a newer leader. Their results are only
//! hints where to send a request; the master there decides.
//!
//! Shared with the operator client, and no stable part of the SDK.

mod probe;
mod silent_master;
mod term_watch;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use regency_api::routes::STATUS;
use regency_api::status::Status;
use regency_http::{Answer, Http, RequestError};

pub use self::probe::HEDGE_DELAY;
pub use self::term_watch::WATCH_DELAY;

/// Limit of the addresses that are taken from the responses of masters.
const MEMBERS_MAX: usize = 16;

/// A leader. The default stands for none: its term is zero, so any reported leader replaces it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Leader {
    /// Its `host:port`.
    pub address: String,
    /// The term it leads in, or an earlier one; zero when unknown, as at a Mesos master.
    pub term: u64,
    /// Its id if known, by which it is recognized at another address.
    pub node: Option<u64>,
}

impl Leader {
    /// The leader according to the master at `address`. `None` if it knows none, or names itself but does not
    /// serve.
    pub(crate) fn from_status(address: &str, status: &Status) -> Option<Self> {
        let (address, node) = match &status.leader {
            _ if status.leads() => (address, status.node_id),
            Some(leader) if leader.id != status.node_id => (leader.http.as_str(), leader.id),
            _ => return None,
        };
        Some(Self {
            address: address.to_owned(),
            term: status.term,
            node: Some(node),
        })
    }
}

/// The result of one request for a status.
#[derive(Debug)]
pub struct Probe {
    /// Where it was sent.
    pub address: String,
    /// The response.
    pub result: Result<Answer, RequestError>,
    /// Its content, if it is a status.
    pub status: Option<Status>,
}

/// The masters that a client was given, and what it has learnt from them. Clones share that.
#[derive(Debug, Clone)]
pub struct ClusterView {
    http: Http,
    configured: Arc<[String]>,
    observations: Arc<Mutex<Observations>>,
}

#[derive(Debug, Default)]
struct Observations {
    cluster_id: Option<String>,
    /// The addresses that the members advertise.
    members: Vec<String>,
    /// The configured addresses at which this cluster has responded.
    verified: BTreeSet<String>,
    /// The known leader with the highest term.
    leader: Leader,
    /// The minimum election timeout in force.
    election_timeout: Duration,
}

impl ClusterView {
    /// A view of the cluster at these addresses, each `host:port`.
    #[must_use]
    pub fn new(addresses: &[String], http: Http) -> Self {
        Self {
            http,
            configured: addresses.into(),
            observations: Arc::default(),
        }
    }

    /// The configured addresses, then those of the other members.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        let mut addresses = self.configured.to_vec();
        addresses.extend_from_slice(&self.observations().members);
        let mut seen = BTreeSet::new();
        addresses.retain(|address| seen.insert(address.clone()));
        addresses
    }

    /// The newest leader that a master has named.
    #[must_use]
    pub fn leader(&self) -> Leader {
        self.observations().leader.clone()
    }

    /// The minimum election timeout that the masters report; zero if unknown. It is longer if they are far apart.
    #[must_use]
    pub fn election_timeout(&self) -> Duration {
        self.observations().election_timeout
    }

    /// Whether `address` is the only configured one, and the cluster has several members, none of which advertises it.
    #[must_use]
    pub fn may_be_load_balancer(&self, address: &str) -> bool {
        let members = &self.observations().members;
        let [only] = &*self.configured else {
            return false;
        };
        only == address && members.len() > 1 && !members.contains(only)
    }

    pub(crate) async fn probe(self, address: String, path: String, timeout: Duration) -> Probe {
        let result = self.http.get(&address, &path, timeout).await;
        let success = result
            .as_ref()
            .ok()
            .filter(|response| response.status.is_success());
        let status = success.and_then(|response| serde_json::from_slice(&response.body).ok());
        Probe {
            address,
            result,
            status,
        }
    }

    async fn probe_status(&self, address: &str, timeout: Duration) -> Probe {
        self.clone()
            .probe(address.to_owned(), STATUS.to_owned(), timeout)
            .await
    }

    /// Whether a master of the cluster has ever responded.
    #[must_use]
    pub fn knows_cluster_id(&self) -> bool {
        self.observations().cluster_id.is_some()
    }

    /// Whether the response is of another cluster, whose terms and leaders mean nothing here.
    pub(crate) fn is_from_other_cluster(&self, probe: &Probe) -> bool {
        let reported = probe
            .status
            .as_ref()
            .and_then(|status| status.cluster_id.as_ref());
        let observations = self.observations();
        match (&observations.cluster_id, reported) {
            (Some(own), Some(other)) => own != other,
            _ => false,
        }
    }

    /// Learns from a status and returns it, unless it is of another cluster.
    pub(crate) fn learn_from<'a>(&self, probe: &'a Probe) -> Option<&'a Status> {
        let status = probe.status.as_ref()?;
        if self.is_from_other_cluster(probe) {
            return None;
        }
        let mut observations = self.observations();
        if status.cluster_id.is_some() {
            observations.cluster_id.clone_from(&status.cluster_id);
            if self.configured.contains(&probe.address) {
                observations.verified.insert(probe.address.clone());
            }
        }
        let is_up_to_date = status.term >= observations.leader.term;
        if is_up_to_date {
            let members = status.members.iter().take(MEMBERS_MAX);
            observations.members = members.map(|member| member.http.clone()).collect();
            observations.election_timeout =
                Duration::from_millis(status.timing.election_timeout_min_ms);
            if let Some(leader) = Leader::from_status(&probe.address, status) {
                observations.leader = leader;
            }
        }
        Some(status)
    }

    fn observations(&self) -> MutexGuard<'_, Observations> {
        self.observations
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}
