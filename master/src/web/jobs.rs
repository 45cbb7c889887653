//! Web pages of jobs: all jobs, and one job with its schedules and runs.

use std::cmp::Reverse;
use std::time::Duration;

use maud::{Markup, html};
use regency_api::jobs::{JobStatus, JobSummary, RunState, ScheduleStatus};
use regency_api::routes;
use regency_jobs::JobId;
use regency_types::WallTime;
use serde_json::Value;

use super::application;
use super::column::Column;
use super::fragments::{
    badge, clip_name, clip_text, command_block, definition_list, duration_text, heading, job_link,
    json_items, json_text, mebibytes_text, time_element,
};
use super::page::Page;
use super::page_context::PageContext;
use super::runs;
use super::table::{paginated_table, preview_table, table_unless_empty};
use super::table_query::TableQuery;
use super::workflow::{self, WorkflowNode};
use super::workload_action::WorkloadVerb;

/// The newest runs that the page of a job lists.
const RUNS_MAX: usize = 1_000;

/// The jobs that the visitor may see.
pub(super) fn visible_jobs(context: &PageContext) -> Vec<JobSummary> {
    context
        .read_jobs(|view| Some(view.jobs().jobs))
        .unwrap_or_default()
}

pub(super) fn latest_state(job: &JobSummary) -> &'static str {
    job.latest_state.map_or("no run", RunState::name)
}

fn columns() -> [Column<JobSummary>; 10] {
    [
        Column::text("ID", |job: &JobSummary| job.id.clone()).rendered_by(|job| job_link(&job.id)),
        Column::text("Latest run", |job: &JobSummary| {
            latest_state(job).to_owned()
        })
        .rendered_by(|job| badge(latest_state(job))),
        Column::text("Application", |job: &JobSummary| {
            job.application.clone().unwrap_or_default()
        })
        .rendered_by(|job| application::link(&Page::Jobs, job.application.as_deref()))
        .hidden_if_empty(),
        Column::time("Created", |job| job.latest_created_ms.map(WallTime)),
        Column::number("Unfinished", |job| job.unfinished_runs as f64),
        Column::number("Succeeded", |job| job.succeeded_runs as f64),
        Column::number("Failed or stopped", |job| job.failed_runs as f64),
        Column::time("Next due", |job| {
            let due_times = job.schedules.iter().flat_map(|schedule| &schedule.next);
            due_times.map(|due| WallTime(due.ms)).min()
        }),
        Column::time("Paused", |job| job.paused_ms.map(WallTime)),
        Column::text("Depends on", |job: &JobSummary| job.dependencies.join(", "))
            .hidden_if_empty(),
    ]
}

pub(super) fn list_page(context: &PageContext, table_query: &TableQuery) -> Markup {
    let mut jobs = visible_jobs(context);
    let is_empty = jobs.is_empty();
    jobs.retain(|job| table_query.admits(job.application.as_deref()));
    html! {
        h1 { "Jobs" }
        (application::filter_note(&Page::Jobs, table_query))
        (paginated_table("jobs", &columns(), jobs, table_query))
        @if is_empty { p.dim { code { "regency apply FILE" } " defines one." } }
    }
}

/// A short table of jobs: failed ones, then those with unfinished runs, then the rest by their latest run.
pub(super) fn summary_table(mut jobs: Vec<JobSummary>) -> Markup {
    jobs.sort_by_key(|job| {
        let has_failed = job.latest_state.is_some_and(runs::is_failure);
        Reverse((has_failed, job.unfinished_runs > 0, job.latest_created_ms))
    });
    preview_table("jobs", &columns(), &jobs, &Page::Jobs.path())
}

pub(super) fn job_page(
    context: &PageContext,
    id: &str,
    table_query: &TableQuery,
) -> Option<Markup> {
    let job_id = JobId::new(id).ok()?;
    let (status, history) = context.read_jobs(|view| {
        let status = view.job(&job_id).ok()?;
        let history = view.runs(&job_id, 0, RUNS_MAX).ok()?;
        Some((status, history))
    })?;
    let nodes = status.workflow.iter().map(|job| WorkflowNode {
        id: &job.id,
        dependencies: &job.dependencies,
        state: latest_state(job),
        detail: String::new(),
        link: Page::Job(job.id.clone()).path(),
    });
    // A job in a workflow may be started by the schedules of another job. Those are shown then.
    let scheduled_job = status.scheduled_by.as_ref().unwrap_or(&status.summary);
    let buttons = html! {
        (WorkloadVerb::Run.button(context, id))
        a.button href={ (routes::JOBS) "/" (id) } { "JSON" }
    };
    let n_older = history.total.saturating_sub(RUNS_MAX);
    Some(html! {
        (heading("Job", id, &badge(latest_state(&status.summary)), &buttons))
        @if let Some(text) = status.definition["description"].as_str() { p { (clip_text(text)) } }
        (summary_card(&status, scheduled_job))
        (workflow::diagram(&Vec::from_iter(nodes), id))
        (schedule_table(&scheduled_job.schedules))
        h2 { "Runs" }
        (runs::table(history.runs, table_query))
        @if n_older > 0 { p.dim { code { "regency job history " (id) } " lists " (n_older) " older runs." } }
    })
}

fn summary_card(status: &JobStatus, scheduled_job: &JobSummary) -> Markup {
    let spec = &status.definition["run"];
    let field = |name: &str| html! { (json_text(&spec[name])) };
    let mem = mebibytes_text(spec["mem"].as_f64().unwrap_or_default());
    let timeout = spec["timeoutSeconds"]
        .as_f64()
        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let args = Vec::from_iter(
        json_items(&spec["args"])
            .iter()
            .filter_map(Value::as_str)
            .map(str::to_owned),
    );
    html! {
        div.card {
            (definition_list(vec![
                ("Each attempt", html! { (field("cpus")) " cpus, " (mem) " mem" }),
                ("Count", field("count")),
                ("Priority", field("priority")),
                ("Timeout", html! { @if let Some(timeout) = timeout { (duration_text(timeout)) } }),
                ("Role", field("role")),
                ("Clusters", field("clusters")),
                ("Pools", field("pools")),
                ("Preemptible", field("preemptible")),
                ("Gang", field("gang")),
                ("Bid", field("bid")),
                ("User", field("user")),
                ("Scheduled by", status.scheduled_by.as_ref().map(|job| job_link(&job.id)).unwrap_or_default()),
                ("Paused", scheduled_job.paused_ms.map(WallTime).map(time_element).unwrap_or_default()),
                ("Command", command_block(spec["cmd"].as_str(), &args)),
            ]))
        }
    }
}

fn schedule_table(schedules: &[ScheduleStatus]) -> Markup {
    let columns: [Column<ScheduleStatus>; 6] = [
        Column::text("ID", |row| row.id.clone()),
        Column::markup("Cron", |row| html! { code { (clip_name(&row.cron)) } }),
        Column::text("Zone", |row| row.timezone.clone()),
        Column::text("Next due", |row| match row.next.first() {
            Some(due) => due.local.clone(),
            None if row.enabled => "none".to_owned(),
            None => "disabled".to_owned(),
        }),
        Column::number("Missed", |row| row.missed as f64),
        Column::text("Last missed", |row: &ScheduleStatus| {
            match (&row.last_missed, &row.last_missed_reason) {
                (Some(due), Some(reason)) => format!("{}: {reason}", due.local),
                _ => String::new(),
            }
        })
        .hidden_if_empty(),
    ];
    table_unless_empty("schedules", &columns, schedules)
}
