//! Conversion of the first release's checkpoint types to the current ones. A field that it did not have gets the value
//! that applied before the field existed.

use bytes::Bytes;
use regency_agent_core as current;

use super::{
    CheckStatus, Drain, Durable, Executor, ExecutorPhase, Exit, HealthRule, KillCause, Launch,
    LaunchId, Phase, ProcessRef, Reason, Record, Source, Task, Update,
};

impl From<ProcessRef> for current::ProcessRef {
    fn from(old: ProcessRef) -> Self {
        Self {
            pid: old.pid,
            start_ticks: old.start_ticks,
            boot: old.boot,
        }
    }
}

impl From<Phase> for current::TaskPhase {
    fn from(old: Phase) -> Self {
        match old {
            Phase::Intended => Self::Intended,
            Phase::Started(process) => Self::Started(process.into()),
            Phase::HandedOver => Self::HandedOver,
            Phase::Ended => Self::Ended,
        }
    }
}

impl From<Task> for current::Task {
    fn from(old: Task) -> Self {
        Self {
            launch: old.launch.into(),
            phase: old.phase.into(),
            progress: None,
            executor_pid: old.executor_pid,
            ordered_kill_grace: old.kill,
            kill_cause: old.kill_cause.into(),
            limitation: None,
            is_framework_gone: old.silent,
            latest_state: old.latest_state,
            started: old.started,
            healthy: old.healthy,
            was_healthy: old.was_healthy,
            check_status: old.check_status.map(Into::into),
            description: Bytes::new(),
            updates: old.updates.into_iter().map(Into::into).collect(),
            seen_executor_updates: old.seen,
            n_updates: old.n_updates,
            report_seq: old.report_seq,
        }
    }
}

impl From<Record> for current::Record {
    fn from(old: Record) -> Self {
        match old {
            Record::Picture(durable) => Self::Snapshot(Box::new((*durable).into())),
            Record::Booted(boot) => Self::Booted(boot),
            Record::Attached {
                cluster,
                agent_id,
                term,
            } => Self::Attached {
                cluster,
                agent_id,
                term,
            },
            Record::ExecutorLaunched {
                id,
                executor,
                framework_info,
            } => Self::ExecutorLaunched {
                id: id.into(),
                executor: executor.into(),
                framework_info,
            },
            Record::ExecutorReady(id) => Self::ExecutorReady(id.into()),
            Record::ExecutorStarted(id, process) => {
                Self::ExecutorStarted(id.into(), process.into())
            }
            Record::ExecutorEnding(id, cause) => {
                Self::ExecutorEnding(id.into(), cause.map(Into::into))
            }
            Record::ExecutorEnded {
                id,
                exit,
                report_seq,
            } => Self::ExecutorEnded {
                id: id.into(),
                exit: exit.into(),
                report_seq,
            },
            Record::ExecutorForgotten(id) => Self::ExecutorForgotten(id.into()),
            Record::HandedOver(id) => Self::HandedOver(id.into()),
            Record::Noted(seq) => Self::CommandSeq(seq),
            Record::Launched {
                launch,
                framework_info,
            } => Self::Launched {
                launch: launch.into(),
                framework_info,
            },
            Record::Started(id, process) => Self::Started(id.into(), process.into()),
            Record::KillRequested(id, grace) => Self::KillRequested(id.into(), grace),
            Record::Updated {
                id,
                update,
                report_seq,
            } => Self::Updated {
                id: id.into(),
                update: update.into(),
                report_seq,
            },
            Record::Acknowledged {
                id,
                uuid,
                report_seq,
            } => Self::Acknowledged {
                id: id.into(),
                uuid,
                report_seq,
            },
            Record::Renumbered(id, seq) => Self::Renumbered(id.into(), seq),
            Record::ReportSeq(seq) => Self::ReportSeq(seq),
            Record::FrameworkGone(id, grace) => Self::FrameworkGone(id, grace),
            Record::Forgotten(id) => Self::Forgotten(id.into()),
            Record::Adopted {
                cluster,
                agent_id,
                term,
                command_seq,
            } => Self::Adopted {
                cluster,
                agent_id,
                term,
                command_seq,
            },
            Record::KillDecided(id, grace, cause) => {
                Self::KillDecided(id.into(), grace, cause.into())
            }
            Record::DrainNoted(drain) => Self::DrainNoted(drain.map(Into::into)),
        }
    }
}

impl From<Durable> for current::DurableState {
    fn from(old: Durable) -> Self {
        Self {
            cluster: old.cluster,
            agent_id: old.agent_id,
            highest_term: old.highest_term,
            boot: old.boot,
            report_seq: old.report_seq,
            command_seq: old.command_seq,
            tasks: old
                .tasks
                .into_iter()
                .map(|(id, value)| (id.into(), value.into()))
                .collect(),
            executors: old
                .executors
                .into_iter()
                .map(|(id, value)| (id.into(), value.into()))
                .collect(),
            frameworks: old.frameworks,
            drain: old.drain.map(Into::into),
        }
    }
}

impl From<LaunchId> for current::LaunchId {
    fn from(old: LaunchId) -> Self {
        Self {
            key: old.key,
            generation: old.generation,
        }
    }
}

impl From<Launch> for current::Launch {
    fn from(old: Launch) -> Self {
        Self {
            id: old.id.into(),
            container: current::ContainerId(old.container),
            task_info: old.task_info,
            kill_grace: old.kill_grace,
            framework_accepts_task_killing: old.killing_state,
            executor: old.executor.map(Into::into),
            group: old.group,
            parent: old.parent.map(current::ContainerId),
            health: old.health.map(Into::into),
            check: old.check.map(Into::into),
            max_completion: old.max_completion,
        }
    }
}

impl From<HealthRule> for current::HealthRule {
    fn from(old: HealthRule) -> Self {
        Self {
            consecutive_failures: old.consecutive_failures,
            grace: old.grace,
        }
    }
}

impl From<CheckStatus> for current::CheckStatus {
    fn from(old: CheckStatus) -> Self {
        match old {
            CheckStatus::Command(status) => Self::Command(status),
            CheckStatus::Http(status) => Self::Http(status),
            CheckStatus::Tcp(succeeded) => Self::Tcp(succeeded),
        }
    }
}

impl From<KillCause> for current::KillCause {
    fn from(old: KillCause) -> Self {
        match old {
            KillCause::Asked => Self::Requested,
            KillCause::Unhealthy => Self::Unhealthy,
            KillCause::TooLong => Self::TooLong,
            KillCause::Group => Self::Group,
            KillCause::Draining { gone } => Self::Draining { gone },
        }
    }
}

impl From<ExecutorPhase> for current::ExecutorPhase {
    fn from(old: ExecutorPhase) -> Self {
        match old {
            ExecutorPhase::Intended => Self::Intended,
            ExecutorPhase::Ready => Self::Ready,
            ExecutorPhase::Started(process) => Self::Started(process.into()),
            ExecutorPhase::Ended(exit) => Self::Ended(exit.into()),
        }
    }
}

impl From<Executor> for current::Executor {
    fn from(old: Executor) -> Self {
        Self {
            container: current::ContainerId(old.container),
            info: old.info,
            built_in: old.built_in,
            shutdown_grace: old.shutdown_grace,
            command_seq: old.command_seq,
            phase: old.phase.into(),
            ending: old.ending,
            cause: old.cause.map(Into::into),
            limitation: None,
            was_handed_a_task: old.used,
            is_framework_gone: old.silent,
            report_seq: old.report_seq,
        }
    }
}

impl From<Exit> for current::Exit {
    fn from(old: Exit) -> Self {
        match old {
            Exit::Exited(status) => Self::Exited(status),
            Exit::Signaled(signal) => Self::Signaled(signal),
            Exit::NotStarted => Self::NotStarted,
            Exit::Lost => Self::Lost,
        }
    }
}

impl From<Update> for current::Update {
    fn from(old: Update) -> Self {
        Self {
            uuid: old.uuid,
            task_seq: old.task_seq,
            state: old.state,
            source: old.source.into(),
            reason: old.reason.map(Into::into),
            message: old.message,
            healthy: old.healthy,
            check_status: old.check_status.map(Into::into),
            limitation: Bytes::new(),
            timestamp: old.timestamp,
            status: old.status,
        }
    }
}

impl From<Source> for current::Source {
    fn from(old: Source) -> Self {
        match old {
            Source::Agent => Self::Agent,
            Source::Executor => Self::Executor,
        }
    }
}

impl From<Reason> for current::Reason {
    fn from(old: Reason) -> Self {
        match old {
            Reason::AgentDraining => Self::AgentDraining,
            Reason::AgentRestarted => Self::AgentRestarted,
            Reason::ContainerLaunchFailed => Self::ContainerLaunchFailed,
            Reason::ExecutorRegistrationTimeout => Self::ExecutorRegistrationTimeout,
            Reason::ExecutorReregistrationTimeout => Self::ExecutorReregistrationTimeout,
            Reason::ExecutorTerminated => Self::ExecutorTerminated,
            Reason::Reconciliation => Self::Reconciliation,
            Reason::TaskInvalid => Self::TaskInvalid,
            Reason::TaskGroupInvalid => Self::TaskGroupInvalid,
            Reason::TaskKilledDuringLaunch => Self::TaskKilledDuringLaunch,
            Reason::TaskHealthCheckStatusUpdated => Self::TaskHealthCheckStatusUpdated,
            Reason::TaskCheckStatusUpdated => Self::TaskCheckStatusUpdated,
            Reason::MaxCompletionTimeReached => Self::MaxCompletionTimeReached,
        }
    }
}

impl From<Drain> for current::Drain {
    fn from(old: Drain) -> Self {
        Self {
            max_grace: old.max_grace,
            mark_gone: old.mark_gone,
            since: old.since,
        }
    }
}
