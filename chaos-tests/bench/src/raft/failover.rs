//! `regency-bench raft failover`: the gap in acknowledged writes when the leader is killed, frozen or unplugged, or
//! transfers leadership.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use regency_chaos::namespaces::Namespaces;
use serde::Serialize;
use tokio::sync::mpsc;

use super::cluster::{Cluster, MEMBERS, SnapshotPolicy};
use super::flags::CommonFlags;
use super::latency::{LatencyHistogram, LatencySummary, ms};
use super::probe::{Ack, Probes};
use super::report;
use super::retrying_client::{RequestCounts, RetryingClient};
use super::system::System;
use super::table;
use crate::stats;

/// Time limit of one trial; the run fails beyond it.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(60);
/// Consecutive acknowledgements after which writes count as steady.
const STEADY: u32 = 20;
/// Interval between writes to each member while the leader fails.
const WRITE_EVERY: Duration = Duration::from_millis(4);
/// Interval between writes to each member during a leadership transfer, which is faster. Also the interval between a
/// client's requests.
const WRITE_EVERY_AT_HAND_OVER: Duration = Duration::from_millis(1);
/// Factor on the number of trials for transfers, which are quick, so that the p99 is not the worst of a few.
const HAND_OVERS: u32 = 5;
/// Minimum number of trials per fault, however long they take.
const TRIALS_MIN: u32 = 5;

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    pub(crate) common: CommonFlags,

    /// Number of faults of each kind, all in one cluster. There are five times as many leadership transfers.
    #[arg(long, default_value_t = 20)]
    pub(crate) trials: u32,

    /// Faults to apply to the leader.
    #[arg(long, value_delimiter = ',', default_value = "kill,freeze,hand-over")]
    pub(crate) ways: Vec<LeaderFault>,

    /// Time between the recovery of all members and the next fault.
    #[arg(long, default_value = "0s", value_name = "DURATION", value_parser = humantime::parse_duration)]
    pub(crate) pause: Duration,

    /// Time after which no further trial of one fault and system starts, once 5 have run. The number of trials is
    /// reported. No limit by default.
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    pub(crate) limit: Option<Duration>,
}

/// The fault applied to the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum LeaderFault {
    /// SIGKILL.
    Kill,
    /// SIGSTOP: the sockets stay open without a response.
    Freeze,
    /// Loss of all its packets. Needs root and iproute2.
    Unplug,
    /// Leadership transfer.
    HandOver,
}

impl LeaderFault {
    fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill -9",
            Self::Freeze => "SIGSTOP",
            Self::Unplug => "unplugged",
            Self::HandOver => "hand-over",
        }
    }

    fn trials(self, trials: u32) -> u32 {
        match self {
            Self::Kill | Self::Freeze | Self::Unplug => trials,
            Self::HandOver => trials.saturating_mul(HAND_OVERS),
        }
    }
}

/// The result of all trials of one fault with one system.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Measurement {
    pub(crate) system: System,
    pub(crate) way: LeaderFault,
    /// After a failure: until the first acknowledgement of a write that was sent after it.
    /// At a hand-over: the longest time between two acknowledgements.
    pub(crate) gap: LatencySummary,
    /// The gap of each trial, in their order.
    pub(crate) gaps_ms: Vec<f64>,
    /// The median of the last five gaps over that of the first five; `null` with fewer than ten.
    pub(crate) slowdown: Option<f64>,
    /// For leadership transfers: the writes with an unknown outcome. Writes refused because the member was not the
    /// leader are not counted: they are safe to retry.
    pub(crate) unknown: u64,
    /// At hand-overs: requests of a client that tries a failed one once more.
    pub(crate) requests: RequestCounts,
}

pub(crate) async fn run(flags: &Flags) -> anyhow::Result<()> {
    anyhow::ensure!(flags.trials > 0, "--trials must be at least 1");
    let measure = async |system, _| {
        let mut figures = Vec::new();
        measure(flags, system, &mut figures).await?;
        Ok(figures)
    };
    report::measure_each_system(&flags.common, 1, measure, print).await
}

/// Runs all trials of one system, in one cluster. The result for each fault is appended as soon as it is complete.
pub(crate) async fn measure(
    flags: &Flags,
    system: System,
    figures: &mut Vec<Measurement>,
) -> anyhow::Result<()> {
    let namespaces = match flags.ways.contains(&LeaderFault::Unplug) {
        true => Some(Namespaces::create(u16::try_from(MEMBERS)?)?),
        false => None,
    };
    let mut cluster =
        Cluster::start_in(namespaces, system, SnapshotPolicy::default(), &flags.common).await?;
    for &way in &flags.ways {
        let begun = Instant::now();
        let mut gaps = LatencyHistogram::new();
        let mut gaps_ms = Vec::new();
        let mut unknown = 0;
        let mut requests = RequestCounts::default();
        for trial in 1..=way.trials(flags.trials) {
            if trial > TRIALS_MIN && flags.limit.is_some_and(|limit| begun.elapsed() >= limit) {
                break;
            }
            tokio::time::sleep(flags.pause).await;
            let one = tokio::time::timeout(TRIAL_TIMEOUT, run_trial(&mut cluster, way))
                .await
                .with_context(|| format!("{system}, {}: trial {trial} hangs", way.name()))??;
            table::progress(format_args!(
                "{system}: {} {trial}: {} ms",
                way.name(),
                ms(one.gap.as_secs_f64() * 1000.0)
            ));
            gaps_ms.push(one.gap.as_secs_f64() * 1000.0);
            gaps.record(one.gap);
            unknown += one.unknown;
            requests += one.requests;
        }
        figures.push(Measurement {
            system,
            way,
            gap: gaps.summary(),
            slowdown: stats::slowdown(&gaps_ms),
            gaps_ms,
            unknown,
            requests,
        });
    }
    Ok(())
}

/// The result of one trial.
struct Trial {
    gap: Duration,
    unknown: u64,
    requests: RequestCounts,
}

impl Trial {
    fn from_gap(gap: Duration) -> Self {
        Self {
            gap,
            unknown: 0,
            requests: RequestCounts::default(),
        }
    }
}

async fn run_trial(cluster: &mut Cluster, way: LeaderFault) -> anyhow::Result<Trial> {
    let leader = cluster.wait_until_healthy().await?;
    let every = match way {
        LeaderFault::HandOver => WRITE_EVERY_AT_HAND_OVER,
        LeaderFault::Kill | LeaderFault::Freeze | LeaderFault::Unplug => WRITE_EVERY,
    };
    let (probes, mut acks) = Probes::start(cluster, every);
    wait_until_steady(&mut acks).await?;
    let result = match way {
        LeaderFault::Kill => {
            cluster.kill_now(leader)?;
            let gap = first_after(&mut acks, leader, Instant::now()).await?;
            drop(probes);
            cluster.kill(leader).await?;
            cluster.restart(leader)?;
            Trial::from_gap(gap)
        }
        LeaderFault::Freeze => {
            cluster.freeze(leader)?;
            let gap = first_after(&mut acks, leader, Instant::now()).await;
            // Thaw regardless of the result: a frozen process cannot be stopped gracefully.
            cluster.thaw(leader)?;
            drop(probes);
            Trial::from_gap(gap?)
        }
        LeaderFault::Unplug => {
            let link = cluster.network_link(leader)?;
            let begun = Instant::now();
            let _unplugged = link.disconnect()?;
            // Packets stop at some time during that call. All of it counts, but no write that was sent during it.
            let disconnected = Instant::now();
            let gap = first_after(&mut acks, leader, disconnected).await?;
            drop(probes);
            Trial::from_gap(disconnected - begun + gap)
        }
        LeaderFault::HandOver => {
            let to = (leader + 1) % MEMBERS;
            let requests = RetryingClient::start(cluster, leader, every).await?;
            let begun = Instant::now();
            cluster.hand_over(leader, to).await?;
            let gap = longest_gap(&mut acks, begun, Instant::now()).await?;
            Trial {
                gap,
                unknown: probes.unknown(),
                requests: requests.finish().await?,
            }
        }
    };
    cluster.wait_until_healthy().await?;
    Ok(result)
}

/// Waits until writes are acknowledged in a row.
async fn wait_until_steady(acks: &mut mpsc::UnboundedReceiver<Ack>) -> anyhow::Result<()> {
    for _ in 0..STEADY {
        acks.recv().await.context("nobody writes")?;
    }
    Ok(())
}

/// From `begun` to the first acknowledgement, by another member than the victim, of a write that
/// was sent after `begun`.
async fn first_after(
    acks: &mut mpsc::UnboundedReceiver<Ack>,
    victim: usize,
    begun: Instant,
) -> anyhow::Result<Duration> {
    loop {
        let ack = acks.recv().await.context("nobody writes")?;
        if ack.member != victim && ack.sent >= begun {
            return Ok(ack.acknowledged - begun);
        }
    }
}

/// The longest time between two acknowledgements from just before `begun` until writes that were sent
/// after `done` are acknowledged steadily. By whom does not count: on a starved machine another member
/// than the one that was asked to may win the election, or the next.
async fn longest_gap(
    acks: &mut mpsc::UnboundedReceiver<Ack>,
    begun: Instant,
    done: Instant,
) -> anyhow::Result<Duration> {
    let mut times = BTreeSet::new();
    let mut sent_after = 0;
    while sent_after < STEADY {
        let ack = acks.recv().await.context("nobody writes")?;
        times.insert(ack.acknowledged);
        if ack.sent >= done {
            sent_after += 1;
        }
    }
    let times: Vec<Instant> = times.into_iter().collect();
    Ok(longest_between(&times, begun))
}

/// The longest distance between two neighbours of which the later is after `from`.
fn longest_between(times: &[Instant], from: Instant) -> Duration {
    times
        .windows(2)
        .filter(|pair| pair[1] >= from)
        .map(|pair| pair[1] - pair[0])
        .max()
        .unwrap_or_default()
}

pub(crate) fn print(figures: &[Measurement]) {
    let mut table = table::new(&[
        "leader", "system", "trials", "p50 ms", "p90 ms", "p99 ms", "max ms", "slowdown", "failed",
    ]);
    let mut sorted: Vec<&Measurement> = figures.iter().collect();
    sorted.sort_by_key(|figure| figure.way);
    for figure in sorted {
        table.add_row([
            figure.way.name().to_owned(),
            figure.system.to_string(),
            figure.gap.n.to_string(),
            ms(figure.gap.p50_ms),
            ms(figure.gap.p90_ms),
            ms(figure.gap.p99_ms),
            ms(figure.gap.max_ms),
            figure
                .slowdown
                .map(|ratio| format!("{ratio:.2}"))
                .unwrap_or_default(),
            match figure.way {
                LeaderFault::HandOver => {
                    let RequestCounts {
                        sent,
                        retried,
                        failed,
                        ..
                    } = &figure.requests;
                    format!("{failed}/{retried}/{sent}")
                }
                LeaderFault::Kill | LeaderFault::Freeze | LeaderFault::Unplug => String::new(),
            },
        ]);
    }
    println!("{table}");
    println!("{}", stats::SLOWDOWN_LEGEND);
    println!("failed: requests that failed twice / that were tried again / of all sent");
    for figure in figures {
        if let Some(failure) = &figure.requests.first_failure {
            println!("{}: first failure: {failure}", figure.system);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_that_ended_before_does_not_count() {
        let origin = Instant::now();
        let at = |ms| origin + Duration::from_millis(ms);
        let times = [at(0), at(50), at(52), at(60), at(61)];
        assert_eq!(longest_between(&times, at(51)), Duration::from_millis(8));
        assert_eq!(longest_between(&times, at(50)), Duration::from_millis(50));
        assert_eq!(longest_between(&times[..1], at(0)), Duration::ZERO);
    }
}
