//! The web page of roles: their resources, guarantees and limits.

use std::collections::BTreeSet;

use maud::{Markup, html};
use regency_resources::{Milli, Quantities};
use regency_state::model::Quota;

use super::bars::{Colour, Segment, bar, quota_legend};
use super::column::Column;
use super::fragments::{amount_text, quantities_text};
use super::page_context::PageContext;
use super::table::paginated_table;
use super::table_query::TableQuery;
use crate::query::role::{RoleTotals, totals};

struct RoleRow<'a> {
    name: &'a str,
    totals: RoleTotals<'a>,
    weight: Milli,
    quota: Quota,
    /// The total resources of the cluster.
    capacity: &'a Quantities,
}

pub(super) fn page(context: &PageContext, table_query: &TableQuery) -> Markup {
    let state = context.state();
    let capacity = state.capacity();
    let roles = totals(&context.view()).into_iter();
    let rows = roles.map(|(name, totals)| RoleRow {
        name,
        totals,
        weight: state.weight_of(name),
        quota: state.quota_of(name),
        capacity: &capacity,
    });
    let columns = [
        Column::text("Role", |row: &RoleRow<'_>| row.name.to_owned()),
        Column::number("Weight", |row: &RoleRow<'_>| row.weight.to_f64()),
        Column::number("Frameworks", |row: &RoleRow<'_>| {
            row.totals.frameworks.len() as f64
        }),
        Column::text("Offered", |row: &RoleRow<'_>| {
            quantities_text(&row.totals.offered)
        }),
        Column::text("Allocated", |row: &RoleRow<'_>| {
            quantities_text(&row.totals.allocated)
        }),
        Column::text("Reserved", |row: &RoleRow<'_>| {
            quantities_text(&row.totals.reserved)
        }),
        Column::text("Quota", |row: &RoleRow<'_>| row.quota.limits_text()).rendered_by(quota),
    ];
    html! {
        h1 { "Roles" }
        (paginated_table("roles", &columns, rows.collect(), table_query))
        (quota_legend("consumption"))
    }
}

/// Consumption, guarantee and limit of each resource that the quota names, and of CPUs and memory in use.
fn quota(row: &RoleRow<'_>) -> Markup {
    let Quota { guarantees, limits } = &row.quota;
    // A reservation consumes quota whether or not tasks use it.
    let mut consumed = row.totals.reserved.clone();
    consumed.add_all(&row.totals.allocated_unreserved);
    let mut names: BTreeSet<&str> = limits.keys().map(String::as_str).collect();
    names.extend(guarantees.iter().map(|(name, _)| name));
    names.extend(
        ["cpus", "mem"]
            .into_iter()
            .filter(|name| consumed.has(name)),
    );
    html! {
        @for name in names {
            @let used = consumed.get(name);
            @let guarantee = guarantees.get(name);
            @let limit = limits.get(name).copied();
            @let colour = if limit.is_some_and(|limit| used >= limit) { Colour::AtLimit } else { Colour::Primary };
            @let bar_end = limit.unwrap_or_else(|| row.capacity.get(name));
            div.share {
                (name) " " (amount_text(name, used))
                span.dim {
                    @if !guarantee.is_zero() { ", guarantee " (amount_text(name, guarantee)) }
                    @if let Some(limit) = limit { ", limit " (amount_text(name, limit)) } @else { ", no limit" }
                }
                (bar(bar_end.to_f64(), [
                    Segment::new(Colour::Secondary, 0.0..guarantee.to_f64()),
                    Segment::new(colour, 0.0..used.to_f64()),
                ]))
            }
        }
    }
}
