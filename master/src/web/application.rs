//! The links and the note by which the lists of apps and jobs are limited to one application.

use maud::{Markup, html};

use super::page::Page;
use super::table_query::TableQuery;
use crate::query::url::percent_encoded;

fn filtered_path(page: &Page, application: &str) -> String {
    format!(
        "{}?application={}",
        page.path(),
        percent_encoded(application)
    )
}

/// The cell of an app or job, which leads to the others of its application.
pub(super) fn link(page: &Page, application: Option<&str>) -> Markup {
    html! { @if let Some(name) = application { a href=(filtered_path(page, name)) { (name) } } }
}

/// Says that a list is limited, and leads to the application's other list and to the whole of `page`.
pub(super) fn filter_note(page: &Page, table_query: &TableQuery) -> Markup {
    let name = &table_query.application;
    html! {
        @if !name.is_empty() {
            p.note {
                "Only the application " strong { (name) } ": its "
                a href=(filtered_path(&Page::Services, name)) { "apps" } " and "
                a href=(filtered_path(&Page::Jobs, name)) { "jobs" } ". "
                a href=(page.path()) { "Show all" }
            }
        }
    }
}
