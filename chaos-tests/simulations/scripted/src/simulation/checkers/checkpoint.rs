//! The oracle's cluster at the end of a tick, for the checkers that compare two of them.

use regency_types::{AgentId, Term};

use super::oracle::Cluster;
use crate::simulation::world::World;

pub(super) struct Checkpoint {
    pub(super) cluster: Cluster,
    term: Term,
    /// A machine that is installed again keeps its name, and gets a new id.
    agent_ids: Vec<AgentId>,
}

impl Checkpoint {
    /// `None` also while the log may delay or lose proposals.
    pub(super) fn read(world: &World) -> Option<Self> {
        let is_faulty = world.is_leader_dying
            || world.wall < world.log_is_slow_until
            || !world.masters.leader.in_flight.is_empty();
        if is_faulty {
            return None;
        }
        Some(Self {
            cluster: Cluster::read(world)?,
            term: world.masters.state.term()?.term,
            agent_ids: world
                .masters
                .state
                .agents()
                .map(|it| it.id.clone())
                .collect(),
        })
    }

    /// Whether it has the same leader and agents as an earlier one.
    pub(super) fn follows(&self, earlier: &Self) -> bool {
        self.term == earlier.term
            && self.agent_ids == earlier.agent_ids
            && self.cluster.agents == earlier.cluster.agents
    }
}
