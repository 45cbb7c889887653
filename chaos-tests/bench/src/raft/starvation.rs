//! `regency-bench raft starvation`: the number of elections on a machine that is busy with other work.
//!
//! No member is killed, so every election is spurious. All systems run at the same time, under the same load.

use std::time::{Duration, Instant};

use serde::Serialize;
use tokio::sync::mpsc::UnboundedReceiver;

use super::busy_machine::BusyMachine;
use super::cluster::{Cluster, SnapshotPolicy};
use super::flags::CommonFlags;
use super::host::HostProfile;
use super::latency::ms;
use super::probe::{Ack, Probes};
use super::system::System;
use super::{report, table};

/// Interval between writes to each member.
const WRITE_EVERY: Duration = Duration::from_millis(50);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
#[command(mut_arg("systems", |systems| systems
    .help("The systems to measure, all at once. Those that are not installed are left out")))]
pub(crate) struct Flags {
    #[command(flatten)]
    common: CommonFlags,

    /// Duration of the background load.
    #[arg(long = "for", default_value = "10m", value_parser = humantime::parse_duration)]
    span: Duration,

    /// CPU-bound processes per processor. One more process writes to the members' disk.
    #[arg(long, default_value_t = 3)]
    busy: usize,
}

/// The result for one system.
#[derive(Debug, Serialize)]
struct Measurement {
    system: System,
    seconds: f64,
    /// By how much the term rose.
    elections: u64,
    /// The longest time between two acknowledgements.
    longest_gap_ms: f64,
}

struct Contender {
    cluster: Cluster,
    first_term: u64,
    acks: UnboundedReceiver<Ack>,
    _probes: Probes,
}

pub(crate) async fn run(flags: &Flags) -> anyhow::Result<()> {
    let dir = flags.common.dir();
    let host = HostProfile::measure(&dir)?;
    if !flags.common.json {
        host.print();
    }
    let mut contenders = Vec::new();
    for system in flags.common.systems() {
        let mut cluster = Cluster::start(system, SnapshotPolicy::default(), &flags.common).await?;
        let first_term = term(&mut cluster).await?;
        let (probes, acks) = Probes::start(&cluster, WRITE_EVERY);
        contenders.push(Contender {
            cluster,
            first_term,
            acks,
            _probes: probes,
        });
    }
    let n_processors = std::thread::available_parallelism()?.get();
    let mut machine = BusyMachine::start(flags.busy * n_processors, &dir)?;
    let begun = Instant::now();
    while let Some(left) = flags.span.checked_sub(begun.elapsed()) {
        table::progress(format_args!("busy for another {left:.0?}"));
        tokio::time::sleep(left.min(PROGRESS_INTERVAL)).await;
        machine.check()?;
    }
    let ended = Instant::now();
    drop(machine);

    let mut figures = Vec::new();
    for mut contender in contenders {
        let acks = std::iter::from_fn(|| contender.acks.try_recv().ok());
        let longest_gap = longest_gap(begun, ended, acks.map(|ack| ack.acknowledged));
        figures.push(Measurement {
            system: contender.cluster.system,
            seconds: (ended - begun).as_secs_f64(),
            elections: term(&mut contender.cluster).await? - contender.first_term,
            longest_gap_ms: longest_gap.as_secs_f64() * 1000.0,
        });
    }
    report::print(&flags.common, &host, &figures, &[], print)
}

async fn term(cluster: &mut Cluster) -> anyhow::Result<u64> {
    let leader = cluster.wait_until_healthy().await?;
    Ok(cluster.connect(leader).await?.term().await?)
}

fn longest_gap(begun: Instant, ended: Instant, acks: impl Iterator<Item = Instant>) -> Duration {
    let mut times: Vec<Instant> = acks.map(|at| at.clamp(begun, ended)).collect();
    times.extend([begun, ended]);
    times.sort_unstable();
    let gaps = times.windows(2).map(|pair| pair[1] - pair[0]);
    gaps.max().unwrap_or_default()
}

fn print(figures: &[Measurement]) {
    let mut table = table::new(&["system", "s", "elections", "longest gap ms"]);
    for figure in figures {
        table.add_row([
            figure.system.to_string(),
            format!("{:.0}", figure.seconds),
            figure.elections.to_string(),
            ms(figure.longest_gap_ms),
        ]);
    }
    println!("{table}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_busy_time_counts_and_its_end_closes_a_gap() {
        let first = Instant::now();
        let at = |ms| first + Duration::from_millis(ms);
        let longest = |acks: &[u64]| longest_gap(at(900), at(1_500), acks.iter().map(|ms| at(*ms)));
        assert_eq!(longest(&[0, 1_300, 1_000, 1_400]).as_millis(), 300);
        assert_eq!(longest(&[1_000, 9_000]).as_millis(), 500);
    }
}
