//! The text that the `regency job` commands print. Functions such as `list`, `status` and `run` only format a
//! response of the masters; they send no request.
//!
//! A *run* is one execution of a job. The run of an *array* has several *indexes*, and each index has *attempts*, one
//! task each. A *backfill* is a run for a due time in the past.
//!
//! Some texts suggest a command to the user. `with_cluster_flag` adds the current `--cluster`, if any, to such
//! commands.

use std::time::{Duration, UNIX_EPOCH};

use regency_api::jobs::{
    Applied, AppliedJob, Attempt, JobList, JobStatus, JobSummary, Run, RunList, RunState, Workflow,
};

use crate::commands::clusters::with_cluster_flag;
use crate::commands::table::{table, table_with_ids};

/// The masters begin the reason of a run with this if the cluster has room for it, so that it will launch soon.
const SHORT_WAIT_PREFIX: &str = "waits for an offer";

pub(in crate::commands) fn format_time(ms: u64) -> String {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(ms)).to_string()
}

fn format_elapsed(started_ms: Option<u64>, finished_ms: Option<u64>) -> Option<String> {
    Some(match finished_ms?.saturating_sub(started_ms?) {
        ms @ ..10_000 => format!("{:.1}s", ms as f64 / 1000.0),
        ms => humantime::format_duration(Duration::from_secs(ms / 1000)).to_string(),
    })
}

fn or_dash(text: Option<String>) -> String {
    text.filter(|it| !it.is_empty())
        .unwrap_or_else(|| "-".to_owned())
}

/// Remarks on a run, such as `in cluster east` and `3 of 10 succeeded`.
fn details(run: &Run) -> Vec<String> {
    let counts = run.indexes;
    let mut parts = Vec::from_iter(run.cluster.as_ref().map(|it| format!("in cluster {it}")));
    if let Some(due) = run.due_ms
        && run.backfill
    {
        parts.push(format!("backfill of {}", format_time(due)));
    }
    if counts.total > 1 && run.launches > 0 {
        parts.push(array_counts(run));
    }
    // The submitter of a run may choose only some indexes of the array. The others count as skipped.
    if counts.skipped > 0 {
        parts.push(format!("{} not chosen", counts.skipped));
    }
    parts.extend(reason_and_last_preemption(run));
    if let (Some(pool), Some(price)) = (&run.pool, run.price) {
        parts.push(format!("price {price} in pool '{pool}', paid {}", run.paid));
    }
    parts.extend(progress_lines(run));
    parts
}

fn reason_and_last_preemption(run: &Run) -> Vec<String> {
    let printed_reason = run
        .reason
        .as_deref()
        .filter(|reason| !is_routine_wait(run, reason));
    let mut parts = Vec::from_iter(printed_reason.map(with_cluster_flag));
    // The last preemption is left out if the reason already names its cause.
    if let Some(last) = run.preemptions.last()
        && printed_reason.is_none_or(|text| !text.contains(&last.cause))
    {
        parts.push(format!(
            "preempted {} time(s), last {}",
            last.number, last.cause
        ));
    }
    parts
}

/// The last line that up to three attempts wrote to their `progress` files.
fn progress_lines(run: &Run) -> Vec<String> {
    attempt_lines(run, |it| it.progress.clone())
}

fn step_lines(run: &Run) -> Vec<String> {
    attempt_lines(run, Attempt::step_text)
}

/// The lines of the first three attempts that have one.
fn attempt_lines(run: &Run, line: impl Fn(&Attempt) -> Option<String>) -> Vec<String> {
    let lines = run
        .attempts
        .iter()
        .filter_map(|it| Some((it.index, line(it)?)));
    let lines = lines.take(3).map(|(index, line)| {
        if run.indexes.total > 1 {
            format!("[{index}] {line}")
        } else {
            line
        }
    });
    lines.collect()
}

/// For example, `3 of 10 succeeded, 2 running`.
fn array_counts(run: &Run) -> String {
    let counts = run.indexes;
    let n_chosen = counts.total - counts.skipped;
    let mut text = format!("{} of {n_chosen} succeeded", counts.succeeded);
    for (n, state) in [(counts.running, "running"), (counts.failed, "failed")] {
        if n > 0 && !run.state.has_ended() {
            text += &format!(", {n} {state}");
        }
    }
    text
}

/// Whether a running array only waits for its next indexes to be launched, which is not worth a remark.
fn is_routine_wait(run: &Run, reason: &str) -> bool {
    run.state == RunState::Running && reason.starts_with(SHORT_WAIT_PREFIX)
}

/// The state of a run in one line.
pub(super) fn progress(run: &Run) -> String {
    let mut state = run.state.name().to_owned();
    if let Some(duration) = format_elapsed(run.started_ms, run.finished_ms) {
        state += &format!(" after {duration}");
    }
    [vec![state], details(run)].concat().join("; ")
}

/// The result of `apply`: one line for each job, with its change and its next due time.
pub(crate) fn applied(applied: &Applied, is_dry_run: bool) -> String {
    let lines = applied.jobs.iter().map(|job| {
        let verb = if is_dry_run { "would be " } else { "" };
        format!("{}: {verb}{}{}", job.id, job.change, next_due_suffix(job))
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// The result of `pause` or `resume`.
pub(super) fn pause(job: &AppliedJob) -> String {
    let change = match (job.paused, job.change == "unchanged") {
        (true, true) => "was already paused",
        (true, false) => "paused, but unfinished runs go on",
        (false, true) => "was not paused",
        (false, false) => "resumed",
    };
    if job.next.is_none() && !job.paused {
        format!(
            "{}: {change}; its schedules are disabled or have no due time",
            job.id
        )
    } else {
        format!("{}: {change}{}", job.id, next_due_suffix(job))
    }
}

fn next_due_suffix(job: &AppliedJob) -> String {
    match &job.next {
        Some(due) => format!("; next due at {}", due.local),
        None if job.paused => with_cluster_flag(format!(
            "; nothing is due until 'regency job resume {}'",
            job.id
        )),
        None => String::new(),
    }
}

/// The column `next`: when or after which jobs a job runs next, or why it does not.
fn next_run_cell(job: &JobSummary) -> Option<String> {
    if job.paused_ms.is_some() {
        return Some("paused".to_owned());
    }
    let due_times = job.schedules.iter().flat_map(|schedule| &schedule.next);
    if let Some(earliest) = due_times.min_by_key(|due| due.ms) {
        Some(earliest.local.clone())
    } else if job.schedules.iter().any(|schedule| schedule.enabled) {
        Some("no due time".to_owned())
    } else if !job.schedules.is_empty() {
        Some("disabled".to_owned())
    } else if !job.dependencies.is_empty() {
        Some(format!("after {}", job.dependencies.join(", ")))
    } else {
        None
    }
}

/// The table of jobs.
pub(super) fn list(list: &JobList) -> String {
    if list.jobs.is_empty() {
        return with_cluster_flag("no jobs; 'regency job apply FILE' defines some");
    }
    let rows = list.jobs.iter().map(|job| {
        [
            job.id.clone(),
            or_dash(job.latest_state.map(|it| it.name().to_owned())),
            job.unfinished_runs.to_string(),
            job.succeeded_runs.to_string(),
            job.failed_runs.to_string(),
            or_dash(next_run_cell(job)),
        ]
    });
    table_with_ids(
        [
            "job",
            "latest run",
            "unfinished",
            "succeeded",
            "failed",
            "next",
        ],
        rows,
    )
}

fn runs_table(all: &[Run]) -> String {
    let rows = all.iter().map(|run| {
        [
            run.id.clone(),
            run.state.name().to_owned(),
            format_time(run.created_ms),
            or_dash(format_elapsed(run.started_ms, run.finished_ms)),
            or_dash(Some([details(run), step_lines(run)].concat().join("; "))),
        ]
    });
    table(["run", "state", "created", "took", "details"], rows)
}

pub(super) fn history(history: &RunList) -> String {
    match history.total.saturating_sub(history.runs.len()) {
        0 if history.runs.is_empty() => "no runs".to_owned(),
        0 => runs_table(&history.runs),
        n => format!(
            "{}\nand {n} older; raise --limit to see them",
            runs_table(&history.runs)
        ),
    }
}

pub(super) fn workflow(workflow: &Workflow) -> String {
    let lines = workflow
        .runs
        .iter()
        .map(|run| format!("{} {}: {}", run.job, run.id, progress(run)));
    lines.collect::<Vec<_>>().join("\n")
}

pub(super) fn status(status: &JobStatus) -> String {
    let job = &status.summary;
    let mut lines = vec![format!(
        "job {}: {} run(s) unfinished, {} succeeded, {} failed",
        job.id, job.unfinished_runs, job.succeeded_runs, job.failed_runs
    )];
    if !job.dependencies.is_empty() {
        lines.push(format!("depends on {}", job.dependencies.join(", ")));
    }
    let dependents: Vec<&str> = status
        .workflow
        .iter()
        .filter(|it| it.dependencies.contains(&job.id))
        .map(|it| it.id.as_str())
        .collect();
    if !dependents.is_empty() {
        lines.push(format!("followed by {}", dependents.join(", ")));
    }
    let scheduled = status.scheduled_by.as_ref().unwrap_or(job);
    lines.extend(schedule_lines(job, scheduled));
    if !status.runs.is_empty() {
        lines.push(format!("\n{}", runs_table(&status.runs)));
    }
    if let Some(last) = status.runs.last()
        && last.state != RunState::Succeeded
    {
        lines.extend(stored_stderr(last));
    }
    lines.join("\n")
}

/// The schedules that start `job`. They belong to `scheduled`, which may be another job of its workflow.
fn schedule_lines(job: &JobSummary, scheduled: &JobSummary) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(since) = scheduled.paused_ms {
        lines.push(with_cluster_flag(format!(
            "paused since {}; continue with 'regency job resume {}'",
            format_time(since),
            scheduled.id
        )));
    }
    for schedule in &scheduled.schedules {
        let owner = if scheduled.id == job.id {
            String::new()
        } else {
            format!(" of {}", scheduled.id)
        };
        let state = if schedule.enabled { "" } else { ", disabled" };
        lines.push(format!(
            "\nschedule {}{owner}: {} in {}{state}",
            schedule.id, schedule.cron, schedule.timezone
        ));
        lines.extend(
            schedule
                .next
                .iter()
                .map(|due| format!("  due {}", due.local)),
        );
        if let (Some(due), Some(reason)) = (&schedule.last_missed, &schedule.last_missed_reason) {
            lines.push(format!(
                "  {} missed; the last, {}: {reason}",
                schedule.missed, due.local
            ));
        }
    }
    lines
}

/// The reason why each unfinished run of a job waits.
pub(super) fn explanation(status: &JobStatus) -> String {
    let unfinished = status.runs.iter().filter(|it| !it.state.has_ended());
    let lines: Vec<String> = unfinished
        .map(|it| format!("run {} of {}: {}", it.id, it.job, progress(it)))
        .collect();
    match status.summary.unfinished_runs.saturating_sub(lines.len()) {
        0 if lines.is_empty() => format!("{} has no unfinished run", status.summary.id),
        0 => lines.join("\n"),
        n => format!("{}\nand {n} later run(s)", lines.join("\n")),
    }
}

/// The full description of one run, with its attempts.
pub(super) fn run(run: &Run) -> String {
    let mut lines = vec![format!("run {} of {}: {}", run.id, run.job, progress(run))];
    let origin = match (&run.schedule, &run.submitter) {
        (Some(schedule), _) if !run.backfill => format!(" by the schedule {schedule}"),
        (_, Some(principal)) => format!(" by {principal}"),
        (_, None) => String::new(),
    };
    lines.push(format!(
        "created {}{origin}, priority {}",
        format_time(run.created_ms),
        run.priority
    ));
    lines.extend(
        run.env
            .iter()
            .map(|(name, value)| format!("variable {name}={value:?}")),
    );
    lines.extend(
        run.outputs
            .iter()
            .map(|(name, value)| format!("output {name}={value:?}")),
    );
    lines.extend(run.pool.iter().map(|pool| format!("pool {pool}")));
    lines.extend(run.preemptions.iter().map(|preemption| {
        format!(
            "{}: {} task(s) preempted {}",
            format_time(preemption.time_ms),
            preemption.tasks,
            preemption.cause
        )
    }));
    if run.indexes.total > 1 && !run.failed_indexes.is_empty() {
        lines.push(format!("failed indexes: {}", run.failed_indexes));
    }
    if !run.attempts.is_empty() {
        lines.push(format!("\n{}", attempts_table(run)));
    }
    if run.launches > run.attempts.len() as u64 {
        lines.push(format!(
            "and {} other attempt(s)",
            run.launches - run.attempts.len() as u64
        ));
    }
    lines.extend(stored_stderr(run));
    lines.join("\n")
}

fn attempts_table(run: &Run) -> String {
    let rows = run.attempts.iter().map(|attempt| {
        [
            attempt.index.to_string(),
            attempt.attempt.to_string(),
            attempt.state.name().to_owned(),
            or_dash(attempt.hostname.clone().or(attempt.agent_id.clone())),
            or_dash(attempt.started_ms.map(format_time)),
            or_dash(format_elapsed(attempt.started_ms, attempt.finished_ms)),
            or_dash(
                attempt
                    .message
                    .clone()
                    .or(attempt.step_text())
                    .or(attempt.progress.clone()),
            ),
        ]
    });
    let header = [
        "index", "attempt", "state", "agent", "started", "took", "message",
    ];
    table(header, rows)
}

/// The recorded end of stderr of the first attempt that has one.
fn stored_stderr(run: &Run) -> Option<String> {
    let attempt = run.attempts.iter().find(|it| {
        it.stderr
            .as_ref()
            .is_some_and(|text| !text.trim().is_empty())
    })?;
    let text: String = attempt
        .stderr
        .as_ref()?
        .lines()
        .map(|line| format!("\n  {line}"))
        .collect();
    Some(format!("\nend of stderr of {}:{text}", attempt.task_id))
}
