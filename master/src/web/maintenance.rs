//! The web page of the maintenance schedule.

use std::collections::BTreeSet;

use maud::{Markup, html};
use regency_types::WallTime;

use super::column::Column;
use super::fragments::{clip_text, time_element};
use super::page_context::PageContext;
use super::table::paginated_table;
use super::table_query::TableQuery;

struct WindowRow<'a> {
    begin: WallTime,
    end: Option<WallTime>,
    hosts: Vec<&'a str>,
    down: usize,
}

pub(super) fn page(context: &PageContext, table_query: &TableQuery) -> Markup {
    let state = context.state();
    let down = state.machines().filter(|(_, machine)| machine.down);
    let down: BTreeSet<_> = down.map(|(id, _)| id).collect();
    let rows = state.maintenance_windows().map(|window| {
        let unavailability = &window.unavailability;
        let machines = window.machines.iter();
        WindowRow {
            begin: wall(unavailability.start_ns),
            end: unavailability
                .duration_ns
                .map(|ns| wall(unavailability.start_ns.saturating_add(ns))),
            down: machines.clone().filter(|id| down.contains(id)).count(),
            hosts: machines
                .filter_map(|id| id.hostname.as_deref().or(id.ip.as_deref()))
                .collect(),
        }
    });
    let columns = [
        Column::time("Begin", |row: &WindowRow<'_>| Some(row.begin)),
        Column::time("End", |row: &WindowRow<'_>| {
            // A window without an end sorts last.
            row.end.or(Some(WallTime(u64::MAX)))
        })
        .rendered_by(|row| row.end.map_or_else(|| html! { "never" }, time_element)),
        Column::text("Hosts", |row: &WindowRow<'_>| row.hosts.join(", "))
            .rendered_by(|row| html! { (clip_text(&row.hosts.join(", "))) }),
        Column::number("Down", |row: &WindowRow<'_>| row.down as f64),
    ];
    html! {
        h1 { "Maintenance" }
        div.exact { (paginated_table("maintenance windows", &columns, rows.collect(), table_query)) }
    }
}

fn wall(ns: i64) -> WallTime {
    WallTime(u64::try_from(ns / 1_000_000).unwrap_or(0))
}
