//! The in-memory state of one nested or standalone container, from its launch request until its removal.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use regency_agent_core::ProcessRef;
use regency_resources::Resources;
use tokio::sync::{Notify, watch};

use super::name::ContainerName;
use super::record::ContainerConfig;
use super::switchboard::ContainerIo;
use crate::containerizer::launcher::{Shim, ShimFolder};
use crate::shim::protocol::termination::Termination;

/// The life-cycle phase of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ContainerPhase {
    Preparing,
    Running(ProcessRef),
    Ended(Termination),
}

#[derive(Debug)]
pub(super) struct ContainerEntry {
    pub(super) name: ContainerName,
    pub(super) folder: ShimFolder,
    pub(super) resources: Resources,
    pub(super) phase: watch::Sender<ContainerPhase>,
    /// Cancels its preparation.
    pub(super) cancelled: Notify,
    state: Mutex<ContainerState>,
}

#[derive(Debug, Default)]
pub(super) struct ContainerState {
    pub(super) shim: Option<Shim>,
    pub(super) container_io: Option<Arc<ContainerIo>>,
    pub(super) config: Option<ContainerConfig>,
    /// Whether a kill was requested, possibly before the shim existed.
    pub(super) is_kill_requested: bool,
}

impl ContainerState {
    /// Drops what only a running container needs: its process, its socket, and its environment with any secrets.
    pub(super) fn drop_runtime_handles(&mut self) {
        self.shim = None;
        self.container_io = None;
        if let Some(config) = &mut self.config {
            config.environment = Vec::new();
        }
    }
}

impl ContainerEntry {
    pub(super) fn new(name: ContainerName, folder: ShimFolder, resources: Resources) -> Arc<Self> {
        Arc::new(Self {
            name,
            folder,
            resources,
            phase: watch::Sender::new(ContainerPhase::Preparing),
            cancelled: Notify::new(),
            state: Mutex::default(),
        })
    }

    pub(super) fn state(&self) -> MutexGuard<'_, ContainerState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn phase(&self) -> ContainerPhase {
        self.phase.borrow().clone()
    }

    pub(super) fn is_ended(&self) -> bool {
        matches!(self.phase(), ContainerPhase::Ended(_))
    }

    /// Kills the container, or cancels its preparation.
    pub(super) fn destroy(&self) {
        let shim = {
            let mut state = self.state();
            state.is_kill_requested = true;
            state.shim.clone()
        };
        self.cancelled.notify_one();
        if let Some(shim) = shim
            && let Err(error) = shim.destroy()
        {
            // The task that watches the shim reports the exit.
            let name = &self.name;
            tracing::debug!(container_id = %name, %error, "container process has already exited");
        }
    }
}
