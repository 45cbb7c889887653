//! The shim's mode for one check command (`task-shim --check`).
//!
//! Its standard input is a socket to the agent. It reads one line, a [`CommandSpec`] as JSON, and replies with the
//! command's end in the format of the exit file. If the socket closes first, because the check timed out or the agent
//! died, it kills everything that it started: a check never outlives its agent.

use std::fs::File;
use std::io;
use std::path::Path;

use regency_agent_core::Exit;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::signal::unix::{SignalKind, signal};

use super::command::{StartError, start};
use super::protocol::confinement::Confinement;
use super::protocol::spec::CommandSpec;
use super::protocol::{command_file, exit_file};
use super::{descendants, handshake, output};
use crate::os::process::start_ticks;

pub(super) fn run() -> anyhow::Result<()> {
    let Some((socket, spec)) = handshake::read_spec::<CommandSpec>()? else {
        return Ok(());
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    let result = runtime.block_on(run_command_and_reply(socket, &spec));
    descendants::kill_all();
    result
}

async fn run_command_and_reply(
    socket: std::os::unix::net::UnixStream,
    spec: &CommandSpec,
) -> anyhow::Result<()> {
    let mut children = signal(SignalKind::child())?;
    socket.set_nonblocking(true)?;
    let mut socket = tokio::net::UnixStream::from_std(socket)?;
    let start_result = outputs(spec)
        .map_err(StartError::Io)
        .and_then(|[stdout, stderr]| start(spec, stdout, stderr));
    let mut command = match start_result {
        Ok(command) => command,
        Err(error) => {
            report_unless_task_ended(spec, &error);
            socket
                .write_all(exit_file::text(Exit::NotStarted).as_bytes())
                .await?;
            return Ok(());
        }
    };
    let mut buffer = [0];
    let exit = loop {
        if let Some(exit) = command.reap()? {
            break exit;
        }
        tokio::select! {
            _ = children.recv() => {}
            // The agent sends nothing more, so a completed read means that the socket closed.
            _ = socket.read(&mut buffer) => return Ok(()),
        }
    };
    descendants::kill_all();
    socket.write_all(exit_file::text(exit).as_bytes()).await?;
    Ok(())
}

/// Writes a start failure to the task's `stderr`. A check cannot start once its task has ended; as the last line
/// there, that error would look like the cause of the task's end.
fn report_unless_task_ended(spec: &CommandSpec, error: &StartError) {
    if !has_container_ended(&spec.confinement) {
        output::report_start_failure(output::open_in_task(spec, "stderr"), &spec.program, error);
    }
}

/// Whether the command or a control group of the container that a check joins is gone.
fn has_container_ended(confinement: &Confinement) -> bool {
    let task_shim_folder = confinement.joins.as_deref();
    task_shim_folder.is_some_and(has_command_ended)
        || confinement.groups.iter().any(|group| !group.exists())
}

fn has_command_ended(shim_folder: &Path) -> bool {
    match command_file::read(shim_folder) {
        // Another start time means that the pid was reused.
        Some((pid, start)) => start_ticks(pid).is_ok_and(|it| it != Some(start)),
        // The command has not started yet, or the container was removed with its folder.
        None => !shim_folder.exists(),
    }
}

/// Opens the check's outputs. Both go to `stderr`, because `stdout` in the sandbox is the task's own. If the task has
/// replaced `stderr` with something else, both are discarded: that says nothing about its health.
fn outputs(spec: &CommandSpec) -> io::Result<[File; 2]> {
    let stderr =
        output::open_for_check(spec).or_else(|_| File::options().write(true).open("/dev/null"))?;
    Ok([stderr.try_clone()?, stderr])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_has_ended_when_its_command_or_control_group_is_gone() {
        let folder = tempfile::tempdir().unwrap();
        let pid = std::process::id();
        let start = start_ticks(pid).unwrap().unwrap();
        for (recorded_start, group, has_ended) in [
            (start, ".", false),
            (start + 1, ".", true),
            (start, "removed", true),
        ] {
            let shim = tempfile::tempdir().unwrap();
            command_file::write(shim.path(), pid, recorded_start).unwrap();
            let confinement = Confinement {
                joins: Some(shim.path().to_owned()),
                groups: vec![folder.path().join(group)],
                ..Confinement::default()
            };
            assert_eq!(has_container_ended(&confinement), has_ended);
        }
    }
}
