//! Proposal of `BeginTerm`, the first entry of a term. An elected master serves only after it has applied that entry.
//!
//! Usually the newly elected master proposes just this one command. The first leader of a cluster, and the first that
//! finds a state below the floor of feature levels, proposes up to two others before it:
//!
//! 1. `RaiseFeatureLevel`, to the level that the members support.
//! 2. `ChangeCluster`, if the state was restored from another cluster (the *parent*) and still has that id. The order
//!    matters, because at old levels this command puts no holds on the orders of a backup.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver as _;
use regency_runtime::Clock;
use regency_state::{
    BeginTerm, ChangeCluster, Command, FEATURE_LEVEL_FLOOR, MasterInfo, Proposal,
    RaiseFeatureLevel, Refusal, Verdict,
};
use regency_types::{ClusterId, Term};
use tokio::sync::watch;

use super::initial_level::wait_for_initial_level;
use super::peer_status::PeerStatuses;
use super::proposal::{WriteError, classify_write_result, write};
use super::session::TermStart;
use super::term::TermTask;
use crate::data_dir::identity::Identity;
use crate::state::{AppliedState, Raft};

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

impl TermProposer {
    async fn run(self) -> Result<TermStart, BeginTermError> {
        // openraft elects no leader without a membership, and there is no membership without a cluster.
        let cluster = self.identity.cluster().ok_or(BeginTermError::NoCluster)?;
        let level = self.level_to_begin_at(cluster).await;
        let mut data_metrics = self.raft.data_metrics();
        loop {
            let command = self.next_command(cluster, level);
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
                (_, Err(refusal)) => return Err(self.refusal_error(refusal, cluster)),
            }
        }
    }

    /// The feature level that the state must have before the term begins.
    async fn level_to_begin_at(&self, cluster: ClusterId) -> u32 {
        let is_ready = |applied: &AppliedState| {
            let state = &applied.state;
            state.cluster() == Some(cluster) && state.feature_level() >= FEATURE_LEVEL_FLOOR
        };
        // The state may only lag behind the log. It has caught up with the blank entry that openraft appends for a new leader.
        let mut states = self.states.clone();
        let is_known =
            |applied: &Arc<AppliedState>| is_ready(applied) || applied.term.0 >= self.term;
        let needs_level = states
            .wait_for(is_known)
            .await
            .is_ok_and(|applied| !is_ready(&applied));
        if needs_level {
            wait_for_initial_level(&self.raft, &self.peer_statuses).await
        } else {
            FEATURE_LEVEL_FLOOR
        }
    }

    /// Each of these commands may be proposed again after an unknown outcome.
    fn next_command(&self, cluster: ClusterId, level: u32) -> Command {
        if self.states.borrow().state.feature_level() < level {
            return Command::RaiseFeatureLevel(RaiseFeatureLevel { level });
        }
        match self.change_from_parent_cluster(cluster) {
            Some(change) => Command::ChangeCluster(change),
            None => Command::BeginTerm(BeginTerm {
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

    /// The command that moves the state to the cluster `to`, if it belongs to one that this directory was restored from.
    fn change_from_parent_cluster(&self, to: ClusterId) -> Option<ChangeCluster> {
        let applied = self.states.borrow();
        let from = applied.state.cluster().filter(|from| *from != to)?;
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
