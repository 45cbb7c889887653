//! The table of nested and standalone containers, and the operations on them: wait, kill, remove, attach, list.
//!
//! Both kinds are launched through the agent's operator API: a *nested* one inside another container, a *standalone*
//! one without a parent. A *shim* is the process that supervises a container's command.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use regency_agent_core::ProcessRef;
use regency_resources::Resources;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

use super::entry::{ContainerEntry, ContainerPhase};
use super::name::ContainerName;
use super::request::ParentContainer;
use super::switchboard::{self, ContainerIo};
use super::{record, sandbox};
use crate::containerizer::fetch::Fetcher;
use crate::containerizer::launcher::{EnvMarkers, LaunchContext, ShimFolder};
use crate::metrics;
use crate::os::process::PidFd;
use crate::shim::protocol::command_file;
use crate::shim::protocol::termination::Termination;

/// Limits on containers and on connections to them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// Running containers.
    pub(crate) running_max: usize,
    /// Connections to their input and output.
    pub(crate) attachments_max: usize,
    /// Bytes of output that wait for one connection.
    pub(crate) output_bytes: u64,
}

/// The reason that an operation on a container failed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ContainerError {
    #[error("Container {0} cannot be found")]
    Unknown(String),
    #[error("Container {0} has not terminated yet")]
    Running(String),
    /// It has neither a terminal nor pipes, or has ended. The Mesos command line compares these words.
    #[error("I/O switchboard server was disabled for this container")]
    NoStreams,
    #[error("the input of container {0} has a connection already")]
    InputTaken(String),
    #[error("there are as many connections to containers as --container-attachments-max allows")]
    Full,
    #[error("there is no signal {0}")]
    NoSignal(i32),
    #[error("the container could not be removed: {0}")]
    NotRemoved(String),
    #[error("the container could not be signalled: {0}")]
    NotSignalled(String),
}

/// A running container in a listing.
#[derive(Debug)]
pub(crate) struct ContainerInfo {
    pub(crate) name: ContainerName,
    pub(crate) process: Option<ProcessRef>,
    pub(crate) resources: Resources,
}

#[derive(Debug, Default)]
pub(super) struct ContainerTable {
    pub(super) entries: BTreeMap<ContainerName, Arc<ContainerEntry>>,
    /// The names of ended containers, oldest first.
    pub(super) ended: VecDeque<ContainerName>,
}

impl ContainerTable {
    /// Removes a container and all within it, unless one of them still runs.
    fn remove_with_nested(&mut self, name: &ContainerName) -> Result<(), ContainerError> {
        let family: Vec<ContainerName> = self
            .entries
            .keys()
            .filter(|other| *other == name || other.is_within(name))
            .cloned()
            .collect();
        let is_alive = |name: &&ContainerName| !self.entries[*name].is_ended();
        if let Some(survivor) = family.iter().find(is_alive) {
            return Err(ContainerError::Running(survivor.to_string()));
        }
        for member in &family {
            self.entries.remove(member);
        }
        self.ended.retain(|ended| !family.contains(ended));
        Ok(())
    }
}

/// All nested and standalone containers of this agent.
#[derive(Debug)]
pub(crate) struct Containers {
    pub(super) context: Arc<LaunchContext>,
    pub(super) fetcher: Arc<Fetcher>,
    pub(super) limits: Limits,
    attachments: Arc<Semaphore>,
    table: Mutex<ContainerTable>,
    /// All background tasks, which run until [`ContainersGuard`] ends.
    tasks: Mutex<JoinSet<()>>,
}

/// Held while the agent runs. Dropping it ends the containers whose input and output go through the agent, as a
/// crash of the agent would. The others keep running.
#[derive(Debug)]
pub(crate) struct ContainersGuard(pub(crate) Arc<Containers>);

impl Drop for ContainersGuard {
    fn drop(&mut self) {
        self.0.tasks().abort_all();
        let entries: Vec<Arc<ContainerEntry>> = self.0.table().entries.values().cloned().collect();
        for entry in entries {
            let state = entry.state();
            if state.container_io.is_some()
                && let Some(shim) = &state.shim
            {
                // The shim may have exited already.
                let _ = shim.destroy();
            }
        }
    }
}

/// A slot among the limited connections to containers.
#[derive(Debug)]
pub(crate) struct Attachment {
    _permit: OwnedSemaphorePermit,
}

impl Attachment {
    fn new(permit: OwnedSemaphorePermit) -> Self {
        ::metrics::gauge!(metrics::CONTAINER_ATTACHMENTS).increment(1.0);
        Self { _permit: permit }
    }
}

impl Drop for Attachment {
    fn drop(&mut self) {
        ::metrics::gauge!(metrics::CONTAINER_ATTACHMENTS).decrement(1.0);
    }
}

impl Containers {
    /// Creates an empty table.
    pub(super) fn new(
        context: Arc<LaunchContext>,
        fetcher: Arc<Fetcher>,
        limits: Limits,
    ) -> Arc<Self> {
        Arc::new(Self {
            attachments: Arc::new(Semaphore::new(limits.attachments_max)),
            context,
            fetcher,
            limits,
            table: Mutex::default(),
            tasks: Mutex::default(),
        })
    }

    /// Returns the folder of a container's shim, with the markers that identify its processes.
    pub(super) fn folder(&self, name: &ContainerName) -> ShimFolder {
        let path = name.folder(&self.context.paths.operator_container_records());
        let markers =
            EnvMarkers::for_operator_container(&self.context, name.root(), &name.to_string());
        ShimFolder::new(&self.context, path, markers)
    }

    pub(super) fn table(&self) -> MutexGuard<'_, ContainerTable> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn tasks(&self) -> MutexGuard<'_, JoinSet<()>> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a background task, which is aborted when the agent exits.
    pub(super) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = self.tasks();
        // Drop the tasks that have finished.
        while tasks.try_join_next().is_some() {}
        tasks.spawn(work);
    }

    fn find(&self, name: &ContainerName) -> Result<Arc<ContainerEntry>, ContainerError> {
        let entry = self.table().entries.get(name).cloned();
        entry.ok_or_else(|| ContainerError::Unknown(name.to_string()))
    }

    fn find_running(&self, name: &ContainerName) -> Result<Arc<ContainerEntry>, ContainerError> {
        let entry = self.find(name)?;
        if entry.is_ended() {
            Err(ContainerError::Unknown(name.to_string()))
        } else {
            Ok(entry)
        }
    }

    /// Waits for a container to end, and returns how it ended.
    ///
    /// # Errors
    /// When the container is unknown.
    pub(crate) async fn wait(&self, name: &ContainerName) -> Result<Termination, ContainerError> {
        let entry = self.find(name)?;
        let mut phase = entry.phase.subscribe();
        // The channel cannot close, since `entry` owns the sender.
        let ended = phase
            .wait_for(|phase| matches!(phase, ContainerPhase::Ended(_)))
            .await;
        match ended.as_deref() {
            Ok(ContainerPhase::Ended(end)) => Ok(end.clone()),
            _ => Err(ContainerError::Unknown(name.to_string())),
        }
    }

    /// Sends a signal to the first process of a container's command. SIGKILL destroys the whole container.
    ///
    /// # Errors
    /// When none runs, or there is no such signal.
    pub(crate) fn kill(&self, name: &ContainerName, signal: i32) -> Result<(), ContainerError> {
        let os_signal = rustix::process::Signal::from_named_raw(signal);
        let os_signal = os_signal.ok_or(ContainerError::NoSignal(signal))?;
        let entry = self.find_running(name)?;
        if entry.phase() == ContainerPhase::Preparing {
            // Any signal cancels the preparation.
            entry.destroy();
            return Ok(());
        }
        if os_signal == rustix::process::Signal::KILL {
            entry.destroy();
            return Ok(());
        }
        let process = match command_file::read(entry.folder.path()) {
            Some((pid, start)) => PidFd::open_same(pid, start)
                .map_err(|error| ContainerError::NotSignalled(error.to_string()))?,
            None => None,
        };
        match process.map(|process| process.signal(os_signal)) {
            Some(Ok(())) => Ok(()),
            // The process has just exited.
            Some(Err(_)) | None => Err(ContainerError::Unknown(name.to_string())),
        }
    }

    /// Removes the sandbox and records of an ended container, and of its nested containers.
    ///
    /// # Errors
    /// If one of them runs, or a file cannot be removed.
    pub(crate) async fn remove(&self, name: &ContainerName) -> Result<(), ContainerError> {
        // An unknown container is treated as already removed.
        let Ok(entry) = self.find(name) else {
            return Ok(());
        };
        let config = entry.state().config.clone();
        self.table().remove_with_nested(name)?;
        let folder = entry.folder.clone();
        let result = tokio::task::spawn_blocking(move || {
            if let Some(config) = config {
                sandbox::remove(&config)?;
            }
            record::remove(folder.path())
        });
        let result = result.await.map_err(std::io::Error::other).flatten();
        result.map_err(|error| ContainerError::NotRemoved(error.to_string()))
    }

    /// Takes a slot for one more connection.
    ///
    /// # Errors
    /// When there are too many.
    pub(crate) fn reserve_attachment(&self) -> Result<Attachment, ContainerError> {
        let permit = Arc::clone(&self.attachments).try_acquire_owned();
        let permit = permit.map_err(|_| ContainerError::Full)?;
        Ok(Attachment::new(permit))
    }

    fn container_io(&self, name: &ContainerName) -> Result<Arc<ContainerIo>, ContainerError> {
        let entry = self.find(name)?;
        let container_io = entry.state().container_io.clone();
        container_io
            .filter(|_| !entry.is_ended())
            .ok_or(ContainerError::NoStreams)
    }

    /// Subscribes to a container's output from now on.
    ///
    /// # Errors
    /// When the container has no output stream.
    pub(crate) fn attach_output(
        &self,
        name: &ContainerName,
    ) -> Result<switchboard::Output, ContainerError> {
        let output = self.container_io(name)?.attach_output();
        output.map_err(|_| ContainerError::NoStreams)
    }

    /// Takes the input of a container.
    ///
    /// # Errors
    /// When it has none, or it is taken.
    pub(crate) fn attach_input(
        &self,
        name: &ContainerName,
    ) -> Result<switchboard::Input, ContainerError> {
        let input = self.container_io(name)?.attach_input();
        input.ok_or_else(|| ContainerError::InputTaken(name.to_string()))
    }

    /// A running container that others may be launched in.
    pub(crate) fn parent_container(&self, name: &ContainerName) -> Option<ParentContainer> {
        let entry = self.find_running(name).ok()?;
        let ContainerPhase::Running(process) = entry.phase() else {
            return None;
        };
        let config = entry.state().config.clone()?;
        let confinement = entry.folder.confinement_to_join();
        let confinement = confinement.inspect_err(|error| {
            tracing::warn!(container_id = %name, %error, "cannot enter container");
        });
        Some(ParentContainer {
            config,
            process,
            confinement: confinement.ok()?,
        })
    }

    /// Returns the uid of the standalone container that is or contains `name`; `None` for the agent's user, or if there
    /// is no such container.
    pub(crate) fn uid_of_root(&self, name: &ContainerName) -> Option<u32> {
        let root = std::iter::successors(Some(name.clone()), ContainerName::parent).last()?;
        self.uid_of(&root)
    }

    /// Returns the uid that a container runs as; `None` for the agent's user, or if there is no such container.
    pub(crate) fn uid_of(&self, name: &ContainerName) -> Option<u32> {
        let (uid, _) = self.find(name).ok()?.state().config.as_ref()?.owner?;
        Some(uid)
    }

    /// Lists the containers that have not ended.
    pub(crate) fn list(&self) -> Vec<ContainerInfo> {
        let table = self.table();
        let running = table.entries.values().filter(|entry| !entry.is_ended());
        running
            .map(|entry| ContainerInfo {
                name: entry.name.clone(),
                process: match entry.phase() {
                    ContainerPhase::Running(process) => Some(process),
                    ContainerPhase::Preparing | ContainerPhase::Ended(_) => None,
                },
                resources: entry.resources.clone(),
            })
            .collect()
    }

    pub(crate) fn output_messages_max(&self) -> usize {
        switchboard::messages_max(self.limits.output_bytes).max(1)
    }

    pub(super) fn update_running_gauge(&self) {
        let table = self.table();
        let running = table.entries.len() - table.ended.len();
        ::metrics::gauge!(metrics::LAUNCHED_CONTAINERS).set(running as f64);
    }
}
