//! `regency-bench raft`: benchmarks of replication alone, for Regency and etcd.
//!
//! Each system has three members on one machine, each a process with its own directory on the same disk. A write counts
//! once a majority has synced it.

mod availability;
mod busy_machine;
mod catch_up;
mod certificates;
mod client;
mod cluster;
mod comparison;
mod etcd;
mod failover;
mod fill;
mod flags;
mod frame;
mod host;
pub(crate) mod latency;
mod load;
mod machine;
mod member;
mod pipe;
mod probe;
mod process;
mod race;
mod regency;
mod report;
mod restart;
mod retrying_client;
mod snapshot;
mod starvation;
mod system;
pub(crate) mod table;
mod targets;
mod throughput;

pub(crate) use self::process::{cpu_of, resident_mib_of};

use regency_runtime::stop_signal;

/// The benchmark to run.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Measure write throughput and latency, with a fixed number of writes in flight and at a fixed rate.
    Load(throughput::Flags),
    /// Remove the leader repeatedly and measure the gap in acknowledged writes.
    Failover(failover::Flags),
    /// Commit many entries, then measure the size of the data directory and the restart time of a killed master.
    Restart(restart::Flags),
    /// Keep a master down under load and measure how soon it catches up.
    CatchUp(catch_up::Flags),
    /// Measure snapshots of a large state under load.
    Snapshot(snapshot::Flags),
    /// Kill the leader repeatedly and measure the share of time in which writes are acknowledged.
    Availability(availability::Flags),
    /// Load processors and disk with other work and count the elections.
    Starvation(starvation::Flags),
    /// Run all of the above except availability and starvation, and print one table with the targets.
    Race(race::Flags),
    /// Run one member of a measured cluster.
    #[command(hide = true)]
    Member {
        /// Configuration of the member, as JSON.
        #[arg(long)]
        config: String,
    },
    /// Generate background load.
    #[command(hide = true)]
    Busy {
        /// Write and sync this file instead of computing.
        #[arg(long)]
        write: Option<std::path::PathBuf>,
    },
}

pub(crate) async fn run(command: Command) -> anyhow::Result<()> {
    match &command {
        Command::Load(flags) => until_stopped(throughput::run(flags)).await,
        Command::Failover(flags) => until_stopped(failover::run(flags)).await,
        Command::Restart(flags) => until_stopped(restart::run(flags)).await,
        Command::CatchUp(flags) => until_stopped(catch_up::run(flags)).await,
        Command::Snapshot(flags) => until_stopped(snapshot::run(flags)).await,
        Command::Availability(flags) => until_stopped(availability::run(flags)).await,
        Command::Starvation(flags) => until_stopped(starvation::run(flags)).await,
        Command::Busy { write } => busy_machine::work(write.as_ref()),
        // It prints what it has when it is stopped.
        Command::Race(flags) => race::run(flags).await,
        Command::Member { config } => until_stopped(member::run(config)).await,
    }
}

pub(crate) async fn until_stopped(
    measuring: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    tokio::select! {
        result = measuring => result,
        // Dropping what is being measured ends its processes and removes its directories.
        signal = stop_signal() => anyhow::bail!("stopped by {}", signal?),
    }
}
