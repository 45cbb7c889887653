//! Measurements of a running cluster, by its public APIs. Nothing here asserts a time.
//!
//! `cargo build --profile dist && cargo run --profile dist -p regency-bench -- failover --trials 20`
//!
//! `regency-bench raft` measures replication alone; see `docs/benchmarks.md`.
#![allow(clippy::print_stdout, reason = "printing figures is what it is for")]

mod cluster;
mod failover;
mod figures;
mod isolation;
mod pages;
mod raft;
mod scale;
mod scrape;
mod services;
mod simulated_agent;
mod tls;

use clap::{Parser, Subcommand};

// As in the program that is measured.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Measures a Regency cluster on this machine.
#[derive(Debug, Parser)]
#[command(name = "regency-bench", version)]
struct Program {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Launch tasks on many simulated agents, also under overload, and kill the leader: is anything lost?
    Cluster(scale::Flags),
    /// Kill the leader again and again; how soon is a subscribed framework served again?
    Failover(failover::Flags),
    /// Write to a cluster whose leader is scraped each second, and is not: what does it cost?
    Scrape(scrape::Flags),
    /// Launch tasks on an agent that limits containers, and on one that does not: what does it cost?
    Isolation(isolation::Flags),
    /// Look at the web pages of a cluster with many tasks: what does it cost?
    Pages(pages::Flags),
    /// Run a thousand services on simulated agents: what do they cost the leader?
    Services(services::Flags),
    /// Fail over and commit with TLS, authentication and ACLs, and without: what do they cost?
    Tls(tls::Flags),
    /// Measure replication alone, beside other systems that replicate.
    #[command(subcommand)]
    Raft(raft::Command),
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    match Program::parse().command {
        Command::Cluster(flags) => scale::run(flags).await,
        Command::Failover(flags) => failover::run(flags).await,
        Command::Scrape(flags) => scrape::run(flags).await,
        Command::Isolation(flags) => isolation::run(flags).await,
        Command::Pages(flags) => pages::run(flags).await,
        Command::Services(flags) => services::run(flags).await,
        Command::Tls(flags) => tls::run(flags).await,
        Command::Raft(command) => raft::run(command).await,
    }
}
