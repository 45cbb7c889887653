//! The lookup of a run's sandboxes: in the run, among the masters' tasks, and on the agents for what both have forgotten.
//!
//! The run of an *array* job has several *indexes*, each with its own *attempts*. Every attempt launches one task, whose
//! id has the job, the run, the index and the number of the launch.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::time::Duration;

use anyhow::{Context as _, bail};
use futures::StreamExt as _;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use regency_api::jobs::Run;
use regency_api::routes;
use regency_jobs::RunKey;
use regency_operator::{CallError, OperatorClient};
use regency_telemetry::printable_lines;
use serde::Deserialize;

use super::LogSelection;
use crate::commands::request::get_agents;
use crate::commands::tasks::sandbox::Sandbox;
use crate::commands::tasks::sandboxes_with_prefix;

/// The agents that are searched at a time: a quarter of the default `--agent-file-requests-max`.
const SEARCHES_MAX: usize = 16;
const SEARCH_TIMEOUT: Duration = Duration::from_secs(20);

/// Sandboxes by the ids of their tasks.
type TaskSandboxes = BTreeMap<String, Sandbox>;

/// The task of one attempt.
pub(super) struct AttemptTask {
    /// Its index in the array; 0 if the job is not an array.
    pub(super) index: u32,
    pub(super) id: String,
    pub(super) sandbox: Sandbox,
}

/// The task and sandbox of each selected index: of its last attempt, or of all with the selected attempt number.
/// There can be several, because an attempt number is used again after a preemption or `job retry`.
pub(super) async fn sandboxes(
    client: &OperatorClient,
    run: &Run,
    selection: LogSelection,
) -> anyhow::Result<Vec<AttemptTask>> {
    let mut tasks = TaskSandboxes::new();
    for attempt in &run.attempts {
        if let Some(agent) = &attempt.agent_id
            && selection.attempt.is_none_or(|it| it == attempt.attempt)
        {
            let sandbox = Sandbox::for_command_task(agent, &attempt.framework_id, &attempt.task_id);
            tasks.insert(attempt.task_id.clone(), sandbox);
        }
    }
    let is_array = run.indexes.total > 1;
    let has_unlisted_attempts = (tasks.len() as u64) < run.launches;
    if is_array && selection.attempt.is_none() && has_unlisted_attempts {
        tasks.extend(search_masters_and_agents(client, run, selection.index).await?);
    }
    let mut sandboxes: Vec<_> = match selection.attempt {
        Some(_) => in_launch_order(tasks).collect(),
        None => last_launches(tasks).into_values().collect(),
    };
    sandboxes.retain(|task| selection.index.is_none_or(|index| index == task.index));
    Ok(sandboxes)
}

/// Finds the tasks of one index of an array, or of all. The run itself lists only some of its attempts.
async fn search_masters_and_agents(
    client: &OperatorClient,
    run: &Run,
    index: Option<u32>,
) -> anyhow::Result<TaskSandboxes> {
    let n_started = run.indexes.total - run.indexes.waiting - run.indexes.skipped;
    let (prefix, n_wanted_indexes) = match index {
        Some(index) => (format!("{}{index}_", task_prefix(run)), 1),
        None => (task_prefix(run), n_started),
    };
    let known_to_masters = last_launches(sandboxes_with_prefix(client, &prefix).await?);
    // The masters forget the oldest tasks first, so if they know any attempt of an index, they know its last. The
    // agents are searched only if a whole index is missing.
    let is_index_missing = known_to_masters.len() < n_wanted_indexes as usize;
    let mut tasks: TaskSandboxes = known_to_masters
        .into_values()
        .map(|task| (task.id, task.sandbox))
        .collect();
    if is_index_missing && let Some(attempt) = run.attempts.first() {
        tasks.extend(search_agents(client, &attempt.framework_id, &prefix).await?);
    }
    Ok(tasks)
}

/// The `JOB_RUN_` with which the ids of a run's tasks begin. It is taken from an attempt if possible, because a run that
/// was placed in another cluster has a different job id and run id there.
fn task_prefix(run: &Run) -> String {
    let last_attempt = run.attempts.last();
    match last_attempt.and_then(|attempt| RunKey::from_task_id(&attempt.task_id)) {
        Some((key, ..)) => format!("{}_{}_", key.job, key.id),
        None => format!("{}_{}_", run.job, run.id),
    }
}

/// The task that was launched last for each index.
fn last_launches(tasks: impl IntoIterator<Item = (String, Sandbox)>) -> BTreeMap<u32, AttemptTask> {
    in_launch_order(tasks)
        .map(|task| (task.index, task))
        .collect()
}

/// Sorts tasks by the launch numbers in their ids.
fn in_launch_order(
    tasks: impl IntoIterator<Item = (String, Sandbox)>,
) -> impl Iterator<Item = AttemptTask> {
    let mut launches = Vec::new();
    for (id, sandbox) in tasks {
        if let Some((_, index, launch)) = RunKey::from_task_id(&id) {
            launches.push((launch, AttemptTask { index, id, sandbox }));
        }
    }
    launches.sort_by_key(|(launch, _)| *launch);
    launches.into_iter().map(|(_, task)| task)
}

/// Searches all agents for the tasks whose ids begin with `prefix`. Agents that fail are reported on stderr.
async fn search_agents(
    client: &OperatorClient,
    framework: &str,
    prefix: &str,
) -> anyhow::Result<TaskSandboxes> {
    let agents = get_agents(client).await?.body;
    let ids = agents.into_iter().filter_map(|it| it.agent_info.id);
    let mut searches = futures::stream::iter(ids)
        .map(|id| async move {
            search_agent(client, &id.value, framework, prefix)
                .await
                .context(id.value)
        })
        .buffer_unordered(SEARCHES_MAX);
    let mut sandboxes = TaskSandboxes::new();
    let mut failures = Vec::new();
    while let Some(result) = searches.next().await {
        match result {
            Ok(tasks) => sandboxes.extend(tasks),
            Err(error) => failures.push(error),
        }
    }
    if let Some(first) = failures.first() {
        let text = format!(
            "cannot search {} agent(s) for output, such as {first:#}",
            failures.len()
        );
        writeln!(std::io::stderr(), "{}", printable_lines(&text))?;
    }
    Ok(sandboxes)
}

async fn search_agent(
    client: &OperatorClient,
    agent: &str,
    framework: &str,
    prefix: &str,
) -> anyhow::Result<TaskSandboxes> {
    #[derive(Deserialize)]
    struct SandboxEntry {
        path: String,
    }
    let encode = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
    let executors = format!("/frameworks/{framework}/executors/");
    let path = encode(&format!("{executors}{prefix}*"));
    let url = format!("{}/browse?path={path}", routes::agent_files(&encode(agent)));
    let response = tokio::time::timeout(SEARCH_TIMEOUT, client.get(&url)).await;
    let entries = match response.context("no response")? {
        Err(CallError::UnexpectedResponse(_)) => bail!("it has left"),
        response => Vec::<SandboxEntry>::deserialize(response?)?,
    };
    let tasks = entries
        .iter()
        .filter_map(|it| it.path.strip_prefix(&executors)?.split('/').next());
    let sandboxes = tasks.map(|task| {
        let sandbox = Sandbox::for_command_task(agent, framework, task);
        (task.to_owned(), sandbox)
    });
    Ok(sandboxes.collect())
}
