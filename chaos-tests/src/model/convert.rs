//! Conversions between the types of the replicated state and those of the agent, for the model test. In the product
//! this goes through protobuf, which is tested there.

use bytes::Bytes;
use regency_agent_core as agent;
use regency_agent_core::message::{GroupMember, Report};
use regency_agent_core::{AgentMessage, MasterMessage};
use regency_leader_core::session::message::{
    AttachRefusal, ExecutorInstance, InboundMessage, Instruction, Launch, OutboundMessage, Reason,
    ResyncedTasks,
};
use regency_state::model::ExecutorKey;
use regency_state::{ExecutorExit, ReportedExecutor, ReportedUpdate, TaskReport};
use regency_types::{ExecutorId, FrameworkId, TaskId, TaskKey};

use super::connection::{PING_INTERVAL, PING_TIMEOUT};

/// The agent's id for an instance of an executor.
fn instance(name: ExecutorInstance) -> agent::InstanceId {
    let task = TaskId::new(name.executor.executor.as_str());
    agent::InstanceId {
        key: TaskKey {
            framework: name.executor.framework,
            task: task.expect("ids of both kinds follow the same rules"),
        },
        generation: name.instance,
    }
}

fn executor_key(id: &agent::InstanceId) -> ExecutorKey {
    ExecutorKey {
        framework: id.key.framework.clone(),
        executor: ExecutorId::new(id.key.task.as_str())
            .expect("ids of both kinds follow the same rules"),
    }
}

fn launch_id(launch: Launch) -> agent::LaunchId {
    agent::LaunchId {
        key: launch.task,
        generation: launch.generation,
    }
}

/// Whether a framework accepts TASK_KILLING; half of them do.
fn killing_state(framework: &FrameworkId) -> bool {
    framework.as_str().ends_with(['1', '3', '5'])
}

/// A leader's message in the agent's types.
pub(super) fn message(message: OutboundMessage) -> MasterMessage {
    match message {
        OutboundMessage::Attached {
            agent: agent_id,
            applied_report_seq,
            adoption,
            ..
        } => MasterMessage::Attached {
            agent_id,
            applied_report_seq,
            ping_interval: PING_INTERVAL,
            ping_timeout: PING_TIMEOUT,
            adoption: adoption.map(|adoption| agent::Adoption {
                former: adoption.former,
                command_seq: adoption.command_seq,
            }),
        },
        OutboundMessage::ResyncRequest { inventory } => MasterMessage::ResyncRequest { inventory },
        OutboundMessage::DrainNotice(drain) => {
            MasterMessage::DrainNotice(drain.map(|drain| agent::Drain {
                max_grace: drain.max_grace,
                mark_gone: drain.mark_gone,
                since: drain.since,
            }))
        }
        OutboundMessage::Commands(commands) => {
            let commands = commands.into_iter().map(|numbered| agent::NumberedCommand {
                seq: numbered.command_seq,
                command: command(numbered.instruction),
            });
            MasterMessage::Commands(commands.collect())
        }
        OutboundMessage::ReportsCommitted(report_seq) => {
            MasterMessage::ReportsCommitted(report_seq)
        }
        OutboundMessage::Reservations(all) => MasterMessage::Reservations(all.to_string().into()),
        OutboundMessage::Shutdown(why) => MasterMessage::Shutdown(why),
    }
}

/// That an agent is refused, as it reads it.
pub(super) fn refused(refused: AttachRefusal) -> MasterMessage {
    MasterMessage::Refused {
        refusal: match refused.reason {
            Reason::NotLeader => agent::Refusal::NotLeader,
            Reason::WrongCluster => agent::Refusal::WrongCluster,
            Reason::WrongEpoch => agent::Refusal::WrongEpoch,
            Reason::Superseded => agent::Refusal::Superseded,
            Reason::BadInfo => agent::Refusal::BadInfo,
            Reason::Gone => agent::Refusal::Gone,
            Reason::Retry => agent::Refusal::Retry,
        },
        message: refused.message,
        leader_address: refused.leader,
    }
}

fn command(instruction: Instruction) -> agent::Command {
    match instruction {
        Instruction::Launch {
            launch,
            framework,
            task_info,
            executor,
        } => agent::Command::Launch {
            killing_state: killing_state(&launch.task.framework),
            id: launch_id(launch),
            framework_info: framework.info,
            task_info,
            kill_grace: None,
            health: None,
            check: None,
            max_completion: None,
            members: Vec::new(),
            executor: executor.map(instance),
            defect: None,
        },
        Instruction::LaunchGroup {
            executor,
            framework,
            tasks,
        } => {
            let members = tasks.into_iter().map(|(launch, task_info)| GroupMember {
                id: launch_id(launch),
                task_info,
                kill_grace: None,
                health: None,
                check: None,
                max_completion: None,
                defect: None,
            });
            agent::Command::LaunchGroup {
                killing_state: killing_state(&executor.executor.framework),
                executor: instance(executor),
                framework_info: framework.info,
                members: members.collect(),
            }
        }
        Instruction::DropLaunch(launch) => agent::Command::DropLaunch(launch_id(launch)),
        Instruction::DropGroup(tasks) => {
            agent::Command::DropGroup(tasks.into_iter().map(launch_id).collect())
        }
        Instruction::Kill { launch, grace } => agent::Command::Kill {
            id: launch_id(launch),
            grace,
        },
        Instruction::DrainTask {
            launch,
            max_grace,
            gone,
        } => agent::Command::DrainTask {
            id: launch_id(launch),
            max_grace,
            gone,
        },
        Instruction::Acknowledge { launch, uuid } => agent::Command::Acknowledge {
            id: launch_id(launch),
            uuid,
        },
        Instruction::ShutdownFramework(framework) => agent::Command::ShutdownFramework(framework),
        Instruction::DestroyVolume(_) => agent::Command::DestroyVolume(Bytes::new()),
        Instruction::LaunchExecutor {
            executor,
            framework,
            executor_info,
        } => agent::Command::LaunchExecutor {
            id: instance(executor),
            built_in: false,
            framework_info: framework.info,
            executor_info,
            shutdown_grace: None,
        },
        Instruction::ShutdownExecutor(executor) => {
            agent::Command::ShutdownExecutor(instance(executor))
        }
    }
}

/// An attached agent's message in the leader's types. `None` if it does not concern the session.
pub(super) fn session_message(message: AgentMessage) -> Option<InboundMessage> {
    Some(match message {
        AgentMessage::Attach { .. } | AgentMessage::ExecutorMessage { .. } => return None,
        AgentMessage::Pong { command_seq } => InboundMessage::Pong { command_seq },
        AgentMessage::Reports {
            reports,
            command_seq,
        } => InboundMessage::Reports {
            reports: reports.iter().map(report).collect(),
            command_seq,
        },
        AgentMessage::ExecutorExit {
            report_seq,
            executor,
            exit: how,
            command_seq,
        } => InboundMessage::ExecutorExits {
            exits: vec![exit(report_seq, &executor, how)],
            command_seq,
        },
        AgentMessage::Resync {
            report_seq,
            command_seq,
            tasks,
            executors,
            ..
        } => InboundMessage::Resync {
            report_seq,
            command_seq,
            executors: executors.iter().map(|(id, _)| reported(id)).collect(),
            tasks: ResyncedTasks::Reports(tasks.iter().map(report).collect()),
        },
    })
}

/// A report of an agent as the state reads it.
fn report(report: &Report) -> TaskReport {
    let head = report.oldest_unacknowledged_update.as_ref();
    TaskReport {
        report_seq: report.report_seq,
        task: report.id.key.clone(),
        generation: report.id.generation,
        task_seq: head.map_or(0, |head| head.task_seq),
        head: head.map(|head| ReportedUpdate {
            uuid: head.uuid,
            state: head.state,
            status: Bytes::from_static(b"status"),
        }),
        latest_state: report.latest_state,
    }
}

/// The end of an executor as the state reads it.
fn exit(report_seq: u64, id: &agent::InstanceId, exit: agent::Exit) -> ExecutorExit {
    ExecutorExit {
        report_seq,
        executor: executor_key(id),
        instance: id.generation,
        status: match exit {
            agent::Exit::Exited(status) => Some(status),
            _ => None,
        },
    }
}

/// An executor of an agent's picture as the state reads it.
fn reported(id: &agent::InstanceId) -> ReportedExecutor {
    ReportedExecutor {
        key: executor_key(id),
        instance: id.generation,
        spec: None,
        role: None,
    }
}
