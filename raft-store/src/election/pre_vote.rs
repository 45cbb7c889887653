//! Regency's own pre-vote round: before it starts an election, a master asks the others whether it would win.
//!
//! openraft has such a round too, but starts it only after its lease for the last leader has expired (`pre_elect` in its
//! `src/engine/engine_impl.rs`). That lease is as long as the longest possible election timeout, which is too long to wait.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::raft::VoteRequest;
use regency_types::NodeId;

use crate::network::{PeerNetworks, request_pre_vote};
use crate::state::Raft;
use crate::types::{MemberInfo, Vote, is_majority};

/// The result of a pre-vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PreVoteOutcome {
    Won,
    Lost,
    /// A voter is in a later term, and refuses every pre-vote until this master has caught up. Only an election does
    /// that, and it raises no term beyond one that exists.
    TermOutdated,
}

/// Asks the other voters, apart from `except`, whether they would elect this master in the term after that of `vote`.
///
/// `except` is a leader that the caller has lost. `vote` is this master's vote as the caller saw it; if it has changed
/// since, another election has begun, and this one is lost.
pub(super) async fn run_pre_vote(
    raft: &Raft,
    networks: &PeerNetworks,
    vote: Vote,
    except: Option<NodeId>,
    timeout: Duration,
) -> PreVoteOutcome {
    let state = raft.with_raft_state(|state| (*state.vote_ref(), state.log_ids.last().copied()));
    let Ok((current_vote, last_log_id)) = state.await else {
        return PreVoteOutcome::Lost;
    };
    if current_vote != vote {
        return PreVoteOutcome::Lost;
    }
    let (own, voter_sets, others) = {
        let server = raft.server_metrics();
        let server = server.borrow_watched();
        let membership = server.membership_config.membership();
        let others: Vec<(u64, MemberInfo)> = membership
            .voter_ids()
            .filter(|voter| *voter != server.id && Some(NodeId(*voter)) != except)
            .filter_map(|voter| Some((voter, membership.get_node(&voter)?.clone())))
            .collect();
        (server.id, membership.get_joint_config().clone(), others)
    };
    let request = VoteRequest::new(Vote::new(vote.leader_id.term + 1, own), last_log_id);
    let mut responses: FuturesUnordered<_> = others
        .iter()
        .map(|(voter, info)| {
            let request = request.clone();
            async move {
                let response = request_pre_vote(networks, *voter, info, request, timeout).await?;
                Some((*voter, response))
            }
        })
        .collect();
    // During a membership change there are two sets of voters, and a majority of each is needed.
    let mut supporters = BTreeSet::from([own]);
    while !is_majority(&voter_sets, &supporters) {
        let Some(response) = responses.next().await else {
            return PreVoteOutcome::Lost;
        };
        match response {
            Some((voter, response)) if response.vote_granted => {
                supporters.insert(voter);
            }
            Some((_, response)) if response.vote.leader_id.term > vote.leader_id.term => {
                return PreVoteOutcome::TermOutdated;
            }
            Some(_) | None => {}
        }
    }
    PreVoteOutcome::Won
}
