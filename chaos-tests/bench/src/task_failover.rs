//! `regency-bench task-failover`: a benchmark of the time from a failure of the leader until a task runs that was
//! submitted through a follower at that moment. Masters and agent are real.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use nix::sys::signal::Signal;
use regency_chaos::namespaces::Namespaces;
use regency_client::{Http, MasterStatus};
use regency_local::{Cluster, Config, Namespace, Netns, RunDir};
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::cluster::wait_until_whole;
use crate::raft::latency::{median, ms};
use crate::raft::table;
use crate::stats;

/// Time limit of one trial; the run fails beyond it. Release 0.3.0 takes more than a minute.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(120);
const START_POLL_INTERVAL: Duration = Duration::from_millis(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    /// Number of faults of each kind, all in one cluster.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    trials: u32,

    /// Faults to apply to the leader.
    #[arg(long, value_delimiter = ',', default_value = "none,kill,freeze")]
    ways: Vec<LeaderFault>,

    /// Time between the recovery of the cluster and the next fault.
    #[arg(long, default_value = "0s", value_name = "DURATION", value_parser = humantime::parse_duration)]
    pause: Duration,

    /// Number of masters.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(3..=5))]
    masters: u16,

    /// Require TLS and authentication everywhere, and enforce ACLs.
    #[arg(long)]
    tls: bool,

    /// The `regency` binary to measure. Defaults to the one built next to this program.
    #[arg(long, value_name = "FILE")]
    regency: Option<PathBuf>,

    /// Extra flag for every master, such as --master-flag=--timing=fast. May be repeated.
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true)]
    master_flag: Vec<String>,

    /// Keep the directory with data and logs even if the run succeeds.
    #[arg(long)]
    keep: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum LeaderFault {
    /// No fault, for comparison.
    None,
    /// SIGKILL.
    Kill,
    /// SIGSTOP.
    Freeze,
    /// Loss of all its packets. Needs root and iproute2.
    Unplug,
}

impl LeaderFault {
    fn name(self) -> &'static str {
        match self {
            Self::None => "healthy",
            Self::Kill => "kill -9",
            Self::Freeze => "SIGSTOP",
            Self::Unplug => "unplugged",
        }
    }
}

/// The result of one trial; times count from the fault.
struct Trial {
    accepted_ms: f64,
    running_ms: f64,
    /// Submissions that were answered with 503 and sent again.
    retries: u32,
}

struct Testbed {
    cluster: Cluster,
    http: Http,
    /// Absent if the masters are on loopback.
    namespaces: Option<Namespaces>,
    /// The directory in which each task creates a file.
    markers: PathBuf,
    n_tasks: usize,
}

pub(crate) async fn run(flags: Flags) -> anyhow::Result<()> {
    let namespaces = match flags.ways.contains(&LeaderFault::Unplug) {
        true => Some(Namespaces::create(flags.masters)?),
        false => None,
    };
    let dir = RunDir::create()?;
    let mut testbed = Testbed::new(&flags, dir.path(), namespaces)?;
    let measured = tokio::select! {
        measured = testbed.measure(&flags) => measured,
        signal = regency_runtime::stop_signal() => Err(anyhow::anyhow!("stopped by {}", signal?)),
    };
    let stopped = testbed.cluster.stop().await;
    let result = measured.and(stopped);
    if result.is_ok() && !flags.keep {
        return dir.remove();
    }
    table::progress(format_args!("data and logs: {}", dir.path().display()));
    result
}

impl Testbed {
    fn new(flags: &Flags, dir: &Path, namespaces: Option<Namespaces>) -> anyhow::Result<Self> {
        let beside = std::env::current_exe()?.with_file_name("regency");
        let mut config = Config {
            masters: flags.masters,
            agents: 1,
            tls: flags.tls,
            master_flags: flags.master_flag.clone(),
            ..Config::new(flags.regency.clone().unwrap_or(beside))
        };
        if let Some(namespaces) = &namespaces {
            let slots = (1..=flags.masters).map(|slot| Namespace {
                host: namespaces.address(slot).to_string(),
                namespace: namespaces.path(slot),
            });
            config.netns = Netns(slots.collect());
            config.agent_ip = namespaces.bridge_address().to_string();
        }
        let markers = dir.join("markers");
        std::fs::create_dir(&markers)?;
        // Tasks may run as another user.
        std::fs::set_permissions(&markers, Permissions::from_mode(0o1777))?;
        let cluster = Cluster::new(dir, &config)?;
        Ok(Self {
            http: cluster.info().admin_http()?,
            cluster,
            namespaces,
            markers,
            n_tasks: 0,
        })
    }

    async fn measure(&mut self, flags: &Flags) -> anyhow::Result<()> {
        self.cluster.start(&self.http).await?;
        // The first task of a cluster also registers the framework of jobs.
        let warm_up = timeout(TRIAL_TIMEOUT, self.run_trial(LeaderFault::None));
        warm_up.await.context("the first task does not run")??;
        let mut results = table::new(&[
            "leader",
            "trials",
            "accepted p50 ms",
            "running p50 ms",
            "running max ms",
            "slowdown",
            "retries",
        ]);
        for &fault in &flags.ways {
            let mut trials = Vec::new();
            for number in 1..=flags.trials {
                sleep(flags.pause).await;
                let name = format!("{} {number}", fault.name());
                let trial = timeout(TRIAL_TIMEOUT, self.run_trial(fault)).await;
                let trial = trial.with_context(|| format!("{name}: the trial hangs"))??;
                table::progress(format_args!(
                    "{name}: accepted after {} ms, running after {} ms",
                    ms(trial.accepted_ms),
                    ms(trial.running_ms)
                ));
                trials.push(trial);
            }
            results.add_row(summary_row(fault, &trials));
        }
        println!("{results}\n{}", stats::SLOWDOWN_LEGEND);
        Ok(())
    }

    /// The fault lasts until the task runs.
    async fn run_trial(&mut self, fault: LeaderFault) -> anyhow::Result<Trial> {
        let leader = self.wait_until_idle().await?;
        self.n_tasks += 1;
        let n_masters = self.cluster.masters.len();
        // Followers take turns, since the one that wins the election has nothing to forward.
        let follower = (leader + 1 + self.n_tasks % (n_masters - 1)) % n_masters;
        let victim = &self.cluster.masters[leader];
        let begun = Instant::now();
        let trial = match fault {
            LeaderFault::None => self.run_task(follower, begun).await?,
            LeaderFault::Kill => {
                victim.send_kill().context("the leader does not run")?;
                let trial = self.run_task(follower, begun).await?;
                let victim = &mut self.cluster.masters[leader];
                if let Some(exit) = victim.wait_killed().await? {
                    bail!("master {} crashed: {}", exit.id, exit.last_lines);
                }
                victim.start()?;
                trial
            }
            LeaderFault::Freeze => {
                victim
                    .send(Signal::SIGSTOP)
                    .context("the leader does not run")?;
                let trial = self.run_task(follower, begun).await;
                victim
                    .send(Signal::SIGCONT)
                    .context("the leader does not run")?;
                trial?
            }
            LeaderFault::Unplug => {
                let namespaces = self
                    .namespaces
                    .as_ref()
                    .context("the masters are on loopback")?;
                let link = namespaces.network_link(victim.id);
                let _unplugged = link.disconnect()?;
                self.run_task(follower, begun).await?
            }
        };
        self.wait_until_idle().await?;
        Ok(trial)
    }

    /// Waits until all masters follow one leader, which has the agent and no task. Returns the leader's index.
    async fn wait_until_idle(&self) -> anyhow::Result<usize> {
        let masters = self.cluster.info().masters;
        loop {
            let (id, _) = wait_until_whole(&self.http, &masters).await?;
            let leader = masters.iter().position(|master| master.id == id);
            let leader = leader.context("unknown leader")?;
            let status =
                MasterStatus::get(&self.http, &masters[leader].http, TRIAL_TIMEOUT).await?;
            if status.leads() && status.agents_attached == 1 && status.tasks_active == 0 {
                return Ok(leader);
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Submits a job to a master, and waits until it is accepted and its command has run.
    async fn run_task(&self, master: usize, begun: Instant) -> anyhow::Result<Trial> {
        let id = format!("trial-{}", self.n_tasks);
        let marker = self.markers.join(&id);
        let run =
            json!({"cmd": ": > \"$MARKER\"", "env": {"MARKER": marker}, "cpus": 0.1, "mem": 32});
        let job = json!({"id": id, "run": run}).to_string();
        let elapsed_ms = || begun.elapsed().as_secs_f64() * 1000.0;
        let accepted = async {
            let retries = self.submit(master, &id, &job).await?;
            anyhow::Ok((elapsed_ms(), retries))
        };
        let running = async {
            while !marker.try_exists()? {
                sleep(START_POLL_INTERVAL).await;
            }
            anyhow::Ok(elapsed_ms())
        };
        let ((accepted_ms, retries), running_ms) = tokio::try_join!(accepted, running)?;
        Ok(Trial {
            accepted_ms,
            running_ms,
            retries,
        })
    }

    /// Returns the number of retries.
    async fn submit(&self, master: usize, key: &str, job: &str) -> anyhow::Result<u32> {
        let address = &self.cluster.masters[master].http;
        let headers = [
            ("content-type", "application/json"),
            ("idempotency-key", key),
        ];
        let mut retries = 0;
        loop {
            let body = job.to_owned().into();
            let answer = self
                .http
                .post(address, "/regency/runs", &headers, body, TRIAL_TIMEOUT)
                .await?;
            if answer.status.is_success() {
                return Ok(retries);
            }
            ensure!(
                answer.status.as_u16() == 503,
                "job refused with {}: {}",
                answer.status,
                answer.text()
            );
            retries += 1;
            sleep(RETRY_INTERVAL).await;
        }
    }
}

fn summary_row(fault: LeaderFault, trials: &[Trial]) -> [String; 7] {
    let running: Vec<f64> = trials.iter().map(|trial| trial.running_ms).collect();
    let slowdown = stats::slowdown(&running).map(|ratio| format!("{ratio:.2}"));
    let retries: u32 = trials.iter().map(|trial| trial.retries).sum();
    [
        fault.name().to_owned(),
        trials.len().to_string(),
        ms(median(trials.iter().map(|trial| trial.accepted_ms))),
        ms(median(running.iter().copied())),
        ms(running.iter().copied().fold(0.0, f64::max)),
        slowdown.unwrap_or_default(),
        retries.to_string(),
    ]
}
