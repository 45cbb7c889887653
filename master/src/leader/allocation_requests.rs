//! Requests for an allocation round before the allocation interval has passed.
//!
//! A *full* round considers all agents, a *partial* round only those where resources became free. A round may plan
//! ahead for a REVIVE or SUBSCRIBE that is still being committed. Such calls are held as weak references, so they stop
//! counting when their callers drop them.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Instant;

use regency_state::{ReviveOffers, SubscribeFramework};
use regency_types::AgentId;
use tokio::sync::Notify;

/// The allocation rounds that were requested and have not begun.
#[derive(Debug, Default)]
pub(crate) struct AllocationRequests {
    full: Notify,
    partial: Notify,
    pending: Mutex<PendingRequests>,
    /// The first subscriptions of frameworks that are being committed.
    subscriptions: Mutex<Vec<Weak<SubscribeFramework>>>,
}

#[derive(Debug, Default)]
struct PendingRequests {
    /// The time of the oldest request.
    since: Option<Instant>,
    /// Agents with resources that became free.
    agents: BTreeSet<AgentId>,
    /// Whether the demands have changed: the resources that the waiting apps and jobs need.
    has_changed_demands: bool,
    revives: Vec<Weak<ReviveOffers>>,
}

/// A round that is due.
#[derive(Debug, Clone)]
pub(super) struct DueRound {
    pub(super) since: Instant,
    /// The agents of a partial round; `None` for a full round.
    pub(super) agents: Option<BTreeSet<AgentId>>,
    /// Calls that the round takes as applied, if they are still being committed.
    pub(super) revives: Vec<Weak<ReviveOffers>>,
}

impl DueRound {
    /// One round that does the work of this one and of the `next`.
    pub(super) fn followed_by(mut self, next: &Self) -> Self {
        match (&mut self.agents, &next.agents) {
            (Some(agents), Some(more)) => agents.extend(more.iter().cloned()),
            _ => self.agents = None,
        }
        self.revives.extend(next.revives.iter().cloned());
        self
    }
}

impl AllocationRequests {
    /// Requests a round over all agents.
    pub(crate) fn request_full_round(&self) {
        self.pending().since.get_or_insert_with(Instant::now);
        self.full.notify_one();
    }

    /// Requests a round over all agents, planned as if the REVIVE `call` were applied.
    pub(super) fn request_round_for_revive(&self, call: Weak<ReviveOffers>) {
        self.pending().revives.push(call);
        self.request_full_round();
    }

    /// Lets rounds plan for a new framework until `call` is dropped. To be called before it is proposed.
    pub(crate) fn expect_subscription(&self, call: &Arc<SubscribeFramework>) {
        self.subscriptions().push(Arc::downgrade(call));
    }

    /// The subscription that is being committed, if there is only one. With several, their framework ids are
    /// unpredictable.
    pub(super) fn sole_pending_subscription(&self) -> Option<Arc<SubscribeFramework>> {
        match &self.subscriptions()[..] {
            [call] => call.upgrade(),
            _ => None,
        }
    }

    fn subscriptions(&self) -> MutexGuard<'_, Vec<Weak<SubscribeFramework>>> {
        let mut subscriptions = self
            .subscriptions
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        subscriptions.retain(|it| it.strong_count() > 0);
        subscriptions
    }

    /// Requests a round over agents with resources that became free.
    pub(crate) fn request_partial_round(&self, agents: impl IntoIterator<Item = AgentId>) {
        let mut pending = self.pending();
        pending.since.get_or_insert_with(Instant::now);
        pending.agents.extend(agents);
        self.partial.notify_one();
    }

    /// Requests a partial round without adding an agent to it, so that the planner, which finds room for waiting apps
    /// and jobs, sees their changed demands.
    pub(crate) fn request_round_for_demands(&self) {
        self.pending().has_changed_demands = true;
        self.request_partial_round([]);
    }

    /// Whether a round was requested that has not begun.
    pub(crate) fn has_pending_request(&self) -> bool {
        self.pending().since.is_some()
    }

    /// Waits for the next requested round. A partial round does not start before `partial_after`.
    pub(super) async fn next(&self, partial_after: Instant) -> DueRound {
        loop {
            let partial = async {
                tokio::time::sleep_until(partial_after.into()).await;
                self.partial.notified().await;
            };
            tokio::select! {
                biased;
                () = self.full.notified() => return self.take_as_full_round(Instant::now()),
                () = partial => {
                    if let Some(round) = self.take_partial_round() {
                        return round;
                    }
                }
            }
        }
    }

    /// `None` if a full round has already covered the request.
    fn take_partial_round(&self) -> Option<DueRound> {
        let mut pending = self.pending();
        let agents = std::mem::take(&mut pending.agents);
        let has_changed_demands = std::mem::take(&mut pending.has_changed_demands);
        if agents.is_empty() && !has_changed_demands {
            return None;
        }
        Some(DueRound {
            since: pending.since.take().unwrap_or_else(Instant::now),
            agents: Some(agents),
            revives: Vec::new(),
        })
    }

    /// Takes all pending requests as one full round. Its `since` is that of the oldest request, or else `due`.
    pub(super) fn take_as_full_round(&self, due: Instant) -> DueRound {
        let pending = std::mem::take(&mut *self.pending());
        DueRound {
            since: pending.since.unwrap_or(due),
            agents: None,
            revives: pending.revives,
        }
    }

    fn pending(&self) -> MutexGuard<'_, PendingRequests> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agent(id: &str) -> AgentId {
        AgentId::new(id).expect("a good id")
    }

    #[test]
    fn a_postponed_round_keeps_its_agents() {
        let round = |agents: Option<&[&str]>| DueRound {
            since: Instant::now(),
            agents: agents.map(|ids| ids.iter().copied().map(agent).collect()),
            revives: Vec::new(),
        };
        let both = round(Some(&["a"])).followed_by(&round(Some(&["b"])));
        assert_eq!(both.agents, round(Some(&["a", "b"])).agents);
        assert_eq!(round(None).followed_by(&both).agents, None);
        assert_eq!(both.followed_by(&round(None)).agents, None);
    }

    #[tokio::test]
    async fn agents_are_gathered_and_a_full_round_takes_them_along() {
        let requests = AllocationRequests::default();
        let now = Instant::now();
        requests.request_partial_round([agent("a"), agent("b")]);
        requests.request_partial_round([agent("a"), agent("c")]);
        assert!(requests.has_pending_request());
        let agents = BTreeSet::from([agent("a"), agent("b"), agent("c")]);
        assert_eq!(requests.next(now).await.agents, Some(agents));
        assert!(!requests.has_pending_request());

        requests.request_partial_round([agent("a")]);
        requests.request_full_round();
        // A partial one is not due for an hour.
        let later = now + std::time::Duration::from_secs(3600);
        assert_eq!(requests.next(later).await.agents, None);
        requests.request_full_round();
        assert_eq!(
            requests.next(now).await.agents,
            None,
            "nothing is left over"
        );
        assert!(!requests.has_pending_request());
    }
}
