//! The cluster of the monitoring drill, with small disks and a working framework, and the injection and repair of its
//! faults.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::statvfs::statvfs;
use regency_client::Http;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::faults::FaultKind;
use super::frameworks::{self, SlowReader};
use super::prometheus::Targets;
use super::rules::Speed;
use crate::cluster::{Cluster, Member};
use crate::doc_commands::PageRunner;
use regency_testkit::wait::{until, within};

const MASTERS: [u64; 3] = [1, 2, 3];
const MIB: u64 = 1024 * 1024;
/// Size of a master's disk, and its reserve.
const DISK_BYTES: u64 = 256 * MIB;
const RESERVE_BYTES: u64 = 32 * MIB;
/// The bytes that the slow reader leaves unread, and a master's buffer for it.
const UNREAD_BYTES: f64 = (64 * MIB) as f64;
const STREAM_BUFFER_BYTES: u64 = 100 * MIB;
/// The ping interval of agents, and its minimum.
const PING_TIMEOUT: Duration = Duration::from_secs(15);
const PING_TIMEOUT_MIN: Duration = Duration::from_secs(1);
const ANSWERS_WITHIN: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(100);

/// The cluster and its frameworks.
#[derive(Debug)]
pub struct Testbed {
    /// Before the cluster, which then removes the folders that these are mounted at.
    _disks: Disks,
    cluster: Cluster,
    http: Http,
    _work: JoinSet<()>,
    declines: JoinSet<()>,
    waits: JoinSet<()>,
    unread: Option<SlowReader>,
}

/// The action that ends a fault.
#[derive(Debug, Clone, Copy)]
enum Repair {
    Start(Member),
    Thaw(Member),
    FreeDisk(u64),
    EndReader,
    EndDeclining,
}

/// An injected fault, and its repairs.
#[derive(Debug, Default)]
pub struct ActiveFault {
    /// The leader that was replaced, and the term in which it led.
    replaced: Option<(u64, u64)>,
    repairs: Vec<Repair>,
}

impl ActiveFault {
    fn until(repairs: impl IntoIterator<Item = Repair>) -> Self {
        Self {
            repairs: repairs.into_iter().collect(),
            ..Self::default()
        }
    }
}

/// The masters' record of a change of leader.
#[derive(Debug, Clone, Deserialize)]
pub struct LeaderChange {
    term: u64,
    from: Option<FormerLeader>,
    /// The reason for the change.
    pub reason: String,
    stages: BTreeMap<String, u64>,
}

#[derive(Debug, Clone, Deserialize)]
struct FormerLeader {
    id: u64,
}

impl LeaderChange {
    /// The duration of the write outage.
    #[must_use]
    pub fn outage(&self) -> Duration {
        let parts = ["detection_ms", "election_ms", "first_commit_ms"];
        let parts = parts.iter().filter_map(|stage| self.stages.get(*stage));
        Duration::from_millis(parts.sum())
    }
}

/// Gives the panels of quotas something to show.
async fn set_quota(cluster: &Cluster) -> anyhow::Result<()> {
    let amounts = |cpus: f64, mem: u32| json!({"cpus": {"value": cpus}, "mem": {"value": mem}});
    let config =
        json!({"role": "work", "guarantees": amounts(0.1, 16), "limits": amounts(100.0, 100_000)});
    let call =
        json!({"type": "UPDATE_QUOTA", "update_quota": {"force": true, "quota_configs": [config]}});
    post(cluster, "/api/v1", &call).await
}

/// Defines an app and a job without tasks, so that their engines run and their panels have data.
async fn define_workloads(cluster: &Cluster) -> anyhow::Result<()> {
    let app = json!({"id": "idle", "cmd": "true", "instances": 0});
    post(cluster, "/v2/apps", &app).await?;
    post(
        cluster,
        "/regency/jobs",
        &json!({"id": "idle", "run": {"cmd": "true"}}),
    )
    .await
}

async fn post(cluster: &Cluster, path: &str, body: &serde_json::Value) -> anyhow::Result<()> {
    let http = cluster.http();
    let master = &cluster.masters()[0];
    let json = [("content-type", "application/json")];
    let answer = http
        .post(master, path, &json, body.to_string().into(), ANSWERS_WITHIN)
        .await?;
    ensure!(
        answer.status.is_success(),
        "POST {path} failed: {}",
        answer.text()
    );
    Ok(())
}

impl Testbed {
    /// Starts the cluster.
    ///
    /// # Errors
    /// When file systems cannot be mounted.
    pub async fn start(program: &Path, speed: Speed) -> anyhow::Result<Self> {
        let ping = speed.shorten(PING_TIMEOUT).max(PING_TIMEOUT_MIN);
        let flags = [
            format!("--agent-ping-timeout={}ms", ping.as_millis()),
            format!("--disk-reserve-bytes={RESERVE_BYTES}"),
            format!("--max-stream-buffer-bytes={STREAM_BUFFER_BYTES}"),
            "--snapshot-every-entries=500".to_owned(),
            "--log-keep-entries=2000".to_owned(),
        ];
        let flags = flags.map(|flag| format!("--master-flag={flag}"));
        // Slow machines are to show these faults, not others.
        let mut all = vec!["--timing=wan", "--no-demo", "--no-restart", "--agents", "2"];
        all.extend(flags.iter().map(String::as_str));
        let mut cluster = Cluster::start_program(program, &all).await;
        cluster.agreed_leader().await;
        let disks = Disks::mount(&mut cluster).await?;
        cluster.agreed_leader().await;
        set_quota(&cluster).await?;
        define_workloads(&cluster).await?;
        Ok(Self {
            _work: frameworks::work(&cluster.masters())?,
            _disks: disks,
            cluster,
            http: Http::default(),
            declines: JoinSet::new(),
            waits: JoinSet::new(),
            unread: None,
        })
    }

    /// Waits until all masters agree on a leader, which has all agents.
    pub async fn healthy(&self) {
        self.cluster.agreed_leader().await;
    }

    /// Returns the scrape targets.
    #[must_use]
    pub fn targets(&self) -> Targets {
        let agents = [1, 2].map(|id| self.cluster.info(Member::Agent(id)).http.clone());
        Targets {
            masters: self.cluster.masters(),
            agents: agents.into(),
        }
    }

    /// A runner for a runbook, with the labels of an alert.
    #[must_use]
    pub fn runbook_runner(&self, instance: Option<String>, role: Option<String>) -> PageRunner {
        let targets = self.targets();
        let instance = instance.unwrap_or_else(|| targets.masters[0].clone());
        let on_its_machine = MASTERS.map(|id| self.cluster.info(Member::Master(id)));
        let on_its_machine = on_its_machine.into_iter().find(|one| one.http == instance);
        let dir = on_its_machine.map_or_else(PathBuf::new, |one| one.dir.clone());
        let mut replace = targets.examples();
        replace.push((
            "/var/lib/regency/master".to_owned(),
            dir.display().to_string(),
        ));
        let variables = [
            ("REGENCY_MASTERS", targets.masters.join(",")),
            ("INSTANCE", instance),
            ("ROLE", role.unwrap_or_else(|| "work".to_owned())),
        ];
        PageRunner {
            replace,
            variables: variables
                .map(|(name, value)| (name.to_owned(), value))
                .into(),
            ..PageRunner::default()
        }
    }

    /// Injects a fault.
    ///
    /// # Errors
    /// When that is not possible.
    pub async fn inject(&mut self, kind: FaultKind) -> anyhow::Result<ActiveFault> {
        let leader = self.cluster.leader().await;
        let led = leader.node_id;
        let term = leader.term;
        let replaced = ActiveFault {
            replaced: Some((led, term)),
            repairs: Vec::new(),
        };
        let followers: Vec<u64> = MASTERS.into_iter().filter(|id| *id != led).collect();
        let leader = Member::Master(led);
        let follower = Member::Master(followers[0]);
        Ok(match kind {
            FaultKind::LeaderKilled => {
                self.cluster.kill(leader).await;
                self.cluster.leader().await;
                self.cluster.restart(leader);
                replaced
            }
            FaultKind::LeaderFrozen => {
                self.cluster.freeze(leader);
                until("another master leads", || async {
                    (self.cluster.leader().await.node_id != led).then_some(())
                })
                .await;
                self.cluster.thaw(leader);
                replaced
            }
            FaultKind::FollowerFrozen => {
                self.cluster.freeze(follower);
                ActiveFault::until([Repair::Thaw(follower)])
            }
            FaultKind::WriteOutage => {
                self.fill(followers[0], 0).await?;
                let other = Member::Master(followers[1]);
                self.cluster.terminate(other).await;
                ActiveFault::until([Repair::Start(other), Repair::FreeDisk(followers[0])])
            }
            FaultKind::LeaderDiskLow => {
                self.fill(led, RESERVE_BYTES / 2).await?;
                ActiveFault::until([Repair::FreeDisk(led)])
            }
            FaultKind::AgentDead => {
                self.cluster.kill(Member::Agent(1)).await;
                ActiveFault::until([Repair::Start(Member::Agent(1))])
            }
            FaultKind::FrameworkDeclines => {
                // The allocator does not let the declining framework starve others, so the waiting framework needs
                // another cause.
                self.limit_to_nothing(frameworks::WAITS).await?;
                self.waits = frameworks::wait(&self.cluster.masters())?;
                self.declines = frameworks::decline(&self.cluster.masters())?;
                ActiveFault::until([Repair::EndDeclining])
            }
            FaultKind::SlowReader => {
                let unread = SlowReader::subscribe(&self.cluster.masters()).await?;
                while self.unread_bytes(led).await < UNREAD_BYTES {
                    unread.request_events().await?;
                }
                self.unread = Some(unread);
                ActiveFault::until([Repair::EndReader])
            }
            FaultKind::AllMastersDead => {
                let all = MASTERS.map(Member::Master);
                self.cluster.kill_all(&all).await;
                ActiveFault::until(all.map(Repair::Start))
            }
        })
    }

    /// Undoes a fault.
    ///
    /// # Errors
    /// When that is not possible.
    pub async fn repair(&mut self, made: ActiveFault) -> anyhow::Result<()> {
        for repair in made.repairs {
            match repair {
                Repair::Start(member) => self.cluster.restart(member),
                Repair::Thaw(member) => self.cluster.thaw(member),
                Repair::FreeDisk(id) => std::fs::remove_file(self.ballast(id))?,
                Repair::EndReader => self.unread = None,
                Repair::EndDeclining => {
                    self.declines.shutdown().await;
                    self.waits.shutdown().await;
                }
            }
        }
        Ok(())
    }

    /// The record of the change of leader that a fault made, as soon as there is one.
    pub async fn record(&self, made: &ActiveFault, patience: Duration) -> Option<LeaderChange> {
        let (id, term) = made.replaced?;
        within(patience, PAUSE, || async {
            let leader = self.cluster.leader().await;
            let status = self.get(leader.node_id, "/regency/status").await?;
            let status: Value = serde_json::from_str(&status).ok()?;
            let changes = Vec::<LeaderChange>::deserialize(&status["leader_changes"]).ok()?;
            let of_this = |one: &LeaderChange| {
                one.term > term && one.from.as_ref().is_some_and(|from| from.id == id)
            };
            changes.into_iter().find(of_this)
        })
        .await
    }

    async fn get(&self, id: u64, path: &str) -> Option<String> {
        let address = &self.cluster.info(Member::Master(id)).http;
        let answer = self.http.get(address, path, ANSWERS_WITHIN).await.ok()?;
        answer.status.is_success().then(|| answer.text())
    }

    async fn limit_to_nothing(&self, role: &str) -> anyhow::Result<()> {
        let nothing = json!({"value": 0.0});
        let call = json!({"type": "UPDATE_QUOTA", "update_quota": {"quota_configs": [
            {"role": role, "limits": {"cpus": nothing, "mem": nothing}}]}});
        let headers = [
            ("content-type", "application/json"),
            ("accept", "application/json"),
        ];
        let leader = self.cluster.leader().await.node_id;
        let address = &self.cluster.info(Member::Master(leader)).http;
        let body = call.to_string().into();
        let sent = self
            .http
            .post(address, "/api/v1", &headers, body, ANSWERS_WITHIN);
        let answer = sent.await?;
        let refusal = answer.text();
        ensure!(answer.status.is_success(), "cannot limit a role: {refusal}");
        Ok(())
    }

    async fn unread_bytes(&self, id: u64) -> f64 {
        let metrics = self.get(id, "/metrics").await.unwrap_or_default();
        let value = metrics
            .lines()
            .find_map(|line| line.strip_prefix("regency_master_framework_stream_bytes_max "));
        value.and_then(|value| value.parse().ok()).unwrap_or(0.0)
    }

    fn ballast(&self, id: u64) -> PathBuf {
        self.cluster.info(Member::Master(id)).dir.join("ballast")
    }

    /// Fills a master's disk until `leave` bytes are free, and waits until the master reports that.
    async fn fill(&self, id: u64, leave: u64) -> anyhow::Result<()> {
        let ballast = self.ballast(id);
        let mut file = File::create(&ballast)?;
        loop {
            let disk = statvfs(&ballast)?;
            let free = disk.blocks_available() * disk.fragment_size();
            let size = free.saturating_sub(leave).min(MIB);
            // The master writes, too, and may take the last of it.
            if size == 0 || file.write_all(&vec![1; usize::try_from(size)?]).is_err() {
                break;
            }
        }
        until("the master notices its disk", || async {
            let status: Value =
                serde_json::from_str(&self.get(id, "/regency/status").await?).ok()?;
            let level = if leave == 0 { "full" } else { "low" };
            (status["disk"]["level"] == level).then_some(())
        })
        .await;
        Ok(())
    }
}

/// Lets all that this process mounts end with it, however it ends. To be called before it has threads.
///
/// # Errors
/// When it is not root.
pub fn unshare_mounts() -> anyhow::Result<()> {
    unshare(CloneFlags::CLONE_NEWNS).context("cannot mount file systems; that needs root")?;
    let nothing = None::<&str>;
    let everywhere = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
    mount(nothing, "/", nothing, everywhere, nothing)?;
    Ok(())
}

/// Small file systems in the place of the masters' folders. Dropping it unmounts them.
#[derive(Debug, Default)]
struct Disks(Vec<PathBuf>);

impl Disks {
    /// Moves the data of all masters there.
    async fn mount(cluster: &mut Cluster) -> anyhow::Result<Self> {
        let mut disks = Self::default();
        let all = MASTERS.map(Member::Master);
        cluster.kill_all(&all).await;
        for member in all {
            let dir = cluster.info(member).dir.clone();
            let before = dir.with_extension("before");
            std::fs::rename(&dir, &before)?;
            std::fs::create_dir(&dir)?;
            let size = format!("size={DISK_BYTES}");
            let tmpfs = Some("tmpfs");
            let none = MsFlags::empty();
            mount(tmpfs, &dir, tmpfs, none, Some(size.as_str()))?;
            disks.0.push(dir.clone());
            let copied = Command::new("cp")
                .arg("-a")
                .arg(before.join("."))
                .arg(&dir)
                .status()?;
            ensure!(copied.success(), "cannot copy the data of a master");
            cluster.restart(member);
        }
        Ok(disks)
    }
}

impl Drop for Disks {
    fn drop(&mut self) {
        for dir in &self.0 {
            // Masters may still run on it. They end next.
            let _ = umount2(dir, MntFlags::MNT_DETACH);
        }
    }
}
