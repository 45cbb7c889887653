//! Tasks with init steps and sidecars in the agent simulation, and the invariants of their order.

use regency_agent_core::{Command, Exit, Input, LaunchId, MemberSpec, Record, TaskPhase};
use regency_state_testkit::agent::ProcessPhase;
use regency_types::TaskState;

use super::World;

impl World {
    pub(super) fn launch_with_members(&mut self, framework: u8, task: u8) {
        let Some(id) = self.new_launch_id(framework, task) else {
            return;
        };
        let mut command = Self::launch(id, false);
        if let Command::Launch { members, .. } = &mut command {
            members.extend((0..4).map(|n| MemberSpec {
                name: format!("m{n}"),
                is_sidecar: n >= 2,
            }));
        }
        self.log.push(command);
        self.connect();
        self.deliver(self.delivered);
    }

    pub(super) fn advance_members(&mut self, index: u8) {
        let tasks = self.machine.core().durable().tasks.values();
        let tasks: Vec<_> = tasks
            .filter(|it| it.phase == TaskPhase::WaitingForMembers)
            .collect();
        let Some(task) = Self::pick(&tasks, index).cloned() else {
            return;
        };
        // Backwards, so that a member which this enables has to wait for the next call.
        for member in task.members().iter().rev() {
            let id = member.id.clone();
            match self.machine.process(&id) {
                Some(ProcessPhase::Preparing) => self.with_machine(|it| it.prepared(id)),
                Some(ProcessPhase::Running) if member.spec.is_sidecar => {
                    self.input(Input::Running(id))
                }
                Some(ProcessPhase::Running) => self.end(id, Exit::Exited(0)),
                _ => {}
            }
        }
    }

    pub(super) fn is_member(&self, id: &LaunchId) -> bool {
        self.machine.disk().iter().any(|record| match record {
            Record::Progressed(_, progress) => progress.members.iter().any(|it| it.id == *id),
            _ => false,
        })
    }

    pub(super) fn has_outcome(&self, id: &LaunchId) -> bool {
        let task = self.machine.core().durable().tasks.get(id);
        task.and_then(|it| it.progress.as_ref())
            .is_some_and(|it| it.pending_terminal_update.is_some())
    }

    pub(super) fn check_members(&self) {
        let machine = &self.machine;
        let has_started = |id| machine.starts().contains_key(id);
        let is_running = |id| machine.process(id) == Some(ProcessPhase::Running);
        for (id, task) in &machine.core().durable().tasks {
            let successors = task.members().iter().map(|it| &it.id).chain([id]).skip(1);
            for (member, successor) in task.members().iter().zip(successors) {
                let is_complete = match member.spec.is_sidecar {
                    true => has_started(&member.id),
                    false => {
                        machine.process(&member.id) == Some(ProcessPhase::Over(Exit::Exited(0)))
                    }
                };
                assert!(
                    is_complete || !has_started(successor),
                    "{id} skipped a member"
                );
                assert!(
                    !(is_running(id) && machine.got_sigterm(&member.id)),
                    "{id} stopped a sidecar first"
                );
                assert!(
                    task.phase != TaskPhase::Ended || !(is_running(id) || is_running(&member.id)),
                    "{id} ended early"
                );
                assert!(
                    task.latest_state != TaskState::Running || has_started(id),
                    "{id} is running early"
                );
            }
        }
    }
}
