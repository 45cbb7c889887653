//! The agent's checkpointed state, and the records from which it is rebuilt after a crash.
//!
//! [`DurableState::apply`] is the only code that changes it, so a restart rebuilds exactly what the running agent had.
//!
//! A *launch* is one run of a task id. Commands from the masters are numbered by `command_seq`, and
//! reports to them by `report_seq`.
//!
//! Executors have ids of the same type as launches, and the two never collide. So some records apply to either.

mod record;
mod task;

use std::collections::BTreeMap;

use bytes::Bytes;
use regency_types::digest::{Digest, DigestBuilder};
use regency_types::{
    AgentId, BootId, ClusterId, DurationMs, ExecutorId, FrameworkId, Generation, TaskId, TaskKey,
    TaskState, Term, UpdateUuid,
};

use crate::executor::{Executor, ExecutorPhase, InstanceId, SEEN_UPDATES_MAX};
use crate::launch::{Launch, LaunchId};
use crate::message::Drain;
use crate::update::Update;

pub use record::Record;
pub use task::{Task, TaskPhase};

/// The agent's state that survives a crash.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DurableState {
    /// The cluster it attached to.
    pub cluster: Option<ClusterId>,
    /// Its id there.
    pub agent_id: Option<AgentId>,
    /// Highest term it attached under.
    pub highest_term: Term,
    /// The boot it last ran in.
    pub boot: Option<BootId>,
    /// Highest report number assigned.
    pub report_seq: u64,
    /// Highest checkpointed command number.
    pub command_seq: u64,
    /// The launches that run, or that still have updates to report.
    pub tasks: BTreeMap<LaunchId, Task>,
    /// Executors that run, and those whose end the masters may not know.
    pub executors: BTreeMap<InstanceId, Executor>,
    /// Encoded `mesos.v1.FrameworkInfo` of every framework with a launch in `tasks`, or an executor.
    pub frameworks: BTreeMap<FrameworkId, Bytes>,
    /// The operator's drain settings for this agent, as last sent by a master.
    pub drain: Option<Drain>,
}

impl DurableState {
    /// Applies one record. A record about an unknown launch changes nothing.
    pub fn apply(&mut self, record: &Record) {
        match record {
            Record::Snapshot(snapshot) => *self = (**snapshot).clone(),
            Record::Booted(boot) => self.boot = Some(*boot),
            Record::Attached {
                cluster,
                agent_id,
                term,
            } => {
                self.cluster = Some(*cluster);
                self.agent_id = Some(agent_id.clone());
                self.highest_term = self.highest_term.max(*term);
            }
            Record::ExecutorLaunched {
                id,
                executor,
                framework_info,
            } => {
                self.store_framework_info(&id.key.framework, framework_info);
                self.executors.insert(id.clone(), executor.clone());
            }
            Record::ExecutorReady(id) => {
                if let Some(executor) = self.executors.get_mut(id) {
                    executor.phase = ExecutorPhase::Ready;
                }
            }
            Record::ExecutorStarted(id, process) => {
                if let Some(executor) = self.executors.get_mut(id) {
                    executor.phase = ExecutorPhase::Started(*process);
                }
            }
            Record::ExecutorEnding(id, cause) => {
                if let Some(executor) = self.executors.get_mut(id) {
                    executor.ending = true;
                    executor.cause = executor.cause.or(*cause);
                }
            }
            Record::ExecutorEnded {
                id,
                exit,
                report_seq,
            } => {
                if let Some(executor) = self.executors.get_mut(id) {
                    executor.phase = ExecutorPhase::Ended(*exit);
                }
                self.set_report_seq(id, *report_seq);
            }
            Record::ExecutorForgotten(id) => {
                self.executors.remove(id);
                self.forget_framework_if_unused(&id.key.framework);
            }
            Record::HandedOver(id) => {
                if let Some(task) = self.tasks.get_mut(id) {
                    task.phase = TaskPhase::HandedOver;
                    let executor = task.launch.executor.clone();
                    if let Some(executor) = executor.and_then(|id| self.executors.get_mut(&id)) {
                        executor.was_handed_a_task = true;
                    }
                }
            }
            Record::Progressed(id, progress) => {
                if let Some(task) = self.tasks.get_mut(id) {
                    task.progress = Some(Box::new(progress.clone()));
                }
            }
            Record::WaitingForMembers(id) => {
                if let Some(task) = self.tasks.get_mut(id) {
                    task.phase = TaskPhase::WaitingForMembers;
                }
            }
            Record::DrainNoted(drain) => self.drain = *drain,
            Record::Described(id, description) => {
                if let Some(task) = self.tasks.get_mut(id) {
                    task.description = description.clone();
                }
            }
            Record::LimitExceeded(id, limitation) => {
                if let Some(task) = self.tasks.get_mut(id) {
                    task.ordered_kill_grace = Some(DurationMs(0));
                    task.limitation.get_or_insert_with(|| limitation.clone());
                } else if let Some(executor) = self.executors.get_mut(id) {
                    executor.ending = true;
                    executor
                        .limitation
                        .get_or_insert_with(|| limitation.clone());
                }
            }
            Record::CommandSeq(seq) => self.command_seq = self.command_seq.max(*seq),
            Record::Launched {
                launch,
                framework_info,
            } => {
                self.store_framework_info(&launch.id.key.framework, framework_info);
                self.tasks
                    .insert(launch.id.clone(), Task::new(launch.clone()));
            }
            Record::Started(id, process) => {
                if let Some(task) = self.tasks.get_mut(id) {
                    task.phase = TaskPhase::Started(*process);
                    task.executor_pid = Some(process.pid);
                }
            }
            Record::KillRequested(id, grace) => {
                if let Some(task) = self.tasks.get_mut(id) {
                    task.ordered_kill_grace = Some(*grace);
                }
            }
            Record::KillDecided(id, grace, cause) => {
                if let Some(task) = self.tasks.get_mut(id) {
                    task.ordered_kill_grace = Some(*grace);
                    task.kill_cause = *cause;
                }
            }
            Record::Updated {
                id,
                update,
                report_seq,
            } => self.apply_update(id, update, *report_seq),
            Record::Acknowledged {
                id,
                uuid,
                report_seq,
            } => {
                self.apply_acknowledgement(id, *uuid, *report_seq);
            }
            Record::Renumbered(id, report_seq) => self.set_report_seq(id, *report_seq),
            Record::ReportSeq(seq) => self.report_seq = self.report_seq.max(*seq),
            Record::FrameworkGone(framework, grace) => self.apply_framework_gone(framework, *grace),
            Record::Forgotten(id) => self.forget_task(id),
            // The agent has joined another cluster, which continues the state of its former cluster.
            Record::Adopted {
                cluster,
                agent_id,
                term,
                command_seq,
            } => {
                self.cluster = Some(*cluster);
                self.agent_id = Some(agent_id.clone());
                // Terms and commands of the former cluster have nothing to do with those here.
                self.highest_term = *term;
                self.command_seq = *command_seq;
            }
        }
    }

    fn store_framework_info(&mut self, id: &FrameworkId, info: &Bytes) {
        if !info.is_empty() {
            self.frameworks.insert(id.clone(), info.clone());
        }
    }

    fn apply_update(&mut self, id: &LaunchId, update: &Update, report_seq: u64) {
        if let Some(task) = self.tasks.get_mut(id) {
            task.latest_state = update.state;
            task.n_updates = update.task_seq;
            if update.state == TaskState::Starting {
                task.started = Some(update.timestamp);
            }
            if let Some(progress) = &mut task.progress {
                progress.has_run |= update.state == TaskState::Running;
            }
            if update.healthy.is_some() {
                task.healthy = update.healthy;
                task.was_healthy |= update.healthy == Some(true);
            }
            if update.check_status.is_some() {
                task.check_status = update.check_status;
            }
            if update.state.is_terminal() {
                task.phase = TaskPhase::Ended;
            }
            // An executor may send an update again, which is then recognized by its uuid.
            let is_from_executor = !update.status.is_empty();
            if is_from_executor {
                task.seen_executor_updates.push_back(update.uuid);
                if task.seen_executor_updates.len() > SEEN_UPDATES_MAX {
                    task.seen_executor_updates.pop_front();
                }
            }
            task.updates.push_back(update.clone());
        }
        self.set_report_seq(id, report_seq);
    }

    fn apply_acknowledgement(&mut self, id: &LaunchId, uuid: UpdateUuid, report_seq: Option<u64>) {
        let Some(task) = self.tasks.get_mut(id) else {
            return;
        };
        let Some(oldest) = task.updates.pop_front_if(|oldest| oldest.uuid == uuid) else {
            return;
        };
        if oldest.state.is_terminal() {
            self.forget_task(id);
        } else if let Some(report_seq) = report_seq {
            self.set_report_seq(id, report_seq);
        }
    }

    fn set_report_seq(&mut self, id: &LaunchId, report_seq: u64) {
        self.report_seq = self.report_seq.max(report_seq);
        if let Some(task) = self.tasks.get_mut(id) {
            task.report_seq = report_seq;
        } else if let Some(executor) = self.executors.get_mut(id) {
            executor.report_seq = report_seq;
        }
    }

    /// Drops the framework's tasks and executors that have no process. The others stay until their processes have
    /// ended, and the tasks among them are marked to be killed.
    fn apply_framework_gone(&mut self, framework: &FrameworkId, grace: DurationMs) {
        self.tasks
            .retain(|id, task| id.key.framework != *framework || task.is_started());
        for (id, task) in &mut self.tasks {
            if id.key.framework == *framework {
                task.is_framework_gone = true;
                task.updates.clear();
                let grace_max = shutdown_grace(&task.launch, &self.executors, grace);
                task.ordered_kill_grace = Some(
                    task.ordered_kill_grace
                        .map_or(grace_max, |earlier| earlier.min(grace_max)),
                );
            }
        }
        self.executors
            .retain(|id, executor| id.key.framework != *framework || executor.is_started());
        for (id, executor) in &mut self.executors {
            executor.is_framework_gone |= id.key.framework == *framework;
        }
        self.forget_framework_if_unused(framework);
    }

    fn forget_task(&mut self, id: &LaunchId) {
        self.tasks.remove(id);
        self.forget_framework_if_unused(&id.key.framework);
    }

    /// Drops a framework's description if none of its tasks and executors is left.
    fn forget_framework_if_unused(&mut self, framework: &FrameworkId) {
        let mut remaining_ids = self.tasks.keys().chain(self.executors.keys());
        if !remaining_ids.any(|id| id.key.framework == *framework) {
            self.frameworks.remove(framework);
        }
    }

    /// The task that has an init step or sidecar with this id, and its index among those members of the task.
    #[must_use]
    pub fn find_member(&self, id: &LaunchId) -> Option<(&Task, usize)> {
        // The id of a task is not that of a member, so the search through all tasks can be skipped.
        if self.tasks.contains_key(id) {
            return None;
        }
        self.tasks.values().find_map(|task| {
            let index = task.members().iter().position(|member| member.id == *id)?;
            Some((task, index))
        })
    }

    /// The newest launch of a task in that executor.
    #[must_use]
    pub fn task_in(&self, executor: &InstanceId, task: &TaskId) -> Option<(&LaunchId, &Task)> {
        let key = TaskKey {
            framework: executor.key.framework.clone(),
            task: task.clone(),
        };
        let launch_id = |generation| LaunchId {
            key: key.clone(),
            generation,
        };
        let launches = self
            .tasks
            .range(launch_id(Generation(0))..=launch_id(Generation(u64::MAX)));
        let mut newest_first = launches.rev();
        newest_first.find(|(_, task)| task.launch.executor.as_ref() == Some(executor))
    }

    /// The digest that a leader compares with its own state. It covers all launches, and the executors that have not
    /// ended, in order of key and generation. Frameworks that are gone are left out.
    #[must_use]
    pub fn digest(&self) -> Digest {
        let mut digest = DigestBuilder::default();
        for (id, task) in &self.tasks {
            if !task.is_framework_gone {
                let oldest = task.updates.front().map(|update| update.uuid);
                digest.add_task(&id.key, id.generation, task.reported_state(), oldest);
            }
        }
        for (id, executor) in &self.executors {
            // An executor's id is stored as a task id. Both follow the same rules, so the conversion cannot fail.
            if let Ok(executor_id) = ExecutorId::new(id.key.task.as_str())
                && !executor.is_framework_gone
                && !executor.is_ended()
            {
                digest.add_executor(&id.key.framework, &executor_id, id.generation);
            }
        }
        digest.finish()
    }
}

/// Returns a task's grace period when its framework or agent is removed: that of its kill policy, or else `default`. If
/// the task belongs to an executor, the period is capped at that executor's shutdown grace period.
pub(crate) fn shutdown_grace(
    launch: &Launch,
    executors: &BTreeMap<InstanceId, Executor>,
    default: DurationMs,
) -> DurationMs {
    let task_grace = launch.kill_policy().unwrap_or(default);
    let executor = launch.executor.as_ref().and_then(|id| executors.get(id));
    executor.map_or(task_grace, |executor| {
        task_grace.min(executor.shutdown_grace)
    })
}
