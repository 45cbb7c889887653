//! The shim's mode for a nested or standalone container (`task-shim --container <folder>`).
//!
//! A *shim* is the process that supervises one command. As for a task, the agent sends the spec, the shim answers
//! `ready`, the agent sends `go`, and the shim answers `running`, even if the command could not start. Two things
//! differ from a task:
//!
//! * A nested container ends with its parent. The shim watches the parent's process, so nothing stays behind even while
//!   no agent runs.
//! * A container with pipes or a terminal is tied to the agent: its input and output go through the socket as frames
//!   (`streams`), and everything ends when the socket closes.
//!
//! The container's files are opened without following links out of their directory, since the command's user may have
//! planted some.

use std::io::Write;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use regency_agent_core::Exit;
use tokio::sync::Notify;

use super::command::{CANNOT_START_STATUS, PreparedCommand, RunningCommand, StartError};
use super::descendants;
use super::handshake::{self, Signals, close_stdin};
use super::oom::{OomWatcher, wait_for_oom_kill};
use super::output::{self, Outputs, PipeCopiers};
use super::protocol::constants::RUNNING;
use super::protocol::exit_file;
use super::protocol::spec::{ContainerSpec, Io};
use super::status_files::{write_command_pid, write_oom_limitation};
use super::streams::{Relay, start_attached};
use crate::os::process::PidFd;

/// How long the agent may take to read a command's remaining output after the command exits.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn run(folder: &Path) -> anyhow::Result<()> {
    let Some((mut socket, spec)) = handshake::read_spec::<ContainerSpec>()? else {
        return Ok(());
    };
    descendants::set_kill_cgroup(spec.confinement.kill.clone());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let result = runtime.block_on(async {
        let mut signals = Signals::listen()?;
        let may_run =
            handshake::report_ready_and_wait_for_go(folder, &mut socket, &mut signals).await?;
        if !may_run {
            return Ok(());
        }
        let parent = match spec.parent {
            None => None,
            Some((pid, start_time)) => {
                let Some(parent) = PidFd::open_same(pid, start_time)? else {
                    // The parent container has ended already.
                    exit_file::write(folder, Exit::NotStarted)?;
                    return Ok(());
                };
                Some(parent)
            }
        };
        exit_file::mark_started(folder)?;
        let mut supervisor = Supervisor {
            folder,
            signals: &mut signals,
            parent: parent.as_ref(),
            oom_watcher: OomWatcher::watch(spec.confinement.memory.as_deref()),
        };
        match spec.io {
            Io::Files => supervisor.run_detached(&spec, socket).await,
            Io::Pipes | Io::Terminal { .. } => supervisor.run_attached(&spec, socket).await,
        }
    });
    descendants::kill_all();
    result
}

/// Runs one container, and records in `folder` how it ended.
struct Supervisor<'a> {
    folder: &'a Path,
    signals: &'a mut Signals,
    parent: Option<&'a PidFd>,
    oom_watcher: Option<OomWatcher>,
}

impl Supervisor<'_> {
    /// Runs a container that is independent of the agent.
    async fn run_detached(
        &mut self,
        spec: &ContainerSpec,
        mut socket: UnixStream,
    ) -> anyhow::Result<()> {
        let exit = match start_detached(spec) {
            Ok((command, copiers)) => {
                write_command_pid(self.folder, command.pid);
                // The agent may be gone by now; the command does not depend on it.
                let _ = socket.write_all(RUNNING.as_bytes());
                drop(socket);
                close_stdin();
                let exit = self.wait_for_exit(command, None).await?;
                descendants::kill_all();
                copiers.finish();
                write_oom_limitation(self.folder, &mut self.oom_watcher);
                exit
            }
            Err(error) => {
                let _ = socket.write_all(RUNNING.as_bytes());
                output::report_start_failure(
                    output::open_in_container(spec, "stderr"),
                    &spec.program,
                    &error,
                );
                Exit::Exited(CANNOT_START_STATUS)
            }
        };
        exit_file::write(self.folder, exit)?;
        Ok(())
    }

    /// Runs a container whose input and output go through the agent.
    async fn run_attached(
        &mut self,
        spec: &ContainerSpec,
        mut socket: UnixStream,
    ) -> anyhow::Result<()> {
        let start_result = start_attached(spec);
        if let Ok((command, _)) = &start_result {
            write_command_pid(self.folder, command.pid);
        }
        // If the agent is gone, the container ends: `run` kills its processes.
        if socket.write_all(RUNNING.as_bytes()).is_err() {
            return Ok(());
        }
        // Standard input is a second descriptor of the socket.
        close_stdin();
        socket.set_nonblocking(true)?;
        let (from_agent, to_agent) = tokio::net::UnixStream::from_std(socket)?.into_split();
        let mut relay = Relay::new(to_agent);
        let exit = match start_result {
            Ok((command, streams)) => {
                let _input_tasks = relay.connect(streams, from_agent);
                let exit = self
                    .wait_for_exit(command, Some(relay.disconnect_signal()))
                    .await?;
                descendants::kill_all();
                write_oom_limitation(self.folder, &mut self.oom_watcher);
                exit
            }
            Err(error) => {
                let text = format!("{}\n", output::start_failure_text(&spec.program, &error));
                relay.send_stderr(text).await;
                Exit::Exited(CANNOT_START_STATUS)
            }
        };
        exit_file::write(self.folder, exit)?;
        // The command's processes are gone, so its output ends. The timeout is for an agent that does not read it.
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, relay.drain()).await;
        Ok(())
    }

    /// Waits for the command's first process to exit. Kills the container if its parent exits or the agent disconnects.
    async fn wait_for_exit(
        &mut self,
        mut command: RunningCommand,
        disconnect: Option<&Notify>,
    ) -> anyhow::Result<Exit> {
        let orphaning = wait_until_orphaned(self.parent, disconnect);
        tokio::pin!(orphaning);
        let mut is_orphaned = false;
        loop {
            if let Some(exit) = command.reap()? {
                return Ok(exit);
            }
            tokio::select! {
                _ = self.signals.child.recv() => {}
                _ = self.signals.terminate.recv() => {
                    // If it has exited already, the next round reaps it.
                    let _ = kill(command.pid, Signal::SIGTERM);
                }
                _ = self.signals.destroy.recv() => descendants::signal_all(Signal::SIGKILL),
                () = wait_for_oom_kill(&mut self.oom_watcher) => descendants::signal_all(Signal::SIGKILL),
                () = &mut orphaning, if !is_orphaned => {
                    is_orphaned = true;
                    descendants::signal_all(Signal::SIGKILL);
                }
            }
        }
    }
}

fn start_detached(spec: &ContainerSpec) -> Result<(RunningCommand, PipeCopiers), StartError> {
    let outputs = Outputs::for_container(spec)?;
    let command = PreparedCommand::for_container(spec)?;
    let command = command.start_with_files(outputs.stdout, outputs.stderr)?;
    Ok((command, outputs.copiers))
}

/// Completes when the parent container exits or the agent disconnects.
async fn wait_until_orphaned(parent: Option<&PidFd>, disconnect: Option<&Notify>) {
    let parent = async {
        match parent {
            // An error counts as an exit: the container must not outlive its parent unnoticed.
            Some(parent) => drop(parent.ended().await),
            None => std::future::pending().await,
        }
    };
    let disconnect = async {
        match disconnect {
            Some(disconnect) => disconnect.notified().await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        () = parent => {}
        () = disconnect => {}
    }
}
