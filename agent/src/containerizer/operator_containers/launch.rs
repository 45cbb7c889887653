//! The launch of a nested or standalone container: sandbox, fetch, shim, and waiting for its end.
//!
//! The *shim* is the process that supervises the container's command. It is started first, and runs the command only
//! on the message `go`, which the agent sends after it has recorded the shim's process.

use std::sync::Arc;

use anyhow::Context;
use regency_agent_core::Exit;
use regency_wire::v1::agent::ProcessIo;
use tokio::net::UnixStream;
use tokio::sync::{mpsc, oneshot};

use super::entry::{ContainerEntry, ContainerPhase};
use super::record::{self, ContainerConfig};
use super::request::{LaunchError, LaunchOutcome, LaunchRequest};
use super::sandbox;
use super::setup::{is_relayed_by_agent, set_up_container};
use super::switchboard::{self, ContainerIo};
use super::table::Containers;
use crate::containerizer::fetch::Destination;
use crate::containerizer::launcher::{
    self, PreparedShim, START_TIMEOUT, Shim, ShimFolder, ShimSocket,
};
use crate::metrics;
use crate::shim::protocol::sandbox_path::SandboxPath;

/// Limit of ended containers that are remembered until their removal; the oldest are dropped.
const ENDED_MAX: usize = 1024;

impl Containers {
    /// Launches a container; returns when its command runs.
    ///
    /// # Errors
    /// When the name is taken, too many containers run, or the command cannot be started.
    pub(crate) async fn launch(
        self: &Arc<Self>,
        request: LaunchRequest,
    ) -> Result<LaunchOutcome, LaunchError> {
        let Some(entry) = self.add_entry(&request)? else {
            return Ok(LaunchOutcome::AlreadyRunning);
        };
        self.update_running_gauge();
        // The launch continues if the caller disconnects: a half-finished launch would be worse.
        let (sender, outcome) = oneshot::channel();
        let launch = Arc::clone(self).run_launch(entry, request);
        self.spawn(async move {
            // The caller may have disconnected.
            let _ = sender.send(launch.await);
        });
        let outcome = outcome.await.map_err(anyhow::Error::from).flatten();
        let result = if outcome.is_ok() {
            "succeeded"
        } else {
            "failed"
        };
        ::metrics::counter!(metrics::CONTAINER_LAUNCHES_TOTAL, metrics::RESULT => result)
            .increment(1);
        outcome
            .map(|()| LaunchOutcome::Launched)
            .map_err(LaunchError::Failed)
    }

    /// Enters the container into the table. Returns `None` if an earlier request has already launched it.
    fn add_entry(
        &self,
        request: &LaunchRequest,
    ) -> Result<Option<Arc<ContainerEntry>>, LaunchError> {
        let mut table = self.table();
        if let Some(entry) = table.entries.get(&request.name) {
            let name = request.name.to_string();
            return match entry.phase() {
                ContainerPhase::Ended(_) => Err(LaunchError::Ended(name)),
                // This caller asks for a stream of all output, which only the first launch can get.
                _ if request.output.is_some() => Err(LaunchError::Exists(name)),
                ContainerPhase::Preparing | ContainerPhase::Running(_) => Ok(None),
            };
        }
        let running = table.entries.len() - table.ended.len();
        if running >= self.limits.running_max {
            return Err(LaunchError::Full);
        }
        let folder = self.folder(&request.name);
        let entry = ContainerEntry::new(request.name.clone(), folder, request.resources.clone());
        table
            .entries
            .insert(request.name.clone(), Arc::clone(&entry));
        Ok(Some(entry))
    }

    /// Prepares the container, lets its command run, and starts to watch it. A failed launch is removed from the table.
    async fn run_launch(
        self: Arc<Self>,
        entry: Arc<ContainerEntry>,
        request: LaunchRequest,
    ) -> anyhow::Result<()> {
        let io = request.io;
        let output = request.output.clone();
        // Stored as soon as the sandbox exists, so that it can be removed if the fetch fails or is cancelled.
        let store_config = |config: &ContainerConfig| entry.state().config = Some(config.clone());
        let prepared = tokio::select! {
            prepared = self.prepare(&entry.folder, request, store_config) => prepared,
            () = entry.cancelled.notified() => Err(anyhow::anyhow!("it was killed before it ran")),
        };
        let PreparedShim { shim, socket } = match prepared {
            Ok(prepared_shim) => prepared_shim,
            Err(error) => {
                self.discard_unstarted(&entry);
                return Err(error);
            }
        };
        let socket = match start_unless_killed(&entry, &shim, socket).await {
            Ok(socket) => socket,
            Err(error) => {
                let exit = self.wait_for_exit_message(&entry, shim).await;
                self.discard_unstarted(&entry);
                return Err(error.context(exit));
            }
        };
        if is_relayed_by_agent(io) {
            self.spawn_io_relay(&entry, socket, output);
        }
        entry
            .phase
            .send_replace(ContainerPhase::Running(shim.process()));
        self.spawn(Arc::clone(&self).wait_and_record_end(entry, shim));
        Ok(())
    }

    /// Relays the container's input and output over the shim's socket, and kills the container when that ends.
    fn spawn_io_relay(
        &self,
        entry: &Arc<ContainerEntry>,
        socket: UnixStream,
        session_client: Option<mpsc::Sender<ProcessIo>>,
    ) {
        let messages = switchboard::messages_max(self.limits.output_bytes);
        let (container_io, io_loop) = ContainerIo::start(socket, session_client, messages);
        entry.state().container_io = Some(container_io);
        let entry = Arc::clone(entry);
        self.spawn(async move {
            io_loop.await;
            entry.destroy();
        });
    }

    /// Waits for the end of a shim whose command did not start. Its exit may explain the failure.
    async fn wait_for_exit_message(
        self: &Arc<Self>,
        entry: &Arc<ContainerEntry>,
        shim: Shim,
    ) -> String {
        Arc::clone(self)
            .wait_and_record_end(Arc::clone(entry), shim)
            .await;
        match entry.phase() {
            ContainerPhase::Ended(end) => end.exit.message(),
            ContainerPhase::Preparing | ContainerPhase::Running(_) => String::new(),
        }
    }

    /// Creates the sandbox, fetches the URIs and starts the shim. If the future is dropped, nothing keeps running.
    async fn prepare(
        &self,
        folder: &ShimFolder,
        request: LaunchRequest,
        on_sandbox_created: impl Fn(&ContainerConfig),
    ) -> anyhow::Result<PreparedShim> {
        let uris = request.command.uris.clone();
        let context = Arc::clone(&self.context);
        let owned_folder = folder.clone();
        let creation =
            tokio::task::spawn_blocking(move || set_up_container(&context, &owned_folder, request));
        let (spec, config) = creation.await??;
        on_sandbox_created(&config);
        let destination = Destination {
            sandbox: SandboxPath {
                base: config.base.clone(),
                within: config.within.clone(),
            },
            owner: config.owner,
        };
        self.fetcher.fetch(&uris, &destination).await?;
        let context = Arc::clone(&self.context);
        let owned_folder = folder.clone();
        let start =
            tokio::task::spawn_blocking(move || launcher::start(&context, &owned_folder, &spec));
        let prepared_shim = start.await??.ready().await?;
        let owned_folder = folder.path().to_owned();
        let process = prepared_shim.shim.process();
        let write =
            tokio::task::spawn_blocking(move || record::write_process(&owned_folder, process));
        write.await?.context("cannot note its process")?;
        Ok(prepared_shim)
    }

    /// Waits for the end of a container, and records it. Beyond `ENDED_MAX`, the oldest ended container is forgotten.
    pub(super) async fn wait_and_record_end(
        self: Arc<Self>,
        entry: Arc<ContainerEntry>,
        shim: Shim,
    ) {
        let end = shim.ended().await.termination;
        let exit = end.exit;
        let evicted = {
            let mut table = self.table();
            entry.phase.send_replace(ContainerPhase::Ended(end));
            entry.state().drop_runtime_handles();
            if table.entries.contains_key(&entry.name) {
                table.ended.push_back(entry.name.clone());
            }
            let oldest = if table.ended.len() > ENDED_MAX {
                table.ended.pop_front()
            } else {
                None
            };
            oldest.and_then(|name| table.entries.remove(&name))
        };
        if let Some(old) = evicted {
            let folder = old.folder.clone();
            tokio::task::spawn_blocking(move || record::remove(folder.path()));
        }
        tracing::debug!(container_id = %entry.name, ?exit, "container exited");
        self.update_running_gauge();
        self.remove_cgroups(&entry);
    }

    /// Removes the cgroups of an ended container.
    fn remove_cgroups(&self, entry: &ContainerEntry) {
        let context = Arc::clone(&self.context);
        let name = entry.name.to_string();
        tokio::task::spawn_blocking(move || context.isolation.release_container(&name));
    }

    /// Drops a container that never ran.
    fn discard_unstarted(&self, entry: &ContainerEntry) {
        {
            let mut table = self.table();
            table.entries.remove(&entry.name);
            table.ended.retain(|name| *name != entry.name);
        }
        // A container that never ran has no nested containers, so its sandbox can go.
        let config = entry.state().config.take();
        let result = config.map_or(Ok(()), |config| sandbox::remove(&config));
        if let Err(error) = result.and_then(|()| record::remove(entry.folder.path())) {
            tracing::warn!(container_id = %entry.name, %error, "cannot remove container directory");
        }
        entry.phase.send_if_modified(|phase| {
            let is_live = !matches!(phase, ContainerPhase::Ended(_));
            if is_live {
                *phase = ContainerPhase::Ended(Exit::NotStarted.into());
            }
            is_live
        });
        self.update_running_gauge();
        self.remove_cgroups(entry);
    }
}

/// Stores the shim in `entry`, lets the command run, and waits until it does.
async fn start_unless_killed(
    entry: &ContainerEntry,
    shim: &Shim,
    mut socket: ShimSocket,
) -> anyhow::Result<UnixStream> {
    // A kill may have arrived just after the preparation, when the entry had no shim to signal yet.
    let is_killed = {
        let mut state = entry.state();
        state.shim = Some(shim.clone());
        state.is_kill_requested
    };
    if is_killed {
        // This closes the socket without `go`, so the shim exits and nothing runs.
        anyhow::bail!("it was killed before it ran");
    }
    socket.go()?;
    let running = tokio::time::timeout(START_TIMEOUT, socket.running()).await;
    running.context("its process did not start in time")?
}
