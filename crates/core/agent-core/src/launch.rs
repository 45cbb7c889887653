//! Task launches on an agent: launch and container ids, and the checkpointed description of a launch.

use bytes::Bytes;
use regency_types::{DurationMs, Generation, TaskKey};

use crate::check::{CheckStatus, HealthRule};

/// The id of one launch of a task. A framework may reuse a task id; the generation distinguishes the launches.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LaunchId {
    /// The task.
    pub key: TaskKey,
    /// The launch generation of the task.
    pub generation: Generation,
}

impl std::fmt::Display for LaunchId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{}/{}#{}",
            self.key.framework, self.key.task, self.generation
        )
    }
}

/// Identity of the container a launch runs in; printed as a uuid and used as a directory name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ContainerId(pub u128);

/// The description of a launch: all that the agent needs to start it, and to recover it after a restart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Launch {
    /// The id of the launch.
    pub id: LaunchId,
    /// The container in which the launch runs.
    pub container: ContainerId,
    /// An encoded `mesos.v1.TaskInfo`; empty when the agent never saw one.
    pub task_info: Bytes,
    /// Time between SIGTERM and SIGKILL when a kill names none: the task's own kill policy, else
    /// [`KILL_GRACE_DEFAULT`].
    pub kill_grace: DurationMs,
    /// Whether the framework accepts TASK_KILLING updates (capability TASK_KILLING_STATE).
    pub framework_accepts_task_killing: bool,
    /// The executor that runs it; `None` for a task with a command.
    pub executor: Option<LaunchId>,
    /// The task group it is one of, named by the generation of its first task.
    pub group: Option<Generation>,
    /// The container it is nested in, when its executor is built in.
    pub parent: Option<ContainerId>,
    /// The rule by which failed health checks kill the task, if it has a health check.
    pub health: Option<HealthRule>,
    /// The status of its check before the first result, if it has one.
    pub check: Option<CheckStatus>,
    /// The task is killed when it has run for this long.
    pub max_completion: Option<DurationMs>,
}

impl Launch {
    /// Whether the agent itself runs its command: alone, or in a built-in executor.
    #[must_use]
    pub fn is_run_by_agent(&self) -> bool {
        self.executor.is_none() || self.is_in_built_in_executor()
    }

    pub(crate) fn is_in_built_in_executor(&self) -> bool {
        self.parent.is_some()
    }

    /// Returns the grace period of the task's own kill policy. A policy equal to the default counts as none.
    #[must_use]
    pub fn kill_policy(&self) -> Option<DurationMs> {
        Some(self.kill_grace).filter(|grace| *grace != KILL_GRACE_DEFAULT)
    }
}

/// Time between SIGTERM and SIGKILL when neither the kill nor the task sets a grace period (Mesos).
pub const KILL_GRACE_DEFAULT: DurationMs = DurationMs(3_000);
