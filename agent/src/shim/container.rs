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
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use regency_agent_core::Exit;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;

use super::command::{CANNOT_START_STATUS, PreparedCommand, RunningCommand, StartError};
use super::descendants;
use super::handshake::{self, Signals, close_stdin};
use super::oom::{OomWatcher, wait_for_oom_kill};
use super::output::{self, Outputs, PipeCopiers};
use super::protocol::constants::{RUNNING, STARTED_FILE};
use super::protocol::exit_file;
use super::protocol::frame::{StdioFrame, StdioFrameKind};
use super::protocol::spec::{ContainerSpec, Io};
use super::status_files::{write_command_pid, write_oom_limitation};
use super::streams::{FRAMES_AHEAD, read_agent_frames, start_attached, write_frames};
use crate::os::files;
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
        files::create_private(&folder.join(STARTED_FILE))?;
        match spec.io {
            Io::Files => run_detached(folder, &spec, socket, &mut signals, parent.as_ref()).await,
            Io::Pipes | Io::Terminal { .. } => {
                run_attached(folder, &spec, socket, &mut signals, parent.as_ref()).await
            }
        }
    });
    descendants::kill_all();
    result
}

fn start(spec: &ContainerSpec) -> Result<(RunningCommand, PipeCopiers), StartError> {
    let outputs = Outputs::for_container(spec)?;
    let command = PreparedCommand::for_container(spec)?;
    let command = command.start_with_files(outputs.stdout, outputs.stderr)?;
    Ok((command, outputs.copiers))
}

/// Runs a container that is independent of the agent.
async fn run_detached(
    folder: &Path,
    spec: &ContainerSpec,
    mut socket: UnixStream,
    signals: &mut Signals,
    parent: Option<&PidFd>,
) -> anyhow::Result<()> {
    let mut oom_watcher = OomWatcher::watch(spec.confinement.memory.as_deref());
    let exit = match start(spec) {
        Ok((command, copiers)) => {
            write_command_pid(folder, command.pid);
            // The agent may be gone by now; the command does not depend on it.
            let _ = socket.write_all(RUNNING.as_bytes());
            drop(socket);
            close_stdin();
            let exit = wait_for_exit(command, signals, &mut oom_watcher, parent, None).await?;
            descendants::kill_all();
            copiers.finish();
            write_oom_limitation(folder, &mut oom_watcher);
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
    exit_file::write(folder, exit)?;
    Ok(())
}

/// Runs a container whose input and output go through the agent.
async fn run_attached(
    folder: &Path,
    spec: &ContainerSpec,
    mut socket: UnixStream,
    signals: &mut Signals,
    parent: Option<&PidFd>,
) -> anyhow::Result<()> {
    let mut oom_watcher = OomWatcher::watch(spec.confinement.memory.as_deref());
    let start_result = start_attached(spec);
    if let Ok((command, _)) = &start_result {
        write_command_pid(folder, command.pid);
    }
    // If the agent is gone, the container ends: `run` kills its processes.
    if socket.write_all(RUNNING.as_bytes()).is_err() {
        return Ok(());
    }
    // Standard input is a second descriptor of the socket.
    close_stdin();
    socket.set_nonblocking(true)?;
    let (from_agent, to_agent) = tokio::net::UnixStream::from_std(socket)?.into_split();
    let disconnect = Arc::new(Notify::new());
    let (frames, frame_queue) = mpsc::channel(FRAMES_AHEAD);
    let mut writer_task = JoinSet::new();
    writer_task.spawn(write_frames(to_agent, frame_queue, Arc::clone(&disconnect)));
    let (exit, mut output_tasks) = match start_result {
        Ok((command, streams)) => {
            let mut output_tasks = JoinSet::new();
            // These tasks end with the command, or when the agent stops sending.
            let mut input_tasks = JoinSet::new();
            let input = streams.start_relay(&mut output_tasks, &mut input_tasks, &frames);
            input_tasks.spawn(read_agent_frames(
                from_agent,
                input,
                Arc::clone(&disconnect),
            ));
            let exit = wait_for_exit(
                command,
                signals,
                &mut oom_watcher,
                parent,
                Some(&disconnect),
            )
            .await?;
            descendants::kill_all();
            write_oom_limitation(folder, &mut oom_watcher);
            (exit, output_tasks)
        }
        Err(error) => {
            let text = format!("{}\n", output::start_failure_text(&spec.program, &error));
            let frame = StdioFrame::new(StdioFrameKind::Stderr, text.into_bytes());
            // The receiver may be gone.
            let _ = frames.send(frame).await;
            (Exit::Exited(CANNOT_START_STATUS), JoinSet::new())
        }
    };
    exit_file::write(folder, exit)?;
    // All processes of the command are gone, so its output ends. The timeout is for an agent that does not read it.
    let drain = async {
        while output_tasks.join_next().await.is_some() {}
        drop(frames);
        while writer_task.join_next().await.is_some() {}
    };
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, drain).await;
    Ok(())
}

/// Waits for the exit of the command's first process. Kills the container if its parent exits or the agent disconnects.
async fn wait_for_exit(
    mut command: RunningCommand,
    signals: &mut Signals,
    oom_watcher: &mut Option<OomWatcher>,
    parent: Option<&PidFd>,
    disconnect: Option<&Notify>,
) -> anyhow::Result<Exit> {
    let orphaning = wait_until_orphaned(parent, disconnect);
    tokio::pin!(orphaning);
    let mut is_orphaned = false;
    loop {
        if let Some(exit) = command.reap()? {
            return Ok(exit);
        }
        tokio::select! {
            _ = signals.child.recv() => {}
            _ = signals.terminate.recv() => {
                // If it has exited already, the next round reaps it.
                let _ = kill(command.pid, Signal::SIGTERM);
            }
            _ = signals.destroy.recv() => descendants::signal_all(Signal::SIGKILL),
            () = wait_for_oom_kill(oom_watcher) => descendants::signal_all(Signal::SIGKILL),
            () = &mut orphaning, if !is_orphaned => {
                is_orphaned = true;
                descendants::signal_all(Signal::SIGKILL);
            }
        }
    }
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
