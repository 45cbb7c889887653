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
use crate::shim::protocol::constants::{INSPECTED_FILE, RUNNING, STARTED_FILE};
use crate::shim::protocol::exit_file;
use crate::shim::protocol::termination::Termination;
use follow::{ContainerEvent, ContainerWatcher, StartCall, StopRequest};
use inspect::InspectedContainer;
use output::ContainerOutput;
use spec::DockerSpec;

/// Limit of queued stop requests; each supersedes those before it.
const STOPS_MAX: usize = 16;

pub(super) fn run(folder: &Path) -> anyhow::Result<()> {
    let Some((mut socket, spec)) = handshake::read_spec::<DockerSpec>()? else {
        return Ok(());
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let mut signals = Signals::listen()?;
        let outputs = Outputs::for_docker(&spec)?;
        if !handshake::may_run(folder, &mut socket, &mut signals).await? {
            // Where Docker does not answer, the agent removes it later.
            return Ok(follow::remove(&spec).await?);
        }
        files::create_private(&folder.join(STARTED_FILE))?;
        let start = Arc::new(StartCall::default());
        let output = ContainerOutput::start(&spec, outputs, Arc::clone(&start));
        let (told, stops) = mpsc::channel(STOPS_MAX);
        regency_runtime::spawn(pass_on(folder.to_owned(), signals, told));
        let sandbox = spec.sandbox.clone();
        let mut follower = ContainerWatcher::new(spec, start, stops, log_line);
        let mut socket = Some(socket);
        let Termination { exit, limitation } = loop {
            match follower.next().await {
                ContainerEvent::Running(found) => started(folder, &found, socket.take()),
                ContainerEvent::Ended(end) => break end,
            }
        };
        output.finish().await;
        status_files::sync_output_file(&sandbox);
        if let Some(limitation) = &limitation {
            status_files::write_limitation(folder, limitation);
        }
        exit_file::write(folder, exit)?;
        Ok(())
    })
}

/// Records the output of `docker inspect` for a container that runs, and notifies the agent if it is connected.
fn started(folder: &Path, found: &InspectedContainer, agent: Option<UnixStream>) {
    let file = folder.join(INSPECTED_FILE);
    let written = files::write_durably(&file, &found.text);
    // Without space an empty one has to do: the agent waits for it.
    if let Err(error) = written.or_else(|_| files::create_private(&file).map(drop)) {
        log_line(&format!(
            "cannot write what Docker says of the container: {error}"
        ));
    }
    if let Some(mut socket) = agent {
        // The agent may be gone by now; the container does not depend on it.
        let _ = socket.write_all(RUNNING.as_bytes());
        drop(socket);
        close_stdin();
    }
}

/// Passes signals on, for ever.
async fn pass_on(folder: PathBuf, mut signals: Signals, told: mpsc::Sender<StopRequest>) {
    loop {
        let stop = tokio::select! {
            _ = signals.terminate.recv() => {
                status_files::mark_terminated(&folder);
                StopRequest::Terminate
            }
            _ = signals.destroy.recv() => StopRequest::Kill,
        };
        // Full of earlier ones, while Docker does not answer; the agent repeats the last.
        let _ = told.try_send(stop);
    }
}
