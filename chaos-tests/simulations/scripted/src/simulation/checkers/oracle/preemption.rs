//! The preemptions that must happen, by the table in `docs/capacity/pools.md`. The oracle tries only the obvious sets of victims.

use super::{Cluster, Demand, Origin, Task};
use crate::simulation::definitions::JobKind;
use crate::simulation::machine::Workload;

impl Cluster {
    /// Whether a demand stays within its guarantee, and fits after preemptions in other pools.
    pub(crate) fn can_reclaim(&self, demand: &Demand) -> bool {
        // For a framework only the sum is freed, on whichever agents.
        let is_freed = matches!(demand.origin, Origin::Outside)
            && self.free() >= self.unused_guarantee(demand.pool);
        !is_freed
            && self.is_within_guarantee(demand)
            && self.fits_after_preemption(demand, |it| it.allocation.pool != demand.pool)
    }

    /// Whether a demand fits after preemptions of lower priorities, in its own pool or in others.
    pub(crate) fn can_preempt(&self, demand: &Demand) -> bool {
        let is_lower_in_pool = |task: &Task| demand.precedes_in_pool(task);
        let is_in_lower_pool = |task: &Task| {
            self.pool(&task.allocation.pool).priority < self.pool(demand.pool).priority
        };
        !matches!(demand.origin, Origin::Outside)
            && (self.fits_after_preemption(demand, is_lower_in_pool)
                || self.fits_after_preemption(demand, is_in_lower_pool))
    }

    /// Tries each single victim, the victims of each pool, and all. Other pools must keep their guarantees.
    fn fits_after_preemption(&self, demand: &Demand, is_eligible: impl Fn(&Task) -> bool) -> bool {
        let is_candidate =
            |it: &Task| it.is_preemptible() && it.has_min_run_time && is_eligible(it);
        let suffices = |is_chosen: &dyn Fn(&Task) -> bool| {
            let after = self.without(|it| is_candidate(it) && is_chosen(it));
            let mut others = self.pools.keys().filter(|it| *it != demand.pool);
            others.all(|it| after.unused_guarantee(it) == self.unused_guarantee(it))
                && after.fits(demand)
        };
        let mut candidates = self.tasks.iter().filter(|it| is_candidate(it));
        demand.may_preempt
            && candidates.any(|victim| {
                let is_gang =
                    matches!(victim.workload, Workload::Job(job) if job.kind == JobKind::Gang);
                suffices(&|it| it.pid == victim.pid || (is_gang && it.owner == victim.owner))
                    || suffices(&|it| it.allocation.pool == victim.allocation.pool)
                    || suffices(&|_| true)
            })
    }
}
