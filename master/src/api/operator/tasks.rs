//! The operator call KILL_TASK, which Mesos does not have.

use axum::body::Body;
use axum::http::{Response, Uri};
use regency_state::{Command, KillTask, Outcome, Refusal};
use regency_types::{FrameworkId, TaskId, TaskKey};
use regency_wire::v1::master::call;

use super::OperatorContext;
use super::authorized::Operator;
use super::reply::{bad_request, empty_ok, redirect_unless_leader};
use crate::scheduler::kill_grace_period;

/// Kills a task; its framework receives the terminal update as for any other task.
pub(super) async fn kill<C: OperatorContext>(
    cx: &Operator<C>,
    uri: &Uri,
    arguments: call::KillTask,
) -> Response<Body> {
    if let Some(redirection) = redirect_unless_leader(cx, uri) {
        return redirection;
    }
    let framework_id = arguments.framework_id.value;
    let task_id = arguments.task_id.value;
    let unknown = || {
        bad_request(format!(
            "No task '{task_id}' of framework '{framework_id}' found"
        ))
    };
    // No framework or task can have an invalid id.
    let (Ok(framework), Ok(task)) = (FrameworkId::new(&framework_id), TaskId::new(&task_id)) else {
        return unknown();
    };
    let command = KillTask {
        task: TaskKey { framework, task },
        agent: None,
        grace: arguments.kill_policy.as_ref().and_then(kill_grace_period),
    };
    match cx.propose(Command::KillTask(command)).await {
        Ok(Ok(Outcome::TaskUnknown) | Err(Refusal::FrameworkUnknown(_))) => unknown(),
        Ok(Ok(_)) => {
            tracing::info!(%framework_id, %task_id, "task killed by operator");
            empty_ok()
        }
        Ok(Err(refusal)) => bad_request(refusal.to_string()),
        Err(error) => error.into_response_for(uri),
    }
}
