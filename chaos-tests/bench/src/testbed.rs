//! Three real masters with a fleet of simulated agents, and the apps and runs that scenarios give them.

use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::ensure;
use nix::sys::signal::Signal;
use serde_json::json;
use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::fleet::{self, Fleet};
use crate::leader::Leader;
use crate::raft::{cpu_of, table};
use crate::simulated_agent::AgentCounts;

pub(crate) const AGENT_CPUS: f64 = 4.0;
const PATIENCE: Duration = Duration::from_secs(1800);
const POLL_INTERVAL: Duration = Duration::from_millis(2);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct Testbed {
    cluster: Cluster,
    fleet: Fleet,
    pub(crate) leader: Leader,
    /// From the start of all agents until the last was attached.
    pub(crate) registration: Duration,
    term: u64,
}

/// The cost of the return of all agents to a new leader.
pub(crate) struct Failover {
    pub(crate) took: Duration,
    pub(crate) n_attempts: u64,
    pub(crate) cpu_of_masters: Duration,
    pub(crate) cpu_of_agents: Duration,
}

impl Testbed {
    pub(crate) async fn start(program: &Path, n_agents: u32) -> anyhow::Result<Self> {
        Self::start_with_cpus(program, n_agents, AGENT_CPUS).await
    }

    pub(crate) async fn start_with_cpus(
        program: &Path,
        n_agents: u32,
        cpus: f64,
    ) -> anyhow::Result<Self> {
        let per_connection = fleet::agents_per_connection(n_agents, 1)?;
        let args = [
            "--agents=0",
            "--no-restart",
            "--master-flag=--timing=wan",
            "--master-flag=--max-running-deployments=1000",
        ];
        let cluster = Cluster::start(program, &args.map(str::to_owned)).await?;
        let (_, term) = cluster.whole().await?;
        let leader = Leader::find(&cluster).await?;
        leader
            .wait("/regency/status", POLL_INTERVAL, |it| {
                it["feature_level"] == it["feature_level_max"]
            })
            .await?;
        let ports = fleet::agent_ports(&leader.get("/regency/status").await?)?;
        let began = Instant::now();
        let mut testbed = Self {
            fleet: Fleet::start(&ports, n_agents, cpus, per_connection)?,
            cluster,
            leader,
            registration: Duration::ZERO,
            term,
        };
        testbed
            .wait_for("agents", n_agents.into(), |it| &it.attached)
            .await?;
        testbed.registration = began.elapsed();
        Ok(testbed)
    }

    /// Fails if the figures are not those of one leader.
    pub(crate) async fn stop(self) -> anyhow::Result<()> {
        let status = self.leader.get("/regency/status").await?;
        drop(self.fleet);
        self.cluster.stop().await?;
        ensure!(status["term"] == self.term, "the leader has changed");
        Ok(())
    }

    pub(crate) fn n_launches(&self) -> u64 {
        self.fleet.counts.launches.load(Relaxed)
    }

    pub(crate) async fn wait_for_launches(&mut self, wanted: u64) -> anyhow::Result<()> {
        self.wait_for("launches", wanted, |it| &it.launches).await
    }

    pub(crate) async fn wait_for_acknowledgements(&mut self, wanted: u64) -> anyhow::Result<()> {
        self.wait_for("acknowledgements", wanted, |it| &it.acknowledgements)
            .await
    }

    /// Kills the leader, and waits until all agents are attached to the next one.
    pub(crate) async fn fail_over(mut self) -> anyhow::Result<Failover> {
        let (leader, _) = self.cluster.whole().await?;
        let survivors = self.cluster.masters.iter().filter(|it| it.id != leader);
        let survivors: Vec<i32> = survivors
            .map(|it| self.cluster.pid(it.id))
            .collect::<Result<_, _>>()?;
        let cpu_of_masters = || -> anyhow::Result<Duration> {
            survivors.iter().map(|pid| cpu_of(&pid.to_string())).sum()
        };
        let n_earlier_attempts = self.fleet.counts.attempts.load(Relaxed);
        let n_agents = self.fleet.counts.attached.load(Relaxed);
        let n_detached = self.fleet.counts.detached.load(Relaxed);
        let own_pid = std::process::id().to_string();
        let masters_before = cpu_of_masters()?;
        let agents_before = cpu_of(&own_pid)?;
        let began = Instant::now();
        self.cluster.signal(leader, Signal::SIGKILL)?;
        self.wait_for("departures", n_detached + n_agents, |it| &it.detached)
            .await?;
        self.wait_for("returns", n_agents, |it| &it.attached)
            .await?;
        let failover = Failover {
            took: began.elapsed(),
            n_attempts: self.fleet.counts.attempts.load(Relaxed) - n_earlier_attempts,
            cpu_of_masters: cpu_of_masters()? - masters_before,
            cpu_of_agents: cpu_of(&own_pid)? - agents_before,
        };
        drop(self.fleet);
        self.cluster.stop().await?;
        Ok(failover)
    }

    async fn wait_for(
        &mut self,
        name: &str,
        wanted: u64,
        counter: fn(&AgentCounts) -> &AtomicU64,
    ) -> anyhow::Result<()> {
        let began = Instant::now();
        let mut next_report = PROGRESS_INTERVAL;
        loop {
            let count = counter(&self.fleet.counts).load(Relaxed);
            if count >= wanted {
                return Ok(());
            }
            self.fleet.check()?;
            ensure!(
                began.elapsed() < PATIENCE,
                "only {count} of {wanted} {name}"
            );
            if began.elapsed() >= next_report {
                table::progress(format_args!("  {count} of {wanted} {name}"));
                next_report += PROGRESS_INTERVAL;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    pub(crate) fn leader_cpu_ms(&self) -> anyhow::Result<f64> {
        Ok(cpu_of(&self.leader.pid.to_string())?.as_secs_f64() * 1000.0)
    }

    /// Creates apps with one request.
    pub(crate) async fn create_apps(
        &self,
        group: &str,
        n_apps: u32,
        instances: u32,
        cpus: f64,
    ) -> anyhow::Result<()> {
        // Without a check, each deployment would wait five seconds.
        let app = |number| {
            json!({
                "id": format!("app-{number}"), "cmd": "sleep 3600", "cpus": cpus, "mem": 32, "instances": instances,
                "healthChecks": [{"protocol": "TCP"}],
            })
        };
        let apps: Vec<_> = (0..n_apps).map(app).collect();
        self.leader
            .post("/v2/groups", &json!({"id": group, "apps": apps}))
            .await
            .map(drop)
    }

    pub(crate) async fn define_job(&self, id: &str, cpus: f64, mem: u32) -> anyhow::Result<()> {
        let job = json!({"id": id, "run": {"cmd": "true", "cpus": cpus, "mem": mem, "disk": 0}});
        self.leader.post("/v1/jobs", &job).await.map(drop)
    }

    pub(crate) async fn submit(&self, job: &str) -> anyhow::Result<()> {
        self.leader
            .post(&format!("/regency/jobs/{job}/runs"), &json!({}))
            .await
            .map(drop)
    }
}
