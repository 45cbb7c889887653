//! The last step of a *pass*, the round in which the planner hands out *room* (unused resources) to apps and runs.
//!
//! After the apps and runs have had their turns, the planner does three things here.
//!
//! First, it drops outdated *waiting claims*. Such a claim is a stored record that collects the room of ending tasks
//! for the app or run that is first in the queue of a *pool* (top-level role). Each pool has at most one.
//!
//! Second, it chooses the pause before the next pass. The pause is short if this pass has left something undecided.
//!
//! Third, it offers the remaining room to *outside* frameworks: all but the two built-in *engines*, which launch apps
//! and runs. It holds that room back while the engines still need it, for example because an engine has a *backlog*:
//! too many unanswered offers to get more in this pass.

use regency_types::{ClusterTime, DurationMs};

use super::decisions::PassResult;
use super::restart::UNSEEN_END_MAX;
use super::{OFFER_WAIT_MAX, Pass, PoolProgress};

/// For this long after the last launch, outside frameworks do not get the room that an engine with
/// a backlog is waiting for.
const BACKLOG_WAIT_MAX: DurationMs = DurationMs::from_secs(1);
/// The pause after a pass that has left something for the next one to decide.
pub(crate) const URGENT_PAUSE: DurationMs = DurationMs(10);
/// The pause while an app or run waits for an outside framework to give back room that was offered to it. It is a
/// fraction of the time limit of that wait, so that a pass follows soon after the limit is reached.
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
        // A claim can be judged outdated only if its owner has had the chance to confirm it in this pass.
        let has_seen_all_work =
            coverage.is_complete && !coverage.has_backlog && coverage.are_runs_known;
        if has_seen_all_work {
            self.drop_outdated_waiting_claims();
        }

        // Room that this pass has set aside may be free again in the next, which must look at those agents again.
        // This pass refers to agents by their index in `nodes`, but the next one needs their ids.
        let changed_nodes = self.cluster.changed_nodes.iter();
        self.memory.changed_agents = changed_nodes
            .map(|node| self.cluster.nodes[*node].agent.id.clone())
            .collect();
        if self.decisions.n_launches > 0 {
            self.memory.last_launch = self.now;
        }

        // An engine with a backlog will soon take more room, provided that tasks are still being launched.
        let has_launched_recently = self.now.since(self.memory.last_launch) < BACKLOG_WAIT_MAX;
        let engines_need_more =
            !coverage.is_complete || (coverage.has_backlog && has_launched_recently);
        let pause = if engines_need_more || self.has_deferred_decisions() {
            URGENT_PAUSE
        } else if self.has_recent_offer_wait() {
            OFFER_WAIT_PAUSE
        } else {
            DEFAULT_PAUSE
        };

        // While the engines need more room, the rest is not offered. Otherwise outside frameworks would hold it when
        // the next pass comes to the work that this one has left out.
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

    /// Drops each waiting claim whose owner is no longer first in the queue of its pool.
    ///
    /// A pass stops searching for room for a pool after too many failed searches. If that happened before the pass
    /// found out who is first, the claim stays, since its owner may still be first.
    fn drop_outdated_waiting_claims(&mut self) {
        self.cluster.waiting_claims.retain(|pool, claim| {
            let may_still_be_first = |progress: &PoolProgress<'_>| {
                progress.has_skipped_search && !progress.is_waiting_claim_decided
            };
            claim.is_first_in_pool || self.pools.get(pool).is_some_and(may_still_be_first)
        });
    }

    /// Whether this pass has left a decision to the next one.
    fn has_deferred_decisions(&self) -> bool {
        let timers = &self.memory.timers;
        // Room that a claim gave up during this pass is handed out only in the next, in the proper order.
        let has_released_room = !self.cluster.released_claims.is_empty();
        // A claim is not stored while that would rescind offers that tasks are about to launch on.
        let has_postponed_claims =
            !timers.postponed_claims.is_empty() || self.postpones_assured_claims();
        // The room of an ended instance is withheld briefly, until the engine of apps has seen that it ended.
        let is_withheld = |since: &ClusterTime| self.now.since(*since) < UNSEEN_END_MAX;
        has_released_room || has_postponed_claims || timers.unseen_ends.values().any(is_withheld)
    }

    /// Whether an app or run has been waiting, for less than `OFFER_WAIT_MAX`, for room that is offered to an outside
    /// framework. That includes an app that fits elsewhere, but waits because the offered agent is better: it has fewer
    /// of the app's instances.
    fn has_recent_offer_wait(&self) -> bool {
        let timers = &self.memory.timers;
        let mut wait_starts = timers
            .awaited_offers
            .values()
            .chain(timers.waits_for_better_agent.values());
        wait_starts.any(|start| self.now.since(*start) < OFFER_WAIT_MAX)
    }
}
