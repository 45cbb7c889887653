//! The `regency logs` command, which prints or follows the stdout and stderr of a task. Apps are left to
//! [`service::logs`].
//!
//! A *member* is an init step or sidecar of a task. Its output is in a directory of its own in the task's sandbox.

use std::io::{IsTerminal as _, Write as _};
use std::process::ExitCode;
use std::time::Duration;

use regency_api::names::{match_task_or_prefix, task_owner};
use regency_operator::{CallError, OperatorClient};
use tokio::sync::watch;

use super::lookup::{select_one_task, tasks_matching_name};
use super::sandbox::{CopyError, Sandbox, SandboxReader};
use super::{Task, find_task};
use crate::commands::clusters::with_cluster_flag;
use crate::commands::execute::{self, print_to_stderr};
use crate::commands::{ClusterFlags, service};

/// Interval between checks whether the task has ended.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of bytes shown of a failed task's stderr.
const END_BYTES: u64 = 4096;
/// Maximum number of lines shown of a failed task's stderr.
const END_LINES: usize = 20;

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    /// Id of an app or group, id or short id of a task, or id of a job that has one task.
    #[arg(value_name = "APP|TASK")]
    task: String,

    /// Id or name of the task's framework; needed if several frameworks have a task with this id.
    #[arg(long, value_name = "FRAMEWORK", conflicts_with = "all")]
    framework: Option<String>,

    #[command(flatten)]
    output: OutputFlags,
}

/// Flags of `regency logs` and `regency service logs`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct OutputFlags {
    /// Take the name for that of an app or group. Their instances are all printed without it too.
    #[arg(short, long, hide = true)]
    all: bool,

    /// Keep printing new output: of one task until it ends; of all instances through upgrades, until the app is removed.
    #[arg(short, long)]
    pub(crate) follow: bool,

    /// Begin with the last N lines of each stream, out of its last MiB.
    #[arg(short = 'n', long, value_name = "N")]
    pub(crate) tail: Option<usize>,

    /// Print the output of this init step or sidecar.
    #[arg(long, value_name = "NAME", value_parser = regency_wire::members::parse_name)]
    pub(crate) member: Option<String>,

    #[command(flatten)]
    pub(crate) masters: ClusterFlags,
}

/// Copies the stdout and stderr of tasks to those of this process.
pub(crate) fn run(flags: Flags) -> anyhow::Result<ExitCode> {
    execute::block_on(show(flags))
}

async fn show(flags: Flags) -> anyhow::Result<()> {
    let name = &flags.task;
    let output = &flags.output;
    if output.all {
        return service::logs::show_all(name, output).await;
    }
    let operator = output.masters.client()?.with_all_members().await?;
    // A failure to find one task is reported only at the end, because the name may turn out to be that of an app.
    let search_result = tasks_matching_name(
        &operator,
        name,
        flags.framework.as_deref(),
        match_task_or_prefix,
    )
    .await;
    let task_result = search_result.and_then(|tasks| select_one_task(tasks, name));
    let may_mean_app = match &task_result {
        Ok(task) => task.is_instance(),
        // The request to the masters failed, which is reported below.
        Err(error) if error.is::<CallError>() => false,
        // The name matches no task or several, as that of a group or of an app with many instances does.
        Err(_) => true,
    };
    if flags.framework.is_none()
        && may_mean_app
        && service::logs::count_apps(name, output).await? > 0
    {
        return service::logs::show_all(name, output).await;
    }
    show_task(&operator, &task_result?, output).await
}

/// Prints the unchanged output of the task with this id.
pub(crate) async fn show_by_id(
    operator: &OperatorClient,
    id: &str,
    flags: &OutputFlags,
) -> anyhow::Result<()> {
    show_task(operator, &find_task(operator, id, None).await?, flags).await
}

async fn show_task(
    operator: &OperatorClient,
    task: &Task,
    flags: &OutputFlags,
) -> anyhow::Result<()> {
    // Without `--follow` the task counts as ended, so the copy stops at the end of the present output.
    let (ended, has_ended) = watch::channel(!flags.follow);
    let sandbox = task.sandbox().with_member(flags.member.as_deref());
    let result = tokio::select! {
        result = copy_output(operator, sandbox, flags.tail, has_ended) => result,
        error = watch_for_end(operator, task, &ended) => return Err(error),
    };
    match result {
        // The hint is only for a terminal. In a pipe, standard error has only what the task wrote.
        Ok(()) if flags.follow && task.is_instance() && std::io::stderr().is_terminal() => {
            let app = task_owner(task.id());
            Ok(print_to_stderr(with_cluster_flag(format!(
                "--- the instance has ended; 'regency logs -f {app}' follows its successors"
            )))?)
        }
        // `Closed`: the program that reads this output, such as `head`, needs no more.
        Ok(()) | Err(CopyError::Closed(_)) => Ok(()),
        Err(error) => Err(with_likely_cause(error, task, flags.member.as_deref())),
    }
}

fn with_likely_cause(error: CopyError, task: &Task, member: Option<&str>) -> anyhow::Error {
    if let Some(name) = member {
        return anyhow::Error::from(error).context(format!(
            "no output of '{name}'; is it an init step or sidecar that has started?"
        ));
    }
    match init_step_hint(task) {
        Some(hint) => anyhow::anyhow!("{error}; {hint}"),
        None => error.into(),
    }
}

/// The advice for a starting instance whose output cannot be read. Its command has none until its init steps have ended.
pub(crate) fn init_step_hint(task: &Task) -> Option<String> {
    let may_run_init_step = task.is_instance() && task.state == "TASK_STARTING";
    may_run_init_step.then(|| {
        with_cluster_flag(format!(
            "the instance is still starting; if it has init steps, 'regency service status {}' lists them, and --member NAME prints the output of one",
            task_owner(task.id())
        ))
    })
}

/// Copies stdout and stderr of a sandbox to those of this process, until there is nothing new after `ended` is true.
pub(crate) async fn copy_output(
    operator: &OperatorClient,
    sandbox: Sandbox,
    n_lines: Option<usize>,
    ended: watch::Receiver<bool>,
) -> Result<(), CopyError> {
    let reader = |file| SandboxReader::new(operator, &sandbox, file);
    let stdout = reader("stdout")
        .skip_to_last_lines(n_lines)
        .await?
        .filtered_if_terminal(&std::io::stdout())
        .copy(ended.clone(), tokio::io::stdout());
    let stderr = reader("stderr")
        .skip_to_last_lines(n_lines)
        .await?
        .filtered_if_terminal(&std::io::stderr())
        .copy(ended, tokio::io::stderr());
    tokio::try_join!(stdout, stderr).map(drop)
}

/// Writes the last lines of what an ended task wrote to standard error, or why they cannot be read.
pub(crate) async fn show_end_of_stderr(
    masters: &ClusterFlags,
    task: &str,
    member: Option<&str>,
) -> std::io::Result<()> {
    let read = async {
        let operator = masters.client()?.with_all_members().await?;
        let sandbox = find_task(&operator, task, None)
            .await?
            .sandbox()
            .with_member(member);
        let reader = SandboxReader::new(&operator, &sandbox, "stderr");
        anyhow::Ok(reader.tail(END_BYTES).await?)
    };
    let text = match read.await {
        Ok(end) if end.trim_ascii().is_empty() => "the task wrote nothing to stderr".to_owned(),
        Ok(end) => {
            let text = String::from_utf8_lossy(&end);
            let lines: Vec<_> = text.lines().map(|line| format!("\n  {line}")).collect();
            format!(
                "end of its stderr:{}",
                lines[lines.len().saturating_sub(END_LINES)..].concat()
            )
        }
        Err(error) => format!("cannot show its stderr: {error:#}"),
    };
    writeln!(
        std::io::stderr(),
        "{}",
        regency_telemetry::printable_lines(&text)
    )
}

/// Sets `ended` when the task has ended. Returns only if its state cannot be read.
async fn watch_for_end(
    operator: &OperatorClient,
    task: &Task,
    ended: &watch::Sender<bool>,
) -> anyhow::Error {
    let id = &task.task_id.value;
    let framework = &task.framework_id.value;
    while !*ended.borrow() {
        match find_task(operator, id, Some(framework)).await {
            Ok(current) if !current.has_ended() => tokio::time::sleep(POLL_INTERVAL).await,
            Ok(_) => {
                ended.send_replace(true);
            }
            Err(error) => return error,
        }
    }
    std::future::pending().await
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_starting_instance_points_to_init_steps() {
        let hint = |framework: &str, state: &str| {
            let task = json!({
                "task_id": {"value": "w.1"},
                "framework_id": {"value": framework},
                "agent_id": {"value": "a"},
                "state": state,
            });
            let task: Task = serde_json::from_value(task).expect("a task");
            init_step_hint(&task)
        };
        let services = "regency-services-1";
        assert!(hint(services, "TASK_STARTING").is_some_and(|it| it.contains("--member")));
        assert_eq!(hint(services, "TASK_RUNNING"), None);
        assert_eq!(hint("other", "TASK_STARTING"), None);
    }
}
