//! The first step of a planner pass, which accounts for the resources that earlier passes have given out.
//!
//! A pass finds room for waiting apps and runs in `self.cluster`, its model of the agents and pools. This step adds:
//!
//! - the outstanding offers to the *engines* (the built-in frameworks of apps and jobs), and the *claims* that keep
//!   resources for runs that cannot launch yet, so that nothing is given out twice;
//! - the running tasks of jobs, so that the pass knows what their ends or their preemption would free;
//! - the pools in which other (*outside*) frameworks wait, and the offers that those have held for too long.

use regency_state::model::Claim;
use regency_workload::framework::JOBS;

use super::{OFFER_WAIT_MAX, Pass, UnservedDemand};
use crate::assignments::Assignments;
use crate::cluster::PoolName;
use crate::demand::RunDemands;
use crate::loans::memberships;
use crate::owner::Owner;

/// For each built-in framework, the tasks that it has offers for and has not launched yet.
#[derive(Default)]
pub(super) struct Backlogs {
    pub(super) services: usize,
    pub(super) jobs: usize,
}

impl<'a> Pass<'_, 'a> {
    /// Books the offers that the engines have yet to launch on: as used in the model, and as
    /// promised to their apps and runs.
    pub(super) fn add_engine_offers(&mut self, assignments: &Assignments) -> Backlogs {
        let state = self.cluster.state;
        let mut backlogs = Backlogs::default();
        for (id, assignment) in &assignments.offers {
            let Some(offer) = state.offer(*id) else {
                continue;
            };
            self.cluster.count_engine_offer(offer, assignment.n_tasks);
            // The length of `promised.offered` counts tasks, so the offer is listed once for each task.
            let node_and_resources = (
                self.cluster.node_index_of(&offer.agent),
                offer.resources.clone(),
            );
            let promised = self
                .queue
                .promised_by_owner
                .entry(assignment.owner.clone())
                .or_default();
            promised
                .offered
                .extend(std::iter::repeat_n(node_and_resources, assignment.n_tasks));
            if assignment.owner.as_app().is_some() {
                backlogs.services += assignment.n_tasks;
            } else {
                backlogs.jobs += assignment.n_tasks;
            }
        }
        backlogs
    }

    /// Marks an offer to an outside framework as overdue if an app or run has waited `OFFER_WAIT_MAX` for its
    /// resources. The pass may rescind such an offer for a pool that ranks at least as high as the offer's pool. Pools
    /// are ranked by guarantee, priority and share.
    pub(super) fn mark_overdue_offers(&mut self) {
        let awaited = self.previous_timers.awaited_offers.iter();
        let overdue = awaited.filter(|(_, since)| self.now.since(**since) >= OFFER_WAIT_MAX);
        self.cluster.overdue_offers = overdue.map(|(id, _)| *id).collect();
    }

    /// Adds the tasks and the claims of runs to the model, and the outside frameworks that compete with them.
    ///
    /// `runs` is the job engine's report of its waiting and running runs, if it has made one. `uses_pools` is true if a
    /// pool is configured or the runs use the features of pools.
    pub(super) fn add_runs(&mut self, runs: Option<&mut RunDemands<'a>>, uses_pools: bool) {
        let Some(runs) = runs else {
            self.keep_all_run_claims();
            return;
        };
        // The queue uses the number of running tasks of each submitter to favour those who have fewer.
        self.queue.n_running = std::mem::take(&mut runs.n_running);
        // Only with pools does a pass preempt running tasks, or claim the room that their ends will free.
        if uses_pools && let Some(list_active_runs) = &runs.list_active_runs {
            self.cluster.add_runs(&list_active_runs(), self.now);
        }
        // These are the stored claims whose runs still wait. They hold resources whether or not pools are in use.
        for claim in runs.claims.iter().copied() {
            self.add_run_claim(claim);
        }
        if uses_pools {
            self.add_outside_frameworks();
        }
    }

    /// While it is unknown which runs still wait, their claims stay stored, and are neither renewed nor released.
    fn keep_all_run_claims(&mut self) {
        let state = self.cluster.state;
        let is_of_run = |claim: &&'a Claim| JOBS.has_id(claim.framework.as_str());
        for claim in state.claims().map(AsRef::as_ref).filter(is_of_run) {
            self.cluster.add_claim(claim);
            self.decisions.leave_untouched(claim);
        }
    }

    /// Adds the stored claim of a run to the model, if it is still valid. The end of the pass releases an invalid
    /// claim.
    ///
    /// A claim is *assured* if its resources are free, or the tasks that use them are being killed. The pass renews
    /// such a claim, and offers its resources to the run once they are free.
    fn add_run_claim(&mut self, claim: &'a Claim) {
        let framework = self.cluster.state.framework(&claim.framework);
        let has_role =
            framework.is_some_and(|framework| framework.spec.roles.contains(&claim.role));
        if !has_role {
            return;
        }
        let is_occupied = claim.offers().next().is_none() && !self.cluster.is_free_now(claim);
        // The model refuses a claim that has become invalid, for example because one of its agents takes no more tasks.
        let is_added = self.cluster.add_claim(claim);
        if is_added && claim.is_assured {
            self.decisions.retain_run_claim(claim);
            // The cpus are enough to tell how many tasks the claim covers: the pass divides them by the cpus of one
            // task.
            let cpus = claim
                .parts
                .values()
                .map(|part| part.resources.scalar("cpus"));
            let promised = self
                .queue
                .promised_by_owner
                .entry(Owner::from_text(&claim.owner))
                .or_default();
            promised.claimed_cpus = cpus.sum();
            promised.is_claim_occupied = is_occupied;
        }
    }

    /// Adds the pools of outside frameworks to the model, and notes where they wait for room.
    fn add_outside_frameworks(&mut self) {
        let state = self.cluster.state;
        for member in memberships(state) {
            let pool = PoolName::from_role(member.pool);
            // The account of a pool is the model's record of its quota and of the resources that it uses.
            self.cluster.load_account(pool);
            // A framework that has declined nothing may take whatever becomes free.
            let has_declined_nothing = member.framework.filters.is_empty();
            if member.wants_offers && has_declined_nothing {
                self.pools.entry(pool).or_default().unserved = Some(UnservedDemand::Framework);
            }
        }
    }
}
