//! Decoding of the master's commands.

use bytes::Bytes;
use prost::Message;
use regency_agent_core::{Command, LaunchId, NumberedCommand};
use regency_rpc::proto::regency::agent::v1 as rpc;
use regency_types::{DurationMs, FrameworkId, UpdateUuid};
use regency_wire::v1;

use super::ids::{MessageError, decode_instance, launch_id, with_field_name};
use super::launch::{decode_launch, decode_launch_group};
use crate::state::constants::ContainerSupport;

/// Reads one command for an agent with these features.
///
/// # Errors
/// When it is invalid.
pub(super) fn decode_command(
    command: rpc::Command,
    support: &ContainerSupport,
) -> Result<NumberedCommand, MessageError> {
    use rpc::command::Command as Wire;
    let seq = command.command_seq;
    let command = match command.command.ok_or(MessageError::Missing("command"))? {
        Wire::Launch(launch) => decode_launch(launch, support)?,
        Wire::LaunchGroup(group) => decode_launch_group(group, support)?,
        Wire::Kill(kill) => Command::Kill {
            id: launch_id(&kill.framework_id, &kill.task_id, kill.generation)?,
            grace: kill.grace_ms.map(DurationMs),
        },
        Wire::DrainTask(drain) => Command::DrainTask {
            id: launch_id(&drain.framework_id, &drain.task_id, drain.generation)?,
            max_grace: drain.max_grace_ms.map(DurationMs),
            gone: drain.gone,
        },
        Wire::Acknowledge(acknowledge) => Command::Acknowledge {
            id: launch_id(
                &acknowledge.framework_id,
                &acknowledge.task_id,
                acknowledge.generation,
            )?,
            uuid: UpdateUuid::from_bytes(&acknowledge.uuid).ok_or(MessageError::Uuid("uuid"))?,
        },
        Wire::ShutdownFramework(shutdown) => {
            let framework = FrameworkId::new(&shutdown.framework_id);
            Command::ShutdownFramework(with_field_name("framework_id", framework)?)
        }
        Wire::DestroyVolume(destroy) => Command::DestroyVolume(destroy.volume),
        Wire::DropLaunch(drop) => Command::DropLaunch(dropped_launch_id(&drop)?),
        Wire::DropGroup(group) => {
            let tasks = group.tasks.iter().map(dropped_launch_id);
            Command::DropGroup(tasks.collect::<Result<_, _>>()?)
        }
        Wire::LaunchExecutor(launch) => Command::LaunchExecutor {
            id: decode_instance(launch.executor)?,
            built_in: is_built_in(&launch.executor_info),
            shutdown_grace: shutdown_grace(&launch.executor_info),
            framework_info: launch.framework_info,
            executor_info: launch.executor_info,
        },
        Wire::ShutdownExecutor(shutdown) => {
            Command::ShutdownExecutor(decode_instance(shutdown.executor)?)
        }
    };
    Ok(NumberedCommand { seq, command })
}

fn dropped_launch_id(drop: &rpc::DropLaunch) -> Result<LaunchId, MessageError> {
    launch_id(&drop.framework_id, &drop.task_id, drop.generation)
}

/// Whether this is Mesos' default executor, whose work the agent does itself.
fn is_built_in(info: &Bytes) -> bool {
    let info = v1::ExecutorInfo::decode(info.clone()).unwrap_or_default();
    info.r#type() == v1::executor_info::Type::Default
}

/// Returns an executor's shutdown grace period, if its `ExecutorInfo` sets one.
fn shutdown_grace(info: &Bytes) -> Option<DurationMs> {
    let info = v1::ExecutorInfo::decode(info.clone()).ok()?;
    let nanoseconds = info.shutdown_grace_period?.nanoseconds;
    Some(DurationMs(u64::try_from(nanoseconds).ok()? / 1_000_000))
}
