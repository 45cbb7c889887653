//! The planner's decisions for the engines: the owner of each of their offers, and the instances that may stop.
//!
//! The *engines* are the built-in frameworks of apps and of jobs. An offer in the state names only
//! its framework, so the planner remembers its *owner*: the app or run that it is meant for. A
//! *claim* keeps resources for one owner in the state, and lists the offers that are made of them.
//!
//! An offer reaches its owner in one of three ways:
//!
//! - An offer without a claim is assigned to the app or run for which it was planned.
//! - An offer of an app's claim is assigned to that app, even if an earlier leader planned it.
//! - An offer of a run's claim needs no assignment, because the job engine reads those claims from the state itself.

use std::collections::{BTreeMap, BTreeSet};

use regency_allocator::OfferPlan;
use regency_state::model::{Framework, Offer};
use regency_state::{ClaimRequest, State};
use regency_types::{OfferId, TaskId};
use regency_workload::framework::{JOBS, SERVICES};

use crate::owner::Owner;

/// The app or run that an offer is meant for, and the number of tasks to launch on it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub(crate) owner: Owner,
    pub(crate) n_tasks: usize,
}

/// The permission to stop an instance of an app, because there is *room* (unused resources) for the
/// successor that replaces it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StopPermission {
    /// The task to kill.
    pub task: TaskId,
    /// The [`Lane::shape_digest`](crate::Lane::shape_digest) of the successor that has room.
    pub shape_digest: u128,
    /// The room of its successor, to be committed with the kill.
    pub claim: ClaimRequest,
}

/// The planner's decisions that the engines carry out. They are not replicated: a new leader declines
/// the offers that belong to no claim, and plans again.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Assignments {
    pub(crate) offers: BTreeMap<OfferId, Assignment>,
    /// Offer ids increase, so the planner has seen the offers with an id below this one.
    first_unseen_offer: u64,
    pub(crate) stops: BTreeMap<Owner, StopPermission>,
}

/// The outstanding offers of an engine. Offers that belong to a run's claim are left out, as are
/// offers that the planner has not seen yet.
#[derive(Debug, Default)]
pub struct OwnedOffers<'a> {
    /// Those that the planner has made for an app or run, the oldest first.
    pub by_owner: Vec<(&'a Owner, Vec<OfferId>)>,
    /// The others, which are to be declined.
    pub unowned: Vec<OfferId>,
}

impl Assignments {
    /// Groups the offers of a built-in framework by the app or run that they are meant for.
    #[must_use]
    pub fn offers_of(&self, state: &State, framework: &Framework) -> OwnedOffers<'_> {
        let claim_offers: BTreeSet<OfferId> =
            state.claims().flat_map(|claim| claim.offers()).collect();
        let mut by_owner: BTreeMap<&Owner, Vec<OfferId>> = BTreeMap::new();
        let mut unowned = Vec::new();
        for id in framework
            .offers
            .iter()
            .filter(|id| id.0 < self.first_unseen_offer)
        {
            match self.offers.get(id) {
                Some(assignment) => by_owner.entry(&assignment.owner).or_default().push(*id),
                // The job engine finds this offer through its run's claim.
                None if claim_offers.contains(id) => {}
                None => unowned.push(*id),
            }
        }
        let mut by_owner: Vec<_> = by_owner.into_iter().collect();
        by_owner.sort_by_key(|(_, offers)| offers[0]);
        OwnedOffers { by_owner, unowned }
    }

    /// Whether an engine has offers to answer, or an instance to stop.
    #[must_use]
    pub fn has_work(&self, state: &State) -> bool {
        let mut frameworks = [SERVICES, JOBS]
            .into_iter()
            .filter_map(|engine| engine.current(state));
        !self.stops.is_empty() || frameworks.any(|framework| !framework.offers.is_empty())
    }

    /// The permission to stop an instance of an app, if there is one.
    #[must_use]
    pub fn stop(&self, app: &Owner) -> Option<&StopPermission> {
        self.stops.get(app)
    }

    /// Catches up with a newer state: forgets the offers that have ended, and assigns the new ones.
    /// The entries of `planned` that have no offer yet remain in it.
    pub(crate) fn follow(&mut self, state: &State, planned: &mut Vec<(OfferPlan, Assignment)>) {
        self.offers.retain(|id, _| state.offer(*id).is_some());
        self.assign_planned_offers(state, planned);
        self.assign_offers_of_app_claims(state);
        self.first_unseen_offer = state.counters().offer;
    }

    /// An offer gets its id only when it is committed, so it is matched with its plan by content.
    fn assign_planned_offers(&mut self, state: &State, planned: &mut Vec<(OfferPlan, Assignment)>) {
        let mut plans_by_agent: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (plan, assignment) in planned.drain(..) {
            let entries = plans_by_agent.entry(plan.agent.clone()).or_default();
            entries.push((plan, assignment));
        }
        let claimants: BTreeMap<OfferId, &str> = state
            .claims()
            .flat_map(|claim| claim.offers().map(|id| (id, claim.owner.as_str())))
            .collect();

        let frameworks = [SERVICES, JOBS].map(|engine| engine.current(state));
        let new_offers = frameworks
            .into_iter()
            .flatten()
            .flat_map(|framework| &framework.offers)
            .filter(|id| id.0 >= self.first_unseen_offer)
            .filter_map(|id| state.offer(*id));
        // Each new offer uses up the first matching plan for its agent.
        for offer in new_offers {
            let claimant = claimants.get(&offer.id).copied();
            if let Some(entries) = plans_by_agent.get_mut(&offer.agent)
                && let Some(index) = entries.iter().position(|(plan, assignment)| {
                    may_take_offer(&assignment.owner, claimant) && is_as_planned(offer, plan)
                })
            {
                let (_, assignment) = entries.remove(index);
                self.offers.insert(offer.id, assignment);
            }
        }
        planned.extend(plans_by_agent.into_values().flatten());
    }

    /// A claim names its app, so a new leader can assign its offers without a plan. A claim has no
    /// count of tasks, so each such offer counts as one.
    fn assign_offers_of_app_claims(&mut self, state: &State) {
        for claim in state
            .claims()
            .filter(|claim| SERVICES.has_id(claim.framework.as_str()))
        {
            for id in claim.offers().filter(|id| state.offer(*id).is_some()) {
                self.offers.entry(id).or_insert_with(|| Assignment {
                    owner: Owner::from_text(&claim.owner),
                    n_tasks: 1,
                });
            }
        }
    }
}

/// Whether an offer may be assigned to `owner`. `claimant` is the owner of the claim that lists the offer, if any.
fn may_take_offer(owner: &Owner, claimant: Option<&str>) -> bool {
    let Some(claimant) = claimant else {
        return true;
    };
    // The job engine finds the offers of a run's claim in the state, so only apps get an assignment for theirs.
    owner.as_app().is_some() && Owner::from_text(claimant) == *owner
}

/// Compares an offer with a plan for the same agent. Offers that agree in these fields are interchangeable.
fn is_as_planned(offer: &Offer, plan: &OfferPlan) -> bool {
    plan.framework == offer.framework
        && plan.role == offer.role
        && plan.resources == offer.resources
}
