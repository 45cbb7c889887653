//! The masters in the agent simulation: the command log, handling of the agent's messages, and a stale leader.

use bytes::Bytes;
use regency_agent_core::message::Report;
use regency_agent_core::{
    AgentMessage, Command, Fence, Input, InstanceId, LaunchId, MasterMessage, NumberedCommand,
    Record, StreamNo, Update,
};
use regency_agent_core::{CheckStatus, HealthRule};
use regency_types::{
    DurationMs, FrameworkId, Generation, NodeId, TaskId, TaskKey, TaskState, Term, UpdateUuid,
};

use regency_state_testkit::agent::ProcessPhase;

use super::{CLUSTER, Op, World};

impl World {
    /// The leader receives a message and commits it immediately.
    pub(super) fn receive_from_agent(&mut self, stream: StreamNo, message: AgentMessage) {
        match message {
            AgentMessage::Attach {
                highest_term,
                command_seq,
                report_seq,
                cluster,
                ..
            } => {
                assert!(highest_term <= self.term);
                assert!(cluster.is_none_or(|cluster| cluster == CLUSTER));
                assert!(
                    report_seq >= self.applied_report_seq,
                    "durable report numbers went back"
                );
                assert!(usize::try_from(command_seq).is_ok_and(|seq| seq <= self.log.len()));
                self.delivered = command_seq as usize;
                self.sent_report_seq = self.applied_report_seq;
                let attached = MasterMessage::Attached {
                    agent_id: CLUSTER.agent_id(0),
                    applied_report_seq: self.applied_report_seq,
                    ping_interval: DurationMs(1_000),
                    ping_timeout: DurationMs(u64::MAX),
                    adoption: None,
                };
                self.send_to_agent(stream, attached);
            }
            AgentMessage::Reports { reports, .. } => {
                for report in reports {
                    assert!(
                        report.report_seq > self.sent_report_seq,
                        "report {} after {}",
                        report.report_seq,
                        self.sent_report_seq
                    );
                    self.sent_report_seq = report.report_seq;
                    self.applied_report_seq = report.report_seq;
                    let oldest = report
                        .oldest_unacknowledged_update
                        .clone()
                        .expect("a report carries an update");
                    self.record_report(&report, oldest);
                }
                self.send_to_agent(
                    stream,
                    MasterMessage::ReportsCommitted(self.applied_report_seq),
                );
            }
            AgentMessage::Resync {
                report_seq,
                command_seq,
                tasks,
                executors,
                ..
            } => {
                let named = executors.into_iter().map(|(id, _)| id).collect();
                self.on_executor_resync(&named, command_seq);
                assert!(report_seq >= self.applied_report_seq);
                self.applied_report_seq = report_seq;
                self.sent_report_seq = report_seq;
                for report in tasks {
                    if let Some(oldest) = report.oldest_unacknowledged_update.clone() {
                        self.record_report(&report, oldest);
                    }
                }
                self.send_to_agent(stream, MasterMessage::ReportsCommitted(report_seq));
            }
            AgentMessage::Pong { .. } => {}
            AgentMessage::ExecutorExit {
                report_seq,
                executor,
                ..
            } => {
                assert!(report_seq > self.sent_report_seq, "{executor}");
                self.sent_report_seq = report_seq;
                self.applied_report_seq = report_seq;
                self.on_executor_exit(&executor);
                self.send_to_agent(
                    stream,
                    MasterMessage::ReportsCommitted(self.applied_report_seq),
                );
            }
            AgentMessage::ExecutorMessage { .. } => panic!("no executor said anything"),
        }
    }

    pub(super) fn record_report(&mut self, report: &Report, oldest: Update) {
        let durable = self.on_disk(&report.id, oldest.task_seq);
        assert!(durable, "{} was told of before it was durable", report.id);
        let known = self.known.entry(report.id.clone()).or_default();
        assert!(
            oldest.task_seq <= known.acknowledged + 1,
            "{}: an update was skipped",
            report.id
        );
        if let Some(earlier) = known.updates.get(&oldest.task_seq) {
            assert_eq!(*earlier, oldest, "{}: an update changed", report.id);
        }
        if known.latest.is_some_and(TaskState::is_terminal) {
            assert_eq!(
                known.latest,
                Some(report.latest_state),
                "{}: a second fate",
                report.id
            );
        }
        known.latest = Some(report.latest_state);
        known.updates.insert(oldest.task_seq, oldest);
    }

    pub(super) fn on_disk(&self, wanted: &LaunchId, task_seq: u64) -> bool {
        self.machine.disk().iter().any(|record| {
            matches!(record, Record::Updated { id, update, .. }
                if id == wanted && update.task_seq == task_seq)
        })
    }

    pub(super) fn send_to_agent(&mut self, stream: StreamNo, message: MasterMessage) {
        let fence = Fence {
            cluster: CLUSTER,
            term: self.term,
            leader: NodeId(1),
        };
        self.input(Input::Received(stream, fence, message));
    }

    pub(super) fn deliver(&mut self, from: usize) {
        let Some(stream) = self.stream else { return };
        if self.machine.core().attached_to().is_none() {
            return;
        }
        let batch: Vec<NumberedCommand> = self
            .log
            .iter()
            .enumerate()
            .skip(from)
            .map(|(index, command)| NumberedCommand {
                seq: index as u64 + 1,
                command: command.clone(),
            })
            .collect();
        self.delivered = self.log.len();
        if !batch.is_empty() {
            self.send_to_agent(stream, MasterMessage::Commands(batch));
        }
    }

    pub(super) fn key(framework: u8, task: u8) -> TaskKey {
        TaskKey {
            framework: FrameworkId::new(format!("f{framework}")).expect("an id"),
            task: TaskId::new(format!("t{task}")).expect("an id"),
        }
    }

    pub(super) fn launch(id: LaunchId, defect: bool) -> Command {
        Self::launch_in(id, defect, None)
    }

    pub(super) fn launch_in(id: LaunchId, defect: bool, executor: Option<InstanceId>) -> Command {
        let killing_state = id.key.framework.as_str() == "f0";
        let task = id.key.task.as_str().to_owned();
        Command::Launch {
            id,
            framework_info: Bytes::from_static(b"f"),
            task_info: Bytes::from_static(b"t"),
            kill_grace: None,
            killing_state,
            // One task of each framework is checked, another one has a limit.
            health: (task == "t0").then_some(HealthRule {
                consecutive_failures: 2,
                grace: DurationMs(300),
            }),
            check: (task == "t0").then_some(CheckStatus::Tcp(None)),
            max_completion: (task == "t1").then_some(DurationMs(2_000)),
            members: Vec::new(),
            executor,
            defect: defect.then(|| "cannot run".to_owned()),
        }
    }

    /// Whether the end of a launch was acknowledged.
    pub(super) fn is_end_acknowledged(&self, id: &LaunchId) -> bool {
        self.known.get(id).is_some_and(|known| {
            let last = known.updates.get(&known.acknowledged);
            last.is_some_and(|update| update.state.is_terminal())
        })
    }

    /// A new generation of a task, unless its framework is gone or an earlier one still counts.
    pub(super) fn new_launch_id(&mut self, framework: u8, task: u8) -> Option<LaunchId> {
        let key = Self::key(framework, task);
        let busy = self
            .launched
            .iter()
            .any(|id| id.key == key && !self.is_end_acknowledged(id));
        if busy || self.gone.contains(&key.framework) {
            return None;
        }
        self.next_generation += 1;
        let id = LaunchId {
            key,
            generation: Generation(self.next_generation),
        };
        self.launched.insert(id.clone());
        Some(id)
    }

    pub(super) fn connect(&mut self) {
        if self.stream.is_none() {
            self.n_streams += 1;
            let stream = StreamNo(self.n_streams);
            self.stream = Some(stream);
            self.input(Input::StreamOpened(stream));
        }
    }

    /// A master of an older term answers on a stream of its own: nothing of it may be followed.
    pub(super) fn stale_master(&mut self) {
        self.follow(Op::Disconnect);
        let highest = self.machine.core().durable().highest_term;
        if highest == Term(0) {
            return;
        }
        self.n_streams += 1;
        let stream = StreamNo(self.n_streams);
        let fence = Fence {
            cluster: CLUSTER,
            term: Term(highest.0 - 1),
            leader: NodeId(2),
        };
        self.input(Input::StreamOpened(stream));
        let before = self.machine.core().durable().clone();
        let n_running = self.processes_that(ProcessPhase::Running).len();
        self.input(Input::Received(
            stream,
            fence,
            MasterMessage::Attached {
                agent_id: CLUSTER.agent_id(0),
                applied_report_seq: u64::MAX / 2,
                ping_interval: DurationMs(1),
                ping_timeout: DurationMs(1),
                adoption: None,
            },
        ));
        let command = Command::ShutdownFramework(Self::key(0, 0).framework);
        let commands = vec![NumberedCommand {
            seq: before.command_seq + 1,
            command,
        }];
        self.input(Input::Received(
            stream,
            fence,
            MasterMessage::Commands(commands),
        ));
        assert_eq!(
            *self.machine.core().durable(),
            before,
            "a stale master was followed"
        );
        assert_eq!(n_running, self.processes_that(ProcessPhase::Running).len());
    }

    pub(super) fn heads(&self) -> Vec<(LaunchId, UpdateUuid)> {
        self.known
            .iter()
            .filter(|(id, _)| !self.gone.contains(&id.key.framework))
            .filter_map(|(id, known)| {
                Some((id.clone(), known.oldest_unacknowledged_update()?.uuid))
            })
            .collect()
    }

    pub(super) fn acknowledge(&mut self, id: LaunchId, uuid: UpdateUuid) {
        let known = self
            .known
            .get_mut(&id)
            .expect("only known heads are acknowledged");
        known.acknowledged += 1;
        self.log.push(Command::Acknowledge { id, uuid });
    }
}
