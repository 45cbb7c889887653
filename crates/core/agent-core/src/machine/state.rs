//! The [`Core`] struct: the durable and in-memory state of the agent, and the primitives that change it.
//!
//! The durable part changes only through *records*, which are written to disk before the actions of the same step
//! are carried out. A *launch* is one run of a task id, and its *members* are its init steps and sidecars.
//!
//! A status *update* is one event of a task, queued for its framework. A *report* is the message that tells the masters
//! the current state of a task, or the end of an executor. Each update makes a new report due, which replaces the
//! task's previous one. Reports are numbered by `report_seq`; 0 means that there was none yet.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use regency_types::{Generation, TaskState};

use super::connection::{Connection, REPORT_HOLD_MS};
use super::reports;
use super::timing::{HealthCheckState, KillTimer, SubscriptionDeadline, Timing};
use super::update_draft::UpdateDraft;
use crate::durable::{DurableState, Record, Task, TaskPhase};
use crate::executor::{Executor, InstanceId};
use crate::launch::{ContainerId, LaunchId};
use crate::member::MemberProgress;
use crate::message::{Drain, Fence};
use crate::process::ProcessRef;
use crate::step::{Action, Cx, StopReason};
use crate::update::{Source, Update};

/// The agent's state machine; the crate's documentation lists its invariants.
#[derive(Debug)]
pub struct Core {
    pub(super) durable: DurableState,
    pub(super) timing: Timing,
    /// Each task or ended executor, by the number of its newest report.
    pub(super) reports: BTreeMap<u64, LaunchId>,
    pub(super) connection: Connection,
    pub(super) kill_timers: BTreeMap<LaunchId, KillTimer>,
    /// Executors with a stream.
    pub(super) subscribed_executors: BTreeSet<InstanceId>,
    pub(super) subscription_deadlines: BTreeMap<InstanceId, SubscriptionDeadline>,
    /// Tasks of groups whose processes wait for the others of their group.
    pub(super) prepared_group_tasks: BTreeMap<LaunchId, ProcessRef>,
    /// Maps the id of a task with members to the id of its process that is being prepared, which is either a member or
    /// the task's own command. A task prepares one process at a time.
    pub(super) preparing_by_task: BTreeMap<LaunchId, LaunchId>,
    /// The processes of tasks with members that an earlier run of the agent prepared.
    pub(super) prepared_before_restart: BTreeSet<LaunchId>,
    /// Tasks of built-in executors that ended in this step.
    pub(super) newly_ended_group_tasks: Vec<LaunchId>,
    /// The active health checks.
    pub(super) health_checks: BTreeMap<LaunchId, HealthCheckState>,
    /// The deadlines of launches with a `max_completion_time`.
    pub(super) time_limits: BTreeMap<LaunchId, u64>,
    /// The masters' message, once they have removed this agent. The agent then stops when nothing runs any more.
    pub(super) removal_message: Option<String>,
    pub(super) stopped: bool,
}

impl Core {
    /// Creates a state machine that resumes from `durable`. Call [`Self::recover`] before anything else.
    #[must_use]
    pub fn new(durable: DurableState, timing: Timing) -> Self {
        let reports = durable
            .tasks
            .iter()
            .filter(|(_, task)| task.report_seq > 0 && !task.is_framework_gone)
            .map(|(id, task)| (task.report_seq, id.clone()));
        let ends = durable
            .executors
            .iter()
            .filter(|(_, executor)| executor.is_ended())
            .map(|(id, executor)| (executor.report_seq, id.clone()));
        let reports = reports.chain(ends).collect();
        Self {
            durable,
            timing,
            reports,
            connection: Connection::Closed,
            kill_timers: BTreeMap::new(),
            subscribed_executors: BTreeSet::new(),
            subscription_deadlines: BTreeMap::new(),
            prepared_group_tasks: BTreeMap::new(),
            preparing_by_task: BTreeMap::new(),
            prepared_before_restart: BTreeSet::new(),
            newly_ended_group_tasks: Vec::new(),
            health_checks: BTreeMap::new(),
            time_limits: BTreeMap::new(),
            removal_message: None,
            stopped: false,
        }
    }

    /// Returns the state that is durable once all records emitted so far are.
    #[must_use]
    pub fn durable(&self) -> &DurableState {
        &self.durable
    }

    /// Returns the fence (cluster and term) of the leader that the agent is currently attached to.
    #[must_use]
    pub fn attached_to(&self) -> Option<Fence> {
        self.connection
            .attached()
            .map(|attachment| attachment.fence)
    }

    /// Returns the operator's drain settings for this agent, as last sent by a master.
    #[must_use]
    pub fn drain(&self) -> Option<Drain> {
        self.durable.drain
    }

    /// Applies `record` to the durable state, and adds it to this step.
    pub(super) fn record(&mut self, record: Record, cx: &mut Cx<'_>) {
        self.durable.apply(&record);
        cx.step.record(record);
    }

    /// Changes the progress of a task's members, and records the result.
    pub(super) fn record_member_progress(
        &mut self,
        id: &LaunchId,
        cx: &mut Cx<'_>,
        change: impl FnOnce(&mut MemberProgress),
    ) {
        let mut progress = *self.durable.tasks[id].progress.clone().unwrap_or_default();
        change(&mut progress);
        self.record(Record::Progressed(id.clone(), progress), cx);
    }

    /// Whether the masters have removed this agent from the cluster.
    pub(super) fn is_agent_removed(&self) -> bool {
        self.removal_message.is_some()
    }

    /// Queues a status update of a launch, to be reported. Skips an unknown task, or one whose framework is gone.
    pub(super) fn queue_status_update(
        &mut self,
        id: &LaunchId,
        mut draft: UpdateDraft,
        cx: &mut Cx<'_>,
    ) {
        let Some(task) = self.durable.tasks.get(id) else {
            return;
        };
        if task.is_framework_gone {
            return;
        }
        if task.is_being_killed() {
            draft.apply_kill_cause(task.kill_cause);
        }
        if draft.state.is_terminal() && task.launch.is_in_built_in_executor() {
            self.newly_ended_group_tasks.push(id.clone());
        }
        // Only updates with the source `Executor` carry the results of checks. If the draft has no new result, the
        // task's last one is repeated; that of the health check only in TASK_RUNNING.
        let mut healthy = None;
        let mut check_status = None;
        if draft.source == Source::Executor {
            healthy = draft.healthy;
            if healthy.is_none() && draft.state == TaskState::Running {
                healthy = task.healthy;
            }
            check_status = draft.check_status.or(task.check_status);
        }
        let update = Update {
            uuid: cx.id_source.update_uuid(),
            task_seq: task.n_updates + 1,
            state: draft.state,
            source: draft.source,
            reason: draft.reason,
            message: draft.message,
            healthy,
            check_status,
            limitation: draft.limitation,
            timestamp: cx.wall,
            // Only an update that an executor has sent comes with an encoded `TaskStatus`. The agent makes this one.
            status: Bytes::new(),
        };
        let report_seq = self.assign_report_seq_for_update(id, update.state, cx);
        let id = id.clone();
        self.record(
            Record::Updated {
                id,
                update,
                report_seq,
            },
            cx,
        );
    }

    /// As [`Self::assign_report_seq`], for a new update of a task. Its report is held back if the task goes on, and an
    /// earlier update awaits its acknowledgement.
    pub(super) fn assign_report_seq_for_update(
        &mut self,
        id: &LaunchId,
        state: TaskState,
        cx: &mut Cx<'_>,
    ) -> u64 {
        // The masters take a task's history from its reports, so a state past the start is sent before it is replaced.
        if let Some(task) = self.durable.tasks.get(id)
            && ![TaskState::Starting, state].contains(&task.reported_state())
            && let Some(attached) = self.connection.attached_mut()
            && task.report_seq > attached.sent_report_seq
        {
            attached.reports_held_until_ms = None;
            reports::flush(self, cx);
        }
        let task = self.durable.tasks.get(id);
        let may_wait = !state.is_terminal() && task.is_some_and(|it| !it.updates.is_empty());
        let held_until_ms = self
            .connection
            .attached()
            .filter(|_| may_wait)
            .and_then(|attached| {
                let is_all_sent = attached.sent_report_seq >= self.durable.report_seq;
                let from_now = is_all_sent.then_some(cx.now_ms.saturating_add(REPORT_HOLD_MS));
                attached.reports_held_until_ms.or(from_now)
            });
        let report_seq = self.assign_report_seq(id);
        if let Some(attached) = self.connection.attached_mut() {
            attached.reports_held_until_ms = held_until_ms;
        }
        report_seq
    }

    /// Assigns the next report number to `id`, in place of its previous one. The caller records it.
    pub(super) fn assign_report_seq(&mut self, id: &LaunchId) -> u64 {
        if let Some(task) = self.durable.tasks.get(id) {
            self.reports.remove(&task.report_seq);
        } else if let Some(executor) = self.durable.executors.get(id) {
            self.reports.remove(&executor.report_seq);
        }
        if let Some(attached) = self.connection.attached_mut() {
            attached.reports_held_until_ms = None;
        }
        let report_seq = self.durable.report_seq + 1;
        self.reports.insert(report_seq, id.clone());
        report_seq
    }

    /// Drops a launch from the durable state. [`Self::clean_up_forgotten`] drops the rest.
    pub(super) fn forget(&mut self, id: &LaunchId, cx: &mut Cx<'_>) {
        self.record(Record::Forgotten(id.clone()), cx);
    }

    /// Drops the in-memory state of a launch that has left the durable state.
    pub(super) fn clean_up_forgotten(
        &mut self,
        id: &LaunchId,
        report_seq: u64,
        container: ContainerId,
        cx: &mut Cx<'_>,
    ) {
        self.reports.remove(&report_seq);
        self.kill_timers.remove(id);
        self.prepared_group_tasks.remove(id);
        self.end_checks(id);
        cx.act(Action::RemoveLaunchFiles(id.clone(), container));
    }

    /// Stops checking the health of a launch, and whether it has exceeded its `max_completion_time`.
    pub(super) fn end_checks(&mut self, id: &LaunchId) {
        self.health_checks.remove(id);
        self.time_limits.remove(id);
    }

    /// The task group of a launch.
    pub(super) fn group_of(&self, id: &LaunchId) -> Option<Generation> {
        self.durable.tasks.get(id)?.launch.group
    }

    /// The tasks of an executor that have not ended, in the order of their launches.
    pub(super) fn live_tasks_of(&self, instance: &InstanceId) -> Vec<LaunchId> {
        let tasks = self.durable.tasks.iter();
        let mut ids: Vec<LaunchId> = tasks
            .filter(|(_, task)| task.launch.executor.as_ref() == Some(instance))
            .filter(|(_, task)| task.phase != TaskPhase::Ended)
            .map(|(id, _)| id.clone())
            .collect();
        ids.sort_by_key(|id| id.generation);
        ids
    }

    /// Leaves the current stream to attach again.
    pub(super) fn disconnect(&mut self, reason: impl Into<String>, cx: &mut Cx<'_>) {
        self.disconnect_with_leader_hint(reason, None, cx);
    }

    /// Like [`Self::disconnect`]; `hint` is the address of a master to try first.
    pub(super) fn disconnect_with_leader_hint(
        &mut self,
        reason: impl Into<String>,
        hint: Option<String>,
        cx: &mut Cx<'_>,
    ) {
        if let Some(stream) = self.connection.stream() {
            self.connection = Connection::Closed;
            let reason = reason.into();
            cx.act(Action::Reattach {
                stream,
                why: reason,
                hint,
            });
        }
    }

    /// Stops a removed agent once all its tasks and executors have ended.
    pub(super) fn stop_agent_if_removed_and_idle(&mut self, cx: &mut Cx<'_>) {
        let Some(message) = &self.removal_message else {
            return;
        };
        let durable = &self.durable;
        let is_running = durable.tasks.values().any(Task::is_started)
            || durable.executors.values().any(Executor::is_started);
        if !self.stopped && !is_running {
            let reason = StopReason::Removed(message.clone());
            self.stop_agent(reason, cx);
        }
    }

    /// Ends the agent.
    pub(super) fn stop_agent(&mut self, reason: StopReason, cx: &mut Cx<'_>) {
        self.stopped = true;
        cx.act(Action::Stop(reason));
    }
}
