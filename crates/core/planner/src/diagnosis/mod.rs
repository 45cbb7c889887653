//! The search for the reason why a *demand*, the tasks that one app or run lacks, gets no room.
//!
//! The cause is found by elimination. The demand is placed under all rules, then without the claims
//! that keep room for others, then without quotas. The rule whose removal lets it fit is the cause.
//! If there is none, the agents themselves are too small or too full.

mod agents;
mod competitors;
mod quotas;

use crate::cause::{Cause, Diagnosis};
use crate::cluster::{Cluster, Horizon, PoolName, VictimIndex};
use crate::demand::Demand;
use crate::owner::Owner;
use crate::placement::PlacementRequest;
use crate::remaining_quota::Shortage;
use crate::room_rules::{AvoidedClaims, EnforcedQuotas, RoomRules};
use crate::shape::Shape;

impl<'a> Cluster<'a> {
    /// Finds what blocks the next task of a demand, or its whole gang. `run_priority` is that of a run in
    /// its pool, and matters only if it may preempt; an app has none. The room in the model is the same afterwards.
    pub fn diagnose(
        &mut self,
        shape: &Shape<'a>,
        demand: &Demand<'a>,
        run_priority: Option<u8>,
    ) -> Diagnosis {
        // The demand may use its own claim, and the room of the instance that it replaces. Both are
        // freed for the diagnosis, and restored at the end.
        let own_claim = self.assured_claims.get(demand.owner.as_str()).cloned();
        if let Some((consumer, parts)) = &own_claim {
            self.undo_set_aside_all(*consumer, parts);
        }
        let predecessor = demand.restart.predecessor;
        if let Some(task) = predecessor {
            self.count_as_ending(task);
        }
        self.load_account(PoolName::from_role(shape.role()));
        self.mark_claims_ahead_of(&demand.owner);
        let request = PlacementRequest {
            required: demand.n_required(),
            is_gang: demand.is_gang,
            ..PlacementRequest::up_to(demand.n_required(), shape)
        };
        let mut rules = RoomRules {
            may_borrow_guarantees: demand.may_borrow_guarantees,
            ..RoomRules::default()
        };
        if own_claim.is_some() {
            // The demand's room is assured: it is free once pending kills and offers have ended. So the demand need not
            // yield to claims that still wait for room, nor to the guarantees of other pools.
            rules.claims = AvoidedClaims::Assured;
            rules.quota = EnforcedQuotas::Limits;
        }
        let mut diagnosis = self.diagnose_request(request, &demand.owner, rules);
        if demand.may_preempt && !diagnosis.cause.has_room() {
            diagnosis.n_victims = self.count_victims(request, run_priority, rules);
        }
        if let Some(task) = predecessor {
            self.count_as_running(task);
        }
        if let Some((consumer, parts)) = &own_claim {
            self.set_aside_all(*consumer, parts);
        }
        diagnosis
    }

    /// Records for each waiting claim whether it goes before `owner`, should the two be in the same pool. All do,
    /// except for the owner's own claim, and for the claim of a run if the owner is an app.
    pub(crate) fn mark_claims_ahead_of(&mut self, owner: &Owner) {
        for claim in self.waiting_claims.values_mut() {
            let is_overtaken = owner.as_app().is_some() && claim.owner.as_app().is_none();
            claim.is_first_in_pool = claim.owner != *owner && !is_overtaken;
        }
    }

    /// Finds the cause by placing the request under fewer and fewer rules.
    pub(crate) fn diagnose_request(
        &self,
        request: PlacementRequest<'_, 'a>,
        owner: &Owner,
        rules: RoomRules<'_>,
    ) -> Diagnosis {
        let after_jobs = RoomRules {
            horizon: Horizon::AfterJobs,
            claims: AvoidedClaims::Assured,
            ..rules
        };
        let ignoring_claims = RoomRules {
            claims: AvoidedClaims::None,
            ..rules
        };
        // A shortage that remains when all running jobs have ended is reported in preference to the
        // present one, because waiting does not cure it.
        let lasting_shortage = self.place(request, after_jobs).err();
        let fits_after_jobs = lasting_shortage.is_none();
        let cause = if let Ok(placement) = self.place(request, rules) {
            self.room_or_offers_cause(request, &placement, rules)
        } else {
            match self.place(request, ignoring_claims) {
                Ok(placement) => self.claims_cause(&placement, owner, request.pool()),
                Err(present_shortage) => {
                    let shortage = lasting_shortage.unwrap_or(present_shortage);
                    self.shortage_cause(request, shortage, fits_after_jobs, ignoring_claims)
                }
            }
        };
        Diagnosis {
            cause,
            fits_after_jobs,
            n_victims: None,
        }
    }

    fn shortage_cause(
        &self,
        request: PlacementRequest<'_, 'a>,
        shortage: Shortage,
        fits_after_jobs: bool,
        rules: RoomRules<'_>,
    ) -> Cause {
        match shortage {
            Shortage::Limit(resource) => self.limit_cause(request, resource, fits_after_jobs),
            Shortage::Guarantees(resource) => {
                let ignoring_quotas = RoomRules {
                    quota: EnforcedQuotas::None,
                    ..rules
                };
                let without_jobs_and_quotas = RoomRules {
                    horizon: Horizon::AfterJobs,
                    ..ignoring_quotas
                };
                // The guarantees are the cause only if the request could ever fit without them.
                if self.place(request, without_jobs_and_quotas).is_ok() {
                    self.guarantees_cause(request, resource, rules)
                } else {
                    self.agents_cause(request, ignoring_quotas)
                }
            }
            Shortage::Agents | Shortage::OwnGuarantee => self.agents_cause(request, rules),
        }
    }

    /// The number of tasks that a request would preempt; `None` if preemption makes no room for it.
    fn count_victims(
        &mut self,
        request: PlacementRequest<'_, 'a>,
        run_priority: Option<u8>,
        rules: RoomRules<'_>,
    ) -> Option<usize> {
        let (kills, _) = self.preempt_for(request, run_priority, rules)?;
        let victims: Vec<VictimIndex> = kills.into_iter().map(|(victim, _)| victim).collect();
        // `preempt_for` has booked the victims, each a task or a gang, as killed. This takes that back.
        self.undo_kills(&victims);
        Some(
            victims
                .iter()
                .map(|it| self.attempts.victims[*it].tasks.len())
                .sum(),
        )
    }
}
