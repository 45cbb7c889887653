//! The shim's mode for the command of a task or an executor, which is independent of the agent once it runs.
//!
//! A *shim* is the process that supervises one command. It gets the *spec* of what to run over a socket from the agent,
//! and records the command's start and exit in files in its *folder*. A *limitation* says why the container failed, for
//! example at its memory limit.

use std::convert::Infallible;
use std::io::Write;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use futures::FutureExt as _;
use nix::sys::signal::Signal;
use regency_agent_core::Exit;

use super::command::{CANNOT_START_STATUS, RunningCommand, StartError, start};
use super::descendants;
use super::handshake::{self, Signals, close_stdin};
use super::oom::{OomWatcher, wait_for_oom_kill};
use super::output::{self, Outputs, PipeCopiers};
use super::protocol::constants::RUNNING;
use super::protocol::exit_file;
use super::protocol::spec::CommandSpec;
use super::status_files::{
    mark_terminated, sync_output_file, write_command_pid, write_limitation, write_oom_limitation,
};
use crate::os::files;

/// Time that the remaining processes of a terminated command get after its first process has ended, which is often a
/// shell that does not wait for them.
pub(super) const DESCENDANTS_GRACE: Duration = Duration::from_secs(2);
/// A command that ends within this time needs no threads for its output, which waits in the pipes.
const COPY_DELAY: Duration = Duration::from_millis(50);
const COPY_RETRY_INTERVAL: Duration = Duration::from_millis(500);

pub(super) fn run(folder: &Path) -> anyhow::Result<()> {
    let Some((mut socket, spec)) = handshake::read_spec::<CommandSpec>()? else {
        return Ok(());
    };
    descendants::set_kill_cgroup(spec.confinement.kill.clone());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let mut signals = Signals::listen()?;
        handshake::kill_after_sigterm(spec.kill_after)?;
        let may_run =
            handshake::report_ready_and_wait_for_go(folder, &mut socket, &mut signals).await?;
        if !may_run {
            return Ok(());
        }
        run_command(folder, &spec, socket, &mut signals).await
    })
}

/// Starts the command, supervises it until it ends, and records how it ended.
async fn run_command(
    folder: &Path,
    spec: &CommandSpec,
    mut socket: UnixStream,
    signals: &mut Signals,
) -> anyhow::Result<()> {
    exit_file::mark_started(folder)?;
    let mut oom_watcher = OomWatcher::watch(spec.confinement.memory.as_deref());
    let (mut command, mut copiers) = match start_with_output(spec) {
        Ok(started) => started,
        Err(error) => {
            let exit = report_failed_start(folder, spec, &mut socket, &error);
            return Ok(exit_file::write(folder, exit)?);
        }
    };
    if spec.confinement.has_namespaces() {
        write_command_pid(folder, command.pid);
    }
    // The agent may be gone by now; the command does not depend on it.
    let _ = socket.write_all(RUNNING.as_bytes());
    // Standard input is a second descriptor of the socket.
    drop(socket);
    close_stdin();
    let exit = tokio::select! {
        biased;
        exit = wait_for_exit(folder, &mut command, signals, &mut oom_watcher) => exit?,
        never = start_copiers_after_delay(&mut copiers) => match never {},
    };
    descendants::kill_all();
    copiers.finish();
    sync_output_file(&spec.sandbox);
    write_oom_limitation(folder, &mut oom_watcher);
    Ok(exit_file::write(folder, exit)?)
}

/// Reports why the command did not start, and returns the exit to record for it.
fn report_failed_start(
    folder: &Path,
    spec: &CommandSpec,
    socket: &mut UnixStream,
    error: &StartError,
) -> Exit {
    output::report_start_failure(output::open_in_task(spec, "stderr"), &spec.program, error);
    match error.setup_failure() {
        // That is the machine's failure. Without a limitation the task is dropped.
        Some(_) if matches!(error, StartError::Io(cause) if files::is_lack_of_resources(cause)) => {
            Exit::NotStarted
        }
        Some(limitation) => {
            write_limitation(folder, &limitation);
            Exit::NotStarted
        }
        // The command itself is at fault. As in Mesos, it is reported as having run and failed.
        None => {
            let _ = socket.write_all(RUNNING.as_bytes());
            Exit::Exited(CANNOT_START_STATUS)
        }
    }
}

fn start_with_output(spec: &CommandSpec) -> Result<(RunningCommand, PipeCopiers), StartError> {
    let Outputs {
        stdout,
        stderr,
        copiers,
    } = Outputs::for_task(spec)?;
    Ok((start(spec, stdout, stderr)?, copiers))
}

/// Starts the threads that copy the output, after [`COPY_DELAY`]. While the machine has none, the output waits in the
/// pipes, and a command that fills them waits too.
async fn start_copiers_after_delay(copiers: &mut PipeCopiers) -> Infallible {
    tokio::time::sleep(COPY_DELAY).await;
    if let Err(error) = copiers.start_threads() {
        output::log_line(&format!("cannot copy the command's output yet: {error}"));
        while copiers.start_threads().is_err() {
            tokio::time::sleep(COPY_RETRY_INTERVAL).await;
        }
    }
    std::future::pending().await
}

/// Waits for the command's first process to exit, and forwards signals until then. Kills all processes when the memory
/// limit is hit.
async fn wait_for_exit(
    folder: &Path,
    command: &mut RunningCommand,
    signals: &mut Signals,
    oom_watcher: &mut Option<OomWatcher>,
) -> anyhow::Result<Exit> {
    let mut is_terminating = false;
    let exit = loop {
        if let Some(exit) = command.reap()? {
            break exit;
        }
        tokio::select! {
            _ = signals.child.recv() => {}
            _ = signals.terminate.recv() => {
                is_terminating = true;
                descendants::signal_all(Signal::SIGTERM);
            }
            _ = signals.destroy.recv() => descendants::signal_all(Signal::SIGKILL),
            () = wait_for_oom_kill(oom_watcher) => descendants::signal_all(Signal::SIGKILL),
        }
    };
    // A shutdown signals shim and command together, and the end of the command may be seen first.
    is_terminating |= signals.terminate.recv().now_or_never().is_some();
    if is_terminating {
        mark_terminated(folder);
        let rest = tokio::time::timeout(DESCENDANTS_GRACE, wait_for_descendants(signals));
        // Processes that do not exit in time are killed.
        let _ = rest.await;
    }
    Ok(exit)
}

/// Waits until all descendants have exited, or the agent orders their kill.
async fn wait_for_descendants(signals: &mut Signals) {
    while descendants::has_children() {
        tokio::select! {
            _ = signals.child.recv() => {}
            _ = signals.terminate.recv() => descendants::signal_all(Signal::SIGTERM),
            _ = signals.destroy.recv() => return,
        }
    }
}
