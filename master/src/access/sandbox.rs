//! Authorization of access to files on an agent, by the users who own the sandbox. The agent checks its own ACLs too.

use std::collections::BTreeSet;

use regency_auth::{AccessDenied, Action, Caller};
use regency_state::State;
use regency_state::model::Task;
use regency_types::AgentId;
use regency_wire::v1::executor_info::Type;

use super::permissions::{executor_user, task_user};
use crate::query;

/// The verdict on a path that is not refused.
#[must_use]
pub(crate) enum PathAccess<'a> {
    Allowed,
    /// The masters do not know the users of this executor, so [`authorize_users`] must get them from its agent.
    UnknownUsers {
        framework: &'a str,
        executor: &'a str,
    },
}

/// Authorizes reading a path. If it names no executor, the caller needs the rights for every possible owner.
pub(crate) fn authorize<'a>(
    caller: &Caller,
    state: &State,
    agent: &AgentId,
    path: &'a str,
) -> Result<PathAccess<'a>, AccessDenied> {
    let parts: Vec<&str> = path
        .split('/')
        .filter(|part| !matches!(*part, "" | "."))
        .collect();
    if let ["slave" | "agent", "log"] = parts[..] {
        caller.authorize(Action::AccessMesosLogs, None)?;
        return Ok(PathAccess::Allowed);
    }
    // The path of a sandbox contains `frameworks/FRAMEWORK/executors/EXECUTOR`. A path with `..` could leave that
    // sandbox, so it counts as naming no executor.
    let start = parts
        .iter()
        .position(|part| *part == "frameworks")
        .filter(|_| !parts.contains(&".."));
    let Some([_, framework, "executors", executor, ..]) = start.map(|start| &parts[start..]) else {
        // The path could lead to any sandbox, or to the agent's log.
        caller.authorize_all(Action::AccessSandboxes)?;
        caller.authorize(Action::AccessMesosLogs, None)?;
        return Ok(PathAccess::Allowed);
    };
    if caller.is_allowed_for_all_objects(Action::AccessSandboxes) {
        return Ok(PathAccess::Allowed);
    }
    let users = executor_users(state, agent, framework, executor);
    if users.is_empty() {
        // A caller that may read no sandbox at all is refused without a query of the agent.
        caller.authorize_any(&[Action::AccessSandboxes])?;
        return Ok(PathAccess::UnknownUsers {
            framework,
            executor,
        });
    }
    authorize_users(caller, &users)?;
    Ok(PathAccess::Allowed)
}

/// Authorizes reading the sandboxes of these users. Without any, the caller needs the rights for every user.
pub(crate) fn authorize_users(
    caller: &Caller,
    users: &BTreeSet<String>,
) -> Result<(), AccessDenied> {
    if users.is_empty() {
        return caller.authorize_all(Action::AccessSandboxes);
    }
    users
        .iter()
        .try_for_each(|user| caller.authorize(Action::AccessSandboxes, Some(user)))
}

/// The id of a task's executor. For a command task, that is the task's own id.
fn executor_id(task: &Task) -> &str {
    match &task.executor {
        Some(executor) => executor.executor.as_str(),
        None => task.key.task.as_str(),
    }
}

/// The users of all known runs of an executor; a command task is its own executor. Empty if any is unknown.
fn executor_users(
    state: &State,
    agent: &AgentId,
    framework: &str,
    executor: &str,
) -> BTreeSet<String> {
    let completed = state.completed_frameworks().map(|ended| &ended.framework);
    let mut frameworks = state.frameworks().map(AsRef::as_ref).chain(completed);
    let Some(framework) = frameworks.find(|known| known.id.as_str() == framework) else {
        return BTreeSet::new();
    };
    let task_keys = state
        .agent(agent)
        .into_iter()
        .flat_map(|agent| &agent.tasks);
    let tasks = task_keys
        .filter(|key| key.framework == framework.id)
        .filter_map(|key| state.task(key))
        .chain(&framework.completed_tasks)
        .filter(|task| task.agent == *agent && executor_id(task) == executor);
    let default_user = &framework.spec.user;
    tasks
        .map(|task| sandbox_user(state, task, default_user))
        .collect::<Option<_>>()
        .unwrap_or_default()
}

/// The user that a task's executor runs as, if the state still has it.
fn sandbox_user(state: &State, task: &Task, default_user: &str) -> Option<String> {
    let info = query::task::task_info_without_secrets(task);
    let executor = match (state.executor_of(task), &info.executor) {
        (_, None) => return Some(task_user(&info, default_user).to_owned()),
        (Some(running), _) => &query::executor::executor_info_without_secrets(running),
        (None, Some(executor_info)) if executor_info.r#type() == Type::Default => executor_info,
        // The custom executor has ended, so its command and user are no longer in the state.
        (None, Some(_)) => return None,
    };
    Some(executor_user(executor, default_user).to_owned())
}
