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
use super::proposal::{WriteError, outcome, write};
use super::session::TermStart;
use super::term::TermTask;
use crate::data_dir::identity::Identity;
use crate::state::AppliedState;

/// A log with fewer entries may hold nothing but memberships and elections.
const FIRST_ENTRIES_MAX: u64 = 8;
/// Delay before `BeginTerm` is proposed again when the leader has no lease yet.
const LEASE_RETRY: Duration = Duration::from_millis(2);

impl TermTask {
    /// Proposes `BeginTerm` until it is applied or the term is over.
    ///
    /// # Errors
    /// When the state machine refuses it. That recurs whenever this master is elected, and no client is served while it
    /// leads.
    pub(super) fn begin(
        &self,
        term: u64,
    ) -> impl Future<Output = Result<TermStart, String>> + Send + 'static {
        let raft = self.raft.clone();
        let states = self.states.clone();
        let clock = Arc::clone(&self.clock);
        let master = self.master.clone();
        let identity = Arc::clone(&self.identity);
        let conditions = Arc::clone(&self.conditions);
        async move {
            // openraft elects no leader without a membership, and there is no membership without a cluster.
            let cluster = identity
                .cluster()
                .ok_or("it was elected, but its data directory belongs to no cluster")?;
            // A new cluster reaches its full feature level before any client is served.
            let last = raft.metrics().borrow_watched().last_log_index;
            let is_new = match states.borrow().state.cluster() {
                Some(served) => served != cluster,
                // Or nothing of a longer log is applied here yet.
                None => last.is_none_or(|last| last < FIRST_ENTRIES_MAX),
            };
            let mut level = match is_new {
                true => initial_feature_level(&raft, &conditions).await,
                false => None,
            };
            let mut former = None;
            let mut data = raft.data_metrics();
            loop {
                let present = states.borrow().state.feature_level();
                let raise = level.filter(|level| *level > present);
                let proposal = Proposal {
                    // Cluster time has not advanced since the last entry: no leader was serving.
                    proposed_at: states.borrow().state.now(),
                    wall: clock.wall(),
                    command: match (raise, former.take()) {
                        (Some(level), _) => Command::RaiseFeatureLevel(RaiseFeatureLevel { level }),
                        (None, None) => Command::BeginTerm(BeginTerm {
                            cluster,
                            term: Term(term),
                            master: master.clone(),
                        }),
                        (None, Some((from, index))) => Command::ChangeCluster(ChangeCluster {
                            from,
                            to: cluster,
                            index,
                        }),
                    },
                };
                let changes = matches!(proposal.command, Command::ChangeCluster(_));
                let bytes = Bytes::from(regency_stored::encode_proposal(&proposal));
                let result = match write(&raft, bytes, Term(term)).await {
                    Ok(written) => outcome(written.await),
                    Err(error) => Err(error),
                };
                match result {
                    Ok(Ok(_)) if raise.is_some() => {}
                    // Now the term can begin.
                    Ok(Ok(_)) if changes => {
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
                        if !changes && former_cluster(&states, &identity).is_some() =>
                    {
                        former = former_cluster(&states, &identity);
                        // A recovered log without a snapshot shows only now that the cluster is new.
                        if level.is_none() {
                            level = initial_feature_level(&raft, &conditions).await;
                        }
                    }
                    Ok(Err(refusal)) => {
                        return Err(format!(
                            "it was elected for term {term}, but the state refuses it as leader: \
                             {refusal}; its data directory belongs to cluster {cluster}"
                        ));
                    }
                    Err(WriteError::NoLease) => {
                        // Wait until a majority responds, which shows in these metrics.
                        let answered = tokio::time::timeout(LEASE_RETRY, data.changed());
                        let _ = answered.await;
                    }
                    // The term is over, or the answer was lost with it: the task sees which.
                    Err(
                        WriteError::NotLeader | WriteError::Unknown | WriteError::Stopped { .. },
                    ) => tokio::time::sleep(Duration::from_millis(20)).await,
                }
            }
        }
    }
}

/// Returns the parent cluster of this directory and the applied index, if the state still belongs to that cluster.
fn former_cluster(
    states: &watch::Receiver<Arc<AppliedState>>,
    identity: &Identity,
) -> Option<(ClusterId, u64)> {
    let applied = states.borrow();
    let cluster = applied.state.cluster()?;
    identity
        .descends_from(cluster)
        .then_some((cluster, applied.index))
}
