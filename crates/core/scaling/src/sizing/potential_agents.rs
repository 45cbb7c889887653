//! The agents that are not in use, but on which the scaler could place waiting work.
//!
//! There are three kinds: the agent that a booting machine will have, a leaving agent that could stay after all, and the
//! agent of a new machine that the maximum of its group allows. Apps with `everyAgent` start on these agents first, so
//! other work gets only the remaining resources.

use regency_planner::NodeKind;
use regency_resources::Resources;
use regency_state::model::{Agent, Evacuation};
use regency_workload::constraint::Host;
use regency_workload::every_agent::has_ordinary_tasks;

use super::GroupSizer;
use crate::document::Group;
use crate::name::{GroupName, MachineName};

/// Most machines that one round adds to a group, unless a *gang*, a set of tasks that must start together, needs more.
pub(super) const NEW_MACHINES_PER_ROUND_MAX: usize = 100;

/// An agent that is not in use but could be.
pub(super) struct PotentialAgent<'a> {
    pub(super) kind: NodeKind,
    pub(super) group: &'a GroupName,
    pub(super) agent: Agent,
    pub(super) host: Host,
}

impl<'a> GroupSizer<'a, '_> {
    /// The agents that are not in use but could be. Groups with a boot failure come last. Otherwise groups
    /// without GPUs come first, then those of smaller machines.
    pub(super) fn potential_agents(&self) -> Vec<PotentialAgent<'a>> {
        let mut groups: Vec<_> = self.snapshot.groups.iter().collect();
        groups.sort_by_cached_key(|(_, group)| {
            let machine_size = ["gpus", "cpus", "mem"]
                .map(|name| group.template.expected_resources().scalar(name));
            (group.boot_failure.is_some(), machine_size)
        });
        let gang_sizes = self.inputs.pending.iter().map(|tasks| tasks.gang_size);
        let new_machines_max = gang_sizes.fold(NEW_MACHINES_PER_ROUND_MAX, usize::max);
        let may_grow = !self.inputs.pending.is_empty()
            || self.has_guarantees()
            || groups
                .iter()
                .any(|(name, group)| self.may_need_machines(name, group));
        let mut potential_agents = Vec::new();
        for (name, group) in groups {
            self.add_booting_agents(name, group, &mut potential_agents);
            self.add_leaving_agents(name, group, &mut potential_agents);
            if may_grow && !self.is_backing_off(name, group) {
                let n_new = self.snapshot.headroom(name).min(new_machines_max);
                self.add_new_agents(name, group, n_new, &mut potential_agents);
            }
        }
        potential_agents
    }

    fn add_booting_agents(
        &self,
        name: &'a GroupName,
        group: &Group,
        potential_agents: &mut Vec<PotentialAgent<'a>>,
    ) {
        for member in self.snapshot.members_in(name) {
            if member.is_booting() && !self.has_create_failed(member) {
                potential_agents.push(self.future_agent(
                    NodeKind::Booting,
                    name,
                    group,
                    &member.name,
                ));
            }
        }
    }

    fn add_new_agents(
        &self,
        name: &'a GroupName,
        group: &Group,
        n_new: usize,
        potential_agents: &mut Vec<PotentialAgent<'a>>,
    ) {
        for number in 0..n_new {
            let placeholder = MachineName::from(format!("new-{name}-{number}").as_str());
            potential_agents.push(self.future_agent(NodeKind::New, name, group, &placeholder));
        }
    }

    fn future_agent(
        &self,
        kind: NodeKind,
        name: &'a GroupName,
        group: &Group,
        machine: &MachineName,
    ) -> PotentialAgent<'a> {
        let (agent, host) = self.expected_agent(name, group, machine);
        PotentialAgent {
            kind,
            group: name,
            agent,
            host,
        }
    }

    /// Adds the leaving agents of a group that could stay, as far as the group's maximum allows.
    fn add_leaving_agents(
        &self,
        name: &'a GroupName,
        group: &Group,
        potential_agents: &mut Vec<PotentialAgent<'a>>,
    ) {
        let leaving_agents = self
            .snapshot
            .members_in(name)
            .filter_map(|member| member.agent)
            .filter(|agent| agent.is_registered() && agent.evacuation == Some(Evacuation::ScaleIn))
            .filter(|agent| agent.spec.is_fit())
            // Scheduled maintenance would empty the agent again, so a new machine takes its place.
            .filter(|agent| self.inputs.state.unavailability_of(&agent.spec).is_none());
        let n_below_maximum = (group.max as usize).saturating_sub(self.n_staying(name));
        for leaving in leaving_agents.take(n_below_maximum) {
            let (agent, host) = self.agent_back_in_use(leaving);
            potential_agents.push(PotentialAgent {
                kind: NodeKind::Leaving,
                group: name,
                agent,
                host,
            });
        }
    }

    /// Whether a group may need new machines although no work waits. A group above its maximum does too, because
    /// its instances may have to move to machines of other groups.
    fn may_need_machines(&self, name: &GroupName, group: &Group) -> bool {
        let size = self.n_staying(name);
        group.spare > 0 || size < group.min as usize || size > group.max as usize
    }

    /// The expected agent of any new machine of a group. The group's name serves as its host name.
    pub(super) fn template_agent(&self, name: &GroupName, group: &Group) -> (Agent, Host) {
        self.expected_agent(name, group, &MachineName::from(name.as_str()))
    }

    /// The agent of a new machine, less what the apps on every agent will take.
    pub(super) fn expected_agent(
        &self,
        name: &GroupName,
        group: &Group,
        machine: &MachineName,
    ) -> (Agent, Host) {
        let (mut agent, host) = group.template.expected_agent(name, machine);
        agent.total = self.free_after_every_agent_apps(&agent, &host);
        (agent, host)
    }

    /// A leaving agent as it would be in use again. The `everyAgent` apps stop there once all other tasks are gone.
    /// They would return if the agent stayed, so their resources count as allocated.
    fn agent_back_in_use(&self, leaving: &Agent) -> (Agent, Host) {
        let host = Host::from_agent(leaving);
        let mut agent = Agent {
            evacuation: None,
            ..leaving.clone()
        };
        let has_stopped_every_agent_apps =
            !self.inputs.on_every_agent.is_empty() && !has_ordinary_tasks(leaving);
        if has_stopped_every_agent_apps {
            let free = self.free_after_every_agent_apps(&agent, &host);
            agent.allocated = agent.total.saturating_sub(&free);
        }
        (agent, host)
    }

    /// The resources of an empty agent that remain after the apps on every agent.
    fn free_after_every_agent_apps(&self, agent: &Agent, host: &Host) -> Resources {
        let mut free = agent.total.clone();
        // The seed only chooses among the free ports, so any value will do.
        let port_seed = 0;
        for app_needs in self.inputs.on_every_agent {
            if let Ok(fit) = app_needs.fit(agent, host, &free, port_seed) {
                free = free.saturating_sub(&fit.total());
            }
        }
        free
    }

    /// Whether a group gets no more machines for now, because its last ones failed to start.
    pub(super) fn is_backing_off(&self, name: &GroupName, group: &Group) -> bool {
        // After a boot failure, the group pauses for a third of the boot timeout. That timeout is a setting of the
        // machine program, the operator's executable that creates and destroys machines.
        let pause_ms = self
            .inputs
            .program
            .map_or(0, |program| program.boot_timeout.0 / 3);
        let has_recent_boot_failure = group
            .boot_failure
            .as_ref()
            .is_some_and(|(time, _)| self.inputs.now.since(*time).0 < pause_ms);
        has_recent_boot_failure
            || self
                .snapshot
                .members_in(name)
                .any(|member| self.has_create_failed(member))
    }
}
