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
                return Err(unknown_enum_number(message.source, "Update.source"));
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
    use proto::Reason as ProtoEnum;
    let reason = match reason {
        None => ProtoEnum::Unspecified,
        Some(Reason::AgentDraining) => ProtoEnum::AgentDraining,
        Some(Reason::AgentRestarted) => ProtoEnum::AgentRestarted,
        Some(Reason::ContainerLaunchFailed) => ProtoEnum::ContainerLaunchFailed,
        Some(Reason::ContainerLimitation) => ProtoEnum::ContainerLimitation,
        Some(Reason::ContainerLimitationDisk) => ProtoEnum::ContainerLimitationDisk,
        Some(Reason::ContainerLimitationMemory) => ProtoEnum::ContainerLimitationMemory,
        Some(Reason::ExecutorRegistrationTimeout) => ProtoEnum::ExecutorRegistrationTimeout,
        Some(Reason::ExecutorReregistrationTimeout) => ProtoEnum::ExecutorReregistrationTimeout,
        Some(Reason::ExecutorTerminated) => ProtoEnum::ExecutorTerminated,
        Some(Reason::Reconciliation) => ProtoEnum::Reconciliation,
        Some(Reason::TaskInvalid) => ProtoEnum::TaskInvalid,
        Some(Reason::TaskGroupInvalid) => ProtoEnum::TaskGroupInvalid,
        Some(Reason::TaskKilledDuringLaunch) => ProtoEnum::TaskKilledDuringLaunch,
        Some(Reason::TaskHealthCheckStatusUpdated) => ProtoEnum::TaskHealthCheckStatusUpdated,
        Some(Reason::TaskCheckStatusUpdated) => ProtoEnum::TaskCheckStatusUpdated,
        Some(Reason::MaxCompletionTimeReached) => ProtoEnum::MaxCompletionTimeReached,
    };
    reason.into()
}

pub(crate) fn load_reason(number: i32, field: &'static str) -> Result<Option<Reason>, StoredError> {
    use proto::Reason as ProtoEnum;
    let reason = ProtoEnum::try_from(number).map_err(|_| unknown_enum_number(number, field))?;
    Ok(match reason {
        ProtoEnum::Unspecified => None,
        ProtoEnum::AgentDraining => Some(Reason::AgentDraining),
        ProtoEnum::AgentRestarted => Some(Reason::AgentRestarted),
        ProtoEnum::ContainerLaunchFailed => Some(Reason::ContainerLaunchFailed),
        ProtoEnum::ContainerLimitation => Some(Reason::ContainerLimitation),
        ProtoEnum::ContainerLimitationDisk => Some(Reason::ContainerLimitationDisk),
        ProtoEnum::ContainerLimitationMemory => Some(Reason::ContainerLimitationMemory),
        ProtoEnum::ExecutorRegistrationTimeout => Some(Reason::ExecutorRegistrationTimeout),
        ProtoEnum::ExecutorReregistrationTimeout => Some(Reason::ExecutorReregistrationTimeout),
        ProtoEnum::ExecutorTerminated => Some(Reason::ExecutorTerminated),
        ProtoEnum::Reconciliation => Some(Reason::Reconciliation),
        ProtoEnum::TaskInvalid => Some(Reason::TaskInvalid),
        ProtoEnum::TaskGroupInvalid => Some(Reason::TaskGroupInvalid),
        ProtoEnum::TaskKilledDuringLaunch => Some(Reason::TaskKilledDuringLaunch),
        ProtoEnum::TaskHealthCheckStatusUpdated => Some(Reason::TaskHealthCheckStatusUpdated),
        ProtoEnum::TaskCheckStatusUpdated => Some(Reason::TaskCheckStatusUpdated),
        ProtoEnum::MaxCompletionTimeReached => Some(Reason::MaxCompletionTimeReached),
    })
}

pub(crate) fn store_kill_cause(cause: KillCause) -> i32 {
    use proto::KillCause as ProtoEnum;
    let cause = match cause {
        KillCause::Requested => ProtoEnum::Asked,
        KillCause::Unhealthy => ProtoEnum::Unhealthy,
        KillCause::TooLong => ProtoEnum::TooLong,
        KillCause::Group => ProtoEnum::Group,
        KillCause::Draining { gone: false } => ProtoEnum::Draining,
        KillCause::Draining { gone: true } => ProtoEnum::DrainingGone,
    };
    cause.into()
}

pub(crate) fn load_kill_cause(number: i32, field: &'static str) -> Result<KillCause, StoredError> {
    use proto::KillCause as ProtoEnum;
    match ProtoEnum::try_from(number) {
        Ok(ProtoEnum::Asked) => Ok(KillCause::Requested),
        Ok(ProtoEnum::Unhealthy) => Ok(KillCause::Unhealthy),
        Ok(ProtoEnum::TooLong) => Ok(KillCause::TooLong),
        Ok(ProtoEnum::Group) => Ok(KillCause::Group),
        Ok(ProtoEnum::Draining) => Ok(KillCause::Draining { gone: false }),
        Ok(ProtoEnum::DrainingGone) => Ok(KillCause::Draining { gone: true }),
        Ok(ProtoEnum::Unspecified) | Err(_) => Err(unknown_enum_number(number, field)),
    }
}

pub(crate) fn unknown_enum_number(number: i32, field: &'static str) -> StoredError {
    StoredError::malformed(field, format!("{number} has no meaning"))
}

impl Stored<proto::Task> for Task {
    fn store(&self) -> proto::Task {
        use proto::task::Phase as ProtoPhase;
        let Self {
            launch,
            phase,
            progress,
            executor_pid,
            ordered_kill_grace,
            kill_cause,
            limitation,
            is_framework_gone,
            latest_state,
            started,
            healthy,
            was_healthy,
            check_status,
            description,
            updates,
            seen_executor_updates,
            n_updates,
            report_seq,
        } = self;
        let phase = match phase {
            TaskPhase::Intended => ProtoPhase::Intended(proto::Nothing {}),
            TaskPhase::Started(process) => ProtoPhase::Started(process.store()),
            TaskPhase::WaitingForMembers => ProtoPhase::Waiting(proto::Nothing {}),
            TaskPhase::HandedOver => ProtoPhase::HandedOver(proto::Nothing {}),
            TaskPhase::Ended => ProtoPhase::Ended(proto::Nothing {}),
        };
        proto::Task {
            launch: Some(launch.store()),
            phase: Some(phase),
            progress: progress.as_deref().map(Stored::store),
            executor_pid: *executor_pid,
            kill_ms: ordered_kill_grace.map(|grace| grace.0),
            kill_cause: store_kill_cause(*kill_cause),
            limitation: limitation.as_ref().map(Stored::store),
            silent: *is_framework_gone,
            latest_state: store_task_state(*latest_state),
            started_wall_ms: started.map(|at| at.0),
            healthy: *healthy,
            was_healthy: *was_healthy,
            check_status: check_status.as_ref().map(Stored::store),
            description: description.clone(),
            updates: store_all(updates),
            seen: seen_executor_updates
                .iter()
                .map(|uuid| store_u128(uuid.0))
                .collect(),
            n_updates: *n_updates,
            report_seq: *report_seq,
        }
    }

    fn load(message: proto::Task) -> Result<Self, StoredError> {
        use proto::task::Phase as ProtoPhase;
        let phase = match required(message.phase, "Task.phase")? {
            ProtoPhase::Intended(proto::Nothing {}) => TaskPhase::Intended,
            ProtoPhase::Started(process) => TaskPhase::Started(ProcessRef::load(process)?),
            ProtoPhase::HandedOver(proto::Nothing {}) => TaskPhase::HandedOver,
            ProtoPhase::Waiting(proto::Nothing {}) => TaskPhase::WaitingForMembers,
            ProtoPhase::Ended(proto::Nothing {}) => TaskPhase::Ended,
        };
        let seen = message.seen.iter();
        let seen = seen.map(|uuid| load_u128(uuid, "Task.seen").map(UpdateUuid));
        Ok(Self {
            launch: Launch::load(required(message.launch, "Task.launch")?)?,
            phase,
            progress: load_optional(message.progress)?.map(Box::new),
            executor_pid: message.executor_pid,
            ordered_kill_grace: message.kill_ms.map(DurationMs),
            kill_cause: load_kill_cause(message.kill_cause, "Task.kill_cause")?,
            limitation: load_optional(message.limitation)?,
            is_framework_gone: message.silent,
            latest_state: load_task_state(message.latest_state, "Task.latest_state")?,
            started: message.started_wall_ms.map(WallTime),
            healthy: message.healthy,
            was_healthy: message.was_healthy,
            check_status: load_optional(message.check_status)?,
            description: message.description,
            updates: load_all(message.updates)?,
            seen_executor_updates: seen.collect::<Result<_, _>>()?,
            n_updates: message.n_updates,
            report_seq: message.report_seq,
        })
    }
}
