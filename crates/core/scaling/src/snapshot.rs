//! The groups and machines of one round, joined with their agents.
//!
//! A *round* is one pass of the scaler. A *machine* is a server that the operator's *machine program* creates
//! for an agent group; its *record* is its document in the replicated state. An agent names its machine and
//! its group in its attributes. A machine that exists but belongs to no group is an *orphan*.

use std::collections::{BTreeMap, BTreeSet};

use regency_state::State;
use regency_state::model::{Agent, Evacuation};
use regency_types::ClusterTime;
use regency_workload::constraint::{Host, Hosts};
use regency_workload::restore;

use crate::ScalerInputs;
use crate::document::{Group, Machine, MachinePhase, ScalingDocument as _};
use crate::name::{GroupName, MachineName};
use crate::template::MACHINE_ATTRIBUTE;

/// A machine with its agent.
#[derive(Debug)]
pub(crate) struct GroupMember<'a> {
    pub(crate) name: MachineName,
    pub(crate) record: Machine,
    pub(crate) agent: Option<&'a Agent>,
}

impl GroupMember<'_> {
    pub(crate) fn is_booting(&self) -> bool {
        self.agent.is_none() && self.record.phase == MachinePhase::Requested
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.agent.is_some_and(|agent| {
            matches!(
                agent.evacuation,
                Some(Evacuation::ScaleIn | Evacuation::Decommission)
            )
        })
    }

    /// Whether the machine counts for the minimum of its group.
    pub(crate) fn is_staying(&self) -> bool {
        self.is_booting() || (self.agent.is_some() && !self.is_leaving())
    }

    pub(crate) fn state_name(&self) -> &'static str {
        match self.agent {
            None if self.is_booting() => "requested",
            None => "destroying",
            Some(agent) if !agent.is_registered() => "unreachable",
            Some(_) if self.is_leaving() => "leaving",
            Some(_) => "running",
        }
    }
}

#[derive(Debug)]
pub(crate) struct GroupSnapshot<'a> {
    pub(crate) hosts: &'a Hosts,
    pub(crate) groups: BTreeMap<GroupName, Group>,
    pub(crate) members: Vec<GroupMember<'a>>,
    /// The agents that name a machine without a record.
    pub(crate) agents_without_record: BTreeMap<MachineName, &'a Agent>,
    /// The machines whose record or group cannot be read. They are neither members nor orphans, so no round acts on them.
    pub(crate) unreadable_machines: BTreeSet<MachineName>,
    /// For each machine whose record cannot be read, the group that its agent names, if any.
    groups_of_unreadable_records: Vec<Option<GroupName>>,
    /// Whether at least a tenth of all agents are not connected. The fault may then be in the masters'
    /// network.
    pub(crate) has_many_disconnected_agents: bool,
    /// Whether a restored cluster does not know yet what its agents run.
    pub(crate) awaits_agents_after_restore: bool,
    restored_at: Option<ClusterTime>,
}

impl<'a> GroupSnapshot<'a> {
    /// Reads all groups and machines. Without a machine program there are no machine records, and
    /// the agents that name a group are its members.
    pub(crate) fn new(inputs: &ScalerInputs<'a>, hosts: &'a Hosts) -> Self {
        let state = inputs.state;
        let agents: Vec<_> = state
            .agents()
            .filter_map(|agent| Some((&**agent, &**hosts.get(&agent.id)?)))
            .collect();
        let n_disconnected = agents
            .iter()
            .filter(|(agent, _)| !(inputs.is_attached)(&agent.id))
            .count();
        let groups = Group::read_all(state);
        let mut snapshot = Self {
            hosts,
            groups: groups.readable,
            members: Vec::new(),
            agents_without_record: BTreeMap::new(),
            unreadable_machines: BTreeSet::new(),
            groups_of_unreadable_records: Vec::new(),
            has_many_disconnected_agents: n_disconnected > 0 && n_disconnected * 10 >= agents.len(),
            awaits_agents_after_restore: restore::awaits_agents(state),
            restored_at: restore::restored_at(state),
        };
        if inputs.program.is_none() {
            snapshot.add_members_from_agents(agents, inputs.now);
        } else {
            snapshot.join_records(state, agents_by_machine(agents), &groups.unreadable);
        }
        snapshot
    }

    fn add_members_from_agents(&mut self, agents: Vec<(&'a Agent, &Host)>, now: ClusterTime) {
        for (agent, host) in agents {
            let Some(group) = host.group() else {
                continue;
            };
            let phase = MachinePhase::Running(agent.id.clone());
            self.members.push(GroupMember {
                name: host.name.as_str().into(),
                record: Machine::new(group.into(), phase, now),
                agent: Some(agent),
            });
        }
    }

    /// Pairs each machine record with its agent. The agents that are left over have no record.
    fn join_records(
        &mut self,
        state: &'a State,
        mut agents: BTreeMap<MachineName, &'a Agent>,
        unreadable_groups: &BTreeSet<GroupName>,
    ) {
        let hosts = self.hosts;
        let machines = Machine::read_all(state);
        for name in machines.unreadable {
            let agent = agents.remove(&name);
            let group = agent.and_then(|agent| hosts.get(&agent.id)?.group());
            self.groups_of_unreadable_records
                .push(group.map(GroupName::from));
            self.unreadable_machines.insert(name);
        }
        for (name, record) in machines.readable {
            let recorded_agent = match &record.phase {
                MachinePhase::Running(id) => state.agent(id).map(|it| &**it),
                _ => None,
            };
            let agent = agents.remove(&name).or(recorded_agent);
            if unreadable_groups.contains(&record.group) {
                self.unreadable_machines.insert(name);
                continue;
            }
            self.members.push(GroupMember {
                name,
                record,
                agent,
            });
        }
        self.agents_without_record = agents;
    }

    /// Whether a record is as the restored backup had it.
    pub(crate) fn is_from_backup(&self, record: &Machine) -> bool {
        self.restored_at.is_some_and(|at| record.since <= at)
    }

    /// Whether a machine without an agent must be kept as an orphan instead of being destroyed, because it may have data.
    pub(crate) fn must_become_orphan(&self, record: &Machine) -> bool {
        if record.has_destroy_order {
            return false;
        }
        // A record from a backup does not know of volumes that were created after that backup.
        let may_have_data = record.may_have_volumes || self.is_from_backup(record);
        // Releases up to 0.3.0 kept a record for each orphan. Such a machine stays an orphan.
        may_have_data || record.is_orphan()
    }

    /// The group in the attributes of an agent, if it exists and can be read.
    pub(crate) fn group_named_by(&self, agent: &Agent) -> Option<&GroupName> {
        let name = self.hosts.get(&agent.id)?.group()?;
        Some(self.groups.get_key_value(name)?.0)
    }

    /// The number of machines that a group may still get. A machine whose group is unknown counts against the
    /// maximum of every group.
    pub(crate) fn headroom(&self, name: &GroupName) -> usize {
        let n_unreadable = self
            .groups_of_unreadable_records
            .iter()
            .filter(|group| group.as_ref().is_none_or(|group| group == name))
            .count();
        let n_machines = self.members_in(name).count() + n_unreadable;
        (self.groups[name].max as usize).saturating_sub(n_machines)
    }

    pub(crate) fn members_in<'f>(
        &'f self,
        group: &'f GroupName,
    ) -> impl Iterator<Item = &'f GroupMember<'a>> {
        self.members
            .iter()
            .filter(move |it| it.record.group == *group)
    }
}

/// The agent of each machine that is named in an agent's attributes.
fn agents_by_machine<'a>(mut agents: Vec<(&'a Agent, &Host)>) -> BTreeMap<MachineName, &'a Agent> {
    let mut by_machine = BTreeMap::new();
    // A machine has two agents if the first lost its work directory. The newest registered one
    // sorts last, and so replaces the other in the map.
    agents.sort_by_key(|(agent, _)| {
        let registered_at = agent.registered;
        (agent.is_registered(), registered_at)
    });
    for (agent, host) in agents {
        if let Some(machine) = host.value(MACHINE_ATTRIBUTE) {
            by_machine.insert(machine.into(), agent);
        }
    }
    by_machine
}
