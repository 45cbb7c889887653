//! The test of whether the cluster can do without one agent.
//!
//! A *group* is a set of similar agents that the scaler grows and shrinks. Before it removes an agent, the scaler takes
//! it out of a *trial*, a what-if copy of the cluster in which each agent is a node, and places its app instances on
//! the other nodes. A group above its maximum size must shrink, so fewer conditions apply to its agents.

use regency_planner::{Node, NodeKind, Obstacle, Owner, Trial};
use regency_state::model::Agent;
use regency_types::DurationMs;
use regency_workload::MoveObstacle;

use super::guarantees::without_nodes;
use super::{GroupSizer, count_spare_nodes};
use crate::document::Group;

/// The reason why an agent may not leave.
#[derive(Debug, thiserror::Error)]
pub(super) enum RemovalObstacle {
    /// A condition of the agent, its group or the cluster.
    #[error("{0}")]
    Condition(&'static str),
    /// Its tasks cannot be replaced on other agents, for this reason.
    #[error("{0}")]
    Irreplaceable(MoveObstacle),
    #[error("it may leave in {seconds} s")]
    IdleTime { seconds: u64 },
    #[error("the limit of its pool allows {0} no additional instance")]
    PoolLimit(Owner),
    #[error("{0} fits on no other agent in use")]
    NoRoom(Owner),
    /// The trial has reached its limit of computation, so it is unknown whether the instances fit elsewhere.
    #[error("too much else waits to try its instances elsewhere")]
    TrialBudget,
    #[error("its room is kept for the guarantee of a pool")]
    Guarantee,
    #[error("too few spare agents would be left")]
    SpareAgents,
}

impl<'a> GroupSizer<'a, '_> {
    /// Takes an agent out of the trial, and places its instances on the other nodes. After an error, the caller must
    /// roll the trial back. `node_index` is `None` if the trial has no node for the agent.
    pub(super) fn try_without_agent<'t>(
        &self,
        trial: &mut Trial<'t>,
        agent: &Agent,
        node_index: Option<usize>,
        group: &Group,
        is_group_above_max: bool,
    ) -> Result<(), RemovalObstacle>
    where
        'a: 't,
    {
        let n_spares_before = self.n_wanted_spares_present(trial);
        let ignored = self.nodes_that_hold_no_guarantee(trial, agent);
        let uncovered_before = without_nodes(trial, &ignored, |it| it.uncovered_guarantees());
        if let Some(node_index) = node_index {
            trial.set_in_use(node_index, false);
        }
        let is_usable = |node: &Node<'_>| self.may_receive_instances(node, is_group_above_max);
        let instances_to_move =
            (self.inputs.replacements)(agent).map_err(RemovalObstacle::Irreplaceable)?;
        for tasks in instances_to_move {
            trial
                .place(&tasks, is_usable)
                .map_err(|obstacle| match obstacle {
                    Obstacle::PoolLimit => RemovalObstacle::PoolLimit(tasks.owner.clone()),
                    Obstacle::NoRoom => RemovalObstacle::NoRoom(tasks.owner.clone()),
                    Obstacle::Budget => RemovalObstacle::TrialBudget,
                })?;
        }
        if is_group_above_max {
            return Ok(());
        }
        let is_needed =
            |it: &Trial<'_>| self.is_needed_for_guarantees(it, agent, &uncovered_before);
        if without_nodes(trial, &ignored, is_needed) {
            return Err(RemovalObstacle::Guarantee);
        }
        // The agent may itself be one of the empty agents that its group keeps ready.
        if self.n_wanted_spares_present(trial) != n_spares_before {
            return Err(RemovalObstacle::SpareAgents);
        }
        self.check_underused_long_enough(agent, group)
    }

    fn may_receive_instances(&self, node: &Node<'_>, is_group_above_max: bool) -> bool {
        // Booting, leaving and new machines are used only to bring a group down to its maximum.
        if node.kind != NodeKind::Active {
            return is_group_above_max;
        }
        // Filling one empty machine to empty another would restart instances, and gain nothing.
        if !is_group_above_max && node.group.is_some() && node.is_empty() {
            return false;
        }
        node.is_in_use && (self.inputs.is_attached)(&node.agent.id)
    }

    /// The number of empty agents in all groups, counting no more than each group wants to keep ready.
    fn n_wanted_spares_present(&self, trial: &Trial<'_>) -> usize {
        self.snapshot
            .groups
            .iter()
            .filter(|(_, group)| group.spare > 0)
            .map(|(name, group)| count_spare_nodes(trial, name).min(group.spare as usize))
            .sum()
    }

    fn check_underused_long_enough(
        &self,
        agent: &Agent,
        group: &Group,
    ) -> Result<(), RemovalObstacle> {
        let since = self
            .underused_since
            .get(&agent.id)
            .copied()
            .unwrap_or(self.inputs.now);
        let removable_at = since + DurationMs::from_secs(group.idle_seconds.into());
        match removable_at.since(self.inputs.now).0 {
            0 => Ok(()),
            remaining_ms => Err(RemovalObstacle::IdleTime {
                seconds: remaining_ms.div_ceil(1000),
            }),
        }
    }
}
