//! Driver for a user's own cluster: a file names its members and the shell commands that kill, freeze, thaw
//! and start them, and those that begin and end other faults.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use regency_client::Http;
use regency_runtime::{address, text};
use serde::Deserialize;
use tokio::time::Instant;

use crate::driver::{Driver, Kind, Member, MemberAction, MemberAddress, ProcessExit, ProcessState};
use crate::fault_commands::{FaultCommands, FaultDefinition};
use crate::scenario::Nemesis;
use crate::shell::ShellCommand;

/// Default timeout of a command.
const COMMAND_TIMEOUT_SECS: u64 = 30;
/// Maximum time that a killed member may keep responding.
const GONE_WITHIN: Duration = Duration::from_secs(15);
/// Maximum delay with which a kill may take effect after its command was interrupted.
const KILL_DELAY_MAX: Duration = Duration::from_secs(2);
/// Timeout of the request to `/health` that shows whether a member runs.
const HEALTH_TIMEOUT: Duration = Duration::from_millis(800);
/// Interval between two checks of a member's state.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The TOML file of `--cluster`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterFile {
    /// The masters.
    pub master: Vec<MemberCommands>,
    /// The agents; may be left out.
    #[serde(default)]
    pub agent: Vec<MemberCommands>,
    /// The commands of other faults than kills and freezes.
    #[serde(default)]
    pub fault: Vec<FaultDefinition>,
    /// Timeout of a command, in seconds.
    #[serde(default = "command_timeout")]
    pub command_timeout_secs: u64,
}

fn command_timeout() -> u64 {
    COMMAND_TIMEOUT_SECS
}

/// A member and its commands.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberCommands {
    /// Its number; that of a master is its id in the cluster.
    pub id: u64,
    /// Its `host:port` for clients.
    pub http: String,
    /// Kills the member like `kill -9`, and returns when that is done.
    pub kill: String,
    /// Starts it again, with its data.
    pub start: String,
    /// Stops the process like `kill -STOP`. Without it, the member cannot be frozen.
    pub freeze: Option<String>,
    /// Resumes the process.
    pub thaw: Option<String>,
    /// Prints `runs`, `frozen` or `gone`. Without it, the state of a member that does not respond is derived
    /// from the last command.
    pub state: Option<String>,
}

/// A [`Driver`] that runs the shell commands of a [`ClusterFile`].
#[derive(Debug)]
pub struct CommandDriver {
    file: ClusterFile,
    faults: Arc<FaultCommands>,
    http: Http,
    /// Members to resume and to restart at the end. A member is entered before its `freeze` or `kill` runs, which may be
    /// interrupted, and removed once its `thaw` or `start` has succeeded.
    frozen: Vec<Member>,
    killed: Vec<Member>,
}

impl CommandDriver {
    /// Reads the file.
    ///
    /// # Errors
    /// When it cannot be read, is invalid, has no master, or has an id twice.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let text =
            text::read_file(path).with_context(|| format!("cannot read {}", path.display()))?;
        Self::parse(&text).with_context(|| path.display().to_string())
    }

    pub(crate) fn parse(text: &str) -> anyhow::Result<Self> {
        let mut file: ClusterFile = toml::from_str(text)?;
        anyhow::ensure!(!file.master.is_empty(), "'master' is empty");
        for (name, members) in [("master", &file.master), ("agent", &file.agent)] {
            let mut ids: Vec<u64> = members.iter().map(|commands| commands.id).collect();
            ids.sort_unstable();
            let duplicate = ids.windows(2).find(|pair| pair[0] == pair[1]);
            anyhow::ensure!(
                duplicate.is_none(),
                "duplicate 'id' {} of a {name}",
                duplicate.map_or(0, |pair| pair[0])
            );
            for commands in members {
                anyhow::ensure!(
                    commands.freeze.is_some() == commands.thaw.is_some(),
                    "{name} {} has only one of 'freeze' and 'thaw'; give both or none",
                    commands.id
                );
            }
        }
        for member in file.master.iter_mut().chain(&mut file.agent) {
            member.http = address::host_port(&member.http, None).context("'http'")?;
        }
        let hosts = file
            .master
            .iter()
            .map(|it| (it.id, host(&it.http).to_owned()));
        let timeout = Duration::from_secs(file.command_timeout_secs);
        Ok(Self {
            faults: Arc::new(FaultCommands::new(&file.fault, hosts.collect(), timeout)?),
            file,
            http: Http::default(),
            frozen: Vec::new(),
            killed: Vec::new(),
        })
    }

    /// Uses the TLS and credentials of `http`, for a cluster that requires them.
    #[must_use]
    pub fn with_http(self, http: Http) -> Self {
        Self { http, ..self }
    }

    fn commands_for(&self, member: Member) -> anyhow::Result<&MemberCommands> {
        let members = match member.kind {
            Kind::Master => &self.file.master,
            Kind::Agent => &self.file.agent,
        };
        let commands = members.iter().find(|commands| commands.id == member.id);
        commands.with_context(|| format!("{member} is not in the cluster file"))
    }

    fn required_command(
        &self,
        member: Member,
        action: MemberAction,
    ) -> anyhow::Result<ShellCommand> {
        let command = self.command(member, action);
        command
            .with_context(|| format!("the cluster file has no command for {action:?} of {member}"))
    }

    /// An interrupted kill command may take effect late. Returns whether the member has stopped.
    async fn wait_for_late_kill(&mut self, member: Member) -> bool {
        let deadline = Instant::now() + KILL_DELAY_MAX;
        while Instant::now() < deadline {
            if !matches!(self.observe(member).await, Ok(ProcessState::Runs)) {
                return true;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        false
    }

    async fn responds(&self, kind: Kind, address: &str) -> bool {
        let http = Http::new(self.http.tls());
        let http = if kind == Kind::Agent {
            http.for_agents()
        } else {
            http
        };
        http.get(address, "/health", HEALTH_TIMEOUT).await.is_ok()
    }
}

/// The host of `host:port`, without the brackets of IPv6.
fn host(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_matches(['[', ']'])
}

impl Driver for CommandDriver {
    fn command(&self, member: Member, action: MemberAction) -> Option<ShellCommand> {
        let commands = self.commands_for(member).ok()?;
        let (field, line) = match action {
            MemberAction::Start => ("start", &commands.start),
            MemberAction::Kill => ("kill", &commands.kill),
            MemberAction::Freeze => ("freeze", commands.freeze.as_ref()?),
            MemberAction::Thaw => ("thaw", commands.thaw.as_ref()?),
            MemberAction::Observe => ("state", commands.state.as_ref()?),
        };
        Some(ShellCommand {
            label: format!("'{field}' of {member}"),
            line: line.clone(),
            variables: Vec::new(),
            timeout: Duration::from_secs(self.file.command_timeout_secs),
            ends_fault: matches!(action, MemberAction::Start | MemberAction::Thaw),
        })
    }

    fn fault_commands(&self) -> Option<&Arc<FaultCommands>> {
        Some(&self.faults)
    }

    fn http(&self) -> Http {
        self.http.clone()
    }

    fn members(&self) -> Vec<MemberAddress> {
        let addresses =
            |members: &[MemberCommands], make: fn(u64) -> Member| -> Vec<MemberAddress> {
                let address = |commands: &MemberCommands| MemberAddress {
                    member: make(commands.id),
                    http: commands.http.clone(),
                };
                members.iter().map(address).collect()
            };
        let mut members = addresses(&self.file.master, Member::master);
        members.extend(addresses(&self.file.agent, Member::agent));
        members
    }

    /// The reason why a kind of fault (a *nemesis*) cannot be injected into this cluster; `None` if it can.
    fn unavailable(&self, nemesis: Nemesis) -> Option<String> {
        let is_secured = self.http.uses_tls() || self.http.credentials().is_some();
        let can_freeze_masters = self.file.master.iter().all(|it| it.freeze.is_some());
        let unavailable = |reason: &str| Some(reason.to_owned());
        match nemesis {
            // The slow clients that this fault starts could not connect to a secured cluster.
            Nemesis::SlowReader if is_secured => {
                unavailable("its clients have neither TLS nor credentials")
            }
            Nemesis::LeaderFreeze | Nemesis::Overload if !can_freeze_masters => {
                unavailable("a master has no 'freeze'")
            }
            Nemesis::AgentKill if self.file.agent.is_empty() => {
                unavailable("the cluster file has no agent")
            }
            fault if fault.is_switchable() && !self.faults.defines(fault) => {
                unavailable("no 'fault' of the cluster file has it in 'kinds'")
            }
            Nemesis::Upgrade
            | Nemesis::MembershipChurn
            | Nemesis::DeletedDataDir
            | Nemesis::BitFlip
            | Nemesis::AgentGone
            | Nemesis::AgentDiskError
            | Nemesis::AgentDiskStall
            | Nemesis::AgentPidExhaustion
            | Nemesis::PartitionAgents
            | Nemesis::SnapshotRestore => unavailable("not supported with --cluster"),
            fault if fault.failpoint().is_some() => unavailable("the masters have no failpoints"),
            _ => None,
        }
    }

    async fn start(&mut self, member: Member) -> anyhow::Result<()> {
        self.required_command(member, MemberAction::Start)?
            .run()
            .await?;
        self.killed.retain(|killed| *killed != member);
        Ok(())
    }

    async fn kill(&mut self, member: Member) -> anyhow::Result<bool> {
        let was_running = self.observe(member).await? != ProcessState::Gone;
        self.killed.push(member);
        let kill = self.required_command(member, MemberAction::Kill)?;
        let killed = kill.run().await;
        if was_running {
            // A failure counts only here: the command may well fail for a member that had already exited.
            killed?;
        }
        self.frozen.retain(|frozen| *frozen != member);
        let deadline = Instant::now() + GONE_WITHIN;
        while self.observe(member).await? != ProcessState::Gone {
            if Instant::now() >= deadline {
                let observed = format!(
                    "it still responds after {GONE_WITHIN:?}; is it restarted automatically?"
                );
                return Err(kill.without_effect(&observed).into());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(was_running)
    }

    async fn freeze(&mut self, member: Member) -> anyhow::Result<()> {
        let freeze = self.required_command(member, MemberAction::Freeze)?;
        self.frozen.push(member);
        freeze.run().await?;
        Ok(())
    }

    async fn thaw(&mut self, member: Member) -> anyhow::Result<()> {
        self.required_command(member, MemberAction::Thaw)?
            .run()
            .await?;
        self.frozen.retain(|frozen| *frozen != member);
        Ok(())
    }

    async fn observe(&mut self, member: Member) -> anyhow::Result<ProcessState> {
        if let Some(state) = self.command(member, MemberAction::Observe) {
            return match state.run().await?.as_str() {
                "runs" => Ok(ProcessState::Runs),
                "frozen" => Ok(ProcessState::Frozen),
                "gone" => Ok(ProcessState::Gone),
                other => {
                    let what = format!("prints '{other}'; expected runs, frozen or gone");
                    Err(state.failure(&what).into())
                }
            };
        }
        let commands = self.commands_for(member)?;
        if self.responds(member.kind, &commands.http).await {
            Ok(ProcessState::Runs)
        } else if self.frozen.contains(&member) {
            Ok(ProcessState::Frozen)
        } else {
            Ok(ProcessState::Gone)
        }
    }

    async fn restore(&mut self) -> Vec<anyhow::Error> {
        // Members stay listed until they are restored, because this may be interrupted and called again.
        let mut errors = self.faults.end_all().await;
        for member in self.frozen.clone() {
            // If the freeze command was interrupted, there may be nothing to thaw.
            if let Err(error) = self.thaw(member).await
                && !matches!(self.observe(member).await, Ok(ProcessState::Runs))
            {
                errors.push(error.context(format!("{member} may still be frozen")));
            }
        }
        for member in self.killed.clone() {
            let has_stopped = self.wait_for_late_kill(member).await;
            if has_stopped && let Err(error) = self.start(member).await {
                errors.push(error.context(format!("{member} may still be down")));
            }
        }
        self.frozen.clear();
        self.killed.clear();
        errors
    }

    fn sees_crashes(&self) -> bool {
        // Other programs may restart its processes.
        false
    }

    fn crashes(&mut self) -> anyhow::Result<Vec<ProcessExit>> {
        Ok(Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(dir: &Path) -> String {
        let dir = dir.display();
        format!(
            "[[master]]\nid = 1\nhttp = \"127.0.0.1:1\"\n\
             kill = \"echo gone > {dir}/state\"\nstart = \"echo runs > {dir}/state\"\n\
             freeze = \"echo frozen > {dir}/state\"\nthaw = \"echo runs > {dir}/state\"\n\
             state = \"cat {dir}/state\"\n"
        )
    }

    #[tokio::test]
    async fn commands_are_run_and_their_effect_is_observed() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut driver = CommandDriver::parse(&file(dir.path())).expect("a cluster");
        let master = Member::master(1);
        driver.start(master).await.expect("it starts");
        assert_eq!(
            driver.observe(master).await.expect("a state"),
            ProcessState::Runs
        );
        driver.freeze(master).await.expect("it stands still");
        assert_eq!(
            driver.observe(master).await.expect("a state"),
            ProcessState::Frozen
        );
        driver.thaw(master).await.expect("it goes on");
        assert!(driver.kill(master).await.expect("it ends"));
        assert_eq!(
            driver.observe(master).await.expect("a state"),
            ProcessState::Gone
        );
        let again = driver.kill(master).await.expect("it is gone");
        assert!(!again, "nothing ran that could be killed");
    }

    #[tokio::test]
    async fn restore_restarts_or_resumes_only_members_that_the_driver_stopped() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut driver = CommandDriver::parse(&file(dir.path())).expect("a cluster");
        let master = Member::master(1);
        let state = dir.path().join("state");
        std::fs::write(&state, "runs").expect("a file");
        for cut_short in [false, true] {
            match cut_short {
                false => driver.freeze(master).await.expect("it stands still"),
                true => assert!(driver.kill(master).await.expect("it ends")),
            }
            assert!(driver.restore().await.is_empty());
            assert_eq!(
                driver.observe(master).await.expect("a state"),
                ProcessState::Runs
            );
        }
        // Killed from outside: not restored.
        std::fs::write(&state, "gone").expect("a file");
        assert!(driver.restore().await.is_empty());
        assert_eq!(
            driver.observe(master).await.expect("a state"),
            ProcessState::Gone
        );
        // What cannot be restored is reported.
        std::fs::write(&state, "runs").expect("a file");
        driver.kill(master).await.expect("it ends");
        driver.file.master[0].start = "exit 3".to_owned();
        let errors = driver.restore().await;
        assert_eq!(errors.len(), 1);
        assert!(errors[0].to_string().contains("master 1 may still be down"));
    }

    #[tokio::test]
    async fn a_command_that_fails_is_named_with_its_member() {
        let dir = tempfile::tempdir().expect("a directory");
        let text =
            file(dir.path()).replace("start = \"echo", "start = \"echo no >&2; exit 3; echo");
        let mut driver = CommandDriver::parse(&text).expect("a cluster");
        let error = driver.start(Member::master(1)).await.expect_err("it fails");
        let error = error.to_string();
        assert!(
            error.starts_with("'start' of master 1 failed (exit status: 3): no (command: echo no"),
            "{error}"
        );
    }

    #[test]
    fn a_freeze_without_thaw_and_duplicate_ids_are_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let text = file(dir.path());
        let refused = |text: &str| CommandDriver::parse(text).expect_err("wrong").to_string();
        assert!(refused(&format!("{text}{text}")).contains("'id' 1 of a master"));
        let half: String = text
            .lines()
            .filter(|line| !line.starts_with("thaw"))
            .map(|line| format!("{line}\n"))
            .collect();
        assert!(refused(&half).contains("master 1 has only one of 'freeze' and 'thaw'"));
    }
}
