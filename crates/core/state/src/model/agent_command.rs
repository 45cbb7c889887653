//! The commands that the masters queue for an agent.
//!
//! A *launch generation* is the number that tells launches with the same task id apart. An agent *confirms* a command
//! once it has written the command to its disk.

use regency_resources::Resources;
use regency_types::{DurationMs, FrameworkId, Generation, TaskKey, UpdateUuid};

use super::executor::ExecutorKey;

/// One instruction in an agent's command stream. Its number is the key it is stored under.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AgentCommand {
    /// Start the task, once.
    Launch {
        /// The task.
        task: TaskKey,
        /// The launch generation of the task.
        generation: Generation,
    },
    /// Start all of these tasks in the executor they name, together, once.
    LaunchGroup {
        /// The tasks, each with its launch generation.
        tasks: Vec<(TaskKey, Generation)>,
    },
    /// Takes the place of a launch that was withdrawn before the agent confirmed it.
    DropLaunch {
        /// The task.
        task: TaskKey,
        /// The launch generation of the task.
        generation: Generation,
    },
    /// Replaces the launch of a task group that was withdrawn before the agent confirmed it.
    DropGroup {
        /// The tasks, each with its launch generation.
        tasks: Vec<(TaskKey, Generation)>,
    },
    /// Kill that launch of the task.
    Kill {
        /// The task.
        task: TaskKey,
        /// The launch generation of the task.
        generation: Generation,
        /// Grace between the polite and the final signal; absent: the task's own policy.
        grace: Option<DurationMs>,
    },
    /// Kill that launch of the task because its agent is drained.
    DrainTask {
        /// The task.
        task: TaskKey,
        /// The launch generation of the task.
        generation: Generation,
        /// The longest grace between the polite and the final signal; absent: the task's own.
        max_grace: Option<DurationMs>,
        /// Whether the task's terminal state is reported as TASK_GONE_BY_OPERATOR.
        report_as_gone: bool,
    },
    /// The framework acknowledged this update: send the next one.
    Acknowledge {
        /// The task.
        task: TaskKey,
        /// The launch generation of the task.
        generation: Generation,
        /// The acknowledged update.
        uuid: UpdateUuid,
    },
    /// The framework is gone: kill all it runs there and forget its updates.
    ShutdownFramework {
        /// The framework.
        framework: FrameworkId,
    },
    /// Delete the data of a destroyed persistent volume.
    DestroyVolume {
        /// Exactly one volume.
        volume: Resources,
    },
    /// Start the executor, once. Immediately precedes the first launch of one of its tasks. If the instance is already
    /// gone, there is nothing to start.
    LaunchExecutor {
        /// The executor.
        executor: ExecutorKey,
        /// The instance of the executor.
        instance: Generation,
    },
    /// The framework wants the executor to end.
    ShutdownExecutor {
        /// The executor.
        executor: ExecutorKey,
        /// The instance of the executor.
        instance: Generation,
    },
}

impl AgentCommand {
    /// The tasks that this command launches, each with its generation. Empty unless the command is a launch.
    pub fn launches(&self) -> impl Iterator<Item = (&TaskKey, Generation)> {
        let (one, group) = match self {
            Self::Launch { task, generation } => (Some((task, *generation)), &[][..]),
            Self::LaunchGroup { tasks } => (None, &tasks[..]),
            _ => (None, &[][..]),
        };
        one.into_iter()
            .chain(group.iter().map(|(task, generation)| (task, *generation)))
    }

    /// Returns the command that replaces this one when it is withdrawn; `None` if this one starts no task.
    pub(super) fn withdrawal(&self) -> Option<Self> {
        match self {
            Self::Launch { task, generation } => Some(Self::DropLaunch {
                task: task.clone(),
                generation: *generation,
            }),
            Self::LaunchGroup { tasks } => Some(Self::DropGroup {
                tasks: tasks.clone(),
            }),
            _ => None,
        }
    }
}
