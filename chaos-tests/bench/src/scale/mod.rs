//! `regency-bench cluster`: three real masters under many simulated agents and a framework.
//!
//! All agents start at once, and tasks are launched on each. Then the leader is killed, the framework reconciles,
//! and a quota is set and removed while it declines everything. Times are reported; a loss or an election without a
//! death fails the run.
#![allow(clippy::print_stderr, reason = "progress goes there")]

pub(crate) mod framework;
mod report;
mod throttle;

use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use tokio::time::sleep;

use self::framework::{ROLE, Scheduler, TASK_CPUS};
use self::report::{Phase, Report};
use self::throttle::Throttle;
use crate::cluster::Cluster;
use crate::fleet::{self, Fleet};
use crate::raft::resident_mib_of;
use crate::simulated_agent::hostname;

const LOOK_AGAIN: Duration = Duration::from_millis(50);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
/// Agents are killed this long after the launch began, or at its end.
const KILL_AFTER: Duration = Duration::from_secs(10);

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    /// Number of simulated agents.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    agents: u32,

    /// Number of tasks per agent.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=1000))]
    tasks: u32,

    /// Number of agents that share an HTTP/2 connection. It is raised if the limit of open files requires that.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=64))]
    agents_per_connection: u32,

    /// Limit each master to this fraction of a processor, such as 0.1, from the start of the launch. Needs root.
    #[arg(long, value_name = "PROCESSORS", value_parser = processors)]
    throttle: Option<f64>,

    /// Duration of the --throttle limit.
    #[arg(long, default_value = "60s", value_name = "DURATION", value_parser = humantime::parse_duration)]
    throttle_for: Duration,

    /// Kill every Nth agent during the launch, and wait until those are marked unreachable.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(2..))]
    kill_every: Option<u32>,

    /// Duration of the phase with the quota, and of the one after its removal.
    #[arg(long, default_value = "10s", value_name = "DURATION", value_parser = humantime::parse_duration)]
    watch: Duration,

    /// Time limit of each phase.
    #[arg(long, default_value = "10m", value_name = "DURATION", value_parser = humantime::parse_duration)]
    patience: Duration,

    /// The `regency` binary to measure. Defaults to the one built next to this program.
    #[arg(long, value_name = "FILE")]
    regency: Option<PathBuf>,

    /// Extra flag for every master, such as --master-flag=--adaptive-timing=off. May be repeated.
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true)]
    master_flag: Vec<String>,

    /// Keep the directory with the masters' data and logs.
    #[arg(long)]
    keep: bool,

    /// Print the report as JSON.
    #[arg(long)]
    json: bool,
}

fn processors(text: &str) -> Result<f64, String> {
    let part = text.parse().ok().filter(|n| (0.01..=1000.0).contains(n));
    part.ok_or_else(|| "expected a number from 0.01 to 1000".to_owned())
}

pub(crate) async fn run(flags: Flags) -> anyhow::Result<()> {
    let agents_per_connection =
        fleet::agents_per_connection(flags.agents, flags.agents_per_connection)?;
    let beside = std::env::current_exe()?.with_file_name("regency");
    let mut args = vec!["--agents=0".to_owned(), "--no-restart".to_owned()];
    args.extend(flags.keep.then(|| "--keep".to_owned()));
    args.extend(
        flags
            .master_flag
            .iter()
            .map(|flag| format!("--master-flag={flag}")),
    );
    let cluster = Cluster::start(flags.regency.as_ref().unwrap_or(&beside), &args).await?;
    let mut report = Report {
        agents: flags.agents,
        tasks: u64::from(flags.agents) * u64::from(flags.tasks),
        agents_per_connection,
        ..Report::default()
    };
    let measured = tokio::select! {
        measured = Run::measure(&cluster, &flags, &mut report) => measured,
        signal = regency_runtime::stop_signal() => Err(anyhow::anyhow!("stopped by {}", signal?)),
    };
    let stopped = cluster.stop().await;
    let errors = [measured, stopped].into_iter().filter_map(Result::err);
    report
        .violations
        .extend(errors.map(|error| format!("{error:#}")));
    match flags.json {
        true => println!("{}", serde_json::to_string(&report)?),
        false => println!("{report}"),
    }
    ensure!(report.violations.is_empty(), "the run failed");
    Ok(())
}

struct Run<'a> {
    cluster: &'a Cluster,
    flags: &'a Flags,
    report: &'a mut Report,
    fleet: Fleet,
    scheduler: Option<Scheduler>,
    n_living: u64,
    killed_at: Option<Instant>,
    /// The start of the current phase, and the counts at that time.
    began: (Instant, [u64; 6]),
}

impl<'a> Run<'a> {
    async fn measure(
        cluster: &'a Cluster,
        flags: &'a Flags,
        report: &'a mut Report,
    ) -> anyhow::Result<()> {
        let (_, term) = cluster.whole().await?;
        let ports = fleet::agent_ports(&leader(cluster).await?)?;
        let cpus = f64::from(flags.tasks) * TASK_CPUS * 2.0;
        let mut run = Self {
            fleet: Fleet::start(&ports, flags.agents, cpus, report.agents_per_connection)?,
            cluster,
            flags,
            report,
            scheduler: None,
            n_living: flags.agents.into(),
            killed_at: None,
            began: (Instant::now(), [term, 0, 0, 0, 1, 0]),
        };
        run.phase("register", 0, Self::all_attached).await?;
        let masters = cluster.masters.iter().map(|master| master.http.clone());
        let scheduler = Scheduler::start(masters.collect(), flags.tasks)?;
        run.scheduler = Some(scheduler.clone());
        let phases = run.phases(&scheduler).await;
        run.note_losses(&scheduler);
        phases
    }

    async fn phases(&mut self, scheduler: &Scheduler) -> anyhow::Result<()> {
        self.launch(scheduler).await?;
        let detached = self.fleet.counts.detached.load(Relaxed);
        let id = leader(self.cluster).await?["node_id"].as_u64();
        self.began.0 = Instant::now();
        self.cluster.signal(id.context("no id")?, Signal::SIGKILL)?;
        self.phase("failover", 1, |run| {
            run.fleet.counts.detached.load(Relaxed) >= detached + run.n_living && run.all_attached()
        })
        .await?;

        let before = scheduler.observed().reconciled;
        scheduler.framework.reconcile([]).await?;
        self.phase("reconcile", 0, |run| {
            scheduler.observed().reconciled >= before + run.n_tasks()
        })
        .await?;

        scheduler.framework.revive(&[]).await?;
        for (name, limits) in [
            ("quota", json!({"cpus": {"value": 1e9}})),
            ("no quota", json!({})),
        ] {
            self.set_quota(limits).await?;
            self.phase(name, 0, |run| {
                run.began.0.elapsed() >= run.flags.watch && run.all_attached()
            })
            .await?;
        }
        Ok(())
    }

    async fn launch(&mut self, scheduler: &Scheduler) -> anyhow::Result<()> {
        let all_run = |run: &Self| scheduler.observed().n_running() >= run.n_tasks();
        let mut throttle = Throttle::default();
        if let Some(processors) = self.flags.throttle {
            for master in &self.cluster.masters {
                throttle.add(self.cluster.pid(master.id)?, processors)?;
            }
        }
        if let Some(every) = self.flags.kill_every {
            self.wait("launch", |run| {
                run.began.0.elapsed() >= KILL_AFTER || all_run(run)
            })
            .await?;
            for number in (0..self.flags.agents).step_by(every as usize) {
                scheduler.observed().kill(hostname(number));
                self.fleet.kill(number);
                self.n_living -= 1;
            }
            self.killed_at = Some(Instant::now());
        }
        if self.flags.throttle.is_some() {
            self.wait("throttled", |run| {
                run.began.0.elapsed() >= run.flags.throttle_for
            })
            .await?;
            drop(throttle);
            // Elections are reported, and no fault: these masters do not get the time to answer each other.
            self.phase("throttled", u64::MAX, |_| true).await?;
        }
        self.phase("launch", 0, |run| all_run(run) && run.all_attached())
            .await?;
        if self.killed_at.is_some() {
            let n_killed = scheduler.observed().killed.len();
            self.phase("unreachable", 0, |_| {
                scheduler.observed().agents_lost.len() >= n_killed
            })
            .await?;
        }
        Ok(())
    }

    fn all_attached(&self) -> bool {
        self.fleet.counts.attached.load(Relaxed) == self.n_living
    }

    fn n_tasks(&self) -> u64 {
        self.n_living * u64::from(self.flags.tasks)
    }

    fn n_running(&self) -> u64 {
        let scheduler = self.scheduler.as_ref();
        scheduler.map_or(0, |scheduler| scheduler.observed().n_running())
    }

    async fn wait(&mut self, name: &str, is_done: impl Fn(&Self) -> bool) -> anyhow::Result<()> {
        let mut shown = Instant::now();
        while !is_done(self) {
            self.fleet.check()?;
            let elapsed = self.began.0.elapsed();
            let is_over = elapsed > self.flags.patience;
            if is_over || shown.elapsed() >= PROGRESS_INTERVAL {
                shown = Instant::now();
                let attached = self.fleet.counts.attached.load(Relaxed);
                let running = self.n_running();
                let progress = format!(
                    "{name}, {elapsed:.0?}: {attached} agents attached, {running} tasks running"
                );
                ensure!(!is_over, "gave up in {progress}");
                eprintln!("{progress}");
            }
            sleep(LOOK_AGAIN).await;
        }
        Ok(())
    }

    /// Waits for the end of a phase, in which there may be so many elections, and begins the next one.
    async fn phase(
        &mut self,
        name: &'static str,
        elections_max: u64,
        is_done: impl Fn(&Self) -> bool,
    ) -> anyhow::Result<()> {
        self.wait(name, is_done).await?;
        let seconds = self.began.0.elapsed().as_secs_f64();
        let tasks_running = self.n_running();
        let status = leader(self.cluster).await?;
        let agents = &self.fleet.counts;
        let scheduler = self.scheduler.as_ref();
        let counts = [
            status["term"].as_u64().context("no term")?,
            agents.attempts.load(Relaxed),
            agents.deferred.load(Relaxed),
            agents.detached.load(Relaxed),
            scheduler.map_or(1, |scheduler| scheduler.observed().subscriptions.max(1)),
            status["applied_index"]
                .as_u64()
                .context("no applied index")?,
        ];
        let (_, before) = std::mem::replace(&mut self.began, (Instant::now(), counts));
        let [
            elections,
            attempts,
            deferred,
            detached,
            resubscriptions,
            entries,
        ] = std::array::from_fn(|n| counts[n].saturating_sub(before[n]));
        if elections > elections_max {
            let violation = format!("{elections} elections in {name}");
            self.report.violations.push(violation);
        }
        let pid = self
            .cluster
            .pid(status["node_id"].as_u64().context("no id")?)?;
        eprintln!("{name} took {seconds:.1} s");
        self.report.phases.push(Phase {
            name,
            seconds,
            elections,
            attempts,
            deferred,
            detached,
            resubscriptions,
            tasks_running,
            leader_mib: resident_mib_of(pid)? as u64,
            entries,
            election_timeout_ms: status["timing"]["election_timeout_max_ms"]
                .as_u64()
                .unwrap_or_default(),
        });
        Ok(())
    }

    fn note_losses(&mut self, scheduler: &Scheduler) {
        let observed = scheduler.observed();
        let (killed, living): (Vec<_>, Vec<_>) = observed
            .agents_lost
            .iter()
            .partition(|(agent, _)| observed.killed.contains(*agent));
        let times = killed.iter().map(|(_, at)| **at);
        let span = times.clone().min().zip(times.max()).zip(self.killed_at);
        self.report.killed_agents_lost_after_s = span
            .map(|(span, since)| <[Instant; 2]>::from(span).map(|at| (at - since).as_secs_f64()));
        for (n, what) in [
            (living.len() as u64, "living agents were marked unreachable"),
            (observed.tasks_lost, "running tasks were reported lost"),
            (observed.calls_failed, "calls failed"),
        ] {
            self.report
                .violations
                .extend((n > 0).then(|| format!("{n} {what}")));
        }
    }

    async fn set_quota(&self, limits: Value) -> anyhow::Result<()> {
        let quota = json!({"force": true, "quota_configs": [{"role": ROLE, "limits": limits}]});
        let call = json!({"type": "UPDATE_QUOTA", "update_quota": quota}).to_string();
        let status = leader(self.cluster).await?;
        let address = status["leader"]["http"].as_str().context("no address")?;
        let headers = [("Content-Type", "application/json")];
        let http = &self.cluster.http;
        let answer = http
            .post(address, "/api/v1", &headers, call.into(), ANSWER_TIMEOUT)
            .await?;
        ensure!(
            answer.status.is_success(),
            "quota refused: {}",
            answer.text()
        );
        Ok(())
    }
}

/// The status of the master that serves.
async fn leader(cluster: &Cluster) -> anyhow::Result<Value> {
    let begun = Instant::now();
    while begun.elapsed() < ANSWER_TIMEOUT * 3 {
        for master in &cluster.masters {
            let answer = cluster
                .http
                .get(&master.http, "/regency/status", ANSWER_TIMEOUT)
                .await;
            let status = answer
                .ok()
                .and_then(|answer| serde_json::from_slice::<Value>(&answer.body).ok());
            if let Some(status) = status.filter(|status| status["serving"] == true) {
                return Ok(status);
            }
        }
        sleep(LOOK_AGAIN).await;
    }
    anyhow::bail!("no master serves")
}
