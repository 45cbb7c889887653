//! The output of a run, from the sandboxes of its attempts.
//!
//! A *run* is one execution of a job. The run of an *array* job has several *indexes*, and each index has *attempts*,
//! one task each.

mod lookup;

use std::io::Write as _;

use anyhow::{bail, ensure};
use regency_api::jobs::Run;
use regency_telemetry::printable_lines;

use super::api::JobClient;
use crate::commands::tasks::logs::copy_output;
use crate::commands::tasks::sandbox::{CopyError, already_ended};

/// The part of a run's output to print.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub(crate) struct LogSelection {
    /// Print only this index of an array.
    #[arg(long, value_name = "N")]
    pub(super) index: Option<u32>,
    /// Print this attempt, of those that `job status` lists, instead of the last.
    #[arg(long, value_name = "N")]
    pub(super) attempt: Option<u32>,
    /// Print only the last N lines of stdout and of stderr.
    #[arg(short = 'n', long, value_name = "N")]
    pub(super) tail: Option<usize>,
}

/// Prints the output of the selected attempts. If a sandbox cannot be read, it prints the end of stderr that the
/// masters keep.
pub(super) async fn show(
    api: &JobClient,
    run: &Run,
    selection: LogSelection,
) -> anyhow::Result<()> {
    let LogSelection {
        index,
        attempt,
        tail,
    } = selection;
    let total = run.indexes.total;
    check_selection(run, selection)?;
    let client = api.client_for_tasks(run)?;
    let sandboxes = lookup::sandboxes(&client, run, selection).await?;
    if sandboxes.is_empty() && run.launches == 0 {
        bail!(
            "run {} of {} has launched nothing: {}",
            run.id,
            run.job,
            run.reason.as_deref().unwrap_or(run.state.name())
        );
    }
    if let Some(attempt) = attempt
        && sandboxes.is_empty()
    {
        bail!(
            "attempt {attempt} is not among those that 'regency job status {} {}' lists",
            run.job,
            run.id
        );
    }
    let n_expected = if index.is_some() {
        1
    } else {
        (total - run.indexes.waiting - run.indexes.skipped) as usize
    };
    let n_sandboxes = sandboxes.len();
    let mut stderr = std::io::stderr();
    let n_without_sandbox = n_expected.saturating_sub(n_sandboxes);
    let mut n_unavailable = n_without_sandbox;
    for task in sandboxes {
        if total > 1 && index.is_none() {
            writeln!(stderr, "--- {} index {}", run.job, task.index)?;
        } else if n_sandboxes > 1 {
            // One attempt number has several tasks after a preemption or `job retry`.
            writeln!(stderr, "--- task {}", task.id)?;
        }
        match copy_output(&client, task.sandbox, tail, already_ended()).await {
            Ok(()) => {}
            // The reader of the output has exited, as `head` does.
            Err(CopyError::Closed(_)) => return Ok(()),
            Err(error) => {
                print_stored_stderr(run, &task.id)?;
                if n_sandboxes == 1 {
                    return Err(error.into());
                }
                writeln!(
                    stderr,
                    "{}",
                    printable_lines(&format!("{:#}", anyhow::Error::from(error)))
                )?;
                n_unavailable += 1;
            }
        }
    }
    ensure!(
        n_unavailable == 0,
        "the output of {n_unavailable} index(es) is not available: it was not launched, its agent is away, or its sandbox was removed or is closed to you"
    );
    Ok(())
}

fn check_selection(run: &Run, selection: LogSelection) -> anyhow::Result<()> {
    let LogSelection { index, attempt, .. } = selection;
    let total = run.indexes.total;
    ensure!(
        index.is_none_or(|it| it < total),
        "run {} of {} has the indexes 0 to {}",
        run.id,
        run.job,
        total - 1
    );
    ensure!(
        attempt.is_none() || index.is_some() || total == 1,
        "{} is an array, so --attempt needs --index",
        run.job
    );
    Ok(())
}

/// Prints the end of a task's stderr, if the masters have kept it.
pub(super) fn print_stored_stderr(run: &Run, task_id: &str) -> std::io::Result<()> {
    let attempt = run.attempts.iter().find(|it| it.task_id == task_id);
    let Some(stored_stderr) = attempt.and_then(|it| it.stderr.as_ref()) else {
        return Ok(());
    };
    writeln!(
        std::io::stderr(),
        "end of its stderr, as the masters keep it:\n{}",
        printable_lines(stored_stderr)
    )
}
