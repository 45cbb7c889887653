//! The agent's reader of a shim's folder, whose files show whether the command started and how it ended.
//!
//! A *shim* is the process that supervises one command and outlives the agent. *Markers* are environment variables by
//! which the processes of its container are found when the shim is gone.

use std::io;
use std::path::{Path, PathBuf};

use regency_agent_core::{ContainerId, Exit};
use regency_types::WallTime;

use super::context::LaunchContext;
use super::markers::EnvMarkers;
use super::strays;
use crate::shim::protocol::confinement::Confinement;
use crate::shim::protocol::constants::{
    CONTAINER_FILE, INSPECTED_FILE, TERMINATED_FILE, TOKEN_REQUIRED_FILE,
};
use crate::shim::protocol::termination::Termination;
use crate::shim::protocol::{confinement_file, exit_file, limit_file};

/// The folder of a shim, and the environment markers of its processes.
#[derive(Debug, Clone)]
pub(crate) struct ShimFolder {
    path: PathBuf,
    markers: EnvMarkers,
}

impl ShimFolder {
    pub(crate) fn new(path: PathBuf, markers: EnvMarkers) -> Self {
        Self { path, markers }
    }

    /// Returns the shim folder of a task or an executor.
    pub(crate) fn for_task(context: &LaunchContext, container: ContainerId) -> Self {
        Self::new(
            context.paths.shim(container),
            EnvMarkers::for_task(context, container),
        )
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn markers(&self) -> &EnvMarkers {
        &self.markers
    }

    /// Returns the confinement that other commands in the same container join.
    ///
    /// # Errors
    /// When it cannot be read.
    pub(crate) fn confinement_to_join(&self) -> io::Result<Confinement> {
        confinement_file::read_for_joining(&self.path)
    }

    /// Whether the shim came as far as starting its command.
    pub(super) fn was_started(&self) -> bool {
        exit_file::was_started(&self.path)
    }

    /// The time at which the command ended, if the shim recorded its end.
    pub(crate) fn exit_time(&self) -> Option<WallTime> {
        exit_file::time(&self.path)
    }

    /// Whether the command runs, or ran. Docker starts a container with a delay, so it counts only once the output of
    /// `docker inspect` is saved, which happens just after its start.
    pub(super) fn has_run(&self) -> bool {
        if self.is_docker() {
            self.path.join(INSPECTED_FILE).exists()
        } else {
            self.was_started()
        }
    }

    /// Whether its shim got SIGTERM, from whomever.
    pub(super) fn has_received_sigterm(&self) -> bool {
        self.path.join(TERMINATED_FILE).exists()
    }

    /// Whether its executor must send a token. In doubt it must.
    pub(crate) fn requires_token(&self) -> bool {
        self.path
            .join(TOKEN_REQUIRED_FILE)
            .try_exists()
            .unwrap_or(true)
    }

    /// Whether the shim is that of a Docker container.
    pub(crate) fn is_docker(&self) -> bool {
        self.path.join(CONTAINER_FILE).exists()
    }

    /// Returns how the command ended, after its shim is gone. If the shim was killed before its command, kills the
    /// remaining processes. Blocks.
    pub(crate) fn collect_termination(&self) -> Termination {
        if let Some(end) = self.recorded_termination() {
            return end;
        }
        strays::kill_marked(&self.markers);
        let exit = if self.was_started() {
            Exit::Lost
        } else {
            Exit::NotStarted
        };
        // The shim may have recorded an exceeded limit before it was killed.
        let limitation = limit_file::read(&self.path);
        Termination { exit, limitation }
    }

    /// Returns how the command ended, if its shim recorded that.
    pub(super) fn recorded_termination(&self) -> Option<Termination> {
        let exit = exit_file::read(&self.path)?;
        let limitation = limit_file::read(&self.path);
        Some(Termination { exit, limitation })
    }
}
