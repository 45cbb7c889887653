//! The scaler of agent groups. It works in rounds; any part of a round may be lost, refused or committed late.
//!
//! An *agent group* is a set of like machines, which the operator's *machine program* creates and destroys. A
//! round:
//!
//! 1. joins each recorded machine with its agent into a *member* of its group (`snapshot`);
//! 2. moves the machines through their phases, and decides the calls of the program (`lifecycle`);
//! 3. plans which machines to add and which agents may leave (`sizing`);
//! 4. turns that plan into commands, and into a status for operators.

use std::collections::{BTreeMap, BTreeSet};

use regency_api::scaling::{GroupList, GroupStatus, MachineStatus};
use regency_planner::{ActiveRun, PendingTasks};
use regency_state::model::{Agent, Evacuation};
use regency_state::{AgentDrained, Command, SetEvacuation, State, WriteDocuments};
use regency_types::{AgentId, ClusterTime};
use regency_workload::MoveObstacle;
use regency_workload::constraint::Hosts;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::document::{Group, Machine, MachinePhase, ScalingDocument as _};
use crate::host_samples::HostSamples;
use crate::lifecycle::{Inventory, has_partial_inventory, needed_calls};
use crate::name::GroupName;
use crate::program::{Operation, ProgramCall, ProgramError, ProgramSettings, machine_name};
use crate::sizing::{GroupSizer, SizingPlan, is_underused};
use crate::snapshot::{GroupSnapshot, Member};

/// The instances that need room if an agent leaves, or the reason why it must stay.
pub type Replacements<'a> = Result<Vec<PendingTasks<'a>>, MoveObstacle>;

/// The inputs of one round.
#[derive(Clone, Copy)]
pub struct ScalerInputs<'a> {
    /// The newest committed state.
    pub state: &'a State,
    /// Whether an agent is attached to this leader.
    pub is_attached: &'a dyn Fn(&AgentId) -> bool,
    /// Whether a pool is idle: no outside framework has wanted offers in it for its `lend_after` period.
    pub is_idle: &'a dyn Fn(&str) -> bool,
    /// The runs that have tasks.
    pub runs: &'a [ActiveRun<'a>],
    /// The tasks that wait only for resources, the most important first.
    pub pending: &'a [PendingTasks<'a>],
    /// The needs of the apps with `everyAgent`, which start on each new agent that matches before other work.
    pub on_every_agent: &'a [regency_planner::Shape<'a>],
    /// See [`Replacements`].
    pub replacements: &'a dyn Fn(&Agent) -> Replacements<'a>,
    /// Without a program the round changes nothing.
    pub program: Option<ProgramSettings<'a>>,
    /// Cluster time.
    pub now: ClusterTime,
}

/// The result of one round.
#[derive(Debug, Default)]
pub struct ScalerRound {
    /// The commands to propose, each on its own.
    pub commands: Vec<Command>,
    /// The calls to begin.
    pub calls: Vec<ProgramCall>,
    /// The report for operators.
    pub status: GroupList,
}

/// The leader's memory between rounds. No guarantee depends on it.
#[derive(Debug, Default)]
pub struct Scaler {
    /// With `n_names`, the source of new machine names.
    seed: u128,
    n_names: u64,
    /// The state of the last round. `hosts` follows the changes of agents since then.
    state: State,
    hosts: Hosts,
    host_samples: HostSamples,
    /// The machines that the program has listed, and the results of its calls.
    inventory: Inventory,
    /// Since when each agent has been less than half used.
    idle_since: BTreeMap<AgentId, ClusterTime>,
    /// The groups that lacked machines in the last round. A shortage must last two rounds, because
    /// demand and free resources are not read at the same instant.
    lacking: BTreeSet<GroupName>,
}

impl Scaler {
    /// A scaler that derives the names of machines from `seed`. No other scaler may have had the same seed.
    #[must_use]
    pub fn new(seed: u128) -> Self {
        Self {
            seed,
            ..Self::default()
        }
    }

    /// Takes the standard output of a call, or the reason why it failed.
    pub fn record(&mut self, operation: &Operation, result: Result<String, ProgramError>) {
        self.inventory.calls.record(operation, result);
    }

    /// Decides one round. It leaves a machine and its agent alone if its record or its group cannot be read.
    pub fn round(&mut self, inputs: ScalerInputs<'_>) -> ScalerRound {
        let before = std::mem::replace(&mut self.state, inputs.state.clone());
        inputs
            .state
            .agents_since(&before)
            .for_each(|it| self.hosts.update(it));
        let hosts = self.hosts.clone();
        let replacements = |agent: &Agent| (inputs.replacements)(agent);
        // `ScalerInputs` is invariant in its lifetime, so it is rebuilt to borrow for this round
        // only.
        let ScalerInputs {
            state,
            is_attached,
            pending,
            program,
            now,
            ..
        } = inputs;
        let inputs = ScalerInputs {
            is_idle: inputs.is_idle,
            runs: inputs.runs,
            state,
            is_attached,
            pending,
            on_every_agent: inputs.on_every_agent,
            replacements: &replacements,
            program,
            now,
        };
        let snapshot = GroupSnapshot::new(&inputs, &hosts);
        let mut round = ScalerRound::default();
        self.update_idle_since(state, &snapshot, now);
        if let Some(program) = program {
            self.inventory.check_listing(&inputs, program, &snapshot);
            round.commands = self.inventory.transitions(&inputs, program, &snapshot);
            round.calls =
                self.inventory
                    .calls
                    .begin(needed_calls(&snapshot), program.calls_max, now);
        }
        self.host_samples.follow(&snapshot);
        let sizer = GroupSizer {
            host_samples: &self.host_samples,
            inputs: &inputs,
            snapshot: &snapshot,
            calls: &self.inventory.calls,
            idle_since: &self.idle_since,
        };
        let plan = sizer.plan();
        round.status = self.status(&sizer, &plan);
        if let Some(program) = program
            && !snapshot.awaits_agents
        {
            round.commands.extend(departures(&sizer, &plan));
            round.commands.extend(withdrawals(&sizer, &plan));
            round
                .commands
                .extend(self.requests(&inputs, program, &snapshot, &plan));
        }
        round
    }

    /// Notes since when each active agent has been underused, and forgets all other agents.
    fn update_idle_since(&mut self, state: &State, snapshot: &GroupSnapshot<'_>, now: ClusterTime) {
        let previous = std::mem::take(&mut self.idle_since);
        for agent in snapshot.members.iter().filter_map(|member| member.agent) {
            if agent.is_active() && is_underused(state, agent) {
                let since = previous.get(&agent.id).copied().unwrap_or(now);
                self.idle_since.insert(agent.id.clone(), since);
            }
        }
    }

    fn status(&self, sizer: &GroupSizer<'_, '_>, plan: &SizingPlan) -> GroupList {
        let snapshot = sizer.snapshot;
        GroupList {
            groups: snapshot
                .groups
                .iter()
                .map(|(name, group)| group_status(sizer, plan, name, group))
                .collect(),
            has_program: sizer.inputs.program.is_some(),
            program_failures: sizer
                .calls
                .failures()
                .map(|(operation, failure)| format!("{operation}: {failure}"))
                .collect(),
            strays: self
                .inventory
                .orphans(snapshot)
                .map(ToString::to_string)
                .collect(),
            unserved: plan.unserved.clone(),
        }
    }

    /// The command that records the new machines. It is one log entry, so that tasks that must start together
    /// get all their machines or none.
    fn requests(
        &mut self,
        inputs: &ScalerInputs<'_>,
        program: ProgramSettings<'_>,
        snapshot: &GroupSnapshot<'_>,
        plan: &SizingPlan,
    ) -> Option<Command> {
        let previously_lacking =
            std::mem::replace(&mut self.lacking, plan.additions.keys().cloned().collect());
        let is_shortage_lasting = !self.lacking.is_disjoint(&previously_lacking);
        if !is_shortage_lasting {
            return None;
        }
        // A listed machine without a record may be adopted into a group, and then counts against its maximum.
        // So requests wait for that.
        let calls = &self.inventory.calls;
        let has_listed =
            calls.has_succeeded(&Operation::List) || calls.failure(&Operation::List).is_some();
        let awaits_listing = !has_listed && !snapshot.unrecorded.is_empty();
        if awaits_listing || self.inventory.adopts(snapshot) {
            return None;
        }
        let mut writes = Vec::new();
        for (name, n) in &plan.additions {
            let group = &snapshot.groups[name];
            // Rewriting the group makes the entry fail if the group has changed, or another request
            // for it was committed.
            writes.push(group.put(inputs.state, name));
            let machine = Machine {
                revision: Some(group.template.revision),
                ..Machine::new(name.clone(), MachinePhase::Requested, inputs.now)
            };
            for _ in 0..*n {
                self.n_names += 1;
                let random = xxh3_64_with_seed(&self.seed.to_le_bytes(), self.n_names);
                writes.push(machine.put(inputs.state, &machine_name(program.cluster, random)));
            }
        }
        self.lacking.clear();
        Some(Command::WriteDocuments(WriteDocuments { writes }))
    }
}

/// The commands that end needless requests. A failed `create` may have left something behind, so `destroy` is called.
fn withdrawals(sizer: &GroupSizer<'_, '_>, plan: &SizingPlan) -> Vec<Command> {
    let withdraw = |member: &Member<'_>| {
        let record = Machine {
            phase: MachinePhase::Destroying,
            since: sizer.inputs.now,
            ..member.record.clone()
        };
        Command::WriteDocuments(WriteDocuments {
            writes: vec![record.put(sizer.inputs.state, &member.name)],
        })
    };
    let members = sizer.snapshot.members.iter();
    members
        .filter(|it| plan.withdrawn.contains(&it.name) && !sizer.snapshot.must_keep(&it.record))
        .map(withdraw)
        .collect()
}

/// The commands that start or cancel the evacuation of agents, and mark empty ones gone. The state
/// checks again that an agent is empty when it applies that command.
fn departures(sizer: &GroupSizer<'_, '_>, plan: &SizingPlan) -> Vec<Command> {
    let step = |member: &Member<'_>| {
        let agent = member.agent?;
        let set_evacuation = |evacuation| {
            Some(Command::SetEvacuation(SetEvacuation {
                agent: agent.id.clone(),
                evacuation,
            }))
        };
        // A recalled agent was leaving, and is needed again.
        if plan.recalled.contains(&agent.id) {
            return set_evacuation(None);
        }
        if plan.removable.contains(&agent.id) {
            return set_evacuation(Some(Evacuation::ScaleIn));
        }
        if agent.evacuation != Some(Evacuation::ScaleIn) {
            return None;
        }
        let may_have_volumes_or_reservations = !agent.checkpointed.is_empty()
            || has_partial_inventory(sizer.inputs.state, &member.record, agent);
        if may_have_volumes_or_reservations {
            return set_evacuation(None);
        }
        let is_done = sizer.inputs.state.is_empty_of_work(agent)
            && (sizer.inputs.is_attached)(&agent.id)
            && sizer.freeze_reason(&member.record.group).is_none();
        is_done.then(|| {
            Command::AgentDrained(AgentDrained {
                agent: agent.id.clone(),
            })
        })
    };
    sizer.snapshot.members.iter().filter_map(step).collect()
}

fn group_status(
    sizer: &GroupSizer<'_, '_>,
    plan: &SizingPlan,
    name: &GroupName,
    group: &Group,
) -> GroupStatus {
    let machine = |member: &Member<'_>| {
        let id = member.agent.map(|agent| &agent.id);
        let begins_to_leave = id.is_some_and(|id| plan.removable.contains(id));
        let is_kept = member.stays() || id.is_some_and(|id| plan.recalled.contains(id));
        let reason = if member.is_leaving() {
            let freeze = sizer.freeze_reason(name);
            let reason = freeze.unwrap_or("its instances move, and its other tasks are awaited");
            Some(reason.to_owned())
        } else {
            id.and_then(|id| plan.reasons.get(id)).cloned()
        };
        MachineStatus {
            name: member.name.to_string(),
            state: member.state().to_owned(),
            agent: id.map(ToString::to_string),
            tasks: member.agent.map_or(0, |agent| agent.tasks.len()),
            removable: begins_to_leave || !is_kept,
            outdated: member
                .record
                .revision
                .is_some_and(|revision| revision != group.template.revision),
            reason,
        }
    };
    let machines: Vec<_> = sizer.snapshot.members_in(name).map(machine).collect();
    let n_kept = machines.iter().filter(|machine| !machine.removable).count();
    let n_added = plan.additions.get(name).copied().unwrap_or(0);
    let boot_failure = group
        .boot_failure
        .as_ref()
        .map(|(_, failure)| failure.clone());
    GroupStatus {
        name: name.to_string(),
        resources: group.template.resources.clone(),
        attributes: group.template.attributes.clone(),
        min: group.min,
        max: group.max,
        spare: group.spare,
        idle_seconds: group.idle_seconds,
        wanted: group.min.max((n_kept + n_added) as u32),
        at_maximum: plan.at_maximum.contains(name),
        failure: boot_failure.or_else(|| group.template.shortfall()),
        machines,
    }
}
