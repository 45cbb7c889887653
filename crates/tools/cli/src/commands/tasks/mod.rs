//! The task commands `regency ps`, `regency logs`, `regency exec` and `regency kill`, and their lookup of tasks by id or prefix.

pub(crate) mod exec;
pub(crate) mod kill;
pub(crate) mod logs;
pub(crate) mod ps;
pub(crate) mod sandbox;
pub(crate) mod session;
mod terminal;

use anyhow::bail;
use regency_api::short_id;
use regency_operator::OperatorClient;
use serde::Deserialize;
use serde_json::json;

use super::request::get_frameworks;
use sandbox::Sandbox;

/// Label that marks the framework of a detached `regency run`, which `regency kill` must tear down.
pub(crate) const DETACHED_LABEL: &str = "regency.detached-run";

#[derive(Debug, Clone, Deserialize)]
struct Id {
    value: String,
}

/// A task in the response to GET_TASKS.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Task {
    task_id: Id,
    framework_id: Id,
    #[serde(default)]
    executor_id: Option<Id>,
    agent_id: Id,
    state: String,
    #[serde(default)]
    statuses: Vec<Status>,
}

#[derive(Debug, Clone, Deserialize)]
struct Status {
    #[serde(default)]
    timestamp: Option<f64>,
    #[serde(default)]
    message: Option<String>,
}

/// The answer to GET_TASKS.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Tasks {
    tasks: Vec<Task>,
    unreachable_tasks: Vec<Task>,
    completed_tasks: Vec<Task>,
}

impl Task {
    /// Whether it is in a terminal state.
    fn has_ended(&self) -> bool {
        let state = regency_types::TaskState::ALL
            .iter()
            .find(|state| state.name() == self.state);
        state.is_some_and(|state| state.is_terminal())
    }

    fn sandbox(&self) -> Sandbox {
        let (agent, framework) = (&self.agent_id.value, &self.framework_id.value);
        let task = &self.task_id.value;
        match self.executor_id.as_ref().filter(|id| !id.value.is_empty()) {
            Some(executor) => Sandbox::for_executor_task(agent, framework, &executor.value, task),
            None => Sandbox::for_command_task(agent, framework, task),
        }
    }

    /// Time of its last status update, in seconds since 1970.
    fn last_update_time(&self) -> Option<f64> {
        self.statuses.last()?.timestamp
    }
}

/// All tasks that the masters know: active, unreachable, then completed.
async fn all_tasks(operator: &OperatorClient) -> anyhow::Result<Vec<Task>> {
    let answer = operator.read_call(&json!({"type": "GET_TASKS"})).await?;
    let tasks = Tasks::deserialize(&answer["get_tasks"])?;
    let mut all = tasks.tasks;
    all.extend(tasks.unreachable_tasks);
    all.extend(tasks.completed_tasks);
    Ok(all)
}

/// Ids of the tasks on an agent that have not ended.
pub(super) async fn alive_on(
    operator: &OperatorClient,
    agent: &str,
) -> anyhow::Result<Vec<String>> {
    let mut tasks = all_tasks(operator).await?;
    tasks.retain(|task| task.agent_id.value == agent && !task.has_ended());
    Ok(tasks.into_iter().map(|task| task.task_id.value).collect())
}

/// The id and sandbox of each known task whose id begins with `prefix`.
pub(super) async fn sandboxes_with_prefix(
    operator: &OperatorClient,
    prefix: &str,
) -> anyhow::Result<Vec<(String, Sandbox)>> {
    let mut tasks = all_tasks(operator).await?;
    tasks.retain(|task| task.task_id.value.starts_with(prefix));
    Ok(tasks
        .iter()
        .map(|task| (task.task_id.value.clone(), task.sandbox()))
        .collect())
}

/// The ids of the frameworks that have this id or name, also of those that ended.
async fn framework_ids(operator: &OperatorClient, name: &str) -> anyhow::Result<Vec<String>> {
    let answer = get_frameworks(operator).await?;
    let all = answer.frameworks.iter().chain(&answer.completed_frameworks);
    let named = all
        .filter(|it| it.framework_info.name == name)
        .filter_map(|it| Some(it.framework_info.id.as_ref()?.value.as_str()));
    // The caller may see tasks without seeing their framework.
    Ok(named.chain([name]).map(str::to_owned).collect())
}

/// The task with this id, or the only one with this prefix or short id. Active tasks take precedence over ended ones.
async fn find(
    operator: &OperatorClient,
    id: &str,
    framework: Option<&str>,
) -> anyhow::Result<Task> {
    let mut all = all_tasks(operator).await?;
    if let Some(framework) = framework {
        let ids = framework_ids(operator, framework).await?;
        all.retain(|task| ids.contains(&task.framework_id.value));
    }
    choose(all, id)
}

fn choose(all: Vec<Task>, id: &str) -> anyhow::Result<Task> {
    let is_exact = all.iter().any(|task| task.task_id.value == id);
    let is_prefix = all.iter().any(|task| task.task_id.value.starts_with(id));
    let fits = |task: &Task| match &task.task_id.value {
        whole if is_exact => whole == id,
        whole if is_prefix => whole.starts_with(id),
        whole => short_id::abbreviates_task(id, whole),
    };
    let mut found: Vec<Task> = all.into_iter().filter(fits).collect();
    if found.iter().any(|task| !task.has_ended()) {
        found.retain(|task| !task.has_ended());
    }
    // An id may be used again after the end of its task: the last use is meant.
    let key = |task: &Task| (task.framework_id.value.clone(), task.task_id.value.clone());
    let heard = |task: &Task| task.last_update_time().unwrap_or_default();
    found.sort_by(|a, b| {
        let by_time = heard(b).total_cmp(&heard(a));
        key(a).cmp(&key(b)).then(by_time)
    });
    found.dedup_by_key(|task| key(task));
    if found.len() > 1 {
        let has_one_framework = found
            .iter()
            .all(|it| it.framework_id.value == found[0].framework_id.value);
        let names = found.iter().take(5).map(|task| {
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
        bail!(
            "'{id}' may be any of {} tasks ({names}); give more of the id{advice}; for an app, use 'regency service status' and 'regency service logs'",
            found.len()
        );
    }
    match found.pop() {
        Some(task) => Ok(task),
        None => bail!(
            "no task '{id}' is known; 'regency ps --all' lists those that are, and an instance's digits alone take four or more"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(id: &str, framework: &str, state: &str) -> Task {
        let task = json!({"task_id": {"value": id}, "framework_id": {"value": framework},
            "agent_id": {"value": "a"}, "state": state});
        serde_json::from_value(task).expect("a task")
    }

    #[test]
    fn a_task_is_found_by_a_unique_prefix_of_its_id() {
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
            choose(all(), id)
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
