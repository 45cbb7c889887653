//! Agents in the model test: the real agent state machine, with a model of its driver, processes and crashes.

use bytes::Bytes;
use regency_agent_core::{Action, AgentMessage, Exit, Input, LaunchId, StopReason, StreamNo};
use regency_leader_core::session::AttachRequest;
use regency_state::model::{Agent, AgentPhase, AgentSpec};
use regency_state_testkit::agent::{AgentHarness, ProcessPhase};
use regency_types::{AgentEpoch, TaskState, Term};

use super::connection::Connection;
use super::coverage::Fault;
use super::log::Caller;
use super::op::Kind;
use super::world::{World, note};
use crate::invariants::CheckResult;

/// An agent of the model.
#[derive(Debug)]
pub(super) struct SimAgent {
    /// The number of its address.
    pub(super) n: usize,
    pub(super) epoch: AgentEpoch,
    /// The amount of its resources.
    pub(super) units: i64,
    pub(super) machine: AgentHarness,
    /// Its current connection.
    pub(super) stream: Option<u64>,
    /// The reason why it stopped, if it did.
    pub(super) stopped: Option<StopReason>,
    /// Another agent replaced it at its address.
    pub(super) is_former: bool,
    /// Something happened to it in this step.
    pub(super) touched: bool,
    /// The highest term it ever was attached to.
    pub(super) highest_term: Term,
    /// The reservations and volumes that a serving leader last sent to it.
    pub(super) reservations: Option<regency_resources::Resources>,
    /// The last message of its present attachment.
    said: Option<AgentMessage>,
}

impl SimAgent {
    pub(super) fn new(n: usize, epoch: AgentEpoch, units: i64, first_id: u128) -> Self {
        Self {
            n,
            epoch,
            units,
            machine: AgentHarness::new(first_id),
            stream: None,
            stopped: None,
            is_former: false,
            touched: false,
            highest_term: Term(0),
            reservations: None,
            said: None,
        }
    }

    /// Its attach request, with the fields that its driver adds.
    pub(super) fn attach(&self) -> AttachRequest {
        let durable = self.machine.core().durable();
        let mut attach = AttachRequest {
            cluster: durable.cluster,
            agent: durable.agent_id.clone(),
            epoch: self.epoch,
            boot: self.machine.boot(),
            highest_term: durable.highest_term,
            spec: AgentSpec {
                info: Bytes::from(format!("{} units", self.units)),
                hostname: format!("host{}", self.n),
                address: format!("10.0.0.{}:5051", self.n),
                total: World::agent_resources(self.units),
                version: "1".to_owned(),
                abilities: Vec::new(),
            },
            has_domain: false,
            report_seq: durable.report_seq,
            command_seq: durable.command_seq,
            digest: None,
        };
        // Use the values from when the agent sent its attach message.
        if let Some(AgentMessage::Attach {
            report_seq,
            command_seq,
            digest,
            highest_term,
            ..
        }) = &self.said
        {
            attach.report_seq = *report_seq;
            attach.command_seq = *command_seq;
            attach.digest = Some(*digest);
            attach.highest_term = *highest_term;
        }
        attach
    }

    /// The launches and executors in this phase.
    fn launches_in(&self, wanted: ProcessPhase) -> Vec<LaunchId> {
        self.machine.processes_in(wanted)
    }
}

/// Events of agents.
impl World {
    /// Feeds an input to an agent, and queues the messages that it sends.
    pub(super) fn agent_input(&mut self, at: usize, input: Input) -> CheckResult {
        self.with_machine(at, |machine| machine.input(input))
    }

    /// Does something with an agent's machine, and follows what comes of it.
    pub(super) fn with_machine(
        &mut self,
        at: usize,
        act: impl FnOnce(&mut AgentHarness),
    ) -> CheckResult {
        let now_ms = self.now_ms;
        let agent = &mut self.agents[at];
        if agent.stopped.is_some() {
            return Ok(());
        }
        agent.touched = true;
        agent.machine.set_now_ms(now_ms);
        let runs = agent.machine.runs();
        let lost = agent.machine.n_lost_records();
        let undone = agent.machine.n_undone();
        let was_running = !agent.launches_in(ProcessPhase::Running).is_empty();
        act(&mut agent.machine);
        let crashed = agent.machine.runs() != runs;
        let lost_records = agent.machine.n_lost_records() > lost;
        let undone = agent.machine.n_undone() > undone;
        let said = agent.machine.take_outgoing();
        for action in said {
            self.agent_acts(at, action);
        }
        if crashed {
            note!(self, "         agent {at} starts again");
            if lost_records {
                self.count_fault(Fault::CrashBeforeSync);
            }
            if undone {
                self.count_fault(Fault::CrashAfterSync);
            }
            if was_running {
                self.count_fault(Fault::CrashWhileRunning);
            }
            if let Some(no) = self.agents[at].stream.take() {
                self.agent_closed(no, true);
                self.connections.remove(&no);
            }
        }
        Ok(())
    }

    fn agent_acts(&mut self, at: usize, action: Action) {
        match action {
            Action::Send(StreamNo(no), message) => {
                if self.agents[at].stream != Some(no) {
                    return;
                }
                if matches!(message, AgentMessage::Attach { .. }) {
                    self.agents[at].said = Some(message.clone());
                }
                if let Some(connection) = self.connections.get_mut(&no)
                    && connection.open_at_agent
                {
                    connection.to_leader.push_back(message);
                }
            }
            Action::Reattach { stream, why, .. } => {
                note!(self, "         agent {at} leaves: {why}");
                if self.agents[at].stream == Some(stream.0) {
                    self.agents[at].stream = None;
                    self.agent_closed(stream.0, true);
                }
            }
            Action::Stop(reason) => {
                note!(self, "         agent {at} ends: {reason}");
                self.agents[at].stopped = Some(reason);
                if let Some(no) = self.agents[at].stream.take() {
                    self.agent_closed(no, true);
                }
            }
            // What is beside its sandbox is none of ours.
            _ => {}
        }
    }

    /// An agent opens a stream to the leader of a term.
    pub(super) fn connect(&mut self, at: usize, term: Term) -> CheckResult {
        if self.is_to_start_again(at) && !self.is_on_machine_down(at) {
            self.agents[at].stopped = None;
            self.agent_dies(at)?;
            let record = self.record_of(at);
            if record.is_some_and(|record| matches!(record.phase, AgentPhase::Down { .. })) {
                self.count_fault(Fault::StartedAgainWhenUp);
            }
        }
        if self.agents[at].stream.is_some() || self.agents[at].stopped.is_some() {
            return Ok(());
        }
        self.n_streams += 1;
        let no = self.n_streams;
        let epoch = self.agents[at].epoch;
        self.connections
            .insert(no, Connection::new(at, epoch, term));
        self.agents[at].stream = Some(no);
        note!(self, "         agent {at} connects to {term}");
        self.agent_input(at, Input::StreamOpened(StreamNo(no)))
    }

    /// Whether it ended and is started again when its machine is up.
    pub(super) fn is_to_start_again(&self, at: usize) -> bool {
        let agent = &self.agents[at];
        let is_new = agent.machine.core().durable().agent_id.is_none();
        match &agent.stopped {
            None => false,
            // If that was because its machine was down.
            Some(StopReason::Removed(_)) => is_new || self.is_known(at),
            // Its tasks run on.
            Some(StopReason::BadInfo(_) | StopReason::WrongEpoch(_)) => true,
        }
    }

    /// Whether it has an id that the masters know.
    pub(super) fn is_known(&self, at: usize) -> bool {
        self.record_of(at).is_some()
    }

    /// Returns the masters' record of the agent.
    fn record_of(&self, at: usize) -> Option<&Agent> {
        let id = self.agents[at].machine.core().durable().agent_id.as_ref()?;
        self.log.state.agent(id).map(AsRef::as_ref)
    }

    fn is_on_machine_down(&self, at: usize) -> bool {
        let spec = self.agents[at].attach().spec;
        let machine = self.log.state.scheduled_machine_of(&spec);
        machine.is_some_and(|(_, machine)| machine.down)
    }

    pub(super) fn break_connection(&mut self, at: usize, noticed: bool) -> CheckResult {
        let Some(no) = self.agents[at].stream.take() else {
            return Ok(());
        };
        self.agent_closed(no, noticed);
        self.agent_input(at, Input::StreamClosed(StreamNo(no)))
    }

    /// Delivers and commits all messages between an agent and its leader.
    pub(super) fn exchange(&mut self, at: usize) -> CheckResult {
        // Enough for all that a history can pile up.
        for _ in 0..64 {
            let Some(no) = self.agents[at].stream else {
                return Ok(());
            };
            let Some(connection) = self.connections.get(&no) else {
                return Ok(());
            };
            if connection.is_quiet() && connection.open_at_leader {
                return Ok(());
            }
            while self
                .connections
                .get(&no)
                .is_some_and(|s| s.open_at_leader && !s.to_leader.is_empty() && !s.is_waiting())
            {
                self.deliver_to_leader(no)?;
            }
            self.commit_session(no)?;
            while self
                .connections
                .get(&no)
                .is_some_and(|s| !s.to_agent.is_empty() || !s.open_at_leader)
            {
                self.deliver_to_agent(no)?;
            }
        }
        Ok(())
    }

    /// Commits what a session waits for.
    fn commit_session(&mut self, no: u64) -> CheckResult {
        let its = Caller::Session(no);
        loop {
            let mut in_flight = self.log.in_flight.iter();
            let Some(at) = in_flight.position(|entry| entry.caller == its) else {
                return Ok(());
            };
            self.commit(at, true)?;
        }
    }

    /// Timers of agents.
    pub(super) fn tick_agents(&mut self) -> CheckResult {
        for at in 0..self.agents.len() {
            let due = self.agents[at].machine.core().next_tick_ms();
            if due.is_some_and(|due| due <= self.now_ms) {
                self.agent_input(at, Input::Tick)?;
            }
        }
        Ok(())
    }

    pub(super) fn agent_dies(&mut self, at: usize) -> CheckResult {
        self.with_machine(at, AgentHarness::restart)
    }

    pub(super) fn agent_reboots(&mut self, at: usize) -> CheckResult {
        if !self.agents[at]
            .launches_in(ProcessPhase::Running)
            .is_empty()
        {
            self.count_fault(Fault::RebootWhileRunning);
        }
        self.with_machine(at, AgentHarness::reboot)
    }

    pub(super) fn process_event(&mut self, at: usize, kind: Kind, b: u32) -> CheckResult {
        let agent = &self.agents[at];
        let pick = |those: &[LaunchId]| {
            let n = those.len();
            (n > 0).then(|| those[b as usize % n].clone())
        };
        match kind {
            Kind::Prepared => match pick(&agent.launches_in(ProcessPhase::Preparing)) {
                Some(id) => {
                    note!(self, "         {}#{} is ready", id.key.task, id.generation);
                    self.with_machine(at, |m| m.prepared(id))
                }
                None => Ok(()),
            },
            Kind::PrepareFails => match pick(&agent.launches_in(ProcessPhase::Preparing)) {
                Some(id) => self.with_machine(at, |m| m.preparation_failed(id)),
                None => Ok(()),
            },
            Kind::Running => match pick(&agent.launches_in(ProcessPhase::Running)) {
                Some(id) => self.agent_input(at, Input::Running(id)),
                None => Ok(()),
            },
            Kind::Exit | Kind::WatcherDies => match pick(&agent.launches_in(ProcessPhase::Running))
            {
                Some(id) => {
                    let exit = match kind {
                        Kind::WatcherDies => Exit::Lost,
                        _ => Exit::Exited(i32::from(b.is_multiple_of(3))),
                    };
                    note!(
                        self,
                        "         {}#{} ends: {exit:?}",
                        id.key.task,
                        id.generation
                    );
                    self.with_machine(at, |m| m.end(id, exit))
                }
                None => Ok(()),
            },
            Kind::LateNews => {
                let over = agent.machine.exited_processes();
                if over.is_empty() {
                    return Ok(());
                }
                let (id, exit) = over[b as usize % over.len()].clone();
                self.with_machine(at, |m| m.late_process_event(id, exit))
            }
            Kind::ExecutorSubscribes => match pick(&agent.machine.living_executors()) {
                Some(id) => self.with_machine(at, |m| m.executor_subscribes(&id)),
                None => Ok(()),
            },
            Kind::ExecutorBreaks => match pick(&agent.machine.living_executors()) {
                Some(id) => self.with_machine(at, |m| m.executor_breaks(&id, b & 64 == 0)),
                None => Ok(()),
            },
            _ => {
                let Some(id) = pick(&agent.machine.living_executors()) else {
                    return Ok(());
                };
                let Some(memory) = agent.machine.memory(&id) else {
                    return Ok(());
                };
                let open = memory.open();
                let killed = memory.killed();
                let Some(task) = pick(&open) else {
                    return Ok(());
                };
                let state = match b >> 8 & 3 {
                    _ if killed.contains(&task) => TaskState::Killed,
                    0 => TaskState::Finished,
                    1 => TaskState::Failed,
                    _ => TaskState::Running,
                };
                self.with_machine(at, |m| m.executor_sends_update(&id, task, state))
            }
        }
    }
}
