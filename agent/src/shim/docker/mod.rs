//! The shim's mode for a Docker container (`task-shim --docker <folder>`), and the Docker client that the agent shares
//! with it. Once started, the container is independent of the agent. It is created by `containerizer::docker`.
//!
//! * [`spec`]: the container to start. [`client`]: calls of the command-line client.
//! * [`inspect`], [`info`]: parsers of `docker inspect` and `docker info`.
//! * [`follow`]: watching a container to its end, with the [`kernel_log`]. [`output`]: copying its output.

pub(crate) mod client;
pub(crate) mod follow;
pub(crate) mod info;
pub(crate) mod inspect;
mod kernel_log;
pub(crate) mod output;
pub(crate) mod spec;

use std::io::Write;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::sync::mpsc;

use super::handshake::{self, Signals, close_stdin};
use super::output::{Outputs, log_line};
use super::status_files;
use crate::os::files;
use crate::shim::protocol::constants::{INSPECTED_FILE, RUNNING};
use crate::shim::protocol::exit_file;
use crate::shim::protocol::termination::Termination;
use follow::{ContainerEvent, ContainerWatcher, StartCall, StopRequest};
use inspect::InspectedContainer;
use output::ContainerOutput;
use spec::DockerSpec;

/// Limit of queued stop requests; each supersedes those before it.
const STOPS_MAX: usize = 16;

/// Waits for the agent's permission to start the container, starts it, and watches it until it ends. The result is
/// written to files in `folder`, where the agent reads it.
pub(super) fn run(folder: &Path) -> anyhow::Result<()> {
    let Some((mut socket, spec)) = handshake::read_spec::<DockerSpec>()? else {
        return Ok(());
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let mut signals = Signals::listen()?;
        handshake::kill_after_sigterm(spec.kill_after)?;
        let outputs = Outputs::for_docker(&spec)?;
        let may_run =
            handshake::report_ready_and_wait_for_go(folder, &mut socket, &mut signals).await?;
        if !may_run {
            // If Docker does not answer, the agent removes the container later.
            return Ok(follow::remove(&spec).await?);
        }
        exit_file::mark_started(folder)?;
        // `ContainerOutput` runs `docker start`, and reports the progress of that call to the watcher through
        // `start`.
        let start = Arc::new(StartCall::default());
        let output = ContainerOutput::start(&spec, outputs, Arc::clone(&start));
        let (stop_sender, stops) = mpsc::channel(STOPS_MAX);
        regency_runtime::spawn(forward_signals(folder.to_owned(), signals, stop_sender));
        let sandbox = spec.sandbox.clone();
        let mut watcher = ContainerWatcher::new(spec, start, stops, log_line);
        let mut socket = Some(socket);
        let Termination { exit, limitation } = loop {
            match watcher.next().await {
                ContainerEvent::Running(container) => {
                    record_start(folder, &container, socket.take())
                }
                ContainerEvent::Ended(end) => break end,
            }
        };
        output.finish().await;
        // The exit file marks the result as complete, so two things are saved before it: the task's `$REGENCY_OUTPUT`
        // file, and the resource limit for which the container was killed, if any.
        status_files::sync_output_file(&sandbox);
        if let Some(limitation) = &limitation {
            status_files::write_limitation(folder, limitation);
        }
        exit_file::write(folder, exit)?;
        Ok(())
    })
}

/// Records the output of `docker inspect` for a container that runs, and notifies the agent if it is connected.
fn record_start(folder: &Path, container: &InspectedContainer, agent: Option<UnixStream>) {
    let file = folder.join(INSPECTED_FILE);
    let result = files::write_durably(&file, &container.text);
    // On a full disk an empty file is created, since the agent waits for the file.
    if let Err(error) = result.or_else(|_| files::create_private(&file).map(drop)) {
        log_line(&format!(
            "cannot write what Docker says of the container: {error}"
        ));
    }
    if let Some(mut socket) = agent {
        // The agent may be gone by now; the container does not depend on it.
        let _ = socket.write_all(RUNNING.as_bytes());
        drop(socket);
        // Standard input is another descriptor of the same socket. While it is open, the shim looks as if it had not
        // started the container.
        close_stdin();
    }
}

/// Turns the shim's signals into stop requests. Never returns.
async fn forward_signals(
    folder: PathBuf,
    mut signals: Signals,
    stop_sender: mpsc::Sender<StopRequest>,
) {
    loop {
        let stop = tokio::select! {
            _ = signals.terminate.recv() => {
                status_files::mark_terminated(&folder);
                StopRequest::Terminate
            }
            _ = signals.destroy.recv() => StopRequest::Kill,
        };
        // The queue fills up only while Docker does not answer. The agent repeats its request.
        let _ = stop_sender.try_send(stop);
    }
}
