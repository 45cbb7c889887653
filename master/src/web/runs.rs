//! The web page of one run with its attempts, and the table of a job's runs.
//!
//! A *run* is one execution of a job. It has one *index* for each task that must succeed, and is an *array* if it has
//! several. An *attempt* is one launch of an index. A *peer* is another cluster in which the run was placed.

use std::time::Duration;

use maud::{Markup, html};
use regency_api::jobs::{Attempt, Run, RunState};
use regency_api::routes;
use regency_jobs::JobId;
use regency_types::WallTime;

use super::bars::{Colour, Segment, bar};
use super::column::Column;
use super::fragments::{
    badge, clip_name, clip_text, count_text, definition_list, duration_text, heading, job_link,
    page_link, time_element,
};
use super::page::Page;
use super::page_context::PageContext;
use super::table::{paginated_table, short_table};
use super::table_query::TableQuery;
use super::workflow::{self, WorkflowNode};
use super::workload_action::WorkloadVerb;

pub(super) fn page(context: &PageContext, job: &str, id: &str) -> Option<Markup> {
    let job_id = JobId::new(job).ok()?;
    let workflow = context.read_jobs(|view| view.workflow(&job_id, &id.into()).ok())?;
    let run = workflow.runs.iter().find(|run| run.job == job)?;
    let nodes = workflow.runs.iter().map(|step| WorkflowNode {
        id: &step.job,
        dependencies: &step.dependencies,
        state: step.state.name(),
        detail: node_detail(step),
        link: path(step),
    });
    let allows_retry = is_failure(run.state) || run.state == RunState::Stopped;
    let buttons = html! {
        @if allows_retry { (WorkloadVerb::Retry.button(context, &format!("{job}/{}", run.id))) }
        a.button href={ (routes::JOBS) "/" (job) "/runs/" (run.id) "?progress=true" } { "JSON" }
    };
    Some(html! {
        (heading("Run", &run.id, &badge(run.state.name()), &buttons))
        @if let Some(reason) = &run.reason { p #reason .note.bad[is_failure(run.state)] { (clip_text(reason)) } }
        (summary_card(run))
        (workflow::diagram(&Vec::from_iter(nodes), job))
        (attempt_table(run))
        @for attempt in &run.attempts {
            @if let Some(text) = &attempt.stderr {
                h2 { "End of stderr of index " (attempt.index) ", attempt " (attempt.attempt) }
                div.file { pre { (text) } }
            }
        }
    })
}

pub(super) fn is_failure(state: RunState) -> bool {
    matches!(
        state,
        RunState::Failed | RunState::TimedOut | RunState::Lost
    )
}

fn path(run: &Run) -> String {
    Page::JobRun {
        job: run.job.clone(),
        run: run.id.clone(),
    }
    .path()
}

fn elapsed_text(started_ms: Option<u64>, finished_ms: Option<u64>) -> String {
    match (started_ms, finished_ms) {
        (Some(start), Some(end)) => duration_text(Duration::from_millis(end.saturating_sub(start))),
        _ => String::new(),
    }
}

/// The word for the indexes that ended without success. The API counts those that a stop has killed as failed.
fn unsuccessful_label(run: &Run) -> &'static str {
    if !matches!(run.state, RunState::Stopping | RunState::Stopped) {
        "failed"
    } else if run.attempts.iter().any(|attempt| is_failure(attempt.state)) {
        "failed or stopped"
    } else {
        "stopped"
    }
}

/// `index 0` or `indexes 3,7-9`; nothing for a run that is no array.
fn unsuccessful_indexes(run: &Run) -> Markup {
    let noun = if run.indexes.failed == 1 {
        "index"
    } else {
        "indexes"
    };
    html! { @if run.indexes.total > 1 && !run.failed_indexes.is_empty() { (noun) " " (clip_name(&run.failed_indexes)) } }
}

fn progress_bar(run: &Run) -> Markup {
    let counts = run.indexes;
    let n_selected = counts.total - counts.skipped;
    let succeeded_end = f64::from(counts.succeeded);
    let failed_end = succeeded_end + f64::from(counts.failed);
    let running_end = failed_end + f64::from(counts.running);
    let segments = [
        Segment::new(Colour::Good, 0.0..succeeded_end),
        Segment::new(Colour::Bad, succeeded_end..failed_end),
        Segment::new(Colour::Secondary, failed_end..running_end),
    ];
    html! {
        div.share {
            (counts.succeeded)
            span.dim { " of " (n_selected) @if counts.failed > 0 { ", " (counts.failed) " " (unsuccessful_label(run)) } }
            (bar(n_selected.into(), segments))
        }
    }
}

pub(super) fn table(runs: Vec<Run>, table_query: &TableQuery) -> Markup {
    let columns = [
        Column::text("ID", |run: &Run| run.id.clone())
            .rendered_by(|run| html! { a href=(path(run)) { code { (run.id) } } }),
        Column::text("State", |run: &Run| run.state.name().to_owned())
            .rendered_by(|run| badge(run.state.name())),
        Column::text("Cluster", |run: &Run| {
            run.cluster.clone().unwrap_or_default()
        })
        .rendered_by(cluster_link)
        .hidden_if_empty(),
        Column::number("Succeeded", |run: &Run| run.indexes.succeeded.into())
            .rendered_by(progress_bar),
        Column::time("Created", |run: &Run| Some(WallTime(run.created_ms))),
        Column::text("Took", |run: &Run| {
            elapsed_text(run.started_ms, run.finished_ms)
        })
        .hidden_if_empty(),
        Column::text("Reason", |run: &Run| run.reason.clone().unwrap_or_default())
            .hidden_if_empty(),
    ];
    paginated_table("runs", &columns, runs, table_query)
}

fn summary_card(run: &Run) -> Markup {
    let preemptions = html! {
        @for preemption in &run.preemptions {
            p {
                (time_element(WallTime(preemption.time_ms))) ", "
                (count_text(preemption.tasks as usize, "task")) " " (clip_text(&preemption.cause))
            }
        }
    };
    html! {
        div.card {
            (definition_list(vec![
                ("Job", job_link(&run.job)),
                ("Cluster", cluster_link(run)),
                ("Succeeded", progress_bar(run)),
                (unsuccessful_label(run), unsuccessful_indexes(run)),
                ("Schedule", html! { @if let Some(id) = &run.schedule { (id) } @if run.backfill { ", in a backfill" } }),
                ("Outputs", html! { @for (name, value) in &run.outputs { p { code { (clip_name(name)) "=" (clip_name(value)) } } } }),
                ("Submitted by", html! { @if let Some(principal) = &run.submitter { (clip_name(principal)) } }),
                ("Priority", html! { (run.priority) }),
                ("Pool", html! { @if let Some(pool) = &run.pool { (page_link(&Page::Pool(pool.clone()), pool)) } }),
                ("Price", html! { @if let Some(price) = run.price { (price) " for a cpu and an hour; paid " (run.paid) } }),
                ("Preempted", preemptions),
                ("Created", time_element(WallTime(run.created_ms))),
                ("Started", run.started_ms.map(WallTime).map(time_element).unwrap_or_default()),
                ("Took", html! { (elapsed_text(run.started_ms, run.finished_ms)) }),
            ]))
        }
    }
}

fn node_detail(run: &Run) -> String {
    let counts = run.indexes;
    let mut parts = Vec::new();
    if counts.total > 1 {
        parts.push(format!(
            "{} of {}",
            counts.succeeded,
            counts.total - counts.skipped
        ));
    }
    if let Some(name) = &run.cluster {
        parts.push(format!("in {name}"));
    }
    parts.join(" ")
}

fn cluster_link(run: &Run) -> Markup {
    html! { @if let Some(name) = &run.cluster { a href={ (Page::Clusters.path()) "#cluster-" (name) } { (clip_name(name)) } } }
}

fn task_link(attempt: &Attempt) -> Markup {
    let page = Page::Task {
        framework: attempt.framework_id.clone(),
        task: attempt.task_id.clone(),
    };
    page_link(&page, &attempt.task_id)
}

fn attempt_table(run: &Run) -> Markup {
    let columns = [
        match run.cluster {
            Some(_) => Column::text("Task in the peer", |row: &Attempt| row.task_id.clone()),
            None => Column::markup("Task", task_link),
        },
        Column::number("Index", |row: &Attempt| row.index.into()),
        Column::number("Attempt", |row: &Attempt| row.attempt.into()),
        Column::markup("State", |row: &Attempt| badge(row.state.name())),
        Column::time("Started", |row: &Attempt| row.started_ms.map(WallTime)),
        Column::text("Took", |row: &Attempt| {
            elapsed_text(row.started_ms, row.finished_ms)
        })
        .hidden_if_empty(),
        Column::text("Message", |row: &Attempt| {
            row.message.clone().or(row.step_text()).unwrap_or_default()
        })
        .hidden_if_empty(),
    ];
    short_table("attempts", &columns, &run.attempts)
}
