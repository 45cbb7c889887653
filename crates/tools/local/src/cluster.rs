//! All processes of a local cluster: starting them, adding masters, and stopping them with their tasks.
//!
//! A *member* is one process: a master, an agent or the discovery. A *slot* is a number from 1 that selects the ports
//! and the network namespace of a master. The first masters have the slots of their ids.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use nix::sys::signal::Signal;
use regency_client::Http;
use serde::{Deserialize, Serialize};

use crate::config::Config;
use crate::layout::{Layout, path_as_utf8};
use crate::member::{Member, MemberExit, MemberInfo, MemberKind};
use crate::netns::Netns;
use crate::ports::{MASTERS_MAX, Ports};
use crate::process::LaunchSpec;
use crate::security_files::{self, SecurityFiles};
use crate::{machines, reap, supervisor};

/// Timeout for a process to exit after SIGTERM.
const STOP_GRACE: Duration = Duration::from_secs(3);

/// A description of a cluster; the first line of `regency local --json`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ClusterInfo {
    /// The masters, in the order of their ids.
    pub masters: Vec<MemberInfo>,
    /// The agents, in the order of their ids.
    pub agents: Vec<MemberInfo>,
    /// The discovery, if the cluster has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub discovery: Option<MemberInfo>,
    /// The directory with all data and logs.
    pub dir: PathBuf,
}

impl ClusterInfo {
    /// Whether the cluster requires TLS.
    #[must_use]
    pub fn uses_tls(&self) -> bool {
        self.masters.iter().any(|master| master.tls)
    }

    /// A client that may do everything; with TLS it has the certificate of the principal `admin`.
    pub fn admin_http(&self) -> anyhow::Result<Http> {
        self.http(security_files::ADMIN)
    }

    pub(crate) fn http(&self, principal: &str) -> anyhow::Result<Http> {
        if self.uses_tls() {
            security_files::http(&self.dir, principal)
        } else {
            Ok(Http::default())
        }
    }

    /// The member of this kind and id.
    pub fn member_mut(&mut self, kind: MemberKind, id: u64) -> Option<&mut MemberInfo> {
        let members = match kind {
            MemberKind::Master => &mut self.masters,
            MemberKind::Agent => &mut self.agents,
            MemberKind::Discovery => return self.discovery.as_mut(),
        };
        members.iter_mut().find(|member| member.id == id)
    }
}

/// The masters and agents. Dropping it kills them.
#[derive(Debug)]
pub struct Cluster {
    dir: PathBuf,
    /// The masters, in the order in which they were added.
    pub masters: Vec<Member>,
    /// The agents, in the order of their ids.
    pub agents: Vec<Member>,
    /// The discovery, which all agents share.
    pub discovery: Option<Member>,
    netns: Netns,
    ports: Ports,
}

impl Cluster {
    /// Lays the cluster out in a directory, and starts nothing yet.
    pub fn new(dir: &Path, config: &Config) -> anyhow::Result<Self> {
        let ports = Ports::claim(config.port_base, config.masters, config.agents)?;
        // Flags for the discovery may replace its ports, so these are checked only without flags.
        if config.has_discovery && config.discovery_flags.is_empty() {
            ports.check_discovery()?;
        }
        let tls_files = if config.tls {
            Some(SecurityFiles::create(dir)?)
        } else {
            None
        };
        let mut config = config.clone();
        if config.has_keys {
            let flags = security_files::key_flags(dir, config.tls, &config.master_flags)?;
            config.master_flags.extend(flags);
        }
        if config.agent_groups {
            let flags = machines::install(dir, &config.program, &config.master_flags)?;
            config.master_flags.extend(flags);
        }
        let layout = Layout {
            dir,
            config: &config,
            ports: &ports,
            security_files: tls_files.as_ref(),
        };
        let masters = (1..=config.masters).map(|id| layout.master(id));
        let masters = masters.collect::<anyhow::Result<_>>()?;
        let agents = (1..=config.agents).map(|id| layout.agent(id));
        let agents = agents.collect::<anyhow::Result<_>>()?;
        let discovery = if config.has_discovery {
            Some(layout.discovery()?)
        } else {
            None
        };
        Ok(Self {
            dir: dir.to_owned(),
            masters,
            agents,
            discovery,
            netns: config.netns.clone(),
            ports,
        })
    }

    /// Addresses, processes and files of all members.
    #[must_use]
    pub fn info(&self) -> ClusterInfo {
        ClusterInfo {
            masters: self.masters.iter().map(Member::info).collect(),
            agents: self.agents.iter().map(Member::info).collect(),
            discovery: self.discovery.as_ref().map(Member::info),
            dir: self.dir.clone(),
        }
    }

    /// Starts all members, and waits until the cluster is ready.
    pub async fn start(&mut self, http: &Http) -> anyhow::Result<()> {
        for member in self.members_mut() {
            member.start()?;
        }
        self.await_ready(http).await
    }

    /// Waits until a leader serves with all agents attached.
    ///
    /// # Errors
    /// When a member exits, or with a [`Timeout`](crate::Timeout).
    pub async fn await_ready(&mut self, http: &Http) -> anyhow::Result<()> {
        supervisor::await_ready(self, http).await
    }

    /// Prepares one more master, to be added to the cluster, without starting it: with the flags of the first
    /// master, and the ports of a free `slot`. Other masters reach it at `raft_proxy`, and agents at `agent_proxy`.
    pub fn add_master(
        &mut self,
        id: u16,
        slot: u16,
        raft_proxy: Option<u16>,
        agent_proxy: Option<u16>,
    ) -> anyhow::Result<&mut Member> {
        anyhow::ensure!(
            (1..=MASTERS_MAX).contains(&slot),
            "no ports for slot {slot}"
        );
        let template = self
            .masters
            .first()
            .context("no master to copy the flags from")?;
        let name = format!("{}-{id}", MemberKind::Master.name());
        let dir = self.dir.join(&name);
        let log = self.dir.join(format!("{name}.log"));
        std::fs::create_dir_all(&dir)
            .with_context(|| format!("cannot create {}", dir.display()))?;
        let http_port = self.ports.master_http(slot);
        let raft_port = self.ports.master_raft(slot);
        let agent_port = self.ports.master_agents(slot);
        let host = self.netns.host(slot).to_owned();
        let peer = format!(
            "{id}={host}:{}:{http_port}:{}",
            raft_proxy.unwrap_or(raft_port),
            agent_proxy.unwrap_or(agent_port)
        );
        let mut argv = self.argv_for_joining(template, slot);
        for (flag, value) in [
            ("--id", id.to_string()),
            ("--data-dir", dir.to_string_lossy().into_owned()),
            ("--ip", host.clone()),
            ("--port", http_port.to_string()),
            ("--raft-port", raft_port.to_string()),
            ("--agent-port", agent_port.to_string()),
            ("--external-log-file", log.to_string_lossy().into_owned()),
            ("--peers", peer),
        ] {
            replace_flag_value(&mut argv, flag, value)?;
        }
        self.masters.push(Member {
            tls: false,
            kind: MemberKind::Master,
            id,
            http: format!("{host}:{http_port}"),
            grpc: Some(format!("{host}:{agent_port}")),
            raft: Some(format!("{host}:{raft_port}")),
            zk: None,
            dns: None,
            dir,
            launch: LaunchSpec { argv, log },
            process: None,
        });
        self.masters.last_mut().context("just added")
    }

    /// The command line of `template`, for a master that joins the running cluster from the namespace of `slot`.
    fn argv_for_joining(&self, template: &Member, slot: u16) -> Vec<String> {
        let mut argv = template.launch.argv.clone();
        argv.retain(|arg| arg != "--bootstrap");
        // Replace the prefix that enters the first master's network namespace. It is empty without namespaces.
        let nsenter_prefix = self.netns.nsenter_prefix(slot);
        argv.splice(0..nsenter_prefix.len(), nsenter_prefix);
        argv
    }

    /// Sets the program that a member runs from its next start on.
    pub fn set_program(&mut self, kind: MemberKind, id: u16, program: &Path) -> anyhow::Result<()> {
        let program_position = match kind {
            // The program follows the prefix that enters a namespace, whose length is the same for all masters.
            MemberKind::Master => self.netns.nsenter_prefix(1).len(),
            MemberKind::Agent | MemberKind::Discovery => 0,
        };
        let program = path_as_utf8(program)?.to_owned();
        let member = self.member_mut(kind, id);
        let member = member.with_context(|| format!("unknown {} {id}", kind.name()))?;
        member.launch.argv[program_position] = program;
        Ok(())
    }

    /// Returns an unexpected exit, if any; the member then counts as not running.
    pub fn next_exit(&mut self) -> anyhow::Result<Option<MemberExit>> {
        for member in self.members_mut() {
            if let Some(exit) = member.take_exit()? {
                return Ok(Some(exit));
            }
        }
        Ok(None)
    }

    pub(crate) fn member_mut(&mut self, kind: MemberKind, id: u16) -> Option<&mut Member> {
        self.members_mut()
            .find(|member| member.kind == kind && member.id == id)
    }

    fn members_mut(&mut self) -> impl Iterator<Item = &mut Member> {
        self.masters
            .iter_mut()
            .chain(&mut self.agents)
            .chain(&mut self.discovery)
    }

    /// Stops all members and remaining tasks: masters last, so that they do not wait for the others.
    pub async fn stop(mut self) -> anyhow::Result<()> {
        for group in [
            self.discovery.as_mut_slice(),
            &mut self.agents,
            &mut self.masters,
        ] {
            for member in group.iter() {
                if let Some(process) = &member.process {
                    process.send(Signal::SIGTERM);
                }
            }
            for member in group.iter_mut() {
                if let Some(mut process) = member.process.take() {
                    process.stop(STOP_GRACE).await?;
                }
            }
        }
        let dir = self.dir.clone();
        let survivors = tokio::task::spawn_blocking(move || reap::destroy_all(&dir)).await?;
        for agent in &self.agents {
            if let Err(error) = reap::remove_docker_containers(&agent.launch.argv).await {
                tracing::warn!(agent = agent.id, "{error:#}");
            }
        }
        anyhow::ensure!(survivors.is_empty(), "cannot kill processes {survivors:?}");
        Ok(())
    }
}

fn replace_flag_value(argv: &mut [String], flag: &str, value: String) -> anyhow::Result<()> {
    let flag_index = argv.iter().position(|arg| arg == flag);
    let flag_index = flag_index.with_context(|| format!("a master without {flag}"))?;
    argv[flag_index + 1] = value;
    Ok(())
}
