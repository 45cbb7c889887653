//! Errors of setting up the volumes of a container. Their texts become the message of the task's terminal update.

use std::io;
use std::path::{Path, PathBuf};

use super::{Volume, VolumeError};
use crate::os::files;

/// A volume that could not be set up, and the cause.
#[derive(Debug, thiserror::Error)]
#[error("cannot show {} as the volume '{}'", host_path.display(), container_path.display())]
pub(crate) struct VolumeSetupError {
    host_path: PathBuf,
    container_path: PathBuf,
    source: MountError,
}

impl VolumeSetupError {
    pub(super) fn new(volume: &Volume, host_path: &Path, source: MountError) -> Self {
        Self {
            host_path: host_path.to_owned(),
            container_path: volume.container_path.clone(),
            source,
        }
    }

    /// Whether the disk had no space or inodes left, so that a retry may succeed.
    pub(crate) fn is_disk_full(&self) -> bool {
        match &self.source {
            MountError::Io(error) => files::is_disk_full(error),
            MountError::Persistent(error) => error.is_disk_full(),
            _ => false,
        }
    }
}

/// The reason that a volume cannot be mounted or linked.
#[derive(Debug, thiserror::Error)]
pub(super) enum MountError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Persistent(#[from] VolumeError),
    #[error("{} is not below a path in --allowed-host-paths of this agent", .0.display())]
    HostPathNotAllowed(PathBuf),
    #[error("--allowed-host-paths of this agent allows {} only with the mode RO", .0.display())]
    HostPathReadOnly(PathBuf),
    #[error(
        "there is no {} on this agent; make it, or name a directory above it in \
         --host-path-volume-force-creation",
        .0.display()
    )]
    HostPathMissing(PathBuf),
    #[error("it is a link that leads out of the sandbox")]
    LinkOutOfSandbox,
    #[error("it is a link that leads out of the persistent volume")]
    LinkOutOfPersistentVolume,
    #[error(
        "the container path {} is absolute, and this machine has no {kind} there; make it, or use a path \
         below the sandbox",
        path.display()
    )]
    MountPointMissing { path: PathBuf, kind: &'static str },
    #[error("it has to be mounted; start the agent with 'filesystem/linux' in --isolation")]
    NeedsMountNamespace,
}
