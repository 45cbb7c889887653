//! Simulated executors for the agent harness. Each remembers its tasks and unacknowledged updates for as long as its
//! process lives.

use std::collections::BTreeSet;

use bytes::Bytes;
use regency_agent_core::{
    ExecutorEvent, ExecutorUpdate, Exit, IdSource, Input, InstanceId, LaunchId, Subscription,
};
use regency_types::TaskState;

use super::{AgentHarness, ProcessPhase};

/// The in-memory state of an executor.
#[derive(Debug, Default)]
pub struct ExecutorMemory {
    /// Whether it has an open stream.
    listens: bool,
    /// Tasks it was given.
    given: BTreeSet<LaunchId>,
    /// Tasks of which no update was acknowledged to it.
    unheard: BTreeSet<LaunchId>,
    /// Tasks for which it sent a terminal update.
    done: BTreeSet<LaunchId>,
    /// Tasks that it was asked to kill.
    killed: BTreeSet<LaunchId>,
    /// Updates that were not acknowledged to it.
    updates: Vec<ExecutorUpdate>,
}

impl ExecutorMemory {
    pub(super) fn hang_up(&mut self) {
        self.listens = false;
    }

    /// Tasks it runs.
    #[must_use]
    pub fn open(&self) -> Vec<LaunchId> {
        self.given.difference(&self.done).cloned().collect()
    }

    /// Returns the running tasks that the executor was asked to kill.
    #[must_use]
    pub fn killed(&self) -> Vec<LaunchId> {
        let open = self.given.difference(&self.done);
        open.filter(|id| self.killed.contains(*id))
            .cloned()
            .collect()
    }
}

impl AgentHarness {
    /// That this will be the process of an executor, and not of a task.
    pub fn expect_executor(&mut self, id: InstanceId) {
        self.memories.entry(id).or_default();
    }

    /// That this will be an executor without a process.
    pub fn expect_built_in(&mut self, id: InstanceId) {
        self.built_in.insert(id);
    }

    /// Whether it is an executor, and not a task.
    #[must_use]
    pub fn is_executor(&self, id: &LaunchId) -> bool {
        self.memories.contains_key(id) || self.built_in.contains(id)
    }

    /// Returns an executor's in-memory state.
    #[must_use]
    pub fn memory(&self, id: &InstanceId) -> Option<&ExecutorMemory> {
        self.memories.get(id)
    }

    /// Executors whose process runs.
    #[must_use]
    pub fn living_executors(&self) -> Vec<InstanceId> {
        let mut living = self.processes_in(ProcessPhase::Running);
        living.retain(|id| self.memories.contains_key(id));
        living
    }

    /// Delivers an event to an executor; without a stream it is lost.
    pub(super) fn deliver_to_executor(&mut self, id: &InstanceId, event: ExecutorEvent) {
        if self.process(id) != Some(ProcessPhase::Running) {
            return;
        }
        let Some(memory) = self.memories.get_mut(id).filter(|memory| memory.listens) else {
            return;
        };
        match event {
            ExecutorEvent::Subscribed | ExecutorEvent::Message(_) => {}
            ExecutorEvent::Launch(task) => self.give_task(id, task),
            ExecutorEvent::LaunchGroup(tasks) => {
                for task in tasks {
                    self.give_task(id, task);
                }
            }
            ExecutorEvent::Kill(task, _) => {
                assert!(memory.given.contains(&task), "{task} was never given");
                memory.killed.insert(task);
            }
            ExecutorEvent::Acknowledged(task, uuid) => {
                memory.updates.retain(|update| update.uuid != uuid);
                memory.unheard.retain(|id| id.key.task != task);
            }
            ExecutorEvent::Shutdown => self.end(id.clone(), Exit::Exited(0)),
        }
    }

    fn give_task(&mut self, id: &InstanceId, task: LaunchId) {
        if let Some(memory) = self.memories.get_mut(id) {
            assert!(
                memory.given.insert(task.clone()),
                "I1: {task} was given twice"
            );
            memory.unheard.insert(task.clone());
            *self.starts.entry(task).or_default() += 1;
        }
    }

    /// Subscribes or resubscribes an executor.
    pub fn executor_subscribes(&mut self, id: &InstanceId) {
        let Some(memory) = self.memories.get_mut(id) else {
            return;
        };
        memory.listens = true;
        let unheard = memory.unheard.iter();
        let subscription = Subscription {
            tasks: unheard.map(|task| task.key.task.clone()).collect(),
            updates: memory.updates.clone(),
        };
        self.input(Input::ExecutorSubscribed(id.clone(), subscription));
    }

    /// The stream of an executor breaks, which the agent notices or not.
    pub fn executor_breaks(&mut self, id: &InstanceId, noticed: bool) {
        if let Some(memory) = self.memories.get_mut(id) {
            memory.listens = false;
        }
        if noticed {
            self.input(Input::ExecutorUnsubscribed(id.clone()));
        }
    }

    /// An executor sends a status update, and keeps it until it is acknowledged.
    pub fn executor_sends_update(&mut self, id: &InstanceId, task: LaunchId, state: TaskState) {
        let uuid = self.id_source.update_uuid();
        let Some(memory) = self.memories.get_mut(id) else {
            return;
        };
        let update = ExecutorUpdate {
            healthy: None,
            task: task.key.task.clone(),
            uuid,
            state,
            status: Bytes::from_static(b"status"),
        };
        if state.is_terminal() {
            memory.done.insert(task);
        }
        memory.updates.push(update.clone());
        // Without a stream the call would be refused.
        if memory.listens {
            self.input(Input::ExecutorUpdated(id.clone(), update));
        }
    }

    /// Resubscribes an executor, which then reports all its tasks as finished.
    pub fn executor_finishes(&mut self, id: &InstanceId) {
        self.executor_subscribes(id);
        let open = self
            .memories
            .get(id)
            .map(ExecutorMemory::open)
            .unwrap_or_default();
        for task in open {
            self.executor_sends_update(id, task, TaskState::Finished);
        }
    }
}
