//! The chaos driver for a cluster that is started for the run: local processes of this binary, as in `regency local`.
//!
//! A *slot* is the set of ports of one master, counted from 1. A new master gets a new id, but may reuse the slot of a
//! removed one. *Links* are proxies at which connections can be cut, between masters or from agents to masters.
//! A *nemesis* is a kind of fault.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use nix::sys::signal::Signal;
use regency_chaos::disk::{DiskFault, FaultyDisk};
use regency_chaos::driver::{
    Driver, Kind, Member, MemberAddress, NewMaster, ProcessExit, ProcessState,
};
use regency_chaos::finding::ensure_or_finding;
use regency_chaos::links::Links;
use regency_chaos::name_server::{NameServer, ResolverFile};
use regency_chaos::namespaces::NetworkLink;
use regency_chaos::process::observe;
use regency_chaos::run::RunPlan;
use regency_chaos::scenario::Nemesis;
use regency_chaos::sick_machine::{SICK_AGENT, SickMachine};
use regency_client::Http;
use regency_local::{Cluster, Config, MASTERS_MAX, MemberExit, MemberKind};
use regency_master::failpoint;
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep};

use super::agent_proxies::AgentProxies;
use super::disks::Disks;
use super::networks::Networks;
use super::programs::{ProgramVersion, Programs};
use crate::LogFlags;
use crate::clock;

/// Number of port ranges for masters; new masters reuse them in turn.
const SLOTS: u16 = MASTERS_MAX;
/// Timeout for a removed master to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for a member to exit after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for restoring a backup.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between checks whether a process has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Flags that make rare events frequent: state hash comparisons, snapshots, and overflowing stream buffers.
const MASTER_FLAGS: [&str; 5] = [
    "--state-hash-every-entries=50",
    "--snapshot-every-entries=1000",
    "--log-keep-entries=500",
    "--operator-event-stream-buffer-bytes=65536",
    "--max-stream-buffer-bytes=1048576",
];

/// Short, so that disconnected frameworks are removed between two failovers. Clients need a second or two to
/// reconnect.
const FRAMEWORK_GRACE: Duration = Duration::from_secs(20);

/// A local cluster, with the proxies, disks and network namespaces through which faults are injected.
#[derive(Debug)]
pub(super) struct LocalDriver {
    cluster: Cluster,
    master_links: Option<Arc<Links>>,
    agent_links: Option<Arc<Links>>,
    /// The port of the proxy for agents of each slot; empty without `agent_links`.
    agent_proxy_ports: Vec<u16>,
    disks: Disks,
    /// If the scenario needs it; the error says why it is unavailable.
    sick_machine: Option<anyhow::Result<SickMachine>>,
    networks: Networks,
    /// Port slot of each master, by id.
    slots: BTreeMap<u64, u16>,
    next_id: u16,
    next_slot: u16,
    /// HTTP addresses of all slots, used or not.
    slot_addresses: Vec<String>,
    /// The directory of the files in which the workload's tasks record that they ran.
    ledger_dir: PathBuf,
    /// This release and, for upgrades, an old one, with the members that run the old one.
    programs: Programs,
    /// Processes that exited unexpectedly and were not reported yet.
    unreported_exits: Vec<ProcessExit>,
}

impl LocalDriver {
    /// Starts the cluster, and waits until a leader serves with all agents.
    pub(super) async fn start(
        plan: &RunPlan,
        logs: &LogFlags,
        resolver: Option<anyhow::Result<ResolverFile>>,
    ) -> anyhow::Result<Self> {
        let n_masters = plan.scenario.masters;
        anyhow::ensure!(
            (1..SLOTS).contains(&n_masters),
            "'masters' is {n_masters}; expected 1 to {}",
            SLOTS - 1
        );

        // Open the proxies first, because the cluster's configuration names their ports.
        let mut master_flags = master_flags(plan);
        let agent_proxies = AgentProxies::for_plan(plan, SLOTS).await?;
        master_flags.extend(agent_proxies.master_flags(&plan.master_flags));
        let networks = Networks::for_plan(plan, SLOTS, resolver);
        let mut raft_proxies = Vec::new();
        if plan.scenario.needs_link_proxies() {
            for slot in 1..=n_masters {
                raft_proxies.push(networks.listen(slot).await?);
            }
        }
        let config = Config {
            masters: n_masters,
            agents: plan.scenario.agents,
            spare_masters: SLOTS - n_masters,
            master_flags,
            master_names: networks.master_names.clone(),
            netns: networks.netns(),
            raft_proxies: raft_proxies.iter().map(|(_, port)| *port).collect(),
            agent_proxies: agent_proxies.ports(),
            agent_flags: agent_flags(plan),
            log_format: logs.log_format,
            log_filter: logs.log_filter.clone(),
            ..Config::new(&plan.program)
        };
        let mut cluster = Cluster::new(&plan.scratch, &config)?;

        // The masters now have addresses, so the proxies can forward to them.
        let master_links = start_raft_proxies(raft_proxies, &cluster)?;
        let agent_links = agent_proxies.start_forwarding(&cluster)?;
        let programs = Programs::for_plan(plan, &mut cluster)?;
        let disks = Disks::mount_all(plan, &cluster)?;
        let sick_machine = plan.scenario.has_sick_agent().then(|| {
            let agent = cluster
                .agents
                .first()
                .context("the scenario has no agents")?;
            SickMachine::new(&plan.scratch.join("disks/agent"), &agent.dir)
        });

        start_members(
            &mut cluster,
            master_links.as_deref(),
            agent_links.as_deref(),
        )?;
        // A failure is returned only once the driver exists, which can stop the processes and unmount the disks.
        let ready = cluster.await_ready(&Http::default()).await;
        // The slots have consecutive HTTP ports.
        let first_http: SocketAddr = cluster.masters[0].http.parse()?;
        let http_address = |slot: u16| {
            let port = first_http.port() + slot - 1;
            format!("{}:{port}", config.netns.host(slot))
        };
        let driver = Self {
            slots: (1..=n_masters).map(|id| (u64::from(id), id)).collect(),
            cluster,
            master_links,
            agent_links,
            agent_proxy_ports: config.agent_proxies.clone(),
            disks,
            sick_machine,
            networks,
            next_id: n_masters + 1,
            next_slot: n_masters + 1,
            slot_addresses: (1..=SLOTS).map(http_address).collect(),
            ledger_dir: plan.scratch.clone(),
            programs,
            unreported_exits: Vec::new(),
        };
        if let Err(error) = ready.and_then(|()| driver.confine_if_sick(SICK_AGENT)) {
            driver.stop().await?;
            return Err(error);
        }
        Ok(driver)
    }

    /// Stops all processes.
    pub(super) async fn stop(self) -> anyhow::Result<()> {
        // A process that waits for a stalled disk cannot be killed.
        for disk in self.disks.mounted.values() {
            disk.set(DiskFault::None);
        }
        if let Some(machine) = self.sick_machine() {
            machine.disk.set(DiskFault::None);
            machine.processes.set_exhausted(false)?;
        }
        self.cluster.stop().await?;
        if let Some(Ok(machine)) = self.sick_machine {
            machine.disk.unmount()?;
            machine.processes.remove()?;
        }
        for (_, disk) in self.disks.mounted {
            disk.unmount()?;
        }
        Ok(())
    }

    /// Puts the sick agent, which has just started, into the control group of its machine.
    fn confine_if_sick(&self, member: Member) -> anyhow::Result<()> {
        match (self.sick_machine(), self.pid(member)) {
            (Some(machine), Some(pid)) if member == SICK_AGENT => machine.processes.add(pid),
            _ => Ok(()),
        }
    }

    fn find_member(&self, member: Member) -> Option<&regency_local::Member> {
        let all = match member.kind {
            Kind::Master => &self.cluster.masters,
            Kind::Agent => &self.cluster.agents,
        };
        all.iter()
            .find(|process| u64::from(process.id) == member.id)
    }

    fn find_member_mut(&mut self, member: Member) -> anyhow::Result<&mut regency_local::Member> {
        let all = match member.kind {
            Kind::Master => &mut self.cluster.masters,
            Kind::Agent => &mut self.cluster.agents,
        };
        let mut matches = all
            .iter_mut()
            .filter(|process| u64::from(process.id) == member.id);
        matches.next().with_context(|| format!("unknown {member}"))
    }

    /// Records unexpected exits, before a start or kill hides them.
    fn record_exits(&mut self) -> anyhow::Result<()> {
        while let Some(exit) = self.cluster.next_exit()? {
            self.unreported_exits.push(process_exit(&exit));
        }
        Ok(())
    }

    /// Prepares a new master with directory and ports, without starting it.
    async fn prepare_master(&mut self) -> anyhow::Result<PreparedMaster> {
        let taken = |slot: &u16| self.slots.values().any(|taken| taken == slot);
        // All slots, beginning at `next_slot` and wrapping around to 1.
        let slots = (0..SLOTS).map(|n| (self.next_slot - 1 + n) % SLOTS + 1);
        let slot = slots.into_iter().find(|slot| !taken(slot));
        let slot = slot.context("no free ports")?;
        let id = self.next_id;
        let proxy = match &self.master_links {
            Some(_) => Some(self.networks.listen(slot).await?),
            None => None,
        };
        let raft_proxy = proxy.as_ref().map(|(_, port)| *port);
        let agent_proxy = self.agent_proxy_ports.get(usize::from(slot) - 1).copied();
        let master = self.cluster.add_master(id, slot, raft_proxy, agent_proxy)?;
        let target = raft_address(master)?;
        let dir = master.dir.clone();
        // Others reach the master through its proxies, if it has any.
        let candidate = NewMaster {
            id: u64::from(id),
            raft: SocketAddr::new(target.ip(), raft_proxy.unwrap_or(target.port())).to_string(),
            http: master.http.clone(),
            agent: agent_proxy
                .map(|port| SocketAddr::new(target.ip(), port).to_string())
                .or_else(|| master.grpc.clone())
                .context("master without an agent port")?,
        };
        self.programs.assign(
            &mut self.cluster,
            Member::master(u64::from(id)),
            ProgramVersion::New,
        )?;
        self.disks.mount_for_master(u64::from(id), &dir)?;
        self.slots.insert(u64::from(id), slot);
        self.next_id += 1;
        self.next_slot = slot + 1;
        Ok(PreparedMaster {
            candidate,
            proxy: proxy.map(|(listener, _)| (listener, target)),
        })
    }

    /// Starts a prepared master.
    fn start_prepared(&mut self, new: PreparedMaster) -> anyhow::Result<NewMaster> {
        let PreparedMaster { candidate, proxy } = new;
        let pid = self
            .find_member_mut(Member::master(candidate.id))?
            .start()?;
        if let (Some(links), Some((listener, target))) = (&self.master_links, proxy) {
            links.register_pid(pid, candidate.id);
            links.register_address(target.ip(), candidate.id);
            links.forward(listener, candidate.id, target);
        }
        Ok(candidate)
    }

    fn signal(&self, member: Member, signal: Signal) -> anyhow::Result<()> {
        let result = self
            .find_member(member)
            .and_then(|process| process.send(signal));
        result
            .map(|_| ())
            .with_context(|| format!("{member} is not running"))
    }
}

/// Lets each proxy, a listener with its port, forward to its master. `None` without proxies.
fn start_raft_proxies(
    proxies: Vec<(TcpListener, u16)>,
    cluster: &Cluster,
) -> anyhow::Result<Option<Arc<Links>>> {
    if proxies.is_empty() {
        return Ok(None);
    }
    let links = Arc::new(Links::default());
    for ((listener, _), master) in proxies.into_iter().zip(&cluster.masters) {
        let target = raft_address(master)?;
        links.register_address(target.ip(), u64::from(master.id));
        links.forward(listener, u64::from(master.id), target);
    }
    Ok(Some(links))
}

/// Starts the processes. The proxies identify a caller by its pid, so pids must be known before the first election.
fn start_members(
    cluster: &mut Cluster,
    master_links: Option<&Links>,
    agent_links: Option<&Links>,
) -> anyhow::Result<()> {
    for member in cluster.masters.iter_mut().chain(&mut cluster.agents) {
        let pid = member.start()?;
        let outgoing = match member.kind {
            MemberKind::Master => master_links,
            MemberKind::Agent => agent_links,
            MemberKind::Discovery => None,
        };
        if let Some(links) = outgoing {
            links.register_pid(pid, u64::from(member.id));
        }
    }
    Ok(())
}

fn master_flags(plan: &RunPlan) -> Vec<String> {
    let mut flags = MASTER_FLAGS.map(str::to_owned).to_vec();
    let grace = humantime::format_duration(FRAMEWORK_GRACE);
    flags.push(format!("--framework-grace={grace}"));
    flags.extend(plan.master_flags.iter().cloned());
    flags
}

fn agent_flags(plan: &RunPlan) -> Vec<String> {
    // In control groups of their own, tasks would escape the limit of the sick machine.
    let isolation = plan
        .scenario
        .has_sick_agent()
        .then_some("--isolation=process");
    isolation.into_iter().map(str::to_owned).collect()
}

fn chaos_member(kind: MemberKind, id: u16) -> Member {
    match kind {
        MemberKind::Master => Member::master(id.into()),
        MemberKind::Agent => Member::agent(id.into()),
        MemberKind::Discovery => unreachable!("the driver configures no discovery"),
    }
}

fn process_exit(exit: &MemberExit) -> ProcessExit {
    ProcessExit {
        member: chaos_member(exit.kind, exit.id),
        code: exit.code,
        description: format!(
            "{}; {}",
            exit.status,
            // A fatal error is the last line of the log.
            exit.last_lines.lines().last().unwrap_or_default()
        ),
    }
}

/// A prepared master that is not running.
#[derive(Debug)]
struct PreparedMaster {
    candidate: NewMaster,
    /// The listener of its Raft proxy, and its own Raft address.
    proxy: Option<(TcpListener, SocketAddr)>,
}

/// Restores a backup for a master, with this same program.
async fn restore(backup: &Path, dir: &Path, master: &NewMaster) -> anyhow::Result<()> {
    let port = |address: &str| address.rsplit(':').next().unwrap_or_default().to_owned();
    let [http, agent] = [&master.http, &master.agent].map(|address| port(address));
    let member = format!("{}={}:{http}:{agent}", master.id, master.raft);
    let program = std::env::current_exe().context("cannot find own executable")?;
    let mut restore = tokio::process::Command::new(program);
    restore
        .args(["snapshot", "restore", "--member", &member, "--data-dir"])
        .args([dir, backup])
        .kill_on_drop(true);
    let output = tokio::time::timeout(RESTORE_TIMEOUT, restore.output()).await;
    let output = output.context("'snapshot restore' timed out")??;
    let error = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(
        output.status.success(),
        "'snapshot restore' failed: {}",
        error.trim()
    );
    Ok(())
}

/// The Raft address of a master.
fn raft_address(master: &regency_local::Member) -> anyhow::Result<SocketAddr> {
    let raft = master.raft.as_ref().context("master without a raft port")?;
    Ok(raft.parse()?)
}

impl Driver for LocalDriver {
    fn members(&self) -> Vec<MemberAddress> {
        let masters = self.cluster.masters.iter();
        let all = masters.chain(&self.cluster.agents);
        all.map(|process| {
            let member = chaos_member(process.kind, process.id);
            let http = self.networks.advertised(member, &process.http);
            MemberAddress { member, http }
        })
        .collect()
    }

    fn client_addresses(&self) -> Vec<String> {
        self.slot_addresses.clone()
    }

    fn framework_grace(&self) -> Duration {
        FRAMEWORK_GRACE
    }

    fn unavailable(&self, nemesis: Nemesis) -> Option<String> {
        match nemesis {
            Nemesis::AgentKill | Nemesis::AgentGone | Nemesis::PartitionAgents
                if self.cluster.agents.is_empty() =>
            {
                Some("the scenario has no agents".to_owned())
            }
            _ if nemesis.needs_test_build() && !failpoint::BUILT => Some(
                "needs a build with debug assertions, such as that of 'cargo build'".to_owned(),
            ),
            Nemesis::Upgrade if self.programs.old.is_none() => {
                Some("needs --old-program".to_owned())
            }
            _ if nemesis.sickens_agent() => {
                let error = self.sick_machine.as_ref()?.as_ref().err()?;
                Some(format!("{error:#}"))
            }
            _ if nemesis.needs_faulty_disks() => self.disks.unavailable_reason.clone(),
            _ => self.networks.unavailable.get(&nemesis).cloned(),
        }
    }

    async fn start(&mut self, member: Member) -> anyhow::Result<()> {
        self.record_exits()?;
        let pid = self.find_member_mut(member)?.start()?;
        let outgoing = match member.kind {
            Kind::Master => &self.master_links,
            Kind::Agent => &self.agent_links,
        };
        if let Some(links) = outgoing {
            links.register_pid(pid, member.id);
        }
        self.confine_if_sick(member)
    }

    async fn kill(&mut self, member: Member) -> anyhow::Result<bool> {
        self.record_exits()?;
        let process = self.find_member_mut(member)?;
        let was_running = process.send_kill().is_some();
        // It may have exited between the check and the signal.
        let crash = process.wait_killed().await?;
        self.unreported_exits.extend(crash.iter().map(process_exit));
        Ok(was_running && crash.is_none())
    }

    fn is_old(&self, member: Member) -> bool {
        self.programs.old_members.contains(&member)
    }

    async fn change_program(&mut self, member: Member, to_old: bool) -> anyhow::Result<()> {
        self.record_exits()?;
        let ended = self.find_member_mut(member)?.stop(STOP_TIMEOUT).await?;
        let version = if to_old {
            ProgramVersion::Old
        } else {
            ProgramVersion::New
        };
        self.programs.assign(&mut self.cluster, member, version)?;
        self.start(member).await?;
        // A process that was just started has no signal handler yet, and dies of the signal.
        let died_of_sigterm = |status: &ExitStatus| status.signal() == Some(Signal::SIGTERM as i32);
        let is_clean_exit = ended.is_none_or(|status| status.success() || died_of_sigterm(&status));
        ensure_or_finding(is_clean_exit, || {
            format!("{member} exited with {ended:?} after SIGTERM")
        })
    }

    async fn freeze(&mut self, member: Member) -> anyhow::Result<()> {
        self.signal(member, Signal::SIGSTOP)
    }

    async fn thaw(&mut self, member: Member) -> anyhow::Result<()> {
        self.signal(member, Signal::SIGCONT)
    }

    async fn observe(&mut self, member: Member) -> anyhow::Result<ProcessState> {
        Ok(self.pid(member).map_or(ProcessState::Gone, observe))
    }

    fn crashes(&mut self) -> anyhow::Result<Vec<ProcessExit>> {
        self.record_exits()?;
        Ok(std::mem::take(&mut self.unreported_exits))
    }

    fn links(&self) -> Option<&Arc<Links>> {
        self.master_links.as_ref()
    }

    fn name_server(&self) -> Option<&NameServer> {
        self.networks.name_server.as_ref()
    }

    fn agent_links(&self) -> Option<&Arc<Links>> {
        self.agent_links.as_ref()
    }

    fn data_dir(&self, member: Member) -> Option<PathBuf> {
        self.find_member(member).map(|process| process.dir.clone())
    }

    fn failpoint_file(&self, member: Member) -> Option<PathBuf> {
        let dir = self.data_dir(member)?;
        (failpoint::BUILT && member.kind == Kind::Master).then(|| failpoint::file(&dir))
    }

    fn clock_file(&self, member: Member) -> Option<PathBuf> {
        let dir = self.data_dir(member)?;
        (failpoint::BUILT && member.kind == Kind::Master).then(|| clock::file(&dir))
    }

    fn network_link(&self, member: Member) -> Option<NetworkLink> {
        let slot = self.slots.get(&member.id)?;
        let all = self.networks.namespaces.as_ref()?;
        (member.kind == Kind::Master).then(|| all.network_link(*slot))
    }

    fn disk(&self, member: Member) -> Option<&FaultyDisk> {
        match member.kind {
            Kind::Master => self.disks.mounted.get(&member.id),
            Kind::Agent => None,
        }
    }

    fn sick_machine(&self) -> Option<&SickMachine> {
        self.sick_machine.as_ref()?.as_ref().ok()
    }

    fn pid(&self, member: Member) -> Option<i32> {
        self.find_member(member)?.pid()
    }

    fn ledger_dir(&self) -> Option<PathBuf> {
        Some(self.ledger_dir.clone())
    }

    async fn restore_cluster(&mut self, backup: &Path) -> anyhow::Result<NewMaster> {
        let members = self.members().into_iter().map(|address| address.member);
        let old: Vec<Member> = members
            .filter(|process| process.kind == Kind::Master)
            .collect();
        for member in &old {
            self.kill(*member).await?;
        }
        let new = self.prepare_master().await?;
        let master = self.find_member(Member::master(new.candidate.id));
        let dir = &master.context("master without a port range")?.dir;
        restore(backup, dir, &new.candidate).await?;
        let candidate = self.start_prepared(new)?;
        for member in old {
            self.forget(member).await?;
        }
        Ok(candidate)
    }

    async fn start_new_master(&mut self) -> anyhow::Result<NewMaster> {
        let new = self.prepare_master().await?;
        self.start_prepared(new)
    }

    async fn forget(&mut self, member: Member) -> anyhow::Result<()> {
        let deadline = Instant::now() + EXIT_TIMEOUT;
        // A removed master exits on its own.
        while self.observe(member).await? != ProcessState::Gone && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
        let ended = self.observe(member).await? == ProcessState::Gone;
        self.kill(member).await?;
        // Its exit with status 0 is expected, and must not be reported as a crash.
        self.unreported_exits
            .retain(|exit| exit.member != member || exit.code != Some(0));
        let all = &mut self.cluster.masters;
        all.retain(|process| u64::from(process.id) != member.id);
        self.slots.remove(&member.id);
        if let Some(disk) = self.disks.mounted.remove(&member.id) {
            disk.unmount()?;
        }
        ensure_or_finding(ended, || {
            format!("{member} still runs {EXIT_TIMEOUT:?} after it was removed")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_process_that_exits_on_its_own_is_reported_once_as_a_crash() {
        let dir = tempfile::tempdir().expect("a directory");
        // Exits with status 1, whatever its arguments.
        let cluster = Cluster::new(dir.path(), &Config::new("/bin/false")).expect("a layout");
        let mut driver = LocalDriver {
            cluster,
            master_links: None,
            agent_links: None,
            agent_proxy_ports: Vec::new(),
            disks: Disks::default(),
            sick_machine: None,
            networks: Networks::default(),
            slots: BTreeMap::new(),
            next_id: 4,
            next_slot: 4,
            slot_addresses: Vec::new(),
            ledger_dir: dir.path().to_owned(),
            programs: Programs::default(),
            unreported_exits: Vec::new(),
        };
        let process = Member::master(1);
        // Each start hides the exit of the previous process, unless it is recorded before.
        for _ in 0..2 {
            driver.start(process).await.expect("a process");
            while driver.observe(process).await.expect("a look") != ProcessState::Gone {
                sleep(Duration::from_millis(1)).await;
            }
        }
        assert!(!driver.kill(process).await.expect("it is gone"));
        let exits = driver.crashes().expect("exits");
        let codes: Vec<_> = exits.iter().map(|exit| (exit.member, exit.code)).collect();
        assert_eq!(codes, [(process, Some(1)), (process, Some(1))]);
        assert!(driver.crashes().expect("exits").is_empty());
    }
}
