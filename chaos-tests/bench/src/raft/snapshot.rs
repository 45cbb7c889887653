//! `regency-bench raft snapshot`: size and duration of snapshots of a large state, and their effect on write latency.

use std::time::Duration;

use serde::Serialize;

use super::cluster::{Cluster, SnapshotPolicy};
use super::fill::StateSize;
use super::flags::CommonFlags;
use super::latency::{LatencyHistogram, LatencySummary, median, ms};
use super::load::{FixedRate, LoadResult};
use super::report;
use super::system::System;
use super::table;

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    pub(crate) common: CommonFlags,

    /// Number of agents in the state.
    #[arg(long, default_value_t = 10_000)]
    pub(crate) agents: u64,

    /// Number of tasks in the state, all running.
    #[arg(long, default_value_t = 100_000)]
    pub(crate) tasks: u64,

    /// Number of frameworks in the state.
    #[arg(long, default_value_t = 1_000)]
    pub(crate) frameworks: u64,

    /// Writes per second, used to detect pauses.
    #[arg(long, default_value_t = 1_000)]
    pub(crate) rate: u64,

    /// Number of consecutive snapshots.
    #[arg(long, default_value_t = 11)]
    pub(crate) snapshots: u32,

    /// Length of each baseline period without a snapshot; choose about the duration of a snapshot. There are as many
    /// periods as snapshots.
    #[arg(long, default_value = "800ms", value_parser = humantime::parse_duration)]
    pub(crate) before: Duration,
}

const CONNECTIONS: usize = 4;
const WARM_UP: Duration = Duration::from_secs(1);

/// The result for one system.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Measurement {
    pub(crate) system: System,
    pub(crate) size: StateSize,
    /// The size of the snapshot file.
    pub(crate) bytes: u64,
    /// The time that the leader took to write each snapshot; sorted.
    pub(crate) seconds: Vec<f64>,
    /// The write latency without a snapshot.
    pub(crate) normal: LatencySummary,
    /// The write latency while snapshots were written. No pause was longer than its maximum.
    pub(crate) meanwhile: LatencySummary,
    /// The longest write in each stretch of time without a snapshot, in ms; sorted.
    pub(crate) longest_before_ms: Vec<f64>,
    /// The longest write during each snapshot, in ms; sorted. A single long write may be the machine's
    /// doing, which the stretches without a snapshot show; what a snapshot does comes each time.
    pub(crate) longest_ms: Vec<f64>,
    pub(crate) errors: u64,
}

impl Measurement {
    /// The median time of a snapshot.
    pub(crate) fn time(&self) -> f64 {
        median(self.seconds.iter().copied())
    }

    /// The median over the snapshots of the longest write during each.
    pub(crate) fn longest(&self) -> f64 {
        median(self.longest_ms.iter().copied())
    }

    /// The median over the periods without a snapshot of the longest write during each.
    pub(crate) fn longest_before(&self) -> f64 {
        median(self.longest_before_ms.iter().copied())
    }
}

pub(crate) async fn run(flags: &Flags) -> anyhow::Result<()> {
    anyhow::ensure!(flags.rate > 0, "--rate must be at least 1");
    anyhow::ensure!(flags.snapshots > 0, "--snapshots must be at least 1");
    let measure = async |system: System, _| {
        if system.is_regency() {
            return Ok(vec![measure(flags, system).await?]);
        }
        table::progress(format_args!("{system}: snapshots are not measured"));
        Ok(Vec::new())
    };
    report::measure_each_system(&flags.common, 1, measure, print).await
}

/// Measures one Regency setup, on one cluster.
pub(crate) async fn measure(flags: &Flags, system: System) -> anyhow::Result<Measurement> {
    let size = StateSize {
        agents: flags.agents,
        tasks: flags.tasks,
        frameworks: flags.frameworks,
    };
    let mut cluster = Cluster::start(system, SnapshotPolicy::NEVER, &flags.common).await?;
    let leader = cluster.wait_until_healthy().await?;
    let client = cluster.connect_regency(leader).await?;
    table::progress(format_args!(
        "{system}: {} agents, {} tasks",
        size.agents, size.tasks
    ));
    client.fill(size).await?;
    cluster.wait_until_healthy().await?;
    let clients = cluster.leader_clients(CONNECTIONS).await?;
    let mut load = FixedRate::start(clients, flags.rate)?;
    tokio::time::sleep(WARM_UP).await;
    load.take();
    let mut before = PeriodLatencies::new();
    for _ in 0..flags.snapshots {
        tokio::time::sleep(flags.before).await;
        before.add(&load.take());
    }
    let mut meanwhile = PeriodLatencies::new();
    let mut seconds = Vec::new();
    let mut bytes = 0;
    for n in 1..=flags.snapshots {
        let snapshot = client.snapshot().await?;
        table::progress(format_args!(
            "{system}: snapshot {n}: {:.1} MB, {:.2} s",
            snapshot.bytes as f64 / 1e6,
            snapshot.seconds
        ));
        seconds.push(snapshot.seconds);
        bytes = snapshot.bytes;
        // What is on its way now may wait for what the snapshot did: it counts as well.
        if n < flags.snapshots {
            meanwhile.add(&load.take());
        }
    }
    meanwhile.add(&load.stop().await?);
    seconds.sort_by(f64::total_cmp);
    Ok(Measurement {
        system,
        size,
        bytes,
        seconds,
        normal: before.all.summary(),
        meanwhile: meanwhile.all.summary(),
        errors: before.errors.max(meanwhile.errors),
        longest_before_ms: before.sorted(),
        longest_ms: meanwhile.sorted(),
    })
}

/// Latencies of several periods.
struct PeriodLatencies {
    all: LatencyHistogram,
    longest_ms: Vec<f64>,
    /// Errors are counted from the start of the load on.
    errors: u64,
}

impl PeriodLatencies {
    fn new() -> Self {
        Self {
            all: LatencyHistogram::new(),
            longest_ms: Vec::new(),
            errors: 0,
        }
    }

    fn add(&mut self, stretch: &LoadResult) {
        self.all.add(&stretch.latencies);
        self.longest_ms.push(stretch.latencies.summary().max_ms);
        self.errors = stretch.errors;
    }

    fn sorted(mut self) -> Vec<f64> {
        self.longest_ms.sort_by(f64::total_cmp);
        self.longest_ms
    }
}

pub(crate) fn print(figures: &[Measurement]) {
    let mut table = table::new(&[
        "system",
        "agents",
        "tasks",
        "MB",
        "s",
        "p99 before",
        "longest",
        "max",
        "p99 meanwhile",
        "longest",
        "max ms",
        "errors",
    ]);
    for figure in figures {
        table.add_row([
            figure.system.to_string(),
            figure.size.agents.to_string(),
            figure.size.tasks.to_string(),
            format!("{:.1}", figure.bytes as f64 / 1e6),
            format!("{:.2}", figure.time()),
            ms(figure.normal.p99_ms),
            ms(figure.longest_before()),
            ms(figure.normal.max_ms),
            ms(figure.meanwhile.p99_ms),
            ms(figure.longest()),
            ms(figure.meanwhile.max_ms),
            figure.errors.to_string(),
        ]);
    }
    println!("{table}");
    println!("longest: the median over the snapshots of the longest write during each");
}
