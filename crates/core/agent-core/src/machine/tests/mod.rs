//! Fixture for the unit tests of the agent's state machine. Interleavings with crashes are tested in `tests/`.

mod attachments;
mod checks;
mod executors;
mod groups;
mod kills;
mod limits;
mod outage;

use std::collections::BTreeMap;

use bytes::Bytes;
use regency_types::{
    BootId, ClusterId, DurationMs, FrameworkId, Generation, NodeId, TaskId, TaskKey, Term,
    UpdateUuid, WallTime,
};

use crate::{
    Action, AgentMessage, CheckpointOutage, Command, ContainerId, Core, Cx, DurableState, Fence,
    IdSource, Input, LaunchId, MasterMessage, NumberedCommand, ProcessRef, Step, StreamNo, Timing,
};

const STREAM: StreamNo = StreamNo(1);
const FENCE: Fence = Fence {
    cluster: ClusterId(7),
    term: Term(3),
    leader: NodeId(1),
};

struct Counter(u128);

impl IdSource for Counter {
    fn update_uuid(&mut self) -> UpdateUuid {
        self.0 += 1;
        UpdateUuid(self.0)
    }

    fn container_id(&mut self) -> ContainerId {
        self.0 += 1;
        ContainerId(self.0)
    }
}

/// A state machine under test, with the actions that it requested since they were last taken.
struct Fixture {
    core: Core,
    id_source: Counter,
    now_ms: u64,
    seq: u64,
    actions: Vec<Action>,
    /// The number of records that the state machine emitted.
    n_records: usize,
    /// The state rebuilt from those records.
    disk: DurableState,
    /// Set while the disk takes no records.
    outage: Option<CheckpointOutage>,
}

impl Fixture {
    fn new() -> Self {
        let mut bench = Self {
            core: Core::new(DurableState::default(), Timing::STANDARD),
            id_source: Counter(0),
            now_ms: 1_000,
            seq: 0,
            actions: Vec::new(),
            n_records: 0,
            disk: DurableState::default(),
            outage: None,
        };
        bench.step(|core, cx| core.recover(BootId(1), &BTreeMap::new(), cx));
        bench
    }

    /// The agent is started again, with what it wrote.
    fn start_again(&mut self) {
        self.core = Core::new(self.disk.clone(), Timing::STANDARD);
        self.step(|core, cx| core.recover(BootId(1), &BTreeMap::new(), cx));
    }

    /// Attached to the leader of [`FENCE`].
    fn attached() -> Self {
        let mut bench = Self::new();
        bench.input(Input::StreamOpened(STREAM));
        bench.receive(FENCE, attached_at(0));
        bench.actions.clear();
        bench
    }

    fn step(&mut self, decide: impl FnOnce(&mut Core, &mut Cx<'_>)) {
        let mut step = Step::default();
        let mut cx = Cx {
            now_ms: self.now_ms,
            wall: WallTime(self.now_ms),
            id_source: &mut self.id_source,
            step: &mut step,
        };
        decide(&mut self.core, &mut cx);
        self.core.flush(&mut cx);
        if let Some(outage) = &mut self.outage {
            let restricted = outage.restrict(&self.core, &step.take_records(), step.take_actions());
            self.actions.extend(restricted.actions);
            for failure in restricted.failures {
                self.input(failure);
            }
        }
        for record in step.take_records() {
            self.disk.apply(&record);
            self.n_records += 1;
        }
        self.actions.extend(step.take_actions());
    }

    fn input(&mut self, input: Input) {
        self.step(|core, cx| core.handle(input, cx));
    }

    fn receive(&mut self, fence: Fence, message: MasterMessage) {
        self.input(Input::Received(STREAM, fence, message));
    }

    fn command(&mut self, command: Command) {
        self.seq += 1;
        let seq = self.seq;
        let batch = vec![NumberedCommand { seq, command }];
        self.receive(FENCE, MasterMessage::Commands(batch));
    }

    /// Starts a task of a framework that accepts TASK_KILLING updates.
    fn running(&mut self, task: &str) -> LaunchId {
        let id = self.running_as(task, launch);
        self.actions.clear();
        id
    }

    /// Starts a task with the launch command that `command` builds.
    fn running_as(&mut self, task: &str, command: impl Fn(&LaunchId) -> Command) -> LaunchId {
        let id = launch_id(task, self.seq + 1);
        self.command(command(&id));
        let process = ProcessRef {
            pid: 9,
            start_ticks: 9,
            boot: BootId(1),
        };
        self.input(Input::Prepared(id.clone(), process));
        self.input(Input::Running(id.clone()));
        id
    }

    fn wait(&mut self, ms: u64) {
        self.now_ms += ms;
        self.input(Input::Tick);
    }

    /// Takes the requested actions, except those that send a message to the master.
    fn take_local_actions(&mut self) -> Vec<Action> {
        let actions = std::mem::take(&mut self.actions);
        let deeds = actions
            .into_iter()
            .filter(|a| !matches!(a, Action::Send(..)));
        deeds.collect()
    }

    /// Takes the messages that the agent sent.
    fn take_sent(&mut self) -> Vec<AgentMessage> {
        let actions = std::mem::take(&mut self.actions);
        let sent = actions.into_iter().filter_map(|action| match action {
            Action::Send(_, message) => Some(message),
            _ => None,
        });
        sent.collect()
    }

    /// States of the waiting updates of a launch, oldest first.
    fn states(&self, id: &LaunchId) -> Vec<&'static str> {
        let task = self.core.durable().tasks.get(id);
        let updates = task.into_iter().flat_map(|task| &task.updates);
        updates.map(|update| update.state.name()).collect()
    }
}

fn attached_at(applied_report_seq: u64) -> MasterMessage {
    MasterMessage::Attached {
        agent_id: FENCE.cluster.agent_id(0),
        applied_report_seq,
        ping_interval: DurationMs(2_000),
        ping_timeout: DurationMs(6_000),
        adoption: None,
    }
}

fn launch_id(task: &str, generation: u64) -> LaunchId {
    LaunchId {
        key: TaskKey {
            framework: framework(),
            task: TaskId::new(task).expect("an id"),
        },
        generation: Generation(generation),
    }
}

fn framework() -> FrameworkId {
    FrameworkId::new("f").expect("an id")
}

fn launch(id: &LaunchId) -> Command {
    Command::Launch {
        id: id.clone(),
        framework_info: Bytes::from_static(b"f"),
        task_info: Bytes::from_static(b"t"),
        kill_grace: Some(DurationMs(2_000)),
        killing_state: true,
        health: None,
        check: None,
        max_completion: None,
        members: Vec::new(),
        executor: None,
        defect: None,
    }
}
