//! `regency-bench cost`: the leader's CPU time for one launch, instance or job, with the log entries, syncs and
//! wake-ups that cause it. `docs/benchmarks/cost.md` has the method.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::json;
use tokio::time::sleep;

use crate::comparison::{self, Measurements, with_growth};
use crate::scale::framework::{Scheduler, TASK_CPUS};
use crate::scrape::commit_latencies;
use crate::stats::quantile;
use crate::testbed::Testbed;

const SMALL_CPUS: f64 = 0.1;
/// The gauges of the log follow once a second.
const GAUGE_LAG: Duration = Duration::from_millis(1200);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The leader has caught up once it uses no more CPU time than this in a [`POLL_INTERVAL`].
const CPU_MS_AT_REST: f64 = 10.0;

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(crate) enum Scenario {
    /// A framework launches ten tasks on each of 1,000 agents.
    Launch,
    /// 100 apps of 100 instances start on 1,000 agents.
    Instance,
    /// Eight clients define and start 1,000 jobs on 50 agents.
    Job,
    /// The same on 2,000 agents.
    JobOnManyAgents,
    /// One more app is stored beside 100 others, and beside 10,000.
    App,
    /// One client commits, each time after the answer to its last write.
    Serial,
    /// 40,000 agents find the next leader after a `kill -9`.
    Reattach,
}

impl comparison::Scenario for Scenario {
    async fn measure(self, program: &Path, shrink: u32) -> anyhow::Result<Measurements> {
        match self {
            Self::Launch => launch(program, shrink).await,
            Self::Instance => instance(program, shrink).await,
            Self::Job => job(program, 50_u32.div_ceil(shrink), shrink).await,
            Self::JobOnManyAgents => job(program, 2_000 / shrink, shrink).await,
            Self::App => app(program, shrink).await,
            Self::Serial => serial(program, shrink).await,
            Self::Reattach => reattach(program, shrink).await,
        }
    }
}

/// The leader's counters at the start of some work.
struct Meter {
    log: [f64; 2],
    wake_ups: BTreeMap<String, f64>,
    cpu_ms: f64,
}

impl Meter {
    async fn start(testbed: &Testbed) -> anyhow::Result<Self> {
        Ok(Self {
            log: entries_and_syncs(testbed).await?,
            wake_ups: wake_ups(testbed.leader.pid)?,
            cpu_ms: testbed.leader_cpu_ms()?,
        })
    }

    /// The costs of each of `n` things, with the work that the leader does after their commits.
    async fn stop(self, testbed: &Testbed, thing: &str, n: u32) -> anyhow::Result<Measurements> {
        let cpu_us = (cpu_ms_at_rest(testbed).await? - self.cpu_ms) * 1000.0;
        let threads = wake_ups(testbed.leader.pid)?.into_iter();
        let wake_ups = threads
            .map(|(id, n)| n - self.wake_ups.get(&id).unwrap_or(&0.0))
            .sum();
        let [entries, syncs] = entries_and_syncs(testbed).await?;
        let totals = [
            (format!("CPU µs for {thing}"), cpu_us),
            ("  entries".to_owned(), entries - self.log[0]),
            ("  syncs".to_owned(), syncs - self.log[1]),
            ("  wake-ups".to_owned(), wake_ups),
        ];
        Ok(totals
            .map(|(name, total)| (name, total / f64::from(n)))
            .into())
    }
}

async fn entries_and_syncs(testbed: &Testbed) -> anyhow::Result<[f64; 2]> {
    sleep(GAUGE_LAG).await;
    let leader = &testbed.leader;
    Ok([
        leader.metric("regency_raft_last_log_index").await?,
        leader.metric("regency_raft_log_sync_seconds_count").await?,
    ])
}

async fn cpu_ms_at_rest(testbed: &Testbed) -> anyhow::Result<f64> {
    let mut last = testbed.leader_cpu_ms()?;
    for _ in 0..100 {
        sleep(POLL_INTERVAL).await;
        let before = std::mem::replace(&mut last, testbed.leader_cpu_ms()?);
        if last - before <= CPU_MS_AT_REST {
            break;
        }
    }
    Ok(last)
}

/// How often each thread of a process has gone to sleep (proc_pid_status(5)).
fn wake_ups(pid: i32) -> anyhow::Result<BTreeMap<String, f64>> {
    let mut counts = BTreeMap::new();
    for thread in std::fs::read_dir(format!("/proc/{pid}/task"))? {
        let path = thread?.path().join("status");
        // The thread may have ended meanwhile.
        let Ok(status) = std::fs::read_to_string(&path) else {
            continue;
        };
        let count = status
            .lines()
            .find_map(|it| it.strip_prefix("voluntary_ctxt_switches:"));
        let count = count
            .context("no voluntary_ctxt_switches")?
            .trim()
            .parse()?;
        counts.insert(path.display().to_string(), count);
    }
    Ok(counts)
}

async fn launch(program: &Path, shrink: u32) -> anyhow::Result<Measurements> {
    const TASKS_PER_AGENT: u32 = 10;
    let n_agents = 1_000 / shrink;
    let n_tasks = n_agents * TASKS_PER_AGENT;
    let cpus = f64::from(TASKS_PER_AGENT) * TASK_CPUS * 2.0;
    let mut testbed = Testbed::start_with_cpus(program, n_agents, cpus).await?;
    let meter = Meter::start(&testbed).await?;
    let scheduler = Scheduler::start(vec![testbed.leader.address.clone()], TASKS_PER_AGENT)?;
    testbed.wait_for_acknowledgements(n_tasks.into()).await?;
    let figures = meter.stop(&testbed, "a launch", n_tasks).await?;
    scheduler.framework.teardown().await?;
    testbed.stop().await?;
    Ok(figures)
}

async fn instance(program: &Path, shrink: u32) -> anyhow::Result<Measurements> {
    const INSTANCES_PER_APP: u32 = 100;
    const APPS_PER_REQUEST: u32 = 50;
    let n_apps = 100_u32.div_ceil(shrink);
    let n_instances = n_apps * INSTANCES_PER_APP;
    let mut testbed = Testbed::start(program, 1_000 / shrink).await?;
    let meter = Meter::start(&testbed).await?;
    for first in (0..n_apps).step_by(APPS_PER_REQUEST as usize) {
        let count = APPS_PER_REQUEST.min(n_apps - first);
        testbed
            .create_apps(
                &format!("/group-{first}"),
                count,
                INSTANCES_PER_APP,
                SMALL_CPUS,
            )
            .await?;
    }
    testbed
        .wait_for_acknowledgements(n_instances.into())
        .await?;
    let figures = meter.stop(&testbed, "an instance", n_instances).await?;
    testbed.stop().await?;
    Ok(figures)
}

async fn job(program: &Path, n_agents: u32, shrink: u32) -> anyhow::Result<Measurements> {
    const CLIENTS: usize = 8;
    let n_jobs = 1_000 / shrink;
    let mut testbed = Testbed::start(program, n_agents).await?;
    let meter = Meter::start(&testbed).await?;
    let submissions = stream::iter(0..n_jobs).map(async |number| {
        let id = format!("job-{number}");
        testbed.define_job(&id, SMALL_CPUS, 32).await?;
        testbed.submit(&id).await
    });
    submissions
        .buffer_unordered(CLIENTS)
        .try_collect::<()>()
        .await?;
    testbed.wait_for_acknowledgements(n_jobs.into()).await?;
    let figures = meter
        .stop(&testbed, &format!("a job, {n_agents} agents"), n_jobs)
        .await?;
    testbed.stop().await?;
    Ok(figures)
}

async fn app(program: &Path, shrink: u32) -> anyhow::Result<Measurements> {
    const TURNS: u32 = 10;
    let n_per_turn = 20_u32.div_ceil(shrink);
    let mut figures = Measurements::new();
    for n_apps in [100_u32.div_ceil(shrink), 10_000 / shrink] {
        let testbed = Testbed::start(program, 1).await?;
        for first in (0..n_apps).step_by(100) {
            let apps = Vec::from_iter((first..n_apps.min(first + 100)).map(idle_app));
            let group = json!({"id": format!("/group-{first}"), "apps": apps});
            testbed.leader.post("/v2/groups", &group).await?;
        }
        testbed.leader.wait_for_deployments(POLL_INTERVAL).await?;
        let before = cpu_ms_at_rest(&testbed).await?;
        for turn in 0..TURNS {
            store_apps(&testbed, turn * n_per_turn..(turn + 1) * n_per_turn).await?;
        }
        let cpu_ms = (testbed.leader_cpu_ms()? - before) / f64::from(TURNS * n_per_turn);
        figures.push((format!("CPU ms for an app beside {n_apps}"), cpu_ms));
        testbed.stop().await?;
    }
    Ok(with_growth(figures))
}

fn idle_app(number: u32) -> serde_json::Value {
    json!({"id": format!("app-{number}"), "cmd": "true", "instances": 0, "portDefinitions": []})
}

async fn store_apps(testbed: &Testbed, numbers: Range<u32>) -> anyhow::Result<()> {
    for number in numbers {
        testbed.leader.post("/v2/apps", &idle_app(number)).await?;
    }
    testbed.leader.wait_for_deployments(POLL_INTERVAL).await
}

async fn serial(program: &Path, shrink: u32) -> anyhow::Result<Measurements> {
    let testbed = Testbed::start(program, 1).await?;
    let end = Instant::now() + Duration::from_secs(3) / shrink;
    let times = commit_latencies(&testbed.leader.address, end).await?;
    testbed.stop().await?;
    let median_us = quantile(&times, 50).as_secs_f64() * 1e6;
    Ok(vec![("µs for a serial commit".to_owned(), median_us)])
}

async fn reattach(program: &Path, shrink: u32) -> anyhow::Result<Measurements> {
    /// Agents learn how to spread their returns with their next ping, at most this much later.
    const PING_INTERVAL_MAX: Duration = Duration::from_secs(8);
    let n_agents = 40_000 / shrink;
    let testbed = Testbed::start(program, n_agents).await?;
    sleep(PING_INTERVAL_MAX / shrink).await;
    let failover = testbed.fail_over().await?;
    let totals = [
        ("  attempts of each", failover.n_attempts as f64),
        (
            "  masters' CPU µs for each",
            failover.cpu_of_masters.as_secs_f64() * 1e6,
        ),
        (
            "  CPU µs of each",
            failover.cpu_of_agents.as_secs_f64() * 1e6,
        ),
    ];
    let seconds = (
        format!("seconds until {n_agents} agents are back"),
        failover.took.as_secs_f64(),
    );
    let shares = totals.map(|(name, total)| (name.to_owned(), total / f64::from(n_agents)));
    Ok([seconds].into_iter().chain(shares).collect())
}
