//! Delivery of drain notices and outbox commands to an attached agent when its part of the state changes.
//!
//! The agent's *outbox* in the replicated state holds the numbered commands that it has not confirmed. They refer
//! to tasks and executors by id. An *instruction* is such a command with the descriptions filled in.
//!
//! A *generation* tells apart the launches of one task id, and an *instance* those of one executor id.

use regency_state::State;
use regency_state::model::{Agent, AgentCommand, ExecutorKey, TaskExecutor};
use regency_types::{FrameworkId, Generation, TaskKey};

use super::message::{
    Drain, ExecutorInstance, FrameworkDescription, Instruction, Launch, NumberedInstruction,
    OutboundMessage,
};
use super::{AttachedSession, LastDrainNotice, Notice, Step};

impl AttachedSession {
    /// Sends what the agent was not sent yet.
    pub(super) fn send_changes(&mut self, state: &State, step: &mut Step) {
        self.send_drain(state, step);
        self.send_commands(state, step);
    }

    /// Sends the agent's drain settings if they differ from those last sent on this stream.
    fn send_drain(&mut self, state: &State, step: &mut Step) {
        let Some(record) = state.agent(&self.agent) else {
            return;
        };
        let drain = record.drain.map(|drain| Drain {
            max_grace: drain.max_grace,
            mark_gone: drain.mark_gone,
            since: drain.since,
        });
        if self.last_drain_notice != LastDrainNotice::Sent(drain) {
            self.last_drain_notice = LastDrainNotice::Sent(drain);
            step.send(OutboundMessage::DrainNotice(drain));
        }
    }

    /// Sends the commands that were not sent yet, after the reservations and volumes that they may use. Nothing is
    /// sent while the agent has yet to report which command numbers it has used, or what it runs after a restore.
    pub(super) fn send_commands(&mut self, state: &State, step: &mut Step) {
        let (Some(sent_command_seq), Some(record)) =
            (&mut self.sent_command_seq, state.agent(&self.agent))
        else {
            return;
        };
        if record.awaits_inventory {
            return;
        }
        if self.sent_reservations.as_ref() != Some(&record.checkpointed) {
            self.sent_reservations = Some(record.checkpointed.clone());
            step.send(OutboundMessage::Reservations(record.checkpointed.clone()));
        }
        let (commands, unknown) = outstanding(state, record, *sent_command_seq);
        if let Some(command_seq) = unknown {
            step.note(Notice::CommandUnknown { command_seq });
        }
        if let Some(last) = commands.last() {
            *sent_command_seq = last.command_seq;
            step.send(OutboundMessage::Commands(commands));
        }
    }
}

/// The unconfirmed commands of an agent with numbers above `sent_command_seq`.
///
/// If one refers to something that is not in the state, which an invariant excludes, the list ends
/// before it and its number is returned too.
#[must_use]
pub fn outstanding(
    state: &State,
    agent: &Agent,
    sent_command_seq: u64,
) -> (Vec<NumberedInstruction>, Option<u64>) {
    let mut commands = Vec::new();
    for (command_seq, command) in agent.outbox.range(sent_command_seq + 1..) {
        let Some(instruction) = instruction(state, agent, command) else {
            return (commands, Some(*command_seq));
        };
        commands.push(NumberedInstruction {
            command_seq: *command_seq,
            instruction,
        });
    }
    (commands, None)
}

/// A command with everything that the agent needs for it.
fn instruction(state: &State, agent: &Agent, command: &AgentCommand) -> Option<Instruction> {
    let launch = |task: &TaskKey, generation: Generation| Launch {
        task: task.clone(),
        generation,
    };
    Some(match command {
        AgentCommand::Launch { task, generation } => {
            task_launch_instruction(state, launch(task, *generation))?
        }
        AgentCommand::LaunchGroup { tasks } => group_launch_instruction(state, tasks)?,
        AgentCommand::DropLaunch { task, generation } => {
            Instruction::DropLaunch(launch(task, *generation))
        }
        AgentCommand::DropGroup { tasks } => {
            let tasks = tasks.iter();
            Instruction::DropGroup(tasks.map(|(task, n)| launch(task, *n)).collect())
        }
        AgentCommand::Kill {
            task,
            generation,
            grace,
        } => Instruction::Kill {
            launch: launch(task, *generation),
            grace: *grace,
        },
        AgentCommand::DrainTask {
            task,
            generation,
            max_grace,
            report_as_gone,
        } => Instruction::DrainTask {
            launch: launch(task, *generation),
            max_grace: *max_grace,
            gone: *report_as_gone,
        },
        AgentCommand::Acknowledge {
            task,
            generation,
            uuid,
        } => Instruction::Acknowledge {
            launch: launch(task, *generation),
            uuid: *uuid,
        },
        AgentCommand::ShutdownFramework { framework } => {
            Instruction::ShutdownFramework(framework.clone())
        }
        AgentCommand::DestroyVolume { volume } => Instruction::DestroyVolume(volume.clone()),
        AgentCommand::LaunchExecutor { executor, instance } => {
            executor_launch_instruction(state, agent, executor, *instance)?
        }
        AgentCommand::ShutdownExecutor { executor, instance } => {
            Instruction::ShutdownExecutor(ExecutorInstance {
                executor: executor.clone(),
                instance: *instance,
            })
        }
    })
}

fn task_launch_instruction(state: &State, launch: Launch) -> Option<Instruction> {
    let record = state
        .task(&launch.task)
        .filter(|task| task.generation == launch.generation)?;
    let framework = &launch.task.framework;
    Some(Instruction::Launch {
        framework: framework_description(state, framework)?,
        task_info: record.info.to_bytes(),
        executor: record
            .executor
            .as_ref()
            .map(|it| executor_instance(framework, it)),
        launch,
    })
}

/// The launch of a task group; `None` when the state does not hold all of it.
fn group_launch_instruction(state: &State, tasks: &[(TaskKey, Generation)]) -> Option<Instruction> {
    let record = |(key, generation): &(TaskKey, Generation)| {
        state
            .task(key)
            .filter(|task| task.generation == *generation)
    };
    let first = record(tasks.first()?)?;
    let framework = &first.key.framework;
    let task_executor = first.executor.as_ref()?;
    let tasks = tasks.iter().map(|task| {
        let (key, generation) = task;
        let launch = Launch {
            task: key.clone(),
            generation: *generation,
        };
        Some((launch, record(task)?.info.to_bytes()))
    });
    Some(Instruction::LaunchGroup {
        executor: executor_instance(framework, task_executor),
        framework: framework_description(state, framework)?,
        tasks: tasks.collect::<Option<_>>()?,
    })
}

fn executor_launch_instruction(
    state: &State,
    agent: &Agent,
    executor: &ExecutorKey,
    instance: Generation,
) -> Option<Instruction> {
    let name = ExecutorInstance {
        executor: executor.clone(),
        instance,
    };
    let record = agent.executors.get(executor);
    Some(match record.filter(|record| record.instance == instance) {
        Some(record) => Instruction::LaunchExecutor {
            executor: name,
            framework: framework_description(state, &executor.framework)?,
            executor_info: record.info.clone(),
        },
        // The executor was removed with its framework before this launch was sent. The agent accepts no gap
        // in the command numbers, so it gets a shutdown instead, which it ignores for an unknown executor.
        None => Instruction::ShutdownExecutor(name),
    })
}

fn framework_description(state: &State, framework: &FrameworkId) -> Option<FrameworkDescription> {
    let spec = &state.framework(framework)?.spec;
    Some(FrameworkDescription {
        info: spec.info.clone(),
        user: spec.user.clone(),
    })
}

fn executor_instance(framework: &FrameworkId, task_executor: &TaskExecutor) -> ExecutorInstance {
    ExecutorInstance {
        executor: ExecutorKey {
            framework: framework.clone(),
            executor: task_executor.executor.clone(),
        },
        instance: task_executor.instance,
    }
}
