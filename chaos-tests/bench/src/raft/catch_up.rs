//! `regency-bench raft catch-up`: the time that a restarted master needs to catch up with the log, and the effect on
//! write latency.

use std::time::{Duration, Instant};

use serde::Serialize;

use super::cluster::{Cluster, MEMBERS, SnapshotPolicy};
use super::flags::CommonFlags;
use super::latency::{LatencySummary, ms};
use super::load::FixedRate;
use super::report;
use super::system::System;
use super::table;

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    pub(crate) common: CommonFlags,

    /// Writes per second throughout the run.
    #[arg(long, default_value_t = 10_000)]
    pub(crate) rate: u64,

    /// Downtime of the master.
    #[arg(long, default_value = "60s", value_parser = humantime::parse_duration)]
    pub(crate) down: Duration,

    /// Duration of the baseline measurement before the master is stopped.
    #[arg(long, default_value = "10s", value_parser = humantime::parse_duration)]
    pub(crate) before: Duration,

    /// Measure only the default snapshot policy, and skip the run with all commits in the log.
    #[arg(long)]
    pub(crate) default_log_only: bool,
}

const CONNECTIONS: usize = 8;
const WARM_UP: Duration = Duration::from_secs(2);
const LOOK_AGAIN: Duration = Duration::from_millis(10);
/// Longest wait for the master to catch up.
const PATIENCE: Duration = Duration::from_secs(300);

/// The result for one system under one snapshot policy.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Measurement {
    pub(crate) system: System,
    /// Whether snapshots were off, so that it was caught up from the log alone.
    pub(crate) all_in_log: bool,
    /// Commits it had missed when it was started.
    pub(crate) missed: u64,
    /// Commits it should have missed at the rate that was asked for.
    pub(crate) asked: u64,
    /// From the start of its process until it had applied what was committed at that moment.
    pub(crate) seconds: f64,
    /// The write latency before the master went down.
    pub(crate) normal: LatencySummary,
    /// The write latency while the master was down.
    pub(crate) while_down: LatencySummary,
    /// The write latency from the master's start until it had caught up.
    pub(crate) meanwhile: LatencySummary,
    pub(crate) errors: u64,
    pub(crate) first_error: Option<String>,
}

pub(crate) async fn run(flags: &Flags) -> anyhow::Result<()> {
    anyhow::ensure!(flags.rate > 0, "--rate must be at least 1");
    let measure = async |system: System, _| {
        if system.is_regency() {
            return measure(flags, system).await;
        }
        table::progress(format_args!("{system}: catching up is not measured"));
        Ok(Vec::new())
    };
    report::measure_each_system(&flags.common, 1, measure, print).await
}

impl Measurement {
    /// Whether the load was what it should be; otherwise it was too easy.
    pub(crate) fn is_loaded(&self) -> bool {
        self.errors == 0 && self.missed as f64 >= self.asked as f64 * 0.9
    }

    /// Returns the factor by which writes slowed down while the master caught up; NaN when there were no writes.
    pub(crate) fn slowdown(&self) -> f64 {
        match self.meanwhile.n {
            0 => f64::NAN,
            _ => self.meanwhile.p99_ms / self.normal.p99_ms,
        }
    }
}

/// Both policies, each on a cluster of its own.
pub(crate) async fn measure(flags: &Flags, system: System) -> anyhow::Result<Vec<Measurement>> {
    let mut figures = vec![measure_policy(flags, system, false).await?];
    if !flags.default_log_only {
        figures.push(measure_policy(flags, system, true).await?);
    }
    Ok(figures)
}

async fn measure_policy(
    flags: &Flags,
    system: System,
    all_in_log: bool,
) -> anyhow::Result<Measurement> {
    let policy = if all_in_log {
        SnapshotPolicy::NEVER
    } else {
        SnapshotPolicy::default()
    };
    let mut cluster = Cluster::start(system, policy, &flags.common).await?;
    let leader = cluster.wait_until_healthy().await?;
    let victim = (leader + 1) % MEMBERS;
    // Another leader would be seen as errors.
    let leading = cluster.connect_regency(leader).await?;
    let clients = cluster.leader_clients(CONNECTIONS).await?;
    table::progress(format_args!("{system}: {} per second", flags.rate));
    let mut load = FixedRate::start(clients, flags.rate)?;
    tokio::time::sleep(WARM_UP).await;
    load.take();
    tokio::time::sleep(flags.before).await;
    let normal = load.take();

    table::progress(format_args!(
        "{system}: one master down for {:?}",
        flags.down
    ));
    cluster.kill(victim).await?;
    let went_down_at = leading.status().await?.committed_index;
    tokio::time::sleep(flags.down).await;
    let while_down = load.take();

    let missed = leading.status().await?.committed_index;
    let missed = missed.saturating_sub(went_down_at);
    let begun = Instant::now();
    cluster.restart(victim)?;
    loop {
        let committed = leading.status().await?.committed_index;
        let applied = match cluster.connect_regency(victim).await {
            Ok(client) => client.status().await.map_or(0, |told| told.applied_index),
            Err(_) => 0,
        };
        if applied >= committed {
            break;
        }
        anyhow::ensure!(
            begun.elapsed() < PATIENCE,
            "{system}: after {PATIENCE:?} the master has applied {applied} of {committed}"
        );
        tokio::time::sleep(LOOK_AGAIN).await;
    }
    let seconds = begun.elapsed().as_secs_f64();
    let meanwhile = load.take();
    let last = load.stop().await?;
    Ok(Measurement {
        system,
        all_in_log,
        missed,
        asked: (flags.rate as f64 * flags.down.as_secs_f64()) as u64,
        seconds,
        normal: normal.latencies.summary(),
        while_down: while_down.latencies.summary(),
        meanwhile: meanwhile.latencies.summary(),
        errors: last.errors,
        first_error: last.first_error,
    })
}

pub(crate) fn print(figures: &[Measurement]) {
    let mut table = table::new(&[
        "system",
        "log",
        "missed",
        "level after s",
        "p99 before",
        "down",
        "meanwhile ms",
        "errors",
    ]);
    for figure in figures {
        table.add_row([
            figure.system.to_string(),
            if figure.all_in_log { "all" } else { "default" }.to_owned(),
            figure.missed.to_string(),
            format!("{:.2}", figure.seconds),
            ms(figure.normal.p99_ms),
            ms(figure.while_down.p99_ms),
            ms(figure.meanwhile.p99_ms),
            figure.errors.to_string(),
        ]);
    }
    println!("{table}");
    for figure in figures {
        if let Some(error) = &figure.first_error {
            println!("{}: first error: {error}", figure.system);
        }
    }
}
