//! The web page of pools: their capacity and use, claims, prices over time, and budgets.
//!
//! A *pool* is a top-level role. The unused part of its guarantee may be *lent* to other pools, and its *overhang* is
//! its use above its limit. A *claim* keeps resources on agents for one run or app. A *sale* is a launch at a price,
//! which is paid from the *budget* of a principal.

use std::collections::BTreeSet;

use maud::{Markup, html};
use regency_api::pools::{Amounts, Budget, Claim, Pool, Sale};
use regency_api::routes;
use regency_resources::{Milli, Quantities};
use regency_services::Rights as _;
use regency_state::State;
use regency_state::model::PoolPolicy;
use regency_types::WallTime;

use super::bars::{Colour, Segment, bar, quota_legend};
use super::column::Column;
use super::fragments::{amount_text, clip_name, clip_text, page_link, quantities_text};
use super::page::Page;
use super::page_context::PageContext;
use super::services;
use super::table::{paginated_table, table_unless_empty};
use super::table_query::TableQuery;

/// The most claims that the page lists, and the most pools whose sales it lists.
const CLAIMS_MAX: usize = 50;
const PRICED_POOLS_MAX: usize = 10;
/// The waiting apps that the row of a pool lists.
const WAITING_APPS_MAX: usize = 5;
/// The role of work that names no other.
const DEFAULT_ROLE: &str = "*";

pub(super) fn page(context: &PageContext, table_query: &TableQuery) -> Markup {
    let rows = PoolRow::all(context);
    let pools = rows.iter().map(|row| &row.pool);
    let budgets = context
        .jobs
        .as_ref()
        .map(|jobs| jobs.visible_budgets(&context.rights).budgets)
        .unwrap_or_default();
    html! {
        div.heading { h1 { "Pools" } div.buttons { a.button href=(routes::POOLS) { "JSON" } } }
        @for pool in pools.clone() { (unmet_guarantee_note(pool)) }
        (paginated_table("pools", &columns(), rows.iter().collect(), table_query))
        @if rows.iter().any(|row| row.is_configured) {
            (quota_legend("use"))
        } @else {
            p.dim { code { "regency pool set NAME" } " creates a pool." }
        }
        (claim_table(pools.clone()))
        @for pool in pools.filter(|pool| !pool.sales.is_empty()).take(PRICED_POOLS_MAX) { (sales_table(pool)) }
        (budget_table(&budgets))
    }
}

pub(super) struct PoolRow {
    pub(super) pool: Pool,
    /// False for the row of the default role that this page adds if it is no pool. Its waiting work is not counted.
    is_configured: bool,
    cluster_capacity: Quantities,
}

impl PoolRow {
    /// The pools that the visitor may see, and the default role.
    pub(super) fn all(context: &PageContext) -> Vec<Self> {
        let configured_row = |pool| Self {
            pool,
            is_configured: true,
            cluster_capacity: context.state().capacity(),
        };
        let pools = context
            .jobs
            .iter()
            .flat_map(|jobs| jobs.visible_pools(&context.rights));
        let mut rows: Vec<_> = pools.map(configured_row).collect();
        let has_default_role = rows.iter().any(|row| row.pool.name == DEFAULT_ROLE);
        if !has_default_role && context.rights.may_view_pool(DEFAULT_ROLE) {
            rows.push(Self {
                pool: default_pool(context.state()),
                is_configured: false,
                cluster_capacity: context.state().capacity(),
            });
        }
        rows
    }

    /// A bar for cpus, and for each resource that has a guarantee or a limit.
    pub(super) fn usage(&self) -> Markup {
        let pool = &self.pool;
        let quota_names = pool.guarantee.keys().chain(pool.limit.keys());
        let names: BTreeSet<&str> = quota_names.map(String::as_str).chain(["cpus"]).collect();
        html! {
            @for name in names {
                @let used = pool.used.get(name).copied().unwrap_or(0.0);
                @let guarantee = pool.guarantee.get(name).copied().unwrap_or(0.0);
                @let limit = pool.limit.get(name).copied();
                @let colour = if limit.is_some_and(|limit| used >= limit) { Colour::AtLimit } else { Colour::Primary };
                @let whole = limit.unwrap_or_else(|| self.cluster_capacity.get(name).to_f64());
                div.share {
                    (name) " " (amount_text(name, milli(used)))
                    span.dim {
                        @if guarantee > 0.0 { ", guarantee " (amount_text(name, milli(guarantee))) }
                        @if let Some(limit) = limit { ", limit " (amount_text(name, milli(limit))) }
                    }
                    (bar(whole, [
                        Segment::new(Colour::Secondary, 0.0..guarantee),
                        Segment::new(colour, 0.0..used),
                    ]))
                }
            }
        }
    }

    pub(super) fn waiting_runs(&self) -> Markup {
        html! { @if self.is_configured { (self.pool.waiting_runs) } }
    }

    pub(super) fn waiting_apps(&self) -> Markup {
        let ids = &self.pool.waiting_apps;
        html! {
            @for id in ids.iter().take(WAITING_APPS_MAX) {
                // The id is empty if the visitor may not see the app.
                div { @if id.is_empty() { "an app of another user" } @else { (services::link(id)) } }
            }
            @if ids.len() > WAITING_APPS_MAX { (ids.len() - WAITING_APPS_MAX) " more" }
        }
    }
}

/// The default role as a pool without settings, with the resources of its tasks in `state`.
fn default_pool(state: &State) -> Pool {
    let mut usage = Quantities::new();
    for task in state
        .tasks()
        .filter(|task| task.role == DEFAULT_ROLE && task.is_charged())
    {
        usage.add_resources(&task.resources);
    }
    Pool {
        name: DEFAULT_ROLE.to_owned(),
        priority: PoolPolicy::DEFAULT.priority,
        weight: state.weight_of(DEFAULT_ROLE).to_f64(),
        used: usage
            .iter()
            .map(|(name, amount)| (name.to_owned(), amount.to_f64()))
            .collect(),
        ..Pool::default()
    }
}

fn milli(value: f64) -> Milli {
    Milli::from_f64(value).unwrap_or(Milli::INPUT_MAX)
}

pub(super) fn amounts_text(values: &Amounts) -> String {
    let quantities = values
        .iter()
        .map(|(name, value)| (name.clone(), milli(*value)));
    quantities_text(&quantities.collect())
}

pub(super) fn unmet_guarantee_note(pool: &Pool) -> Markup {
    html! {
        @if !pool.unmet.is_empty() {
            p.note.warn {
                (clip_name(&pool.name)) " waits for " (amounts_text(&pool.unmet)) " of its guarantee"
                @if let Some(cause) = &pool.unmet_cause { "; " (clip_text(cause)) } "."
            }
        }
    }
}

fn columns<'a>() -> [Column<&'a PoolRow>; 9] {
    [
        Column::text("Pool", |row: &&PoolRow| row.pool.name.clone()).rendered_by(|row| {
            let name = &row.pool.name;
            let label = if name == DEFAULT_ROLE {
                "* (no pool)"
            } else {
                name
            };
            page_link(&Page::Pool(name.clone()), label)
        }),
        Column::number("Priority", |row| row.pool.priority.into()),
        Column::number("Weight", |row| row.pool.weight),
        Column::text("Use", |row: &&PoolRow| amounts_text(&row.pool.used))
            .rendered_by(|row| row.usage()),
        Column::text("Lent", |row: &&PoolRow| amounts_text(&row.pool.lent)).hidden_if_empty(),
        Column::text("Overhang", |row: &&PoolRow| {
            amounts_text(&row.pool.overhang)
        })
        .hidden_if_empty(),
        Column::number("Waiting runs", |row: &&PoolRow| {
            row.pool.waiting_runs as f64
        })
        .rendered_by(|row| row.waiting_runs()),
        Column::text("Waiting apps", |row: &&PoolRow| {
            row.pool.waiting_apps.join(", ")
        })
        .rendered_by(|row| row.waiting_apps())
        .hidden_if_empty(),
        Column::text("Price", |row: &&PoolRow| match &row.pool.price {
            Some(price) => price.current.to_string(),
            None => String::new(),
        })
        .hidden_if_empty(),
    ]
}

fn claim_table<'a>(pools: impl Iterator<Item = &'a Pool>) -> Markup {
    struct Row<'a> {
        pool: &'a Pool,
        claim: &'a Claim,
    }
    let columns: [Column<Row<'_>>; 5] = [
        Column::text("Pool", |row| row.pool.name.clone()),
        Column::text("For", |row| row.claim.owner.clone()),
        Column::text("Resources", |row| amounts_text(&row.claim.resources)),
        Column::text("Agents", |row| row.claim.agents.join(", ")),
        // A claim is `assured` if its resources are free already, or used only by tasks that are being killed.
        Column::text("Waits for", |row| {
            if row.claim.assured {
                "killed tasks, or a restart".to_owned()
            } else {
                "jobs to end".to_owned()
            }
        }),
    ];
    let rows = pools.flat_map(|pool| pool.claims.iter().map(move |claim| Row { pool, claim }));
    table_unless_empty("claims", &columns, &Vec::from_iter(rows.take(CLAIMS_MAX)))
}

/// The last sales of a pool, the newest first; the bars show the price over time.
fn sales_table(pool: &Pool) -> Markup {
    struct Row<'a> {
        sale: &'a Sale,
        highest_price: f64,
    }
    let columns: [Column<Row<'_>>; 5] = [
        Column::time("Time", |row| Some(WallTime(row.sale.time_ms))),
        Column::text("Job", |row| row.sale.job.clone()),
        Column::text("Paid by", |row| row.sale.payer.clone()),
        Column::number("Tasks", |row| row.sale.tasks.into()),
        Column::markup("Price for a cpu and an hour", |row| {
            let price = row.sale.price;
            html! { div.share { (price) (bar(row.highest_price, [Segment::new(Colour::Primary, 0.0..price)])) } }
        }),
    ];
    let highest_price = pool.sales.iter().map(|sale| sale.price).fold(0.0, f64::max);
    let rows = pool.sales.iter().rev().map(|sale| Row {
        sale,
        highest_price,
    });
    let caption = format!("sales of {}", clip_name(&pool.name));
    table_unless_empty(&caption, &columns, &Vec::from_iter(rows))
}

fn budget_table(budgets: &[Budget]) -> Markup {
    fn two_decimals(credits: f64) -> f64 {
        (credits * 100.0).round() / 100.0
    }
    let columns = [
        Column::text("Principal", |budget: &Budget| budget.principal.clone()),
        Column::number("Balance", |budget: &Budget| two_decimals(budget.balance)),
        Column::number("Refill each hour", |budget: &Budget| budget.refill),
        Column::number("Up to", |budget: &Budget| budget.max),
        Column::number("Deposits", |budget: &Budget| two_decimals(budget.deposits)),
        Column::number("Spent", |budget: &Budget| two_decimals(budget.spent)),
    ];
    table_unless_empty("budgets", &columns, budgets)
}
