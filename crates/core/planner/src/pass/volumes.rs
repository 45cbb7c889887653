//! The offers of persistent volumes to the built-in framework of apps, which needs them in order to
//! destroy the volumes.

use super::Pass;
use crate::demand::VolumeDemand;

impl<'a> Pass<'_, 'a> {
    /// Offers the volumes if they are idle. If they are offered to another framework, waits for that offer.
    pub(super) fn offer_volumes(&mut self, volumes: &VolumeDemand<'a>) {
        let cluster = &mut self.cluster;
        let Some(node_index) = cluster.usable_node_index_of(volumes.agent) else {
            return;
        };
        let node = &cluster.nodes[node_index];
        if node.is_attached && node.availability().idle.contains(volumes.resources) {
            cluster.remove_from_idle(node_index, volumes.resources);
            self.allocator
                .withhold_from_offers(volumes.role, volumes.agent, volumes.resources);
            let n_tasks = 0;
            self.decisions.add_offer(
                &volumes.owner,
                volumes.role,
                node_index,
                volumes.resources,
                n_tasks,
            );
        } else if cluster
            .outside_offers(node_index)
            .any(|it| it.resources.contains(volumes.resources))
        {
            self.wait_for_offers_on(node_index);
        }
    }
}
