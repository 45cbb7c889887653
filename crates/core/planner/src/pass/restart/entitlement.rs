//! The *entitlement* of a restarting app: its right to the nodes (agents) and the quota that it had before. The planner
//! places the app's replacement tasks by it, so that queued work does not take its resources during a restart.
//!
//! *Room* means resources on particular nodes. A *claim* keeps room for one app or job run. An *assured* claim has room
//! that is free or is being freed, whereas a *waiting* claim still waits for running jobs to end.
//!
//! A *pool* is a top-level role. Its quota has *limits* on what it may use, and a *guarantee*, an amount that other
//! pools must normally leave available for it.

use std::collections::BTreeSet;

use regency_resources::{Quantities, Resources};
use regency_state::model::Task;
use regency_state::quota_amounts;

use crate::cluster::{NodeIndex, PoolName, RoomByNode};
use crate::pass::Pass;
use crate::placement::{Placement, PlacementRequest};
use crate::room_rules::{AvoidedClaims, EnforcedQuotas, RoomRules};

/// The room that an app has a right to.
#[derive(Default)]
pub(super) struct Entitlement {
    pub(super) nodes: BTreeSet<NodeIndex>,
    /// The amounts that the app had already. It may take that much again even if other pools then lack their
    /// guarantees.
    pub(super) previous_amounts: Quantities,
}

impl Entitlement {
    pub(super) fn add_room(&mut self, node_index: NodeIndex, resources: &Resources) {
        self.nodes.insert(node_index);
        self.previous_amounts.add_all(&quota_amounts(resources));
    }

    /// Adds the room of a replaced task. If the app has moved to `pool` from another pool, only the task's node counts.
    /// Otherwise the app could take resources that are guaranteed to its old pool along into the new one.
    fn add_task(&mut self, node_index: NodeIndex, task: &Task, pool: PoolName<'_>) {
        self.nodes.insert(node_index);
        if PoolName::from_role(&task.role) == pool {
            self.previous_amounts
                .add_all(&quota_amounts(&task.resources));
        }
    }
}

impl<'a> Pass<'_, 'a> {
    /// The nodes and the quota that an app had in its stored claim and in `replaced_tasks`, and may take again.
    pub(super) fn entitlement_from(
        &self,
        stored_room: &RoomByNode,
        replaced_tasks: &[&Task],
        pool: PoolName<'_>,
    ) -> Entitlement {
        let mut entitlement = Entitlement::default();
        for (node_index, resources) in stored_room {
            entitlement.add_room(*node_index, resources);
        }
        for task in replaced_tasks {
            if let Some(node_index) = self.cluster.usable_node_index_of(&task.agent) {
                entitlement.add_task(node_index, task, pool);
            }
        }
        entitlement
    }

    /// Places up to `wanted` tasks on the nodes of an entitlement. They go before the waiting claims of other apps and
    /// runs, but leave the room of assured claims alone.
    pub(super) fn place_entitled(
        &self,
        entitlement: &Entitlement,
        request: PlacementRequest<'_, 'a>,
        wanted: usize,
        rules: RoomRules<'_>,
    ) -> Option<Placement> {
        let place = |quota| {
            let rules = RoomRules {
                claims: AvoidedClaims::Assured,
                quota,
                ..rules
            };
            let nodes = entitlement.nodes.iter().copied();
            self.cluster
                .place_on(nodes, PlacementRequest { wanted, ..request }, rules)
                .ok()
        };
        // The guarantees of other pools apply only if the tasks need more than the app had.
        let ignoring_guarantees = place(EnforcedQuotas::Limits)?;
        if entitlement
            .previous_amounts
            .contains(&charged_sum(&ignoring_guarantees))
        {
            Some(ignoring_guarantees)
        } else {
            place(EnforcedQuotas::All)
        }
    }
}

/// The sum of a placement, as far as it counts against quotas.
pub(super) fn charged_sum(placement: &Placement) -> Quantities {
    let mut sum = Quantities::new();
    for (_, resources) in placement {
        sum.add_all(&quota_amounts(resources));
    }
    sum
}
