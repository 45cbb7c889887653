//! The rules for an agent that cannot write its checkpoints: it stops tasks and reports their ends, and starts nothing.
//!
//! The state machine continues in memory, and a crash would take it back to the last checkpoint. So it may do only what
//! is still right after such a crash. For each input, the state machine produces a *step*: records to write to the
//! checkpoint, and actions to carry out once they are written. During an outage, this module filters those actions.
//!
//! Example: the disk fails after command 10. Command 11, a kill, is carried out, since repeating it is harmless.
//! Command 12, a launch, fails: after a crash the masters would send it again, and the task would run twice.
//!
//! The agent confirms no command after 10, so the masters keep the later ones. It sends no numbered reports, since it
//! would use their numbers again after a crash. The masters learn of ended tasks from a resync instead: a list of all
//! tasks and executors, which needs no new number.

use std::collections::BTreeSet;

use bytes::Bytes;
use regency_types::TaskState;

use super::input::Input;
use super::reports;
use super::state::Core;
use crate::durable::{DurableState, Record, Task, TaskPhase};
use crate::executor::{ExecutorEvent, InstanceId};
use crate::exit::Exit;
use crate::launch::LaunchId;
use crate::message::{AgentMessage, Report};
use crate::step::Action;

/// The numbers of the last report and the last command in a checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CheckpointCursors {
    report_seq: u64,
    command_seq: u64,
}

impl From<&DurableState> for CheckpointCursors {
    fn from(durable: &DurableState) -> Self {
        Self {
            report_seq: durable.report_seq,
            command_seq: durable.command_seq,
        }
    }
}

/// The part of a step that is safe without its checkpoint.
#[derive(Debug, Default)]
pub struct RestrictedStep {
    /// To be carried out now.
    pub actions: Vec<Action>,
    /// The failures of the launches that were not started, to be handled before any other input.
    pub failures: Vec<Input>,
}

/// The time from a failed checkpoint until the whole state is written again.
#[derive(Debug)]
pub struct CheckpointOutage {
    written: CheckpointCursors,
    /// Launches that the masters would send again after a crash.
    unwritten_launches: BTreeSet<LaunchId>,
    /// Whether the masters were restored from a backup and wait for an *inventory*, which is a resync that also
    /// describes each launch. The agent sends no inventory during an outage, and an ordinary resync must not take its
    /// place. So while this is set, the agent sends no resync at all.
    is_inventory_due: bool,
    /// The resync that was sent last. Another one is sent only if it differs, or if the masters ask for one.
    last_resync: Option<Action>,
    /// The actions that wait for the end of the outage: removals of files, and acknowledgements to executors. There
    /// is at most one for each launch and each update.
    deferred: Vec<Action>,
}

impl CheckpointOutage {
    /// Begins an outage after the checkpoint that has these cursors.
    #[must_use]
    pub fn new(written: CheckpointCursors) -> Self {
        Self {
            written,
            unwritten_launches: BTreeSet::new(),
            is_inventory_due: false,
            last_resync: None,
            deferred: Vec::new(),
        }
    }

    /// Restricts the latest step of `core`, whose records were not written.
    pub fn restrict(
        &mut self,
        core: &Core,
        records: &[Record],
        actions: Vec<Action>,
    ) -> RestrictedStep {
        for record in records {
            match record {
                Record::Launched { launch, .. } => {
                    self.unwritten_launches.insert(launch.id.clone());
                }
                // The agent has joined a restored cluster.
                Record::Adopted { .. } => self.is_inventory_due = true,
                _ => {}
            }
        }
        let mut step = RestrictedStep::default();
        for action in actions {
            self.restrict_action(action, &mut step);
        }
        let resync = self.restricted_resync(core);
        if resync != self.last_resync {
            step.actions.extend(resync.clone());
            self.last_resync = resync;
        }
        step
    }

    /// Ends the outage once the whole state is durable, and returns the actions that waited for that. The agent must
    /// then attach again, so that it sends the reports that were withheld.
    #[must_use]
    pub fn end(self) -> Vec<Action> {
        self.deferred
    }

    fn restrict_action(&mut self, action: Action, step: &mut RestrictedStep) {
        let failure =
            |id| Input::LaunchFailed(id, "The agent cannot write its checkpoints".to_owned());
        match action {
            Action::Send(stream, message) => {
                if let Some(safe_message) = self.restrict_message(message) {
                    step.actions.push(Action::Send(stream, safe_message));
                }
            }
            Action::Prepare(id) | Action::SendToExecutor(_, ExecutorEvent::Launch(id)) => {
                step.failures.push(failure(id));
            }
            Action::SendToExecutor(_, ExecutorEvent::LaunchGroup(ids)) => {
                step.failures.extend(ids.into_iter().map(failure));
            }
            // The sandbox and shim are already prepared, so they must be given up as well.
            Action::Run(id) => {
                step.actions.push(Action::Abort(id.clone()));
                step.failures.push(Input::Ended(id, Exit::NotStarted, None));
            }
            Action::RemoveLaunchFiles(..)
            | Action::SendToExecutor(_, ExecutorEvent::Acknowledged(..)) => {
                if !self.deferred.contains(&action) {
                    self.deferred.push(action);
                }
            }
            Action::Reattach { .. }
            | Action::Abort(_)
            | Action::Check(_)
            | Action::Terminate(_)
            | Action::SendSigkill(_)
            | Action::Stop(_)
            | Action::SendToExecutor(
                _,
                ExecutorEvent::Subscribed
                | ExecutorEvent::Kill(..)
                | ExecutorEvent::Message(_)
                | ExecutorEvent::Shutdown,
            ) => step.actions.push(action),
        }
    }

    fn restrict_message(&mut self, mut message: AgentMessage) -> Option<AgentMessage> {
        match &mut message {
            AgentMessage::Attach {
                report_seq,
                command_seq,
                ..
            } => {
                *report_seq = self.written.report_seq;
                *command_seq = self.written.command_seq;
            }
            // 0 confirms no command. Even the checkpointed number could be wrong: if the agent has joined a restored
            // cluster during the outage, that number counts the commands of the former cluster.
            AgentMessage::Pong { command_seq } => *command_seq = 0,
            AgentMessage::ExecutorMessage { .. } => {}
            AgentMessage::Reports { .. } | AgentMessage::ExecutorExit { .. } => return None,
            // Dropped. Clearing `last_resync` makes `restrict` send its own resync instead, unless an inventory is due.
            AgentMessage::Resync { inventory, .. } => {
                self.is_inventory_due |= *inventory;
                self.last_resync = None;
                return None;
            }
        }
        Some(message)
    }

    /// Whether a task has ended, and would not run after a crash either.
    fn stays_ended_after_crash(&self, task: &Task) -> bool {
        // After a crash, a task for which its executor has sent no update could be delivered again.
        let may_be_delivered =
            !task.launch.is_run_by_agent() && task.seen_executor_updates.is_empty();
        // A task with init steps or sidecars that never reached TASK_RUNNING could resume its start.
        let may_continue = task
            .progress
            .as_ref()
            .is_some_and(|progress| !progress.has_run);
        task.phase == TaskPhase::Ended
            && !may_continue
            && !may_be_delivered
            && !self.unwritten_launches.contains(&task.launch.id)
    }

    /// A task's entry in the resync. Unless its end would survive a crash, the entry only says that the task exists.
    fn restricted_report(&self, core: &Core, id: &LaunchId, task: &Task) -> Option<Report> {
        let mut report = reports::task_report(core, id, reports::UNNUMBERED)?;
        if !self.stays_ended_after_crash(task) {
            report.oldest_unacknowledged_update = None;
            // A placeholder without effect: the masters move no task back to this state.
            report.latest_state = TaskState::Staging;
        }
        Some(report)
    }

    /// A resync with the updates of tasks that have ended, and only the names of all others.
    fn restricted_resync(&self, core: &Core) -> Option<Action> {
        if self.is_inventory_due {
            return None;
        }
        let stream = core.connection.attached()?.stream;
        let durable = &core.durable;
        let tasks = durable
            .tasks
            .iter()
            .filter(|(_, task)| !task.is_framework_gone)
            .filter_map(|(id, task)| self.restricted_report(core, id, task));
        let resync = AgentMessage::Resync {
            report_seq: self.written.report_seq,
            command_seq: self.written.command_seq,
            tasks: tasks.collect(),
            executors: self.executors_in_resync(durable),
            inventory: false,
        };
        Some(Action::Send(stream, resync))
    }

    /// Leaving an executor out of the resync informs the masters that it has ended, and they must learn of the ends
    /// of its tasks first. So an executor whose end is not in the checkpoint stays listed while it has tasks.
    fn executors_in_resync(&self, durable: &DurableState) -> Vec<(InstanceId, Bytes)> {
        let executors_with_tasks: BTreeSet<_> = durable
            .tasks
            .values()
            .filter_map(|task| task.launch.executor.as_ref())
            .collect();
        let executors = durable.executors.iter().filter(|(id, executor)| {
            let is_end_unwritten = executor.report_seq > self.written.report_seq;
            let is_end_withheld = is_end_unwritten && executors_with_tasks.contains(id);
            let counts_as_running = !executor.is_ended() || is_end_withheld;
            counts_as_running && !executor.is_framework_gone
        });
        executors
            .map(|(id, executor)| (id.clone(), executor.info.clone()))
            .collect()
    }
}
