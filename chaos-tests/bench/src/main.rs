//! `regency-bench`: benchmarks of a running cluster, through its public APIs. No benchmark asserts a time.
//!
//! `cargo build --profile dist && cargo run --profile dist -p regency-bench -- failover --trials 20`
//!
//! `regency-bench raft` measures replication alone; see `docs/benchmarks/replication.md`.
#![allow(clippy::print_stdout, reason = "printing figures is what it is for")]

mod cluster;
mod comparison;
mod cost;
mod failover;
mod fleet;
mod isolation;
mod leader;
mod pages;
mod placement;
mod raft;
mod scale;
mod scrape;
mod services;
mod simulated_agent;
mod stats;
mod task_failover;
mod testbed;
mod tls;

use clap::{Parser, Subcommand};

// The same allocator as in `regency`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Benchmarks a Regency cluster on this machine.
#[derive(Debug, Parser)]
#[command(name = "regency-bench", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Launch tasks on many simulated agents, also under overload, kill the leader, and check that nothing is lost.
    Cluster(scale::Flags),
    /// Kill the leader repeatedly and measure how soon a subscribed framework is served again.
    Failover(failover::Flags),
    /// Fail the leader repeatedly and measure how soon a task runs that a follower receives at that moment.
    TaskFailover(task_failover::Flags),
    /// Measure the cost of writes with and without scrapes of the leader's metrics.
    Scrape(scrape::Flags),
    /// Measure task launches on an agent with and without container limits.
    Isolation(isolation::Flags),
    /// Measure the cost of the web pages in a cluster with many tasks.
    Pages(pages::Flags),
    /// Measure what launches, waiting work and registrations cost as the cluster grows, beside another release.
    Placement(comparison::Flags<placement::Scenario>),
    /// Measure what a launch, an instance and a job cost the leader, beside another release.
    Cost(comparison::Flags<cost::Scenario>),
    /// Measure the load that a thousand services on simulated agents put on the leader.
    Services(services::Flags),
    /// Measure failovers and commits with and without TLS, authentication and ACLs.
    Tls(tls::Flags),
    /// Measure replication alone, in comparison with etcd.
    #[command(subcommand)]
    Raft(raft::Command),
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    match Cli::parse().command {
        Command::Cluster(flags) => scale::run(flags).await,
        Command::Failover(flags) => failover::run(flags).await,
        Command::TaskFailover(flags) => task_failover::run(flags).await,
        Command::Scrape(flags) => scrape::run(flags).await,
        Command::Isolation(flags) => isolation::run(flags).await,
        Command::Pages(flags) => pages::run(flags).await,
        Command::Placement(flags) => raft::until_stopped(comparison::run(flags)).await,
        Command::Cost(flags) => raft::until_stopped(comparison::run(flags)).await,
        Command::Services(flags) => services::run(flags).await,
        Command::Tls(flags) => tls::run(flags).await,
        Command::Raft(command) => raft::run(command).await,
    }
}
