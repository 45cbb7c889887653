//! The rounds of the scaler of agent groups, and the machine program that they call.

use regency_scaling::ScalerInputs;
use regency_scaling::program::{Operation, ProgramCall, ProgramError, ProgramSettings};
use regency_services::{AcceptedRoles, evacuation};
use regency_types::{AgentEpoch, DurationMs, WallTime};

use super::checkers::Event;
use super::machine::Machine;
use super::masters::Proposer;
use super::world::World;

pub(super) const AGENT_GROUP: &str = "workers";
const BOOT_MS: u64 = 10_000;
const PROGRAM: ProgramSettings<'_> = ProgramSettings {
    cluster: "cloud",
    boot_timeout: DurationMs::from_secs(300),
    calls_max: 16,
};

impl World {
    pub(super) fn run_scaler(&mut self) {
        if !self.has_machine_program || !self.begin_round(Proposer::Scaler) {
            return;
        }
        let mut scaler = std::mem::take(&mut self.masters.leader.scaler);
        let round = {
            let masters = &self.masters;
            let jobs = masters.job_view(self.wall);
            let apps = masters.leader.services.waiting();
            let mut pending = apps
                .map(|it| it.pending_tasks(&masters.apps, None))
                .unwrap_or_default();
            pending.extend(jobs.pending_tasks());
            scaler.round(ScalerInputs {
                on_every_agent: &masters.apps.every_agent_shapes(AcceptedRoles::Any),
                state: &masters.state,
                is_attached: &|it| masters.leader.attached.contains(it),
                is_pool_idle: &|it| !masters.leader.planner.paused_lenders().contains(it),
                runs: &regency_jobs::planning::active_runs(&masters.jobs),
                pending: &pending,
                replacements: &|it| {
                    evacuation::replacements(&masters.apps, it, AcceptedRoles::Any, None)
                },
                program: Some(PROGRAM),
                now: masters.now,
            })
        };
        for call in round.calls {
            scaler.record_call_result(&call.operation, self.call_program(&call));
        }
        self.masters.leader.scaler = scaler;
        self.masters.leader.groups = round.status;
        self.propose(Proposer::Scaler, round.commands);
    }

    fn call_program(&mut self, call: &ProgramCall) -> Result<String, ProgramError> {
        if self.wall < self.provider_fails_until || (self.is_leader_dying && self.rng.chance(50)) {
            return Err(ProgramError("the provider is unavailable".to_owned()));
        }
        let position = |name: String| self.machines.iter().position(|it| it.name == name);
        match &call.operation {
            Operation::Create(name) if position(name.to_string()).is_none() => {
                let epoch = AgentEpoch(self.new_id());
                self.machines.push(Machine {
                    is_rented: true,
                    attaches_at: WallTime(self.wall.0 + BOOT_MS),
                    ..Machine::new(
                        name.to_string(),
                        &call.environment["MACHINE_ATTRIBUTES"],
                        epoch,
                    )
                });
                self.count("a machine is created");
                self.log_effect(format_args!("machine {name} is created"));
                self.emit(Event::MachineCreated);
            }
            Operation::Destroy(name) => {
                if let Some(at) = position(name.to_string()) {
                    self.count("a machine is destroyed");
                    self.log_effect(format_args!("machine {name} is destroyed"));
                    self.emit(Event::DestroyingMachine(&self.machines[at]));
                    self.disconnect(at);
                    self.machines.remove(at);
                }
            }
            Operation::Create(_) | Operation::List => {}
        }
        let names: Vec<_> = self.rented().map(|it| it.name.as_str()).collect();
        Ok(names.join("\n"))
    }

    pub(super) fn rented(&self) -> impl Iterator<Item = &Machine> {
        self.machines.iter().filter(|it| it.is_rented)
    }
}
