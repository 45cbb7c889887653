//! The agent of a simulated machine, connected to the leader's real [`Session`]. Messages take no time.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message as _;
use regency_leader_core::agent_conflict::AddressConflict;
use regency_leader_core::session::message::{
    InboundMessage, Instruction, Inventory, Launch, OutboundMessage, Reason, ResyncedTasks,
};
use regency_leader_core::session::{Action, Input, LeaderContext, Session};
use regency_state::model::AgentPhase;
use regency_state::{InventoryTask, LastStatus, RecoveredFramework, TaskReport, TaskSpec};
use regency_types::{DurationMs, TaskState};
use regency_wire::v1::{TaskInfo, task_status};

use super::checkers::{Event, SignalCause};
use super::machine::{Process, Workload, volume_ids};
use super::world::World;

impl World {
    /// Attaches the agent of a machine if it can, and exchanges all that both sides have to send.
    pub(super) fn exchange(&mut self, at: usize) {
        let machine = &self.machines[at];
        if !machine.is_on
            || machine.is_cut_off
            || self.wall < machine.attaches_at
            || self.masters.is_isolated
        {
            return;
        }
        let epoch = machine.checkpoint.epoch;
        let faults = machine.faults(self.wall);
        if self
            .agent(machine)
            .is_some_and(|it| matches!(it.phase, AgentPhase::Down { .. }))
        {
            self.disconnect(at);
        }
        self.machines[at].checkpoint.spec.set_faults(&faults);
        let mut session = match self.masters.leader.sessions.remove(&epoch) {
            Some(session) => session,
            None => self.attach(at),
        };
        if session
            .agent()
            .is_some_and(|it| self.masters.state.agent(it).is_none())
        {
            self.deliver(at, &mut session, Input::Removed);
        }
        session.set_faults(&faults);
        self.deliver(at, &mut session, Input::Contact);
        let confirmed = self.machines[at].checkpoint.command_seq;
        self.deliver(at, &mut session, Input::Sync);
        if session.agent().is_none() {
            return self.disconnect(at);
        }
        let machine = &mut self.machines[at];
        let command_seq = machine.checkpoint.command_seq;
        let due = machine.processes.iter_mut().filter(|it| it.is_report_due);
        let reports: Vec<_> = due
            .map(|it| report(it, &mut machine.checkpoint.report_seq))
            .collect();
        // A bare confirmation waits for the next exchange, as it does for the next ping.
        let message = match reports.is_empty() {
            true => InboundMessage::Pong {
                command_seq: confirmed,
            },
            false => InboundMessage::Reports {
                reports,
                command_seq,
            },
        };
        self.deliver(at, &mut session, Input::Message(message));
        self.masters.leader.sessions.insert(epoch, session);
    }

    pub(super) fn disconnect(&mut self, at: usize) {
        let checkpoint = &self.machines[at].checkpoint;
        let leader = &mut self.masters.leader;
        leader.sessions.remove(&checkpoint.epoch);
        if let Some(agent) = checkpoint
            .agent
            .as_ref()
            .and_then(|it| leader.attached.take(it))
        {
            leader.last_contact.insert(agent, self.masters.now);
        }
    }

    fn attach(&mut self, at: usize) -> Session {
        let state = &self.masters.state;
        let context = LeaderContext {
            cluster: state.cluster().unwrap(),
            term: state.term().unwrap().term,
            has_domain: false,
            entry_bytes_max: 1 << 20,
            // After a second restore the operator lets the agents of the first one move.
            adopts_agents_of: self.machines[at].checkpoint.cluster,
        };
        let request = self.machines[at].checkpoint.clone();
        let was_unreachable = state
            .agent_of_epoch(request.epoch)
            .is_some_and(|it| !it.is_registered());
        let (mut session, actions) = Session::begin(context, request, state);
        self.carry_out(at, &mut session, actions);
        if was_unreachable && session.agent().is_some() {
            self.count("an unreachable agent returns");
        }
        session
    }

    fn deliver(&mut self, at: usize, session: &mut Session, input: Input) {
        let actions = session.handle(input, &self.masters.state);
        self.carry_out(at, session, actions);
    }

    fn carry_out(&mut self, at: usize, session: &mut Session, actions: Vec<Action>) {
        let mut inputs = Vec::new();
        for action in actions {
            match action {
                Action::Confirm => inputs.push(Input::Confirmed(true)),
                Action::ProbeConflict(_) => {
                    inputs.push(Input::ConflictResolved(AddressConflict::Free))
                }
                Action::Propose(command) => inputs.push(Input::Verdict(Ok(self.commit(command)))),
                Action::Join(_) => inputs.push(Input::Joined),
                Action::Send(message) => {
                    inputs.extend(self.receive(at, message).map(Input::Message))
                }
                Action::Refuse(refusal) if refusal.reason == Reason::Gone => self.shut_down(at),
                Action::Refuse(_) | Action::Note(_) | Action::End => {}
            }
        }
        for input in inputs {
            self.deliver(at, session, input);
        }
    }

    fn receive(&mut self, at: usize, message: OutboundMessage) -> Option<InboundMessage> {
        let checkpoint = &mut self.machines[at].checkpoint;
        match message {
            OutboundMessage::Attached {
                agent,
                applied_report_seq,
                adoption,
                ..
            } => {
                checkpoint.cluster = self.masters.state.cluster();
                checkpoint.agent = Some(agent.clone());
                checkpoint.report_seq = checkpoint.report_seq.max(applied_report_seq);
                checkpoint.command_seq =
                    adoption.map_or(checkpoint.command_seq, |it| it.command_seq);
                self.masters.leader.attached.insert(agent);
                self.machines[at].last_attached = self.wall;
                self.log_effect(format_args!("{} attaches", self.machines[at].name));
            }
            OutboundMessage::ResyncRequest { inventory } => {
                return Some(self.resync(at, inventory));
            }
            OutboundMessage::Commands(commands) => {
                for command in commands {
                    let command_seq = &mut self.machines[at].checkpoint.command_seq;
                    if command.command_seq > *command_seq {
                        *command_seq = command.command_seq;
                        self.execute(at, command.instruction);
                    }
                }
            }
            OutboundMessage::Reservations(all) => self.machines[at].reservations = Some(all),
            OutboundMessage::Shutdown(_) => self.shut_down(at),
            OutboundMessage::DrainNotice(_) | OutboundMessage::ReportsCommitted(_) => {}
        }
        None
    }

    fn resync(&mut self, at: usize, is_inventory: bool) -> InboundMessage {
        let machine = &mut self.machines[at];
        let frameworks = machine.processes.iter().map(|it| RecoveredFramework {
            id: it.launch.task.framework.clone(),
            spec: it.framework.clone(),
            subscribe_timeout: DurationMs::from_secs(3600),
        });
        let frameworks = frameworks
            .filter(|it| self.masters.state.framework(&it.id).is_none())
            .collect();
        // An agent reports TASK_KILLING at each kill. That matters only to masters that do not know the kill.
        let is_stopping = |it: &&mut Process| {
            is_inventory && it.signalled.is_some() && it.state == TaskState::Running
        };
        for process in machine.processes.iter_mut().filter(is_stopping) {
            process.update(TaskState::Killing, None, self.wall);
        }
        let checkpoint = &mut machine.checkpoint;
        let tasks = machine.processes.iter_mut().map(|it| InventoryTask {
            report: report(it, &mut checkpoint.report_seq),
            spec: Some(it.spec.clone()),
            role: Some(it.role.clone()),
            last_status: it.updates.is_empty().then(|| LastStatus {
                task_seq: it.n_acknowledged,
                status: it.acknowledged_status.clone(),
            }),
        });
        let tasks = match is_inventory {
            true => ResyncedTasks::Inventory(Inventory {
                tasks: tasks.collect(),
                frameworks,
                checkpointed: machine.reservations.clone(),
            }),
            false => ResyncedTasks::Reports(tasks.map(|it| it.report).collect()),
        };
        InboundMessage::Resync {
            report_seq: checkpoint.report_seq,
            command_seq: checkpoint.command_seq,
            executors: Vec::new(),
            tasks,
        }
    }

    fn shut_down(&mut self, at: usize) {
        self.log_effect(format_args!(
            "the masters shut down the agent of {}",
            self.machines[at].name
        ));
        let scheduled = self
            .masters
            .state
            .scheduled_machine_of(&self.machines[at].checkpoint.spec);
        let cause = match scheduled.is_some_and(|(_, it)| it.down) {
            true => SignalCause::Maintenance,
            false => SignalCause::AgentShutdown,
        };
        self.signal(at, cause, |_| true);
        if matches!(cause, SignalCause::Maintenance) && !self.is_restored() {
            // Its processes get their grace.
            self.machines[at].is_on = false;
            return;
        }
        self.machines[at].power_off(self.wall);
    }

    fn execute(&mut self, at: usize, instruction: Instruction) {
        match instruction {
            Instruction::Launch {
                launch, task_info, ..
            } => self.start(at, launch, task_info),
            Instruction::DropLaunch(launch) => {
                if let Some(task) = self.masters.state.task(&launch.task) {
                    let mut process = self.new_process(launch, task.info.to_bytes());
                    process.update(TaskState::Dropped, None, self.wall);
                    self.machines[at].processes.push(process);
                }
            }
            Instruction::Kill { launch, .. } => {
                self.signal(at, SignalCause::Kill, |it| it.launch == launch)
            }
            Instruction::DrainTask { launch, .. } => {
                self.signal(at, SignalCause::Drain, |it| it.launch == launch)
            }
            Instruction::ShutdownFramework(id) => {
                self.signal(at, SignalCause::FrameworkShutdown, |it| {
                    it.launch.task.framework == id
                });
                self.machines[at]
                    .processes
                    .retain(|it| it.launch.task.framework != id);
            }
            Instruction::Acknowledge { uuid, .. } => {
                let processes = &mut self.machines[at].processes;
                for process in processes.iter_mut() {
                    if let Some(update) = process.updates.pop_front_if(|it| it.uuid == uuid) {
                        process.n_acknowledged += 1;
                        process.acknowledged_status = update.status;
                        process.is_report_due = !process.updates.is_empty();
                    }
                }
                processes.retain(|it| it.is_alive() || !it.updates.is_empty());
            }
            Instruction::DestroyVolume(volume) => {
                for id in volume_ids(&volume) {
                    if self.machines[at].volumes.remove(id) {
                        self.log_effect(format_args!("volume {id} is destroyed"));
                        self.emit(Event::VolumeDestroyed(id));
                    }
                }
            }
            other => unreachable!("no simulated framework has executors: {other:?}"),
        }
    }

    fn new_process(&mut self, launch: Launch, encoded: Bytes) -> Process {
        let info = TaskInfo::decode(encoded.clone()).unwrap();
        let task = self.masters.state.task(&launch.task).unwrap();
        self.n_processes += 1;
        Process {
            pid: self.n_processes,
            workload: info
                .command
                .map_or(Workload::Outside, |it| self.releases[it.value()]),
            volume: volume_ids(&task.resources).next().cloned(),
            role: task.role.clone(),
            framework: self
                .masters
                .state
                .framework(&launch.task.framework)
                .unwrap()
                .spec
                .clone(),
            spec: TaskSpec {
                task: launch.task.task.clone(),
                agent: task.agent.clone(),
                name: task.name.clone(),
                resources: task.resources.clone(),
                info: encoded,
                executor: None,
            },
            launch,
            started: self.wall,
            signalled: None,
            kill_reason: None,
            state: TaskState::Staging,
            healthy: None,
            updates: VecDeque::new(),
            n_acknowledged: 0,
            acknowledged_status: Bytes::new(),
            is_report_due: false,
        }
    }

    fn start(&mut self, at: usize, launch: Launch, info: Bytes) {
        let mut process = self.new_process(launch, info);
        if self.machines[at].is_sick() {
            self.log_effect(format_args!("{} drops {process}", self.machines[at].name));
            self.emit(Event::Dropping(&process));
            let task = process.spec.task.clone();
            self.machines[at].dropped.push((task, self.wall));
            process.update(
                TaskState::Dropped,
                Some(task_status::Reason::ContainerLaunchFailed),
                self.wall,
            );
            self.machines[at].reports_fault_from = Some(self.wall);
            return self.machines[at].processes.push(process);
        }
        process.update(TaskState::Running, None, self.wall);
        let volume = process
            .volume
            .as_ref()
            .map(|it| format!(" with volume {it}"));
        self.log_effect(format_args!(
            "{process} starts on {}{}",
            self.machines[at].name,
            volume.unwrap_or_default()
        ));
        self.masters.advance_catalogs();
        self.emit(Event::Starting(&process));
        if self.profile == super::Profile::Clusters {
            self.new_processes.push(process.clone());
        }
        let machine = &mut self.machines[at];
        if let Some(id) = &process.volume {
            machine.volumes.insert(id.clone());
        }
        machine.processes.push(process);
    }

    fn signal(&mut self, at: usize, cause: SignalCause, is_target: impl Fn(&Process) -> bool) {
        for n in 0..self.machines[at].processes.len() {
            let machine = &self.machines[at];
            let process = &machine.processes[n];
            if process.is_alive() && process.signalled.is_none() && is_target(process) {
                self.log_effect(format_args!("{process} gets SIGTERM"));
                self.emit(Event::Signalling(machine, process, cause));
                let process = &mut self.machines[at].processes[n];
                process.signalled = Some(self.wall);
                process.kill_reason =
                    (cause == SignalCause::Drain).then_some(task_status::Reason::AgentDraining);
            }
        }
    }
}

fn report(process: &mut Process, report_seq: &mut u64) -> TaskReport {
    *report_seq += 1;
    process.is_report_due = false;
    TaskReport {
        report_seq: *report_seq,
        task: process.launch.task.clone(),
        generation: process.launch.generation,
        task_seq: process.n_acknowledged + u64::from(!process.updates.is_empty()),
        head: process.updates.front().cloned(),
        latest_state: process.reported_state(),
    }
}
