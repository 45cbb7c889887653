//! The task commands `regency ps`, `regency logs`, `regency exec` and `regency kill`.

pub(crate) mod exec;
pub(crate) mod kill;
pub(crate) mod logs;
mod lookup;
pub(crate) mod prefixed_output;
pub(crate) mod ps;
pub(crate) mod sandbox;
pub(crate) mod session;
mod terminal;

use regency_operator::OperatorClient;
use regency_workload::framework::SERVICES;
use serde::Deserialize;
use serde_json::json;

use lookup::find_task;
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
    pub(super) state: String,
    #[serde(default)]
    statuses: Vec<StatusUpdate>,
}

#[derive(Debug, Clone, Deserialize)]
struct StatusUpdate {
    #[serde(default)]
    timestamp: Option<f64>,
    #[serde(default)]
    message: Option<String>,
}

/// The answer to GET_TASKS.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct TaskLists {
    tasks: Vec<Task>,
    unreachable_tasks: Vec<Task>,
    completed_tasks: Vec<Task>,
}

impl Task {
    pub(super) fn id(&self) -> &str {
        &self.task_id.value
    }

    /// Whether it is an instance of an app.
    pub(super) fn is_instance(&self) -> bool {
        SERVICES.has_id(&self.framework_id.value)
    }

    /// Whether its sandbox may not exist yet.
    pub(super) fn is_staging(&self) -> bool {
        self.state == "TASK_STAGING"
    }

    /// Its state as lists print it, such as `running`.
    pub(super) fn state_name(&self) -> String {
        self.state.trim_start_matches("TASK_").to_lowercase()
    }

    /// Whether it is in a terminal state.
    pub(super) fn has_ended(&self) -> bool {
        let state = regency_types::TaskState::ALL
            .iter()
            .find(|state| state.name() == self.state);
        state.is_some_and(|state| state.is_terminal())
    }

    pub(super) fn sandbox(&self) -> Sandbox {
        let agent = &self.agent_id.value;
        let framework = &self.framework_id.value;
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
pub(super) async fn all_tasks(operator: &OperatorClient) -> anyhow::Result<Vec<Task>> {
    let response = operator.read_call(&json!({"type": "GET_TASKS"})).await?;
    let tasks = TaskLists::deserialize(&response["get_tasks"])?;
    let mut all = tasks.tasks;
    all.extend(tasks.unreachable_tasks);
    all.extend(tasks.completed_tasks);
    Ok(all)
}

/// Ids of the tasks on an agent that have not ended.
pub(super) async fn active_task_ids_on_agent(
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
