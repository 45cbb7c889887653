//! One process of a task that has *members* (init steps or sidecars): a member, or the task's main command.

use super::state::Core;
use crate::durable::{Record, TaskPhase};
use crate::launch::LaunchId;
use crate::member::{Member, MemberPhase};
use crate::step::Cx;

/// A process of a task that has members, as it was when it was looked up.
pub(super) struct TaskProcess {
    /// The id in events and actions. For the main command it equals `task_id`.
    pub(super) id: LaunchId,
    pub(super) task_id: LaunchId,
    pub(super) kind: ProcessKind,
}

pub(super) enum ProcessKind {
    MainCommand,
    Member {
        /// The position among the task's members.
        index: usize,
        member: Member,
    },
}

impl TaskProcess {
    /// Returns `None` if the id is unknown, or belongs to a task without members.
    pub(super) fn find(core: &Core, id: &LaunchId) -> Option<Self> {
        let (task, kind) = match core.durable.find_member(id) {
            Some((task, index)) => {
                let member = task.members()[index].clone();
                (task, ProcessKind::Member { index, member })
            }
            None => (core.durable.tasks.get(id)?, ProcessKind::MainCommand),
        };
        if !task.has_init_steps_or_sidecars() {
            return None;
        }
        Some(Self {
            id: id.clone(),
            task_id: task.launch.id.clone(),
            kind,
        })
    }

    /// The processes of a task that run or may run, the main command first.
    pub(super) fn all_started(core: &Core, task_id: &LaunchId) -> Vec<Self> {
        let members = core.durable.tasks[task_id].members();
        std::iter::once(task_id)
            .chain(members.iter().map(|member| &member.id))
            .filter_map(|id| Self::find(core, id))
            .filter(|process| process.is_started(core))
            .collect()
    }

    pub(super) fn is_started(&self, core: &Core) -> bool {
        match &self.kind {
            ProcessKind::Member { member, .. } => member.process().is_some(),
            ProcessKind::MainCommand => matches!(
                core.durable.tasks[&self.task_id].phase,
                TaskPhase::Started(_)
            ),
        }
    }

    pub(super) fn is_being_prepared(&self, core: &Core) -> bool {
        core.preparing_by_task.get(&self.task_id) == Some(&self.id)
    }

    /// Checkpoints the phase. The main command's phase is stored as that of the task, which is `Started` while the
    /// command has a process, and otherwise `WaitingForMembers`.
    pub(super) fn record_phase(&self, core: &mut Core, phase: MemberPhase, cx: &mut Cx<'_>) {
        match self.kind {
            ProcessKind::Member { index, .. } => {
                core.record_member_progress(&self.task_id, cx, |progress| {
                    progress.members[index].phase = phase;
                });
            }
            ProcessKind::MainCommand => {
                let task_id = self.task_id.clone();
                let record = match phase {
                    MemberPhase::Started(shim) | MemberPhase::Running(shim) => {
                        Record::Started(task_id, shim)
                    }
                    MemberPhase::Pending | MemberPhase::Ended => Record::WaitingForMembers(task_id),
                };
                core.record(record, cx);
            }
        }
    }
}
