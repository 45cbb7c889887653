//! Stored protobuf form of an agent's outbox: the numbered commands that it has not confirmed.

use imbl::OrdMap;
use regency_resources::Resources;
use regency_state::model::{AgentCommand, ExecutorKey};
use regency_stored_field::{
    Stored, StoredError, load_id, load_u128, required, required_oneof, store_u128,
};
use regency_types::{DurationMs, Generation, TaskKey, UpdateUuid};

use crate::proto;

pub(crate) fn store_outbox(outbox: &OrdMap<u64, AgentCommand>) -> Vec<proto::AgentCommand> {
    outbox
        .iter()
        .map(|(seq, command)| store_command(*seq, command))
        .collect()
}

/// Loads the commands that the agent has not confirmed. Their numbers must run from `confirmed_seq + 1` to
/// `command_seq` without a gap.
pub(crate) fn load_outbox(
    confirmed_seq: u64,
    command_seq: u64,
    messages: Vec<proto::AgentCommand>,
) -> Result<OrdMap<u64, AgentCommand>, StoredError> {
    const FIELD: &str = "Agent.outbox";
    let mut outbox = OrdMap::new();
    let mut last = confirmed_seq;
    for message in messages {
        let (seq, command) = load_command(message)?;
        if last.checked_add(1) != Some(seq) {
            return Err(StoredError::malformed(
                FIELD,
                format!("command {seq} follows {last}"),
            ));
        }
        last = seq;
        outbox.insert(seq, command);
    }
    if last != command_seq {
        return Err(StoredError::malformed(
            FIELD,
            format!("it ends at {last} instead of {command_seq}"),
        ));
    }
    Ok(outbox)
}

fn store_command(seq: u64, command: &AgentCommand) -> proto::AgentCommand {
    use proto::agent_command as stored;
    let launch = |task: &TaskKey, generation: &Generation| stored::Launch {
        task: Some(task.store()),
        generation: generation.0,
    };
    let group = |tasks: &[(TaskKey, Generation)]| stored::Group {
        tasks: tasks.iter().map(|(task, n)| launch(task, n)).collect(),
    };
    let command = match command {
        AgentCommand::Launch { task, generation } => {
            stored::Command::Launch(launch(task, generation))
        }
        AgentCommand::LaunchGroup { tasks } => stored::Command::LaunchGroup(group(tasks)),
        AgentCommand::DropLaunch { task, generation } => {
            stored::Command::DropLaunch(launch(task, generation))
        }
        AgentCommand::DropGroup { tasks } => stored::Command::DropGroup(group(tasks)),
        AgentCommand::Kill {
            task,
            generation,
            grace,
        } => stored::Command::Kill(stored::Kill {
            task: Some(task.store()),
            generation: generation.0,
            grace_ms: grace.map(|grace| grace.0),
        }),
        AgentCommand::DrainTask {
            task,
            generation,
            max_grace,
            report_as_gone,
        } => stored::Command::DrainTask(stored::DrainTask {
            task: Some(task.store()),
            generation: generation.0,
            max_grace_ms: max_grace.map(|grace| grace.0),
            gone: *report_as_gone,
        }),
        AgentCommand::Acknowledge {
            task,
            generation,
            uuid,
        } => stored::Command::Acknowledge(stored::Acknowledge {
            task: Some(task.store()),
            generation: generation.0,
            uuid: store_u128(uuid.0),
        }),
        AgentCommand::ShutdownFramework { framework } => {
            stored::Command::ShutdownFramework(stored::ShutdownFramework {
                framework: framework.as_str().to_owned(),
            })
        }
        AgentCommand::DestroyVolume { volume } => {
            stored::Command::DestroyVolume(stored::DestroyVolume {
                volume: Some(volume.store()),
            })
        }
        AgentCommand::LaunchExecutor { executor, instance } => {
            stored::Command::LaunchExecutor(store_executor_ref(executor, *instance))
        }
        AgentCommand::ShutdownExecutor { executor, instance } => {
            stored::Command::ShutdownExecutor(store_executor_ref(executor, *instance))
        }
    };
    proto::AgentCommand {
        seq,
        command: Some(command),
    }
}

fn store_executor_ref(
    executor: &ExecutorKey,
    instance: Generation,
) -> proto::agent_command::Executor {
    proto::agent_command::Executor {
        executor: Some(executor.store()),
        instance: instance.0,
    }
}

fn load_launch(
    message: proto::agent_command::Launch,
) -> Result<(TaskKey, Generation), StoredError> {
    let task = required(message.task, "AgentCommand.Launch.task")?;
    Ok((TaskKey::load(task)?, Generation(message.generation)))
}

fn load_group(
    message: proto::agent_command::Group,
) -> Result<Vec<(TaskKey, Generation)>, StoredError> {
    message.tasks.into_iter().map(load_launch).collect()
}

fn load_command(message: proto::AgentCommand) -> Result<(u64, AgentCommand), StoredError> {
    use proto::agent_command as stored;
    let command = match required_oneof(message.command, "AgentCommand.command")? {
        stored::Command::Launch(fields) => {
            let (task, generation) = load_launch(fields)?;
            AgentCommand::Launch { task, generation }
        }
        stored::Command::LaunchGroup(fields) => AgentCommand::LaunchGroup {
            tasks: load_group(fields)?,
        },
        stored::Command::DropLaunch(fields) => {
            let (task, generation) = load_launch(fields)?;
            AgentCommand::DropLaunch { task, generation }
        }
        stored::Command::DropGroup(fields) => AgentCommand::DropGroup {
            tasks: load_group(fields)?,
        },
        stored::Command::Kill(fields) => AgentCommand::Kill {
            task: TaskKey::load(required(fields.task, "AgentCommand.Kill.task")?)?,
            generation: Generation(fields.generation),
            grace: fields.grace_ms.map(DurationMs),
        },
        stored::Command::DrainTask(fields) => AgentCommand::DrainTask {
            task: TaskKey::load(required(fields.task, "AgentCommand.DrainTask.task")?)?,
            generation: Generation(fields.generation),
            max_grace: fields.max_grace_ms.map(DurationMs),
            report_as_gone: fields.gone,
        },
        stored::Command::Acknowledge(fields) => AgentCommand::Acknowledge {
            task: TaskKey::load(required(fields.task, "AgentCommand.Acknowledge.task")?)?,
            generation: Generation(fields.generation),
            uuid: UpdateUuid(load_u128(&fields.uuid, "AgentCommand.Acknowledge.uuid")?),
        },
        stored::Command::LaunchExecutor(fields) => AgentCommand::LaunchExecutor {
            executor: ExecutorKey::load(required(
                fields.executor,
                "AgentCommand.Executor.executor",
            )?)?,
            instance: Generation(fields.instance),
        },
        stored::Command::ShutdownExecutor(fields) => AgentCommand::ShutdownExecutor {
            executor: ExecutorKey::load(required(
                fields.executor,
                "AgentCommand.Executor.executor",
            )?)?,
            instance: Generation(fields.instance),
        },
        stored::Command::ShutdownFramework(fields) => AgentCommand::ShutdownFramework {
            framework: load_id(fields.framework, "AgentCommand.ShutdownFramework.framework")?,
        },
        stored::Command::DestroyVolume(fields) => AgentCommand::DestroyVolume {
            volume: Resources::load(required(
                fields.volume,
                "AgentCommand.DestroyVolume.volume",
            )?)?,
        },
    };
    Ok((message.seq, command))
}
