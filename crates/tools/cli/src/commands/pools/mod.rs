//! The `regency pool` commands, which manage pools through `/regency/pools`.
//!
//! A *pool* is a top-level role with a quota, a weight, and a policy for priority, lending and prices.

pub(crate) mod budget;
mod report;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use http::Method;
use regency_api::pools::{Amounts, PoolList, PoolSettings};
use regency_api::routes;
use serde_json::json;

use super::QueryFlags;
use super::execute::block_on;
use super::request::{path_below, send_and_print};
use super::roles::parse_name_and_amount;

/// Subcommands of `regency pool`.
#[derive(Debug, Clone, clap::Subcommand)]
pub(crate) enum PoolCommand {
    /// Create or change a pool. Settings that are not given stay as they are.
    Set {
        /// Name of the pool, a top-level role.
        name: String,
        #[command(flatten)]
        settings: Box<SettingFlags>,
        /// Guarantee more than the cluster has, or name resources that no agent has.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// List pools with their capacity, use, loans, waiting work and overhang.
    List(PoolQuery),
    /// Show a pool with its settings, the resources claimed for waiting work, and its sales.
    Status(PoolQuery),
    /// Remove the quota, weight and policy of a pool. Its tasks go on.
    Remove {
        /// Name of the pool.
        name: String,
        /// Remove it although jobs name it.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        common: QueryFlags,
    },
}

/// Arguments of `list` and `status`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct PoolQuery {
    /// Name of one pool, to show it in detail.
    name: Option<String>,
    #[command(flatten)]
    common: QueryFlags,
}

/// The settings of a pool.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct SettingFlags {
    /// Resources that are kept for it, such as `cpus:4,mem:1024`, or `none`; memory and disk are in MiB. Replaces all of its guarantee.
    #[arg(long, value_name = "AMOUNTS", value_parser = parse_amounts)]
    guarantee: Option<Amounts>,
    /// The most that it may use, or `none`. Replaces all of its limits. If it uses more, preemptible tasks are killed.
    #[arg(long, value_name = "AMOUNTS", value_parser = parse_amounts)]
    limit: Option<Amounts>,
    /// Its share among pools of the same priority [default: 1].
    #[arg(long, value_name = "N", value_parser = parse_finite_number)]
    weight: Option<f64>,
    /// From 0 to 100; after guarantees, a higher one is served first [default: 50].
    // `-1` is then refused as a value, and not as an unknown flag.
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    priority: Option<u32>,
    /// Let preemptible jobs of other pools use its unused guarantee; `--lend=false` ends that.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    lend: Option<bool>,
    /// Lend only after no external framework has wanted offers in it for this long [default: 5m].
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    lend_after: Option<Duration>,
    /// Tasks in this pool are not preempted before they have run this long [default: 60s].
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    min_run_time: Option<Duration>,
    /// Sell the pool's resources to the runs that bid most, for at least this many credits for one cpu and one hour.
    #[arg(long, value_name = "CREDITS", value_parser = parse_finite_number)]
    price_floor: Option<f64>,
    /// Higher bids count as this one.
    #[arg(long, value_name = "CREDITS", value_parser = parse_finite_number)]
    price_cap: Option<f64>,
    /// One GiB of memory costs as much as this many cpus [default: 0].
    #[arg(long, value_name = "CPUS", value_parser = parse_finite_number)]
    price_mem_rate: Option<f64>,
    /// One GPU costs as much as this many cpus [default: 0].
    #[arg(long, value_name = "CPUS", value_parser = parse_finite_number)]
    price_gpu_rate: Option<f64>,
    /// Stop selling the pool's resources.
    #[arg(long)]
    no_price: bool,
}

fn parse_amounts(text: &str) -> anyhow::Result<Amounts> {
    let mut amounts = Amounts::new();
    if text == "none" {
        return Ok(amounts);
    }
    for part in text.split([',', ';']) {
        let (name, amount) = parse_name_and_amount(part, ':')
            .map_err(|error| anyhow!("{error}; write cpus:4,mem:4096, with mem and disk in MiB"))?;
        if amounts.insert(name.clone(), amount).is_some() {
            bail!("'{name}' is named twice");
        }
    }
    Ok(amounts)
}

/// Parses a finite number. JSON has no infinity, and would send it as no value.
fn parse_finite_number(text: &str) -> anyhow::Result<f64> {
    let number = text.parse().ok().filter(|it: &f64| it.is_finite());
    number.context("expected a number")
}

impl From<SettingFlags> for PoolSettings {
    fn from(flags: SettingFlags) -> Self {
        Self {
            guarantee: flags.guarantee,
            limit: flags.limit,
            weight: flags.weight,
            priority: flags.priority,
            lend: flags.lend,
            lend_after_seconds: flags.lend_after.map(|it| it.as_secs_f64()),
            min_run_time_seconds: flags.min_run_time.map(|it| it.as_secs_f64()),
            price_floor: flags.price_floor,
            price_cap: flags.price_cap,
            price_mem_rate: flags.price_mem_rate,
            price_gpu_rate: flags.price_gpu_rate,
            no_price: flags.no_price,
        }
    }
}

pub(crate) fn run(command: PoolCommand) -> anyhow::Result<ExitCode> {
    block_on(async {
        match command {
            PoolCommand::Set {
                name,
                settings,
                force,
                common,
            } => {
                let path = path_below(routes::POOLS, &name)?;
                let body = json!(PoolSettings::from(*settings));
                send_and_print(
                    &common,
                    Method::PUT,
                    &format!("{path}?force={force}"),
                    Some(body),
                    report::pool,
                )
                .await
            }
            PoolCommand::List(query) | PoolCommand::Status(query) => match &query.name {
                None => {
                    send_and_print(
                        &query.common,
                        Method::GET,
                        routes::POOLS,
                        None,
                        report::list,
                    )
                    .await
                }
                Some(name) => {
                    let path = path_below(routes::POOLS, name)?;
                    send_and_print(&query.common, Method::GET, &path, None, report::pool).await
                }
            },
            PoolCommand::Remove {
                name,
                force,
                common,
            } => {
                let path = format!("{}?force={force}", path_below(routes::POOLS, &name)?);
                send_and_print(&common, Method::DELETE, &path, None, |_: &PoolList| {
                    format!("removed pool {name}")
                })
                .await
            }
        }
    })
}
