//! The inputs of the agent's state machine: master messages, process and executor events, timer ticks.

use bytes::Bytes;
use regency_types::WallTime;

use crate::check::CheckResult;
use crate::executor::{ExecutorUpdate, InstanceId, Subscription};
use crate::exit::Exit;
use crate::launch::LaunchId;
use crate::limitation::Limitation;
use crate::message::{Fence, MasterMessage};
use crate::process::ProcessRef;
use crate::step::StreamNo;

/// An event that the agent's state machine handles.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input {
    /// A stream to some master was opened; nothing was sent on it yet.
    StreamOpened(StreamNo),
    /// A message from a master, with the sender's cluster and term.
    Received(StreamNo, Fence, MasterMessage),
    /// A large message is still arriving. The master is alive, although its ping is overdue behind that message.
    Receiving(StreamNo),
    /// The stream ended.
    StreamClosed(StreamNo),
    /// The shim that will run the command is ready and waits.
    Prepared(LaunchId, ProcessRef),
    /// The command could not be prepared; it certainly never ran.
    LaunchFailed(LaunchId, String),
    /// As [`Self::LaunchFailed`], for a fault of the agent: the task is not to blame.
    AgentFailedLaunch(LaunchId, String),
    /// Details of a running command's container, as an encoded `mesos.v1.TaskStatus` with nothing else in it. Comes
    /// before [`Self::Running`].
    Described(LaunchId, Bytes),
    /// The command runs.
    Running(LaunchId),
    /// A check of the command was made.
    CheckCompleted(LaunchId, CheckResult),
    /// As [`Self::CheckCompleted`] for a failed health check, with a message for a framework that has asked for the reasons.
    HealthCheckFailed(LaunchId, String),
    /// The command's process is gone; with the limit that it was killed for, if any.
    Ended(LaunchId, Exit, Option<Limitation>),
    /// The container of the task or executor exceeded a limit that the agent itself watches: it is to be
    /// killed.
    LimitExceeded(LaunchId, Limitation),
    /// A built-in executor has everything that its tasks need.
    ExecutorReady(InstanceId),
    /// The executor subscribed; an earlier stream of it is over.
    ExecutorSubscribed(InstanceId, Subscription),
    /// The stream of the executor ended.
    ExecutorUnsubscribed(InstanceId),
    /// The executor sent a status update.
    ExecutorUpdated(InstanceId, ExecutorUpdate),
    /// The executor sends a message to its framework.
    ExecutorMessage(InstanceId, Bytes),
    /// Time passed.
    Tick,
}

/// The state in which a launch's process was found during recovery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RecoveredProcess {
    /// It is running; its exit will be reported.
    Alive,
    /// It ended like this; with the limit that it was killed for and the time of its end, if they are known.
    Ended(Exit, Option<Limitation>, Option<WallTime>),
}

impl RecoveredProcess {
    /// The state of a checkpointed process of which no trace was found.
    pub(super) const LOST: Self = Self::Ended(Exit::Lost, None, None);
}
