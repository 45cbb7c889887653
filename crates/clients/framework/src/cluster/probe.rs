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
use tokio::task::JoinSet;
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
    /// A status that is not known to be of the same cluster as the first configured address.
    Unverified,
    /// A status of this cluster, or a refusal that is final. It ends the search.
    Verified,
}

impl Probe {
    /// Whether a process responded, if only by a failed TLS handshake.
    #[must_use]
    pub fn has_response(&self) -> bool {
        self.result.is_ok() || Denial::of(&self.result).is_some()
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
        let request = |address: &String| {
            self.clone()
                .probe(address.clone(), STATUS.to_owned(), limit)
        };
        let mut probes = JoinSet::new();
        probes.spawn(request(addresses.first()?));
        let mut is_second_phase = false;
        // The time at which the current phase ends. The second phase has no deadline until there is a usable response.
        let mut phase_deadline = Some(Instant::now() + HEDGE_DELAY);
        let mut best = None;
        let mut best_rank = ProbeRank::OtherCluster;
        while best_rank < ProbeRank::Verified {
            // `None` means that the current phase is over, because its deadline has passed or all its probes have
            // ended.
            let finished = tokio::select! {
                biased;
                finished = probes.join_next() => finished,
                () = sleep_until(phase_deadline.unwrap_or_else(Instant::now)), if phase_deadline.is_some() => None,
            };
            match finished {
                Some(Ok(probe)) => {
                    let rank = self.rank(&probe);
                    if rank > best_rank {
                        best_rank = rank;
                        best = Some(probe);
                    }
                }
                Some(Err(error)) => tracing::warn!(%error, "cannot probe master"),
                None if is_second_phase => break,
                None => {
                    // The first phase is over, so the second begins.
                    let has_first_finished = probes.is_empty();
                    // The first address is skipped if its probe has ended. If it is silent, it is asked again: a load
                    // balancer passes that request to another master.
                    let remaining = if has_first_finished {
                        &addresses[1..]
                    } else {
                        addresses
                    };
                    for address in remaining {
                        probes.spawn(request(address));
                    }
                    is_second_phase = true;
                    phase_deadline = None;
                }
            }
            // In the second phase, a usable response leaves the remaining probes only a short time to find a better
            // one.
            if best_rank >= ProbeRank::NoStatus && phase_deadline.is_none() {
                phase_deadline = Some(Instant::now() + HEDGE_DELAY);
            }
        }
        let best = best?;
        if best_rank == ProbeRank::RestoredCluster {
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
