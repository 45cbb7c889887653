//! The end of a pass: the offers of the remaining room, and the pause before the next pass.
//!
//! The *engines* are the built-in frameworks of apps and jobs; all others are *outside* frameworks.
//! An engine has a *backlog* if it has too many unanswered offers to get more.

use regency_types::{ClusterTime, DurationMs};

use super::decisions::PassResult;
use super::restart::UNSEEN_END_MAX;
use super::{OFFER_WAIT_MAX, Pass, PoolProgress};

/// For this long after the last launch, outside frameworks do not get the room that an engine with
/// a backlog is waiting for.
const BACKLOG_WAIT_MAX: DurationMs = DurationMs::from_secs(1);
/// The pause after a pass that has left something for the next one to decide.
const URGENT_PAUSE: DurationMs = DurationMs(10);
/// The pause after a pass in which work has recently begun to wait for offers to return.
const OFFER_WAIT_PAUSE: DurationMs = DurationMs(OFFER_WAIT_MAX.0 / 4);
/// The pause after any other pass.
const DEFAULT_PAUSE: DurationMs = DurationMs::from_secs(1);

/// How much of the waiting work a pass has considered.
pub(super) struct PassCoverage {
    /// Whether every lane that competed has had its turn.
    pub(super) is_complete: bool,
    /// Whether the lanes of an engine were left out because of its backlog.
    pub(super) has_backlog: bool,
    /// Whether the job engine has reported all waiting runs.
    pub(super) are_runs_known: bool,
}

impl Pass<'_, '_> {
    /// Drops the waiting claims that are no longer needed, lets the allocator offer the remaining
    /// room, and chooses the pause before the next pass.
    pub(super) fn finish(mut self, coverage: PassCoverage) -> PassResult {
        let has_seen_all_work =
            coverage.is_complete && !coverage.has_backlog && coverage.are_runs_known;
        if has_seen_all_work {
            self.drop_outdated_waiting_claims();
        }
        // The bookings of this pass end with it, so their agents may have more room in the next.
        let nodes = self.cluster.changed_nodes.iter();
        self.memory.changed_agents = nodes
            .map(|node| self.cluster.nodes[*node].agent.id.clone())
            .collect();
        if self.decisions.n_launches > 0 {
            self.memory.last_launch = self.now;
        }
        let is_backlog_moving =
            coverage.has_backlog && self.now.since(self.memory.last_launch) < BACKLOG_WAIT_MAX;
        let engines_need_more = !coverage.is_complete || is_backlog_moving;
        let pause = if engines_need_more || self.has_deferred_decisions() {
            URGENT_PAUSE
        } else if self.has_recent_offer_wait() {
            OFFER_WAIT_PAUSE
        } else {
            DEFAULT_PAUSE
        };
        let outside_offers = if engines_need_more {
            self.allocator.finish_without_further_offers()
        } else {
            self.allocator.finish_with_remaining_offers()
        };
        let mut result = self
            .decisions
            .into_result(&self.cluster, self.now, outside_offers);
        result.plan.shorten_pause(pause);
        result
    }

    /// Drops each waiting claim whose owner was not found to be first in its pool. A pool keeps its claim
    /// if the pass ran out of searches before it could decide who is first.
    fn drop_outdated_waiting_claims(&mut self) {
        self.cluster.waiting_claims.retain(|pool, claim| {
            let was_cut_short = |progress: &PoolProgress<'_>| {
                progress.has_skipped_search && !progress.is_waiting_claim_decided
            };
            claim.is_first_in_pool || self.pools.get(pool).is_some_and(was_cut_short)
        });
    }

    /// Whether a later pass must hand out room that a claim has given up, store a postponed claim,
    /// or decide on the room of an instance whose end its engine has not seen yet.
    fn has_deferred_decisions(&self) -> bool {
        let timers = &self.memory.timers;
        let is_withheld = |since: &ClusterTime| self.now.since(*since) < UNSEEN_END_MAX;
        !self.cluster.released_claims.is_empty()
            || !timers.postponed_claims.is_empty()
            || timers.unseen_ends.values().any(is_withheld)
    }

    /// Whether any wait for the offers of outside frameworks is younger than `OFFER_WAIT_MAX`.
    fn has_recent_offer_wait(&self) -> bool {
        let timers = &self.memory.timers;
        let mut wait_starts = timers
            .awaited_offers
            .values()
            .chain(timers.waits_for_better_agent.values());
        wait_starts.any(|start| self.now.since(*start) < OFFER_WAIT_MAX)
    }
}
