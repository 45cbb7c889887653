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
use regency_runtime::Clock;
use regency_state::{
    BeginTerm, ChangeCluster, Command, MasterInfo, Proposal, RaiseFeatureLevel, Refusal, Verdict,
};
use regency_types::{ClusterId, Term};
use tokio::sync::watch;

use super::new_cluster::initial_feature_level;
use super::peer_status::PeerStatuses;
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
    /// Proposes `BeginTerm` until it is applied or the term is over.
    ///
    /// # Errors
    /// When the state machine refuses it. That recurs whenever this master is elected, and no client is served while it
    /// leads.
    pub(super) fn propose_begin_term(
        &self,
        term: u64,
    ) -> impl Future<Output = Result<TermStart, BeginTermError>> + Send + 'static {
        let proposer = TermProposer {
            term,
            raft: self.raft.clone(),
            states: self.states.clone(),
            clock: Arc::clone(&self.clock),
            master: self.master.clone(),
            identity: Arc::clone(&self.identity),
            peer_statuses: Arc::clone(&self.peer_statuses),
        };
        proposer.run()
    }
}

/// The proposer of the first entries of one term.
struct TermProposer {
    term: u64,
    raft: Raft,
    states: watch::Receiver<Arc<AppliedState>>,
    clock: Arc<dyn Clock>,
    master: MasterInfo,
    identity: Arc<Identity>,
    peer_statuses: Arc<PeerStatuses>,
}

/// The changes that must precede `BeginTerm`.
#[derive(Default)]
struct Prerequisites {
    /// `None` in an existing cluster, and if a member does not report in time which level it supports.
    feature_level: Option<u32>,
    cluster_change: Option<ChangeCluster>,
}

impl TermProposer {
    async fn run(self) -> Result<TermStart, BeginTermError> {
        // openraft elects no leader without a membership, and there is no membership without a cluster.
        let cluster = self.identity.cluster().ok_or(BeginTermError::NoCluster)?;
        let mut prerequisites = Prerequisites::default();
        if self.is_new_cluster(cluster) {
            prerequisites.feature_level =
                initial_feature_level(&self.raft, &self.peer_statuses).await;
        }
        let mut data_metrics = self.raft.data_metrics();
        loop {
            let command = self.next_command(cluster, &mut prerequisites);
            let verdict = match self.propose(command.clone()).await {
                Ok(verdict) => verdict,
                Err(WriteError::NoLease) => {
                    // Wait until a majority responds, which shows in these metrics.
                    let _ = tokio::time::timeout(LEASE_RETRY, data_metrics.changed()).await;
                    continue;
                }
                // The term is probably over. If so, the term task drops this future.
                Err(WriteError::NotLeader | WriteError::Unknown | WriteError::Stopped { .. }) => {
                    tokio::time::sleep(WRITE_RETRY).await;
                    continue;
                }
            };
            match (command, verdict) {
                (Command::BeginTerm(_), Ok(_)) => return Ok(self.term_start()),
                (Command::ChangeCluster(_), Ok(_)) => {
                    tracing::warn!(cluster_id = %cluster, "state continues under a new cluster id");
                }
                // The feature level was raised.
                (_, Ok(_)) => {}
                (
                    Command::BeginTerm(_) | Command::RaiseFeatureLevel(_),
                    Err(Refusal::WrongCluster),
                ) => {
                    self.add_restore_prerequisites(cluster, &mut prerequisites)
                        .await?;
                }
                (_, Err(refusal)) => return Err(self.refusal_error(refusal, cluster)),
            }
        }
    }

    fn is_new_cluster(&self, cluster: ClusterId) -> bool {
        let last_index = self.raft.metrics().borrow_watched().last_log_index;
        match self.states.borrow().state.cluster() {
            // A state that was restored from another cluster also begins a new one.
            Some(state_cluster) => state_cluster != cluster,
            // The state also has no cluster while a longer log is not applied yet.
            None => last_index.is_none_or(|last_index| last_index < FIRST_ENTRIES_MAX),
        }
    }

    fn next_command(&self, cluster: ClusterId, prerequisites: &mut Prerequisites) -> Command {
        let current_level = self.states.borrow().state.feature_level();
        let raise_to = prerequisites
            .feature_level
            .filter(|level| *level > current_level);
        match (raise_to, prerequisites.cluster_change.take()) {
            // A cluster change that is dropped here is added again when the state refuses `BeginTerm`.
            (Some(level), _) => Command::RaiseFeatureLevel(RaiseFeatureLevel { level }),
            (None, Some(change)) => Command::ChangeCluster(change),
            (None, None) => Command::BeginTerm(BeginTerm {
                cluster,
                term: Term(self.term),
                master: self.master.clone(),
            }),
        }
    }

    /// Appends a command to the log, and waits until the state accepts or refuses it.
    async fn propose(&self, command: Command) -> Result<Verdict, WriteError> {
        let proposal = Proposal {
            // Cluster time has not advanced since the last entry: no leader was serving.
            proposed_at: self.states.borrow().state.now(),
            wall: self.clock.wall(),
            command,
        };
        let bytes = Bytes::from(regency_stored::encode_proposal(&proposal));
        let written = write(&self.raft, bytes, Term(self.term)).await?;
        classify_write_result(written.await)
    }

    /// Handles a state with another cluster's id. Fails unless that cluster is a parent of this one.
    async fn add_restore_prerequisites(
        &self,
        cluster: ClusterId,
        prerequisites: &mut Prerequisites,
    ) -> Result<(), BeginTermError> {
        let Some(change) = self.change_from_parent_cluster(cluster) else {
            return Err(self.refusal_error(Refusal::WrongCluster, cluster));
        };
        prerequisites.cluster_change = Some(change);
        // `is_new_cluster` misses a recovery without a snapshot, because the state has the parent's id only once the
        // log has been applied.
        if prerequisites.feature_level.is_none() {
            prerequisites.feature_level =
                initial_feature_level(&self.raft, &self.peer_statuses).await;
        }
        Ok(())
    }

    /// The command that moves the state to the cluster `to`, if it belongs to one that this directory was restored from.
    fn change_from_parent_cluster(&self, to: ClusterId) -> Option<ChangeCluster> {
        let applied = self.states.borrow();
        let from = applied.state.cluster()?;
        self.identity.descends_from(from).then_some(ChangeCluster {
            from,
            to,
            index: applied.index,
        })
    }

    fn term_start(&self) -> TermStart {
        TermStart {
            term: self.term,
            at: self.states.borrow().state.now(),
            at_ms: self.clock.monotonic_ms(),
        }
    }

    fn refusal_error(&self, refusal: Refusal, cluster: ClusterId) -> BeginTermError {
        BeginTermError::Refused {
            term: self.term,
            refusal,
            cluster,
        }
    }
}
