//! `regency-bench services`: a benchmark of the load that many services put on the leader.
//!
//! It measures deployment time, commit latency and the leader's memory on simulated agents, first with one app and then
//! with all.

use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::cluster::Cluster;
use crate::leader::Leader;
use crate::scrape::commit_latencies;
use crate::simulated_agent::SimulatedAgent;
use crate::stats;

/// CPUs of each instance.
const CPUS: f64 = 0.1;
/// Apps that are created before their deployments are waited for.
const APPS_AT_ONCE: u32 = 50;
const LOOK_AGAIN: Duration = Duration::from_millis(2);

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    /// Number of apps.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(2..=10_000))]
    apps: u32,

    /// Number of instances per app.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=1000))]
    instances: u32,

    /// Number of simulated agents. Together they have twice the resources that are needed.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1000))]
    agents: u32,

    /// Duration of the commit latency measurement in each of the four conditions.
    #[arg(long, default_value = "4s", value_parser = humantime::parse_duration)]
    period: Duration,

    /// The `regency` binary to measure. Defaults to the one built next to this program.
    #[arg(long, value_name = "FILE")]
    regency: Option<PathBuf>,
}

pub(crate) async fn run(flags: Flags) -> anyhow::Result<()> {
    let beside = std::env::current_exe()?.with_file_name("regency");
    let cluster = Cluster::start(
        flags.regency.as_ref().unwrap_or(&beside),
        &["--agents=0".to_owned()],
    )
    .await?;
    let n_instances = flags.apps * flags.instances;
    let result = with_agents(&cluster, flags.agents, n_instances, async |leader| {
        measure(leader, &flags).await
    })
    .await;
    cluster.stop().await?;
    result
}

/// Does the work beside simulated agents, which have twice the room that so many instances need.
pub(crate) async fn with_agents(
    cluster: &Cluster,
    n_agents: u32,
    n_instances: u32,
    work: impl AsyncFnOnce(&Leader) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let leader = Leader::find(cluster).await?;
    let status = leader.get("/regency/status").await?;
    let port = status["leader"]["agent"]
        .as_str()
        .context("the leader names no port for agents")?;
    let cpus = (2.0 * CPUS * f64::from(n_instances) / f64::from(n_agents)).ceil();
    let mut agents: JoinSet<_> = (0..n_agents)
        .map(|n| {
            let agent = SimulatedAgent::new(n, cpus, std::sync::Arc::default());
            let dial = regency_agent::attach::dial(regency_tls::Connector::default());
            agent.run(vec![port.to_owned()], dial.clone(), dial)
        })
        .collect();
    let attached_work = async {
        leader
            .wait("/regency/status", LOOK_AGAIN, |status| {
                status["agents_attached"] == n_agents
            })
            .await?;
        work(&leader).await
    };
    tokio::select! {
        result = attached_work => result,
        Some(ended) = agents.join_next() => ended?.context("an agent was lost; the figures are of no use"),
    }
}

async fn measure(leader: &Leader, flags: &Flags) -> anyhow::Result<()> {
    leader.create(0..1, flags.instances).await?;
    println!("with one app:");
    let few = leader.sample(flags.period).await?;
    let begun = Instant::now();
    leader.create(1..flags.apps, flags.instances).await?;
    let took = begun.elapsed();
    let apps = leader.get("/v2/apps").await?;
    let apps = apps["apps"].as_array().context("/v2/apps has no list")?;
    let running: u64 = apps
        .iter()
        .filter_map(|app| app["tasksRunning"].as_u64())
        .sum();
    ensure!(
        running == u64::from(flags.apps * flags.instances),
        "{running} instances run"
    );
    println!(
        "\nwith {} apps and {running} instances, which were created in {took:.1?}:",
        apps.len()
    );
    let many = leader.sample(flags.period).await?;
    println!("\nall apps / one app:");
    for ((name, many), (_, few)) in many.into_iter().zip(few) {
        println!("{name:<32} {:.2}", many / few);
    }
    Ok(())
}

impl Leader {
    /// Measures and prints the current results, and returns the medians and the memory by name.
    async fn sample(&self, period: Duration) -> anyhow::Result<Vec<(&'static str, f64)>> {
        let idle = commit_latencies(&self.address, Instant::now() + period).await?;
        let end = Instant::now() + period;
        let (busy, steps) =
            tokio::try_join!(commit_latencies(&self.address, end), self.restarts(end))?;
        let mut sample = Vec::new();
        for (name, mut times) in [
            ("commit, idle", idle),
            ("commit, during deployments", busy),
            ("deployment step", steps),
        ] {
            stats::print(name, &mut times);
            sample.push((name, stats::quantile(&times, 50).as_secs_f64()));
        }
        let mib = crate::raft::resident_mib_of(self.pid)?;
        println!("{:<32} {mib:.0} MiB", "resident memory");
        sample.push(("resident memory", mib));
        Ok(sample)
    }

    /// Replaces all instances of the first app, again and again: each is a deployment of one step.
    async fn restarts(&self, end: Instant) -> anyhow::Result<Vec<Duration>> {
        let mut took = Vec::new();
        let mut last = Value::Null;
        while took.is_empty() || Instant::now() < end {
            let begun = Instant::now();
            let deployment = self.post("/v2/apps/app-0/restart", &json!({})).await?;
            ensure!(
                deployment != last,
                "a restart was taken for a repetition of {last}"
            );
            self.wait_for_deployments(LOOK_AGAIN).await?;
            took.push(begun.elapsed());
            last = deployment;
        }
        Ok(took)
    }

    pub(crate) async fn create(&self, numbers: Range<u32>, instances: u32) -> anyhow::Result<()> {
        for first in numbers.clone().step_by(APPS_AT_ONCE as usize) {
            self.create_at_once(first..numbers.end.min(first + APPS_AT_ONCE), instances)
                .await?;
        }
        Ok(())
    }

    async fn create_at_once(&self, numbers: Range<u32>, instances: u32) -> anyhow::Result<()> {
        for n in numbers {
            // Without a check, each deployment would wait five seconds.
            let app = json!({
                "id": format!("/app-{n}"), "cmd": "sleep 3600", "cpus": CPUS, "mem": 32, "instances": instances,
                "healthChecks": [{"protocol": "TCP"}],
            });
            self.post("/v2/apps", &app).await?;
        }
        self.wait_for_deployments(LOOK_AGAIN * 10).await
    }
}
