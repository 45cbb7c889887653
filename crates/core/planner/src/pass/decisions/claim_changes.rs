//! The last step of a pass of the planner, which compares the claims that it has decided on with the stored ones, and
//! lists the claims to release, to store (`Put`) and to offer to their owners.
//!
//! A *claim* keeps resources (*room*) for its *owner*, an app or a run of a job, so that they are offered to no one
//! else. Its *parts* are its resources on each agent. Claims expire unless they are renewed. There are three kinds:
//!
//! - The *assured* claim of a run keeps room that is about to be free, and is offered once it is.
//! - The assured claim of an app, its *kept room*, keeps the room of ending instances for their successors.
//! - A *waiting* claim keeps room that tasks of jobs still use.
//!
//! A pass can also leave a stored claim *untouched*, neither renewed nor released, for example because it is not known
//! yet whether the owner still waits.

use std::collections::BTreeSet;

use regency_state::model::Claim;
use regency_state::{ClaimChange, ClaimRequest, State, bounds};
use regency_types::{AgentId, ClusterTime, DurationMs};

use super::claim_offers::OfferedClaims;
use super::{Decisions, NEW_CLAIMS_MAX};
use crate::cluster::Cluster;

/// Most waiting claims in the state.
const WAITING_CLAIMS_MAX: usize = bounds::CLAIMS_MAX / 4;
/// A claim is renewed when it has less than this left.
const RENEWAL_MARGIN: DurationMs = DurationMs(bounds::CLAIM_LIFE.0 / 2);

impl Decisions<'_> {
    /// The changes that turn the stored claims into those that this pass has decided on.
    pub(super) fn claim_changes(
        &self,
        cluster: &Cluster<'_>,
        now: ClusterTime,
    ) -> Vec<ClaimChange> {
        let state = cluster.state;
        // An app claims the room of its ending instances, to keep it for their successors.
        let (unchanged_app_claims, changed_app_claims): (Vec<_>, Vec<_>) = self
            .kept_rooms
            .iter()
            .map(|(owner, room)| room.assured_claim(cluster, owner))
            .partition(|request| is_up_to_date(state, request, now));
        // The changes are applied in order, so releases come first: an app's changed claim is released here, and stored
        // again below.
        let mut changes = self.releases(cluster, &unchanged_app_claims);

        // The following steps add up all claimed room that is in offers. The last step needs that sum.
        let mut offered_room = self.offered_untouched_claims(state);

        // Store the claims of apps, and offer the parts in which instances can start.
        changes.extend(self.offers_for_successors(cluster, &mut offered_room));
        changes.extend(changed_app_claims.into_iter().map(ClaimChange::Put));

        // Store the assured claims of runs, and then the waiting claims.
        let run_claims_to_offer =
            self.put_run_claims(cluster, now, &mut changes, &mut offered_room);
        changes.extend(self.waiting_claim_changes(cluster, now));

        // Runs get their offers last, and only if their claims fit beside all the room that is offered already.
        changes.extend(self.offers_of_run_claims(cluster, &run_claims_to_offer, offered_room));
        changes
    }

    /// Offers apps the part of their kept room in which a successor can start now, and adds it to `offered_room`. That
    /// part becomes a second claim, under the app's `starting_key`, so that the rest stays kept without an offer.
    fn offers_for_successors(
        &self,
        cluster: &Cluster<'_>,
        offered_room: &mut OfferedClaims,
    ) -> Vec<ClaimChange> {
        let mut changes = Vec::new();
        for (owner, room) in &self.restarts {
            let request = ClaimRequest {
                owner: owner.starting_key(),
                ..room.assured_claim(cluster, owner)
            };
            offered_room.add(&request.role, &request.resources);
            changes.push(ClaimChange::Put(request));
            changes.push(ClaimChange::Offer(owner.starting_key()));
        }
        changes
    }

    /// Sums up the stored claims that have an offer, and that this pass neither renews nor releases.
    fn offered_untouched_claims(&self, state: &State) -> OfferedClaims {
        let mut offered_room = OfferedClaims::default();
        for claim in state
            .claims()
            .filter(|claim| self.untouched_claims.contains(claim.owner.as_str()))
        {
            if claim.offers().next().is_some() {
                offered_room.add(&claim.role, &to_request(claim).resources);
            }
        }
        offered_room
    }

    /// Releases the stored claims that do not stay as they are.
    fn releases(
        &self,
        cluster: &Cluster<'_>,
        unchanged_app_claims: &[ClaimRequest],
    ) -> Vec<ClaimChange> {
        let mut staying: BTreeSet<&str> = self.untouched_claims.clone();
        // `cluster` is the planner's model, and has the waiting claims that hold at the end of the pass. If the pass
        // dropped a stored one and made a new one for the same owner, the new one has `is_stored` unset, and the old
        // one is released.
        let continued = cluster
            .waiting_claims
            .values()
            .filter(|claim| claim.is_stored);
        staying.extend(continued.map(|claim| claim.owner.as_str()));
        staying.extend(
            self.retained_run_claims
                .iter()
                .map(|claim| claim.owner.as_str()),
        );
        staying.extend(
            unchanged_app_claims
                .iter()
                .map(|claim| claim.owner.as_str()),
        );
        cluster
            .state
            .claims()
            .filter(|claim| !staying.contains(claim.owner.as_str()))
            .map(|claim| ClaimChange::Release(claim.owner.clone()))
            .collect()
    }

    /// Stores the assured claims of runs, both those retained from earlier passes and the new ones. It has three
    /// results:
    ///
    /// - `changes` gets a `Put` for each claim that is new or must be renewed.
    /// - `offered_room` gets the parts that already have an offer.
    /// - The returned requests have the remaining parts, which still need an offer.
    fn put_run_claims(
        &self,
        cluster: &Cluster<'_>,
        now: ClusterTime,
        changes: &mut Vec<ClaimChange>,
        offered_room: &mut OfferedClaims,
    ) -> Vec<ClaimRequest> {
        let state = cluster.state;
        let mut unoffered = Vec::new();
        for claim in &self.retained_run_claims {
            let mut request = to_request(claim);
            if is_expiring(claim, now) {
                // A renewed claim needs all its offers again, because renewal detaches them from it.
                changes.push(ClaimChange::Put(request.clone()));
            } else {
                let needs_offer =
                    |agent: &AgentId| state.unoffered_parts(claim).any(|(id, _)| id == agent);
                // The parts that need an offer stay in `request`, and the others move to `offered_room`.
                let offered_parts = request
                    .resources
                    .extract_if(.., |agent, _| !needs_offer(agent));
                offered_room.add(&claim.role, &offered_parts.collect());
            }
            if !request.resources.is_empty() {
                unoffered.push(request);
            }
        }
        for claim in &self.new_run_claims {
            let request = claim.room.assured_claim(cluster, &claim.owner);
            changes.push(ClaimChange::Put(request.clone()));
            unoffered.push(request);
        }
        unoffered
    }

    /// Stores the waiting claims that are new, have moved or are about to expire.
    fn waiting_claim_changes(&self, cluster: &Cluster<'_>, now: ClusterTime) -> Vec<ClaimChange> {
        let state = cluster.state;
        // `self.waiting_claims` lists the waiting claims that the pass confirmed or made at any point. Only those that
        // are still in the model, `cluster.waiting_claims`, hold at its end.
        let owners_at_end_of_pass: BTreeSet<&str> = cluster
            .waiting_claims
            .values()
            .map(|claim| claim.owner.as_str())
            .collect();
        let mut changes = Vec::new();
        let mut additions = Vec::new();
        for (owner, room) in &self.waiting_claims {
            let was_dropped_later_in_pass = !owners_at_end_of_pass.contains(owner.as_str());
            if was_dropped_later_in_pass {
                continue;
            }
            let request = room.waiting_claim(cluster, owner);
            if is_up_to_date(state, &request, now) {
                continue;
            }
            if state.claim(&request.owner).is_some() {
                changes.push(ClaimChange::Put(request));
            } else {
                additions.push(ClaimChange::Put(request));
            }
        }
        // The state has a limit on waiting claims. Only additions count against it; the others replace a stored claim.
        let n_stored = state.claims().filter(|claim| !claim.is_assured).count();
        additions.truncate(WAITING_CLAIMS_MAX.saturating_sub(n_stored));
        changes.extend(additions);
        // The size of the log entry is limited too, and there a renewal costs as much as a new claim. Additions are at
        // the end of the list, so they are the first to be left to a later pass.
        changes.truncate(NEW_CLAIMS_MAX);
        changes
    }
}

fn is_expiring(claim: &Claim, now: ClusterTime) -> bool {
    claim.expires.since(now) < RENEWAL_MARGIN
}

/// Whether the state has exactly this claim, without offers and not about to expire.
fn is_up_to_date(state: &State, request: &ClaimRequest, now: ClusterTime) -> bool {
    state.claim(&request.owner).is_some_and(|claim| {
        !is_expiring(claim, now) && claim.offers().next().is_none() && to_request(claim) == *request
    })
}

/// The request that stores a claim again as it is.
fn to_request(claim: &Claim) -> ClaimRequest {
    let parts = claim.parts.iter();
    ClaimRequest {
        owner: claim.owner.clone(),
        framework: claim.framework.clone(),
        role: claim.role.clone(),
        is_assured: claim.is_assured,
        resources: parts
            .map(|(agent, part)| (agent.clone(), part.resources.clone()))
            .collect(),
    }
}
