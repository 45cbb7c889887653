//! Decoder for the bincode checkpoints of the first release, with frozen copies of its types.
//!
//! The types here are what that release had, down to the order of fields and variants, and never
//! change. Only ids, times and task states are those of `regency-types`. A log in this form is rewritten with the
//! agent's first checkpoint, so nothing here writes.

mod convert;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use regency_agent_core as current;
use regency_stored_field::StoredError;
use regency_types::{
    AgentId, BootId, ClusterId, DurationMs, FrameworkId, Generation, TaskKey, TaskState, Term,
    UpdateUuid, WallTime,
};
use serde::Deserialize;

/// The version that the first release gave this form.
pub(crate) const VERSION: u32 = 5;

/// Most bytes that a damaged length can allocate.
const BYTES_MAX: usize = 256 * 1024 * 1024;

pub(crate) fn decode(bytes: &[u8]) -> Result<Vec<current::Record>, StoredError> {
    let malformed = |reason: &dyn ToString| StoredError::malformed("Record", reason.to_string());
    let encoding = bincode::config::standard().with_limit::<BYTES_MAX>();
    let (records, used): (Vec<Record>, usize) =
        bincode::serde::decode_from_slice(bytes, encoding).map_err(|error| malformed(&error))?;
    if used != bytes.len() {
        return Err(malformed(&"more bytes follow"));
    }
    Ok(records.into_iter().map(Into::into).collect())
}

#[derive(Deserialize)]
struct ProcessRef {
    pid: u32,
    start_ticks: u64,
    boot: BootId,
}

#[derive(Deserialize)]
enum Phase {
    Intended,
    Started(ProcessRef),
    HandedOver,
    Ended,
}

#[derive(Deserialize)]
struct Task {
    launch: Launch,
    phase: Phase,
    executor_pid: Option<u32>,
    kill: Option<DurationMs>,
    kill_cause: KillCause,
    silent: bool,
    latest_state: TaskState,
    started: Option<WallTime>,
    healthy: Option<bool>,
    was_healthy: bool,
    check_status: Option<CheckStatus>,
    updates: VecDeque<Update>,
    seen: VecDeque<UpdateUuid>,
    n_updates: u64,
    report_seq: u64,
}

#[derive(Deserialize)]
enum Record {
    Picture(Box<Durable>),
    Booted(BootId),
    Attached {
        cluster: ClusterId,
        agent_id: AgentId,
        term: Term,
    },
    ExecutorLaunched {
        id: LaunchId,
        executor: Executor,
        framework_info: Bytes,
    },
    ExecutorReady(LaunchId),
    ExecutorStarted(LaunchId, ProcessRef),
    ExecutorEnding(LaunchId, Option<Reason>),
    ExecutorEnded {
        id: LaunchId,
        exit: Exit,
        report_seq: u64,
    },
    ExecutorForgotten(LaunchId),
    HandedOver(LaunchId),
    Noted(u64),
    Launched {
        launch: Launch,
        framework_info: Bytes,
    },
    Started(LaunchId, ProcessRef),
    KillRequested(LaunchId, DurationMs),
    Updated {
        id: LaunchId,
        update: Update,
        report_seq: u64,
    },
    Acknowledged {
        id: LaunchId,
        uuid: UpdateUuid,
        report_seq: Option<u64>,
    },
    Renumbered(LaunchId, u64),
    ReportSeq(u64),
    FrameworkGone(FrameworkId, DurationMs),
    Forgotten(LaunchId),
    Adopted {
        cluster: ClusterId,
        agent_id: AgentId,
        term: Term,
        command_seq: u64,
    },
    KillDecided(LaunchId, DurationMs, KillCause),
    DrainNoted(Option<Drain>),
}

#[derive(Deserialize)]
struct Durable {
    cluster: Option<ClusterId>,
    agent_id: Option<AgentId>,
    highest_term: Term,
    boot: Option<BootId>,
    report_seq: u64,
    command_seq: u64,
    tasks: BTreeMap<LaunchId, Task>,
    executors: BTreeMap<LaunchId, Executor>,
    frameworks: BTreeMap<FrameworkId, Bytes>,
    drain: Option<Drain>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Deserialize)]
struct LaunchId {
    key: TaskKey,
    generation: Generation,
}

#[derive(Deserialize)]
struct Launch {
    id: LaunchId,
    container: u128,
    task_info: Bytes,
    kill_grace: DurationMs,
    killing_state: bool,
    executor: Option<LaunchId>,
    group: Option<Generation>,
    parent: Option<u128>,
    health: Option<HealthRule>,
    check: Option<CheckStatus>,
    max_completion: Option<DurationMs>,
}

#[derive(Deserialize)]
struct HealthRule {
    consecutive_failures: u32,
    grace: DurationMs,
}

#[derive(Deserialize)]
enum CheckStatus {
    Command(Option<i32>),
    Http(Option<u32>),
    Tcp(Option<bool>),
}

#[derive(Deserialize)]
enum KillCause {
    Asked,
    Unhealthy,
    TooLong,
    Group,
    Draining { gone: bool },
}

#[derive(Deserialize)]
enum ExecutorPhase {
    Intended,
    Ready,
    Started(ProcessRef),
    Ended(Exit),
}

#[derive(Deserialize)]
struct Executor {
    container: u128,
    info: Bytes,
    built_in: bool,
    shutdown_grace: DurationMs,
    command_seq: u64,
    phase: ExecutorPhase,
    ending: bool,
    cause: Option<Reason>,
    used: bool,
    silent: bool,
    report_seq: u64,
}

#[derive(Deserialize)]
enum Exit {
    Exited(i32),
    Signaled(i32),
    NotStarted,
    Lost,
}

#[derive(Deserialize)]
struct Update {
    uuid: UpdateUuid,
    task_seq: u64,
    state: TaskState,
    source: Source,
    reason: Option<Reason>,
    message: Option<String>,
    healthy: Option<bool>,
    check_status: Option<CheckStatus>,
    timestamp: WallTime,
    status: Bytes,
}

#[derive(Deserialize)]
enum Source {
    Agent,
    Executor,
}

#[derive(Deserialize)]
enum Reason {
    AgentDraining,
    AgentRestarted,
    ContainerLaunchFailed,
    ExecutorRegistrationTimeout,
    ExecutorReregistrationTimeout,
    ExecutorTerminated,
    Reconciliation,
    TaskInvalid,
    TaskGroupInvalid,
    TaskKilledDuringLaunch,
    TaskHealthCheckStatusUpdated,
    TaskCheckStatusUpdated,
    MaxCompletionTimeReached,
}

#[derive(Deserialize)]
struct Drain {
    max_grace: Option<DurationMs>,
    mark_gone: bool,
    since: WallTime,
}
