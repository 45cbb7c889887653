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

use regency_api::scaling::GroupList;
use regency_planner::{ActiveRun, PendingTasks};
use regency_state::model::Agent;
use regency_state::{Command, State, WriteDocuments};
use regency_types::{AgentId, ClusterTime};
use regency_workload::MoveObstacle;
use regency_workload::constraint::Hosts;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::call_log::CallLog;
use crate::document::{Machine, MachinePhase, ScalingDocument as _};
use crate::host_samples::HostSamples;
use crate::lifecycle::{MachineLifecycle, needed_calls};
use crate::listing::ListedMachines;
use crate::name::{GroupName, MachineName, machine_name};
use crate::program::{Operation, ProgramCall, ProgramError, ProgramSettings};
use crate::sizing::{GroupSizer, SizingPlan, is_underused};
use crate::snapshot::GroupSnapshot;
use crate::{scale_in, status};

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
    pub is_pool_idle: &'a dyn Fn(&str) -> bool,
    /// The runs that have tasks.
    pub runs: &'a [ActiveRun<'a>],
    /// The tasks that wait only for resources, the most important first.
    pub pending: &'a [PendingTasks<'a>],
    /// The needs of the apps with `everyAgent`, which start on each new agent that matches before other work.
    pub on_every_agent: &'a [regency_planner::Shape<'a>],
    /// What it would take to empty an agent.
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

/// The leader's memory between rounds. It is not replicated: a new leader safely starts with an empty one.
#[derive(Debug, Default)]
pub struct Scaler {
    /// With `n_generated_names`, the source of new machine names.
    seed: u128,
    n_generated_names: u64,
    /// The state of the last round. `hosts` follows the changes of agents since then.
    previous_state: State,
    /// The properties of each agent that placement constraints are matched against.
    hosts: Hosts,
    /// Samples of the real hosts of each group. They reveal when constraints exclude a group's agents, so that the
    /// scaler stops adding machines that the waiting work cannot use.
    host_samples: HostSamples,
    calls: CallLog,
    /// The machines that exist according to the program.
    listings: ListedMachines,
    /// Since when each agent has been less than half used.
    underused_since: BTreeMap<AgentId, ClusterTime>,
    /// The groups that lacked machines in the last round. A shortage must last two rounds, because
    /// demand and free resources are not read at the same instant.
    groups_lacking_machines: BTreeSet<GroupName>,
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
    pub fn record_call_result(
        &mut self,
        operation: &Operation,
        result: Result<String, ProgramError>,
    ) {
        self.calls.record(operation, result);
    }

    /// Decides one round. It leaves a machine and its agent alone if its record or its group cannot be read.
    pub fn round(&mut self, inputs: ScalerInputs<'_>) -> ScalerRound {
        self.update_hosts(inputs.state);
        let hosts = self.hosts.clone();
        // The snapshot needs `inputs` and the local `hosts` to have the same lifetime. The compiler cannot shorten that
        // of `inputs`, because it occurs in the return type of `replacements`. So `inputs` is rebuilt with the same
        // values, and with that function wrapped in a local closure.
        let replacements = |agent: &Agent| (inputs.replacements)(agent);
        let inputs = ScalerInputs {
            state: inputs.state,
            is_attached: inputs.is_attached,
            is_pool_idle: inputs.is_pool_idle,
            runs: inputs.runs,
            pending: inputs.pending,
            on_every_agent: inputs.on_every_agent,
            replacements: &replacements,
            program: inputs.program,
            now: inputs.now,
        };

        let snapshot = GroupSnapshot::new(&inputs, &hosts);
        let mut round = ScalerRound::default();
        self.update_underused_since(inputs.state, &snapshot, inputs.now);
        self.advance_machines(&inputs, &snapshot, &mut round);
        self.resize_groups(&inputs, &snapshot, &mut round);
        round
    }

    /// Moves the machines through their phases, and decides the calls of the program.
    fn advance_machines(
        &mut self,
        inputs: &ScalerInputs<'_>,
        snapshot: &GroupSnapshot<'_>,
        round: &mut ScalerRound,
    ) {
        let Some(program) = inputs.program else {
            return;
        };
        self.listings
            .update(&mut self.calls, inputs, program, snapshot);
        let lifecycle = MachineLifecycle {
            inputs,
            snapshot,
            calls: &self.calls,
            listings: &self.listings,
            boot_timeout: program.boot_timeout,
        };
        round.commands = lifecycle.transition_commands();
        round.calls =
            self.calls
                .begin_due_calls(needed_calls(snapshot), program.calls_max, inputs.now);
    }

    /// Plans which machines to add and which agents may leave, and turns that plan into a status and commands.
    fn resize_groups<'a>(
        &mut self,
        inputs: &ScalerInputs<'a>,
        snapshot: &'a GroupSnapshot<'a>,
        round: &mut ScalerRound,
    ) {
        self.host_samples.update(snapshot);
        let sizer = GroupSizer {
            host_samples: &self.host_samples,
            inputs,
            snapshot,
            calls: &self.calls,
            underused_since: &self.underused_since,
        };
        let plan = sizer.plan();
        round.status = status::group_list(&sizer, &plan, &self.listings);
        // A cluster that was just restored from a backup does not know yet what its agents run, so no group is resized.
        if let Some(program) = inputs.program
            && !snapshot.awaits_agents_after_restore
        {
            round.commands.extend(scale_in::commands(&sizer, &plan));
            round
                .commands
                .extend(self.request_machines(inputs, program, snapshot, &plan));
        }
    }

    fn update_hosts(&mut self, state: &State) {
        let previous_state = std::mem::replace(&mut self.previous_state, state.clone());
        for change in state.agents_since(&previous_state) {
            self.hosts.update(change);
        }
    }

    /// Notes since when each active agent has been underused, and forgets all other agents.
    fn update_underused_since(
        &mut self,
        state: &State,
        snapshot: &GroupSnapshot<'_>,
        now: ClusterTime,
    ) {
        let previous = std::mem::take(&mut self.underused_since);
        for agent in snapshot.members.iter().filter_map(|member| member.agent) {
            if agent.is_active() && is_underused(state, agent) {
                let since = previous.get(&agent.id).copied().unwrap_or(now);
                self.underused_since.insert(agent.id.clone(), since);
            }
        }
    }

    /// The command that records the new machines. It is one log entry, so that tasks that must start together
    /// get all their machines or none.
    fn request_machines(
        &mut self,
        inputs: &ScalerInputs<'_>,
        program: ProgramSettings<'_>,
        snapshot: &GroupSnapshot<'_>,
        plan: &SizingPlan,
    ) -> Option<Command> {
        let previously_lacking = std::mem::replace(
            &mut self.groups_lacking_machines,
            plan.machines_to_request.keys().cloned().collect(),
        );
        // The plan is requested as a whole, so it is enough that one of its groups also lacked machines in the last
        // round.
        let has_any_shortage_lasted = !self
            .groups_lacking_machines
            .is_disjoint(&previously_lacking);
        if !has_any_shortage_lasted || self.may_adopt_machines(snapshot) {
            return None;
        }
        let mut writes = Vec::new();
        for (name, n_machines) in &plan.machines_to_request {
            let group = &snapshot.groups[name];
            // The group is written back unchanged, because a write fails if its document was written since this round
            // read it. So the machines are not added if an operator or an earlier round got there first.
            writes.push(group.put(inputs.state, name));
            let machine = Machine {
                revision: Some(group.template.revision),
                ..Machine::new(name.clone(), MachinePhase::Requested, inputs.now)
            };
            for _ in 0..*n_machines {
                let new_name = self.next_machine_name(program.cluster);
                writes.push(machine.put(inputs.state, &new_name));
            }
        }
        self.groups_lacking_machines.clear();
        Some(Command::WriteDocuments(WriteDocuments { writes }))
    }

    /// Whether a group may be about to take over a machine that exists but is not in the state, such as one created
    /// after a restored backup. That machine would count against the group's maximum, so requests for new ones wait.
    fn may_adopt_machines(&self, snapshot: &GroupSnapshot<'_>) -> bool {
        let has_list_ended = self.calls.has_succeeded(&Operation::List)
            || self.calls.failure(&Operation::List).is_some();
        let awaits_listing = !has_list_ended && !snapshot.agents_without_record.is_empty();
        awaits_listing || self.listings.adoptable_machines(snapshot).next().is_some()
    }

    fn next_machine_name(&mut self, cluster: &str) -> MachineName {
        self.n_generated_names += 1;
        let random = xxh3_64_with_seed(&self.seed.to_le_bytes(), self.n_generated_names);
        machine_name(cluster, random)
    }
}
