//! Handling of check results and of `max_completion_time` for running tasks: status updates and kills.
//!
//! Consecutive failures and the remaining grace period are kept in memory: after a restart the agent counts again,
//! because nothing was checked while it was down. Whether a task was ever healthy is durable.

use regency_types::{DurationMs, RELAPSE_SUFFIX, TaskState};

use super::kills::kill_started;
use super::state::Core;
use super::timing::HealthCheckState;
use super::update_draft::UpdateDraft;
use crate::check::{CheckResult, CheckStatus, KillCause};
use crate::durable::Task;
use crate::launch::LaunchId;
use crate::reason::Reason;
use crate::step::{Action, Cx};

/// Check results produce no status update while this many updates of the task are unacknowledged. The next result that
/// differs is reported once there is room.
pub(super) const UNACKNOWLEDGED_UPDATES_MAX: usize = 64;

/// In the grace period, the message of a failed health check is reported only once the task is this old: most tasks
/// fail one before they listen.
const FAILURE_REPORT_AGE_MIN_MS: u64 = 5_000;

/// Returns how long a task has run, by the wall clock.
fn age_ms(task: &Task, cx: &Cx<'_>) -> u64 {
    task.started
        .map_or(0, |started| cx.wall.0.saturating_sub(started.0))
}

/// Starts or resumes the checks and the time limit of a launch whose command runs.
pub(super) fn start_checks_and_time_limit(core: &mut Core, id: &LaunchId, cx: &mut Cx<'_>) {
    let Some(task) = core.durable.tasks.get(id) else {
        return;
    };
    if !is_subject_to_checks(task) {
        return;
    }
    let age_ms = age_ms(task, cx);
    let launch = &task.launch;
    if let Some(limit) = launch.max_completion {
        let left_ms = limit.0.saturating_sub(age_ms);
        let at_ms = cx.now_ms.saturating_add(left_ms);
        core.time_limits.entry(id.clone()).or_insert(at_ms);
    }
    if let Some(rule) = launch.health {
        let grace_ms = rule.grace.0.saturating_sub(age_ms);
        core.health_checks
            .entry(id.clone())
            .or_insert(HealthCheckState {
                grace_until_ms: cx.now_ms.saturating_add(grace_ms),
                failures: 0,
                last_failure_message: None,
            });
    }
    if launch.health.is_some() || launch.check.is_some() {
        cx.act(Action::Check(id.clone()));
    }
}

impl Core {
    /// Whether an [`Action::Check`] is still due. A later input of the same step may have ended or killed the task.
    #[must_use]
    pub fn needs_checks(&self, id: &LaunchId) -> bool {
        self.durable.tasks.get(id).is_some_and(is_subject_to_checks)
    }
}

/// Whether checks apply: not to a task that is being killed, or whose framework is gone.
fn is_subject_to_checks(task: &Task) -> bool {
    task.is_started()
        && !task.is_being_killed()
        && task.pending_terminal_update().is_none()
        && !task.is_framework_gone
}

pub(super) fn on_check_result(
    core: &mut Core,
    id: &LaunchId,
    result: CheckResult,
    message: Option<String>,
    cx: &mut Cx<'_>,
) {
    let checked = core
        .durable
        .tasks
        .get(id)
        .filter(|task| is_subject_to_checks(task));
    // A result from before the task was reported as running would be out of order.
    if checked.is_none_or(|task| task.latest_state != TaskState::Running) {
        return;
    }
    match result {
        CheckResult::Health(true) => on_health_check_passed(core, id, cx),
        CheckResult::Health(false) => on_health_check_failed(core, id, message, cx),
        CheckResult::Check(status) => on_general_check_result(core, id, status, cx),
    }
}

fn on_health_check_passed(core: &mut Core, id: &LaunchId, cx: &mut Cx<'_>) {
    if let Some(health) = core.health_checks.get_mut(id) {
        health.failures = 0;
    }
    let should_report = core
        .durable
        .tasks
        .get(id)
        .is_some_and(|task| task.healthy != Some(true));
    if should_report {
        report_health(core, id, Some(true), None, cx);
    }
}

fn on_health_check_failed(
    core: &mut Core,
    id: &LaunchId,
    message: Option<String>,
    cx: &mut Cx<'_>,
) {
    let (Some(task), Some(health)) = (core.durable.tasks.get(id), core.health_checks.get_mut(id))
    else {
        return;
    };
    let Some(rule) = task.launch.health else {
        return;
    };
    // In the grace period a failure does not count. A new message is still reported, without a health value.
    if !task.was_healthy && cx.now_ms < health.grace_until_ms {
        if message != health.last_failure_message && age_ms(task, cx) >= FAILURE_REPORT_AGE_MIN_MS {
            health.last_failure_message.clone_from(&message);
            let message = message
                .map(|cause| format!("{cause}; in its grace period of {} s", rule.grace.0 / 1000));
            report_health(core, id, None, message, cx);
        }
        return;
    }
    health.failures = health.failures.saturating_add(1);
    let has_failed_too_often = health.failures >= rule.consecutive_failures;
    let grace = task.launch.kill_grace;
    let has_relapsed =
        task.was_healthy && !has_failed_too_often && rule.consecutive_failures < u32::MAX;
    let message = message.map(|it| {
        if has_relapsed {
            it + RELAPSE_SUFFIX
        } else {
            it
        }
    });
    // Each failure that counts is reported, not only the first (Mesos, checks/health_checker.cpp).
    report_health(core, id, Some(false), message, cx);
    if has_failed_too_often {
        kill_started(core, id, grace, KillCause::Unhealthy, cx);
    }
}

fn report_health(
    core: &mut Core,
    id: &LaunchId,
    healthy: Option<bool>,
    message: Option<String>,
    cx: &mut Cx<'_>,
) {
    let has_room = core
        .durable
        .tasks
        .get(id)
        .is_some_and(|task| task.updates.len() < UNACKNOWLEDGED_UPDATES_MAX);
    if has_room {
        let draft = UpdateDraft {
            healthy,
            message,
            reason: Some(Reason::TaskHealthCheckStatusUpdated),
            ..UpdateDraft::from_executor(TaskState::Running)
        };
        core.queue_status_update(id, draft, cx);
    }
}

fn on_general_check_result(core: &mut Core, id: &LaunchId, status: CheckStatus, cx: &mut Cx<'_>) {
    let should_report = core.durable.tasks.get(id).is_some_and(|task| {
        task.check_status != Some(status) && task.updates.len() < UNACKNOWLEDGED_UPDATES_MAX
    });
    if should_report {
        let draft = UpdateDraft {
            check_status: Some(status),
            reason: Some(Reason::TaskCheckStatusUpdated),
            ..UpdateDraft::from_executor(TaskState::Running)
        };
        core.queue_status_update(id, draft, cx);
    }
}

/// Kills the tasks that have exceeded their `max_completion_time`.
pub(super) fn kill_overdue_tasks(core: &mut Core, cx: &mut Cx<'_>) {
    let due: Vec<LaunchId> = core
        .time_limits
        .iter()
        .filter(|(_, at_ms)| cx.now_ms >= **at_ms)
        .map(|(id, _)| id.clone())
        .collect();
    for id in due {
        core.time_limits.remove(&id);
        if core
            .durable
            .tasks
            .get(&id)
            .is_some_and(is_subject_to_checks)
        {
            kill_started(core, &id, DurationMs(0), KillCause::TooLong, cx);
        }
    }
}
