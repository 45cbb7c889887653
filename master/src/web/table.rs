//! HTML tables that the master searches, sorts and paginates.

use std::time::Instant;

use maud::{Markup, html};

use super::column::Column;
use super::table_query::TableQuery;
use crate::metrics::web;

/// Rows on a page.
pub(super) const ROWS_MAX: usize = 100;
/// Rows of a table that links to the full list.
const FIRST_ROWS_MAX: usize = 10;

/// The rows that `table_query` selects, with controls for search, sorting and paging.
pub(super) fn paginated_table<T>(
    caption: &str,
    columns: &[Column<T>],
    mut rows: Vec<T>,
    table_query: &TableQuery,
) -> Markup {
    let n_rows = rows.len();
    let n_skipped = retain_matching_rows(&mut rows, columns, table_query);
    if let Some(column) = columns
        .iter()
        .find(|column| table_query.is_sorted_by(column.name))
    {
        column.sort(&mut rows);
        if table_query.descending {
            rows.reverse();
        }
    }
    let n_pages = rows.len().div_ceil(ROWS_MAX).max(1);
    let page = table_query.page.min(n_pages - 1);
    let page_rows = rows.chunks(ROWS_MAX).nth(page).unwrap_or_default();
    html! {
        @if n_rows > 0 || !table_query.search.is_empty() {
            form.search method="get" role="search" {
                @let label = format!("Search {caption}");
                input type="search" name="search" value=(table_query.search) aria-label=(label) placeholder=(label);
                @for (name, value) in table_query.parameters_kept_by_search() { input type="hidden" name=(name) value=(value); }
                button { "Search" }
                span.dim { (rows.len()) " of " (n_rows) }
                @if !table_query.is_default() { a href=(table_query.reset().query_string()) { "Reset" } }
            }
        }
        @if n_skipped > 0 {
            p.note.warn { (n_skipped) " " (caption) " were not searched within --ui-search-timeout." }
        }
        (table(caption, columns, page_rows, Some(table_query)))
        @if n_pages > 1 {
            nav.buttons aria-label={ "Pages of " (caption) } {
                @if page > 0 { a.button rel="prev" href=(table_query.at_page(page - 1).query_string()) { "Previous" } }
                span { "Page " (page + 1) " of " (n_pages) }
                @if page + 1 < n_pages { a.button rel="next" href=(table_query.at_page(page + 1).query_string()) { "Next" } }
            }
        }
    }
}

/// Keeps the rows that have each word in some column. Returns the number of rows skipped after the timeout.
fn retain_matching_rows<T>(
    rows: &mut Vec<T>,
    columns: &[Column<T>],
    table_query: &TableQuery,
) -> usize {
    let words = table_query.search.to_lowercase();
    if words.is_empty() {
        return 0;
    }
    let start_time = Instant::now();
    let mut n_skipped = 0;
    rows.retain(|row| {
        for word in words.split_whitespace() {
            let has_timed_out = table_query
                .timeout
                .is_some_and(|max| start_time.elapsed() >= max);
            if has_timed_out {
                n_skipped += 1;
                return false;
            }
            if !columns.iter().any(|column| column.contains(row, word)) {
                return false;
            }
        }
        true
    });
    if n_skipped > 0 {
        web::limit_reached("search");
    }
    n_skipped
}

/// A short table, all of it, below a heading.
pub(super) fn short_table<T>(caption: &str, columns: &[Column<T>], rows: &[T]) -> Markup {
    html! { h2 { (caption) } (table(caption, columns, rows, None)) }
}

/// A short table in a section with the caption as its id; nothing without rows.
pub(super) fn table_unless_empty<T>(caption: &str, columns: &[Column<T>], rows: &[T]) -> Markup {
    html! { @if !rows.is_empty() { section id=(caption.replace(' ', "-")) { (short_table(caption, columns, rows)) } } }
}

/// The first rows as a [`table_unless_empty`], and a link to the path `full_list` if there are more.
pub(super) fn preview_table<T>(
    caption: &str,
    columns: &[Column<T>],
    rows: &[T],
    full_list: &str,
) -> Markup {
    let (first, rest) = rows.split_at(rows.len().min(FIRST_ROWS_MAX));
    html! {
        (table_unless_empty(caption, columns, first))
        @if !rest.is_empty() { p { a href=(full_list) { (rest.len()) " more" } } }
    }
}

/// A table without a heading. With a query, the titles of its columns are links that sort it.
pub(super) fn table<T>(
    caption: &str,
    columns: &[Column<T>],
    rows: &[T],
    table_query: Option<&TableQuery>,
) -> Markup {
    if rows.is_empty() {
        return html! { p.card.dim { "No " (caption) "." } };
    }
    let columns: Vec<_> = columns
        .iter()
        .filter(|column| column.is_displayed(rows))
        .collect();
    html! {
        // It scrolls in a narrow window, also by keyboard.
        div.wide tabindex="0" role="region" aria-label=(caption) {
            table {
                thead { tr { @for column in &columns { (header_cell(column, table_query)) } } }
                tbody {
                    @for row in rows {
                        tr { @for column in &columns { td class=[numeric_css_class(column)] { (column.cell(row)) } } }
                    }
                }
            }
        }
    }
}

fn numeric_css_class<T>(column: &Column<T>) -> Option<&'static str> {
    if column.is_numeric() { Some("n") } else { None }
}

fn header_cell<T>(column: &Column<T>, table_query: Option<&TableQuery>) -> Markup {
    let name = column.name;
    let sorted = table_query.filter(|table_query| table_query.is_sorted_by(name));
    let sort = sorted.map(|table_query| {
        if table_query.descending {
            "descending"
        } else {
            "ascending"
        }
    });
    html! {
        th scope="col" class=[numeric_css_class(column)] aria-sort=[sort] {
            @match table_query {
                Some(table_query) => a href=(table_query.sorted_by(name).query_string()) { (name) },
                None => (name),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn rows(table_query: &TableQuery) -> String {
        let columns = [
            Column::text("Name", |n: &u32| format!("<row {n}>")),
            Column::number("Size", |n: &u32| f64::from(*n)),
            Column::text("Last", |n: &u32| "yes".repeat(usize::from(*n == 249))).hidden_if_empty(),
        ];
        paginated_table("rows", &columns, (0..250).collect(), table_query).into_string()
    }

    fn rows_for_query(query: &str) -> String {
        rows(&TableQuery::parse(Some(query)))
    }

    #[test]
    fn rows_are_searched_sorted_and_paginated() {
        for first in [rows_for_query(""), rows_for_query("sort=Name")] {
            assert!(first.contains("&lt;row 99&gt;") && !first.contains("&lt;row 100&gt;"));
            assert!(first.contains("Page 1 of 3") && first.contains("250 of 250"));
        }
        let last = rows_for_query("page=9&sort=-Size");
        assert!(last.contains("&lt;row 0&gt;") && last.contains("Page 3 of 3"));
        assert!(last.contains("aria-sort=\"descending\""));
        // 24, 124, 224, and 240 to 249.
        assert!(rows_for_query("search=ROW%2024").contains(">13 of 250"));
        assert!(rows_for_query("search=yes+24").contains(">1 of 250"));
        let none = rows_for_query("search=%3Cb%3E");
        assert!(none.contains("value=\"&lt;b&gt;\"") && none.contains("No rows."));
    }

    #[test]
    fn an_optional_column_appears_when_it_has_a_value() {
        assert!(!rows_for_query("").contains("Last") && rows_for_query("page=3").contains("Last"));
    }

    #[test]
    fn a_search_that_times_out_is_reported() {
        let table_query = TableQuery {
            timeout: Some(Duration::ZERO),
            ..TableQuery::parse(Some("search=row"))
        };
        assert!(rows(&table_query).contains("250 rows were not searched"));
    }
}
