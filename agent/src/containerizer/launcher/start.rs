//! Spawning of a shim, and the handshake up to the point where it waits for `go`.
//!
//! A *shim* is the process that supervises one command. The agent sends it the *spec* of what to run, as a line of JSON
//! on a socket. The shim replies `ready`, and starts the command only on the later message `go`.
//!
//! A command-line flag, `ShimSpec::FLAG`, tells the shim which kind of spec to expect. The default kind, the plain
//! command of a task or executor, has no flag. Shims of that kind and of checks are forked by a helper process, the
//! *fork server*. The agent spawns all others itself.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Context;
use regency_agent_core::{ContainerId, ProcessRef};
use rustix::process::Signal;
use tokio::process::Child;

use super::context::LaunchContext;
use super::error::SetupError;
use super::folder::ShimFolder;
use super::markers::EnvMarkers;
use super::shim::{Shim, ShimSocket, expect_message};
use crate::os::files;
use crate::os::process::PATH_DEFAULT;
use crate::os::process::{PidFd, start_ticks};
use crate::shim::protocol::confinement::Confinement;
use crate::shim::protocol::constants::{
    CHECK_FLAG, LOG_FILE, LOG_FORMAT, READY, SHIM_MARK, TOKEN_REQUIRED_FILE, WAITING_FILE,
};
use crate::shim::protocol::spec::ShimSpec;
use crate::shim::protocol::{confinement_file, dropped_file, exit_file, limit_file};

/// How long a shim may take to start on a busy machine.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A shim that waits for `go`. If this is dropped, it exits without running anything.
#[derive(Debug)]
pub(crate) struct PreparedShim {
    pub(crate) shim: Shim,
    pub(crate) socket: ShimSocket,
}

/// A shim that has not sent `ready` yet. If this is dropped, it exits without running anything.
#[derive(Debug)]
pub(crate) struct StartingShim {
    process: ShimProcess,
    socket: UnixStream,
    folder: ShimFolder,
}

/// The process of a new shim.
#[derive(Debug)]
struct ShimProcess {
    id: ProcessRef,
    pidfd: PidFd,
    /// Absent if the shim came from the fork server.
    child: Option<Child>,
}

impl ShimProcess {
    fn open(
        context: &LaunchContext,
        pid: u32,
        start_ticks: u64,
        child: Option<Child>,
    ) -> io::Result<Self> {
        let pidfd = PidFd::open_same(pid, start_ticks)?.ok_or_else(ended_at_once)?;
        let id = ProcessRef {
            pid,
            start_ticks,
            boot: context.boot,
        };
        Ok(Self { id, pidfd, child })
    }

    /// Kills an unusable shim. It has not received `go`, so no other process dies with it.
    fn kill(&self) {
        // It may have exited already.
        let _ = self.pidfd.signal(Signal::KILL);
    }
}

fn ended_at_once() -> io::Error {
    io::Error::other("its process ended at once")
}

/// The command that starts a shim, still without the arguments for its kind of spec and its folder. `markers` are the
/// environment variables that identify the processes of its container.
fn shim_command(context: &LaunchContext, markers: &EnvMarkers) -> Command {
    let mut command = context.shim_program.command();
    command
        .env_clear()
        .env("PATH", PATH_DEFAULT)
        .env(SHIM_MARK, "1")
        .env(dropped_file::VARIABLE, context.paths.dropped_output())
        .env(LOG_FORMAT, regency_telemetry::log_format().to_string())
        .envs(markers.variables());
    command
}

/// Starts a shim and sends it the spec to run. Blocks.
///
/// # Errors
/// When its files cannot be created, or it cannot be started.
pub(crate) fn start<S: ShimSpec>(
    context: &LaunchContext,
    folder: &ShimFolder,
    spec: &S,
) -> Result<StartingShim, SetupError> {
    let path = folder.path();
    folder.forget_unwritten_files()?;
    std::fs::create_dir_all(path).map_err(SetupError::file("make", path))?;
    let log = files::create_private(&path.join(LOG_FILE))
        .and_then(|log| prepare_folder(context, path, spec).map(|()| log))
        .map_err(SetupError::file("write in", path))?;
    let mut line = serde_json::to_vec(spec)?;
    line.push(b'\n');
    let mut command = shim_command(context, folder.markers());
    command.args(S::FLAG).arg(path);
    let uses_fork_server = S::FLAG.is_none();
    let (process, mut socket) = if uses_fork_server {
        fork_or_spawn(context, command, log)?
    } else {
        spawn(context, command, log)?
    };
    let result = socket
        .write_all(&line)
        .and_then(|()| socket.set_nonblocking(true));
    if let Err(error) = result {
        process.kill();
        return Err(SetupError::Send(error));
    }
    Ok(StartingShim {
        process,
        socket,
        folder: folder.clone(),
    })
}

/// Starts the shim of one check command in a container, and returns the socket to it. Blocks.
///
/// # Errors
/// When it cannot be started.
pub(crate) fn start_check(
    context: &LaunchContext,
    container: ContainerId,
) -> Result<UnixStream, SetupError> {
    let folder = ShimFolder::for_task(context, container);
    // As long as the folder of a task's shim, so that the same fork server can fork both.
    let folder_bytes = folder.path().as_os_str().len();
    let mut command = shim_command(context, folder.markers());
    command.arg(format!("{CHECK_FLAG:folder_bytes$}"));
    let nowhere = Path::new("/dev/null");
    let log = File::options().write(true).open(nowhere);
    let log = log.map_err(SetupError::file("open", nowhere))?;
    // The shim ends with its socket. If it was spawned, tokio reaps it (`Child` in its module `process`).
    let (_, socket) = fork_or_spawn(context, command, log)?;
    socket.set_nonblocking(true).map_err(SetupError::Socket)?;
    Ok(socket)
}

fn fork_or_spawn(
    context: &LaunchContext,
    command: Command,
    log: File,
) -> Result<(ShimProcess, UnixStream), SetupError> {
    fork(context, &command, &log).or_else(|error| {
        tracing::warn!(%error, "cannot fork a shim; starting the program instead");
        spawn(context, command, log)
    })
}

/// The agent's end of a shim's socket, and the shim's end.
fn socket_pair() -> io::Result<(UnixStream, UnixStream)> {
    let (agent_end, shim_end) = UnixStream::pair()?;
    agent_end.set_write_timeout(Some(START_TIMEOUT))?;
    Ok((agent_end, shim_end))
}

fn fork(
    context: &LaunchContext,
    command: &Command,
    log: &File,
) -> io::Result<(ShimProcess, UnixStream)> {
    let (agent_end, shim_end) = socket_pair()?;
    let (pid, start) =
        context
            .fork_server
            .fork(&context.shim_program, command, (&agent_end, shim_end), log)?;
    Ok((ShimProcess::open(context, pid, start, None)?, agent_end))
}

fn spawn(
    context: &LaunchContext,
    command: Command,
    log: File,
) -> Result<(ShimProcess, UnixStream), SetupError> {
    let (agent_end, shim_end) = socket_pair().map_err(SetupError::Socket)?;
    // The command is dropped here, so that only the child has the other end of the socket.
    let spawn_result = tokio::process::Command::from(command)
        .stdin(OwnedFd::from(shim_end))
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn();
    let process = spawn_result.and_then(|child| {
        let pid = child.id().ok_or_else(ended_at_once)?;
        let start = start_ticks(pid)?.ok_or_else(ended_at_once)?;
        ShimProcess::open(context, pid, start, Some(child))
    });
    let process = process.map_err(|source| SetupError::Spawn {
        program: context.shim_program.to_string(),
        source,
    })?;
    Ok((process, agent_end))
}

/// Writes the initial files of a shim's folder, and reserves space for those that the shim writes at its end.
fn prepare_folder(context: &LaunchContext, path: &Path, spec: &impl ShimSpec) -> io::Result<()> {
    exit_file::reserve(path)?;
    files::create_private(&path.join(WAITING_FILE))?;
    if context.requires_tokens {
        // Not synced: a power loss that drops the file also ends the executor.
        files::create_private(&path.join(TOKEN_REQUIRED_FILE))?;
    }
    match spec.confinement() {
        // The default confinement is empty: the command enters no cgroup or namespace, so it needs no file that records
        // an exceeded limit.
        Some(confinement) if *confinement == Confinement::default() => Ok(()),
        Some(confinement) => {
            confinement_file::write(path, confinement)?;
            limit_file::reserve(path)
        }
        // The shim leaves the confinement to Docker, whose limits may still end the command.
        None => limit_file::reserve(path),
    }
}

impl StartingShim {
    /// Waits until the shim is ready for `go`.
    ///
    /// # Errors
    /// When it ended, or takes too long.
    pub(crate) async fn ready(self) -> anyhow::Result<PreparedShim> {
        let Self {
            process,
            socket,
            folder,
        } = self;
        let mut socket = tokio::net::UnixStream::from_std(socket)?;
        let ready = tokio::time::timeout(START_TIMEOUT, expect_message(&mut socket, READY)).await;
        let ready = ready.context("its process did not start in time");
        if let Err(error) = ready.flatten() {
            process.kill();
            return Err(error);
        }
        Ok(PreparedShim {
            shim: Shim::new(process.id, process.pidfd, process.child, folder),
            socket: ShimSocket(socket.into_std()?),
        })
    }
}
