//! The `regency budget` commands, which manage the credits of principals through `/regency/budgets`.

use std::process::ExitCode;

use http::Method;
use regency_api::pools::{BudgetList, BudgetSettings};
use regency_api::routes;
use serde_json::json;

use super::{QueryFlags, block_on, parse_finite_number, path_below, report, send_and_print};

/// Subcommands of `regency budget`.
#[derive(Debug, Clone, clap::Subcommand)]
pub(crate) enum BudgetCommand {
    /// Create or change the budget of a principal. A new one is full.
    Set {
        /// The principal that submits the runs; `anonymous` without authentication.
        principal: String,
        /// The credits that it gets each hour.
        #[arg(long, value_name = "CREDITS", value_parser = parse_finite_number, required_unless_present_any = ["max", "balance"])]
        refill: Option<f64>,
        /// The most that it can save [default: the refills of a day].
        #[arg(long, value_name = "CREDITS", value_parser = parse_finite_number)]
        max: Option<f64>,
        /// Set the credits that it has now.
        #[arg(long, value_name = "CREDITS", value_parser = parse_finite_number)]
        balance: Option<f64>,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// List budgets with their balances, deposits and what they have spent.
    List(QueryFlags),
    /// Remove a budget that has no deposits.
    Remove {
        /// The principal.
        principal: String,
        #[command(flatten)]
        common: QueryFlags,
    },
}

pub(crate) fn run(command: BudgetCommand) -> anyhow::Result<ExitCode> {
    block_on(async {
        match command {
            BudgetCommand::Set {
                principal,
                refill,
                max,
                balance,
                common,
            } => {
                let body = json!(BudgetSettings {
                    refill,
                    max,
                    balance
                });
                send_and_print(
                    &common,
                    Method::PUT,
                    &path_below(routes::BUDGETS, &principal)?,
                    Some(body),
                    report::budgets,
                )
                .await
            }
            BudgetCommand::List(common) => {
                send_and_print(&common, Method::GET, routes::BUDGETS, None, report::budgets).await
            }
            BudgetCommand::Remove { principal, common } => {
                let removed = |_: &BudgetList| format!("removed the budget of {principal}");
                send_and_print(
                    &common,
                    Method::DELETE,
                    &path_below(routes::BUDGETS, &principal)?,
                    None,
                    removed,
                )
                .await
            }
        }
    })
}
