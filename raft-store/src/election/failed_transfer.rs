//! The campaign of a leader whose leadership transfer found no taker.
//!
//! openraft cannot cancel a transfer: the leader takes no writes and sends no heartbeats for the rest of its term. The
//! others then elect by their timers, unless this master is the only one that can win.

use std::time::Duration;

use openraft::raft::TransferLeaderRequest;

use super::pre_vote::{PreVoteOutcome, run_pre_vote};
use crate::network::PeerNetworks;
use crate::state::Raft;
use crate::types::Vote;

/// The wait of a leader for its successor.
#[derive(Debug, Default)]
pub(super) struct TransferWait {
    /// The running time since the transfer began, less one election timeout for each campaign.
    waited: Duration,
}

impl TransferWait {
    /// Counts the time of the leader of `vote`, and campaigns in the background if that is due.
    pub(super) fn tick(
        &mut self,
        raft: &Raft,
        networks: &PeerNetworks,
        vote: Vote,
        awake: Duration,
    ) {
        if !networks.peers.is_transferring(vote) {
            self.waited = Duration::ZERO;
            return;
        }
        self.waited += awake;
        // Until its election timeout has passed, openraft ignores the request below (`do_elect` in its
        // `src/engine/engine_impl.rs`).
        let ceiling = networks.timing.configured().ceiling();
        if self.waited < ceiling.election_max {
            return;
        }
        self.waited -= networks.timing.for_log_syncs().election_max;
        let raft = raft.clone();
        let networks = networks.clone();
        regency_runtime::spawn(async move {
            let outcome = run_pre_vote(&raft, &networks, vote, None, ceiling.election_min);
            if outcome.await != PreVoteOutcome::Lost {
                // A leader ignores the trigger for an election, but not a transfer to itself. That fails only if the
                // term is over or the core has stopped.
                let to_itself = TransferLeaderRequest::new(vote, vote.leader_id.voted_for, None);
                let _ = raft.handle_transfer_leader(to_itself).await;
            }
        });
    }
}
