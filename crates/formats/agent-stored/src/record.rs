//! Protobuf conversion of the records in the agent's checkpoint log.

use regency_agent_core::{
    Drain, DurableState, Exit, Launch, LaunchId, Limitation, MemberProgress, ProcessRef, Record,
    Update,
};
use regency_stored_field::{
    Stored, StoredError, load_id, load_optional, load_u128, required, store_u128,
};
use regency_types::{BootId, ClusterId, DurationMs, Term, UpdateUuid};

use crate::task::{load_kill_cause, load_reason, store_kill_cause, store_reason};
use crate::{executor, proto};

/// The launch that a record refers to.
fn load_launch_id(message: Option<proto::LaunchId>) -> Result<LaunchId, StoredError> {
    LaunchId::load(required(message, "Record.id")?)
}

fn store_started(id: &LaunchId, process: &ProcessRef) -> proto::Started {
    proto::Started {
        id: Some(id.store()),
        process: Some(process.store()),
    }
}

fn load_started(message: proto::Started) -> Result<(LaunchId, ProcessRef), StoredError> {
    let process = ProcessRef::load(required(message.process, "Started.process")?)?;
    Ok((load_launch_id(message.id)?, process))
}

impl Stored<proto::Record> for Record {
    fn store(&self) -> proto::Record {
        use proto::record::Record as Kind;
        let record = match self {
            Self::Snapshot(durable) => Kind::Snapshot(durable.store()),
            Self::Booted(boot) => Kind::Booted(proto::Booted {
                boot: store_u128(boot.0),
            }),
            Self::Attached {
                cluster,
                agent_id,
                term,
            } => Kind::Attached(proto::Attached {
                cluster: store_u128(cluster.0),
                agent_id: agent_id.as_str().to_owned(),
                term: term.0,
            }),
            Self::Adopted {
                cluster,
                agent_id,
                term,
                command_seq,
            } => Kind::Adopted(proto::Adopted {
                cluster: store_u128(cluster.0),
                agent_id: agent_id.as_str().to_owned(),
                term: term.0,
                command_seq: *command_seq,
            }),
            Self::CommandSeq(seq) => Kind::Noted(*seq),
            Self::ReportSeq(seq) => Kind::ReportSeq(*seq),
            Self::DrainNoted(drain) => Kind::DrainNoted(proto::DrainNoted {
                drain: drain.as_ref().map(Drain::store),
            }),
            Self::Described(id, description) => Kind::Described(proto::Described {
                id: Some(id.store()),
                description: description.clone(),
            }),
            Self::LimitExceeded(id, limitation) => Kind::LimitExceeded(proto::LimitExceeded {
                id: Some(id.store()),
                limitation: Some(limitation.store()),
            }),
            Self::FrameworkGone(framework, grace) => Kind::FrameworkGone(proto::FrameworkGone {
                framework: framework.as_str().to_owned(),
                grace_ms: grace.0,
            }),
            Self::Launched {
                launch,
                framework_info,
            } => Kind::Launched(proto::Launched {
                launch: Some(launch.store()),
                framework_info: framework_info.clone(),
            }),
            Self::Started(id, process) => Kind::Started(store_started(id, process)),
            Self::Progressed(id, progress) => Kind::Progressed(proto::Progressed {
                id: Some(id.store()),
                progress: Some(progress.store()),
            }),
            Self::WaitingForMembers(id) => Kind::Waiting(id.store()),
            Self::HandedOver(id) => Kind::HandedOver(id.store()),
            Self::KillRequested(id, grace) => Kind::KillRequested(proto::KillRequested {
                id: Some(id.store()),
                grace_ms: grace.0,
            }),
            Self::KillDecided(id, grace, cause) => Kind::KillDecided(proto::KillDecided {
                id: Some(id.store()),
                grace_ms: grace.0,
                cause: store_kill_cause(*cause),
            }),
            Self::Updated {
                id,
                update,
                report_seq,
            } => Kind::Updated(proto::Updated {
                id: Some(id.store()),
                update: Some(update.store()),
                report_seq: *report_seq,
            }),
            Self::Acknowledged {
                id,
                uuid,
                report_seq,
            } => Kind::Acknowledged(proto::Acknowledged {
                id: Some(id.store()),
                uuid: store_u128(uuid.0),
                report_seq: *report_seq,
            }),
            Self::Renumbered(id, report_seq) => Kind::Renumbered(proto::Renumbered {
                id: Some(id.store()),
                report_seq: *report_seq,
            }),
            Self::Forgotten(id) => Kind::Forgotten(id.store()),
            Self::ExecutorLaunched {
                id,
                executor,
                framework_info,
            } => Kind::ExecutorLaunched(proto::ExecutorLaunched {
                executor: Some(executor::store(id, executor)),
                framework_info: framework_info.clone(),
            }),
            Self::ExecutorReady(id) => Kind::ExecutorReady(id.store()),
            Self::ExecutorStarted(id, process) => Kind::ExecutorStarted(store_started(id, process)),
            Self::ExecutorEnding(id, cause) => Kind::ExecutorEnding(proto::ExecutorEnding {
                id: Some(id.store()),
                cause: store_reason(*cause),
            }),
            Self::ExecutorEnded {
                id,
                exit,
                report_seq,
            } => Kind::ExecutorEnded(proto::ExecutorEnded {
                id: Some(id.store()),
                exit: Some(exit.store()),
                report_seq: *report_seq,
            }),
            Self::ExecutorForgotten(id) => Kind::ExecutorForgotten(id.store()),
        };
        proto::Record {
            record: Some(record),
        }
    }

    fn load(message: proto::Record) -> Result<Self, StoredError> {
        use proto::record::Record as Kind;
        Ok(match required(message.record, "Record.record")? {
            Kind::Snapshot(snapshot) => Self::Snapshot(Box::new(DurableState::load(snapshot)?)),
            Kind::Booted(booted) => Self::Booted(BootId(load_u128(&booted.boot, "Booted.boot")?)),
            Kind::Attached(attached) => Self::Attached {
                cluster: ClusterId(load_u128(&attached.cluster, "Attached.cluster")?),
                agent_id: load_id(attached.agent_id, "Attached.agent_id")?,
                term: Term(attached.term),
            },
            Kind::Adopted(adopted) => Self::Adopted {
                cluster: ClusterId(load_u128(&adopted.cluster, "Adopted.cluster")?),
                agent_id: load_id(adopted.agent_id, "Adopted.agent_id")?,
                term: Term(adopted.term),
                command_seq: adopted.command_seq,
            },
            Kind::Noted(seq) => Self::CommandSeq(seq),
            Kind::ReportSeq(seq) => Self::ReportSeq(seq),
            Kind::DrainNoted(noted) => Self::DrainNoted(load_optional(noted.drain)?),
            Kind::Described(described) => Self::Described(
                LaunchId::load(required(described.id, "Described.id")?)?,
                described.description,
            ),
            Kind::LimitExceeded(exceeded) => Self::LimitExceeded(
                load_launch_id(exceeded.id)?,
                Limitation::load(required(exceeded.limitation, "LimitExceeded.limitation")?)?,
            ),
            Kind::FrameworkGone(gone) => Self::FrameworkGone(
                load_id(gone.framework, "FrameworkGone.framework")?,
                DurationMs(gone.grace_ms),
            ),
            Kind::Launched(launched) => Self::Launched {
                launch: Launch::load(required(launched.launch, "Launched.launch")?)?,
                framework_info: launched.framework_info,
            },
            Kind::Started(message) => {
                let (id, process) = load_started(message)?;
                Self::Started(id, process)
            }
            Kind::Progressed(message) => Self::Progressed(
                load_launch_id(message.id)?,
                MemberProgress::load(required(message.progress, "Progressed.progress")?)?,
            ),
            Kind::Waiting(id) => Self::WaitingForMembers(LaunchId::load(id)?),
            Kind::HandedOver(id) => Self::HandedOver(LaunchId::load(id)?),
            Kind::KillRequested(kill) => {
                Self::KillRequested(load_launch_id(kill.id)?, DurationMs(kill.grace_ms))
            }
            Kind::KillDecided(kill) => Self::KillDecided(
                load_launch_id(kill.id)?,
                DurationMs(kill.grace_ms),
                load_kill_cause(kill.cause, "KillDecided.cause")?,
            ),
            Kind::Updated(updated) => Self::Updated {
                id: load_launch_id(updated.id)?,
                update: Update::load(required(updated.update, "Updated.update")?)?,
                report_seq: updated.report_seq,
            },
            Kind::Acknowledged(acknowledged) => Self::Acknowledged {
                id: load_launch_id(acknowledged.id)?,
                uuid: UpdateUuid(load_u128(&acknowledged.uuid, "Acknowledged.uuid")?),
                report_seq: acknowledged.report_seq,
            },
            Kind::Renumbered(renumbered) => {
                Self::Renumbered(load_launch_id(renumbered.id)?, renumbered.report_seq)
            }
            Kind::Forgotten(id) => Self::Forgotten(LaunchId::load(id)?),
            Kind::ExecutorLaunched(launched) => {
                let executor = required(launched.executor, "ExecutorLaunched.executor")?;
                let (id, executor) = executor::load(executor)?;
                Self::ExecutorLaunched {
                    id,
                    executor,
                    framework_info: launched.framework_info,
                }
            }
            Kind::ExecutorReady(id) => Self::ExecutorReady(LaunchId::load(id)?),
            Kind::ExecutorStarted(message) => {
                let (id, process) = load_started(message)?;
                Self::ExecutorStarted(id, process)
            }
            Kind::ExecutorEnding(ending) => Self::ExecutorEnding(
                load_launch_id(ending.id)?,
                load_reason(ending.cause, "ExecutorEnding.cause")?,
            ),
            Kind::ExecutorEnded(ended) => Self::ExecutorEnded {
                id: load_launch_id(ended.id)?,
                exit: Exit::load(required(ended.exit, "ExecutorEnded.exit")?)?,
                report_seq: ended.report_seq,
            },
            Kind::ExecutorForgotten(id) => Self::ExecutorForgotten(LaunchId::load(id)?),
        })
    }
}
