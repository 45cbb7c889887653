//! Proposal of `BeginTerm`, the first entry of a term. An elected master serves only after it has applied that entry.
//!
//! Usually the newly elected master proposes just this one command. The first leader of a cluster may need more:
//!
//! - In a new cluster, it first proposes `RaiseFeatureLevel`, to enable the features that all members support.
//! - A state that was restored from another cluster (the *parent*) still has the parent's id, and refuses `BeginTerm`
//!   with `WrongCluster`. The master then proposes `ChangeCluster` to replace the id, and `BeginTerm` once more.
//!   A restored cluster counts as new, so its feature level is raised too.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver as _;
use regency_state::{
    BeginTerm, ChangeCluster, Command, Proposal, RaiseFeatureLevel, Refusal, Verdict,
};
use regency_types::{ClusterId, Term};
use tokio::sync::watch;

use super::new_cluster::initial_feature_level;
use super::proposal::{WriteError, classify_write_result, write};
use super::session::TermStart;
use super::term::TermTask;
use crate::data_dir::identity::Identity;
use crate::state::{AppliedState, Raft};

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
            // The feature level that a new cluster is to reach before any client is served. It is `None` in an
            // existing cluster, and also if a member does not report in time which level it supports.
            let mut target_level = if is_new_cluster(&raft, &states, cluster) {
                initial_feature_level(&raft, &peer_statuses).await
            } else {
                None
            };
            // This is set when the state refuses a command with `WrongCluster`, and taken by the next iteration.
            let mut pending_cluster_change = None;
            let mut data_metrics = raft.data_metrics();
            // Each iteration chooses one command, proposes it, and handles the verdict of the state.
            loop {
                let current_level = states.borrow().state.feature_level();
                let raise_to = target_level.filter(|level| *level > current_level);
                // If both preparatory commands are needed, the feature level is raised first, and the pending cluster
                // change is dropped. That is harmless: the state will refuse `BeginTerm` with `WrongCluster` again,
                // and the change is then set again.
                let command = match (raise_to, pending_cluster_change.take()) {
                    (Some(level), _) => Command::RaiseFeatureLevel(RaiseFeatureLevel { level }),
                    (None, Some(change)) => Command::ChangeCluster(change),
                    (None, None) => Command::BeginTerm(BeginTerm {
                        cluster,
                        term: Term(term),
                        master: master.clone(),
                    }),
                };
                let is_begin_term = matches!(command, Command::BeginTerm(_));
                let is_cluster_change = matches!(command, Command::ChangeCluster(_));
                // The command moves into the proposal, so the two flags above remember its kind for the verdict.
                let proposal = Proposal {
                    // Cluster time has not advanced since the last entry: no leader was serving.
                    proposed_at: states.borrow().state.now(),
                    wall: clock.wall(),
                    command,
                };
                let verdict = match propose(&raft, proposal, Term(term)).await {
                    Ok(verdict) => verdict,
                    Err(WriteError::NoLease) => {
                        // Wait until a majority responds, which shows in these metrics.
                        let _ = tokio::time::timeout(LEASE_RETRY, data_metrics.changed()).await;
                        continue;
                    }
                    // The term is probably over. If so, the term task drops this future.
                    Err(
                        WriteError::NotLeader | WriteError::Unknown | WriteError::Stopped { .. },
                    ) => {
                        tokio::time::sleep(WRITE_RETRY).await;
                        continue;
                    }
                };
                let refused = |refusal| BeginTermError::Refused {
                    term,
                    refusal,
                    cluster,
                };
                match verdict {
                    Ok(_) if is_begin_term => {
                        return Ok(TermStart {
                            term,
                            at: states.borrow().state.now(),
                            at_ms: clock.monotonic_ms(),
                        });
                    }
                    Ok(_) if is_cluster_change => {
                        tracing::warn!(cluster_id = %cluster, "state continues under a new cluster id");
                    }
                    // The feature level was raised.
                    Ok(_) => {}
                    // A restored state still has the id of the cluster that it came from. `ChangeCluster` corrects that.
                    Err(Refusal::WrongCluster) if !is_cluster_change => {
                        let Some(change) = change_from_parent_cluster(&states, &identity, cluster)
                        else {
                            return Err(refused(Refusal::WrongCluster));
                        };
                        pending_cluster_change = Some(change);
                        // The refusal shows that this is a restored cluster, whose feature level must be raised.
                        // The check before the loop misses that after a recovery without a snapshot, because the
                        // state has the parent's id only once the log has been applied.
                        if target_level.is_none() {
                            target_level = initial_feature_level(&raft, &peer_statuses).await;
                        }
                    }
                    Err(refusal) => return Err(refused(refusal)),
                }
            }
        }
    }
}

/// Appends a proposal to the log, and waits until the state accepts or refuses it.
async fn propose(raft: &Raft, proposal: Proposal, term: Term) -> Result<Verdict, WriteError> {
    let bytes = Bytes::from(regency_stored::encode_proposal(&proposal));
    let written = write(raft, bytes, term).await?;
    classify_write_result(written.await)
}

fn is_new_cluster(
    raft: &Raft,
    states: &watch::Receiver<Arc<AppliedState>>,
    cluster: ClusterId,
) -> bool {
    let last_index = raft.metrics().borrow_watched().last_log_index;
    match states.borrow().state.cluster() {
        // A state that was restored from another cluster also begins a new one.
        Some(state_cluster) => state_cluster != cluster,
        // The state also has no cluster while a longer log is not applied yet.
        None => last_index.is_none_or(|last_index| last_index < FIRST_ENTRIES_MAX),
    }
}

/// The command that moves the state to the cluster `to`, if it belongs to one that this directory was restored from.
fn change_from_parent_cluster(
    states: &watch::Receiver<Arc<AppliedState>>,
    identity: &Identity,
    to: ClusterId,
) -> Option<ChangeCluster> {
    let applied = states.borrow();
    let from = applied.state.cluster()?;
    identity.descends_from(from).then_some(ChangeCluster {
        from,
        to,
        index: applied.index,
    })
}
