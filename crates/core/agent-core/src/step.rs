//! The context and the output of a *step*, in which the agent's state machine handles one input.
//!
//! The state machine does no I/O. It adds its output to a [`Step`], and the *driver*, the agent's event loop, handles
//! it in this order:
//!
//! 1. The agent's reservations and persistent volumes, to be stored if the leader has sent them.
//! 2. The destroyed volumes, whose data must be cleared away.
//! 3. The *records*: changes of the agent's state, which are written to disk.
//! 4. The *actions*, such as sending a message or creating a *shim*, the process that supervises one command.

use bytes::Bytes;
use regency_types::{UpdateUuid, WallTime};

use crate::durable::Record;
use crate::executor::{ExecutorEvent, InstanceId};
use crate::launch::{ContainerId, LaunchId};
use crate::message::AgentMessage;

/// Number of a connection to a master, given by the driver and never used twice within one run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamNo(pub u64);

/// The source of random ids, which the state machine may not generate itself.
pub trait IdSource {
    /// A fresh random uuid for an update.
    fn update_uuid(&mut self) -> UpdateUuid;
    /// A fresh random id for a container.
    fn container_id(&mut self) -> ContainerId;
}

/// The reason for which the agent must exit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StopReason {
    /// The masters removed this agent, or its machine is down for maintenance; the text has their advice. All its tasks
    /// are dead.
    #[error("the masters want this agent to end: {0}")]
    Removed(String),
    /// The leader does not accept how the agent describes itself. Tasks run on.
    #[error("the master refuses this agent's description: {0}")]
    BadInfo(String),
    /// The agent id of this work directory belongs to another agent. Tasks run on.
    #[error(
        "another agent has the id of this work directory ({0}); was the machine or the directory \
         copied? Give this agent an empty --work-dir; it loses its persistent volumes"
    )]
    WrongEpoch(String),
}

/// An action for the driver to carry out once the records of the same step are durable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Send on that stream, if it is still open. The message may be lost with the stream; at the next attachment both
    /// sides compare sequence numbers, and what is missing is sent again.
    Send(StreamNo, AgentMessage),
    /// Leave that stream and look for a leader again, at `hint` first when given.
    Reattach {
        /// The stream to leave.
        stream: StreamNo,
        /// The reason, for the log.
        why: String,
        /// "host:port" to try first.
        hint: Option<String>,
    },
    /// Create the sandbox and the shim; answer with `Prepared` or `LaunchFailed`. The command must not run yet.
    Prepare(LaunchId),
    /// Let the prepared command run.
    Run(LaunchId),
    /// Drop a prepared command, or one in preparation. It must never run.
    Abort(LaunchId),
    /// Run the checks of a running command periodically, and report their results. They stop on [`Self::Terminate`] and
    /// when the command exits. Does nothing if they already run.
    Check(LaunchId),
    /// SIGTERM to the command's processes.
    Terminate(LaunchId),
    /// SIGKILL to the command's processes.
    SendSigkill(LaunchId),
    /// Send an event to an executor, if it is still subscribed. The event may be lost with its stream; those that
    /// matter are resent at the next subscription.
    SendToExecutor(InstanceId, ExecutorEvent),
    /// Remove the files of a forgotten launch, other than its sandbox.
    RemoveLaunchFiles(LaunchId, ContainerId),
    /// End the agent.
    Stop(StopReason),
}

/// The output of one step. Its records are atomic: durable together or not at all, and durable before any of the
/// actions.
#[derive(Debug, Default)]
pub struct Step {
    reservations: Option<Bytes>,
    destroyed_volumes: Vec<Bytes>,
    records: Vec<Record>,
    actions: Vec<Action>,
}

impl Step {
    pub(crate) fn store_reservations(&mut self, encoded: Bytes) {
        self.reservations = Some(encoded);
    }

    /// Takes the reservations and volumes to store, if the leader sent them in this step.
    pub fn take_reservations(&mut self) -> Option<Bytes> {
        self.reservations.take()
    }

    pub(crate) fn act(&mut self, action: Action) {
        self.actions.push(action);
    }

    pub(crate) fn destroy_volume(&mut self, volume: Bytes) {
        self.destroyed_volumes.push(volume);
    }

    pub(crate) fn record(&mut self, record: Record) {
        self.records.push(record);
    }

    /// Takes the volumes whose data must be cleared away before the records are durable, each an encoded
    /// `mesos.v1.Resource`.
    ///
    /// If the agent crashes in between, the leader sends its `DestroyVolume` again. Clearing twice is harmless: the
    /// agent has carried out nothing that came later, such as a launch on a new volume of the same identity.
    #[must_use]
    pub fn take_destroyed_volumes(&mut self) -> Vec<Bytes> {
        std::mem::take(&mut self.destroyed_volumes)
    }

    /// Takes the records, which must be written and synced before any action is carried out.
    #[must_use]
    pub fn take_records(&mut self) -> Vec<Record> {
        std::mem::take(&mut self.records)
    }

    /// Takes the actions, which may be carried out once the records are durable.
    #[must_use]
    pub fn take_actions(&mut self) -> Vec<Action> {
        std::mem::take(&mut self.actions)
    }
}

/// The context of one step: the time, an id generator, and the step that collects the output.
pub struct Cx<'a> {
    /// Monotonic milliseconds of this run of the agent.
    pub now_ms: u64,
    /// The timestamp for updates generated in this step.
    pub wall: WallTime,
    /// The source of random ids.
    pub id_source: &'a mut dyn IdSource,
    /// The collector of records and actions.
    pub step: &'a mut Step,
}

impl Cx<'_> {
    pub(crate) fn act(&mut self, action: Action) {
        self.step.act(action);
    }
}
