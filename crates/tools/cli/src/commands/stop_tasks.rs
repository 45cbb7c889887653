//! The `regency stop-tasks` command, which stops the tasks in an agent's work directory without contacting the masters.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use regency_agent::shutdown::{self, RunningTask};

use super::execute::print;
use super::table;

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    /// Work directory of the agent that started the tasks. Stop that agent first, or it will start new ones.
    #[arg(long, value_name = "DIRECTORY")]
    work_dir: PathBuf,

    /// Grace period between SIGTERM and SIGKILL.
    #[arg(long, default_value = "60s", value_name = "TIME", value_parser = humantime::parse_duration)]
    grace: Duration,

    /// List the tasks without stopping them.
    #[arg(long)]
    dry_run: bool,

    /// List the tasks as JSON instead of a table.
    #[arg(long)]
    json: bool,
}

/// Lists the tasks, and ends them. Without tasks the table is left out.
pub(crate) fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    let tasks = shutdown::running_tasks(&flags.work_dir)?;
    if flags.json {
        print(serde_json::to_value(&tasks)?)?;
    } else if !tasks.is_empty() {
        let row = |it: &RunningTask| {
            [
                it.pid.to_string(),
                it.executor.clone(),
                it.container.clone(),
            ]
        };
        print(table::unwrapped_table(
            ["pid", "task or executor", "container"],
            tasks.iter().map(row),
        ))?;
    }
    if !flags.dry_run {
        shutdown::stop_tasks(&flags.work_dir, flags.grace)?;
    }
    Ok(ExitCode::SUCCESS)
}
