//! The wait for the runs of a workflow: their progress on stderr, their output, and the exit status.
//!
//! A *workflow* has one *run* for each of its jobs, and each *attempt* of a run is one task. The run of an *array* has
//! several *indexes*, each with its own attempts. The output of an array is printed at its end, and that of other runs as
//! it is written.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use regency_api::jobs::{Attempt, Run, RunState, Workflow};
use regency_runtime::stop_signal;
use regency_telemetry::printable_lines;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::api::JobClient;
use super::logs::{self, LogSelection};
use super::report;
use crate::commands::clusters::with_cluster_flag;
use crate::commands::execute::print;
use crate::commands::tasks::logs::copy_output;
use crate::commands::tasks::sandbox::{CopyError, Sandbox};

/// The first and the longest pause between two requests.
const PAUSE_FIRST: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The least time between two lines about a run whose state stays the same.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The largest array whose output is printed, when it has ended.
const ARRAY_OUTPUT_MAX: u32 = 20;
/// The exit status of a program that was interrupted.
const INTERRUPTED: u8 = 130;

/// The content of standard output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FollowOutput {
    AllAttempts,
    /// Without the attempts that ended before a retry.
    NewAttempts,
    /// Only the workflow, at its end.
    Json,
}

/// Follows a workflow until all of its runs have ended.
pub(super) async fn until_end(
    api: &JobClient,
    job: &str,
    workflow: Workflow,
    output: FollowOutput,
) -> anyhow::Result<ExitCode> {
    let id = workflow.id.clone();
    let jobs: Vec<&str> = workflow.runs.iter().map(|it| it.job.as_str()).collect();
    print_to_stderr(&format!("run {id} of {}", jobs.join(", ")))?;
    let mut follower = Follower::new(api, &workflow, output);

    let interrupt_notice = with_cluster_flag(format!(
        "the run goes on; see 'regency job status {job} {id}', or end it with 'regency job stop {job} {id}'"
    ));
    let ended = tokio::select! {
        ended = follower.follow(job, workflow) => ended.with_context(|| format!("cannot follow run {id} of {job}; this does not stop it"))?,
        signal = stop_signal() => {
            signal?;
            print_to_stderr(&interrupt_notice)?;
            return Ok(INTERRUPTED.into());
        }
    };
    if output == FollowOutput::Json {
        print(serde_json::to_string(&ended)?)?;
    }
    let Some(failed) = first_failure(&ended) else {
        return Ok(ExitCode::SUCCESS);
    };
    print_to_stderr(&with_cluster_flag(format!(
        "'regency job retry {} {id}' repeats what did not succeed",
        failed.job
    )))?;
    Ok(failed.exit_status.unwrap_or(1).into())
}

/// The run that failed first. A skipped run does not count: either a run before it has failed, or it handles a failure
/// that did not happen.
fn first_failure(workflow: &Workflow) -> Option<&Run> {
    let failed = workflow
        .runs
        .iter()
        .filter(|it| !matches!(it.state, RunState::Succeeded | RunState::Skipped));
    failed.min_by_key(|it| it.finished_ms)
}

fn print_to_stderr(text: &str) -> std::io::Result<()> {
    writeln!(std::io::stderr(), "{}", printable_lines(text))
}

/// The copying of one attempt's output from its sandbox to the output of this process.
enum OutputCopy {
    Running {
        ended: watch::Sender<bool>,
        task: JoinHandle<Result<(), CopyError>>,
    },
    Complete,
}

/// The last line about a run.
struct DisplayedLine {
    state: RunState,
    text: String,
    time: Instant,
}

struct Follower<'a> {
    api: &'a JobClient,
    shows_output: bool,
    last_lines: BTreeMap<String, DisplayedLine>,
    /// By task id.
    copies: BTreeMap<String, OutputCopy>,
}

impl<'a> Follower<'a> {
    fn new(api: &'a JobClient, workflow: &Workflow, output: FollowOutput) -> Self {
        let is_over = workflow.runs.iter().all(|it| it.state.has_ended());
        let attempts = workflow.runs.iter().flat_map(|it| &it.attempts);
        let skips_ended = !is_over && output == FollowOutput::NewAttempts;
        // The copies of these attempts count as complete, so their output is not printed.
        let earlier = attempts.filter(|attempt| skips_ended && attempt.state.has_ended());
        Self {
            api,
            shows_output: output != FollowOutput::Json,
            last_lines: BTreeMap::new(),
            copies: earlier
                .map(|it| (it.task_id.clone(), OutputCopy::Complete))
                .collect(),
        }
    }

    async fn follow(&mut self, job: &str, mut workflow: Workflow) -> anyhow::Result<Workflow> {
        let mut pause = PAUSE_FIRST;
        loop {
            for run in &workflow.runs {
                let last_line = self.last_lines.get(&run.job);
                let is_end_printed =
                    last_line.is_some_and(|line| line.state.has_ended() && line.state == run.state);
                if !is_end_printed {
                    self.show_output(run).await?;
                    self.show_progress(run)?;
                }
            }
            if workflow.runs.iter().all(|it| it.state.has_ended()) {
                self.check_no_job_removed(&workflow)?;
                return Ok(workflow);
            }
            sleep(pause).await;
            pause = (pause * 5 / 4).min(PAUSE_MAX);
            workflow = self.api.workflow(job, &workflow.id).await?;
        }
    }

    /// Fails if a run that was last seen unfinished is no longer in the workflow.
    fn check_no_job_removed(&self, workflow: &Workflow) -> anyhow::Result<()> {
        for (job, line) in &self.last_lines {
            if !line.state.has_ended() && workflow.runs.iter().all(|run| run.job != *job) {
                anyhow::bail!("the job {job} was removed before its run had ended");
            }
        }
        Ok(())
    }

    fn record_line(&mut self, run: &Run, text: String) {
        let line = DisplayedLine {
            state: run.state,
            text,
            time: Instant::now(),
        };
        self.last_lines.insert(run.job.clone(), line);
    }

    fn show_progress(&mut self, run: &Run) -> std::io::Result<()> {
        let text = format!("{}: {}", run.job, report::progress(run));
        // Every run waits briefly for an offer. An empty line is recorded for that, so that the wait is printed only
        // if it lasts for `PROGRESS_INTERVAL`.
        let waits_for_offer = run.state == RunState::Waiting && run.dependencies.is_empty();
        if waits_for_offer && !self.last_lines.contains_key(&run.job) {
            self.record_line(run, String::new());
            return Ok(());
        }
        let is_due = match self.last_lines.get(&run.job) {
            None => true,
            Some(last) if last.state != run.state => true,
            Some(last) => {
                without_countdown(&last.text, run) != without_countdown(&text, run)
                    && last.time.elapsed() >= PROGRESS_INTERVAL
            }
        };
        if is_due {
            print_to_stderr(&text)?;
            self.record_line(run, text);
        }
        Ok(())
    }

    async fn show_output(&mut self, run: &Run) -> anyhow::Result<()> {
        if !self.shows_output {
            return Ok(());
        }
        if run.indexes.total == 1 {
            for attempt in &run.attempts {
                self.start_copy(run, attempt)?;
                if attempt.state.has_ended() {
                    self.finish_copy(run, attempt).await?;
                }
            }
        } else if run.state.has_ended() && run.launches > 0 {
            show_array_output(self.api, run).await?;
        }
        Ok(())
    }

    /// Begins to copy the output of an attempt as soon as it has a sandbox. Later calls do nothing.
    fn start_copy(&mut self, run: &Run, attempt: &Attempt) -> anyhow::Result<()> {
        let has_sandbox = attempt.started_ms.is_some() || attempt.exit_status.is_some();
        if let Some(agent) = &attempt.agent_id
            && has_sandbox
            && !self.copies.contains_key(&attempt.task_id)
        {
            let sandbox = Sandbox::for_command_task(agent, &attempt.framework_id, &attempt.task_id);
            let (ended, has_ended) = watch::channel(false);
            let operator = self.api.client_for_tasks(run)?;
            let task =
                tokio::spawn(async move { copy_output(&operator, sandbox, None, has_ended).await });
            self.copies
                .insert(attempt.task_id.clone(), OutputCopy::Running { ended, task });
        }
        Ok(())
    }

    /// Waits until the rest of an ended attempt's output is printed. The rest of a lost attempt's output is given up.
    async fn finish_copy(&mut self, run: &Run, attempt: &Attempt) -> anyhow::Result<()> {
        let Some(entry) = self.copies.get_mut(&attempt.task_id) else {
            return Ok(());
        };
        let copy = std::mem::replace(entry, OutputCopy::Complete);
        if let OutputCopy::Running { ended, task } = copy {
            ended.send_replace(true);
            if attempt.state == RunState::Lost {
                task.abort();
            } else if let Err(error @ CopyError::Unreadable { .. }) = task.await? {
                logs::print_stored_stderr(run, &attempt.task_id)?;
                print_to_stderr(&format!("{}: {error}", run.job))?;
            }
        }
        Ok(())
    }
}

/// Prints the output of an ended array: all of a small one, and one failed index of a large one. Output that cannot be
/// read only causes a warning.
async fn show_array_output(api: &JobClient, run: &Run) -> std::io::Result<()> {
    let is_small = run.indexes.total - run.indexes.skipped <= ARRAY_OUTPUT_MAX;
    let selection = if is_small {
        LogSelection::default()
    } else if let Some(attempt) = attempt_of_failed_index(run) {
        LogSelection {
            index: Some(attempt.index),
            ..LogSelection::default()
        }
    } else {
        return print_to_stderr(&with_cluster_flag(format!(
            "{0}: 'regency job logs {0} {1}' prints the output",
            run.job, run.id
        )));
    };
    let result = logs::show(api, run, selection).await;
    result.or_else(|error| print_to_stderr(&format!("{}: {error:#}", run.job)))
}

/// The first attempt whose index has failed for good.
fn attempt_of_failed_index(run: &Run) -> Option<&Attempt> {
    run.attempts
        .iter()
        .find(|attempt| contains_index(&run.failed_indexes, attempt.index))
}

/// Whether a list of indexes and ranges, such as `1,4-6`, contains an index.
fn contains_index(list: &str, index: u32) -> bool {
    list.split(',').any(|range| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        match (first.parse::<u32>(), last.parse::<u32>()) {
            (Ok(first), Ok(last)) => (first..=last).contains(&index),
            _ => false,
        }
    })
}

/// The line without its digits if the run is waiting, so that the countdown to a retry does not count as progress.
/// Other lines stay as they are.
fn without_countdown(text: &str, run: &Run) -> String {
    text.chars()
        .filter(|it| run.state != RunState::Waiting || !it.is_ascii_digit())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::contains_index;

    #[test]
    fn a_range_contains_the_indexes_between_its_ends() {
        let contained: Vec<u32> = (0..20)
            .filter(|index| contains_index("1,4-6,12", *index))
            .collect();
        assert_eq!(contained, [1, 4, 5, 6, 12]);
        assert!(!contains_index("", 0));
    }
}
