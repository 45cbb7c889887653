//! The plan that a pass of the planner returns: offers, changes of claims, kills and prices.
//!
//! The *engines* are the built-in frameworks of apps and jobs; all others are *outside* frameworks. A *claim* keeps
//! resources for one app or job run, its *owner*. An owner's *room* is the resources that the pass has chosen for it on
//! particular agents.
//!
//! A *restart* is the launch of an app's instance in resources that the app has kept with a claim. The offer for a
//! restart is not listed in the plan, because the replicated state makes it when it applies the changes of claims.

use std::collections::{BTreeMap, BTreeSet};

use regency_allocator::OfferPlan;
use regency_resources::Milli;
use regency_state::ClaimChange;
use regency_types::{AgentId, ClusterTime, DurationMs};

use super::{Decisions, NewRunClaim};
use crate::assignments::{Assignment, StopPermission};
use crate::cluster::{Cluster, PoolName};
use crate::owner::Owner;
use crate::pass::LAUNCHES_MAX;
use crate::preemption::Preemption;

/// The pause before a pass that has to follow up on the claims of this one.
const FOLLOW_UP_PAUSE: DurationMs = DurationMs(10);

/// The result of a pass. Its claims, preemptions and awards are committed in one transaction, and then its offers.
#[derive(Debug, Default)]
pub struct Plan {
    /// The offers to engines, and then those to outside frameworks.
    pub offers: Vec<OfferPlan>,
    /// The changes of claims, in their order.
    pub claims: Vec<ClaimChange>,
    /// The tasks of jobs to kill.
    pub preemptions: Vec<Preemption>,
    /// The runs that got a claim, each with its price if it pays one.
    pub awards: Vec<(Owner, Option<Award>)>,
    /// The time after which the next pass is due if nothing changes; `None` for never.
    pub pause: Option<DurationMs>,
    /// Whether it launches as many tasks as one pass may, so that more may have room.
    pub is_at_launch_limit: bool,
    /// Whether no turns were given, because the service engine is behind. The next round must cover its agents too.
    pub is_postponed: bool,
}

impl Plan {
    pub(crate) fn shorten_pause(&mut self, pause: DurationMs) {
        self.pause = Some(self.pause.map_or(pause, |current| current.min(pause)));
    }
}

/// The price that a run has won, for one cpu and one hour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Award {
    /// What it pays.
    pub price: Milli,
    /// The part of its bid that counted.
    pub bid: Milli,
}

/// A plan, with what the planner keeps of it.
#[derive(Debug, Default)]
pub(crate) struct PassResult {
    pub(crate) plan: Plan,
    /// Every offer to an engine that will result from `plan.offers` or from a restart, with its owner. The planner
    /// keeps this list to find the owner of each offer once it appears in the replicated state.
    pub(crate) planned_offers: Vec<(OfferPlan, Assignment)>,
    /// The instances that may stop, because their successors have room.
    pub(crate) stops: BTreeMap<Owner, StopPermission>,
    /// The agents on which work waits for the offers of outside frameworks to return.
    pub(crate) awaited_agents: BTreeSet<AgentId>,
}

/// Whether another pass should soon follow this change. The resources of an assured claim are free or being freed,
/// so it can soon be offered. Any other claim only waits for tasks to end, and following it up could be a busy loop.
fn needs_follow_up(change: &ClaimChange) -> bool {
    match change {
        ClaimChange::Put(claim) => claim.is_assured,
        ClaimChange::Offer(_) | ClaimChange::Release(_) => true,
    }
}

impl Decisions<'_> {
    pub(crate) fn into_result(
        self,
        cluster: &Cluster<'_>,
        now: ClusterTime,
        outside_offers: Vec<OfferPlan>,
    ) -> PassResult {
        // The offers for restarts go only into `planned_offers`. Those for other launches also go into `plan.offers`.
        let restarts = self.restarts.iter();
        let mut planned_offers: Vec<_> = restarts
            .flat_map(|(owner, room)| room.offers(cluster, owner))
            .collect();
        let mut plan = Plan {
            claims: self.claim_changes(cluster, now),
            awards: self
                .new_run_claims
                .iter()
                .map(|claim| (claim.owner.clone(), self.award(cluster, claim)))
                .collect(),
            preemptions: self.preemptions,
            is_at_launch_limit: self.n_launches >= LAUNCHES_MAX,
            ..Plan::default()
        };
        for (owner, room) in &self.launches {
            // If the engine has suppressed offers for this role, the launch waits until it has revived them.
            let framework = owner.framework().current(cluster.state);
            if framework.is_some_and(|engine| !engine.suppressed.contains(room.role)) {
                let offers = room.offers(cluster, owner);
                plan.offers
                    .extend(offers.iter().map(|(offer, _)| offer.clone()));
                planned_offers.extend(offers);
            }
        }
        plan.offers.extend(outside_offers);
        // When the resources of a claim have been offered to its app, the claim stays until the offers are answered.
        // Another pass must then follow to release it.
        if self.has_offered_claims || plan.claims.iter().any(needs_follow_up) {
            plan.shorten_pause(FOLLOW_UP_PAUSE);
        }
        PassResult {
            plan,
            planned_offers,
            stops: self.stops,
            awaited_agents: self.awaited_agents,
        }
    }

    /// In a pool with a price, runs bid for resources.
    /// A winner pays the highest bid that is left waiting, at least the pool's minimum price (`floor`),
    /// and never more than its own bid. `None` in a pool without a price.
    fn award(&self, cluster: &Cluster<'_>, claim: &NewRunClaim<'_>) -> Option<Award> {
        let bid = claim.bid?;
        let pool = PoolName::from_role(claim.room.role);
        let floor = cluster.account(pool).policy.pricing?.floor;
        let losing_bids = self
            .losing_bids
            .iter()
            .filter(|(owner, _)| **owner != claim.owner);
        let highest = losing_bids
            .filter_map(|(_, bids)| bids.get(&pool).copied())
            .max();
        Some(Award {
            price: highest.unwrap_or_default().max(floor).min(bid.rate),
            bid: bid.rate,
        })
    }
}
