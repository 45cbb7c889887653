//! The history of a run as its clients observed it, on which the invariants are checked.
//!
//! Times are microseconds since the start of the run. It is part of the report, so its JSON names are stable.
//!
//! A *register* is a value that clients write and read to test consistency. The *ledger* is a file to which each
//! task appends its id when it starts, so it shows what really ran.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::app_history::App;
use crate::job_history::JobHistory;
use crate::outages::Outage;
use crate::phases::FaultPhase;
pub use crate::samples::{AgentSample, SampleContent, StateSample};
use crate::stateful_history::StatefulHistory;

/// All observations of one run.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct History {
    /// Writes and reads of registers, which are weights of roles.
    pub operations: Vec<Operation>,
    /// Events and calls of the framework, in order.
    #[serde(rename = "framework")]
    pub framework_events: Vec<FrameworkEvent>,
    /// Number of runs of each task according to the ledger, if available.
    pub ledger: Option<BTreeMap<String, u64>>,
    /// Event streams that operator clients read.
    pub streams: Vec<RecordedStream>,
    /// State digests that masters reported.
    pub digests: Vec<StateDigest>,
    /// Changes of the leader of the highest term.
    pub leaders: Vec<LeaderObservation>,
    /// Each claim of leadership, as a pair of the term and the id of the master.
    #[serde(rename = "led")]
    pub leadership_claims: BTreeSet<(u64, u64)>,
    /// Samples of the agents, frameworks and settings that masters reported.
    #[serde(rename = "pictures")]
    pub state_samples: Vec<StateSample>,
    /// Settings that an operator changed, one after the other.
    pub settings: Vec<SettingChange>,
    /// Frameworks that subscribed and disconnected without TEARDOWN.
    pub visits: Vec<FrameworkVisit>,
    /// Time that masters wait for a framework after a failover before its timeout starts, in milliseconds.
    pub framework_grace_ms: u64,
    /// Peak memory of masters, if available.
    pub memory: Vec<MemorySample>,
    /// The memory limit of each master, in bytes.
    pub memory_max_bytes: u64,
    /// Whether unexpected exits are detected.
    pub sees_crashes: bool,
    /// Unexpected exits of processes.
    pub crashes: Vec<String>,
    /// Other wrong behaviour of the cluster.
    pub findings: Vec<String>,
    /// The time at which each crash and finding was first noticed.
    pub noticed_at_us: BTreeMap<String, u64>,
    /// Commands of the cluster file that failed, hung or had no effect.
    pub failed_commands: Vec<String>,
    /// The beginnings and ends of faults.
    pub phases: Vec<FaultPhase>,
    /// The write outage that each fault caused.
    pub outages: Vec<Outage>,
    /// The longest allowed write outage, in milliseconds.
    pub write_within_ms: u64,
    /// Recovery time after the last fault; absent if the cluster did not recover.
    pub healed_after_ms: Option<u64>,
    /// The parts of the cluster that had not recovered at the end.
    #[serde(rename = "not_healed")]
    pub unrecovered_parts: Vec<String>,
    /// Corrupted replicas and their reactions.
    #[serde(rename = "damages")]
    pub corruptions: Vec<Corruption>,
    /// Agents that were marked gone.
    #[serde(rename = "removals")]
    pub gone_agents: Vec<AgentRemoval>,
    /// Apps that were upgraded.
    pub apps: Vec<App>,
    /// The workflow of jobs, if the scenario has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jobs: Option<JobHistory>,
    /// The apps that outlive restores, if the scenario has them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stateful: Option<StatefulHistory>,
    /// Outcomes of `overload` faults.
    #[serde(default)]
    pub overloads: Vec<OverloadOutcome>,
}

/// The outcome of one `overload` fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OverloadOutcome {
    /// Time at which it was known.
    #[serde(default)]
    pub at_us: u64,
    /// Number of agents registered before the fault; none of them was killed.
    pub n_agents: u64,
    /// The agents that were marked unreachable.
    pub marked_unreachable: Vec<String>,
    /// Time until all masters and agents were connected again; absent if that took more than a minute.
    #[serde(rename = "whole_after_ms")]
    pub reconnected_after_ms: Option<u64>,
}

impl History {
    /// The writes that succeeded, in the order of their ends.
    pub fn acknowledged_writes(&self) -> impl DoubleEndedIterator<Item = &Operation> {
        let operations = self.operations.iter();
        operations.filter(|operation| operation.outcome == OperationOutcome::Written)
    }

    /// The operations of each register, in the order of their ends.
    #[must_use]
    pub fn registers(&self) -> BTreeMap<&str, Vec<&Operation>> {
        let mut registers: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
        for operation in &self.operations {
            registers.entry(&operation.key).or_default().push(operation);
        }
        registers
    }
}

/// One write or read of a register.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// The client.
    pub client: u32,
    /// The register.
    pub key: String,
    /// The operation.
    pub call: RegisterCall,
    /// The last master that received the request.
    pub master: u64,
    /// Start time of the operation.
    pub from_us: u64,
    /// Time of the response or timeout.
    pub to_us: u64,
    /// Its outcome.
    pub outcome: OperationOutcome,
}

/// An operation on a register.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RegisterCall {
    /// Writes a value, each only once.
    Write(u64),
    /// A consistent read, which sees all acknowledged writes (`?consistent=true`).
    Read,
    /// A possibly stale read, but not older than this log index, which the client has seen; 0 for no bound.
    ReadStale(u64),
}

/// The known outcome of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OperationOutcome {
    /// A write took effect.
    Written,
    /// A read returned this value at this index; the digest is that of the whole response.
    #[serde(rename = "told")]
    Read {
        /// The value; none when there was none yet.
        value: Option<u64>,
        /// Index of the last log entry that the response includes.
        index: u64,
        /// Digest of the whole answer.
        digest: u64,
        /// Number of restarts of the master so far; absent if it was restarted during the read.
        start: Option<u32>,
    },
    /// It certainly had no effect.
    Failed,
    /// Unknown: a timeout, or a broken connection.
    Unknown,
}

/// An event or call of a framework.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameworkEvent {
    /// Time of the observation.
    pub at_us: u64,
    /// The kind of event, with its fields.
    #[serde(flatten)]
    pub kind: FrameworkEventKind,
}

/// The kinds of [`FrameworkEvent`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "event")]
pub enum FrameworkEventKind {
    /// The framework is subscribed.
    Subscribed {
        /// At this master.
        master: String,
        /// Under this id.
        framework: String,
    },
    /// The framework's event stream broke.
    Disconnected,
    /// The framework received an offer.
    Offered {
        /// The id.
        offer: String,
        /// The agent and the offered resources.
        #[serde(default, rename = "of")]
        content: String,
    },
    /// An offer was rescinded.
    Rescinded {
        /// The id.
        offer: String,
    },
    /// The framework sends a launch.
    Launching {
        /// The task.
        task: String,
        /// With this offer.
        offer: String,
        /// On this agent.
        #[serde(default)]
        agent: String,
        /// Whether the offer was used before, so that this must be refused.
        #[serde(rename = "spent")]
        reuses_offer: bool,
    },
    /// The launch was answered with 202.
    Launched {
        /// The task.
        task: String,
    },
    /// The framework received a status update.
    Updated {
        /// The task.
        task: String,
        /// The state.
        state: String,
        /// Whether that state is terminal.
        terminal: bool,
        /// Identity of the update, in hexadecimal; empty where it need not be acknowledged.
        uuid: String,
    },
    /// An acknowledgement was answered with 202.
    Acknowledged {
        /// The task.
        task: String,
        /// The update.
        uuid: String,
    },
}

/// The events that one operator received from one master over one connection.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedStream {
    /// The subscriber.
    pub reader: u32,
    /// The master.
    pub master: u64,
    /// The position after which it was resumed; empty for a new stream.
    pub after: String,
    /// Whether it started from the whole state, so that events before it may be missing.
    #[serde(rename = "fresh")]
    pub began_with_state: bool,
    /// Positions and digests of the events.
    pub events: Vec<(String, u64)>,
}

/// The state digest that a master reports.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StateDigest {
    /// Index of the log entry after which it was computed.
    pub index: u64,
    /// Id of the master.
    pub master: u64,
    /// The digest.
    pub digest: String,
}

/// An observed change of the serving leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderObservation {
    /// Since when, as observed.
    pub at_us: u64,
    /// The master; absent when none serves.
    pub master: Option<u64>,
    /// Its term.
    pub term: u64,
    /// Whether it runs the earlier release, in a run that mixes two.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub old: bool,
}

/// A change of the quota or the maintenance schedule by an operator. Changes are sent one at a time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingChange {
    /// The setting: `quota` or `schedule`.
    #[serde(rename = "what")]
    pub name: String,
    /// The new value, which is higher than all earlier ones.
    pub value: u64,
    /// Time at which the request was sent.
    pub from_us: u64,
    /// Time of the response; absent if there was none.
    pub to_us: Option<u64>,
}

/// A framework that subscribed and then closed its connection without TEARDOWN.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameworkVisit {
    /// Its id.
    pub framework: String,
    /// Its failover timeout, in milliseconds.
    pub timeout_ms: u64,
    /// Time at which the framework subscribed.
    pub from_us: u64,
    /// Time at which the framework disconnected; absent while it is connected.
    pub left_us: Option<u64>,
}

/// The peak memory of a master.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemorySample {
    /// Time of the observation.
    pub at_us: u64,
    /// Id of the master.
    pub master: u64,
    /// Peak resident memory since its start, in bytes.
    pub bytes: u64,
}

/// A corruption of a master's files while it was down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Corruption {
    /// Time at which the reaction was known.
    #[serde(default)]
    pub at_us: u64,
    /// Id of the master.
    pub master: u64,
    /// The corrupted file and bit.
    #[serde(rename = "what")]
    pub description: String,
    /// Its reaction after the restart.
    pub reaction: CorruptionReaction,
}

/// The reaction of a master to corrupted files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CorruptionReaction {
    /// It reported the damage and exited.
    Refused {
        /// Its exit status, with the end of its log.
        #[serde(rename = "said")]
        message: String,
    },
    /// It exited by a panic or a signal.
    Crashed {
        /// Its exit status, with the end of its log.
        #[serde(rename = "said")]
        message: String,
    },
    /// The master follows, with the same digest as the others.
    Repaired,
    /// The master follows with a state that is not that of the others.
    Differs {
        /// Both digests.
        digests: String,
    },
    /// The master follows, but no state digest could be compared.
    Unseen,
    /// It neither exited nor followed in time.
    Silent,
}

/// The text in the evidence of a fault, with the field names of the report's JSON.
impl std::fmt::Display for CorruptionReaction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Refused { message } => write!(f, "Refused {{ said: {message:?} }}"),
            Self::Crashed { message } => write!(f, "Crashed {{ said: {message:?} }}"),
            other => write!(f, "{other:?}"),
        }
    }
}

/// An agent that was killed, marked gone, and restarted: with its old work directory, and with an empty one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentRemoval {
    /// Its id.
    pub agent: String,
    /// Its `host:port`.
    pub address: String,
    /// A master that has applied this entry knows that the agent is gone.
    #[serde(rename = "since_index")]
    pub gone_since_index: u64,
    /// Number of runs of each task up to that point according to the ledger, if available.
    #[serde(rename = "signed")]
    pub task_runs_at_removal: Option<BTreeMap<String, u64>>,
    /// Its exit status and the end of its log after the restart with its old work directory; absent if it kept running.
    #[serde(rename = "refused")]
    pub exit_message: Option<String>,
    /// Its id after the start with an empty work directory.
    #[serde(rename = "became")]
    pub new_id: String,
}
