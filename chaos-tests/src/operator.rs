//! A test helper that runs operator commands, such as `regency members`, against a cluster.

use std::process::{Output, Stdio};

use serde_json::Value;

use crate::binary;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use regency_testkit::wait::{PATIENCE, until};

/// A runner of `regency` commands for a fixed list of masters.
#[derive(Debug, Clone)]
pub struct Operator {
    masters: String,
    flags: Vec<String>,
}

impl Operator {
    /// An operator for the masters at these addresses.
    #[must_use]
    pub fn for_masters(masters: impl IntoIterator<Item = String>) -> Self {
        Self {
            masters: masters.into_iter().collect::<Vec<_>>().join(","),
            flags: Vec::new(),
        }
    }

    /// Adds these flags to each command.
    #[must_use]
    pub fn with_flags(self, flags: Vec<String>) -> Self {
        Self { flags, ..self }
    }

    /// Runs `regency members`.
    ///
    /// # Panics
    /// When it takes too long.
    pub async fn run(&self, args: &[&str]) -> Output {
        self.regency("members", args).await
    }

    /// Runs another command that takes `--masters`.
    ///
    /// # Panics
    /// When it takes too long.
    pub async fn regency(&self, command: &str, args: &[&str]) -> Output {
        let mut process = tokio::process::Command::new(binary::regency());
        process
            .arg(command)
            .args(args)
            .args(["--masters", &self.masters])
            .args(&self.flags)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let child = process.spawn().expect("the binary runs");
        let pid = Pid::from_raw(child.id().expect("it is not reaped").cast_signed());
        let mut output = std::pin::pin!(child.wait_with_output());
        let Ok(result) = tokio::time::timeout(PATIENCE, &mut output).await else {
            kill(pid, Signal::SIGKILL).expect("it is not reaped");
            panic!("{args:?} takes too long: {:?}", output.await);
        };
        result.expect("its output")
    }

    /// Runs a command that must succeed, and returns its output.
    ///
    /// # Panics
    /// When it fails.
    pub async fn run_ok(&self, args: &[&str]) -> String {
        let output = self.run(args).await;
        let out = text(&output.stdout);
        let error = text(&output.stderr);
        assert!(output.status.success(), "{args:?}: {out}{error}");
        out
    }

    /// Runs a command that must fail with one line, and returns that line.
    ///
    /// # Panics
    /// When the command succeeds, or prints more.
    pub async fn run_refused(&self, args: &[&str]) -> String {
        let output = self.run(args).await;
        let error = text(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{args:?}: {error}");
        assert_eq!(error.trim_end().lines().count(), 1, "{args:?}: {error}");
        assert!(error.starts_with("error: "), "{args:?}: {error}");
        error
    }

    /// Returns the ids of the voters.
    ///
    /// # Panics
    /// When no master lists them.
    pub async fn voters(&self) -> Vec<u64> {
        let list = self.run_ok(&["list", "--json"]).await;
        let list: Value = serde_json::from_str(&list).expect("JSON");
        let members = list["members"].as_array().expect("members");
        let voters = members.iter().filter(|member| member["voter"] == true);
        voters.filter_map(|member| member["id"].as_u64()).collect()
    }

    /// Returns the id of the leader, waiting out the brief gap between two leaders.
    ///
    /// # Panics
    /// When no master names a leader.
    pub async fn leader(&self) -> u64 {
        until("a leader that is known", || async {
            let list = self.run_ok(&["list", "--json"]).await;
            let list: Value = serde_json::from_str(&list).expect("JSON");
            list["leader"].as_u64()
        })
        .await
    }

    /// Returns the output of `health` as soon as it finds no problem: right after a membership change a master may
    /// still be catching up.
    ///
    /// # Panics
    /// When a problem persists.
    pub async fn healthy(&self) -> String {
        until("a healthy cluster", || async {
            let output = self.run(&["health"]).await;
            output.status.success().then(|| text(&output.stdout))
        })
        .await
    }
}

/// Converts a command's output to text.
#[must_use]
pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
