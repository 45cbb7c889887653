//! The members of a task, and their progress, which the agent checkpoints.
//!
//! A *member* is an additional command of a task: either an *init step*, which runs before the task's own command, or a
//! *sidecar*, which runs beside it. Each runs under a *shim*, a supervising process that outlives the agent.

use crate::launch::{ContainerId, LaunchId};
use crate::process::ProcessRef;
use crate::update::Update;

/// A member as its launch describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberSpec {
    /// Its name, which is unique in its task.
    pub name: String,
    /// Whether it runs beside the task's command, and not before it.
    pub is_sidecar: bool,
}

impl std::fmt::Display for MemberSpec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let kind = if self.is_sidecar {
            "Sidecar"
        } else {
            "Init step"
        };
        write!(f, "{kind} '{}'", self.name)
    }
}

/// The stage of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberPhase {
    /// Its command has certainly not run.
    Pending,
    /// Its shim is checkpointed, and may have been ordered to run the command.
    Started(ProcessRef),
    /// It is a sidecar whose command runs.
    Running(ProcessRef),
    /// Its process is gone.
    Ended,
}

/// An init step or a sidecar.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Identifies its process in the events that the agent's state machine receives, and in the actions that it
    /// returns. The masters never see this id.
    pub id: LaunchId,
    /// Its own container. Its sandbox is that of its task.
    pub container: ContainerId,
    /// Its name and kind.
    pub spec: MemberSpec,
    /// Its stage.
    pub phase: MemberPhase,
}

impl Member {
    /// Its shim, while its command runs or may run.
    #[must_use]
    pub fn process(&self) -> Option<ProcessRef> {
        match self.phase {
            MemberPhase::Started(process) | MemberPhase::Running(process) => Some(process),
            MemberPhase::Pending | MemberPhase::Ended => None,
        }
    }
}

/// The progress of a task that has members.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberProgress {
    /// In the order of their starts.
    pub members: Vec<Member>,
    /// Whether the task has reached TASK_RUNNING.
    pub has_run: bool,
    /// The terminal update, while it waits for the remaining processes. It has no uuid, number and time yet.
    pub pending_terminal_update: Option<Update>,
}
