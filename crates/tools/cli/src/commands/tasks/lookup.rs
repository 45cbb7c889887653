//! The lookup of the task that a user names, by the rules of [`regency_api::names`].

use anyhow::{bail, ensure};
use regency_api::names::{self, NameMatch};
use regency_api::{routes, short_id};
use regency_operator::{CallError, OperatorClient};

use super::{Task, all_tasks};
use crate::commands::request::{get_frameworks, path_below};

/// Says whether and how a name (the first argument) selects a task id (the second).
type TaskMatcher = fn(&str, &str) -> Option<NameMatch>;

/// The ids of the frameworks that have this id or name, also of those that ended.
pub(super) async fn framework_ids(
    operator: &OperatorClient,
    name: &str,
) -> anyhow::Result<Vec<String>> {
    let response = get_frameworks(operator).await?;
    let all = response
        .frameworks
        .iter()
        .chain(&response.completed_frameworks);
    let ids_and_names = all.filter_map(|framework| {
        let info = &framework.framework_info;
        Some((&info.id.as_ref()?.value, &info.name))
    });
    let named = names::resolve(ids_and_names, |(id, framework_name)| {
        names::match_framework(name, id, framework_name)
    });
    Ok(named.into_iter().map(|(id, _)| id.clone()).collect())
}

/// The only task that a name selects. Active tasks take precedence over ended ones.
pub(super) async fn find_task(
    operator: &OperatorClient,
    name: &str,
    framework: Option<&str>,
) -> anyhow::Result<Task> {
    select_one_task(
        tasks_matching_name(operator, name, framework, names::match_task).await?,
        name,
    )
}

/// All tasks that a name selects.
pub(super) async fn tasks_matching_name(
    operator: &OperatorClient,
    name: &str,
    framework: Option<&str>,
    matcher: TaskMatcher,
) -> anyhow::Result<Vec<Task>> {
    let mut all = all_tasks(operator).await?;
    if let Some(framework) = framework {
        let ids = framework_ids(operator, framework).await?;
        // The caller may see tasks without seeing their framework.
        all.retain(|task| {
            task.framework_id.value == framework || ids.contains(&task.framework_id.value)
        });
    }
    // If no task matches, the error suggests an app or job whose name begins with `name`. It is looked up here because
    // `matching` consumes the list.
    let suggestion = all
        .iter()
        .map(|it| names::task_owner(&it.task_id.value))
        .find(|it| it.starts_with(name));
    let tasks = matching(all, name, matcher);
    if let Some(task) = tasks.first() {
        let id = &task.task_id.value;
        // Only the closest kind of match is kept, so the first task stands for all. `NameMatch` is ordered from the
        // closest kind to the loosest; `Abbreviation` and the kind after it match only the beginning of an id.
        let matches_only_beginning = matcher(name, id) >= Some(NameMatch::Abbreviation);
        if matches_only_beginning {
            // The name of a suspended app, such as `db01`, must not select a task whose UUID begins with it.
            ensure!(
                !is_app_or_job(operator, name).await?,
                "'{name}' is an app or job that has no task; for the task {id}, give more of its id"
            );
        }
    } else if let Some(other) = suggestion {
        bail!(
            "no task '{name}' is known, and no app or job of that name has one; did you mean '{other}'?"
        );
    }
    Ok(tasks)
}

fn matching(all: Vec<Task>, name: &str, matcher: TaskMatcher) -> Vec<Task> {
    names::resolve(all, |it| matcher(name, &it.task_id.value))
}

async fn is_app_or_job(operator: &OperatorClient, name: &str) -> anyhow::Result<bool> {
    Ok(is_app(operator, name).await? || exists(operator, routes::JOBS, name).await?)
}

/// Whether the caller may see an app with this id.
pub(super) async fn is_app(operator: &OperatorClient, name: &str) -> anyhow::Result<bool> {
    exists(operator, "/v2/apps", name).await
}

async fn exists(
    operator: &OperatorClient,
    route: &'static str,
    name: &str,
) -> anyhow::Result<bool> {
    match operator
        .get(&path_below(route, name.trim_matches('/'))?)
        .await
    {
        Ok(_) => Ok(true),
        // There is none that the caller may see.
        Err(CallError::Refused { .. } | CallError::Denied(_)) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// The only active task among `tasks`, or else the only ended task. Fails if `id` is ambiguous or unknown.
pub(super) fn select_one_task(mut tasks: Vec<Task>, id: &str) -> anyhow::Result<Task> {
    if tasks.iter().any(|task| !task.has_ended()) {
        tasks.retain(|task| !task.has_ended());
    }
    // An id may be used again after the end of its task: the last use is meant.
    let key = |task: &Task| (task.framework_id.value.clone(), task.task_id.value.clone());
    let update_time = |task: &Task| task.last_update_time().unwrap_or_default();
    tasks.sort_by(|a, b| {
        let by_time = update_time(b).total_cmp(&update_time(a));
        key(a).cmp(&key(b)).then(by_time)
    });
    tasks.dedup_by_key(|task| key(task));
    if tasks.len() > 1 {
        return Err(ambiguity_error(&tasks, id));
    }
    match tasks.pop() {
        Some(task) => Ok(task),
        None => bail!(
            "no task '{id}' is known; 'regency ps --all' lists those that are, and an instance's digits alone take four or more"
        ),
    }
}

/// The error for a name that selects several tasks. It lists the first five.
fn ambiguity_error(tasks: &[Task], id: &str) -> anyhow::Error {
    let has_one_framework = tasks
        .iter()
        .all(|task| task.framework_id.value == tasks[0].framework_id.value);
    let names = tasks.iter().take(5).map(|task| {
        let name = short_id::task(&task.task_id.value);
        if has_one_framework {
            name
        } else {
            format!("{name} of framework {}", task.framework_id.value)
        }
    });
    let names = names.collect::<Vec<_>>().join("; ");
    let advice = if has_one_framework {
        ""
    } else {
        ", or --framework"
    };
    anyhow::anyhow!(
        "'{id}' may be any of {} tasks ({names}); give more of the id{advice}; for an app, use 'regency service status' and 'regency service logs'",
        tasks.len()
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn task(id: &str, framework: &str, state: &str) -> Task {
        let task = json!({"task_id": {"value": id}, "framework_id": {"value": framework},
            "agent_id": {"value": "a"}, "state": state});
        serde_json::from_value(task).expect("a task")
    }

    #[test]
    fn a_name_selects_one_task_and_an_active_one_first() {
        let all = || {
            vec![
                task("web.1", "f", "TASK_RUNNING"),
                task("web.10", "f", "TASK_RUNNING"),
                task("db.7", "f", "TASK_FAILED"),
                task("db.7", "g", "TASK_RUNNING"),
                task("job.1", "f", "TASK_FAILED"),
                task("job.1", "f", "TASK_FINISHED"),
            ]
        };
        let framework = |id| {
            select_one_task(matching(all(), id, names::match_task), id)
                .map(|task| task.framework_id.value)
                .map_err(|e| e.to_string())
        };
        assert_eq!(framework("web.1"), Ok("f".into()), "it is one's whole id");
        assert_eq!(framework("db"), Ok("g".into()), "that one lives");
        assert!(framework("web").is_err_and(|why| why.contains("web.10")));
        assert_eq!(
            framework("job"),
            Ok("f".into()),
            "used twice, one after the other"
        );
        assert!(framework("x").is_err_and(|why| why.contains("'x'")));
    }
}
