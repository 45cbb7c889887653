//! The `regency kill` command, which kills tasks, waits for their end, and tears down finished detached runs.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::bail;
use regency_operator::{CallError, OperatorClient};
use serde_json::json;

use super::{DETACHED_LABEL, all_tasks, find_task};
use crate::commands::QueryFlags;
use crate::commands::execute::{self, print};
use crate::commands::request::get_frameworks;
use crate::commands::terminal::task_name;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Time to wait for the end of a task beyond its grace period.
const END_TIMEOUT: Duration = Duration::from_secs(60);

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    /// Ids or short ids of the tasks, or the whole names of apps or jobs that have one task each.
    #[arg(value_name = "TASK", required = true)]
    tasks: Vec<String>,

    /// Grace period between SIGTERM and SIGKILL, such as `30s`. Default: each task's own.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    grace: Option<Duration>,

    /// Id or name of the tasks' framework; needed if several frameworks have a task with the same id.
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,

    #[command(flatten)]
    common: QueryFlags,
}

/// Ends tasks, and waits for their end.
pub(crate) fn run(flags: Flags) -> anyhow::Result<ExitCode> {
    execute::block_on(kill(flags))
}

async fn kill(flags: Flags) -> anyhow::Result<()> {
    let operator = flags.common.masters.client()?;
    for id in &flags.tasks {
        let task = find_task(&operator, id, flags.framework.as_deref()).await?;
        let id = &task.task_id.value;
        let framework = &task.framework_id.value;
        let name = task_name(id);
        let report = |outcome: &str, state: &str| {
            if flags.common.json {
                print(json!({"taskId": id, "frameworkId": framework, "state": state}))
            } else {
                print(format_args!("{name} {outcome} ({state})"))
            }
        };
        if task.has_ended() {
            report("has ended already", &task.state)?;
        } else {
            let mut kill_task =
                json!({"framework_id": {"value": framework}, "task_id": {"value": id}});
            if let Some(grace) = flags.grace {
                let nanoseconds = u64::try_from(grace.as_nanos()).unwrap_or(u64::MAX);
                kill_task["kill_policy"] = json!({"grace_period": {"nanoseconds": nanoseconds}});
            }
            let call = json!({"type": "KILL_TASK", "kill_task": kill_task});
            match operator.write_call(&call).await {
                // The task has already ended on its own, or through an attempt whose response was lost.
                Err(CallError::Refused { .. })
                    if find_task(&operator, id, Some(framework)).await?.has_ended() => {}
                other => other?,
            }
            let state = wait_for_end(&operator, id, framework, flags.grace).await?;
            report("has ended", &state)?;
        }
        end_detached_run(&operator, framework).await?;
    }
    Ok(())
}

async fn wait_for_end(
    operator: &OperatorClient,
    id: &str,
    framework: &str,
    grace: Option<Duration>,
) -> anyhow::Result<String> {
    let deadline = tokio::time::Instant::now() + END_TIMEOUT + grace.unwrap_or_default();
    loop {
        let task = find_task(operator, id, Some(framework)).await?;
        if task.has_ended() {
            return Ok(task.state);
        }
        if tokio::time::Instant::now() >= deadline {
            bail!(
                "{id} is to be killed and is still {}; its agent does so when it can: look at 'regency ps'",
                task.state
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Tears down the framework of a detached `regency run` once all its tasks have ended; it has no scheduler that would.
async fn end_detached_run(operator: &OperatorClient, framework: &str) -> anyhow::Result<()> {
    let frameworks = get_frameworks(operator).await?.frameworks;
    let mut labels = frameworks
        .into_iter()
        .map(|it| it.framework_info)
        .filter(|info| info.id.as_ref().is_some_and(|id| id.value == framework))
        .flat_map(|info| info.labels.unwrap_or_default().labels);
    if !labels.any(|label| label.key == DETACHED_LABEL) {
        return Ok(());
    }
    let tasks = all_tasks(operator).await?;
    let has_active_task = tasks
        .iter()
        .any(|task| task.framework_id.value == framework && !task.has_ended());
    if !has_active_task {
        let call = json!({"type": "TEARDOWN", "teardown": {"framework_id": {"value": framework}}});
        operator.write_call(&call).await?;
    }
    Ok(())
}
