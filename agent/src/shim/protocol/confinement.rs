//! The confinement of a command: cgroups, mounts, namespaces, rlimits and capabilities.
//!
//! The shim, the process that supervises the command, is not confined.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// Everything that a command enters before it runs. The default is nothing; then the shim spawns the command directly.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Confinement {
    /// Directories of control groups to enter.
    pub(crate) groups: Vec<PathBuf>,
    /// The directory of the control group whose OOM kills end the whole container.
    pub(crate) memory: Option<PathBuf>,
    /// The directory of the control group that holds nothing but this container: it is killed as a whole.
    pub(crate) kill: Option<PathBuf>,
    /// The command's OOM score adjustment, from 0 to 1000. Absent: the agent's, but not below 0.
    pub(crate) oom_score: Option<u64>,
    /// Mounted in this order, in a mount namespace of the container's own.
    pub(crate) mounts: Vec<Mount>,
    pub(crate) rlimits: Vec<Rlimit>,
    /// Whether `rlimits` are set after the switch of user, so that the kernel refuses to raise a hard limit.
    pub(crate) sets_rlimits_as_user: bool,
    /// Whether the container's processes see only one another.
    pub(crate) pid_namespace: bool,
    /// Whether the container shares no memory, semaphores and message queues with others.
    pub(crate) ipc_namespace: bool,
    /// A `/dev/shm` of its own.
    pub(crate) shm: Option<Shm>,
    /// Whether no program that it starts gets more rights than the command has.
    pub(crate) no_new_privileges: bool,
    /// Absent: the command has the capabilities of its user.
    pub(crate) capabilities: Option<Capabilities>,
    /// Folder of the shim of a running container: its namespaces are entered instead of new ones.
    pub(crate) joins: Option<PathBuf>,
}

/// A bind mount.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mount {
    pub(crate) source: PathBuf,
    /// The mount point. It exists, and is a file or a directory like the source.
    pub(crate) target: PathBuf,
    pub(crate) read_only: bool,
    /// A parent directory of `source` that only the agent can change. The path below it is opened as the command's user,
    /// so that a task cannot mount what its user may not reach. Absent: source and target are opened as the agent.
    #[serde(default)]
    pub(crate) checked_below: Option<PathBuf>,
}

/// A private `/dev/shm`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Shm {
    /// Its size limit; absent: the kernel's default, half of the host's memory.
    pub(crate) bytes: Option<u64>,
}

/// A limit of the kernel on each process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Rlimit {
    /// As Mesos names it, `RLMT_NOFILE` for example.
    pub(crate) name: String,
    /// Absent: unlimited.
    pub(crate) soft: Option<u64>,
    /// Absent: unlimited.
    pub(crate) hard: Option<u64>,
}

/// Sets of capabilities, one bit for each as the kernel numbers them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Capabilities {
    /// The command's effective set. Absent: whatever its user has within the bounding set.
    pub(crate) effective: Option<u64>,
    /// The bounding set: the most that the command and the programs it starts can ever gain.
    pub(crate) bounding: u64,
}

impl Confinement {
    /// Whether there is nothing that the command itself must enter.
    pub(crate) fn is_empty(&self) -> bool {
        // `memory` and `kill` name groups that are watched or killed from outside; entering them is up to `groups`.
        let entered = Self {
            memory: None,
            kill: None,
            ..self.clone()
        };
        entered == Self::default()
    }

    /// Whether the container has a mount namespace of its own. A pid namespace needs one for its `/proc`.
    pub(crate) fn has_mounts(&self) -> bool {
        !self.mounts.is_empty() || self.shm.is_some() || self.pid_namespace
    }

    /// Whether the container has namespaces of its own, which later commands enter through its command's pid.
    pub(crate) fn has_namespaces(&self) -> bool {
        self.has_mounts() || self.ipc_namespace
    }
}
