//! The review of the *claims* of apps: the records in the replicated state by which earlier passes of the planner have
//! kept resources (*room*) for restarting instances.
//!
//! `Cluster::add_claim` marks the room of a claim as taken for this pass. Dropping a claim takes no action here: at its
//! end, the pass releases every stored claim for which no step has recorded anything in `self.decisions`.

use std::collections::BTreeSet;

use regency_state::model::Claim;
use regency_workload::framework::SERVICES;

use crate::cluster::PoolName;
use crate::pass::Pass;

impl<'a> Pass<'_, 'a> {
    /// Keeps the room of the claims that apps may still need. `are_apps_known` is false until the service engine has
    /// reported what its apps lack.
    pub(super) fn review_stored_app_claims(&mut self, are_apps_known: bool) {
        let state = self.cluster.state;
        let waiting_owners = self.owners_waiting_in_pool_of_claim();
        for claim in state
            .claims()
            .filter(|it| SERVICES.has_id(it.framework.as_str()))
        {
            let was_offered = claim.offers().next().is_some();
            if was_offered {
                self.keep_claim_if_fully_offered(claim);
            } else if !are_apps_known {
                // The app may still need the room.
                self.cluster.add_claim(claim);
                self.decisions.leave_untouched(claim);
            } else if waiting_owners.contains(claim.owner.as_str()) {
                // Later steps of this pass decide how much of the room the app keeps.
                self.cluster.add_claim(claim);
            }
        }
    }

    /// An app that has moved to another pool (top-level role) is left out, and so loses its claim in the old one.
    fn owners_waiting_in_pool_of_claim(&self) -> BTreeSet<&'a str> {
        let state = self.cluster.state;
        let mut owners = BTreeSet::new();
        for lane in &self.queue.lanes {
            if let Some(demand) = &lane.current_demand
                && let Some(open_role) = lane.open_roles.first()
                && let Some(claim) = state.claim(demand.owner.as_str())
                && PoolName::from_role(&claim.role) == PoolName::from_role(open_role.role)
            {
                owners.insert(claim.owner.as_str());
            }
        }
        owners
    }

    /// The offers already account for the claim's room, so it is not marked as taken a second time.
    fn keep_claim_if_fully_offered(&mut self, claim: &'a Claim) {
        let are_all_offers_outstanding = self.cluster.state.unoffered_parts(claim).next().is_none();
        if are_all_offers_outstanding {
            self.decisions.leave_until_offers_answered(claim);
        }
    }
}
