//! The shell commands of a cluster file, and their failures, which make a run inconclusive.

use std::fmt;
use std::process::Stdio;
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

/// A command that failed, hung or had no effect. It says nothing about the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommandFailure(String);

impl fmt::Display for CommandFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for CommandFailure {}

/// One command, ready to run.
#[derive(Debug, Clone)]
pub struct ShellCommand {
    /// Its place in the file, such as `'kill' of master 1`.
    pub(crate) label: String,
    pub(crate) line: String,
    pub(crate) variables: Vec<(String, String)>,
    pub(crate) timeout: Duration,
    /// Whether it ends a fault. The processes of such a command may go on after a timeout or an interruption: one may
    /// be a member. Those of other commands are killed, or a fault could begin after it was ended.
    pub(crate) ends_fault: bool,
}

impl ShellCommand {
    /// Returns its standard output, trimmed.
    pub(crate) async fn run(&self) -> Result<String, CommandFailure> {
        let cannot_run = |error| self.failure(&format!("cannot be run: {error}"));
        let child = tokio::process::Command::new("/bin/sh")
            .args(["-c", &self.line])
            .envs(self.variables.iter().cloned())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            // Ctrl-C is for the run, and not for members that it started.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .map_err(cannot_run)?;
        let mut group = ProcessGroup(child.id().filter(|_| !self.ends_fault));
        let output = tokio::time::timeout(self.timeout, child.wait_with_output())
            .await
            .map_err(|_| self.failure(&format!("timed out after {:?}", self.timeout)))?
            .map_err(cannot_run)?;
        group.release();
        if !output.status.success() {
            let errors = String::from_utf8_lossy(&output.stderr);
            let what = format!("failed ({}): {}", output.status, errors.trim());
            return Err(self.failure(what.trim_end_matches([':', ' '])));
        }
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// The failure of a command that succeeded, but left the `observed` state.
    pub(crate) fn without_effect(&self, observed: &str) -> CommandFailure {
        self.failure(&format!("had no effect: {observed}"))
    }

    /// `what` continues a sentence whose subject is the command.
    pub(crate) fn failure(&self, what: &str) -> CommandFailure {
        let variables = self.variables.iter();
        let variables: String = variables
            .map(|(name, value)| format!("{name}={value}; "))
            .collect();
        CommandFailure(format!(
            "{} {what} (command: {variables}{})",
            self.label, self.line
        ))
    }
}

/// The processes of an unfinished command, which are killed on drop.
struct ProcessGroup(Option<u32>);

impl ProcessGroup {
    fn release(&mut self) {
        self.0 = None;
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(id) = self.0 {
            // An error means that all have exited.
            let _ = killpg(Pid::from_raw(id.cast_signed()), Signal::SIGKILL);
        }
    }
}

#[cfg(test)]
mod tests {
    use regency_testkit::wait::{PATIENCE, eventually, until_true};

    use super::*;
    use crate::driver::ProcessState;
    use crate::process::observe;

    fn command(line: &str, timeout: Duration) -> ShellCommand {
        ShellCommand {
            label: "'begin' of x".to_owned(),
            line: line.to_owned(),
            variables: vec![("MASTER".to_owned(), "2".to_owned())],
            timeout,
            ends_fault: false,
        }
    }

    #[tokio::test]
    async fn a_command_that_fails_or_hangs_is_named() {
        let failed = command("echo no $MASTER >&2; exit 3", PATIENCE).run().await;
        assert_eq!(
            failed.expect_err("it fails").to_string(),
            "'begin' of x failed (exit status: 3): no 2 (command: MASTER=2; echo no $MASTER >&2; exit 3)"
        );
        let hung = command("sleep 600", Duration::from_millis(1)).run().await;
        assert_eq!(
            hung.expect_err("it hangs").to_string(),
            "'begin' of x timed out after 1ms (command: MASTER=2; sleep 600)"
        );
    }

    #[tokio::test]
    async fn an_interrupted_command_leaves_no_process_that_could_begin_its_fault() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("pid");
        let line = format!("sleep 600 & echo $! >{}; wait", file.display());
        let hanging = command(&line, Duration::from_secs(600));
        let pid = || std::fs::read_to_string(&file).ok()?.trim().parse().ok();
        tokio::select! {
            result = hanging.run() => panic!("it ended with {result:?}"),
            () = until_true("it runs", || pid().is_some()) => {}
        }
        let pid: i32 = pid().expect("written");
        eventually(async || assert_eq!(observe(pid), ProcessState::Gone)).await;
    }
}
