//! `regency-bench placement`: the costs of launches, waiting work and registrations as the cluster grows.
//! `docs/benchmarks/placement.md` has the method.

use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::ensure;
use tokio::time::sleep;

use crate::comparison::{self, Measurements, with_growth};
use crate::raft::resident_mib_of;
use crate::testbed::{AGENT_CPUS, Testbed};

const SMALL_CPUS: f64 = 0.1;
/// One such task fits an agent, and two do not.
const LARGE_CPUS: f64 = AGENT_CPUS * 0.75;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time in which the effects of a request end.
const SETTLING: Duration = Duration::from_secs(1);
/// A multiple of the ping interval and of the default decline filter.
const REST: Duration = Duration::from_secs(10);
const LOG_BYTES: &str = "regency_raft_log_live_bytes";

/// The log measures itself once a second, in 0.3.0 only when it is written (`MEASURE_EVERY` in `raft-store`).
const LOG_BYTES_LAG: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(crate) enum Scenario {
    /// The log bytes for one instance, with 200 and with 2,000 agents.
    LogBytes,
    /// The leader's CPU time at rest and for a small run, while up to 500 apps and 3,000 runs fit nowhere.
    Waiting,
    /// The start of 100,000 instances of 1,000 apps on 10,000 agents.
    Instances,
    /// The registration of 40,000 agents.
    Registration,
}

impl comparison::Scenario for Scenario {
    async fn measure(self, program: &Path, shrink: u32) -> anyhow::Result<Measurements> {
        match self {
            Self::LogBytes => log_bytes(program, shrink).await,
            Self::Waiting => waiting(program, shrink).await,
            Self::Instances => instances(program, shrink).await,
            Self::Registration => registration(program, shrink).await,
        }
    }
}

async fn log_bytes(program: &Path, shrink: u32) -> anyhow::Result<Measurements> {
    const N_APPS: u32 = 5;
    let mut figures = Measurements::new();
    for n_agents in [200 / shrink, 2_000 / shrink] {
        let testbed = Testbed::start(program, n_agents).await?;
        let mut sizes = Vec::new();
        // The first one also subscribes the engine, and is not counted.
        for number in 0..=N_APPS {
            testbed
                .create_apps(&format!("/group-{number}"), 1, 1, SMALL_CPUS)
                .await?;
            testbed.leader.wait_for_deployments(POLL_INTERVAL).await?;
            sleep(LOG_BYTES_LAG).await;
            sizes.push(testbed.leader.metric(LOG_BYTES).await?);
        }
        ensure!(sizes.is_sorted(), "the log was purged");
        let bytes = (sizes[N_APPS as usize] - sizes[0]) / f64::from(N_APPS);
        figures.push((
            format!("log bytes for one instance, {n_agents} agents"),
            bytes,
        ));
        testbed.stop().await?;
    }
    Ok(with_growth(figures))
}

async fn waiting(program: &Path, shrink: u32) -> anyhow::Result<Measurements> {
    let n_agents = 200 / shrink;
    let n_apps = 500 / shrink;
    let n_runs = 3_000 / shrink;
    let mut testbed = Testbed::start(program, n_agents).await?;
    testbed
        .create_apps("/full", 1, n_agents, LARGE_CPUS)
        .await?;
    testbed.leader.wait_for_deployments(POLL_INTERVAL).await?;
    testbed.define_job("small", SMALL_CPUS, 32).await?;
    let idle = cpu_at_rest(&testbed, shrink).await?;
    let mut small_runs = Measurements::new();
    for numbers in [0..n_runs / 10, n_runs / 10..n_runs] {
        let name = format!("CPU ms for a small run behind {}", numbers.end);
        submit_large_runs(&testbed, numbers).await?;
        small_runs.push((name, cpu_for_small_run(&mut testbed, shrink).await?));
    }
    for number in 0..n_apps {
        testbed
            .create_apps(&format!("/large-{number}"), 1, 1, LARGE_CPUS)
            .await?;
    }
    let at_rest = vec![
        ("CPU ms a second, nothing waits".to_owned(), idle),
        (
            format!("CPU ms a second, {n_apps} apps and {n_runs} runs wait"),
            cpu_at_rest(&testbed, shrink).await?,
        ),
    ];
    testbed.stop().await?;
    Ok([with_growth(at_rest), with_growth(small_runs)].concat())
}

async fn submit_large_runs(testbed: &Testbed, numbers: Range<u32>) -> anyhow::Result<()> {
    for number in numbers {
        let job = format!("large-{number}");
        testbed.define_job(&job, LARGE_CPUS, 100 + number).await?;
        testbed.submit(&job).await?;
    }
    Ok(())
}

async fn cpu_at_rest(testbed: &Testbed, shrink: u32) -> anyhow::Result<f64> {
    sleep(SETTLING / shrink).await;
    let began = Instant::now();
    let before = testbed.leader_cpu_ms()?;
    sleep(REST / shrink).await;
    Ok((testbed.leader_cpu_ms()? - before) / began.elapsed().as_secs_f64())
}

/// With a pause after each, so that they share no round. The time at rest in those pauses is included.
async fn cpu_for_small_run(testbed: &mut Testbed, shrink: u32) -> anyhow::Result<f64> {
    let n_runs = 30_u32.div_ceil(shrink);
    sleep(SETTLING / shrink).await;
    let before = testbed.leader_cpu_ms()?;
    for _ in 0..n_runs {
        let n_earlier = testbed.n_launches();
        testbed.submit("small").await?;
        testbed.wait_for_launches(n_earlier + 1).await?;
        sleep(POLL_INTERVAL).await;
    }
    Ok((testbed.leader_cpu_ms()? - before) / f64::from(n_runs))
}

async fn instances(program: &Path, shrink: u32) -> anyhow::Result<Measurements> {
    const APPS_PER_REQUEST: u32 = 50;
    const INSTANCES_PER_APP: u32 = 100;
    let n_apps = 1_000 / shrink;
    let n_instances = n_apps * INSTANCES_PER_APP;
    let mut testbed = Testbed::start(program, 10_000 / shrink).await?;
    let began = Instant::now();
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
    testbed.wait_for_launches(n_instances.into()).await?;
    testbed.leader.wait_for_deployments(POLL_INTERVAL).await?;
    let rate = f64::from(n_instances) / began.elapsed().as_secs_f64();
    let n_launches = testbed.n_launches();
    ensure!(
        n_launches == u64::from(n_instances),
        "{n_launches} launches for {n_instances} instances"
    );
    let memory = resident_mib_of(testbed.leader.pid)?;
    testbed.stop().await?;
    Ok(vec![
        (format!("starts a second, {n_instances} instances"), rate),
        ("  MiB of the leader".to_owned(), memory),
    ])
}

async fn registration(program: &Path, shrink: u32) -> anyhow::Result<Measurements> {
    let n_agents = 40_000 / shrink;
    let testbed = Testbed::start(program, n_agents).await?;
    let seconds = testbed.registration.as_secs_f64();
    testbed.stop().await?;
    Ok(vec![(
        format!("seconds to register {n_agents} agents"),
        seconds,
    )])
}
