//! Proposal of `BeginTerm`, the first entry of a term. An elected master serves only after it has applied that entry.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver as _;
use regency_state::{BeginTerm, ChangeCluster, Command, Proposal, RaiseFeatureLevel, Refusal};
use regency_types::{ClusterId, Term};
use tokio::sync::watch;

use super::new_cluster::initial_feature_level;
use super::proposal::{WriteError, classify_write_result, write};
use super::session::TermStart;
use super::term::TermTask;
use crate::data_dir::identity::Identity;
use crate::state::AppliedState;

/// A log below this index counts as that of a new cluster: it may hold nothing but memberships and elections.
const FIRST_ENTRIES_MAX: u64 = 8;
/// Delay before `BeginTerm` is proposed again when no majority has acknowledged the leader yet (no lease).
const LEASE_RETRY: Duration = Duration::from_millis(2);

/// Delay before `BeginTerm` is proposed again after any other write error.
const WRITE_RETRY: Duration = Duration::from_millis(20);

/// The reason that an elected master cannot begin its term.
#[derive(Debug, thiserror::Error)]
pub(super) enum BeginTermError {
    #[error("it was elected, but its data directory belongs to no cluster")]
    NoCluster,
    #[error(
        "it was elected for term {term}, but the state refuses it as leader: {refusal}; its data \
         directory belongs to cluster {cluster}"
    )]
    Refused {
        term: u64,
        refusal: Refusal,
        cluster: ClusterId,
    },
}

impl TermTask {
    /// Proposes `BeginTerm` until it is applied or the term is over. Two commands may have to precede it:
    /// `RaiseFeatureLevel` in a new cluster, and `ChangeCluster` if the state was restored from another cluster.
    ///
    /// # Errors
    /// When the state machine refuses it. That recurs whenever this master is elected, and no client is served while it
    /// leads.
    pub(super) fn propose_begin_term(
        &self,
        term: u64,
    ) -> impl Future<Output = Result<TermStart, BeginTermError>> + Send + 'static {
        let raft = self.raft.clone();
        let states = self.states.clone();
        let clock = Arc::clone(&self.clock);
        let master = self.master.clone();
        let identity = Arc::clone(&self.identity);
        let peer_statuses = Arc::clone(&self.peer_statuses);
        async move {
            // openraft elects no leader without a membership, and there is no membership without a cluster.
            let cluster = identity.cluster().ok_or(BeginTermError::NoCluster)?;
            // A new cluster reaches its full feature level before any client is served.
            let last_index = raft.metrics().borrow_watched().last_log_index;
            let is_new = match states.borrow().state.cluster() {
                // A state that was restored from another cluster also begins a new one.
                Some(state_cluster) => state_cluster != cluster,
                // The state also has no cluster while a longer log is not applied yet.
                None => last_index.is_none_or(|last_index| last_index < FIRST_ENTRIES_MAX),
            };
            let mut initial_level = if is_new {
                initial_feature_level(&raft, &peer_statuses).await
            } else {
                None
            };
            // This is set when `BeginTerm` is refused because the state still belongs to the cluster that it was
            // restored from. The next proposal is then `ChangeCluster`.
            let mut parent_cluster = None;
            let mut data_metrics = raft.data_metrics();
            loop {
                let current_level = states.borrow().state.feature_level();
                let raise_to = initial_level.filter(|level| *level > current_level);
                let pending_cluster_change = parent_cluster.take();
                let proposal = Proposal {
                    // Cluster time has not advanced since the last entry: no leader was serving.
                    proposed_at: states.borrow().state.now(),
                    wall: clock.wall(),
                    command: if let Some(level) = raise_to {
                        Command::RaiseFeatureLevel(RaiseFeatureLevel { level })
                    } else if let Some((from, index)) = pending_cluster_change {
                        Command::ChangeCluster(ChangeCluster {
                            from,
                            to: cluster,
                            index,
                        })
                    } else {
                        Command::BeginTerm(BeginTerm {
                            cluster,
                            term: Term(term),
                            master: master.clone(),
                        })
                    },
                };
                let is_cluster_change = matches!(proposal.command, Command::ChangeCluster(_));
                let bytes = Bytes::from(regency_stored::encode_proposal(&proposal));
                let result = match write(&raft, bytes, Term(term)).await {
                    Ok(written) => classify_write_result(written.await),
                    Err(error) => Err(error),
                };
                // The outer result says whether the entry was applied, the inner one whether the state accepted it.
                match result {
                    // After either of the two preliminary commands, the next round proposes `BeginTerm`.
                    Ok(Ok(_)) if raise_to.is_some() => {}
                    Ok(Ok(_)) if is_cluster_change => {
                        tracing::warn!(
                            cluster_id = %cluster,
                            "state continues under a new cluster id"
                        );
                    }
                    Ok(Ok(_)) => {
                        return Ok(TermStart {
                            term,
                            at: states.borrow().state.now(),
                            at_ms: clock.monotonic_ms(),
                        });
                    }
                    Ok(Err(Refusal::WrongCluster))
                        if !is_cluster_change
                            && parent_cluster_of_state(&states, &identity).is_some() =>
                    {
                        parent_cluster = parent_cluster_of_state(&states, &identity);
                        // A recovered log without a snapshot shows only now that the cluster is new.
                        if initial_level.is_none() {
                            initial_level = initial_feature_level(&raft, &peer_statuses).await;
                        }
                    }
                    Ok(Err(refusal)) => {
                        return Err(BeginTermError::Refused {
                            term,
                            refusal,
                            cluster,
                        });
                    }
                    Err(WriteError::NoLease) => {
                        // Wait until a majority responds, which shows in these metrics.
                        let metrics_change =
                            tokio::time::timeout(LEASE_RETRY, data_metrics.changed());
                        let _ = metrics_change.await;
                    }
                    // The term is probably over. If so, the term task drops this future.
                    Err(
                        WriteError::NotLeader | WriteError::Unknown | WriteError::Stopped { .. },
                    ) => tokio::time::sleep(WRITE_RETRY).await,
                }
            }
        }
    }
}

/// Returns the parent cluster of this directory and the applied index, if the state still belongs to that cluster.
fn parent_cluster_of_state(
    states: &watch::Receiver<Arc<AppliedState>>,
    identity: &Identity,
) -> Option<(ClusterId, u64)> {
    let applied = states.borrow();
    let cluster = applied.state.cluster()?;
    identity
        .descends_from(cluster)
        .then_some((cluster, applied.index))
}
