//! Planning for *pending* calls: a REVIVE or a first SUBSCRIBE that is proposed, but not committed yet.
//!
//! An allocation round applies them to its own copy of the state. Its offers can then follow the call into the log
//! directly, which saves the framework the wait for one commit.

use std::sync::{Arc, Weak};

use regency_state::{Command, Outcome, Proposal, ReviveOffers, State, SubscribeFramework};
use regency_types::FrameworkId;

use super::INLINE_AGENTS_MAX;
use crate::leader::Leader;

impl Leader {
    /// Plans the first offers of a new framework without waiting for the commit of its SUBSCRIBE, in a small cluster.
    pub(crate) fn allocate_for_pending_subscription(&self) {
        if self.state().state.n_agents() <= INLINE_AGENTS_MAX {
            self.allocation_requests.request_full_round();
        }
    }

    /// Plans offers without waiting for the commit of a REVIVE, so that both entries are replicated together. In a large
    /// cluster that would gain little, and cost a second long round after the commit.
    ///
    /// Rounds get a weak reference, so the REVIVE is pending until the caller drops `call`. It must do so before it
    /// answers the framework. A REVIVE clears all decline filters, so a late round that applied it again would
    /// ignore the filter of the framework's next DECLINE.
    pub(crate) fn allocate_for_pending_revive(&self, call: &Arc<ReviveOffers>) {
        if self.state().state.n_agents() <= INLINE_AGENTS_MAX {
            self.allocation_requests
                .request_round_for_revive(Arc::downgrade(call));
        }
    }
}

/// Applies the uncommitted REVIVE calls to a copy of the state. That is safe for planning, because each plan is
/// validated against the real state when it is applied.
pub(super) fn with_pending_revives(mut state: State, calls: &[Weak<ReviveOffers>]) -> State {
    for call in calls.iter().filter_map(Weak::upgrade) {
        state.apply(&Proposal {
            proposed_at: state.now(),
            wall: state.wall(),
            command: Command::ReviveOffers(ReviveOffers::clone(&call)),
        });
    }
    state
}

/// Applies an uncommitted first SUBSCRIBE to a copy of the state, unless it is already applied. Returns the
/// framework's id.
pub(super) fn apply_pending_subscription(
    state: &mut State,
    call: &SubscribeFramework,
) -> Option<FrameworkId> {
    if let Some(framework) = state
        .frameworks()
        .find(|it| it.stream() == Some(call.stream))
    {
        return Some(framework.id.clone());
    }
    let command = Command::SubscribeFramework(call.clone());
    let proposal = Proposal {
        proposed_at: state.now(),
        wall: state.wall(),
        command,
    };
    match state.apply(&proposal).verdict {
        Ok(Outcome::Subscribed { framework }) => Some(framework),
        _ => None,
    }
}
