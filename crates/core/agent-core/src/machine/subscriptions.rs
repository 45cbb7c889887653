//! The agent's side of the executor API: subscription, delivery of tasks and kills, status updates, messages.
//!
//! An *instance* is one run of an executor; in its id, `key.task` holds the executor id. A task is `Intended` once its
//! launch is checkpointed, and `HandedOver` once it may have reached its executor.

use bytes::Bytes;
use regency_types::{DurationMs, ExecutorId, FrameworkId, TaskState};

use super::executors;
use super::state::Core;
use super::update_draft::{self, UpdateDraft};
use crate::durable::{Record, TaskPhase};
use crate::executor::{ExecutorEvent, ExecutorUpdate, InstanceId, Subscription};
use crate::launch::LaunchId;
use crate::message::AgentMessage;
use crate::reason::Reason;
use crate::step::{Action, Cx};
use crate::update::{Source, Update};

/// Delivers a new task to its executor, queues it until the executor subscribes, or drops it if there is no such
/// executor.
pub(super) fn deliver_or_queue(
    core: &mut Core,
    id: &LaunchId,
    instance: &InstanceId,
    cx: &mut Cx<'_>,
) {
    if !executors::takes_tasks(core, instance) {
        return core.queue_status_update(id, update_draft::executor_terminated(), cx);
    }
    if core.durable.executors[instance].built_in {
        let message = "The default executor runs task groups only";
        let draft = UpdateDraft::from_agent(TaskState::Error, Reason::TaskInvalid, message);
        return core.queue_status_update(id, draft, cx);
    }
    // Without a subscription the task stays `Intended`, and `on_subscribed` delivers it.
    if core.subscribed_executors.contains(instance) {
        hand_over(core, std::slice::from_ref(id), instance, cx);
    }
}

/// Delivers a task, or all tasks of one group, to the executor. The delivery is checkpointed before it is sent, so a
/// task that may have been delivered is never treated as undelivered.
pub(super) fn hand_over(
    core: &mut Core,
    tasks: &[LaunchId],
    instance: &InstanceId,
    cx: &mut Cx<'_>,
) {
    for id in tasks {
        core.record(Record::HandedOver(id.clone()), cx);
    }
    let event = match tasks {
        [task] if core.group_of(task).is_none() => ExecutorEvent::Launch(task.clone()),
        _ => ExecutorEvent::LaunchGroup(tasks.to_vec()),
    };
    send_to_executor(instance, event, cx);
}

fn send_to_executor(instance: &InstanceId, event: ExecutorEvent, cx: &mut Cx<'_>) {
    cx.act(Action::SendToExecutor(instance.clone(), event));
}

/// Handles an executor's subscription: first its unacknowledged updates, then the tasks and kills that it lacks.
pub(super) fn on_subscribed(
    core: &mut Core,
    id: &InstanceId,
    subscription: Subscription,
    cx: &mut Cx<'_>,
) {
    let executor = core.durable.executors.get(id);
    let Some(executor) = executor.filter(|it| it.is_started()) else {
        return;
    };
    core.subscription_deadlines.remove(id);
    core.subscribed_executors.insert(id.clone());
    if executor.ending {
        return send_to_executor(id, ExecutorEvent::Shutdown, cx);
    }
    send_to_executor(id, ExecutorEvent::Subscribed, cx);
    for update in subscription.updates {
        on_status_update(core, id, update, cx);
    }
    let mut undelivered = Vec::new();
    for task in core.live_tasks_of(id) {
        let Some(entry) = core.durable.tasks.get(&task) else {
            continue;
        };
        let has_reached_executor =
            subscription.tasks.contains(&task.key.task) || entry.n_updates > 0;
        match entry.phase {
            TaskPhase::Intended => undelivered.push(task),
            // The task was in flight when the stream closed or the agent stopped.
            TaskPhase::HandedOver if !has_reached_executor => undelivered.push(task),
            TaskPhase::HandedOver => {
                if let Some(grace) = entry.ordered_kill_grace {
                    resend_kill(id, task, grace, entry.launch.kill_grace, cx);
                }
            }
            TaskPhase::Started(_) | TaskPhase::WaitingForMembers | TaskPhase::Ended => {}
        }
    }
    deliver_unless_killed(core, id, &undelivered, cx);
    executors::end_if_idle(core, id, cx);
}

/// Repeats a kill that the executor may have missed. The executor knows `default_grace` from the `TaskInfo`, so the
/// kill names a grace period only if that differs.
fn resend_kill(
    instance: &InstanceId,
    task: LaunchId,
    grace: DurationMs,
    default_grace: DurationMs,
    cx: &mut Cx<'_>,
) {
    let grace_override = (grace != default_grace).then_some(grace);
    send_to_executor(instance, ExecutorEvent::Kill(task, grace_override), cx);
}

/// Delivers tasks to an executor, those of a group together. A task with a pending kill ends instead, and so does the
/// rest of its group.
fn deliver_unless_killed(
    core: &mut Core,
    id: &InstanceId,
    undelivered: &[LaunchId],
    cx: &mut Cx<'_>,
) {
    let is_same_group = |a: &LaunchId, b: &LaunchId| {
        core.group_of(a).is_some() && core.group_of(a) == core.group_of(b)
    };
    let is_killed = |task: &LaunchId| core.durable.tasks[task].is_being_killed();
    // Each delivery is one task group, or one task without a group.
    let deliveries: Vec<_> = undelivered
        .chunk_by(is_same_group)
        .map(|tasks| (tasks, tasks.iter().any(is_killed)))
        .collect();
    for (tasks, has_kill) in deliveries {
        if has_kill {
            for task in tasks {
                core.queue_status_update(task, update_draft::killed_during_launch(), cx);
            }
        } else {
            hand_over(core, tasks, id, cx);
        }
    }
}

/// Forwards a kill to the executor with the requested grace period; without one, the executor decides. The kill is
/// resent when the executor resubscribes.
pub(super) fn forward_kill(
    core: &mut Core,
    id: &LaunchId,
    instance: &InstanceId,
    grace: Option<DurationMs>,
    cx: &mut Cx<'_>,
) {
    let Some(task) = core.durable.tasks.get(id) else {
        return;
    };
    let recorded_grace = grace.unwrap_or(task.launch.kill_grace);
    core.record(Record::KillRequested(id.clone(), recorded_grace), cx);
    if core.subscribed_executors.contains(instance) {
        send_to_executor(instance, ExecutorEvent::Kill(id.clone(), grace), cx);
    }
}

/// Handles the end of an executor's stream. It may subscribe again while its process lives.
pub(super) fn on_unsubscribed(core: &mut Core, id: &InstanceId) {
    core.subscribed_executors.remove(id);
}

/// Stores an executor's update and acknowledges that it is durable. An update that is dropped is acknowledged too.
pub(super) fn on_status_update(
    core: &mut Core,
    instance: &InstanceId,
    update: ExecutorUpdate,
    cx: &mut Cx<'_>,
) {
    let acknowledgement = ExecutorEvent::Acknowledged(update.task.clone(), update.uuid);
    append_update(core, instance, update, cx);
    send_to_executor(instance, acknowledgement, cx);
}

/// Appends an executor's update to the task's stream, once. No update is appended after a terminal one.
fn append_update(core: &mut Core, instance: &InstanceId, update: ExecutorUpdate, cx: &mut Cx<'_>) {
    let Some((id, task)) = core.durable.task_in(instance, &update.task) else {
        return;
    };
    if task.is_framework_gone
        || task.phase == TaskPhase::Ended
        || task.seen_executor_updates.contains(&update.uuid)
    {
        return;
    }
    let id = id.clone();
    let task_seq = task.n_updates + 1;
    // A task that is killed by a drain is reported with the state and reason of the drain.
    let status_override = task
        .cause_of_kill()
        .and_then(|cause| cause.status_override(update.state));
    let (state, reason) = match status_override {
        Some((state, reason)) => (state, Some(reason)),
        None => (update.state, None),
    };
    let stored_update = Update {
        uuid: update.uuid,
        task_seq,
        state,
        source: Source::Executor,
        reason,
        message: None,
        healthy: update.healthy,
        check_status: None,
        limitation: Bytes::new(),
        timestamp: cx.wall,
        status: update.status,
    };
    // `task_seq` numbers the updates of this task, and `report_seq` those that the agent sends to the masters.
    let report_seq = core.assign_report_seq_for_update(&id, state, cx);
    core.record(
        Record::Updated {
            id,
            update: stored_update,
            report_seq,
        },
        cx,
    );
}

/// Forwards a framework's message to its executor, or drops it if that is not subscribed.
pub(super) fn forward_to_executor(
    core: &Core,
    framework: &FrameworkId,
    executor: &ExecutorId,
    data: Bytes,
    cx: &mut Cx<'_>,
) {
    let newest_instance = core
        .subscribed_executors
        .iter()
        .rev()
        .find(|id| id.key.framework == *framework && id.key.task.as_str() == executor.as_str());
    if let Some(instance) = newest_instance {
        send_to_executor(instance, ExecutorEvent::Message(data), cx);
    }
}

/// Forwards an executor's message to its framework, or drops it if the agent is not attached.
pub(super) fn forward_to_framework(core: &Core, id: &InstanceId, data: Bytes, cx: &mut Cx<'_>) {
    if let Some(attachment) = core.connection.attached() {
        let message = AgentMessage::ExecutorMessage {
            executor: id.clone(),
            data,
        };
        cx.act(Action::Send(attachment.stream, message));
    }
}
