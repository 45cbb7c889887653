//! One master, agent or discovery of a local cluster: its addresses, its process, and its exit.

use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::Context;
use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};

use crate::process::{LaunchSpec, Process, was_killed};

/// Number of log lines shown for a crashed process.
const LOG_LINES: usize = 3;

/// Kind of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberKind {
    /// `regency master`.
    Master,
    /// `regency agent`.
    Agent,
    /// `regency discovery`.
    Discovery,
}

impl MemberKind {
    /// The name of its command.
    pub fn name(self) -> &'static str {
        match self {
            Self::Master => "master",
            Self::Agent => "agent",
            Self::Discovery => "discovery",
        }
    }
}

/// One master, agent or discovery.
#[derive(Debug)]
pub struct Member {
    /// Its kind.
    pub kind: MemberKind,
    /// Its number among those of its kind, from 1.
    pub id: u16,
    /// `host:port` for clients.
    pub http: String,
    /// Whether it speaks TLS there.
    pub(crate) tls: bool,
    /// Masters only: `host:port` for agents.
    pub grpc: Option<String>,
    /// Masters only: `host:port` for other masters.
    pub raft: Option<String>,
    /// Masters only: `host:port` of the ZooKeeper facade, if enabled.
    pub zk: Option<String>,
    /// Discovery only: `host:port` of DNS.
    pub dns: Option<String>,
    /// Its data.
    pub dir: PathBuf,
    pub(crate) launch: LaunchSpec,
    pub(crate) process: Option<Process>,
}

/// A member in the JSON output.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct MemberInfo {
    /// Its number among those of its kind, from 1.
    pub id: u64,
    /// `host:port` for clients.
    pub http: String,
    /// Whether it requires TLS there.
    pub tls: bool,
    /// Masters only: `host:port` for agents.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grpc: Option<String>,
    /// Masters only: `host:port` for other masters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub raft: Option<String>,
    /// Masters only: `host:port` of the ZooKeeper facade, if enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zk: Option<String>,
    /// Discovery only: `host:port` of DNS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dns: Option<String>,
    /// Its process, if it runs.
    pub pid: Option<i32>,
    /// Its data directory.
    pub dir: PathBuf,
    /// Its log file.
    pub log: PathBuf,
    /// Program and arguments.
    pub argv: Vec<String>,
}

impl MemberInfo {
    /// The URL for clients.
    pub fn url(&self) -> String {
        let scheme = if self.tls { "https" } else { "http" };
        format!("{scheme}://{}", self.http)
    }
}

/// An unexpected exit of a member.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct MemberExit {
    /// Kind of the member.
    pub kind: MemberKind,
    /// Its number.
    pub id: u16,
    /// Whether `kill -9` ended it.
    pub killed: bool,
    /// Its exit status; absent if a signal ended it.
    #[serde(skip)]
    pub code: Option<i32>,
    /// The exit status as text.
    pub status: String,
    /// Its log file.
    pub log: PathBuf,
    /// The end of that log.
    pub last_lines: String,
}

impl MemberExit {
    /// Whether the process failed. It did not if `kill -9` ended it, or if it exited with 0, as after SIGTERM.
    pub(crate) fn is_crash(&self) -> bool {
        !self.killed && self.code != Some(0)
    }
}

impl Member {
    /// Its process id, if it runs.
    pub fn pid(&self) -> Option<i32> {
        self.process.as_ref().map(|process| process.pid)
    }

    pub(crate) fn info(&self) -> MemberInfo {
        MemberInfo {
            id: self.id.into(),
            http: self.http.clone(),
            tls: self.tls,
            grpc: self.grpc.clone(),
            raft: self.raft.clone(),
            zk: self.zk.clone(),
            dns: self.dns.clone(),
            pid: self.pid(),
            dir: self.dir.clone(),
            log: self.launch.log.clone(),
            argv: self.launch.argv.clone(),
        }
    }

    /// Starts or restarts it in the same directory. Returns its pid.
    pub fn start(&mut self) -> anyhow::Result<i32> {
        let process = self
            .launch
            .start(self.kind)
            .with_context(|| format!("{} {}", self.kind.name(), self.id))?;
        Ok(self.process.insert(process).pid)
    }

    /// kill -9. Returns the pid as soon as the signal is sent.
    pub fn send_kill(&self) -> Option<i32> {
        self.send(Signal::SIGKILL)
    }

    /// Sends a signal; returns the pid.
    pub fn send(&self, signal: Signal) -> Option<i32> {
        let process = self.process.as_ref()?;
        process.send(signal);
        Some(process.pid)
    }

    /// Kills the process if it still runs, and waits for its end. Returns the exit only if `kill -9` was not its cause,
    /// so that an earlier crash does not pass for a kill.
    pub async fn wait_killed(&mut self) -> anyhow::Result<Option<MemberExit>> {
        let Some(mut process) = self.process.take() else {
            return Ok(None);
        };
        let exit = self.describe_exit(process.kill().await?);
        Ok(if exit.killed { None } else { Some(exit) })
    }

    /// Sends SIGTERM, then SIGKILL after `grace`. Returns the exit status.
    pub async fn stop(&mut self, grace: Duration) -> anyhow::Result<Option<ExitStatus>> {
        match self.process.take() {
            Some(mut process) => process.stop(grace).await.map(Some),
            None => Ok(None),
        }
    }

    /// Returns its exit, once, if its process has ended. Does not wait.
    pub(crate) fn take_exit(&mut self) -> anyhow::Result<Option<MemberExit>> {
        let Some(process) = &mut self.process else {
            return Ok(None);
        };
        let Some(status) = process.try_wait()? else {
            return Ok(None);
        };
        self.process = None;
        Ok(Some(self.describe_exit(status)))
    }

    fn describe_exit(&self, status: ExitStatus) -> MemberExit {
        MemberExit {
            kind: self.kind,
            id: self.id,
            killed: was_killed(status),
            code: status.code(),
            status: status.to_string(),
            log: self.launch.log.clone(),
            last_lines: self.launch.last_lines(LOG_LINES),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::process::Command;

    use regency_chaos::driver;
    use regency_chaos::process::observe;
    use regency_testkit::wait::eventually;

    use super::*;
    use crate::{ClusterInfo, Event, RunState};

    fn member(dir: &Path, script: &str) -> Member {
        Member {
            kind: MemberKind::Master,
            id: 1,
            http: String::new(),
            tls: false,
            grpc: None,
            raft: None,
            zk: None,
            dns: None,
            dir: dir.to_owned(),
            launch: LaunchSpec {
                argv: ["/bin/sh", "-c", script].map(str::to_owned).to_vec(),
                log: dir.join("log"),
            },
            process: None,
        }
    }

    #[test]
    fn neither_a_clean_exit_nor_a_kill_counts_as_a_crash() {
        for (script, n_crashes) in [
            ("exit 0", 0),
            ("kill -KILL $$", 0),
            ("exit 1", 1),
            ("kill -USR1 $$", 1),
        ] {
            let dir = tempfile::tempdir().expect("a directory");
            let master = member(dir.path(), script);
            let cluster = ClusterInfo {
                masters: vec![master.info()],
                agents: Vec::new(),
                discovery: None,
                dir: dir.path().to_owned(),
            };
            let status = Command::new("/bin/sh").args(["-c", script]).status();
            let mut state = RunState::new(cluster, None);
            state.record(
                0,
                Event::Died(master.describe_exit(status.expect("a shell"))),
            );
            assert_eq!(state.crashes, n_crashes, "{script}");
        }
    }

    #[tokio::test]
    async fn a_crash_is_reported_by_the_next_kill() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut crashed = member(dir.path(), "echo oh; exit 101");
        let pid = crashed.start().expect("a shell");
        eventually(async || assert_eq!(observe(pid), driver::ProcessState::Gone)).await;
        crashed.send_kill().expect("nobody looked yet");
        let exit = crashed.wait_killed().await.expect("it ended");
        let exit = exit.expect("not by the kill");
        assert_eq!((exit.killed, exit.code), (false, Some(101)));
        assert_eq!(exit.last_lines, "oh");

        let mut killed = member(dir.path(), "exec sleep 600");
        killed.start().expect("a shell");
        killed.send_kill().expect("it runs");
        assert!(killed.wait_killed().await.expect("it ended").is_none());
    }
}
