//! The `regency logs` command, which prints or follows the stdout and stderr of a task.

use std::io::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use regency_operator::OperatorClient;
use tokio::sync::watch;

use super::lookup::{candidates, choose};
use super::sandbox::{CopyError, Sandbox, SandboxReader};
use super::{Task, find};
use crate::commands::ClusterFlags;
use crate::commands::execute;

/// Interval between checks whether the task has ended.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of bytes shown of a failed task's stderr.
const END_BYTES: u64 = 4096;
const END_LINES: usize = 20;

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    /// Id or short id of the task, or the whole name of an app or job that has one task.
    #[arg(value_name = "TASK")]
    pub(crate) task: String,

    /// Keep printing new output until the task ends.
    #[arg(short, long)]
    pub(crate) follow: bool,

    /// Begin with the last N lines of each stream, out of its last MiB.
    #[arg(short = 'n', long, value_name = "N")]
    pub(crate) tail: Option<usize>,

    /// Print the output of this init step or sidecar.
    #[arg(long, value_name = "NAME", value_parser = regency_wire::members::parse_name)]
    pub(crate) member: Option<String>,

    /// Id or name of the task's framework; needed if several frameworks have a task with this id.
    #[arg(long, value_name = "FRAMEWORK")]
    pub(crate) framework: Option<String>,

    #[command(flatten)]
    pub(crate) masters: ClusterFlags,
}

/// Copies the stdout and stderr of a task to those of this process.
pub(crate) fn run(flags: Flags) -> anyhow::Result<ExitCode> {
    execute::block_on(show(flags))
}

pub(crate) async fn show(flags: Flags) -> anyhow::Result<()> {
    let operator = flags.masters.client()?.with_all_members().await?;
    let found = candidates(
        &operator,
        &flags.task,
        flags.framework.as_deref(),
        regency_api::names::match_task_or_prefix,
    )
    .await?;
    let task = choose(found, &flags.task)?;
    let (ended, watched) = watch::channel(!flags.follow);
    let sandbox = output_of(task.sandbox(), flags.member.as_deref());
    let copied = copy_output(&operator, sandbox, flags.tail, watched);
    tokio::select! {
        copied = copied => match copied {
            // The reader closed the pipe.
            Ok(()) | Err(CopyError::Closed(_)) => Ok(()),
            Err(error) => Err(match &flags.member {
                Some(name) => anyhow::Error::from(error).context(format!("no output of '{name}'; is it an init step or sidecar that has started?")),
                None => error.into(),
            }),
        },
        error = watch_for_end(&operator, &task, &ended) => Err(error),
    }
}

/// The directory with the output of a member, or of the main task.
fn output_of(mut sandbox: Sandbox, member: Option<&str>) -> Sandbox {
    if let Some(name) = member {
        sandbox.path = format!(
            "{}/{}",
            sandbox.path,
            regency_wire::members::output_directory(name)
        );
    }
    sandbox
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
        .for_output(&std::io::stdout())
        .copy(ended.clone(), tokio::io::stdout());
    let stderr = reader("stderr")
        .skip_to_last_lines(n_lines)
        .await?
        .for_output(&std::io::stderr())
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
        let sandbox = output_of(find(&operator, task, None).await?.sandbox(), member);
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
    let (id, framework) = (&task.task_id.value, &task.framework_id.value);
    while !*ended.borrow() {
        match find(operator, id, Some(framework)).await {
            Ok(now) if !now.has_ended() => tokio::time::sleep(POLL_INTERVAL).await,
            Ok(_) => {
                ended.send_replace(true);
            }
            Err(error) => return error,
        }
    }
    std::future::pending().await
}
