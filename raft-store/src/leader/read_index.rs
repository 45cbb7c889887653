//! ReadIndex: the log index that a linearizable read must see, confirmed with a quorum.
//!
//! Leadership is confirmed with new requests, sent after the read arrived. Recent heartbeat responses are no proof:
//! when a partitioned leader reconnects, old responses arrive all at once, although it may have a successor by then.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::network::{RPCOption, RaftNetworkFactory as _, RaftNetworkV2 as _};
use openraft::raft::linearizable_read::LinearizerOption;
use openraft::raft::{AppendEntriesRequest, AppendError};
use tokio::sync::{mpsc, oneshot};

use crate::network::PeerNetworks;
use crate::state::Raft;
use crate::types::{MemberInfo, StoredMembership, Vote, is_majority};

/// Takes the confirmed index to a reader, or `None` if leadership was not confirmed.
type WaitingRead = oneshot::Sender<Option<u64>>;

/// Confirms all waiting reads with one round of requests to a quorum.
#[derive(Debug, Clone)]
pub(crate) struct ReadIndex(mpsc::UnboundedSender<WaitingRead>);

impl ReadIndex {
    pub(crate) fn start(raft: Raft, networks: PeerNetworks, own: u64) -> Self {
        let (readers, mut queue) = mpsc::unbounded_channel::<WaitingRead>();
        let round = QuorumRound {
            raft,
            networks,
            own,
        };
        regency_runtime::spawn(async move {
            let mut batch = Vec::new();
            // Reads that arrive during a round wait for the next one.
            while queue.recv_many(&mut batch, usize::MAX).await > 0 {
                let index = round.run().await;
                for reader in batch.drain(..) {
                    // The reader may have timed out.
                    let _ = reader.send(index);
                }
            }
        });
        Self(readers)
    }

    /// Returns an index that covers everything committed anywhere before the call. `None` if this master does not lead,
    /// or no majority confirmed that in time.
    pub(crate) async fn confirm_with_quorum(&self) -> Option<u64> {
        let (reader, index) = oneshot::channel();
        self.0.send(reader).ok()?;
        index.await.ok()?
    }
}

/// One round of requests that confirms this master's leadership.
struct QuorumRound {
    raft: Raft,
    networks: PeerNetworks,
    own: u64,
}

impl QuorumRound {
    /// Returns the timeout for confirmation by a majority.
    fn round_timeout(&self) -> Duration {
        self.networks.timing.in_force().read_confirm_timeout()
    }

    async fn run(&self) -> Option<u64> {
        tokio::time::timeout(self.round_timeout(), self.confirm())
            .await
            .ok()?
    }

    async fn confirm(&self) -> Option<u64> {
        let (vote, _) = self.leader_state()?;
        let index = self.unconfirmed_read_index().await?;
        let (current_vote, members) = self.leader_state()?;
        // This master may have lost and won an election in between.
        if current_vote != vote {
            return None;
        }

        let membership = members.membership();
        let mut confirmations = BTreeSet::from([self.own]);
        let mut responses: FuturesUnordered<_> = membership
            .voter_ids()
            .filter(|voter| *voter != self.own)
            .filter_map(|voter| Some((voter, membership.get_node(&voter)?.clone())))
            // Spawned, so that calls finish even after a majority has responded: cancelled calls count against their
            // connection.
            .map(|(voter, info)| regency_runtime::spawn(self.confirm_with(voter, info, vote)))
            .collect();
        while !is_majority(membership.get_joint_config(), &confirmations) {
            let confirming_voter: Option<u64> = responses.next().await?.ok()?;
            confirmations.extend(confirming_voter);
        }
        Some(index)
    }

    /// The read index according to openraft, whose own check of leadership accepts recent heartbeat responses.
    async fn unconfirmed_read_index(&self) -> Option<u64> {
        let max_quorum_ack_age = None;
        let heartbeat_if_ack_is_stale = true;
        let option = LinearizerOption::new(max_quorum_ack_age, heartbeat_if_ack_is_stale);
        let linearizer = self.raft.get_read_linearizer(option).await.ok()?;
        Some(linearizer.read_log_id().index())
    }

    /// The vote of this master as the leader, and its cluster's members.
    fn leader_state(&self) -> Option<(Vote, Arc<StoredMembership>)> {
        let server = self.raft.server_metrics();
        let server = server.borrow_watched();
        let vote = server.vote;
        let leads = server.state == ServerState::Leader
            && vote.committed
            && vote.leader_id.voted_for == self.own;
        leads.then(|| (vote, Arc::clone(&server.membership_config)))
    }

    /// Returns `voter` if it still follows the leader of `vote`.
    fn confirm_with(
        &self,
        voter: u64,
        info: MemberInfo,
        vote: Vote,
    ) -> impl Future<Output = Option<u64>> + Send + 'static {
        let mut networks = self.networks.clone();
        let timeout = self.round_timeout();
        async move {
            let mut network = networks.new_heartbeat_client(voter, &info).await;
            // An empty append, which the voter refuses only if it has a higher vote.
            let request = AppendEntriesRequest {
                vote,
                prev_log_id: None,
                entries: Vec::new(),
                leader_commit: None,
            };
            let response = network.append_entries(request, RPCOption::new(timeout));
            let response = tokio::time::timeout(timeout, response).await.ok()?.ok()?;
            let still_follows = !matches!(response, Err(AppendError::HigherVote(_)));
            still_follows.then_some(voter)
        }
    }
}
