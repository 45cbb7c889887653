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
        let (unchanged_app_claims, changed_app_claims): (Vec<_>, Vec<_>) = self
            .kept_rooms
            .iter()
            .map(|(owner, room)| room.assured_claim(cluster, owner))
            .partition(|request| is_up_to_date(state, request, now));
        // The changes are applied in order, so releases come first: an app's changed claim is released here, and stored
        // again below.
        let mut batch = ClaimBatch {
            changes: self.releases(cluster, &unchanged_app_claims),
            offered_room: self.offered_untouched_claims(state),
            run_claims_to_offer: Vec::new(),
        };

        // The room in which an app's successors can start now becomes a second claim, so that the rest of its kept room
        // stays without an offer.
        for (owner, room) in &self.restarts {
            batch.put_and_offer(ClaimRequest {
                owner: owner.starting_key(),
                ..room.assured_claim(cluster, owner)
            });
        }
        for request in changed_app_claims {
            batch.put(request);
        }
        for claim in &self.retained_run_claims {
            batch.retain_run_claim(state, claim, now);
        }
        for claim in &self.new_run_claims {
            batch.put_new_run_claim(claim.room.assured_claim(cluster, &claim.owner));
        }

        let ClaimBatch {
            mut changes,
            offered_room,
            run_claims_to_offer,
        } = batch;
        changes.extend(self.waiting_claim_changes(cluster, now));
        // Runs get their offers last, and only if their claims fit beside all the room that is offered already.
        changes.extend(self.offers_of_run_claims(cluster, &run_claims_to_offer, offered_room));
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

/// The changes so far, and what is needed to decide on the offers to runs afterwards.
struct ClaimBatch {
    changes: Vec<ClaimChange>,
    /// The claimed room that has an offer, or gets one by `changes`.
    offered_room: OfferedClaims,
    /// The assured claims of runs, each with only the parts that still need an offer.
    run_claims_to_offer: Vec<ClaimRequest>,
}

impl ClaimBatch {
    fn put(&mut self, request: ClaimRequest) {
        self.changes.push(ClaimChange::Put(request));
    }

    fn put_and_offer(&mut self, request: ClaimRequest) {
        let offer = ClaimChange::Offer(request.owner.clone());
        self.offered_room.add(&request.role, &request.resources);
        self.put(request);
        self.changes.push(offer);
    }

    fn put_new_run_claim(&mut self, request: ClaimRequest) {
        self.put(request.clone());
        self.run_claims_to_offer.push(request);
    }

    /// Renews the stored claim of a run if that is due, and notes which of its parts need an offer.
    fn retain_run_claim(&mut self, state: &State, claim: &Claim, now: ClusterTime) {
        let mut request = to_request(claim);
        if is_expiring(claim, now) {
            // A renewed claim needs all its offers again, because renewal detaches them from it.
            self.put(request.clone());
        } else {
            let has_offer =
                |agent: &AgentId| state.unoffered_parts(claim).all(|(id, _)| id != agent);
            let offered_parts = request
                .resources
                .extract_if(.., |agent, _| has_offer(agent));
            self.offered_room.add(&claim.role, &offered_parts.collect());
        }
        if !request.resources.is_empty() {
            self.run_claims_to_offer.push(request);
        }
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
