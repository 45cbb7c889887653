//! Supervision of a running cluster: kills or freezes leaders, restarts members that exit, and measures failovers.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use nix::sys::signal::Signal;
use regency_client::{Http, MasterStatus, Role};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until, timeout};

use crate::cluster::Cluster;
use crate::demo::SubscriptionTimes;
use crate::event::Event;
use crate::failover::FailoverMeasurement;
use crate::member::{Member, MemberExit, MemberKind};
use crate::monitor::Monitor;
use crate::polling::{POLL_INTERVAL, await_leader, poll_statuses, status_timeout};

/// Interval at which `track_leader` polls the statuses of the masters.
const STATUS_INTERVAL: Duration = Duration::from_millis(250);
/// Interval of the check for exited processes.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Timeout from the cluster's start until it has a leader with all agents.
const READY_LIMIT: Duration = Duration::from_secs(60);
/// Maximum time for which a failover is observed.
const FAILOVER_LIMIT: Duration = Duration::from_secs(15);
/// Minimum time before a killed process is restarted, or a frozen one thawed.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// Timeout for a restarted or thawed master to catch up.
const REJOIN_LIMIT: Duration = Duration::from_secs(30);
/// Minimum time between a recovery and the next fault.
const FAULT_PAUSE_MIN: Duration = Duration::from_secs(1);

/// A way in which the leader fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaderFault {
    /// SIGKILL, and a restart after the failover.
    Kill,
    /// SIGSTOP, which leaves its connections open, and SIGCONT after the failover. Needs at least three masters.
    Freeze,
}

/// A fault of the leader that is repeated.
#[derive(Debug, Clone, Copy)]
pub struct FaultSchedule {
    /// The fault.
    pub fault: LeaderFault,
    /// Time between two faults; longer while the cluster has not recovered.
    pub interval: Duration,
}

/// The error when a time limit has passed, which on a busy machine proves nothing.
#[derive(Debug)]
pub struct Timeout(String);

impl std::fmt::Display for Timeout {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

/// Owns the processes while they run.
pub(crate) struct Supervisor {
    pub(crate) cluster: Cluster,
    pub(crate) http: Http,
    pub(crate) monitor: Arc<Monitor>,
    /// The observations of the demo framework; absent if there is no demo framework.
    pub(crate) subscription_times: Option<watch::Receiver<SubscriptionTimes>>,
    /// Do not restart killed members.
    pub(crate) no_restart: bool,
    /// Members that exited while another one was handled.
    pub(crate) unhandled_exits: VecDeque<MemberExit>,
    /// The master that is stopped with SIGSTOP.
    pub(crate) frozen_master: Option<u16>,
}

impl Supervisor {
    /// Runs the cluster until the future is dropped.
    pub(crate) async fn run(&mut self, schedule: Option<FaultSchedule>) -> anyhow::Result<()> {
        let mut exits = interval(EXIT_POLL_INTERVAL);
        exits.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut next_fault = schedule.map(PlannedFault::first);
        loop {
            tokio::select! {
                planned = wait_until_due(next_fault) => {
                    self.inject(planned.schedule.fault).await?;
                    next_fault = Some(planned.following());
                }
                _ = exits.tick() => {
                    let exit = match self.unhandled_exits.pop_front() {
                        Some(exit) => Some(exit),
                        None => self.cluster.next_exit()?,
                    };
                    if let Some(exit) = exit {
                        self.on_exit(exit).await?;
                    }
                }
            }
        }
    }

    /// Makes the leader fail, measures the failover, and waits until the cluster can bear the next loss.
    async fn inject(&mut self, fault: LeaderFault) -> anyhow::Result<()> {
        let leader = self.find_leader().await?;
        let id = u16::try_from(leader.node_id).context("a number of a master")?;
        let master = self
            .cluster
            .member_mut(MemberKind::Master, id)
            .context("an unknown leader")?;
        let fault_at = Instant::now();
        match fault {
            LeaderFault::Freeze => {
                let pid = master
                    .send(Signal::SIGSTOP)
                    .context("the leader is not running")?;
                self.frozen_master = Some(id);
                self.monitor.emit(Event::Frozen { id, pid });
            }
            LeaderFault::Kill => {
                let pid = master.send_kill().context("the leader is not running")?;
                self.monitor.emit(Event::Killed {
                    kind: MemberKind::Master,
                    id,
                    pid,
                });
                if let Some(exit) = master.wait_killed().await? {
                    self.monitor.emit(Event::Died(exit));
                }
            }
        }
        self.measure_failover_and_revive(id, fault_at, leader.term)
            .await
    }

    /// Resumes the frozen master. Returns its id, unless there is none or it was killed from outside.
    pub(crate) fn thaw(&mut self) -> Option<u16> {
        let id = self.frozen_master.take()?;
        let master = self.cluster.member_mut(MemberKind::Master, id)?;
        let pid = master.send(Signal::SIGCONT)?;
        self.monitor.emit(Event::Thawed { id, pid });
        Some(id)
    }

    /// The masters that are neither dead nor frozen.
    fn live_masters(&self) -> impl Iterator<Item = &Member> {
        let masters = self.cluster.masters.iter();
        masters.filter(|master| master.pid().is_some() && self.frozen_master != Some(master.id))
    }

    async fn on_exit(&mut self, exit: MemberExit) -> anyhow::Result<()> {
        let died_at = Instant::now();
        let kind = exit.kind;
        let id = exit.id;
        let leader = self.monitor.state().leader().cloned();
        self.monitor.emit(Event::Died(exit));
        if self.no_restart {
            return Ok(());
        }
        if kind == MemberKind::Master
            && let Some(leader) = leader
            && leader.node_id == u64::from(id)
        {
            return self
                .measure_failover_and_revive(id, died_at, leader.term)
                .await;
        }
        sleep(RESTART_DELAY).await;
        self.restart_and_await_rejoin(kind, id).await
    }

    /// Measures the failover after the death or freeze of the leader `id`, and then restarts or thaws that master.
    async fn measure_failover_and_revive(
        &mut self,
        id: u16,
        fault_at: Instant,
        term: u64,
    ) -> anyhow::Result<()> {
        let frozen = self.frozen_master.is_some();
        let was_majority_lost = self.measure_failover(id, fault_at, term).await?;
        // If the majority was lost, `measure_failover` has restarted the dead masters. A frozen leader is not dead, so
        // it has to be thawed in either case.
        if frozen {
            sleep_until(fault_at + RESTART_DELAY).await;
            return match self.thaw() {
                Some(id) => self.await_rejoin(id).await,
                None => Ok(()),
            };
        }
        if was_majority_lost {
            // The killed leader was already restarted with the other dead masters.
            return Ok(());
        }
        sleep_until(fault_at + RESTART_DELAY).await;
        self.restart_and_await_rejoin(MemberKind::Master, id).await
    }

    /// Reports the failover from the leader `id`. Returns whether the majority was lost during it.
    async fn measure_failover(
        &mut self,
        id: u16,
        fault_at: Instant,
        term: u64,
    ) -> anyhow::Result<bool> {
        let frozen = self.frozen_master.is_some();
        // Without a majority there is no failover, so the dead masters are then restarted early.
        let mut was_majority_lost = self.restart_masters_if_no_majority().await?;
        let http = self.http.clone();
        let agents = self
            .cluster
            .agents
            .iter()
            .filter(|member| member.pid().is_some());
        let measurement = FailoverMeasurement {
            http: &http,
            killed: id,
            frozen,
            fault_at,
            term,
            survivors: self
                .live_masters()
                .map(|master| master.http.clone())
                .collect(),
            n_agents: agents.count() as u64,
            subscription_times: self.subscription_times.clone(),
        };
        let measuring = measurement.run(FAILOVER_LIMIT);
        tokio::pin!(measuring);
        let mut exits = interval(EXIT_POLL_INTERVAL);
        let failover = loop {
            tokio::select! {
                failover = &mut measuring => break failover,
                _ = exits.tick() => was_majority_lost |= self.restart_masters_if_no_majority().await?,
            }
        };
        // An unfinished failover is an error, unless the majority was lost and masters had to be restarted.
        if failover.has_new_leader() {
            self.monitor.emit(Event::Failover(failover));
        } else {
            anyhow::ensure!(
                was_majority_lost,
                Timeout(format!(
                    "no new leader within {} s",
                    FAILOVER_LIMIT.as_secs()
                ))
            );
        }
        Ok(was_majority_lost)
    }

    /// Restarts all dead masters if the live ones cannot elect a leader. Returns whether it did.
    async fn restart_masters_if_no_majority(&mut self) -> anyhow::Result<bool> {
        while let Some(exit) = self.cluster.next_exit()? {
            self.unhandled_exits.push_back(exit);
        }
        let masters = &self.cluster.masters;
        let dead = masters.iter().filter(|member| member.pid().is_none());
        let dead: Vec<u16> = dead.map(|master| master.id).collect();
        if self.live_masters().count() > masters.len() / 2 {
            return Ok(false);
        }
        // The exits of masters leave the queue, or `run` would restart those masters a second time.
        let (exits, others) = std::mem::take(&mut self.unhandled_exits)
            .into_iter()
            .partition::<VecDeque<_>, _>(|exit| exit.kind == MemberKind::Master);
        self.unhandled_exits = others;
        for exit in exits {
            self.monitor.emit(Event::Died(exit));
        }
        sleep(RESTART_DELAY).await;
        for id in dead {
            self.start_again(MemberKind::Master, id)?;
        }
        Ok(true)
    }

    /// Starts a member again; a master is waited for until it has caught up.
    async fn restart_and_await_rejoin(&mut self, kind: MemberKind, id: u16) -> anyhow::Result<()> {
        self.start_again(kind, id)?;
        if kind != MemberKind::Master {
            return Ok(());
        }
        self.await_rejoin(id).await
    }

    async fn await_rejoin(&mut self, id: u16) -> anyhow::Result<()> {
        let since = Instant::now();
        timeout(REJOIN_LIMIT, self.wait_until_caught_up(id))
            .await
            .with_context(|| {
                let seconds = REJOIN_LIMIT.as_secs();
                Timeout(format!("master {id} did not catch up within {seconds} s"))
            })??;
        let after_ms = u64::try_from(since.elapsed().as_millis())?;
        self.monitor.emit(Event::Rejoined { id, after_ms });
        Ok(())
    }

    fn start_again(&mut self, kind: MemberKind, id: u16) -> anyhow::Result<()> {
        let member = self
            .cluster
            .member_mut(kind, id)
            .context("an unknown member")?;
        let pid = member.start()?;
        if kind == MemberKind::Master && self.frozen_master == Some(id) {
            self.frozen_master = None;
        }
        self.monitor.emit(Event::Started { kind, id, pid });
        Ok(())
    }

    /// Waits until a master has applied all that the leader has applied now. If it exits, it is started again.
    async fn wait_until_caught_up(&mut self, id: u16) -> anyhow::Result<()> {
        let applied_by_leader = self.find_leader().await?.applied_index;
        let master = self
            .cluster
            .member_mut(MemberKind::Master, id)
            .context("an unknown master")?;
        let address = master.http.clone();
        let started = Instant::now();
        loop {
            if let Ok(status) =
                MasterStatus::get(&self.http, &address, status_timeout(started)).await
                && status.leader.is_some()
                && matches!(status.role, Role::Follower | Role::Leader)
                && status.applied_index >= applied_by_leader
            {
                return Ok(());
            }
            match self.cluster.next_exit()? {
                Some(exit) if exit.kind == MemberKind::Master && exit.id == id => {
                    self.monitor.emit(Event::Died(exit));
                    sleep(RESTART_DELAY).await;
                    self.start_again(MemberKind::Master, id)?;
                }
                Some(exit) => self.unhandled_exits.push_back(exit),
                None => sleep(POLL_INTERVAL).await,
            }
        }
    }

    async fn find_leader(&self) -> anyhow::Result<MasterStatus> {
        let addresses: Vec<String> = self
            .cluster
            .masters
            .iter()
            .map(|master| master.http.clone())
            .collect();
        timeout(FAILOVER_LIMIT, await_leader(&self.http, &addresses))
            .await
            .with_context(|| Timeout(format!("no leader for {} s", FAILOVER_LIMIT.as_secs())))
    }
}

/// The next fault of a schedule.
#[derive(Clone, Copy)]
struct PlannedFault {
    due_at: Instant,
    schedule: FaultSchedule,
}

impl PlannedFault {
    fn first(schedule: FaultSchedule) -> Self {
        Self {
            due_at: Instant::now() + schedule.interval,
            schedule,
        }
    }

    /// The fault after this one, from which the cluster has just recovered.
    fn following(self) -> Self {
        let earliest = Instant::now() + FAULT_PAUSE_MIN;
        Self {
            due_at: (self.due_at + self.schedule.interval).max(earliest),
            ..self
        }
    }
}

/// Returns the next fault at its time; never if there is none.
async fn wait_until_due(next: Option<PlannedFault>) -> PlannedFault {
    let Some(planned) = next else {
        return std::future::pending().await;
    };
    sleep_until(planned.due_at).await;
    planned
}

/// Waits until a leader serves with all agents.
pub(crate) async fn await_ready(cluster: &mut Cluster, http: &Http) -> anyhow::Result<()> {
    let addresses: Vec<String> = cluster
        .masters
        .iter()
        .map(|master| master.http.clone())
        .collect();
    let n_agents = cluster.agents.len() as u64;
    let started = Instant::now();
    loop {
        if let Some(exit) = cluster.next_exit()? {
            anyhow::bail!(
                "{} {} exited: {}; see {}\n{}",
                exit.kind.name(),
                exit.id,
                exit.status,
                exit.log.display(),
                exit.last_lines
            );
        }
        let statuses = poll_statuses(http, &addresses, started).await;
        let mut statuses = statuses.iter().flatten();
        if statuses.any(|status| status.leads() && status.agents_attached >= n_agents)
            && is_discovery_listening(cluster, started).await
        {
            return Ok(());
        }
        if started.elapsed() >= READY_LIMIT {
            anyhow::bail!(Timeout(format!(
                "no leader with {n_agents} agents within {} s; see the logs next to {}",
                READY_LIMIT.as_secs(),
                cluster
                    .masters
                    .first()
                    .map_or("", |master| master.dir.to_str().unwrap_or_default())
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Whether the discovery responds, if there is one. Any HTTP status counts, because the masters' flags may keep it from
/// ever getting a list of endpoints.
async fn is_discovery_listening(cluster: &Cluster, started: Instant) -> bool {
    let Some(discovery) = &cluster.discovery else {
        return true;
    };
    Http::default()
        .get(&discovery.http, "/health", status_timeout(started))
        .await
        .is_ok()
}

/// Updates the statuses, and reports new leaders. Never returns.
pub(crate) async fn track_leader(http: Http, addresses: Vec<String>, monitor: Arc<Monitor>) {
    // The term and id of the leader that was reported last.
    let mut last_reported: Option<(u64, u64)> = None;
    let mut last_response = Instant::now();
    loop {
        let statuses = poll_statuses(&http, &addresses, last_response).await;
        if statuses.iter().any(Option::is_some) {
            last_response = Instant::now();
        }
        let leader = {
            let mut state = monitor.state();
            state.statuses = statuses;
            state.leader().cloned()
        };
        if let Some(leader) = leader
            && last_reported.is_none_or(|(term, id)| leader.term > term || leader.node_id != id)
        {
            last_reported = Some((leader.term, leader.node_id));
            let address = leader.leader.map(|leader| leader.http).unwrap_or_default();
            let scheme = if http.uses_tls() { "https" } else { "http" };
            monitor.emit(Event::Leader {
                id: leader.node_id,
                term: leader.term,
                url: format!("{scheme}://{address}"),
                http: address,
            });
        }
        sleep(STATUS_INTERVAL).await;
    }
}
