//! The text that the `regency pool` and `regency budget` commands print.
//!
//! The *guarantee* of a pool is the resources that are kept for it. The part of it that preemptible jobs of other pools use
//! is *lent*. Its *overhang* is its use above its limit. [`Pool`] describes the other fields.

use std::collections::BTreeSet;
use std::time::Duration;

use regency_api::pools::{Amounts, BudgetList, Pool, PoolList};
use regency_telemetry::printable;

use crate::commands::clusters::with_cluster_flag;
use crate::commands::job::format_time;
use crate::commands::table::table;

/// Most waiting apps that are named for one pool.
const APPS_MAX: usize = 3;

pub(super) fn list(list: &PoolList) -> String {
    if list.pools.is_empty() {
        return with_cluster_flag("no pools; 'regency pool set NAME' creates one");
    }
    let mut lines = vec![capacity_table(&list.pools)];
    lines.extend(list.pools.iter().flat_map(notes));
    lines.join("\n")
}

fn capacity_table(pools: &[Pool]) -> String {
    let rows = pools.iter().flat_map(capacity_rows);
    table(
        [
            "pool",
            "priority",
            "resource",
            "guarantee",
            "limit",
            "used",
            "lent",
            "waiting",
            "overhang",
        ],
        rows,
    )
}

/// One row for each resource of the pool, and always one for `cpus`.
fn capacity_rows(pool: &Pool) -> impl Iterator<Item = [String; 9]> {
    let named = pool
        .guarantee
        .keys()
        .chain(pool.limit.keys())
        .chain(pool.used.keys())
        .map(String::as_str);
    let names: BTreeSet<&str> = named.chain(["cpus"]).collect();
    names.into_iter().enumerate().map(move |(row_index, name)| {
        let in_first_row = |text: String| if row_index == 0 { text } else { String::new() };
        let cell = |amounts: &Amounts, if_absent: &str| {
            amounts
                .get(name)
                .map_or_else(|| if_absent.to_owned(), f64::to_string)
        };
        [
            in_first_row(pool.name.clone()),
            in_first_row(pool.priority.to_string()),
            name.to_owned(),
            cell(&pool.guarantee, "-"),
            cell(&pool.limit, "-"),
            cell(&pool.used, "0"),
            cell(&pool.lent, if pool.lend { "0" } else { "-" }),
            cell(&pool.waiting, "0"),
            cell(&pool.overhang, "-"),
        ]
    })
}

fn format_amounts(amounts: &Amounts) -> String {
    amounts
        .iter()
        .map(|(name, amount)| format!("{name}:{amount}"))
        .collect::<Vec<_>>()
        .join(", ")
}

/// The price, the unmet guarantee, the waiting apps and the *claims* of a pool: the resources kept on agents for its
/// runs and apps. An empty app id or owner stands for one that the caller may not see.
fn notes(pool: &Pool) -> Vec<String> {
    let name = &pool.name;
    let mut lines = Vec::new();
    if let Some(price) = &pool.price {
        let cap = price
            .cap
            .map(|it| format!(", cap {it}"))
            .unwrap_or_default();
        lines.push(format!(
            "{name}: price {} for a cpu and an hour; floor {}{cap}",
            price.current, price.floor
        ));
    }
    if !pool.unmet.is_empty() {
        let cause = pool
            .unmet_cause
            .as_ref()
            .map(|it| format!("; {}", printable(it)));
        lines.push(with_cluster_flag(format!(
            "{name}: waits for {} of its guarantee{}",
            format_amounts(&pool.unmet),
            cause.unwrap_or_default()
        )));
    }
    if !pool.waiting_apps.is_empty() {
        let ids = pool.waiting_apps.iter().take(APPS_MAX);
        let ids: Vec<&str> = ids
            .map(|it| if it.is_empty() { "another user's" } else { it })
            .collect();
        lines.push(with_cluster_flag(format!(
            "{name}: {} app(s) wait, such as {}; see 'regency explain service APP'",
            pool.waiting_apps.len(),
            ids.join(", ")
        )));
    }
    for claim in &pool.claims {
        let owner = if claim.owner.is_empty() {
            "another user"
        } else {
            &claim.owner
        };
        lines.push(format!(
            "{name}: {} claimed on {} agent(s) for {owner}",
            format_amounts(&claim.resources),
            claim.agents.len()
        ));
    }
    lines
}

pub(super) fn pool(pool: &Pool) -> String {
    let duration = |seconds| {
        humantime::format_duration(Duration::try_from_secs_f64(seconds).unwrap_or_default())
    };
    let lending = if pool.lend {
        format!(
            "lends after {} without frameworks that want offers",
            duration(pool.lend_after_seconds)
        )
    } else {
        "does not lend".to_owned()
    };
    let mut lines = vec![
        capacity_table(std::slice::from_ref(pool)),
        format!(
            "{}: weight {}; minimum run time {}; {lending}",
            pool.name,
            pool.weight,
            duration(pool.min_run_time_seconds)
        ),
    ];
    lines.extend(notes(pool));
    if let Some(price) = &pool.price {
        lines.push(format!(
            "{}: a GiB of memory costs {} cpus, and a GPU {}",
            pool.name, price.mem_rate, price.gpu_rate
        ));
    }
    if !pool.sales.is_empty() {
        let rows = pool.sales.iter().map(|sale| {
            [
                format_time(sale.time_ms),
                sale.job.clone(),
                sale.payer.clone(),
                sale.tasks.to_string(),
                sale.price.to_string(),
            ]
        });
        lines.push(format!(
            "\n{}",
            table(["sold", "job", "paid by", "tasks", "price"], rows)
        ));
    }
    lines.join("\n")
}

pub(super) fn budgets(list: &BudgetList) -> String {
    if list.budgets.is_empty() {
        return with_cluster_flag(
            "no budgets; 'regency budget set PRINCIPAL --refill N' creates one",
        );
    }
    let rows = list.budgets.iter().map(|budget| {
        let [balance, deposits, spent] =
            [budget.balance, budget.deposits, budget.spent].map(|it| format!("{it:.3}"));
        [
            budget.principal.clone(),
            balance,
            budget.refill.to_string(),
            budget.max.to_string(),
            deposits,
            spent,
        ]
    });
    table(
        [
            "principal",
            "balance",
            "refill/hour",
            "max",
            "deposits",
            "spent",
        ],
        rows,
    )
}
