//! The [`Driver`] trait, through which faults start, kill and freeze the processes of a cluster.
//!
//! `regency chaos` has two drivers: one for processes that it started on this machine, and
//! [`crate::command_driver`] for shell commands.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use regency_api::members::{AddMember, MemberChange};
use regency_client::Http;
use serde::{Deserialize, Serialize};

use crate::disk::FaultyDisk;
use crate::fault_commands::FaultCommands;
use crate::links::Links;
use crate::name_server::NameServer;
use crate::namespaces::NetworkLink;
use crate::scenario::Nemesis;
use crate::shell::ShellCommand;
use crate::sick_machine::SickMachine;

/// Exit status of a Rust program whose main thread panicked.
const PANICKED: i32 = 101;
/// Default of `--framework-grace`.
const FRAMEWORK_GRACE: Duration = Duration::from_secs(75);
/// The masters' end of each link of [`Driver::agent_links`]; the other end is the number of an agent.
pub const ANY_MASTER: u64 = 0;

/// Kind of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// A master.
    Master,
    /// An agent.
    Agent,
}

/// A member of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Member {
    /// Its kind.
    pub kind: Kind,
    /// Its number; that of a master is its id in the cluster.
    pub id: u64,
}

impl Member {
    /// The master of this number.
    #[must_use]
    pub fn master(id: u64) -> Self {
        Self {
            kind: Kind::Master,
            id,
        }
    }

    /// The agent of this number.
    #[must_use]
    pub fn agent(id: u64) -> Self {
        Self {
            kind: Kind::Agent,
            id,
        }
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            Kind::Master => write!(f, "master {}", self.id),
            Kind::Agent => write!(f, "agent {}", self.id),
        }
    }
}

/// An action of a driver on a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberAction {
    /// [`Driver::start`].
    Start,
    /// [`Driver::kill`].
    Kill,
    /// [`Driver::freeze`].
    Freeze,
    /// [`Driver::thaw`].
    Thaw,
    /// [`Driver::observe`].
    Observe,
}

/// One of the things on which a switchable fault acts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultTarget {
    /// The master of this id, or its machine.
    Master(u64),
    /// The messages from one master to another.
    Link {
        /// The sender.
        from: u64,
        /// The receiver.
        to: u64,
    },
}

impl fmt::Display for FaultTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Master(id) => write!(f, "master {id}"),
            Self::Link { from, to } => write!(f, "{from}→{to}"),
        }
    }
}

/// A member with its HTTP address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberAddress {
    /// The member.
    pub member: Member,
    /// Its `host:port` for clients.
    pub http: String,
}

/// The observed state of a member's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProcessState {
    /// It runs.
    Runs,
    /// It is stopped, as by SIGSTOP.
    Frozen,
    /// It has exited, or was never started.
    Gone,
}

/// An unexpected exit of a process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProcessExit {
    /// The member that exited.
    pub member: Member,
    /// Its exit status; absent if a signal ended it.
    pub code: Option<i32>,
    /// The exit status as text, with the last lines of the log.
    pub description: String,
}

impl ProcessExit {
    /// Whether it exited without a signal or panic.
    #[must_use]
    pub fn is_orderly(&self) -> bool {
        self.code.is_some_and(|code| code != PANICKED)
    }
}

impl fmt::Display for ProcessExit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} exited: {}", self.member, self.description)
    }
}

/// A new master that waits to be added.
#[derive(Debug, Clone)]
pub struct NewMaster {
    /// Its id, never used before.
    pub id: u64,
    /// `host:port` for other masters.
    pub raft: String,
    /// `host:port` for clients.
    pub http: String,
    /// `host:port` for agents.
    pub agent: String,
}

impl NewMaster {
    /// The request that adds it as a learner.
    pub(crate) fn add_request(&self) -> MemberChange {
        MemberChange::Add(AddMember {
            id: self.id,
            raft: self.raft.clone(),
            http: self.http.clone(),
            agent: self.agent.clone(),
            promote: false,
        })
    }
}

/// Starts and stops the processes of a cluster.
pub trait Driver: Send {
    /// All members, masters first.
    fn members(&self) -> Vec<MemberAddress>;

    /// The addresses of masters for clients; may include those of masters that join later.
    fn client_addresses(&self) -> Vec<String> {
        let masters = self.members().into_iter();
        let masters = masters.filter(|endpoint| endpoint.member.kind == Kind::Master);
        masters.map(|endpoint| endpoint.http).collect()
    }

    /// An HTTP client with the TLS and credentials that the masters require.
    fn http(&self) -> Http {
        Http::default()
    }

    /// `--framework-grace` of the masters.
    fn framework_grace(&self) -> Duration {
        FRAMEWORK_GRACE
    }

    /// Returns the reason why a kind of fault, a `Nemesis`, is unavailable here, if any.
    fn unavailable(&self, nemesis: Nemesis) -> Option<String>;

    /// Starts a member that is gone, with the data that it has.
    fn start(&mut self, member: Member) -> impl Future<Output = anyhow::Result<()>> + Send;

    /// Kills a member with `kill -9` and waits until the process is gone, as far as the driver can detect. Returns
    /// whether it was running: a member that had already exited is listed in [`Self::crashes`].
    fn kill(&mut self, member: Member) -> impl Future<Output = anyhow::Result<bool>> + Send;

    /// SIGSTOP or an equivalent: the process keeps its connections and does not respond.
    fn freeze(&mut self, member: Member) -> impl Future<Output = anyhow::Result<()>> + Send;

    /// SIGCONT.
    fn thaw(&mut self, member: Member) -> impl Future<Output = anyhow::Result<()>> + Send;

    /// The state of a process.
    fn observe(
        &mut self,
        member: Member,
    ) -> impl Future<Output = anyhow::Result<ProcessState>> + Send;

    /// Restarts and resumes all members that an interrupted fault left killed or frozen. Returns what failed.
    fn restore(&mut self) -> impl Future<Output = Vec<anyhow::Error>> + Send {
        async move {
            let mut errors = Vec::new();
            for endpoint in self.members() {
                let member = endpoint.member;
                let state = self.observe(member).await;
                let restored = match state {
                    Ok(ProcessState::Runs) => Ok(()),
                    Ok(ProcessState::Frozen) => self.thaw(member).await,
                    Ok(ProcessState::Gone) => self.start(member).await,
                    Err(error) => Err(error),
                };
                let consequence = || format!("{member} may be down");
                errors.extend(restored.with_context(consequence).err());
            }
            errors
        }
    }

    /// Whether a member runs the earlier release, in a run that mixes two.
    fn is_old(&self, member: Member) -> bool {
        let _ = member;
        false
    }

    /// Stops a member gracefully, and starts it with the old or the new program.
    fn change_program(
        &mut self,
        member: Member,
        to_old: bool,
    ) -> impl Future<Output = anyhow::Result<()>> + Send {
        async move { anyhow::bail!("cannot change the program of {member} (old: {to_old})") }
    }

    /// Whether [`Self::crashes`] is supported.
    fn sees_crashes(&self) -> bool {
        true
    }

    /// Unexpected exits, each reported once.
    fn crashes(&mut self) -> anyhow::Result<Vec<ProcessExit>>;

    /// The user's command for an action, if this driver runs such commands.
    fn command(&self, member: Member, action: MemberAction) -> Option<ShellCommand> {
        let _ = (member, action);
        None
    }

    /// The user's commands for switchable faults, which then replace the means of this machine.
    fn fault_commands(&self) -> Option<&Arc<FaultCommands>> {
        None
    }

    /// The name server of the masters, if it can be silenced.
    fn name_server(&self) -> Option<&NameServer> {
        None
    }

    /// The links between masters, if faults can be injected into them.
    fn links(&self) -> Option<&Arc<Links>> {
        None
    }

    /// The links between agents and [`ANY_MASTER`], if faults can be injected into them.
    fn agent_links(&self) -> Option<&Arc<Links>> {
        None
    }

    /// The data directory of a member, if its files are accessible.
    fn data_dir(&self, member: Member) -> Option<PathBuf> {
        let _ = member;
        None
    }

    /// The disk of a member, if faults can be injected.
    fn disk(&self, member: Member) -> Option<&FaultyDisk> {
        let _ = member;
        None
    }

    /// The machine of the sick agent, if there is one.
    fn sick_machine(&self) -> Option<&SickMachine> {
        None
    }

    /// The process id of a member that runs on this machine.
    fn pid(&self, member: Member) -> Option<i32> {
        let _ = member;
        None
    }

    /// The file that triggers a failpoint of a master, if it has failpoints.
    fn failpoint_file(&self, member: Member) -> Option<PathBuf> {
        let _ = member;
        None
    }

    /// The file with the clock offset of a master in seconds, if its clock can be changed.
    fn clock_file(&self, member: Member) -> Option<PathBuf> {
        let _ = member;
        None
    }

    /// The network link of a master, if it has its own namespace.
    fn network_link(&self, member: Member) -> Option<NetworkLink> {
        let _ = member;
        None
    }

    /// A directory for the ledger: the file to which each task appends its id when it runs.
    fn ledger_dir(&self) -> Option<PathBuf> {
        None
    }

    /// Stops all masters permanently, and starts the first master of a new cluster, restored from a backup.
    /// [`Self::start_new_master`] starts the others.
    fn restore_cluster(
        &mut self,
        backup: &Path,
    ) -> impl Future<Output = anyhow::Result<NewMaster>> + Send {
        async move { anyhow::bail!("this driver cannot restore {}", backup.display()) }
    }

    /// Starts a new, empty master, which waits to be added.
    fn start_new_master(&mut self) -> impl Future<Output = anyhow::Result<NewMaster>> + Send {
        async { anyhow::bail!("this driver cannot start new masters") }
    }

    /// Forgets a master that was removed from the cluster, and stops its process.
    fn forget(&mut self, member: Member) -> impl Future<Output = anyhow::Result<()>> + Send {
        async move { anyhow::bail!("this driver cannot remove {member}") }
    }
}
