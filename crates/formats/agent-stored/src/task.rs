//! Protobuf conversion of tasks and their status updates in agent checkpoints.

use regency_agent_core::{KillCause, Launch, ProcessRef, Reason, Source, Task, TaskPhase, Update};
use regency_stored_field::{
    Stored, StoredError, load_all, load_optional, load_task_state, load_u128, required, store_all,
    store_task_state, store_u128,
};
use regency_types::{DurationMs, UpdateUuid, WallTime};

use crate::proto;

impl Stored<proto::Update> for Update {
    fn store(&self) -> proto::Update {
        let Self {
            uuid,
            task_seq,
            state,
            source,
            reason,
            message,
            healthy,
            check_status,
            limitation,
            timestamp,
            status,
        } = self;
        let source = match source {
            Source::Agent => proto::Source::Agent,
            Source::Executor => proto::Source::Executor,
        };
        proto::Update {
            uuid: store_u128(uuid.0),
            task_seq: *task_seq,
            state: store_task_state(*state),
            source: source.into(),
            reason: store_reason(*reason),
            message: message.clone(),
            healthy: *healthy,
            check_status: check_status.as_ref().map(Stored::store),
            limitation: limitation.clone(),
            wall_ms: timestamp.0,
            status: status.clone(),
        }
    }

    fn load(message: proto::Update) -> Result<Self, StoredError> {
        let source = match message.source() {
            proto::Source::Agent => Source::Agent,
            proto::Source::Executor => Source::Executor,
            proto::Source::Unspecified => {
                return Err(unknown(message.source, "Update.source"));
            }
        };
        Ok(Self {
            uuid: UpdateUuid(load_u128(&message.uuid, "Update.uuid")?),
            task_seq: message.task_seq,
            state: load_task_state(message.state, "Update.state")?,
            source,
            reason: load_reason(message.reason, "Update.reason")?,
            message: message.message,
            healthy: message.healthy,
            check_status: load_optional(message.check_status)?,
            limitation: message.limitation,
            timestamp: WallTime(message.wall_ms),
            status: message.status,
        })
    }
}

/// The number of a reason; 0 for none.
pub(crate) fn store_reason(reason: Option<Reason>) -> i32 {
    use proto::Reason as Number;
    let reason = match reason {
        None => Number::Unspecified,
        Some(Reason::AgentDraining) => Number::AgentDraining,
        Some(Reason::AgentRestarted) => Number::AgentRestarted,
        Some(Reason::ContainerLaunchFailed) => Number::ContainerLaunchFailed,
        Some(Reason::ContainerLimitation) => Number::ContainerLimitation,
        Some(Reason::ContainerLimitationDisk) => Number::ContainerLimitationDisk,
        Some(Reason::ContainerLimitationMemory) => Number::ContainerLimitationMemory,
        Some(Reason::ExecutorRegistrationTimeout) => Number::ExecutorRegistrationTimeout,
        Some(Reason::ExecutorReregistrationTimeout) => Number::ExecutorReregistrationTimeout,
        Some(Reason::ExecutorTerminated) => Number::ExecutorTerminated,
        Some(Reason::Reconciliation) => Number::Reconciliation,
        Some(Reason::TaskInvalid) => Number::TaskInvalid,
        Some(Reason::TaskGroupInvalid) => Number::TaskGroupInvalid,
        Some(Reason::TaskKilledDuringLaunch) => Number::TaskKilledDuringLaunch,
        Some(Reason::TaskHealthCheckStatusUpdated) => Number::TaskHealthCheckStatusUpdated,
        Some(Reason::TaskCheckStatusUpdated) => Number::TaskCheckStatusUpdated,
        Some(Reason::MaxCompletionTimeReached) => Number::MaxCompletionTimeReached,
    };
    reason.into()
}

pub(crate) fn load_reason(number: i32, field: &'static str) -> Result<Option<Reason>, StoredError> {
    use proto::Reason as Number;
    let reason = Number::try_from(number).map_err(|_| unknown(number, field))?;
    Ok(match reason {
        Number::Unspecified => None,
        Number::AgentDraining => Some(Reason::AgentDraining),
        Number::AgentRestarted => Some(Reason::AgentRestarted),
        Number::ContainerLaunchFailed => Some(Reason::ContainerLaunchFailed),
        Number::ContainerLimitation => Some(Reason::ContainerLimitation),
        Number::ContainerLimitationDisk => Some(Reason::ContainerLimitationDisk),
        Number::ContainerLimitationMemory => Some(Reason::ContainerLimitationMemory),
        Number::ExecutorRegistrationTimeout => Some(Reason::ExecutorRegistrationTimeout),
        Number::ExecutorReregistrationTimeout => Some(Reason::ExecutorReregistrationTimeout),
        Number::ExecutorTerminated => Some(Reason::ExecutorTerminated),
        Number::Reconciliation => Some(Reason::Reconciliation),
        Number::TaskInvalid => Some(Reason::TaskInvalid),
        Number::TaskGroupInvalid => Some(Reason::TaskGroupInvalid),
        Number::TaskKilledDuringLaunch => Some(Reason::TaskKilledDuringLaunch),
        Number::TaskHealthCheckStatusUpdated => Some(Reason::TaskHealthCheckStatusUpdated),
        Number::TaskCheckStatusUpdated => Some(Reason::TaskCheckStatusUpdated),
        Number::MaxCompletionTimeReached => Some(Reason::MaxCompletionTimeReached),
    })
}

pub(crate) fn store_kill_cause(cause: KillCause) -> i32 {
    use proto::KillCause as Number;
    let cause = match cause {
        KillCause::Requested => Number::Asked,
        KillCause::Unhealthy => Number::Unhealthy,
        KillCause::TooLong => Number::TooLong,
        KillCause::Group => Number::Group,
        KillCause::Draining { gone: false } => Number::Draining,
        KillCause::Draining { gone: true } => Number::DrainingGone,
    };
    cause.into()
}

pub(crate) fn load_kill_cause(number: i32, field: &'static str) -> Result<KillCause, StoredError> {
    use proto::KillCause as Number;
    match Number::try_from(number) {
        Ok(Number::Asked) => Ok(KillCause::Requested),
        Ok(Number::Unhealthy) => Ok(KillCause::Unhealthy),
        Ok(Number::TooLong) => Ok(KillCause::TooLong),
        Ok(Number::Group) => Ok(KillCause::Group),
        Ok(Number::Draining) => Ok(KillCause::Draining { gone: false }),
        Ok(Number::DrainingGone) => Ok(KillCause::Draining { gone: true }),
        Ok(Number::Unspecified) | Err(_) => Err(unknown(number, field)),
    }
}

pub(crate) fn unknown(number: i32, field: &'static str) -> StoredError {
    StoredError::malformed(field, format!("{number} has no meaning"))
}

impl Stored<proto::Task> for Task {
    fn store(&self) -> proto::Task {
        use proto::task::Phase as Stage;
        let Self {
            launch,
            phase,
            progress,
            executor_pid,
            kill,
            kill_cause,
            limitation,
            silent,
            latest_state,
            started,
            healthy,
            was_healthy,
            check_status,
            description,
            updates,
            seen,
            n_updates,
            report_seq,
        } = self;
        let phase = match phase {
            TaskPhase::Intended => Stage::Intended(proto::Nothing {}),
            TaskPhase::Started(process) => Stage::Started(process.store()),
            TaskPhase::Waiting => Stage::Waiting(proto::Nothing {}),
            TaskPhase::HandedOver => Stage::HandedOver(proto::Nothing {}),
            TaskPhase::Ended => Stage::Ended(proto::Nothing {}),
        };
        proto::Task {
            launch: Some(launch.store()),
            phase: Some(phase),
            progress: progress.as_deref().map(Stored::store),
            executor_pid: *executor_pid,
            kill_ms: kill.map(|grace| grace.0),
            kill_cause: store_kill_cause(*kill_cause),
            limitation: limitation.as_ref().map(Stored::store),
            silent: *silent,
            latest_state: store_task_state(*latest_state),
            started_wall_ms: started.map(|at| at.0),
            healthy: *healthy,
            was_healthy: *was_healthy,
            check_status: check_status.as_ref().map(Stored::store),
            description: description.clone(),
            updates: store_all(updates),
            seen: seen.iter().map(|uuid| store_u128(uuid.0)).collect(),
            n_updates: *n_updates,
            report_seq: *report_seq,
        }
    }

    fn load(message: proto::Task) -> Result<Self, StoredError> {
        use proto::task::Phase as Stage;
        let phase = match required(message.phase, "Task.phase")? {
            Stage::Intended(proto::Nothing {}) => TaskPhase::Intended,
            Stage::Started(process) => TaskPhase::Started(ProcessRef::load(process)?),
            Stage::HandedOver(proto::Nothing {}) => TaskPhase::HandedOver,
            Stage::Waiting(proto::Nothing {}) => TaskPhase::Waiting,
            Stage::Ended(proto::Nothing {}) => TaskPhase::Ended,
        };
        let seen = message.seen.iter();
        let seen = seen.map(|uuid| load_u128(uuid, "Task.seen").map(UpdateUuid));
        Ok(Self {
            launch: Launch::load(required(message.launch, "Task.launch")?)?,
            phase,
            progress: load_optional(message.progress)?.map(Box::new),
            executor_pid: message.executor_pid,
            kill: message.kill_ms.map(DurationMs),
            kill_cause: load_kill_cause(message.kill_cause, "Task.kill_cause")?,
            limitation: load_optional(message.limitation)?,
            silent: message.silent,
            latest_state: load_task_state(message.latest_state, "Task.latest_state")?,
            started: message.started_wall_ms.map(WallTime),
            healthy: message.healthy,
            was_healthy: message.was_healthy,
            check_status: load_optional(message.check_status)?,
            description: message.description,
            updates: load_all(message.updates)?,
            seen: seen.collect::<Result<_, _>>()?,
            n_updates: message.n_updates,
            report_seq: message.report_seq,
        })
    }
}
