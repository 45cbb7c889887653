//! The output of a run, from the sandboxes of its attempts.

use std::collections::BTreeMap;
use std::io::Write as _;

use anyhow::{bail, ensure};
use regency_api::jobs::Run;
use regency_jobs::RunKey;
use regency_telemetry::printable_lines;
use tokio::sync::watch;

use super::api::JobClient;
use crate::commands::tasks::logs::copy_output;
use crate::commands::tasks::sandbox::{CopyError, Sandbox};
use crate::commands::tasks::sandboxes_with_prefix;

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
    #[arg(long, value_name = "N")]
    pub(super) tail: Option<usize>,
}

/// Prints the output of one attempt of each index, or of one. Without a sandbox, the stderr that the run keeps.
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
    let mut all = sandboxes(api, run, attempt).await?;
    all.retain(|it, _| index.is_none_or(|index| index == *it));
    if all.is_empty() && run.launches == 0 {
        bail!(
            "run {} of {} has launched nothing: {}",
            run.id,
            run.job,
            run.reason.as_deref().unwrap_or(run.state.name())
        );
    }
    if let Some(attempt) = attempt.filter(|_| all.is_empty()) {
        bail!(
            "attempt {attempt} is not among those that 'regency job status {} {}' lists",
            run.job,
            run.id
        );
    }
    let launched = if index.is_some() {
        1
    } else {
        (total - run.indexes.waiting) as usize
    };
    let (n_known, mut stderr) = (all.len(), std::io::stderr());
    let mut n_read = n_known;
    for (at, (task, sandbox)) in all {
        if total > 1 && index.is_none() {
            writeln!(stderr, "--- {} index {at}", run.job)?;
        }
        match copy_output(&api.0, sandbox, tail, watch::channel(true).1).await {
            Ok(()) => {}
            Err(CopyError::Closed(_)) => return Ok(()),
            Err(error) => {
                if let Some(kept) = run
                    .attempts
                    .iter()
                    .find(|it| it.task_id == task)
                    .and_then(|it| it.stderr.as_ref())
                {
                    writeln!(
                        stderr,
                        "end of its stderr, as the masters keep it:\n{}",
                        printable_lines(kept)
                    )?;
                }
                if n_known == 1 {
                    return Err(error.into());
                }
                writeln!(
                    stderr,
                    "{}",
                    printable_lines(&format!("{:#}", anyhow::Error::from(error)))
                )?;
                n_read -= 1;
            }
        }
    }
    ensure!(
        n_read >= launched.max(n_known),
        "the output of {} index(es) is not available: its agent is away, or the masters no longer keep its task",
        launched.max(n_known) - n_read
    );
    Ok(())
}

/// The task and sandbox of the last known attempt of each index, or of the last with this number.
async fn sandboxes(
    api: &JobClient,
    run: &Run,
    attempt: Option<u32>,
) -> anyhow::Result<BTreeMap<u32, (String, Sandbox)>> {
    let wanted = run
        .attempts
        .iter()
        .filter(|it| attempt.is_none_or(|number| it.attempt == number));
    let listed = wanted.filter_map(|it| {
        Some((
            it.task_id.clone(),
            Sandbox::for_command_task(it.agent_id.as_ref()?, &it.framework_id, &it.task_id),
        ))
    });
    let mut tasks: Vec<_> = listed.collect();
    if run.indexes.total > 1 && attempt.is_none() {
        tasks.extend(sandboxes_with_prefix(&api.0, &format!("{}_{}_", run.job, run.id)).await?);
    }
    let mut placed: Vec<_> = tasks
        .into_iter()
        .filter_map(|it| Some((RunKey::from_task_id(&it.0)?, it)))
        .collect();
    placed.sort_by_key(|((_, _, launch), _)| *launch);
    Ok(placed
        .into_iter()
        .map(|((_, index, _), task)| (index, task))
        .collect())
}
