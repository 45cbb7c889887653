//! The LAUNCH_GROUP operation of an ACCEPT: all tasks are launched in one executor, or none is.

use std::collections::BTreeSet;

use regency_resources::Resources;
use regency_types::{FrameworkId, TaskId, TaskState};

use crate::command::{LaunchSpec, TaskSpec};
use crate::commands::accept::cx::AcceptCx;
use crate::commands::accept::launch::{self, add_launched_task, new_task, validation_error};
use crate::commands::executor::{self, ExecutorError};
use crate::model::{AgentCommand, MasterStatus, StatusReason};
use crate::state::State;

/// The reason why a task group cannot be launched. The text is replicated state.
#[derive(Debug, thiserror::Error)]
enum GroupError {
    #[error("Task group has no tasks")]
    Empty,
    #[error("Task group has no executor")]
    NoExecutor,
    #[error("Task '{task}' of the group is invalid: {reason}")]
    InvalidTask { task: TaskId, reason: String },
    #[error("Task '{task}' of the group uses more resources {needed} than available {left}")]
    Shortage {
        task: TaskId,
        needed: Resources,
        left: Resources,
    },
    /// The leader found a task invalid or unauthorized before it proposed the command.
    #[error("{message}")]
    Rejected { message: String },
    #[error(transparent)]
    Executor(#[from] ExecutorError),
}

/// Launches a group. If one task is invalid, all get the error (Mesos). A group without tasks is no error, and uses
/// nothing of the offers.
pub(crate) fn launch(
    state: &mut State,
    framework: &FrameworkId,
    cx: &mut AcceptCx,
    tasks: &[LaunchSpec],
) {
    if tasks.is_empty() {
        return;
    }
    let specs = match validate_group(state, framework, cx, tasks) {
        Ok(specs) => specs,
        Err(error) => return refuse_group(state, framework, cx, tasks, &error.to_string()),
    };
    let executor = executor::ensure_executor(state, framework, cx, specs[0]);
    let mut tasks: Vec<_> = specs
        .into_iter()
        .map(|spec| new_task(state, framework, cx, spec, executor.clone()))
        .collect();
    let command = AgentCommand::LaunchGroup {
        tasks: tasks
            .iter()
            .map(|task| (task.key.clone(), task.generation))
            .collect(),
    };
    let agent = state
        .agent_mut(&cx.agent)
        .expect("an offer that was usable has its agent");
    let launch_seq = agent.queue_command(command);
    for task in &mut tasks {
        task.launch_seq = launch_seq;
    }
    for task in tasks {
        add_launched_task(state, cx, task);
    }
}

/// Validates a task group and returns its tasks.
///
/// # Errors
/// The reason why the group cannot be launched, to be reported for all its tasks.
fn validate_group<'a>(
    state: &State,
    framework: &FrameworkId,
    cx: &AcceptCx,
    tasks: &'a [LaunchSpec],
) -> Result<Vec<&'a TaskSpec>, GroupError> {
    let mut specs = Vec::new();
    for task in tasks {
        match task {
            LaunchSpec::Valid(spec) => specs.push(spec),
            LaunchSpec::Invalid { message, .. } | LaunchSpec::Unauthorized { message, .. } => {
                return Err(GroupError::Rejected {
                    message: message.clone(),
                });
            }
        }
    }
    let Some(first) = specs.first() else {
        return Err(GroupError::Empty);
    };
    if first.executor.is_none() {
        return Err(GroupError::NoExecutor);
    }
    let mut ids = BTreeSet::new();
    for spec in &specs {
        let task = &spec.task;
        let is_duplicate = !ids.insert(task);
        let reason = if spec.executor != first.executor {
            Some("it has another executor than its group".to_owned())
        } else if is_duplicate {
            Some(format!("Task has duplicate ID: {task}"))
        } else {
            validation_error(state, framework, cx, spec)
        };
        if let Some(reason) = reason {
            return Err(GroupError::InvalidTask {
                task: task.clone(),
                reason,
            });
        }
    }
    // Subtracted one by one, so that two tasks cannot both take the same port or volume.
    let mut left = executor::resources_left_for_task(state, framework, cx, first)?;
    for spec in &specs {
        left = left
            .without_used(&spec.resources)
            .map_err(|_| GroupError::Shortage {
                task: spec.task.clone(),
                needed: spec.resources.clone(),
                left: left.clone(),
            })?;
    }
    Ok(specs)
}

fn refuse_group(
    state: &mut State,
    framework: &FrameworkId,
    cx: &mut AcceptCx,
    tasks: &[LaunchSpec],
    message: &str,
) {
    for task in tasks {
        cx.n_refused += 1;
        let status = MasterStatus {
            task_id: task.task_id().to_owned(),
            agent: task.agent().cloned(),
            state: TaskState::Error,
            reason: if task.is_unauthorized() {
                StatusReason::TaskGroupUnauthorized
            } else {
                StatusReason::TaskGroupInvalid
            },
            message: message.to_owned(),
            unreachable_since: None,
        };
        launch::report_refusal(state, framework, status, &mut cx.effects);
    }
}

#[cfg(test)]
mod tests;
