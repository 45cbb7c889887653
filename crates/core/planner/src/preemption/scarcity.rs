//! The search for the *scarce* resources, those that waiting tasks lack. The planner determines them before it chooses
//! running tasks to kill in favour of the waiting ones.
//!
//! A *pool* is a top-level role, and its *guarantee* is the amount of each resource that is promised to it. A pool can
//! lose tasks to another pool when it uses more than its guarantee. Where possible, only the scarce resources are
//! compared. Otherwise a pool that exceeds its guarantee of plentiful memory could lose the cpus that it was promised.
//!
//! A *victim* is a task of a job that may be killed, or a set of such tasks that can only run together. A *node* is an
//! agent in the planner's model, and its *room* is its unused resources.

use std::collections::BTreeSet;

use regency_resources::Milli;
use regency_workload::fit::SCALARS;

use crate::cluster::{Cluster, NodeIndex};
use crate::placement::PlacementRequest;
use crate::remaining_quota::RemainingQuota;
use crate::room_rules::{EnforcedQuotas, RoomRules};

impl<'a> Cluster<'a> {
    /// The names of the scalar resources that a request lacks: those that quotas deny to its pool
    /// and, if it fits on no agents, those that run out first on the agents that have victims.
    pub(super) fn scarce_resources(
        &self,
        request: PlacementRequest<'_, 'a>,
        rules: RoomRules<'_>,
    ) -> Vec<String> {
        let amounts = request.shape.amounts_with_new_volumes();
        let remaining_quota = RemainingQuota::new(self, request.pool(), rules);
        let total = |per_task: Milli| Milli(per_task.0.saturating_mul(request.required as i64));
        let mut scarce: BTreeSet<&str> = needed_scalars(amounts)
            .filter(|(name, per_task)| remaining_quota.is_short_of(name, total(*per_task)))
            .map(|(name, _)| name)
            .collect();
        let ignoring_quotas = RoomRules {
            quota: EnforcedQuotas::None,
            ..rules
        };
        let lacks_room = self
            .place(request.only_required(), ignoring_quotas)
            .is_err();
        if lacks_room {
            for node_index in self.nodes_of_all_victims() {
                // Kills cannot help on a node where a task would not fit even after all jobs have ended.
                let room_after_jobs =
                    self.usable_room(node_index, request.pool(), rules.after_jobs());
                if self.task_fits(node_index, request.shape, &room_after_jobs) {
                    let room = self.usable_room(node_index, request.pool(), rules);
                    scarce.extend(first_to_run_out(amounts, |name| room.scalar(name)));
                }
            }
        }
        scarce.into_iter().map(str::to_owned).collect()
    }

    fn nodes_of_all_victims(&self) -> BTreeSet<NodeIndex> {
        // `attempts` summarizes the running tasks of all jobs.
        let victims = self.attempts.victims.iter();
        victims
            .flat_map(|victim| &victim.tasks)
            .filter_map(|task| self.node_index_of(&task.agent))
            .collect()
    }
}

/// The amounts of one task that are not zero, with their names.
fn needed_scalars(amounts: [Milli; 4]) -> impl Iterator<Item = (&'static str, Milli)> {
    SCALARS
        .into_iter()
        .zip(amounts)
        .filter(|(_, amount)| !amount.is_zero())
}

/// The scalars whose `free` amount suffices for the fewest tasks: `mem`, if there are cpus for three and memory for one.
fn first_to_run_out(amounts: [Milli; 4], free: impl Fn(&str) -> Milli) -> Vec<&'static str> {
    let n_fitting = |(name, per_task): (&str, Milli)| free(name).0 / per_task.0;
    let fewest = needed_scalars(amounts).map(n_fitting).min();
    needed_scalars(amounts)
        .filter(|need| Some(n_fitting(*need)) == fewest)
        .map(|(name, _)| name)
        .collect()
}
