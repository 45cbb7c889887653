//! The LAUNCH operation of an ACCEPT: tasks that fit are placed, the others are refused.
//!
//! An `AcceptCx` is the ACCEPT in progress: its agent and role, what remains of its offers, and its effects so far.

use regency_types::{FrameworkId, Generation, TaskId, TaskKey, TaskState};

use crate::command::{LaunchSpec, TaskSpec};
use crate::commands::accept::cx::AcceptCx;
use crate::commands::{executor, operation};
use crate::effect::Effect;
use crate::level::FEATURE_LEVEL_DUPLICATE_LAUNCH_REPLY;
use crate::model::{AgentCommand, MasterStatus, StatusReason, StatusRecord, Task, TaskExecutor};
use crate::state::State;

/// Launches a task, or sends the reason for its refusal.
pub(crate) fn launch_or_refuse(
    state: &mut State,
    framework: &FrameworkId,
    cx: &mut AcceptCx,
    task: &LaunchSpec,
) {
    let message = match task {
        LaunchSpec::Valid(spec) => {
            let Some(message) = launch_error(state, framework, cx, spec) else {
                launch(state, framework, cx, spec);
                return;
            };
            message
        }
        LaunchSpec::Invalid { message, .. } | LaunchSpec::Unauthorized { message, .. } => {
            message.clone()
        }
    };
    cx.n_refused += 1;
    let status = MasterStatus {
        task_id: task.task_id().to_owned(),
        agent: task.agent().cloned(),
        state: TaskState::Error,
        reason: if task.is_unauthorized() {
            StatusReason::TaskUnauthorized
        } else {
            StatusReason::TaskInvalid
        },
        message,
        unreachable_since: None,
    };
    report_refusal(state, framework, status, &mut cx.effects);
}

/// Returns why a task cannot be launched with the remaining offered resources.
fn launch_error(
    state: &State,
    framework: &FrameworkId,
    cx: &AcceptCx,
    spec: &TaskSpec,
) -> Option<String> {
    if let Some(reason) = validation_error(state, framework, cx, spec) {
        return Some(reason);
    }
    if !operation::conversion::are_volume_ids_unique(&spec.resources) {
        return Some("Task uses duplicate persistence IDs".to_owned());
    }
    let left = match executor::resources_left_for_task(state, framework, cx, spec) {
        Ok(left) => left,
        Err(error) => return Some(error.to_string()),
    };
    if !left.contains(&spec.resources) {
        return Some(format!(
            "Task uses more resources {} than available {left}",
            spec.resources
        ));
    }
    None
}

/// Returns why a task cannot be launched here, regardless of the remaining offered resources.
pub(crate) fn validation_error(
    state: &State,
    framework: &FrameworkId,
    cx: &AcceptCx,
    spec: &TaskSpec,
) -> Option<String> {
    let key = TaskKey {
        framework: framework.clone(),
        task: spec.task.clone(),
    };
    if state.tasks.contains_key(&key) {
        return Some(format!("Task has duplicate ID: {}", spec.task));
    }
    if spec.agent != cx.agent {
        return Some(format!(
            "Task uses invalid agent {} while agent {} is expected",
            spec.agent, cx.agent
        ));
    }
    if spec.resources.is_empty() {
        return Some("Task uses no resources".to_owned());
    }
    None
}

fn launch(state: &mut State, framework: &FrameworkId, cx: &mut AcceptCx, spec: &TaskSpec) {
    let executor = executor::ensure_executor(state, framework, cx, spec);
    let mut task = new_task(state, framework, cx, spec, executor);
    let command = AgentCommand::Launch {
        task: task.key.clone(),
        generation: task.generation,
    };
    let agent = state
        .agent_mut(&cx.agent)
        .expect("an offer that was usable has its agent");
    task.launch_seq = agent.queue_command(command);
    add_launched_task(state, cx, task);
}

/// Creates the record of a validated task, and deducts its resources from the offers.
pub(crate) fn new_task(
    state: &mut State,
    framework: &FrameworkId,
    cx: &mut AcceptCx,
    spec: &TaskSpec,
    executor: Option<TaskExecutor>,
) -> Task {
    cx.remaining = cx
        .remaining
        .without_used(&spec.resources)
        .expect("what is left was just found to contain the task's resources");
    state.counters.generation += 1;
    Task {
        key: TaskKey {
            framework: framework.clone(),
            task: spec.task.clone(),
        },
        generation: Generation(state.counters.generation),
        agent: cx.agent.clone(),
        role: cx.role.clone(),
        name: spec.name.clone(),
        info: spec.info.clone().into(),
        resources: spec.resources.clone(),
        executor,
        // The number of the launch among the agent's commands; the caller sets it when it queues the launch.
        launch_seq: 0,
        state: TaskState::Staging,
        state_before_unreachable: None,
        unreachable_since: None,
        status: bytes::Bytes::new(),
        task_seq: 0,
        unacked: None,
        is_lost_by_agent: false,
        kill: None,
        statuses: vec![StatusRecord {
            state: TaskState::Staging,
            wall: state.wall,
        }],
        launched: state.now,
    }
}

/// Adds a task whose launch is queued for its agent.
pub(crate) fn add_launched_task(state: &mut State, cx: &mut AcceptCx, task: Task) {
    let key = task.key.clone();
    state.insert_task(task);
    cx.n_launched += 1;
    forget_refusals(state, &key.framework, cx, &key.task);
}

/// Drops the refusals of earlier launches of a task id that is now live. Sent or resent after this, a refusal would be
/// mistaken for the new task's terminal status.
fn forget_refusals(state: &mut State, framework: &FrameworkId, cx: &mut AcceptCx, task: &TaskId) {
    cx.effects.retain(|effect| {
        !matches!(effect, Effect::SendStatus { status, .. } if status.task_id == task.as_str())
    });
    if let Some(framework) = state.framework_mut(framework)
        && !framework.statuses_to_resend.is_empty()
    {
        framework
            .statuses_to_resend
            .retain(|(_, status)| status.task_id != task.as_str());
    }
}

/// Reports the refusal of a launch. If a task with that id is live, its state is sent instead: a terminal status would
/// be mistaken for the end of that task.
pub(crate) fn report_refusal(
    state: &mut State,
    framework: &FrameworkId,
    status: MasterStatus,
    effects: &mut Vec<Effect>,
) {
    let key = TaskId::new(&status.task_id).ok().map(|task| TaskKey {
        framework: framework.clone(),
        task,
    });
    if let Some(task) = key.filter(|key| state.tasks.contains_key(key)) {
        // Until all masters are upgraded to this level, the launch gets no reply at all.
        if state.feature_level() >= FEATURE_LEVEL_DUPLICATE_LAUNCH_REPLY {
            let message = status.message;
            effects.push(Effect::SendTaskState { task, message });
        }
        return;
    }
    state.keep_status_for_resending(framework, status.clone());
    effects.push(Effect::SendStatus {
        framework: framework.clone(),
        status,
    });
}
