//! `regency local --json` as a child process, for tests and benchmarks.
//!
//! The caller starts and stops only that child. The child, which may be the binary of another release, starts the
//! masters and agents and restarts them. With a [`Cluster`](crate::Cluster), the caller manages those processes itself.
//!
//! The child prints one line of JSON that describes the cluster once it is ready, and then one line for each event.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::sync::oneshot;

use crate::cluster::ClusterInfo;
use crate::event::Event;
use crate::member::MemberKind;

/// The variable of `regency local --discovery`.
pub const DISCOVERY_VARIABLE: &str = "REGENCY_LOCAL_DISCOVERY";

const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A running `regency local`. Dropping it kills it, which ends its masters, agents and tasks.
#[derive(Debug)]
pub struct LocalProcess {
    child: Child,
    events: Arc<Mutex<EventLog>>,
}

/// The output after the first line.
#[derive(Debug, Default)]
struct EventLog {
    lines: Vec<String>,
    /// The last pid of each process of the cluster that was restarted, by its kind and id.
    restarted_pids: BTreeMap<(MemberKind, u64), i32>,
}

impl LocalProcess {
    /// The command for a cluster on free ports. Add further flags, spawn it, and pass the child to [`Self::attach`].
    /// The cluster runs `regency discovery` only if you add `--discovery`.
    #[must_use]
    pub fn command(program: &Path) -> Command {
        let mut command = Command::new(program);
        command
            .args(["local", "--json", "--port-base", "0"])
            .env(DISCOVERY_VARIABLE, "false")
            .stdin(Stdio::null())
            .stdout(Stdio::piped());
        command
    }

    /// Waits until the cluster of a spawned [`Self::command`] is ready, and returns its description, too.
    pub async fn attach(child: Child) -> anyhow::Result<(Self, ClusterInfo)> {
        let mut local = Self {
            child,
            events: Arc::default(),
        };
        let stdout = local
            .child
            .stdout
            .take()
            .context("the output of regency local is not a pipe")?;
        let (sender, first_line) = oneshot::channel();
        let events = Arc::clone(&local.events);
        std::thread::spawn(move || read_output(stdout, sender, &events));
        let first_line = first_line.await.ok().context("the cluster did not start")?;
        let info = serde_json::from_str(&first_line)
            .with_context(|| format!("its first line is no announcement: {first_line}"))?;
        Ok((local, info))
    }

    /// The process id of `regency local` itself.
    #[must_use]
    pub fn pid(&self) -> Pid {
        Pid::from_raw(self.child.id().cast_signed())
    }

    /// The events that it has printed so far, each a line of JSON.
    #[must_use]
    pub fn event_lines(&self) -> Vec<String> {
        lock(&self.events).lines.clone()
    }

    /// The new process id of a member, if `regency local` has restarted it.
    #[must_use]
    pub fn restarted_pid(&self, kind: MemberKind, id: u64) -> Option<i32> {
        lock(&self.events).restarted_pids.get(&(kind, id)).copied()
    }

    /// Its exit status, if it has exited.
    pub fn try_wait(&mut self) -> io::Result<Option<ExitStatus>> {
        self.child.try_wait()
    }

    /// Sends SIGINT, and waits until it has stopped the cluster and exited.
    pub async fn stop(mut self) -> io::Result<ExitStatus> {
        if self.try_wait()?.is_none() {
            kill(self.pid(), Signal::SIGINT)?;
        }
        loop {
            if let Some(status) = self.try_wait()? {
                return Ok(status);
            }
            tokio::time::sleep(EXIT_POLL_INTERVAL).await;
        }
    }
}

impl Drop for LocalProcess {
    fn drop(&mut self) {
        // Both do nothing if it has exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Sends the first line, and adds the others to `events` until the pipe is closed.
fn read_output(stdout: ChildStdout, first_line: oneshot::Sender<String>, events: &Mutex<EventLog>) {
    let mut lines = BufReader::new(stdout).lines().map_while(Result::ok);
    let Some(line) = lines.next() else {
        return;
    };
    // The caller may have given up.
    let _ = first_line.send(line);
    for line in lines {
        // Events of other releases need not be readable.
        let event = serde_json::from_str(&line);
        let mut events = lock(events);
        if let Ok(Event::Started { kind, id, pid }) = event {
            events.restarted_pids.insert((kind, id.into()), pid);
        }
        events.lines.push(line);
    }
}

fn lock(events: &Mutex<EventLog>) -> MutexGuard<'_, EventLog> {
    events.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use regency_testkit::wait::eventually;

    use super::*;

    const ANNOUNCEMENT: &str = concat!(
        r#"{"masters":[{"id":1,"http":"h:1","tls":false,"pid":7,"dir":"/d/m","log":"/d/m.log","argv":["x"]}],"#,
        r#""agents":[],"dir":"/d"}"#
    );
    const STARTED: &str = r#"{"at_ms":5,"event":"started","kind":"master","id":1,"pid":8}"#;

    fn spawn_printing(lines: &[&str]) -> Child {
        let mut command = Command::new("/bin/sh");
        command
            .args(["-c", r#"for line; do echo "$line"; done"#, "sh"])
            .args(lines)
            .stdout(Stdio::piped());
        command.spawn().expect("a shell")
    }

    #[tokio::test]
    async fn restarts_are_tracked_and_unknown_events_are_kept() {
        let events = [r#"{"event":"newer"}"#, STARTED];
        let child = spawn_printing(&[ANNOUNCEMENT, events[0], events[1]]);
        let (local, info) = LocalProcess::attach(child).await.expect("an announcement");
        assert_eq!((info.masters[0].pid, info.uses_tls()), (Some(7), false));
        eventually(async || assert_eq!(local.event_lines(), events)).await;
        assert_eq!(local.restarted_pid(MemberKind::Master, 1), Some(8));
        assert_eq!(local.restarted_pid(MemberKind::Agent, 1), None);
    }

    #[tokio::test]
    async fn an_exit_before_the_first_line_is_an_error() {
        let error = LocalProcess::attach(spawn_printing(&[]))
            .await
            .expect_err("no output");
        assert_eq!(error.to_string(), "the cluster did not start");
    }
}
