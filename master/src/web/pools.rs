//! The web page of pools: their capacity and use, claims, prices over time, and budgets.

use std::collections::BTreeSet;

use maud::{Markup, html};
use regency_api::pools::{Amounts, Budget, Claim, Pool, Sale};
use regency_api::routes;
use regency_resources::{Milli, Quantities};
use regency_types::WallTime;

use super::bars::{bar, swatch};
use super::column::Column;
use super::fragments::{amount, amounts, clipped};
use super::listing::TableQuery;
use super::page_context::PageContext;
use super::table::{paginated, short_table};

/// The claims that the page lists, and the pools whose sales it lists.
const CLAIMS_MAX: usize = 50;
const PRICED_POOLS_MAX: usize = 10;

struct PoolRow<'a> {
    pool: &'a Pool,
    /// The total resources of the cluster.
    capacity: &'a Quantities,
}

fn milli(value: f64) -> Milli {
    Milli::from_f64(value).unwrap_or(Milli::INPUT_MAX)
}

fn text(all: &Amounts) -> String {
    amounts(
        &all.iter()
            .map(|(name, it)| (name.clone(), milli(*it)))
            .collect(),
    )
}

pub(super) fn page(look: &PageContext, listing: &TableQuery) -> Markup {
    let (jobs, capacity) = (look.jobs.as_ref(), look.state().capacity());
    let pools = jobs
        .map(|it| it.visible_pools(&look.rights))
        .unwrap_or_default();
    let budgets = jobs
        .map(|it| it.visible_budgets(&look.rights).budgets)
        .unwrap_or_default();
    let columns = [
        Column::text("Pool", |it: &PoolRow<'_>| it.pool.name.clone()),
        Column::number("Priority", |it: &PoolRow<'_>| it.pool.priority.into()),
        Column::number("Weight", |it: &PoolRow<'_>| it.pool.weight),
        Column::text("Use", |it: &PoolRow<'_>| text(&it.pool.used)).rendered_by(usage),
        Column::text("Lent", |it: &PoolRow<'_>| text(&it.pool.lent)).optional(),
        Column::text("Overhang", |it: &PoolRow<'_>| text(&it.pool.overhang)).optional(),
        Column::number("Waiting runs", |it: &PoolRow<'_>| {
            it.pool.waiting_runs as f64
        }),
        Column::text("Waiting apps", |it: &PoolRow<'_>| {
            it.pool.waiting_apps.join(", ")
        })
        .optional(),
        Column::text("Price", |it: &PoolRow<'_>| {
            it.pool
                .price
                .as_ref()
                .map(|it| it.current.to_string())
                .unwrap_or_default()
        })
        .optional(),
    ];
    let rows = pools.iter().map(|pool| PoolRow {
        pool,
        capacity: &capacity,
    });
    let claims = pools
        .iter()
        .flat_map(|pool| pool.claims.iter().map(move |it| (&*pool.name, it)));
    let claims: Vec<(&str, &Claim)> = claims.take(CLAIMS_MAX).collect();
    html! {
        h1 { "Pools" }
        @for pool in pools.iter().filter(|it| !it.unmet.is_empty()) {
            p.note.warn { (clipped(&pool.name)) " waits for " (text(&pool.unmet)) " of its guarantee." }
        }
        (paginated("pools", &columns, rows.collect(), listing))
        @if pools.is_empty() { p.dim { code { "regency pool set NAME" } " creates one." } } @else {
            ul.legend {
                li { (swatch("used")) "use" }
                li { (swatch("full")) "at the limit" }
                li { (swatch("offered")) "unused guarantee" }
                li { (swatch("idle")) "up to the limit, or without one, the size of the cluster" }
                li { a href=(routes::POOLS) { "JSON" } }
            }
        }
        @if !claims.is_empty() { (claim_table(&claims)) }
        @for pool in pools.iter().filter(|it| !it.sales.is_empty()).take(PRICED_POOLS_MAX) { (sales(pool)) }
        @if !budgets.is_empty() { (budget_table(&budgets)) }
    }
}

fn usage(PoolRow { pool, capacity }: &PoolRow<'_>) -> Markup {
    let named = pool
        .guarantee
        .keys()
        .chain(pool.limit.keys())
        .map(String::as_str);
    let names: BTreeSet<&str> = named.chain(["cpus"]).collect();
    html! {
        @for name in names {
            @let [used, guarantee] = [&pool.used, &pool.guarantee].map(|it| it.get(name).copied().unwrap_or(0.0));
            @let limit = pool.limit.get(name).copied();
            @let class = if limit.is_some_and(|limit| used >= limit) { "full" } else { "used" };
            div.share {
                (name) " " (amount(name, milli(used)))
                span.dim {
                    @if guarantee > 0.0 { ", guarantee " (amount(name, milli(guarantee))) }
                    @if let Some(limit) = limit { ", limit " (amount(name, milli(limit))) }
                }
                (bar(limit.unwrap_or_else(|| capacity.get(name).to_f64()), [("offered", 0.0, guarantee), (class, 0.0, used)]))
            }
        }
    }
}

fn claim_table(claims: &[(&str, &Claim)]) -> Markup {
    type Row<'a> = (&'a str, &'a Claim);
    let columns = [
        Column::text("Pool", |it: &Row<'_>| it.0.to_owned()),
        Column::text("For", |it: &Row<'_>| it.1.owner.clone()),
        Column::text("Resources", |it: &Row<'_>| text(&it.1.resources)),
        Column::text("Agents", |it: &Row<'_>| it.1.agents.join(", ")),
        Column::text("Waits for", |it: &Row<'_>| {
            if it.1.assured {
                "killed tasks, or a restart"
            } else {
                "jobs to end"
            }
            .to_owned()
        }),
    ];
    short_table("claims", &columns, claims)
}

/// The last sales of a pool, the newest first; the bars show the price over time.
fn sales(pool: &Pool) -> Markup {
    type Row<'a> = (&'a Sale, f64);
    let highest = pool.sales.iter().map(|it| it.price).fold(0.0, f64::max);
    let rows: Vec<Row<'_>> = pool.sales.iter().rev().map(|it| (it, highest)).collect();
    let columns = [
        Column::time("Time", |it: &Row<'_>| Some(WallTime(it.0.time_ms))),
        Column::text("Job", |it: &Row<'_>| it.0.job.clone()),
        Column::text("Paid by", |it: &Row<'_>| it.0.payer.clone()),
        Column::number("Tasks", |it: &Row<'_>| it.0.tasks.into()),
        Column::number("Price for a cpu and an hour", |it: &Row<'_>| it.0.price)
            .rendered_by(|(sale, highest)| html! { div.share { (sale.price) (bar(*highest, [("used", 0.0, sale.price)])) } }),
    ];
    short_table(
        &format!("sales of {}", clipped(&pool.name)),
        &columns,
        &rows,
    )
}

fn budget_table(budgets: &[Budget]) -> Markup {
    fn cents(credits: f64) -> f64 {
        (credits * 100.0).round() / 100.0
    }
    let columns = [
        Column::text("Principal", |it: &Budget| it.principal.clone()),
        Column::number("Balance", |it: &Budget| cents(it.balance)),
        Column::number("Refill each hour", |it: &Budget| it.refill),
        Column::number("Up to", |it: &Budget| it.max),
        Column::number("Deposits", |it: &Budget| cents(it.deposits)),
        Column::number("Spent", |it: &Budget| cents(it.spent)),
    ];
    short_table("budgets", &columns, budgets)
}
