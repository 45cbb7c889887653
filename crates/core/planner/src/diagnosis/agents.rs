//! The cause for tasks that too few agents have room for. A *miss* is an agent on which one task does
//! not fit, and a *shape* is what that task needs.

use regency_resources::Resources;
use regency_workload::explain::nearest_miss;
use regency_workload::fit::Mismatch;

use crate::cause::Cause;
use crate::cluster::{Cluster, Horizon, Node};
use crate::placement::PlacementRequest;
use crate::room_rules::RoomRules;
use crate::shape::Shape;

impl<'a> Cluster<'a> {
    /// The cause for a request that too few agents have room for, with what the best of them lack.
    pub(super) fn agents_cause(
        &self,
        request: PlacementRequest<'_, 'a>,
        rules: RoomRules<'_>,
    ) -> Cause {
        let shape = request.shape;
        let n_fitting = |horizon| {
            let rules = RoomRules { horizon, ..rules };
            let without_gang = PlacementRequest::up_to(request.required, shape);
            self.place(without_gang, rules).map_or(0, |it| it.len())
        };
        let misses = self.misses_with(shape, rules);
        let hosts: Vec<_> = misses
            .iter()
            .map(|(miss, node, _)| (miss.clone(), node.host))
            .collect();
        // An instance that must return to its persistent volumes can use only their agent, so the
        // message is about that one.
        let idle_volume = shape.volumes.as_ref().and_then(|it| it.idle.first());
        let volume_agent = idle_volume.and_then(|volume| self.state.agent(&volume.agent));
        let are_volumes_the_obstacle = matches!(hosts.first(), None | Some((Mismatch::Volumes, _)));
        let nearest = match volume_agent {
            Some(agent) if are_volumes_the_obstacle => {
                let is_available = misses.iter().any(|(_, node, _)| node.agent.id == agent.id);
                let obstacle = if is_available {
                    "and are in use"
                } else {
                    "which is not available"
                };
                format!(
                    "its persistent volumes are on {}, {obstacle}",
                    agent.spec.hostname
                )
            }
            _ => nearest_miss(
                &shape.needs.demand,
                shape.amounts_with_new_volumes(),
                &hosts,
            ),
        };
        Cause::Agents {
            nearest,
            n_fitting: n_fitting(Horizon::Soon),
            n_fitting_after_jobs: n_fitting(Horizon::AfterJobs),
        }
    }

    /// The available agents on which one task does not fit, even if claims and quotas are ignored.
    /// Each comes with its mismatch and its room, and the nearest miss is first.
    #[must_use]
    pub fn misses(&self, shape: &Shape<'_>) -> Vec<(Mismatch, &Node<'a>, Resources)> {
        self.misses_with(shape, RoomRules::default())
    }

    fn misses_with(
        &self,
        shape: &Shape<'_>,
        rules: RoomRules<'_>,
    ) -> Vec<(Mismatch, &Node<'a>, Resources)> {
        let nodes = self.nodes.iter();
        let nodes =
            nodes.filter(|it| it.is_in_use && (it.is_attached || rules.includes_detached_agents));
        let misses = nodes.filter_map(|node| {
            let room = node.room_with_claims(Horizon::Soon);
            let port_seed = 0;
            let mismatch = shape.fit(node.agent, node.host, &room, port_seed).err()?;
            Some((mismatch, node, room))
        });
        let mut misses: Vec<_> = misses.collect();
        // A greater mismatch is a nearer miss.
        misses.sort_by(|a, b| b.0.cmp(&a.0));
        misses
    }
}
