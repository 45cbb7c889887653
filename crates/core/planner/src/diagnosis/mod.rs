//! The search for the reason why a *demand*, the tasks that one app or run lacks, gets no *room* (unused resources).
//!
//! A *claim* keeps room for one app or run. An *assured* claim gets its room as soon as pending kills and offers have
//! ended. A *waiting* claim gets its room only when running jobs have ended.
//!
//! The cause is found by elimination. The demand is placed in the planner's model of the cluster under all rules,
//! then without the claims of others, then without quotas. The rule whose removal lets it fit is the cause. If there
//! is no such rule, the agents themselves are too small or too full. One further placement, as if all running jobs
//! had ended, shows whether waiting would help.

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
        // The demand may use the room of its own claim, and that of the instance that it replaces, so both are freed
        // for the duration of the diagnosis.
        let own_claim = self.assured_claims.get(demand.owner.as_str()).cloned();
        if let Some((quota_consumer, claimed_room)) = &own_claim {
            self.undo_set_aside_all(*quota_consumer, claimed_room);
        }
        let predecessor = demand.restart.predecessor;
        if let Some(task) = predecessor {
            self.count_as_ending(task);
        }

        let rules = self.rules_for_diagnosis(demand);
        let diagnosis = self.diagnose_required_tasks(shape, demand, run_priority, rules);

        if let Some(task) = predecessor {
            self.count_as_running(task);
        }
        if let Some((quota_consumer, claimed_room)) = &own_claim {
            self.set_aside_all(*quota_consumer, claimed_room);
        }
        diagnosis
    }

    fn rules_for_diagnosis(&self, demand: &Demand<'_>) -> RoomRules<'static> {
        let mut rules = RoomRules {
            may_borrow_guarantees: demand.may_borrow_guarantees,
            ..RoomRules::default()
        };
        if self.assured_claims.contains_key(demand.owner.as_str()) {
            // Room that is already assured need not yield to waiting claims, nor to the guarantees of other pools.
            rules.claims = AvoidedClaims::Assured;
            rules.quota = EnforcedQuotas::Limits;
        }
        rules
    }

    /// Finds what blocks the fewest tasks with which a demand can start, and whether preemption would help.
    fn diagnose_required_tasks(
        &mut self,
        shape: &Shape<'a>,
        demand: &Demand<'a>,
        run_priority: Option<u8>,
        rules: RoomRules<'_>,
    ) -> Diagnosis {
        // The checks of quotas need the pool's account, which the model may not have read yet.
        self.load_account(PoolName::from_role(shape.role()));
        self.mark_claims_ahead_of(&demand.owner);

        let n_tasks = demand.n_required();
        let request = PlacementRequest {
            required: n_tasks,
            is_gang: demand.is_gang,
            ..PlacementRequest::up_to(n_tasks, shape)
        };
        let mut diagnosis = self.diagnose_request(request, &demand.owner, rules);
        if demand.may_preempt && !diagnosis.cause.has_room() {
            diagnosis.n_victims = self.count_victims(request, run_priority, rules);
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
        // These rules show what waiting could give. Waiting claims are ignored, because they only decide who gets the
        // room of the jobs first.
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
            // No rule is in the way. Either the diagnosis is that there is room, or that room is currently offered to
            // other frameworks.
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

    /// Finds the cause for a request that does not fit even when claims are ignored: a quota, or the agents.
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
            // `OwnGuarantee` needs no cause of its own: it arises only under the rules by which a pool preempts to
            // get its guarantee back.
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
