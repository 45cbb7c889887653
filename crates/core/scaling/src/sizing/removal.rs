//! The choice of the agents that may leave their group, and the reasons why the others stay.
//!
//! Each candidate is taken out of a *trial*, a what-if copy of the cluster in which each agent is a *node*. It may
//! leave if its instances fit elsewhere, and it has been underused for long enough.
//!
//! - An *instance* is a task of an app. Unlike other tasks, it can be replaced on another agent.
//! - A *spare* agent is an empty one that a group keeps ready.
//! - An agent is *surplus* while its group is above its maximum. It may then leave even if it is busy.
//! - An *assured claim* keeps room that is free, or being freed, for one app or job.
//!
//! The *machine program* is the operator's program that lists, creates and destroys machines.

use std::collections::{BTreeMap, BTreeSet};

use regency_planner::{Node, NodeKind, Obstacle, Owner, Trial};
use regency_resources::Milli;
use regency_state::State;
use regency_state::model::Agent;
use regency_types::{AgentId, DurationMs};
use regency_workload::MoveObstacle;
use regency_workload::every_agent::{self, has_other_tasks};
use regency_workload::framework::SERVICES;

use super::{GroupSizer, SizingPlan, n_spare};
use crate::document::{Group, Machine};
use crate::lifecycle::has_partial_inventory;
use crate::name::GroupName;
use crate::program::Operation;
use crate::snapshot::Member;

/// The state of a group while its agents are considered for removal, one after another.
struct ShrinkProgress {
    /// The machines that stay, after the removals so far.
    size: usize,
    /// Whether a leaving agent has *other tasks*: any but those of the apps that run on every agent.
    is_evacuating: bool,
    /// Whether the trial uses a booting, leaving or new machine of the group.
    is_growing: bool,
}

/// The reason why an agent may not leave.
#[derive(Debug, thiserror::Error)]
enum RemovalObstacle {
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
    #[error("too much else waits to try its instances elsewhere")]
    TrialBudget,
    #[error("without it, jobs would be preempted for the guarantee of a framework")]
    FrameworkGuarantee,
    #[error("too few spare agents would be left")]
    SpareAgents,
}

/// Whether less than half of each main resource is allocated. The apps that run on every agent do not count:
/// if they take 2 of 8 CPUs, other tasks must use less than 3.
pub(crate) fn is_underused(state: &State, agent: &Agent) -> bool {
    let keys = agent
        .tasks
        .iter()
        .filter(|key| every_agent::is_instance(key));
    let instances: Vec<_> = keys
        .filter_map(|key| state.task(key))
        .filter(|task| task.is_charged())
        .collect();
    ["cpus", "mem", "gpus"].into_iter().all(|name| {
        let overhead: Milli = instances
            .iter()
            .map(|task| task.resources.scalar(name))
            .sum();
        let used = agent.allocated.scalar(name) - overhead;
        used.is_zero() || used + used < agent.total.scalar(name) - overhead
    })
}

impl<'a> GroupSizer<'a, '_> {
    /// The reason why no agent of a group may leave now.
    pub(crate) fn freeze_reason(&self, group: &GroupName) -> Option<&'static str> {
        let has_failed_call = |member: &Member<'_>| {
            self.cannot_be_created(member) || self.cannot_be_destroyed(member)
        };
        let program_fails = !self.calls.has_succeeded(&Operation::List)
            || self.snapshot.members_in(group).any(has_failed_call);
        if self.snapshot.awaits_agents {
            Some("nothing leaves until the agents have reported to the restored cluster")
        } else if self.snapshot.has_outage {
            Some("nothing leaves while a tenth of all agents are not connected")
        } else {
            (self.inputs.program.is_some() && program_fails)
                .then_some("nothing leaves until the calls of the machine program succeed")
        }
    }

    fn cannot_be_destroyed(&self, member: &Member<'_>) -> bool {
        let destroy = Operation::Destroy(member.name.clone());
        self.calls.failure(&destroy).is_some()
    }

    /// The agents of a group that are not leaving, with their machines, in the order in which they are tried: by the
    /// number of tasks that cannot be moved, then by that of all tasks, then the oldest template first.
    fn removal_candidates<'s>(&'s self, name: &'s GroupName) -> Vec<(&'s Agent, &'s Machine)> {
        let mut candidates: Vec<_> = self
            .snapshot
            .members_in(name)
            .filter(|member| member.stays())
            .filter_map(|member| Some((member.agent?, &member.record)))
            .collect();
        candidates.sort_by_cached_key(|(agent, record)| {
            let tasks = agent.tasks.iter();
            let unmovable = tasks.filter(|task| !SERVICES.has_id(task.framework.as_str()));
            (unmovable.count(), agent.tasks.len(), record.revision)
        });
        candidates
    }

    /// Decides for each agent of a group whether it may leave.
    pub(super) fn shrink<'t>(
        &self,
        trial: &mut Trial<'t>,
        name: &GroupName,
        group: &Group,
        plan: &mut SizingPlan,
    ) where
        'a: 't,
    {
        let mut members = self.snapshot.members_in(name);
        let freeze = self.freeze_reason(name);
        let mut progress = ShrinkProgress {
            size: self.n_staying(name),
            is_evacuating: members
                .any(|member| member.is_leaving() && member.agent.is_some_and(has_other_tasks)),
            is_growing: trial.nodes().iter().any(|node| {
                node.group == Some(name.as_str()) && node.is_in_use && node.kind != NodeKind::Active
            }),
        };
        let node_indexes: BTreeMap<_, _> = trial
            .nodes()
            .iter()
            .enumerate()
            .map(|(node_index, node)| (node.agent.id.clone(), node_index))
            .collect();
        for (agent, record) in self.removal_candidates(name) {
            let node_index = node_indexes.get(&agent.id).copied();
            let is_surplus = progress.size > group.max as usize;
            let node = node_index.map(|node_index| &trial.nodes()[node_index]);
            let reason = self
                .agent_reason_to_stay(agent, record)
                .or_else(|| self.group_reason_to_stay(agent, node, group, &progress, &plan.wanted))
                .or(freeze);
            let verdict = match reason {
                Some(reason) => Err(RemovalObstacle::Condition(reason)),
                None => trial.all_or_none(|trial| {
                    self.vacate(trial, agent, node_index, is_surplus)?;
                    if is_surplus {
                        Ok(())
                    } else {
                        self.check_idle(agent, group)
                    }
                }),
            };
            match verdict {
                Ok(()) => {
                    progress.size -= 1;
                    progress.is_evacuating |= has_other_tasks(agent);
                    plan.removable.insert(agent.id.clone());
                }
                Err(obstacle) => {
                    plan.reasons.insert(agent.id.clone(), obstacle.to_string());
                }
            }
        }
    }

    /// The reason why an agent must stay whatever the size and load of its group.
    fn agent_reason_to_stay(&self, agent: &Agent, record: &Machine) -> Option<&'static str> {
        if !(self.inputs.is_attached)(&agent.id) {
            Some("its agent is not connected")
        } else if agent.deactivated {
            Some("an operator has deactivated it")
        } else if !agent.checkpointed.is_empty() {
            Some("it has volumes or reservations")
        } else if has_partial_inventory(self.inputs.state, record, agent) {
            Some(
                "it may have volumes that the restored backup lacks; check, then run 'regency agents gone'",
            )
        } else {
            None
        }
    }

    /// The reason why a group cannot do without an agent now. `node` is that agent in the trial, and `wanted` are the
    /// agents that waiting work needs.
    fn group_reason_to_stay(
        &self,
        agent: &Agent,
        node: Option<&Node<'_>>,
        group: &Group,
        progress: &ShrinkProgress,
        wanted: &BTreeSet<AgentId>,
    ) -> Option<&'static str> {
        if progress.size <= group.min as usize {
            return Some("the group is at its minimum");
        }
        // Demand keeps an agent only while the group is within its maximum.
        if progress.size <= group.max as usize {
            if !is_underused(self.inputs.state, agent) {
                return Some("it is at least half used");
            }
            if node.is_some_and(|node| node.n_placed > 0) {
                return Some("other work is about to use it");
            }
            if wanted.contains(&agent.id) {
                return Some("other work waits for it");
            }
            if self.has_assured_claim(agent) {
                return Some("its room is kept for work that is about to start");
            }
            if progress.is_growing {
                return Some("the group is growing");
            }
        }
        if progress.is_evacuating && has_other_tasks(agent) {
            return Some("another agent with tasks is leaving");
        }
        None
    }

    fn has_assured_claim(&self, agent: &Agent) -> bool {
        let mut claims = self.inputs.state.claims();
        claims.any(|it| it.is_assured && it.parts.contains_key(&agent.id))
    }

    fn check_idle(&self, agent: &Agent, group: &Group) -> Result<(), RemovalObstacle> {
        let since = self
            .idle_since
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

    /// Takes an agent out of the trial, and places its instances on the others.
    fn vacate<'t>(
        &self,
        trial: &mut Trial<'t>,
        agent: &Agent,
        node_index: Option<usize>,
        is_surplus: bool,
    ) -> Result<(), RemovalObstacle>
    where
        'a: 't,
    {
        let spare_groups = || {
            self.snapshot
                .groups
                .iter()
                .filter(|(_, group)| group.spare > 0)
        };
        let count_spares = |trial: &Trial<'_>| {
            spare_groups()
                .map(|(name, group)| n_spare(trial, name).min(group.spare as usize))
                .sum::<usize>()
        };
        let n_spares_before = count_spares(trial);
        // Victims are the jobs that would be preempted for the guarantees of outside frameworks.
        let n_victims_before = trial.n_victims_of_frameworks();
        if let Some(node_index) = node_index {
            trial.set_in_use(node_index, false);
        }
        // The nodes that may take the agent's instances. Booting, leaving and new ones do so only for a surplus agent.
        let usable = |node: &Node<'_>| match node.kind {
            // Filling an empty machine to empty this one would restart instances, and gain nothing.
            NodeKind::Active if !is_surplus && node.group.is_some() && node.is_empty() => false,
            NodeKind::Active => node.is_in_use && (self.inputs.is_attached)(&node.agent.id),
            _ => is_surplus,
        };
        for tasks in (self.inputs.replacements)(agent).map_err(RemovalObstacle::Irreplaceable)? {
            trial
                .place(&tasks, usable)
                .map_err(|obstacle| match obstacle {
                    Obstacle::Limit => RemovalObstacle::PoolLimit(tasks.owner.clone()),
                    Obstacle::Nodes => RemovalObstacle::NoRoom(tasks.owner.clone()),
                    Obstacle::Budget => RemovalObstacle::TrialBudget,
                })?;
        }
        if !is_surplus && trial.n_victims_of_frameworks() > n_victims_before {
            return Err(RemovalObstacle::FrameworkGuarantee);
        }
        match is_surplus || count_spares(trial) == n_spares_before {
            true => Ok(()),
            false => Err(RemovalObstacle::SpareAgents),
        }
    }
}
