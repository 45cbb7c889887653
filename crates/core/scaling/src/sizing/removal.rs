//! The choice of the agents that may leave their group, and the reasons why the others stay.
//!
//! A *group* is a set of machines that are created from one template, and whose number is scaled between a minimum and
//! a maximum.
//!
//! The conditions of the agent, its group and the cluster are checked first. An agent that passes is taken out of a
//! *trial*, a what-if copy of the cluster in which each agent is a node. It may leave if its app instances fit elsewhere
//! and it has been underused for long enough. In a group above its maximum, busy agents may leave too.

use std::collections::{BTreeMap, BTreeSet};

use regency_planner::{Node, NodeKind, Trial};
use regency_state::model::Agent;
use regency_types::AgentId;
use regency_workload::every_agent::has_ordinary_tasks;
use regency_workload::framework::SERVICES;

use super::removal_trial::RemovalObstacle;
use super::{GroupSizer, SizingPlan, is_underused};
use crate::document::{Group, Machine};
use crate::name::GroupName;
use crate::program::Operation;
use crate::snapshot::GroupMember;

/// The state of a group while its agents are considered for removal, one after another.
struct ShrinkProgress {
    /// The machines that stay, after the removals so far.
    n_staying: usize,
    /// Whether a leaving agent has tasks other than those of the apps that run on every agent.
    is_agent_with_tasks_leaving: bool,
    is_growing: bool,
}

impl ShrinkProgress {
    fn count_removal(&mut self, agent: &Agent) {
        self.n_staying -= 1;
        self.is_agent_with_tasks_leaving |= has_ordinary_tasks(agent);
    }
}

impl<'a> GroupSizer<'a, '_> {
    /// Decides for each agent of a group whether it may leave.
    pub(super) fn choose_agents_to_evacuate<'t>(
        &self,
        trial: &mut Trial<'t>,
        name: &GroupName,
        group: &Group,
        plan: &mut SizingPlan,
    ) where
        'a: 't,
    {
        let pause_reason = self.why_scale_in_is_paused(name);
        let mut progress = self.progress_before_removals(trial, name);
        let node_indexes = node_indexes_by_agent(trial);
        for (agent, machine) in self.removal_candidates(name) {
            let node_index = node_indexes.get(&agent.id).copied();
            let is_group_above_max = progress.n_staying > group.max as usize;
            let node = node_index.map(|node_index| &trial.nodes()[node_index]);
            let kept_for_claims = &plan.agents_kept_for_claims;
            let reason_to_stay = self
                .agent_reason_to_stay(agent, machine)
                .or_else(|| {
                    self.group_reason_to_stay(agent, node, group, &progress, kept_for_claims)
                })
                .or(pause_reason);
            let removal = match reason_to_stay {
                Some(reason) => Err(RemovalObstacle::Condition(reason)),
                None => trial.all_or_none(|trial| {
                    self.try_without_agent(trial, agent, node_index, group, is_group_above_max)
                }),
            };
            if let Err(obstacle) = removal {
                plan.reasons_to_stay
                    .insert(agent.id.clone(), obstacle.to_string());
                continue;
            }
            progress.count_removal(agent);
            plan.agents_to_evacuate.insert(agent.id.clone());
        }
    }

    fn progress_before_removals(&self, trial: &Trial<'_>, name: &GroupName) -> ShrinkProgress {
        let mut members = self.snapshot.members_in(name);
        ShrinkProgress {
            n_staying: self.n_staying(name),
            is_agent_with_tasks_leaving: members
                .any(|member| member.is_leaving() && member.agent.is_some_and(has_ordinary_tasks)),
            is_growing: needs_further_machine(trial, name),
        }
    }

    /// The reason why no agent of a group may leave now.
    pub(crate) fn why_scale_in_is_paused(&self, group: &GroupName) -> Option<&'static str> {
        let has_failed_call = |member: &GroupMember<'_>| {
            self.has_create_failed(member) || self.has_destroy_failed(member)
        };
        // The machine program is the operator's executable that lists, creates and destroys machines.
        let program_fails = !self.calls.has_succeeded(&Operation::List)
            || self.snapshot.members_in(group).any(has_failed_call);
        if self.snapshot.awaits_agents_after_restore {
            Some("nothing leaves until the agents have reported to the restored cluster")
        } else if self.snapshot.has_many_disconnected_agents {
            Some("nothing leaves while a tenth of all agents are not connected")
        } else if self.inputs.program.is_some() && program_fails {
            Some("nothing leaves until the calls of the machine program succeed")
        } else {
            None
        }
    }

    fn has_destroy_failed(&self, member: &GroupMember<'_>) -> bool {
        let destroy = Operation::Destroy(member.name.clone());
        self.calls.failure(&destroy).is_some()
    }

    /// The agents of a group that are not leaving, with their machines, in the order in which they are tried: by the
    /// number of tasks that cannot be moved, then by that of all tasks, then the oldest template first.
    fn removal_candidates<'s>(&'s self, name: &'s GroupName) -> Vec<(&'s Agent, &'s Machine)> {
        let mut candidates: Vec<_> = self
            .snapshot
            .members_in(name)
            .filter(|member| member.is_staying())
            .filter_map(|member| Some((member.agent?, &member.record)))
            .collect();
        candidates.sort_by_cached_key(|(agent, machine)| {
            let tasks = agent.tasks.iter();
            // Only the instances of apps can be moved.
            let unmovable = tasks.filter(|task| !SERVICES.has_id(task.framework.as_str()));
            // `revision` is that of the template from which the machine was created.
            (unmovable.count(), agent.tasks.len(), machine.revision)
        });
        candidates
    }

    /// The reason why an agent must stay whatever the size and load of its group.
    fn agent_reason_to_stay(&self, agent: &Agent, machine: &Machine) -> Option<&'static str> {
        if !(self.inputs.is_attached)(&agent.id) {
            Some("its agent is not connected")
        } else if agent.deactivated {
            Some("an operator has deactivated it")
        } else if !agent.checkpointed.is_empty() {
            Some("it has volumes or reservations")
        } else if machine.may_have_unreported_volumes {
            Some(
                "it may have volumes that the restored backup lacks; check, then run 'regency agents gone'",
            )
        } else {
            None
        }
    }

    /// The reason why a group cannot do without an agent now. `node` is that agent in the trial.
    fn group_reason_to_stay(
        &self,
        agent: &Agent,
        node: Option<&Node<'_>>,
        group: &Group,
        progress: &ShrinkProgress,
        agents_kept_for_claims: &BTreeSet<AgentId>,
    ) -> Option<&'static str> {
        if progress.n_staying <= group.min as usize {
            return Some("the group is at its minimum");
        }
        // Demand keeps an agent only while the group is within its maximum.
        if progress.n_staying <= group.max as usize {
            if !is_underused(self.inputs.state, agent) {
                return Some("it is at least half used");
            }
            if node.is_some_and(|node| node.n_placed > 0) {
                return Some("other work is about to use it");
            }
            if agents_kept_for_claims.contains(&agent.id) {
                return Some("other work waits for it");
            }
            if self.has_assured_claim(agent) {
                return Some("its room is kept for work that is about to start");
            }
            if progress.is_growing {
                return Some("the group is growing");
            }
        }
        if progress.is_agent_with_tasks_leaving && has_ordinary_tasks(agent) {
            return Some("another agent with tasks is leaving");
        }
        None
    }

    /// Whether room that is free on the agent, or being freed, is kept for an app or job.
    fn has_assured_claim(&self, agent: &Agent) -> bool {
        let mut claims = self.inputs.state.claims();
        claims.any(|claim| claim.is_assured && claim.parts.contains_key(&agent.id))
    }
}

/// Whether the active agents did not suffice, so that the trial uses a booting, leaving or new machine of a group.
fn needs_further_machine(trial: &Trial<'_>, group: &GroupName) -> bool {
    trial.nodes().iter().any(|node| {
        node.group == Some(group.as_str()) && node.is_in_use && node.kind != NodeKind::Active
    })
}

fn node_indexes_by_agent(trial: &Trial<'_>) -> BTreeMap<AgentId, usize> {
    let nodes = trial.nodes().iter().enumerate();
    nodes
        .map(|(node_index, node)| (node.agent.id.clone(), node_index))
        .collect()
}
