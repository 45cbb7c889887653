//! The commitments that a pass starts from: outstanding offers, running tasks of jobs, and the
//! stored claims of runs. They are added to the model before any new room is given out.
//!
//! Offers go to the engines, which are the built-in frameworks of apps and jobs, or to outside frameworks.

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

    /// Marks the offers of outside frameworks that work has awaited for `OFFER_WAIT_MAX`. A claim of a
    /// higher pool may rescind them.
    pub(super) fn mark_overdue_offers(&mut self) {
        let awaited = self.previous_timers.awaited_offers.iter();
        let overdue = awaited.filter(|(_, since)| self.now.since(**since) >= OFFER_WAIT_MAX);
        self.cluster.overdue_offers = overdue.map(|(id, _)| *id).collect();
    }

    /// Adds the tasks and the claims of runs, and the outside frameworks that compete with them.
    pub(super) fn add_runs(&mut self, runs: Option<&mut RunDemands<'a>>, uses_pools: bool) {
        let state = self.cluster.state;
        let is_of_run = |claim: &&'a Claim| JOBS.has_id(claim.framework.as_str());
        let Some(runs) = runs else {
            // The job engine has not reported which runs still wait, so all their claims stay.
            for claim in state.claims().map(AsRef::as_ref).filter(is_of_run) {
                self.cluster.add_claim(claim);
                self.decisions.leave_untouched(claim);
            }
            return;
        };
        self.queue.n_running = std::mem::take(&mut runs.n_running);
        if uses_pools && let Some(list_active_runs) = &runs.list_active_runs {
            self.cluster.add_runs(&list_active_runs(), self.now);
        }
        for claim in runs.claims.iter().copied() {
            self.add_run_claim(claim);
        }
        if uses_pools {
            self.add_outside_frameworks();
        }
    }

    /// Adds the stored claim of a run to the model, if it is still valid. If it is also assured (its
    /// resources are free, or their tasks are being killed), it stays stored and counts as promised to
    /// the run. An invalid claim is not retained, so the end of the pass releases it.
    fn add_run_claim(&mut self, claim: &'a Claim) {
        let framework = self.cluster.state.framework(&claim.framework);
        let has_role =
            framework.is_some_and(|framework| framework.spec.roles.contains(&claim.role));
        if !has_role {
            return;
        }
        let is_added = self.cluster.add_claim(claim);
        if is_added && claim.is_assured {
            self.decisions.retain_run_claim(claim);
            let cpus = claim
                .parts
                .values()
                .map(|part| part.resources.scalar("cpus"));
            let promised = self
                .queue
                .promised_by_owner
                .entry(Owner::from_text(&claim.owner));
            promised.or_default().claimed_cpus = cpus.sum();
        }
    }

    /// Adds the pools of outside frameworks to the model, and notes where they wait for room.
    fn add_outside_frameworks(&mut self) {
        let state = self.cluster.state;
        for member in memberships(state) {
            let pool = PoolName::from_role(member.pool);
            self.cluster.load_account(pool);
            // A framework that has declined nothing may take whatever becomes free.
            let has_declined_nothing = member.framework.filters.is_empty();
            if member.wants_offers && has_declined_nothing {
                self.pools.entry(pool).or_default().unserved = Some(UnservedDemand::Framework);
            }
        }
    }
}
