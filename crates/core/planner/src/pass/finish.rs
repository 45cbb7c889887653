//! The end of a pass, in which the planner hands out room (free resources) to waiting apps and runs: the offers of the
//! remaining room, and the pause before the next pass.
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
    /// Whether every lane (queue of equal tasks) that competed has had its turn.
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
        // Room that this pass has set aside may be free again in the next, which must look at those agents again.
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

    /// A pool has at most one waiting claim, which collects the room of ending tasks for the app or run that is first
    /// in its queue. This drops the claims whose owner is no longer first. If a pool reached its limit of failed
    /// searches for room before the pass knew who is first, its claim stays.
    fn drop_outdated_waiting_claims(&mut self) {
        self.cluster.waiting_claims.retain(|pool, claim| {
            let was_cut_short = |progress: &PoolProgress<'_>| {
                progress.has_skipped_search && !progress.is_waiting_claim_decided
            };
            claim.is_first_in_pool || self.pools.get(pool).is_some_and(was_cut_short)
        });
    }

    /// Whether this pass has left a decision to the next one.
    fn has_deferred_decisions(&self) -> bool {
        let timers = &self.memory.timers;
        // Room that a claim gave up during this pass is handed out only in the next, in the proper order.
        let has_released_room = !self.cluster.released_claims.is_empty();
        // A claim is not stored while that would rescind offers that tasks are about to launch on.
        let has_postponed_claims = !timers.postponed_claims.is_empty();
        // The room of an ended instance is withheld briefly, until the engine of apps has seen that it ended.
        let is_withheld = |since: &ClusterTime| self.now.since(*since) < UNSEEN_END_MAX;
        has_released_room || has_postponed_claims || timers.unseen_ends.values().any(is_withheld)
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
