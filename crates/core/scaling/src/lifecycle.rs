//! The lifecycle of machines: requested, running, destroying, removed.
//!
//! The scaler creates and destroys machines in *groups*. Each group has a *template*, which describes the agents that
//! its future machines will have. In each round, the scaler reads the groups and their machines (*members*) into a
//! *snapshot*. This module derives from it the commands to commit, and the machines to create or destroy.
//!
//! The next step of a machine follows from its record in the replicated state, its agent, and the results of the
//! operator's program that lists, creates and destroys machines. The program is called only for a phase that is
//! committed, so a new leader repeats the same calls. An *orphan* is a machine that exists but belongs to no group.

use std::collections::BTreeMap;

use regency_state::model::Agent;
use regency_state::{Command, DocumentWrite, MarkAgentGone, WriteDocuments};
use regency_types::{AgentId, DurationMs};

use crate::ScalerInputs;
use crate::call_log::CallLog;
use crate::document::{Group, Machine, MachinePhase, ScalingDocument as _};
use crate::listing::ListedMachines;
use crate::name::MachineName;
use crate::program::{Operation, ProgramCall};
use crate::snapshot::{GroupMember, GroupSnapshot};

/// Most documents in one log entry.
const WRITES_MAX: usize = 500;

/// The next step of one machine.
enum MachineTransition {
    Unchanged,
    UpdateRecord(Machine),
    /// The record is removed, and the machine itself is left alone.
    RemoveRecord,
    /// The machine enters the phase `Destroying`.
    Destroy,
    MarkAgentGone(AgentId),
}

/// The facts of one round from which the next step of each machine follows.
pub(crate) struct MachineLifecycle<'a, 'm> {
    pub(crate) inputs: &'m ScalerInputs<'a>,
    pub(crate) snapshot: &'m GroupSnapshot<'m>,
    pub(crate) calls: &'m CallLog,
    pub(crate) listings: &'m ListedMachines,
    pub(crate) boot_timeout: DurationMs,
}

impl MachineLifecycle<'_, '_> {
    /// The commands that bring records and agents up to date.
    pub(crate) fn transition_commands(&self) -> Vec<Command> {
        let state = self.inputs.state;
        let mut groups = self.snapshot.groups.clone();
        let mut machine_writes = Vec::new();
        let mut commands = Vec::new();
        for member in &self.snapshot.members {
            let GroupMember { name, record, .. } = member;
            let group = groups.get_mut(&record.group);
            let transition = match member.agent {
                Some(agent) => self.transition_with_agent(member, agent, group),
                None => self.transition_without_agent(member, group),
            };
            match transition {
                MachineTransition::Unchanged => {}
                MachineTransition::UpdateRecord(updated) => {
                    machine_writes.push(updated.put(state, name))
                }
                MachineTransition::RemoveRecord => {
                    machine_writes.push(Machine::remove(state, name))
                }
                MachineTransition::Destroy => {
                    machine_writes.push(record.to_destroying(self.inputs.now).put(state, name))
                }
                MachineTransition::MarkAgentGone(agent) => {
                    commands.push(Command::MarkAgentGone(MarkAgentGone { agent }));
                }
            }
        }
        machine_writes.extend(self.adoption_writes());
        // Groups go first, so that what was observed of a new agent is committed no later than the
        // phase change of its machine.
        let mut all_writes = Vec::new();
        for (name, group) in &groups {
            if self.snapshot.groups[name] != *group {
                all_writes.push(group.put(state, name));
            }
        }
        all_writes.extend(machine_writes);
        for chunk in all_writes.chunks(WRITES_MAX) {
            commands.push(Command::WriteDocuments(WriteDocuments {
                writes: chunk.to_vec(),
            }));
        }
        commands
    }

    /// The next step of a machine that has an agent. Also corrects the template of `group`, the description of its
    /// future machines, by what this real agent has.
    fn transition_with_agent(
        &self,
        member: &GroupMember<'_>,
        agent: &Agent,
        group: Option<&mut Group>,
    ) -> MachineTransition {
        let record = &member.record;
        // An orphan has a record only so that it gets destroyed. An agent now runs on it, which cancels that.
        if record.is_orphan() {
            return MachineTransition::RemoveRecord;
        }
        // An agent says something about the template only if its machine was created from the current revision.
        let group = group.filter(|group| Some(group.template.revision) == record.revision);
        let updated_record = running_record(record, agent, self.inputs);
        let is_recorded_agent =
            matches!(&record.phase, MachinePhase::Running(id) if *id == agent.id);
        if !is_recorded_agent {
            if let Some(group) = group {
                group.template.observe(agent);
                group.boot_failure = None;
            }
            return MachineTransition::UpdateRecord(updated_record);
        }
        // The template also records which features (abilities) the group's agents support. Service discovery is one of
        // them, and may start after the agent has registered, so the agent is then observed again.
        if let Some(group) = group
            && group.template.lacks_abilities_of(agent)
        {
            group.template.observe(agent);
        }
        self.transition_while_running(member, agent, updated_record)
    }

    /// The next step of a machine whose record already names its agent.
    fn transition_while_running(
        &self,
        member: &GroupMember<'_>,
        agent: &Agent,
        updated_record: Machine,
    ) -> MachineTransition {
        let GroupMember { name, record, .. } = member;
        // A record from a backup may be outdated, so its machine is never destroyed automatically. Once the agents have
        // reported to the restored cluster, the record is written with the current time, which ends that protection.
        let needs_rewrite_after_restore =
            self.snapshot.is_from_backup(record) && !self.snapshot.awaits_agents_after_restore;
        let has_volume_change = updated_record.may_have_volumes != record.may_have_volumes;
        if needs_rewrite_after_restore || has_volume_change {
            return MachineTransition::UpdateRecord(updated_record);
        }
        // The agent is unreachable, and the operator's program no longer lists its machine.
        let has_vanished = !self.snapshot.awaits_agents_after_restore
            && self
                .listings
                .justify_marking_gone(self.snapshot, name, agent);
        if has_vanished {
            MachineTransition::MarkAgentGone(agent.id.clone())
        } else {
            MachineTransition::Unchanged
        }
    }

    /// The next step of a machine that has no agent.
    fn transition_without_agent(
        &self,
        member: &GroupMember<'_>,
        group: Option<&mut Group>,
    ) -> MachineTransition {
        let GroupMember { name, record, .. } = member;
        // The machine may hold data, so it becomes an orphan instead of being destroyed.
        if self.snapshot.must_become_orphan(record) {
            return MachineTransition::RemoveRecord;
        }
        match &record.phase {
            MachinePhase::Running(id) if self.inputs.state.is_gone(id) => {
                MachineTransition::Destroy
            }
            // The state no longer knows the agent. If the machine exists, it is an orphan.
            MachinePhase::Running(_) => MachineTransition::RemoveRecord,
            MachinePhase::Requested if self.inputs.now.since(record.since) >= self.boot_timeout => {
                self.transition_after_boot_timeout(name, group)
            }
            // A machine that cannot be created must not keep a group from being emptied.
            MachinePhase::Requested if group.is_none_or(|group| group.max == 0) => {
                MachineTransition::Destroy
            }
            MachinePhase::Destroying
                if self.calls.has_succeeded(&Operation::Destroy(name.clone())) =>
            {
                MachineTransition::RemoveRecord
            }
            MachinePhase::Requested | MachinePhase::Destroying => MachineTransition::Unchanged,
        }
    }

    /// The next step of a machine that has got no agent in time. The failure is noted in `group`.
    fn transition_after_boot_timeout(
        &self,
        name: &MachineName,
        group: Option<&mut Group>,
    ) -> MachineTransition {
        let failure = self.calls.failure(&Operation::Create(name.clone()));
        // If many agents are disconnected, the fault may be in the masters' network. A machine that was created is then
        // kept, unless its group is being emptied with a maximum of 0.
        let agent_may_be_cut_off = self.snapshot.has_many_disconnected_agents
            && failure.is_none()
            && group.as_ref().is_some_and(|group| group.max > 0);
        let cause = match failure {
            Some(error) => format!("{name} could not be created: {error}"),
            None => format!(
                "no agent with the attribute regency_machine:{name} registered within --machine-boot-timeout"
            ),
        };
        let boot_failure = (self.inputs.now, cause);
        match group {
            Some(group) if agent_may_be_cut_off => {
                // The machine times out again in each round, which must not rewrite the group each time.
                group.boot_failure.get_or_insert(boot_failure);
                MachineTransition::Unchanged
            }
            Some(group) => {
                group.boot_failure = Some(boot_failure);
                MachineTransition::Destroy
            }
            None => MachineTransition::Destroy,
        }
    }

    /// New records for the machines that the program lists, that have no record, and whose agent names a group.
    fn adoption_writes(&self) -> Vec<DocumentWrite> {
        let mut writes = Vec::new();
        for (name, agent, group) in self.listings.adoptable_machines(self.snapshot) {
            // The phase is only a placeholder: `running_record` replaces it with `Running`.
            let record = Machine::new(group.clone(), MachinePhase::Requested, self.inputs.now);
            writes.push(running_record(&record, agent, self.inputs).put(self.inputs.state, name));
        }
        writes
    }
}

/// The record of a machine with this agent.
fn running_record(record: &Machine, agent: &Agent, inputs: &ScalerInputs<'_>) -> Machine {
    Machine {
        phase: MachinePhase::Running(agent.id.clone()),
        since: inputs.now,
        may_have_volumes: agent.awaits_inventory
            || !agent.checkpointed.persistent_volumes().is_empty()
            || record.may_have_unreported_volumes,
        ..record.clone()
    }
}

/// The calls of the machine program that the records require.
pub(crate) fn needed_calls(snapshot: &GroupSnapshot<'_>) -> Vec<ProgramCall> {
    let mut calls: Vec<_> = snapshot
        .members
        .iter()
        .filter_map(|member| create_or_destroy_call(snapshot, member))
        .collect();
    calls.push(ProgramCall {
        operation: Operation::List,
        environment: BTreeMap::new(),
    });
    calls
}

fn create_or_destroy_call(
    snapshot: &GroupSnapshot<'_>,
    member: &GroupMember<'_>,
) -> Option<ProgramCall> {
    let GroupMember { name, record, .. } = member;
    if member.agent.is_some()
        || snapshot.awaits_agents_after_restore
        || snapshot.must_become_orphan(record)
    {
        return None;
    }
    let mut environment = BTreeMap::from([("MACHINE_GROUP", record.group.to_string())]);
    let operation = match record.phase {
        MachinePhase::Running(_) => return None,
        MachinePhase::Destroying => Operation::Destroy(name.clone()),
        MachinePhase::Requested => {
            let template = &snapshot.groups.get(&record.group)?.template;
            environment.insert("MACHINE_RESOURCES", template.resources.clone());
            environment.insert(
                "MACHINE_ATTRIBUTES",
                template.attributes_for(&record.group, name),
            );
            Operation::Create(name.clone())
        }
    };
    Some(ProgramCall {
        operation,
        environment,
    })
}
