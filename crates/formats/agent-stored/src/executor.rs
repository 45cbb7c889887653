//! Protobuf conversion of executors in agent checkpoints.

use regency_agent_core::{ContainerId, Executor, ExecutorPhase, Exit, InstanceId, ProcessRef};
use regency_stored_field::{Stored, StoredError, load_optional, load_u128, required, store_u128};
use regency_types::DurationMs;

use crate::proto;
use crate::task::{load_reason, store_reason};

pub(crate) fn store(id: &InstanceId, executor: &Executor) -> proto::Executor {
    use proto::executor::Phase;
    let Executor {
        container,
        info,
        built_in,
        shutdown_grace,
        command_seq,
        phase,
        ending,
        cause,
        limitation,
        was_handed_a_task,
        is_framework_gone,
        report_seq,
    } = executor;
    let phase = match phase {
        ExecutorPhase::Intended => Phase::Intended(proto::Nothing {}),
        ExecutorPhase::Ready => Phase::Ready(proto::Nothing {}),
        ExecutorPhase::Started(process) => Phase::Started(process.store()),
        ExecutorPhase::Ended(exit) => Phase::Ended(exit.store()),
    };
    proto::Executor {
        id: Some(id.store()),
        container: store_u128(container.0),
        info: info.clone(),
        built_in: *built_in,
        shutdown_grace_ms: shutdown_grace.0,
        command_seq: *command_seq,
        phase: Some(phase),
        ending: *ending,
        cause: store_reason(*cause),
        limitation: limitation.as_ref().map(Stored::store),
        used: *was_handed_a_task,
        silent: *is_framework_gone,
        report_seq: *report_seq,
    }
}

pub(crate) fn load(message: proto::Executor) -> Result<(InstanceId, Executor), StoredError> {
    use proto::executor::Phase;
    let phase = match required(message.phase, "Executor.phase")? {
        Phase::Intended(proto::Nothing {}) => ExecutorPhase::Intended,
        Phase::Ready(proto::Nothing {}) => ExecutorPhase::Ready,
        Phase::Started(process) => ExecutorPhase::Started(ProcessRef::load(process)?),
        Phase::Ended(exit) => ExecutorPhase::Ended(Exit::load(exit)?),
    };
    let executor = Executor {
        container: ContainerId(load_u128(&message.container, "Executor.container")?),
        info: message.info,
        built_in: message.built_in,
        shutdown_grace: DurationMs(message.shutdown_grace_ms),
        command_seq: message.command_seq,
        phase,
        ending: message.ending,
        cause: load_reason(message.cause, "Executor.cause")?,
        limitation: load_optional(message.limitation)?,
        was_handed_a_task: message.used,
        is_framework_gone: message.silent,
        report_seq: message.report_seq,
    };
    Ok((
        InstanceId::load(required(message.id, "Executor.id")?)?,
        executor,
    ))
}
