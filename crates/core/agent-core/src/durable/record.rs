//! The changes that the agent writes to its checkpoints, and replays after a restart.
//!
//! A *launch* is one run of a task id. Its *shim* is the process that starts and watches its command, and its
//! *members* are its init steps and sidecars.
//!
//! A status *update* is one event of a task, which is queued until its framework acknowledges it. A *report* is the
//! message that tells the masters a task's newest state and its oldest queued update, or that an executor has ended.
//! The agent numbers its reports (`report_seq`). In the other direction, the masters number the instructions that they
//! send to the agent, such as launches and kills (`command_seq`).

use bytes::Bytes;
use regency_types::{AgentId, BootId, ClusterId, DurationMs, FrameworkId, Term, UpdateUuid};

use super::DurableState;
use crate::check::KillCause;
use crate::executor::{Executor, InstanceId};
use crate::exit::Exit;
use crate::launch::{Launch, LaunchId};
use crate::limitation::Limitation;
use crate::member::MemberProgress;
use crate::message::Drain;
use crate::process::ProcessRef;
use crate::reason::Reason;
use crate::update::Update;

/// One checkpointed change of the [`DurableState`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    /// The whole state; replaces all earlier records.
    Snapshot(Box<DurableState>),
    /// The agent runs in this boot of its machine.
    Booted(BootId),
    /// Attached to this cluster, under this id and term.
    Attached {
        /// The cluster.
        cluster: ClusterId,
        /// The agent's id in it.
        agent_id: AgentId,
        /// The term.
        term: Term,
    },
    /// An executor that the agent shall start.
    ExecutorLaunched {
        /// The executor instance.
        id: InstanceId,
        /// The executor to start.
        executor: Executor,
        /// An encoded `mesos.v1.FrameworkInfo`; empty when not known.
        framework_info: Bytes,
    },
    /// A built-in executor takes tasks.
    ExecutorReady(InstanceId),
    /// The shim process of an executor is ready.
    ExecutorStarted(InstanceId, ProcessRef),
    /// An executor is to shut down; carries the reason reported for its tasks if the agent itself decided this.
    ExecutorEnding(InstanceId, Option<Reason>),
    /// An executor is gone.
    ExecutorEnded {
        /// The executor instance.
        id: InstanceId,
        /// The exit status of the executor's process.
        exit: Exit,
        /// Number of the report that carries this change.
        report_seq: u64,
    },
    /// An executor is removed from the state.
    ExecutorForgotten(InstanceId),
    /// A task is handed to its executor.
    HandedOver(LaunchId),
    /// All instructions from the masters up to this number are checkpointed.
    CommandSeq(u64),
    /// A launch is added to the state, normally so that the agent starts it. A launch that was ended before it arrived
    /// is also recorded, followed by a terminal update. That entry keeps it from starting if it arrives later.
    Launched {
        /// The description of the launch.
        launch: Launch,
        /// An encoded `mesos.v1.FrameworkInfo`; empty when not known.
        framework_info: Bytes,
    },
    /// The shim process of a launch is ready.
    Started(LaunchId, ProcessRef),
    /// A kill was asked for, with this grace.
    KillRequested(LaunchId, DurationMs),
    /// A launch has a new status update.
    Updated {
        /// The launch.
        id: LaunchId,
        /// The update.
        update: Update,
        /// Number of the report that carries this change.
        report_seq: u64,
    },
    /// A launch's oldest update was acknowledged. If that update is terminal, the launch is forgotten.
    Acknowledged {
        /// The launch.
        id: LaunchId,
        /// The acknowledged update.
        uuid: UpdateUuid,
        /// Number of the report that carries the next update, if there is one.
        report_seq: Option<u64>,
    },
    /// A launch gets a new report number, so that it is reported again.
    Renumbered(LaunchId, u64),
    /// Report numbers continue above this one.
    ReportSeq(u64),
    /// A framework is gone: its running tasks are no longer reported and are killed, with this grace period unless they
    /// have their own kill policy; the rest of its state is dropped.
    FrameworkGone(FrameworkId, DurationMs),
    /// A launch is removed from the state.
    Forgotten(LaunchId),
    /// The agent joins a cluster that was restored from the state of its former cluster, and has a new cluster id.
    Adopted {
        /// The cluster.
        cluster: ClusterId,
        /// The agent's id in it.
        agent_id: AgentId,
        /// The term.
        term: Term,
        /// The new masters number their instructions above this number.
        command_seq: u64,
    },
    /// The agent itself decided to kill a launch, with this grace.
    KillDecided(LaunchId, DurationMs, KillCause),
    /// An operator drains the agent with these settings; `None` ends the drain.
    DrainNoted(Option<Drain>),
    /// The container of a task or an executor exceeded a limit: it is killed.
    LimitExceeded(LaunchId, Limitation),
    /// Details of the container of a launch, as an encoded `mesos.v1.TaskStatus` that has no other fields.
    Described(LaunchId, Bytes),
    /// The members of a launch have come this far.
    Progressed(LaunchId, MemberProgress),
    /// A launch enters [`TaskPhase::WaitingForMembers`](crate::TaskPhase::WaitingForMembers).
    WaitingForMembers(LaunchId),
}
