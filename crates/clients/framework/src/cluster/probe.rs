//! The search for a master that responds, by *probes*: requests for the status of a master.
//!
//! A client searches in two phases, and stops as soon as it has a status of its own cluster:
//!
//! 1. It probes only the first address, until that probe ends or `HEDGE_DELAY` has passed.
//! 2. It probes all addresses, until all probes have ended. Once it has a response that it could use, such as a
//!    refusal, it waits at most another `HEDGE_DELAY` for a better one.
//!
//! An address may lead to another cluster or to no master at all, so the results are ranked and the best one is used.

use std::time::Duration;

use regency_api::routes::STATUS;
use regency_http::{Answer, Denial};
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep_until};

use super::{ClusterView, Observations, Probe};

/// Time without a response after which other masters are asked.
pub const HEDGE_DELAY: Duration = Duration::from_millis(200);

/// The usefulness of a probe's result, from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ProbeRank {
    /// A status of an unrelated cluster.
    OtherCluster,
    /// No connection. Ranked below a timeout, which is the more informative error.
    NotSent,
    NoResponse,
    /// Another cluster where this one was. If nothing else responds, it was restored under a new id.
    RestoredCluster,
    /// A response without a status, such as a refusal.
    NoStatus,
    /// The status of a master that waits to be added. It would answer every read as if the cluster were empty.
    NotJoined,
    /// A status that is not known to be of the same cluster as the first configured address.
    Unverified,
    /// A status of this cluster, or a refusal that is final. It ends the search.
    Verified,
}

/// The open probes of a search, and the best result so far.
struct ProbeSearch<'a> {
    cluster: &'a ClusterView,
    probe_timeout: Duration,
    open_probes: JoinSet<Probe>,
    best: Option<Probe>,
    best_rank: ProbeRank,
}

impl Probe {
    /// Whether a process responded, if only by a failed TLS handshake.
    #[must_use]
    pub fn has_response(&self) -> bool {
        self.result.is_ok() || Denial::of(&self.result).is_some()
    }

    /// Whether a master responded that belongs to a cluster.
    pub(super) fn is_from_member(&self) -> bool {
        let status = self.status.as_ref();
        status.is_some_and(|it| it.cluster_id.is_some() || !it.members.is_empty())
    }
}

/// Whether a master has denied the caller access, for another reason than missing TLS.
fn is_refusal(response: &Answer) -> bool {
    response
        .denial()
        .is_some_and(|denial| denial != Denial::NeedsTls)
}

impl ClusterView {
    /// Requests the status of the first address, and that of all after [`HEDGE_DELAY`] or a failure. Returns the first
    /// status of this cluster, or else the most useful failure; `None` if only other clusters are there.
    ///
    /// A new view takes its cluster from the first configured address, or from a master that has it as a member.
    pub async fn first_response(&self, addresses: &[String], limit: Duration) -> Option<Probe> {
        let mut search = ProbeSearch {
            cluster: self,
            probe_timeout: limit,
            open_probes: JoinSet::new(),
            best: None,
            best_rank: ProbeRank::OtherCluster,
        };
        search.probe_first(addresses.first()?).await;
        if search.best_rank < ProbeRank::Verified {
            search.probe_all(addresses).await;
        }
        let best = search.best?;
        if search.best_rank == ProbeRank::RestoredCluster {
            // The view changes to the new cluster only if every known address of the old one was asked.
            if self
                .addresses()
                .iter()
                .any(|known| !addresses.contains(known))
            {
                return None;
            }
            *self.observations() = Observations::default();
        }
        self.learn_from(&best);
        Some(best)
    }

    /// Whether the view has yet to take its cluster from this address.
    fn defines_cluster(&self, address: &str) -> bool {
        !self.knows_cluster_id() && self.configured.first().map(String::as_str) == Some(address)
    }

    fn rank(&self, probe: &Probe) -> ProbeRank {
        let Some(status) = &probe.status else {
            return match &probe.result {
                // The first address defines the cluster, so its refusal must not lead to another one.
                Ok(response) if is_refusal(response) && self.defines_cluster(&probe.address) => {
                    ProbeRank::Verified
                }
                _ if probe.has_response() => ProbeRank::NoStatus,
                Err(error) if error.was_not_sent() => ProbeRank::NotSent,
                _ => ProbeRank::NoResponse,
            };
        };
        if !probe.is_from_member() {
            return ProbeRank::NotJoined;
        }
        let has_master_at = |address: &String| {
            *address == probe.address || status.members.iter().any(|member| member.http == *address)
        };
        if self.is_from_other_cluster(probe) {
            let known = self.observations();
            let mut known_addresses = known.members.iter().chain(&known.verified);
            return if known_addresses.any(has_master_at) {
                ProbeRank::RestoredCluster
            } else {
                ProbeRank::OtherCluster
            };
        }
        if self.knows_cluster_id() || self.configured.first().is_some_and(has_master_at) {
            ProbeRank::Verified
        } else {
            ProbeRank::Unverified
        }
    }
}

impl ProbeSearch<'_> {
    async fn probe_first(&mut self, address: &str) {
        self.start_probe(address);
        let deadline = Instant::now() + HEDGE_DELAY;
        if let Some(finished) = self.next_finished(Some(deadline)).await {
            self.keep_if_better(finished);
        }
    }

    async fn probe_all(&mut self, addresses: &[String]) {
        // A silent first address is probed again: a load balancer passes that request to another master.
        let has_first_finished = self.open_probes.is_empty();
        let remaining = if has_first_finished {
            &addresses[1..]
        } else {
            addresses
        };
        for address in remaining {
            self.start_probe(address);
        }
        let mut deadline: Option<Instant> = None;
        while self.best_rank < ProbeRank::Verified {
            let has_usable_response = self.best_rank >= ProbeRank::NoStatus;
            if has_usable_response && deadline.is_none() {
                deadline = Some(Instant::now() + HEDGE_DELAY);
            }
            let Some(finished) = self.next_finished(deadline).await else {
                return;
            };
            self.keep_if_better(finished);
        }
    }

    fn start_probe(&mut self, address: &str) {
        let cluster = self.cluster.clone();
        let probe = cluster.probe(address.to_owned(), STATUS.to_owned(), self.probe_timeout);
        self.open_probes.spawn(probe);
    }

    /// Returns `None` at the deadline, or if no probe is open.
    async fn next_finished(
        &mut self,
        deadline: Option<Instant>,
    ) -> Option<Result<Probe, JoinError>> {
        tokio::select! {
            biased;
            finished = self.open_probes.join_next() => finished,
            () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => None,
        }
    }

    fn keep_if_better(&mut self, finished: Result<Probe, JoinError>) {
        match finished {
            Ok(probe) => {
                let rank = self.cluster.rank(&probe);
                if rank > self.best_rank {
                    self.best_rank = rank;
                    self.best = Some(probe);
                }
            }
            Err(error) => tracing::warn!(%error, "cannot probe master"),
        }
    }
}
