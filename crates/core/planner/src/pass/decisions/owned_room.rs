//! The resources on agents (*room*) that a pass of the planner gives to one app or job run, its *owner*. They become
//! offers to launch tasks now, or a claim that keeps them for a later launch.

use std::collections::BTreeMap;

use regency_allocator::OfferPlan;
use regency_resources::Resources;
use regency_state::ClaimRequest;

use crate::assignments::Assignment;
use crate::cluster::{Cluster, NodeIndex, RoomByNode};
use crate::owner::Owner;

/// Room of one owner in one role.
pub(crate) struct OwnedRoom<'a> {
    pub(super) role: &'a str,
    pub(super) parts: RoomByNode,
    /// The tasks on each node.
    pub(super) n_tasks: BTreeMap<NodeIndex, usize>,
}

impl<'a> OwnedRoom<'a> {
    pub(crate) fn new(role: &'a str, parts: RoomByNode) -> Self {
        Self {
            role,
            parts,
            n_tasks: BTreeMap::new(),
        }
    }

    pub(super) fn add(&mut self, node_index: NodeIndex, resources: &Resources, n_tasks: usize) {
        *self.parts.entry(node_index).or_default() += resources;
        *self.n_tasks.entry(node_index).or_default() += n_tasks;
    }

    /// A claim that waits for the tasks that use the room to end on their own.
    pub(super) fn waiting_claim(&self, cluster: &Cluster<'_>, owner: &Owner) -> ClaimRequest {
        ClaimRequest {
            is_assured: false,
            ..self.assured_claim(cluster, owner)
        }
    }

    /// A claim on room that is free, or whose tasks are being killed.
    pub(crate) fn assured_claim(&self, cluster: &Cluster<'_>, owner: &Owner) -> ClaimRequest {
        let parts = self.parts.iter();
        ClaimRequest {
            owner: owner.as_str().to_owned(),
            framework: owner.framework().id(cluster.state),
            role: self.role.to_owned(),
            is_assured: true,
            resources: parts
                .map(|(node_index, resources)| {
                    (
                        cluster.nodes[*node_index].agent.id.clone(),
                        resources.clone(),
                    )
                })
                .collect(),
        }
    }

    pub(super) fn offers(
        &self,
        cluster: &Cluster<'_>,
        owner: &Owner,
    ) -> Vec<(OfferPlan, Assignment)> {
        let framework = owner.framework().id(cluster.state);
        let offer = |(node_index, resources): (&NodeIndex, &Resources)| {
            let plan = OfferPlan {
                framework: framework.clone(),
                role: self.role.to_owned(),
                agent: cluster.nodes[*node_index].agent.id.clone(),
                resources: resources.clone(),
            };
            let assignment = Assignment {
                owner: owner.clone(),
                n_tasks: self.n_tasks[node_index],
            };
            (plan, assignment)
        };
        self.parts.iter().map(offer).collect()
    }
}
