//! A simulated environment for the agent's state machine: masters with a command log, processes, a disk that loses
//! unsynced writes, and crashes between any two steps of the driver.

mod checks;
mod executors;
mod groups;
mod masters;
mod members;

use std::collections::{BTreeMap, BTreeSet};

use regency_agent_core::{
    Action, CheckResult, CheckStatus, Command, Exit, Input, InstanceId, LaunchId, MasterMessage,
    StreamNo, Update,
};
use regency_state_testkit::agent::{self, AgentHarness, ProcessPhase};
use regency_types::{ClusterId, DurationMs, FrameworkId, TaskState, Term, UpdateUuid};

const CLUSTER: ClusterId = ClusterId(7);

/// One random event of a test run.
#[derive(Debug, Clone)]
pub(crate) enum Op {
    Launch {
        framework: u8,
        task: u8,
        defect: bool,
    },
    /// A task with two init steps and two sidecars.
    LaunchWithMembers(u8, u8),
    /// A task with members makes its next step without a fault.
    MembersAdvance(u8),
    Kill(u8),
    KillUnseen(u8, u8),
    /// A task that an executor shall run.
    LaunchInside(u8, u8),
    /// So many tasks that shall run together in an executor of the framework, built in or not.
    LaunchGroup {
        framework: u8,
        first: u8,
        n: u8,
        built_in: bool,
        defect: bool,
    },
    DropGroupUnseen(u8, u8),
    ExecutorSubscribes(u8),
    ExecutorBreaks(u8),
    ExecutorSendsUpdate(u8, u8),
    /// A launch that came before, or was buried, under a new number.
    LaunchAgain(u8),
    /// An acknowledgement that does not name the oldest unacknowledged update.
    AcknowledgeWrongUuid(u8),
    /// A late event for a process that was dropped, or whose exit was already reported.
    LateProcessEvent(u8),
    DropUnseen(u8, u8),
    ShutdownFramework(u8),
    AcknowledgeHead(u8),
    /// The master sends what the agent lacks.
    Deliver,
    Connect,
    Disconnect,
    NewTerm,
    /// A leader of an older term answers an attachment.
    StaleMaster,
    /// The whole command log once more, from its beginning.
    Repeat,
    PrepareDone(u8),
    PrepareFails(u8),
    RunningSeen(u8),
    /// The health check of a running command passes or fails; its check succeeds or not.
    CheckCompleted(u8, bool),
    Exit(u8, u8),
    /// The process that watches a command is killed, and the command with it.
    WatcherDies(u8),
    Tick,
    Crash(Crash),
    Resync,
}

/// The point at which the agent crashes.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Crash {
    /// During the next step, before anything of it is durable.
    BeforeSync,
    /// During the next step, when it is durable and nothing of it is done.
    AfterSync,
    /// Between two steps.
    Idle,
    /// With its machine.
    Reboot,
}

/// The masters' record of a launch.
#[derive(Debug, Default)]
struct MasterRecord {
    /// Updates by their number, as first seen.
    updates: BTreeMap<u64, Update>,
    acknowledged: u64,
    latest: Option<TaskState>,
}

impl MasterRecord {
    fn oldest_unacknowledged_update(&self) -> Option<&Update> {
        self.updates.get(&(self.acknowledged + 1))
    }
}

pub(crate) struct World {
    machine: AgentHarness,
    now_ms: u64,
    stream: Option<StreamNo>,
    n_streams: u64,
    term: Term,
    log: Vec<Command>,
    delivered: usize,
    known: BTreeMap<LaunchId, MasterRecord>,
    launched: BTreeSet<LaunchId>,
    /// The executor of each framework that the masters know of, with the number of its command.
    instances: BTreeMap<FrameworkId, (InstanceId, u64)>,
    /// As `instances`, of built-in executors.
    pods: BTreeMap<FrameworkId, (InstanceId, u64)>,
    /// The groups of built-in executors.
    groups: Vec<Vec<LaunchId>>,
    gone: BTreeSet<FrameworkId>,
    applied_report_seq: u64,
    sent_report_seq: u64,
    next_generation: u64,
    /// The launches that got a kill while they were running.
    killed: BTreeSet<LaunchId>,
    /// The number of agent starts that the test has seen.
    run: u64,
}

impl World {
    pub(crate) fn new() -> Self {
        Self {
            machine: AgentHarness::new(0),
            now_ms: 0,
            stream: None,
            n_streams: 0,
            term: Term(1),
            log: Vec::new(),
            delivered: 0,
            known: BTreeMap::new(),
            launched: BTreeSet::new(),
            instances: BTreeMap::new(),
            pods: BTreeMap::new(),
            groups: Vec::new(),
            gone: BTreeSet::new(),
            applied_report_seq: 0,
            sent_report_seq: 0,
            next_generation: 0,
            killed: BTreeSet::new(),
            run: 1,
        }
    }

    /// Applies `act` to the agent and handles its outgoing actions.
    fn with_machine(&mut self, act: impl FnOnce(&mut AgentHarness)) {
        self.machine.set_now_ms(self.now_ms);
        act(&mut self.machine);
        let outgoing = self.machine.take_outgoing();
        if self.machine.runs() != self.run {
            self.run = self.machine.runs();
            self.stream = None;
        }
        for action in outgoing {
            self.act(action);
        }
    }

    fn input(&mut self, input: Input) {
        self.with_machine(|machine| machine.input(input));
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Send(stream, message) => {
                if self.stream == Some(stream) {
                    self.receive_from_agent(stream, message);
                }
            }
            Action::Reattach { stream, .. } => {
                if self.stream == Some(stream) {
                    self.stream = None;
                }
            }
            Action::RemoveLaunchFiles(id, _) => {
                let gone = self.gone.contains(&id.key.framework);
                let done = self.is_end_acknowledged(&id) || self.machine.is_executor(&id);
                assert!(
                    gone || done || self.is_member(&id),
                    "{id} is forgotten before its end was acknowledged"
                );
            }
            Action::Stop(reason) => panic!("nobody removed the agent: {reason}"),
            other => panic!("the machine does that by itself: {other:?}"),
        }
    }

    fn end(&mut self, id: LaunchId, exit: Exit) {
        self.with_machine(|machine| machine.end(id, exit));
    }

    fn processes_that(&self, wanted: ProcessPhase) -> Vec<LaunchId> {
        self.machine.processes_in(wanted)
    }

    fn pick<T: Clone>(items: &[T], index: u8) -> Option<T> {
        (!items.is_empty()).then(|| items[usize::from(index) % items.len()].clone())
    }

    pub(crate) fn follow(&mut self, op: Op) {
        self.now_ms += 100;
        match op {
            Op::Launch {
                framework,
                task,
                defect,
            } => {
                if let Some(id) = self.new_launch_id(framework, task) {
                    self.log.push(Self::launch(id, defect));
                }
            }
            Op::LaunchWithMembers(framework, task) => self.launch_with_members(framework, task),
            Op::MembersAdvance(index) => self.advance_members(index),
            Op::Kill(index) => {
                let launched: Vec<_> = self.launched.iter().cloned().collect();
                if let Some(id) = Self::pick(&launched, index)
                    && !self
                        .known
                        .get(&id)
                        .is_some_and(|k| k.latest.is_some_and(TaskState::is_terminal))
                    && !self.gone.contains(&id.key.framework)
                {
                    self.log.push(Command::Kill {
                        id,
                        grace: Some(DurationMs(500)),
                    });
                }
            }
            Op::KillUnseen(framework, task) => {
                if let Some(id) = self.new_launch_id(framework, task) {
                    self.log.push(Command::Kill { id, grace: None });
                }
            }
            Op::DropUnseen(framework, task) => {
                if let Some(id) = self.new_launch_id(framework, task) {
                    self.log.push(Command::DropLaunch(id));
                }
            }
            Op::LaunchInside(framework, task) => self.launch_inside(framework, task),
            Op::LaunchGroup {
                framework,
                first,
                n,
                built_in,
                defect,
            } => self.launch_group(framework, first, n, built_in, defect),
            Op::DropGroupUnseen(framework, first) => {
                let tasks = self.new_launch_ids(framework, first, 2);
                self.log.push(Command::DropGroup(tasks));
            }
            Op::ExecutorSubscribes(index) => self.executor_subscribes(index),
            Op::ExecutorBreaks(index) => self.executor_breaks(index),
            Op::ExecutorSendsUpdate(index, what) => self.executor_sends_update(index, what),
            Op::LaunchAgain(index) => {
                let unsettled: Vec<_> = self
                    .launched
                    .iter()
                    .filter(|id| !self.is_end_acknowledged(id))
                    .cloned()
                    .collect();
                if let Some(id) = Self::pick(&unsettled, index)
                    && !self.gone.contains(&id.key.framework)
                {
                    self.log.push(Self::launch(id, false));
                }
            }
            Op::AcknowledgeWrongUuid(index) => {
                let launched: Vec<_> = self.launched.iter().cloned().collect();
                if let Some(id) = Self::pick(&launched, index) {
                    let uuid = UpdateUuid(u128::MAX);
                    self.log.push(Command::Acknowledge { id, uuid });
                }
            }
            Op::LateProcessEvent(index) => {
                if let Some((id, exit)) = Self::pick(&self.machine.exited_processes(), index) {
                    self.with_machine(|machine| machine.late_process_event(id, exit));
                }
            }
            Op::ShutdownFramework(framework) => {
                let framework = Self::key(framework, 0).framework;
                if self.gone.insert(framework.clone()) {
                    self.instances.remove(&framework);
                    self.pods.remove(&framework);
                    self.log.push(Command::ShutdownFramework(framework));
                }
            }
            Op::AcknowledgeHead(index) => {
                let heads = self.heads();
                if let Some((id, uuid)) = Self::pick(&heads, index) {
                    self.acknowledge(id, uuid);
                }
            }
            Op::Deliver => self.deliver(self.delivered),
            Op::Connect => self.connect(),
            Op::Disconnect => {
                if let Some(stream) = self.stream.take() {
                    self.input(Input::StreamClosed(stream));
                }
            }
            Op::NewTerm => {
                self.term = Term(self.term.0 + 1);
                self.follow(Op::Disconnect);
            }
            Op::StaleMaster => self.stale_master(),
            Op::Repeat => self.deliver(0),
            Op::PrepareDone(index) => {
                if let Some(id) = Self::pick(&self.processes_that(ProcessPhase::Preparing), index) {
                    self.with_machine(|machine| machine.prepared(id));
                }
            }
            Op::PrepareFails(index) => {
                if let Some(id) = Self::pick(&self.processes_that(ProcessPhase::Preparing), index) {
                    self.with_machine(|machine| machine.preparation_failed(id));
                }
            }
            Op::RunningSeen(index) => {
                if let Some(id) = Self::pick(&self.processes_that(ProcessPhase::Running), index) {
                    self.input(Input::Running(id));
                }
            }
            Op::CheckCompleted(index, good) => {
                if let Some(id) = Self::pick(&self.processes_that(ProcessPhase::Running), index) {
                    self.input(Input::CheckCompleted(id.clone(), CheckResult::Health(good)));
                    let status = CheckStatus::Tcp(Some(good));
                    self.input(Input::CheckCompleted(id, CheckResult::Check(status)));
                }
            }
            Op::Exit(index, status) => {
                if let Some(id) = Self::pick(&self.processes_that(ProcessPhase::Running), index) {
                    self.end(id, Exit::Exited(i32::from(status % 3)));
                }
            }
            Op::WatcherDies(index) => {
                if let Some(id) = Self::pick(&self.processes_that(ProcessPhase::Running), index) {
                    self.end(id, Exit::Lost);
                }
            }
            Op::Tick => self.input(Input::Tick),
            Op::Crash(Crash::Idle) => self.with_machine(AgentHarness::restart),
            Op::Crash(Crash::Reboot) => self.with_machine(AgentHarness::reboot),
            Op::Crash(Crash::BeforeSync) => self.machine.crash_next(agent::Crash::BeforeSync),
            Op::Crash(Crash::AfterSync) => self.machine.crash_next(agent::Crash::AfterSync),
            Op::Resync => {
                if let Some(stream) = self
                    .stream
                    .filter(|_| self.machine.core().attached_to().is_some())
                {
                    self.send_to_agent(stream, MasterMessage::ResyncRequest { inventory: false });
                }
            }
        }
    }
}
