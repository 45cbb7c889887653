//! The layout and the lock of the agent's work directory.
//!
//! ```text
//! <work_dir>/meta/agent/lock             one agent at a time
//! <work_dir>/meta/agent/checkpoint.log   the checkpoint log
//! <work_dir>/meta/agent/resources        resources detected at its first start
//! <work_dir>/meta/agent/reservations     its reservations and persistent volumes, as protobuf
//! <work_dir>/meta/agent/hostname         its address, and the host name found for that
//! <work_dir>/meta/agent/isolation        the default isolators
//! <work_dir>/meta/agent/members.json     addresses of the masters, as the leader last sent them
//! <work_dir>/meta/agent/discovery.json   the status of `regency discovery`, as last reported
//! <work_dir>/meta/agent/token-key        signs the tokens of executors
//! <work_dir>/meta/agent/tls.{pem,key}    the certificate that it got by a join token
//! <work_dir>/meta/agent/dropped-output   how much output of commands was dropped
//! <work_dir>/meta/tasks/<container>/     the folder of each shim, with the GPUs of its container
//! <work_dir>/meta/containers/<container>/[containers/<nested>/…]   records of nested and standalone containers
//! <work_dir>/containers/<container>/     sandboxes of standalone ones
//! <work_dir>/fetch/<epoch>/              files fetched with `cache`, emptied at each start
//! <work_dir>/slaves/<agent>/frameworks/<framework>/executors/<task>/runs/<container>/   sandbox
//! …/executors/<executor>/runs/<container>/containers/<nested>/   sandbox of a task of a group
//! …/executors/<executor>/runs/<container>/tasks/<task>           link to that
//! <work_dir>/secrets/<container>/   secrets that a running container has as files
//! <work_dir>/volumes/   data of persistent volumes, see `volumes`
//! <work_dir>/used-volumes/   which of them apps have used
//! ```
//!
//! A *shim* is the process that supervises one command and outlives the agent.
//!
//! Only the agent's user may read the files in `meta`. Other releases read them too, so their formats must stay
//! compatible. The log has a version, at which an older program stops before it looks at anything else; see
//! `checkpoint`. The text and JSON files only gain fields, see `format_version`. `tests/released` has what the first
//! release wrote.
//!
//! The sandboxes lie where Mesos has them, because people and tools look for them there. Old ones are removed,
//! see `gc`.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};
use regency_agent_core::{ContainerId, Launch, LaunchId};
use regency_types::AgentId;

use crate::os::files;

/// The reason that the work directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DirectoryError {
    /// The operating system refused.
    #[error("cannot use --work-dir {}", path.display())]
    Io {
        /// The directory.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// Another agent runs on it.
    #[error("another agent runs on --work-dir {}; stop it first, or name another directory", .0.display())]
    InUse(PathBuf),
}

/// A work directory, locked for this process while the value lives.
#[derive(Debug)]
pub(crate) struct WorkDirectory {
    root: PathBuf,
    _lock: Flock<File>,
}

impl WorkDirectory {
    /// Opens the directory, making it when it is not there, and takes it for this process.
    ///
    /// # Errors
    /// When it cannot be made or used, or another agent has it.
    pub(crate) fn open(path: &Path) -> Result<Self, DirectoryError> {
        let io_error = |source| DirectoryError::Io {
            path: path.to_owned(),
            source,
        };
        let existing_ancestor = path.ancestors().find(|at| at.is_dir());
        // All users may traverse the directories that this creates; existing ones keep their modes.
        files::create_traversable(existing_ancestor.unwrap_or(Path::new("")), path)
            .map_err(io_error)?;
        // Absolute, because tasks get it in their environment and run elsewhere.
        let root = path.canonicalize().map_err(io_error)?;
        // This also hides the files in it that earlier releases left world-readable.
        files::create_private_directory(&root.join("meta")).map_err(io_error)?;
        let agent = root.join("meta/agent");
        std::fs::create_dir_all(&agent).map_err(io_error)?;
        std::fs::create_dir_all(root.join("meta/tasks")).map_err(io_error)?;
        let file = files::create_private(&agent.join("lock")).map_err(io_error)?;
        match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
            Ok(lock) => Ok(Self { root, _lock: lock }),
            Err((_, Errno::EWOULDBLOCK)) => Err(DirectoryError::InUse(root)),
            Err((_, errno)) => Err(io_error(errno.into())),
        }
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    pub(crate) fn checkpoint_log(&self) -> PathBuf {
        self.root.join("meta/agent/checkpoint.log")
    }

    pub(crate) fn members_file(&self) -> PathBuf {
        self.root.join("meta/agent/members.json")
    }

    pub(crate) fn certificate_file(&self) -> PathBuf {
        self.root.join("meta/agent/tls.pem")
    }

    pub(crate) fn token_key_file(&self) -> PathBuf {
        self.root.join("meta/agent/token-key")
    }

    pub(crate) fn host_fact_files(&self) -> Result<HostFactFiles, DirectoryError> {
        let agent = self.root.join("meta/agent");
        let has_log = self
            .checkpoint_log()
            .try_exists()
            .map_err(|source| DirectoryError::Io {
                path: self.root.clone(),
                source,
            })?;
        Ok(HostFactFiles {
            resources: agent.join("resources"),
            hostname: agent.join("hostname"),
            isolation: agent.join("isolation"),
            is_new_work_dir: !has_log,
        })
    }

    pub(crate) fn paths(&self) -> Paths {
        Paths {
            root: self.root.clone(),
        }
    }
}

/// The files that store what was detected about this host.
#[derive(Debug)]
pub(crate) struct HostFactFiles {
    /// The file with the detected resources.
    pub(crate) resources: PathBuf,
    /// The file with the IP address and its hostname.
    pub(crate) hostname: PathBuf,
    /// The file with the default isolation of containers; absent where containers are not limited by default.
    pub(crate) isolation: PathBuf,
    /// No agent ran on the work directory before.
    pub(crate) is_new_work_dir: bool,
}

/// The depth of `slaves/<agent>/frameworks/<framework>/executors/<task>/runs/<container>` below the work directory.
const SANDBOX_DEPTH: usize = 8;
/// The sandbox of a task of a group is at `containers/<nested>` in that of its executor.
const NESTED_SANDBOX_DEPTH: usize = SANDBOX_DEPTH + 2;

/// Returns [`Paths::secrets`] of the task or executor with this sandbox. The sandbox's path begins with the work
/// directory, and ends with the container's id.
pub(crate) fn secrets_beside(sandbox: &Path) -> PathBuf {
    let is_in_group = sandbox
        .parent()
        .is_some_and(|parent| parent.ends_with("containers"));
    let depth = if is_in_group {
        NESTED_SANDBOX_DEPTH
    } else {
        SANDBOX_DEPTH
    };
    let root = sandbox.ancestors().nth(depth).unwrap_or(sandbox).to_owned();
    Paths { root }.secrets(sandbox.file_name().unwrap_or_default())
}

/// The paths within a work directory. Unlike [`WorkDirectory`] it holds no lock and may be cloned.
#[derive(Debug, Clone)]
pub(crate) struct Paths {
    root: PathBuf,
}

impl Paths {
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// The file that the agent holds locked.
    pub(crate) fn lock(&self) -> PathBuf {
        self.root.join("meta/agent/lock")
    }

    /// The file that the self-test writes.
    pub(crate) fn self_test(&self) -> PathBuf {
        self.root.join("meta/agent/self-test")
    }

    /// The file that counts the agent's last runs, if they were short.
    pub(crate) fn short_runs(&self) -> PathBuf {
        self.root.join("meta/agent/short-runs")
    }

    /// The file with the last reported status of `regency discovery`.
    pub(crate) fn discovery(&self) -> PathBuf {
        self.root.join("meta/agent/discovery.json")
    }

    /// The file with the agent's reservations and persistent volumes.
    pub(crate) fn reservations(&self) -> PathBuf {
        self.root.join("meta/agent/reservations")
    }

    /// Returns the default directory of the fetcher cache.
    pub(crate) fn fetch_cache(&self) -> PathBuf {
        self.root.join("fetch")
    }

    /// Folders of containers that operators and executors launched.
    pub(crate) fn operator_container_records(&self) -> PathBuf {
        self.root.join("meta/containers")
    }

    /// Sandboxes of standalone containers.
    pub(crate) fn standalone_sandboxes(&self) -> PathBuf {
        self.root.join("containers")
    }

    /// Returns the file in which shims count dropped output.
    pub(crate) fn dropped_output(&self) -> PathBuf {
        self.root.join("meta/agent/dropped-output")
    }

    /// The directory with the secret files of a container.
    pub(crate) fn secrets(&self, container: impl AsRef<Path>) -> PathBuf {
        self.root.join("secrets").join(container)
    }

    /// Folders of all shims.
    pub(crate) fn shims(&self) -> PathBuf {
        self.root.join("meta/tasks")
    }

    /// Folder of the shim of one container.
    pub(crate) fn shim(&self, container: ContainerId) -> PathBuf {
        self.shims().join(container_name(container))
    }

    /// The sandbox of a task whose command this agent runs.
    pub(crate) fn sandbox_of(&self, agent: &AgentId, launch: &Launch) -> PathBuf {
        match (&launch.executor, launch.parent) {
            (Some(executor), Some(parent)) => self
                .sandbox(agent, executor, parent)
                .join("containers")
                .join(container_name(launch.container)),
            _ => self.sandbox(agent, &launch.id, launch.container),
        }
    }

    /// The deepest directory above a sandbox or a shim's folder whose name and content no task chooses.
    pub(crate) fn agent_directory_above(&self, path: &Path) -> Option<PathBuf> {
        let relative = path.strip_prefix(&self.root).ok()?;
        // `slaves/AGENT/frameworks/FRAMEWORK/executors`, or `meta/tasks`.
        let depth = if relative.starts_with("slaves") { 5 } else { 2 };
        Some(
            self.root
                .join(relative.parent()?.iter().take(depth).collect::<PathBuf>()),
        )
    }

    /// The sandbox of one launch, or of an executor.
    pub(crate) fn sandbox(
        &self,
        agent: &AgentId,
        id: &LaunchId,
        container: ContainerId,
    ) -> PathBuf {
        // `key.task` is the id of the executor, or of a command task, which is its own executor.
        self.root
            .join("slaves")
            .join(agent.as_str())
            .join("frameworks")
            .join(id.key.framework.as_str())
            .join("executors")
            .join(id.key.task.as_str())
            .join("runs")
            .join(container_name(container))
    }
}

/// A container's id as Mesos shows it.
pub(crate) fn container_name(container: ContainerId) -> String {
    uuid::Uuid::from_u128(container.0).hyphenated().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_agent_is_refused_until_the_first_one_is_gone() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("deep/er");
        let first = WorkDirectory::open(&path).expect("a free directory");
        let error = WorkDirectory::open(&path).expect_err("a taken directory");
        assert!(matches!(error, DirectoryError::InUse(_)), "{error}");
        drop(first);
        WorkDirectory::open(&path).expect("a free directory");
    }
}
