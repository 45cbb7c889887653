//! The port on which the first member of a gang listens for the others. A *gang* is a run whose tasks
//! start together.

use regency_resources::{Ranges, Resources, Value};
use regency_workload::offers::ip_address;

use crate::cluster::{Cluster, Horizon, NodeIndex};

impl Cluster<'_> {
    /// A port for the first member of a gang, out of `room`, the resources that it may take on its agent.
    /// Agents on one machine may list the same ports, so a port that none of the others uses is preferred.
    pub(super) fn gang_port(
        &self,
        node_index: NodeIndex,
        room: &Resources,
        role: &str,
    ) -> Option<Resources> {
        let agent = self.nodes[node_index].agent;
        let fallback = first_port(room, role)?;
        let neighbours = self
            .nodes
            .iter()
            .filter(|it| ip_address(it.agent) == ip_address(agent) && it.agent.id != agent.id);
        let mut unused = room.named("ports");
        for neighbour in neighbours {
            let ports = neighbour.agent.total.named("ports");
            let free_after_pending_kills = neighbour.unclaimed_room(Horizon::Soon);
            let taken = ports.saturating_sub(&free_after_pending_kills);
            unused = unused.saturating_sub(&taken);
        }
        first_port(&unused, role).or(Some(fallback))
    }
}

/// One port that a role may use.
fn first_port(room: &Resources, role: &str) -> Option<Resources> {
    room.iter().find_map(|(key, value)| match value {
        Value::Ranges(ranges) if key.name == "ports" && key.is_allocatable_to(role) => {
            let first = ranges.iter().next()?.begin;
            let port = Ranges::from_pairs([(first, first)])
                .ok()
                .filter(|_| first <= u16::MAX.into())?;
            Some([(key.clone(), Value::Ranges(port))].into_iter().collect())
        }
        _ => None,
    })
}
