//! The error of the launch steps that write to the work directory, and are retried while its disk is full.

use std::io;
use std::path::{Path, PathBuf};

use nix::libc::{EAGAIN, EMFILE, ENFILE, ENOMEM};

use super::command::SpecError;
use crate::containerizer::volumes::VolumeSetupError;
use crate::os::files;
use crate::state::faults::Fault;

/// A failure to create the sandbox, the volumes or the shim of a container.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SetupError {
    #[error("cannot {action} {}", path.display())]
    File {
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error(transparent)]
    Volume(#[from] VolumeSetupError),
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The resources of the container could not be recorded or limited.
    #[error(transparent)]
    Isolation(anyhow::Error),
    #[error(transparent)]
    Encode(#[from] serde_json::Error),
    #[error("no socket")]
    Socket(#[source] io::Error),
    #[error("cannot start {program}")]
    Spawn { program: String, source: io::Error },
    /// The shim did not read its spec.
    #[error("its process does not listen")]
    Send(#[source] io::Error),
    #[error("the task's process did not start")]
    NotReady(#[source] anyhow::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl SetupError {
    /// Wraps an I/O error as "cannot `action` `path`".
    pub(crate) fn file(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::File {
            action,
            path: path.to_owned(),
            source,
        }
    }

    /// The error of the agent's own files and processes. Those of volumes may be of the task's share.
    fn own_io_error(&self) -> Option<&io::Error> {
        match self {
            Self::File { source, .. }
            | Self::Socket(source)
            | Self::Spawn { source, .. }
            | Self::Send(source)
            | Self::Io(source) => Some(source),
            Self::Volume(_)
            | Self::Spec(_)
            | Self::Isolation(_)
            | Self::Encode(_)
            | Self::NotReady(_) => None,
        }
    }

    /// Whether the disk had no space or inodes left, so that a retry may succeed.
    pub(crate) fn is_disk_full(&self) -> bool {
        match self {
            Self::Volume(error) => error.is_disk_full(),
            _ => self.own_io_error().is_some_and(files::is_disk_full),
        }
    }

    /// The fault of the agent that it shows, if no task can have caused it.
    pub(crate) fn fault(&self) -> Option<Fault> {
        let error = self.own_io_error()?;
        match (self, error.raw_os_error()?) {
            (_, EMFILE | ENFILE) => Some(Fault::NoDescriptors),
            (Self::Spawn { .. }, EAGAIN | ENOMEM) => Some(Fault::NoProcesses),
            _ => files::is_disk_failure(error).then_some(Fault::DiskFailing),
        }
    }
}
