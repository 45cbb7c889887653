//! The resources that waiting tasks lack. Preemption compares guarantees only in these.
//!
//! A *victim* is a task of a job, or a whole gang, that may be killed.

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
        let needed = || {
            SCALARS
                .into_iter()
                .zip(amounts)
                .filter(|(_, amount)| !amount.is_zero())
        };
        let total = |per_task: Milli| Milli(per_task.0.saturating_mul(request.required as i64));
        let mut scarce: BTreeSet<&str> = needed()
            .filter(|(name, per_task)| remaining_quota.is_short_of(name, total(*per_task)))
            .map(|(name, _)| name)
            .collect();
        let ignoring_quotas = RoomRules {
            quota: EnforcedQuotas::None,
            ..rules
        };
        if self
            .place(request.only_required(), ignoring_quotas)
            .is_err()
        {
            let tasks = self
                .attempts
                .victims
                .iter()
                .flat_map(|victim| &victim.tasks);
            let nodes: BTreeSet<NodeIndex> = tasks
                .filter_map(|task| self.node_index_of(&task.agent))
                .collect();
            for node_index in nodes {
                let room_after_jobs =
                    self.usable_room(node_index, request.pool(), rules.after_jobs());
                if !self.task_fits(node_index, request.shape, &room_after_jobs) {
                    continue;
                }
                // On this node, the scarce scalars are those that suffice for the fewest tasks.
                let room = self.usable_room(node_index, request.pool(), rules);
                let n_fitting = |(name, per_task): (&str, Milli)| room.scalar(name).0 / per_task.0;
                let fewest = needed().map(n_fitting).min();
                let scarcest = needed().filter(|need| Some(n_fitting(*need)) == fewest);
                scarce.extend(scarcest.map(|(name, _)| name));
            }
        }
        scarce.into_iter().map(str::to_owned).collect()
    }
}
