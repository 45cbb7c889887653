//! The web page of one pool: the apps, jobs and tasks that run or wait in it.
//!
//! A *pool* is a top-level role with its share of the cluster. Work in the role `batch/nightly` is in the pool `batch`.

use std::collections::BTreeSet;

use maud::{Markup, html};
use regency_api::jobs::JobSummary;
use regency_resources::role;
use regency_services::Rights as _;

use super::fragments::{definition_list, heading};
use super::jobs;
use super::page::Page;
use super::page_context::PageContext;
use super::pools::{self, PoolRow};
use super::services::{self, AppRow};
use super::table_query::TableQuery;
use super::tasks::{self, TaskRow};

/// `None` if the visitor may not see the pool, or it has neither settings nor work.
pub(super) fn page(context: &PageContext, name: &str, table_query: &TableQuery) -> Option<Markup> {
    if !context.rights.may_view_pool(name) {
        return None;
    }
    let row = PoolRow::all(context)
        .into_iter()
        .find(|row| row.pool.name == name);
    let apps: Vec<_> = AppRow::all(context)
        .filter(|app| role::top(&app.definition.app.role) == name)
        .collect();
    let jobs = unfinished_jobs(context, name);
    let tasks: Vec<_> = TaskRow::all(context.state())
        .filter(|row| role::top(&row.task.role) == name)
        .collect();
    if row.is_none() && apps.is_empty() && jobs.is_empty() && tasks.is_empty() {
        return None;
    }
    Some(html! {
        (heading("Pool", name, &html! {}, &html! {}))
        @if let Some(row) = &row {
            (pools::unmet_guarantee_note(&row.pool))
            div.card {
                (definition_list(vec![
                    ("Use", row.usage()),
                    ("Priority", html! { (row.pool.priority) }),
                    ("Weight", html! { (row.pool.weight) }),
                    ("Waiting runs", row.waiting_runs()),
                    ("Waiting apps", row.waiting_apps()),
                    ("Waiting for", html! { (pools::amounts_text(&row.pool.waiting)) }),
                ]))
            }
        }
        (services::summary_table(apps, &Page::Services.search_url(name)))
        (jobs::summary_table(jobs))
        h2 { "Tasks" }
        (tasks::table(tasks, table_query))
    })
}

/// The jobs that have an unfinished run, and may use this pool.
fn unfinished_jobs(context: &PageContext, pool: &str) -> Vec<JobSummary> {
    let Some(catalog) = context.jobs.as_ref().map(|jobs| jobs.catalog()) else {
        return Vec::new();
    };
    let ids: BTreeSet<&str> = catalog
        .visible_jobs(&context.rights)
        .filter(|definition| {
            definition
                .run_as()
                .roles
                .iter()
                .any(|name| role::top(name) == pool)
        })
        .map(|definition| definition.job.id.as_str())
        .collect();
    let mut jobs = jobs::visible_jobs(context);
    jobs.retain(|job| job.unfinished_runs > 0 && ids.contains(job.id.as_str()));
    jobs
}
