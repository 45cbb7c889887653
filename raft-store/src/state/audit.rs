//! The state audit, which checks that all masters have the same state.
//!
//! At fixed log indexes each master computes a digest of its state on a background thread. The leader collects the
//! digests and writes them into the log, so that every master judges by the same reports. A master whose digest differs
//! from the majority's has a wrong state, and halts before it serves more of it. If no digest has a majority, the
//! correct state is unknown and writes are rejected: see [`StateDivergence`].
//!
//! A divergence stops writes only once it is too late for missing reports to make a majority.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use regency_state::State;
use regency_stored::DIGEST_VERSION;
use regency_types::NodeId;

use super::digests::Digests;
use super::divergence::{self, ReportedDigests, StateDivergence};
use crate::metrics;
use crate::types::Membership;

/// The latest comparison of this master's state with that of the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AuditedState {
    /// Log index of the last entry in the state that was compared.
    pub index: u64,
    /// Digest of this master's state there.
    pub digest: u128,
    /// Voters that reported the same, this master included when its report is in.
    pub n_agree: usize,
}

/// The result of comparing a digest with the reports for the same entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AuditVerdict {
    /// A majority, of this many voters, reported the same digest.
    Agrees(usize),
    /// A majority reported this other one.
    Outvoted(u128),
    /// No majority reported the same so far.
    Undecided,
}

fn judge(own: u128, reported_digests: &[(NodeId, u128)], voters: &BTreeSet<u64>) -> AuditVerdict {
    let mut counts: BTreeMap<u128, usize> = BTreeMap::new();
    for (_, digest) in reported_digests
        .iter()
        .filter(|(node, _)| voters.contains(&node.0))
    {
        *counts.entry(*digest).or_default() += 1;
    }
    let majority = counts.iter().find(|(_, n)| **n * 2 > voters.len());
    match majority {
        Some((digest, n)) if *digest == own => AuditVerdict::Agrees(*n),
        Some((digest, _)) => AuditVerdict::Outvoted(*digest),
        None => AuditVerdict::Undecided,
    }
}

/// This master's state is not that of the majority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the state of this master at entry {index} is not that of the majority (digest {own:032x} \
     against {theirs:032x}); nothing it says can be trusted: remove it from the cluster, move its \
     data directory aside for examination, and add it as a new master under a node id never used \
     before"
)]
pub(crate) struct Outvoted {
    index: u64,
    own: u128,
    theirs: u128,
}

/// Compares this master's state digests with those that the members report.
#[derive(Debug)]
pub(crate) struct StateAudit {
    digests: Arc<Digests>,
    last_agreement: Mutex<Option<AuditedState>>,
    divergence: Mutex<Option<StateDivergence>>,
    /// Whether the divergence leaves no majority possible; readable without the lock.
    stops_writes: AtomicBool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(|e| e.into_inner())
}

impl StateAudit {
    /// Digests the state after entries whose index is a multiple of `every_entries`.
    pub(crate) fn new(every_entries: u64) -> Arc<Self> {
        Arc::new(Self {
            digests: Digests::new(every_entries),
            last_agreement: Mutex::default(),
            divergence: Mutex::default(),
            stops_writes: AtomicBool::new(false),
        })
    }

    /// Returns the number of entries between two state digests.
    pub(crate) fn every_entries(&self) -> u64 {
        self.digests.every_entries()
    }

    /// Call this with the state after each entry; see [`Digests::on_applied`].
    pub(crate) fn on_applied(&self, index: u64, state: &State) {
        self.digests.on_applied(index, state);
    }

    /// This master's digest after an entry, while it is remembered.
    pub(crate) fn digest(&self, index: u64) -> Option<u128> {
        self.digests.get(index)
    }

    /// Waits for digests after an entry above `after`; see [`Digests::wait_for_digest_after`].
    pub(crate) async fn wait_for_digest_after(&self, after: Option<u64>) -> u64 {
        self.digests.wait_for_digest_after(after).await
    }

    pub(crate) fn last_agreement(&self) -> Option<AuditedState> {
        *lock(&self.last_agreement)
    }

    /// The unresolved divergence, if any.
    pub(crate) fn divergence(&self) -> Option<StateDivergence> {
        lock(&self.divergence).clone()
    }

    /// Returns the unresolved divergence if it blocks writes; fast when there is none.
    pub(crate) fn write_blocking_divergence(&self) -> Option<StateDivergence> {
        if !self.stops_writes.load(Ordering::Relaxed) {
            return None;
        }
        self.divergence()
            .filter(|divergence| divergence.is_majority_impossible)
    }

    /// Recomputes the divergence from the reports in `state`. Call it whenever the reports or the members change.
    pub(crate) fn update_divergence(&self, state: &State, membership: &Membership) {
        self.update_divergence_from(&reports(state), &membership.voter_ids().collect());
    }

    fn update_divergence_from(&self, reported_digests: &ReportedDigests, voters: &BTreeSet<u64>) {
        let current = divergence::find_unresolved(reported_digests, voters);
        let is_majority_impossible = current
            .as_ref()
            .is_some_and(|divergence| divergence.is_majority_impossible);
        self.stops_writes
            .store(is_majority_impossible, Ordering::Relaxed);
        metrics::states_differ(current.is_some());
        let mut previous = lock(&self.divergence);
        if *previous == current {
            return;
        }
        match &current {
            Some(divergence) if is_majority_impossible => tracing::error!(
                "{divergence}; rejecting writes until the diverged masters are replaced"
            ),
            Some(divergence) => tracing::error!("{divergence} so far"),
            None => tracing::info!("state digests of masters agree again"),
        }
        *previous = current;
    }

    /// Compares this master's digests with all reports in the state.
    pub(crate) fn check(&self, state: &State, membership: &Membership) -> Result<(), Outvoted> {
        let reported_digests = reports(state);
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        self.update_divergence_from(&reported_digests, &voters);
        for (index, digests) in reported_digests {
            let Some(own) = self.digest(index) else {
                continue;
            };
            match judge(own, &digests, &voters) {
                AuditVerdict::Agrees(n_agree) => {
                    *lock(&self.last_agreement) = Some(AuditedState {
                        index,
                        digest: own,
                        n_agree,
                    });
                    metrics::state_agreed(index);
                }
                AuditVerdict::Outvoted(theirs) => return Err(Outvoted { index, own, theirs }),
                AuditVerdict::Undecided => {}
            }
        }
        Ok(())
    }
}

/// Returns the digests that masters reported. Digests computed another way are not comparable.
fn reports(state: &State) -> ReportedDigests {
    let mut reported_digests = ReportedDigests::new();
    for report in state
        .state_hashes()
        .filter(|hash| hash.schema == DIGEST_VERSION)
    {
        let at_index = reported_digests.entry(report.index).or_default();
        at_index.push((report.node, report.digest));
    }
    reported_digests
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(own: u128, reported_digests: &[(u64, u128)]) -> AuditVerdict {
        let reported_digests: Vec<_> = reported_digests
            .iter()
            .map(|(n, d)| (NodeId(*n), *d))
            .collect();
        judge(own, &reported_digests, &BTreeSet::from([1, 2, 3]))
    }

    #[test]
    fn only_a_majority_of_voters_decides() {
        assert_eq!(verdict(7, &[]), AuditVerdict::Undecided);
        assert_eq!(verdict(7, &[(1, 7)]), AuditVerdict::Undecided);
        assert_eq!(verdict(7, &[(1, 7), (3, 7)]), AuditVerdict::Agrees(2));
        assert_eq!(verdict(7, &[(1, 8)]), AuditVerdict::Undecided);
        assert_eq!(verdict(7, &[(1, 8), (2, 7)]), AuditVerdict::Undecided);
        assert_eq!(
            verdict(7, &[(1, 8), (2, 9), (3, 7)]),
            AuditVerdict::Undecided
        );
        assert_eq!(verdict(7, &[(1, 8), (3, 8)]), AuditVerdict::Outvoted(8));
        assert_eq!(
            verdict(7, &[(1, 8), (2, 7), (3, 8)]),
            AuditVerdict::Outvoted(8)
        );
        // Reports from non-voters are ignored.
        assert_eq!(
            verdict(7, &[(4, 8), (5, 8), (1, 7)]),
            AuditVerdict::Undecided
        );
        assert_eq!(
            verdict(7, &[(4, 8), (5, 8), (1, 8)]),
            AuditVerdict::Undecided
        );
    }
}
