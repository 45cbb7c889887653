//! The agent's reader of a shim's folder, whose files show whether the command started and how it ended.
//!
//! A *shim* is the process that supervises one command and outlives the agent. *Markers* are environment variables by
//! which the processes of its container are found when the shim is gone.
//!
//! An observation is yes, no, or an error. An error says nothing about the command, and is tried again.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use regency_agent_core::{ContainerId, Exit};
use regency_types::WallTime;

use super::context::LaunchContext;
use super::markers::EnvMarkers;
use super::strays;
use super::unwritten_files::UnwrittenFiles;
use crate::shim::protocol::confinement::Confinement;
use crate::shim::protocol::constants::{
    CONTAINER_FILE, EXIT_FILE, INSPECTED_FILE, LIMIT_FILE, STARTED_FILE, TERMINATED_FILE,
    TOKEN_REQUIRED_FILE, WAITING_FILE,
};
use crate::shim::protocol::termination::Termination;
use crate::shim::protocol::{confinement_file, exit_file, limit_file};
use crate::state::steps::{StepKind, StepsInProgress};

/// Pause after an observation that failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// What a shim that is gone has left.
#[derive(Debug)]
pub(crate) struct ShimEnd {
    pub(crate) termination: Termination,
    /// Whether the shim got SIGTERM, from whomever.
    pub(super) has_received_sigterm: bool,
    /// A Docker container does not end with its shim.
    pub(crate) may_still_run: bool,
}

/// The folder of a shim, and the environment markers of its processes.
#[derive(Debug, Clone)]
pub(crate) struct ShimFolder {
    path: PathBuf,
    markers: EnvMarkers,
    unwritten_files: Arc<UnwrittenFiles>,
    steps: Arc<StepsInProgress>,
}

impl ShimFolder {
    pub(crate) fn new(context: &LaunchContext, path: PathBuf, markers: EnvMarkers) -> Self {
        Self {
            path,
            markers,
            unwritten_files: Arc::clone(&context.unwritten_files),
            steps: Arc::clone(&context.steps),
        }
    }

    /// Returns the shim folder of a task or an executor.
    pub(crate) fn for_task(context: &LaunchContext, container: ContainerId) -> Self {
        Self::new(
            context,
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

    /// Repeats `read` on a blocking thread until it succeeds.
    pub(crate) async fn observe<T: Send + 'static>(&self, read: fn(&Self) -> io::Result<T>) -> T {
        let (_, container) = self.markers.unique_marker();
        let _step = self
            .steps
            .begin(StepKind::Read, format_args!("container {container}"));
        let mut is_logged = false;
        loop {
            let folder = self.clone();
            let result = tokio::task::spawn_blocking(move || read(&folder)).await;
            match result.map_err(io::Error::other).flatten() {
                Ok(observation) => return observation,
                Err(_) if is_logged => {}
                Err(error) => {
                    is_logged = true;
                    tracing::warn!(folder = %self.path.display(), %error, "cannot read the state of a command; trying again");
                }
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// The content of a file, from the disk or as the shim has sent it; `None` if there is certainly none.
    pub(crate) fn read(&self, name: &str) -> io::Result<Option<String>> {
        let path = self.path.join(name);
        match std::fs::read(&path) {
            Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
            Err(error) => match self.unwritten_files.get(&path) {
                None if error.kind() != io::ErrorKind::NotFound => Err(error),
                content => Ok(content),
            },
        }
    }

    fn has(&self, name: &str) -> io::Result<bool> {
        Ok(self.read(name)?.is_some())
    }

    /// Drops what an earlier shim in this folder has sent.
    pub(super) fn forget_unwritten_files(&self) -> io::Result<()> {
        self.unwritten_files.receive()?;
        self.unwritten_files.forget_folder(&self.path);
        Ok(())
    }

    /// The time at which the command ended, if the shim recorded its end.
    pub(crate) fn exit_time(&self) -> Option<WallTime> {
        exit_file::time(&self.path)
    }

    /// Whether the command runs, or ran. Docker starts a container with a delay, so it counts only once the output of
    /// `docker inspect` is saved, which happens just after its start.
    pub(super) fn has_run(&self) -> io::Result<bool> {
        if self.has(CONTAINER_FILE)? {
            self.has(INSPECTED_FILE)
        } else {
            self.has(STARTED_FILE)
        }
    }

    /// Whether its executor must send a token. In doubt it must.
    pub(crate) fn requires_token(&self) -> bool {
        self.path
            .join(TOKEN_REQUIRED_FILE)
            .try_exists()
            .unwrap_or(true)
    }

    /// Whether the shim is that of a Docker container. In doubt it is, so that nothing meant for it runs on the host.
    pub(crate) fn is_docker(&self) -> bool {
        self.path.join(CONTAINER_FILE).try_exists().unwrap_or(true)
    }

    /// Reads how the command ended, after its shim is gone. If the shim was killed before its command, kills the
    /// remaining processes. Blocks.
    pub(crate) fn read_end(&self) -> io::Result<ShimEnd> {
        self.unwritten_files.receive()?;
        let exit = match self.recorded_exit()? {
            Some(exit) => exit,
            None => {
                strays::kill_marked(&self.markers)?;
                // A shim of 0.4.0 or earlier creates `started` and leaves `waiting`.
                if self.has(WAITING_FILE)? && !self.has(STARTED_FILE)? {
                    Exit::NotStarted
                } else {
                    Exit::Lost
                }
            }
        };
        let end = ShimEnd {
            termination: self.with_limitation(exit)?,
            has_received_sigterm: self.has(TERMINATED_FILE)?,
            may_still_run: exit == Exit::Lost && self.has(CONTAINER_FILE)?,
        };
        self.unwritten_files.forget_folder(&self.path);
        Ok(end)
    }

    /// Like [`Self::read_end`], after a reboot. `waiting` proves nothing then, since its renaming is not synced. A
    /// recorded exit counts, unless the shutdown caused it.
    pub(super) fn read_end_after_reboot(&self) -> io::Result<ShimEnd> {
        let termination = match self.recorded_exit()? {
            Some(exit) if !self.has(TERMINATED_FILE)? => self.with_limitation(exit)?,
            _ => Exit::Lost.into(),
        };
        Ok(ShimEnd {
            termination,
            has_received_sigterm: false,
            may_still_run: false,
        })
    }

    fn recorded_exit(&self) -> io::Result<Option<Exit>> {
        Ok(self.read(EXIT_FILE)?.as_deref().and_then(exit_file::parse))
    }

    fn with_limitation(&self, exit: Exit) -> io::Result<Termination> {
        let limitation = self
            .read(LIMIT_FILE)?
            .as_deref()
            .and_then(limit_file::parse);
        Ok(Termination { exit, limitation })
    }
}
