//! The messages between an agent and the leading master, as plain data.
//!
//! A *launch* is one run of a task id. An *attachment* is the agent's stream to one leader. A *resync* lists all that
//! the agent runs; an *inventory* is a resync with the `TaskInfo` of each task, which a restored cluster may lack.
//! The agent's *epoch* identifies its checkpoint directory.

use bytes::Bytes;
use regency_types::digest::Digest;
use regency_types::{
    AgentId, ClusterId, DurationMs, ExecutorId, FrameworkId, NodeId, TaskState, Term, UpdateUuid,
    WallTime,
};

use crate::check::{CheckStatus, HealthRule};
use crate::executor::InstanceId;
use crate::exit::Exit;
use crate::launch::{ContainerId, LaunchId};
use crate::member::MemberSpec;
use crate::update::Update;

/// The fencing token in every message of a master, by which stale masters and foreign clusters are detected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fence {
    /// The sender's cluster.
    pub cluster: ClusterId,
    /// The sender's term.
    pub term: Term,
    /// The sender.
    pub leader: NodeId,
}

/// A message from a master to the agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MasterMessage {
    /// The attachment is accepted.
    Attached {
        /// The id this agent has or got.
        agent_id: AgentId,
        /// The number of the last report that the masters have committed.
        applied_report_seq: u64,
        /// Expect a ping this often.
        ping_interval: DurationMs,
        /// Without one for this long, look for another leader.
        ping_timeout: DurationMs,
        /// Set if the cluster continues the state of another one.
        adoption: Option<Adoption>,
    },
    /// The attachment is refused or ended.
    Refused {
        /// The reason.
        refusal: Refusal,
        /// For people.
        message: String,
        /// "host:port" of the leader's agent listener when known.
        leader_address: Option<String>,
    },
    /// Work, in ascending order.
    Commands(Vec<NumberedCommand>),
    /// The reports up to this number are committed.
    ReportsCommitted(u64),
    /// Sign of life.
    Ping {
        /// Age of the leader's last proof that a majority follows it.
        quorum_ack_age: DurationMs,
    },
    /// Replaces the times of [`Self::Attached`].
    PingSchedule {
        /// The master sends a ping this often.
        interval: DurationMs,
        /// Without one for this long the agent looks for another leader.
        timeout: DurationMs,
    },
    /// Requests a full list of tasks and executors.
    ResyncRequest {
        /// Whether to include the `TaskInfo` of each task.
        inventory: bool,
    },
    /// This agent was removed; the text gives the reason.
    Shutdown(String),
    /// The agent's drain settings, or their removal. They are only displayed: the kills arrive as commands.
    DrainNotice(Option<Drain>),
    /// The agent's reservations and volumes, encoded; it stores them for an inventory.
    Reservations(Bytes),
    /// A message from a framework to one of its executors.
    ExecutorMessage {
        /// The framework.
        framework: FrameworkId,
        /// The executor.
        executor: ExecutorId,
        /// The payload.
        data: Bytes,
    },
}

/// The settings with which an operator drains this agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Drain {
    /// The longest grace of a task; `None`: each task's own.
    pub max_grace: Option<DurationMs>,
    /// Whether the agent is marked gone once it is empty.
    pub mark_gone: bool,
    /// The time of the drain request.
    pub since: WallTime,
}

/// The adoption of a former cluster's agent by the cluster that continues its state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Adoption {
    /// The cluster the agent must belong to.
    pub former: ClusterId,
    /// The number up to which commands count as checkpointed from now on.
    pub command_seq: u64,
}

/// The reason for which a master refuses an attachment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// Ask the leader instead.
    NotLeader,
    /// The checkpoints belong to another cluster.
    WrongCluster,
    /// The agent id belongs to another checkpoint directory.
    WrongEpoch,
    /// A newer attachment of this agent took over.
    Superseded,
    /// The agent's description is not acceptable.
    BadInfo,
    /// The agent was permanently removed.
    Gone,
    /// A temporary obstacle; the agent should retry.
    Retry,
}

/// A command with its sequence number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NumberedCommand {
    /// Number within the durable stream from the masters to this agent.
    pub seq: u64,
    /// The command.
    pub command: Command,
}

/// One durable instruction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Start this task, at most once ever.
    Launch {
        /// The launch.
        id: LaunchId,
        /// An encoded `mesos.v1.FrameworkInfo`.
        framework_info: Bytes,
        /// An encoded `mesos.v1.TaskInfo`.
        task_info: Bytes,
        /// The task's own kill policy, when it has one.
        kill_grace: Option<DurationMs>,
        /// Whether the framework accepts TASK_KILLING updates.
        killing_state: bool,
        /// The rule by which failed health checks kill the task, if it has a health check.
        health: Option<HealthRule>,
        /// The status of its check before the first result, if it has one.
        check: Option<CheckStatus>,
        /// The longest it may run.
        max_completion: Option<DurationMs>,
        /// Its init steps, then its sidecars.
        members: Vec<MemberSpec>,
        /// The executor that runs it; `None` for a task with a command.
        executor: Option<InstanceId>,
        /// The reason why this agent cannot run the task, found during decoding.
        defect: Option<String>,
    },
    /// Start these tasks in their executor, together, at most once ever.
    LaunchGroup {
        /// The executor that runs them.
        executor: InstanceId,
        /// An encoded `mesos.v1.FrameworkInfo`.
        framework_info: Bytes,
        /// Whether the framework accepts TASK_KILLING updates.
        killing_state: bool,
        /// The tasks.
        members: Vec<GroupMember>,
    },
    /// Start this executor, at most once ever.
    LaunchExecutor {
        /// The executor instance.
        id: InstanceId,
        /// Whether it is the default executor, which the agent implements itself.
        built_in: bool,
        /// An encoded `mesos.v1.FrameworkInfo`.
        framework_info: Bytes,
        /// An encoded `mesos.v1.ExecutorInfo`.
        executor_info: Bytes,
        /// The executor's own shutdown grace period, if it sets one.
        shutdown_grace: Option<DurationMs>,
    },
    /// Have this executor end.
    ShutdownExecutor(InstanceId),
    /// Kill that launch.
    Kill {
        /// The launch.
        id: LaunchId,
        /// Time between SIGTERM and SIGKILL; absent: the launch's own.
        grace: Option<DurationMs>,
    },
    /// Kill that launch because this agent is drained.
    DrainTask {
        /// The launch.
        id: LaunchId,
        /// The longest time between SIGTERM and SIGKILL; absent: the launch's own.
        max_grace: Option<DurationMs>,
        /// Whether the task's terminal state is reported as TASK_GONE_BY_OPERATOR.
        gone: bool,
    },
    /// The framework acknowledged an update.
    Acknowledge {
        /// The launch that the update belongs to.
        id: LaunchId,
        /// The acknowledged update.
        uuid: UpdateUuid,
    },
    /// The framework is gone.
    ShutdownFramework(FrameworkId),
    /// A persistent volume was destroyed, given as an encoded `mesos.v1.Resource`: its data goes.
    DestroyVolume(Bytes),
    /// This launch was withdrawn and must never start.
    DropLaunch(LaunchId),
    /// The launch of this group was withdrawn and must never start.
    DropGroup(Vec<LaunchId>),
}

/// A task of a [`Command::LaunchGroup`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMember {
    /// The launch.
    pub id: LaunchId,
    /// An encoded `mesos.v1.TaskInfo`.
    pub task_info: Bytes,
    /// The task's own kill policy, when it has one.
    pub kill_grace: Option<DurationMs>,
    /// The rule by which failed health checks kill the task, if it has a health check.
    pub health: Option<HealthRule>,
    /// The status of its check before the first result, if it has one.
    pub check: Option<CheckStatus>,
    /// The longest it may run.
    pub max_completion: Option<DurationMs>,
    /// The reason why this agent cannot run the task, found during decoding.
    pub defect: Option<String>,
}

/// A message from the agent to a master. The driver adds what is constant while it runs (address, description, epoch).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AgentMessage {
    /// First message of a stream.
    Attach {
        /// The cluster it belongs to, once it attached to one.
        cluster: Option<ClusterId>,
        /// Its id, once it has one.
        agent_id: Option<AgentId>,
        /// Highest term it ever attached under.
        highest_term: Term,
        /// Highest report number assigned.
        report_seq: u64,
        /// Highest checkpointed command number.
        command_seq: u64,
        /// The digest of its tasks and executors, which the leader compares with its own state.
        digest: Digest,
    },
    /// Reports of tasks, in ascending order of their number.
    Reports {
        /// The reports.
        reports: Vec<Report>,
        /// Highest checkpointed command number.
        command_seq: u64,
    },
    /// An executor has exited. Sent after the reports of its tasks.
    ExecutorExit {
        /// Number within the same stream as those of reports.
        report_seq: u64,
        /// The executor instance.
        executor: InstanceId,
        /// The exit status of the executor's process.
        exit: Exit,
        /// Highest checkpointed command number.
        command_seq: u64,
    },
    /// A message from an executor to its framework.
    ExecutorMessage {
        /// The executor instance.
        executor: InstanceId,
        /// The payload.
        data: Bytes,
    },
    /// Answer to a ping.
    Pong {
        /// Highest checkpointed command number.
        command_seq: u64,
    },
    /// Everything the agent runs.
    Resync {
        /// Highest report number assigned.
        report_seq: u64,
        /// Highest checkpointed command number.
        command_seq: u64,
        /// One report for each launch. They are not numbered: their `report_seq` is 0.
        tasks: Vec<Report>,
        /// Whether the reports include the `TaskInfo` of each task.
        inventory: bool,
        /// Executors that have not ended, each with its encoded `mesos.v1.ExecutorInfo`.
        executors: Vec<(InstanceId, Bytes)>,
    },
}

/// One launch's oldest unacknowledged update and its newest state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// Number within the durable stream from this agent to the masters.
    pub report_seq: u64,
    /// The launch.
    pub id: LaunchId,
    /// Its container.
    pub container: ContainerId,
    /// The parent of its container.
    pub parent: Option<ContainerId>,
    /// The process that watches it, once there is one.
    pub executor_pid: Option<u32>,
    /// The executor that runs it; `None` for a task with a command.
    pub executor: Option<InstanceId>,
    /// An encoded `mesos.v1.TaskStatus` with only the details of the container; see [`crate::Input::Described`].
    pub description: Bytes,
    /// The oldest unacknowledged update; none only in a [`AgentMessage::Resync`].
    pub oldest_unacknowledged_update: Option<Update>,
    /// State of the newest update.
    pub latest_state: TaskState,
    /// The encoded `mesos.v1.TaskInfo`; empty but in an inventory.
    pub task_info: Bytes,
}

impl Report {
    /// An upper estimate of its size on the wire and in the log.
    #[must_use]
    pub fn bytes(&self) -> usize {
        /// Ids, container and everything else of bounded length.
        const REST_BYTES: usize = 1024;
        let update_bytes = self
            .oldest_unacknowledged_update
            .as_ref()
            .map_or(0, |update| {
                let text = update.message.as_ref().map_or(0, String::len);
                update.status.len() + update.limitation.len() + text
            });
        REST_BYTES + update_bytes + self.description.len() + self.task_info.len()
    }
}
