//! The steps of simulated operators, and the faults of machines and masters.

use regency_jobs::request::pools;
use regency_state::model::{Evacuation, MachineId, MaintenanceWindow, Unavailability};
use regency_state::{
    Command, DrainAgent, MarkAgentGone, ReactivateAgent, SetEvacuation, StartMaintenance, State,
    StopMaintenance, TeardownFramework, UpdateMaintenance,
};
use regency_types::{AgentEpoch, WallTime};
use regency_workload::framework::{JOBS, SERVICES};
use serde_json::json;

use super::checkers::{Event, Order};
use super::machine::{Machine, RESOURCES};
use super::masters::{Masters, Proposer};
use super::profile::Profile;
use super::provider::AGENT_GROUP;
use super::step::{ClusterStep, MachineStep};
use super::world::World;

impl World {
    /// `None` if the step has no object, or is refused.
    pub(super) fn change_machine(&mut self, n: usize, step: MachineStep) -> Option<()> {
        let at = n.checked_rem(self.machines.len())?;
        let name = self.machines[at].name.clone();
        let agent = self.agent(&self.machines[at]).map(|it| it.id.clone());
        let machines = vec![MachineId {
            hostname: Some(name.clone()),
            ip: None,
        }];
        match step {
            MachineStep::CutOff => {
                self.log(format_args!("{name} is cut off from the masters"));
                self.disconnect(at);
                self.machines[at].is_cut_off = true;
            }
            MachineStep::PowerOff => {
                self.log(format_args!("{name} is switched off"));
                self.disconnect(at);
                self.machines[at].power_off(self.wall);
            }
            MachineStep::Return => {
                self.log(format_args!("{name} is on and connected"));
                self.machines[at].is_on = true;
                self.machines[at].is_cut_off = false;
            }
            MachineStep::FallSick => {
                self.log(format_args!("{name} falls sick"));
                let next_test = WallTime(self.wall.0 + super::machine::SELF_TEST_INTERVAL_MS);
                self.machines[at]
                    .reports_fault_from
                    .get_or_insert(next_test);
            }
            MachineStep::Recover => {
                self.machines[at].reports_fault_from.take()?;
                self.log(format_args!("{name} recovers"));
            }
            MachineStep::Reboot => {
                self.count("a machine reboots");
                self.change_machine(at, MachineStep::PowerOff);
                self.change_machine(at, MachineStep::Return);
            }
            MachineStep::Rebuild => {
                self.count("a machine loses its disk");
                self.log(format_args!(
                    "{name} is installed again, with an empty disk"
                ));
                self.disconnect(at);
                let epoch = AgentEpoch(self.new_id());
                self.machines[at].erase_disk(epoch);
            }
            MachineStep::Drain => {
                let command = DrainAgent {
                    agent: agent?,
                    max_grace: None,
                    mark_gone: false,
                };
                self.log(format_args!("regency agents drain {name}"));
                self.operate(Command::DrainAgent(command), "an agent is drained")?;
            }
            MachineStep::DrainGently => {
                let command = SetEvacuation {
                    agent: agent?,
                    evacuation: Some(Evacuation::Drain),
                };
                self.log(format_args!("regency agents drain --gently {name}"));
                self.operate(
                    Command::SetEvacuation(command),
                    "an agent is drained gently",
                )?;
            }
            MachineStep::Reactivate => {
                self.agent(&self.machines[at]).filter(|it| it.deactivated)?;
                self.log(format_args!("regency agents reactivate {name}"));
                self.operate(
                    Command::ReactivateAgent(ReactivateAgent { agent: agent? }),
                    "an agent is reactivated",
                )?;
            }
            MachineStep::MarkGone => {
                let command = MarkAgentGone { agent: agent? };
                self.log(format_args!("regency agents gone {name}"));
                self.operate(Command::MarkAgentGone(command), "an agent is marked gone")?;
                self.machines[at].is_marked_gone = true;
            }
            MachineStep::ScheduleMaintenance => {
                self.log(format_args!("the maintenance of {name} is scheduled"));
                let unavailability = Unavailability {
                    start_ns: self.wall.0.cast_signed() * 1_000_000,
                    duration_ns: None,
                };
                let windows = vec![MaintenanceWindow {
                    machines,
                    unavailability,
                }];
                self.operate(
                    Command::UpdateMaintenance(UpdateMaintenance { windows }),
                    "maintenance is scheduled",
                )?;
            }
            MachineStep::StartMaintenance => {
                self.change_machine(at, MachineStep::ScheduleMaintenance)?;
                self.log(format_args!("the maintenance of {name} starts"));
                self.operate(
                    Command::StartMaintenance(StartMaintenance { machines }),
                    "maintenance starts",
                )?;
            }
        }
        self.emit(Event::Ordered(Order::Machine(&self.machines[at], step)));
        if step == MachineStep::StartMaintenance {
            self.begin_maintenance(at);
        }
        Some(())
    }

    /// The agent hears of it and confirms that, if it can. Only in `together` does the operator then wait for its processes.
    fn begin_maintenance(&mut self, at: usize) {
        self.exchange(at);
        self.exchange(at);
        if self.profile != Profile::Together {
            self.change_machine(at, MachineStep::PowerOff);
        } else if self.machines[at].alive().next().is_some() {
            self.count("W3: a process outlives the start of maintenance");
        }
    }

    fn operate(&mut self, command: Command, situation: &'static str) -> Option<()> {
        let verdict = self.commit(command);
        self.accepted(verdict, situation).map(drop)
    }

    /// `None` if the step has no object, or is refused.
    pub(super) fn change_cluster(&mut self, step: ClusterStep) -> Option<()> {
        match step {
            ClusterStep::AddAgent => {
                let name = format!("host{}", self.machines.len() - self.rented().count() + 1);
                self.log(format_args!("{name} is installed"));
                let epoch = AgentEpoch(self.new_id());
                let mut machine = Machine::new(name, "rack:a", epoch);
                if !self.profile.has_faults() {
                    machine.keep_whole_cpus();
                }
                self.machines.push(machine);
            }
            ClusterStep::SetGroup { min, max } => {
                self.log(format_args!(
                    "regency agents group set {AGENT_GROUP} --min {min} --max {max}"
                ));
                let settings =
                    json!({"resources": RESOURCES, "min": min, "max": max, "idleSeconds": 20});
                let write = regency_scaling::request::set(
                    &self.masters.state,
                    AGENT_GROUP,
                    &serde_json::from_value(settings).unwrap(),
                    1000,
                );
                self.write(vec![write.unwrap()]);
                self.has_machine_program = true;
                self.emit(Event::Ordered(Order::GroupMaximum(max)));
            }
            ClusterStep::SetPool(pool) => {
                let name = pool.name;
                let settings = pool.json();
                self.log(format_args!("pool {name} is set to {settings}"));
                let command = pools::update(
                    &self.masters.state,
                    name,
                    &serde_json::from_value(settings).unwrap(),
                    true,
                );
                self.operate(Command::UpdatePool(command.unwrap()), "a pool is set")?;
                self.emit(Event::PoolSet(pool));
            }
            ClusterStep::Outside {
                n_tasks,
                holds_offers,
            } => {
                let verb = if holds_offers { "holds" } else { "declines" };
                self.log(format_args!(
                    "an outside framework wants {n_tasks} tasks, and {verb} other offers"
                ));
                let outside = self.outside.get_or_insert_default();
                outside.n_wanted = n_tasks;
                outside.holds_offers = holds_offers;
            }
            ClusterStep::CutOffAll => {
                self.count("all agents are cut off");
                for at in 0..self.machines.len() {
                    self.change_machine(at, MachineStep::CutOff);
                }
            }
            ClusterStep::Heal => self.heal(),
            ClusterStep::Failover { from_snapshot } => self.fail_over(from_snapshot),
            ClusterStep::Handover => self.hand_over(),
            ClusterStep::HandoversBetweenRounds(percent) => self.handover_percent = Some(percent),
            ClusterStep::SlowLog(seconds) => {
                self.log(format_args!("for {seconds} s proposals are late or lost"));
                self.log_is_slow_until = WallTime(self.wall.0 + seconds * 1000);
            }
            ClusterStep::WrongClock(seconds) => {
                self.log(format_args!("for {seconds} s the leader's clock is wrong"));
                self.count("the leader's clock is wrong");
                self.clock_is_wrong_until = WallTime(self.wall.0 + seconds * 1000);
            }
            ClusterStep::TearDownJobs => self.tear_down_jobs()?,
            ClusterStep::ProviderOutage(seconds) => {
                self.log(format_args!("for {seconds} s the machine program fails"));
                self.provider_fails_until = WallTime(self.wall.0 + seconds * 1000);
            }
            ClusterStep::ForgetEndedInstances => self.forget_ended_instances(),
            ClusterStep::Backup => {
                self.log(format_args!(
                    "regency snapshot save backup{}",
                    self.backups.len()
                ));
                self.backups.push(self.masters.state.clone());
                self.masters.advance_catalogs();
                self.emit(Event::BackedUp);
            }
            ClusterStep::Restore(age) => {
                let n = self.backups.len().checked_sub(1)?.saturating_sub(age);
                self.count("a backup is restored");
                self.log(format_args!(
                    "all masters are lost; regency snapshot restore backup{n}"
                ));
                self.replace_masters(self.backups[n].clone());
                self.last_restore = self.wall;
                self.emit(Event::Restored(n));
            }
            ClusterStep::Release(mode) => self.release(mode)?,
            ClusterStep::RemoveOrphans => self.remove_orphans(),
            ClusterStep::EmptyMasters => {
                self.log_situation("masters start with empty disks");
                self.run_isolated(State::default());
            }
            ClusterStep::InspectBackup => {
                let backup = self.backups.last()?.clone();
                self.log_situation("a copy of the last backup is started for inspection");
                self.run_isolated(backup);
            }
        }
        Some(())
    }

    fn tear_down_jobs(&mut self) -> Option<()> {
        if !self.machines.iter().all(|it| self.is_attached(it)) {
            return None;
        }
        let framework = JOBS.id(&self.masters.state);
        self.log(format_args!("regency frameworks teardown {framework}"));
        let command = Command::TeardownFramework(TeardownFramework { framework });
        self.operate(command, "the framework of jobs is torn down")?;
        self.emit(Event::Ordered(Order::TearDownJobs));
        (0..self.machines.len()).for_each(|at| self.exchange(at));
        Some(())
    }

    fn heal(&mut self) {
        let state = &self.masters.state;
        if state.machines().next().is_some() {
            self.log(format_args!("all maintenance ends"));
            let machines: Vec<_> = state
                .machines()
                .filter(|(_, it)| it.down)
                .map(|(id, _)| id.clone())
                .collect();
            if !machines.is_empty() {
                self.commit(Command::StopMaintenance(StopMaintenance { machines }))
                    .unwrap();
            }
            self.commit(Command::UpdateMaintenance(UpdateMaintenance {
                windows: Vec::new(),
            }))
            .unwrap();
        }
        for at in 0..self.machines.len() {
            if self.machines[at].is_cut_off || !self.machines[at].is_on {
                self.change_machine(at, MachineStep::Return);
            }
            self.change_machine(at, MachineStep::Recover);
        }
    }

    fn fail_over(&mut self, from_snapshot: bool) {
        self.is_leader_dying = true;
        self.tick(1);
        self.is_leader_dying = false;
        for proposer in [
            Proposer::Services,
            Proposer::Jobs,
            Proposer::Scaler,
            Proposer::Abandoned,
        ] {
            self.flush(proposer);
        }
        if from_snapshot {
            self.log_situation("the leader dies; the next has just restarted");
            self.masters = Masters::from_state(self.masters.state.clone());
        } else {
            self.log_situation("the leader dies");
        }
        self.elect();
    }

    pub(super) fn hand_over(&mut self) {
        self.log_situation("the leader hands over");
        if self.masters.state.claims().next().is_some() {
            self.count("a new leader finds a claim");
        }
        self.elect();
        for at in 0..self.machines.len() {
            self.machines[at].attaches_at = self.wall;
            self.exchange(at);
        }
    }

    fn forget_ended_instances(&mut self) {
        self.log_situation("1,000 other instances end, and the masters restart");
        let mut parts = self.masters.state.to_parts();
        for framework in parts
            .frameworks
            .iter_mut()
            .filter(|it| SERVICES.has_id(it.id.as_str()))
        {
            framework.completed_tasks = Default::default();
        }
        self.masters = Masters::from_state(State::from_parts(parts).unwrap());
        self.elect();
    }
}
