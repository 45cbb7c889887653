//! One child process of a local cluster: its command line, its log, and the signals that stop it.

use std::fs::{File, OpenOptions};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::Context;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::timeout;

use crate::member::MemberKind;

/// The hidden flag with which a master or an agent exits when its standard input is closed.
const STOP_WITH_STDIN: &str = "--stop-with-stdin";
/// Variables that `regency discovery` must not inherit: the user's shell may have set them for another cluster.
const CLIENT_VARIABLES: [&str; 5] = [
    "REGENCY_TLS_CA",
    "REGENCY_TLS_CERT",
    "REGENCY_TLS_KEY",
    "REGENCY_TOKEN_FILE",
    "REGENCY_CREDENTIAL",
];
/// Number of bytes read from the end of a log to get its last lines.
const LOG_TAIL_BYTES: u64 = 16 * 1024;

/// The command line and log file of a process, the same for every restart.
#[derive(Debug, Clone)]
pub(crate) struct LaunchSpec {
    /// The complete command line. Run by hand, it gives the same process, except that it does not end with
    /// `regency local`.
    pub(crate) argv: Vec<String>,
    /// The file that receives standard output and standard error.
    pub(crate) log: PathBuf,
}

/// A process that was started. Dropping it kills it.
#[derive(Debug)]
pub(crate) struct Process {
    child: Child,
    pub(crate) pid: i32,
    /// The process ends when this is closed.
    _stdin: ChildStdin,
}

impl LaunchSpec {
    pub(crate) fn start(&self, kind: MemberKind) -> anyhow::Result<Process> {
        let (program, args) = self.argv.split_first().context("empty command line")?;
        let log = open_for_append(&self.log)?;
        let mut command = Command::new(program);
        if kind == MemberKind::Discovery {
            for variable in CLIENT_VARIABLES {
                command.env_remove(variable);
            }
        }
        let mut child = command
            .args(args)
            .arg(STOP_WITH_STDIN)
            .stdin(Stdio::piped())
            .stdout(log.try_clone()?)
            .stderr(log)
            // Its own process group: Ctrl-C is for `regency local`, which stops the others in order.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot start {program}"))?;
        let stdin = child.stdin.take().context("no pipe to the process")?;
        let pid = child.id().context("the process has no id")?;
        Ok(Process {
            child,
            pid: i32::try_from(pid)?,
            _stdin: stdin,
        })
    }

    /// The last lines of the log, for error messages.
    pub(crate) fn last_lines(&self, n_lines: usize) -> String {
        let tail = read_tail(&self.log).unwrap_or_default();
        let lines: Vec<&str> = tail.lines().collect();
        lines[lines.len().saturating_sub(n_lines)..].join("\n")
    }
}

impl Process {
    /// Sends SIGKILL. Returns the exit status, possibly of an earlier exit.
    pub(crate) async fn kill(&mut self) -> anyhow::Result<ExitStatus> {
        self.send(Signal::SIGKILL);
        Ok(self.child.wait().await?)
    }

    /// Sends a signal and does not wait, so that the caller can note the time.
    pub(crate) fn send(&self, signal: Signal) {
        // If it has already exited, `wait` returns that.
        let _ = kill(Pid::from_raw(self.pid), signal);
    }

    /// Sends SIGTERM, then SIGKILL after `grace`. Returns the exit status.
    pub(crate) async fn stop(&mut self, grace: Duration) -> anyhow::Result<ExitStatus> {
        self.send(Signal::SIGTERM);
        match timeout(grace, self.child.wait()).await {
            Ok(status) => Ok(status?),
            Err(_elapsed) => self.kill().await,
        }
    }

    /// The exit status, if it has exited.
    pub(crate) fn try_wait(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }
}

/// Whether SIGKILL ended the process, as opposed to a crash.
pub(crate) fn was_killed(status: ExitStatus) -> bool {
    status.signal() == Some(Signal::SIGKILL as i32)
}

fn open_for_append(path: &Path) -> anyhow::Result<File> {
    OpenOptions::new()
        .create(true)
        .append(true)
        .open(path)
        .with_context(|| format!("cannot write {}", path.display()))
}

fn read_tail(path: &Path) -> std::io::Result<String> {
    use std::io::{Read, Seek, SeekFrom};

    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(LOG_TAIL_BYTES)))?;
    let mut tail = Vec::new();
    file.read_to_end(&mut tail)?;
    Ok(String::from_utf8_lossy(&tail).into_owned())
}

#[cfg(test)]
mod tests {
    use regency_testkit::wait::eventually;

    use super::*;

    fn shell(folder: &Path, script: &str) -> LaunchSpec {
        LaunchSpec {
            argv: ["/bin/sh", "-c", script].map(str::to_owned).to_vec(),
            log: folder.join("log"),
        }
    }

    #[tokio::test]
    async fn output_goes_to_the_log_and_the_exit_status_is_returned() {
        let folder = tempfile::tempdir().expect("a directory");
        let launch = shell(folder.path(), "echo one; echo two >&2; echo three; exit 3");
        let mut process = launch.start(MemberKind::Agent).expect("a shell");
        let status = process.child.wait().await.expect("an end");
        assert_eq!(status.code(), Some(3));
        assert!(!was_killed(status));
        assert_eq!(launch.last_lines(2), "two\nthree");
    }

    #[tokio::test]
    async fn a_process_that_ignores_the_request_is_killed() {
        let folder = tempfile::tempdir().expect("a directory");
        let launch = shell(
            folder.path(),
            "trap '' TERM; echo ready; while :; do sleep 1; done",
        );
        let mut process = launch.start(MemberKind::Agent).expect("a shell");
        eventually(async || assert_eq!(launch.last_lines(1), "ready")).await;
        let ended = process.stop(Duration::from_millis(50)).await;
        assert!(was_killed(ended.expect("it ends")));
    }
}
