//! The problem of a peer cluster that does not answer.

use std::time::Duration;

use regency_api::problems::{Problem, ProblemArea};

use super::{problem, short_duration};

/// Longer than a failover of the peer cluster.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// A peer whose polls fail.
pub(super) struct SilentPeer {
    pub(super) name: String,
    pub(super) silent_for: Duration,
    pub(super) error: String,
}

pub(super) fn problems(peers: &[SilentPeer]) -> impl Iterator<Item = Problem> {
    peers
        .iter()
        .filter(|peer| peer.silent_for >= SILENCE_MAX)
        .map(|peer| {
            let message = format!(
                "peer cluster {} has been unreachable for {}: {}",
                peer.name,
                short_duration(peer.silent_for),
                peer.error
            );
            problem(
                ProblemArea::Masters,
                "peer-cluster-unreachable",
                &peer.name,
                message,
            )
        })
}
