//! `regency-bench scrape`: a benchmark of the cost of scraping the leader's metrics.
//!
//! It measures CPU time per committed write and writes per second, with and without scrapes, in pairs of consecutive
//! periods.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use regency_client::Http;
use tokio::task::JoinSet;

use crate::cluster::Cluster;
use crate::leader::Leader;
use crate::raft::cpu_of;
use crate::{services, stats};

const WORKLOADS_PATH: &str = "/metrics/workloads";
const APPS_PER_AGENT: u32 = 100;
const N_IDLE_SCRAPES: u32 = 10;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The headers that Prometheus sends.
const SCRAPE_HEADERS: [(&str, &str); 2] = [
    ("Accept", "text/plain;version=0.0.4"),
    ("Accept-Encoding", "gzip"),
];

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    /// Number of pairs of periods.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    pairs: u32,

    /// Length of each period.
    #[arg(long, default_value = "5s", value_parser = humantime::parse_duration)]
    period: Duration,

    /// Time between two scrapes.
    #[arg(long, default_value = "1s", value_parser = humantime::parse_duration)]
    every: Duration,

    /// Run so many apps of one instance on simulated agents, and scrape /metrics/workloads instead of /metrics.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    apps: Option<u32>,

    /// Number of clients that write to the leader, each with one request in flight.
    #[arg(long, default_value_t = 16)]
    clients: usize,

    /// The `regency` binary to measure. Defaults to the one built next to this program.
    #[arg(long, value_name = "FILE")]
    regency: Option<PathBuf>,
}

pub(crate) async fn run(flags: Flags) -> anyhow::Result<()> {
    let binary = match &flags.regency {
        Some(path) => path.clone(),
        None => std::env::current_exe()?.with_file_name("regency"),
    };
    let without_agents = Vec::from_iter(flags.apps.map(|_| "--agents=0".to_owned()));
    let cluster = Cluster::start(&binary, &without_agents).await?;
    let result = match flags.apps {
        None => measure(&cluster, &flags, "/metrics").await,
        Some(n_apps) => {
            let work = async |leader: &Leader| {
                leader.create(0..n_apps, 1).await?;
                measure_idle_scrapes(leader, n_apps).await?;
                measure(&cluster, &flags, WORKLOADS_PATH).await
            };
            services::with_agents(&cluster, n_apps.div_ceil(APPS_PER_AGENT), n_apps, work).await
        }
    };
    cluster.stop().await?;
    result
}

async fn measure_idle_scrapes(leader: &Leader, n_apps: u32) -> anyhow::Result<()> {
    let http = Http::default();
    let text = http
        .get(&leader.address, WORKLOADS_PATH, ANSWER_TIMEOUT)
        .await?
        .text();
    let n_serving = text
        .lines()
        .filter(|it| it.ends_with(r#"state="serving"} 1"#))
        .count();
    ensure!(
        n_serving == n_apps as usize,
        "{n_serving} of {n_apps} apps have a series with a serving instance"
    );
    let pid = leader.pid.to_string();
    let before = cpu_of(&pid)?;
    for _ in 0..N_IDLE_SCRAPES {
        scrape_once(&http, &leader.address, WORKLOADS_PATH).await?;
    }
    let cpu = cpu_of(&pid)?.saturating_sub(before) / N_IDLE_SCRAPES;
    println!(
        "{n_apps} apps, {} bytes: a scrape of the idle leader takes {cpu:.1?} of its processor time\n",
        text.len()
    );
    Ok(())
}

/// The work of a master in one period.
struct Period {
    cpu: Duration,
    writes: u64,
    took: Duration,
    scrapes: Vec<Duration>,
}

impl Period {
    fn cpu_per_write(&self) -> f64 {
        self.cpu.as_secs_f64() / self.writes as f64
    }

    fn writes_per_second(&self) -> f64 {
        self.writes as f64 / self.took.as_secs_f64()
    }
}

async fn measure(cluster: &Cluster, flags: &Flags, path: &str) -> anyhow::Result<()> {
    let (leader, term) = cluster.whole().await?;
    let master = cluster.masters.iter().find(|master| master.id == leader);
    let address = &master.context("the leader is not one of them")?.http;
    let pid = cluster.pid(leader)?.to_string();
    let written = Arc::new(AtomicU64::new(0));
    let mut clients = JoinSet::new();
    for client in 0..flags.clients {
        clients.spawn(write(address.clone(), client, Arc::clone(&written)));
    }
    let period = async |with_scrapes: bool| -> anyhow::Result<Period> {
        let begun = Instant::now();
        let cpu = cpu_of(&pid)?;
        let writes = written.load(Ordering::Relaxed);
        let mut scrapes = Vec::new();
        if with_scrapes {
            let scraping = scrape(address, path, flags.every, &mut scrapes);
            if let Ok(failed) = tokio::time::timeout(flags.period, scraping).await {
                failed?;
            }
        } else {
            tokio::time::sleep(flags.period).await;
        }
        let writes = written.load(Ordering::Relaxed) - writes;
        ensure!(writes > 0, "nothing was written for {:?}", flags.period);
        Ok(Period {
            cpu: cpu_of(&pid)?.saturating_sub(cpu),
            writes,
            took: begun.elapsed(),
            scrapes,
        })
    };
    period(false).await?;
    let mut cpu = Vec::new();
    let mut rate = Vec::new();
    let mut scrapes = Vec::new();
    let mut cpu_of_scrapes = 0.0;
    for pair in 0..flags.pairs {
        // Each is first as often as second.
        let is_first = pair % 2 == 0;
        let one = period(is_first).await?;
        let other = period(!is_first).await?;
        let (with, without) = if is_first { (one, other) } else { (other, one) };
        cpu.push(with.cpu_per_write() / without.cpu_per_write());
        rate.push(with.writes_per_second() / without.writes_per_second());
        // What its writes did not need.
        cpu_of_scrapes += with.cpu.as_secs_f64() - with.writes as f64 * without.cpu_per_write();
        println!(
            "pair {:>3}: {:>7.0} writes/s, {:>6.1} us of processor time each; scraped {:>7.0} and {:>6.1}",
            pair + 1,
            without.writes_per_second(),
            without.cpu_per_write() * 1e6,
            with.writes_per_second(),
            with.cpu_per_write() * 1e6,
        );
        scrapes.extend(with.scrapes);
    }
    clients.shutdown().await;
    if cluster.whole().await? != (leader, term) {
        bail!("the leader changed; the figures are of no use");
    }
    println!();
    stats::print_ratio("processor time per write, with / without", &mut cpu);
    stats::print_ratio("writes per second, with / without", &mut rate);
    println!(
        "processor time of a scrape                 {:.1} ms",
        cpu_of_scrapes * 1e3 / scrapes.len() as f64
    );
    stats::print("a scrape under load", &mut scrapes);
    Ok(())
}

/// Never returns without an error.
async fn scrape(
    address: &str,
    path: &str,
    every: Duration,
    took: &mut Vec<Duration>,
) -> anyhow::Result<()> {
    let http = Http::default();
    let mut tick = tokio::time::interval(every);
    loop {
        tick.tick().await;
        let begun = Instant::now();
        scrape_once(&http, address, path).await?;
        took.push(begun.elapsed());
    }
}

async fn scrape_once(http: &Http, address: &str, path: &str) -> anyhow::Result<()> {
    let answer = http.get_with(address, path, &SCRAPE_HEADERS, ANSWER_TIMEOUT);
    let status = answer.await?.status;
    ensure!(status.is_success(), "{path} answers {status}");
    Ok(())
}

/// Commits changes of a weight, one after the other, for ever.
async fn write(address: String, client: usize, written: Arc<AtomicU64>) {
    let http = Http::default();
    for weight in (1..=9).cycle() {
        if set_weight(&http, &address, client, weight).await.is_ok() {
            written.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// The sorted latencies of small commits until `end`, with pauses, so that they are no load themselves.
pub(crate) async fn commit_latencies(leader: &str, end: Instant) -> anyhow::Result<Vec<Duration>> {
    let http = Http::default();
    let mut took = Vec::new();
    while took.is_empty() || Instant::now() < end {
        let begun = Instant::now();
        set_weight(&http, leader, 0, took.len() + 1).await?;
        took.push(begun.elapsed());
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    took.sort();
    Ok(took)
}

/// Commits one small entry: the weight of a client's role.
async fn set_weight(
    http: &Http,
    address: &str,
    client: usize,
    weight: usize,
) -> anyhow::Result<()> {
    let headers = [("Content-Type", "application/json")];
    let body = format!(
        r#"{{"type":"UPDATE_WEIGHTS","update_weights":{{"weight_infos":[{{"role":"bench-{client}","weight":{weight}}}]}}}}"#
    );
    let answer = http
        .post(address, "/api/v1", &headers, body.into(), ANSWER_TIMEOUT)
        .await?;
    ensure!(
        answer.status.is_success(),
        "a write is refused: {}",
        answer.text()
    );
    Ok(())
}
