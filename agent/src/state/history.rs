//! Recently completed tasks and executors, and past status updates, for the operator API. It is never used for
//! decisions, and is empty at every start of the agent.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use regency_agent_core::{DurableState, Executor, InstanceId, LaunchId, Record, Task, Update};

/// A task that ended.
#[derive(Debug, Clone)]
pub(crate) struct EndedTask {
    pub(crate) task: Task,
    /// An encoded `mesos.v1.FrameworkInfo`.
    pub(crate) framework_info: Bytes,
    /// Its updates since the start of the agent.
    pub(crate) updates: Vec<Update>,
}

/// An executor that ended.
#[derive(Debug, Clone)]
pub(crate) struct EndedExecutor {
    pub(crate) id: InstanceId,
    pub(crate) executor: Executor,
    /// An encoded `mesos.v1.FrameworkInfo`.
    pub(crate) framework_info: Bytes,
}

/// Bounded lists of completed tasks and executors, and the updates of current tasks.
#[derive(Debug, Clone)]
pub(crate) struct History {
    /// Limit of the remembered tasks, and of the remembered executors.
    ended_max: usize,
    tasks: VecDeque<EndedTask>,
    executors: VecDeque<EndedExecutor>,
    updates: BTreeMap<LaunchId, Vec<Update>>,
}

/// Limit of remembered updates per task; a repeated state replaces the one before.
const UPDATES_MAX: usize = 16;

impl History {
    pub(crate) fn new(ended_max: usize) -> Self {
        Self {
            ended_max,
            tasks: VecDeque::new(),
            executors: VecDeque::new(),
            updates: BTreeMap::new(),
        }
    }

    /// Whether [`Self::apply`] would keep anything of these records.
    pub(crate) fn is_affected_by(records: &[Record]) -> bool {
        let is_relevant = |record: &Record| {
            matches!(
                record,
                Record::Updated { .. } | Record::ExecutorEnded { .. }
            )
        };
        records.iter().any(is_relevant)
    }

    /// Applies the records of a step; `durable` is the state after them.
    pub(crate) fn apply(&mut self, records: &[Record], durable: &DurableState) {
        let framework_info = |id: &LaunchId| {
            let framework_info = durable.frameworks.get(&id.key.framework);
            framework_info.cloned().unwrap_or_default()
        };
        for record in records {
            match record {
                Record::Updated { id, update, .. } => {
                    let updates = self.updates.entry(id.clone()).or_default();
                    updates.retain(|earlier| earlier.state != update.state);
                    if updates.len() < UPDATES_MAX {
                        updates.push(update.clone());
                    }
                    if update.state.is_terminal()
                        && let Some(task) = durable.tasks.get(id)
                    {
                        let entry = EndedTask {
                            task: task.clone(),
                            framework_info: framework_info(id),
                            updates: updates.clone(),
                        };
                        push_bounded(&mut self.tasks, entry, self.ended_max);
                    }
                }
                Record::ExecutorEnded { id, .. } => {
                    if let Some(executor) = durable.executors.get(id) {
                        let entry = EndedExecutor {
                            id: id.clone(),
                            executor: executor.clone(),
                            framework_info: framework_info(id),
                        };
                        push_bounded(&mut self.executors, entry, self.ended_max);
                    }
                }
                _ => {}
            }
        }
        self.updates.retain(|id, _| durable.tasks.contains_key(id));
    }

    /// Ended tasks that are no longer in the durable state, oldest first.
    pub(crate) fn tasks<'a>(
        &'a self,
        durable: &'a DurableState,
    ) -> impl Iterator<Item = &'a EndedTask> {
        let is_removed = |entry: &&EndedTask| !durable.tasks.contains_key(&entry.task.launch.id);
        self.tasks.iter().filter(is_removed)
    }

    /// Ended executors that are no longer in the durable state, oldest first. They stay there until the masters know of
    /// their end.
    pub(crate) fn executors<'a>(
        &'a self,
        durable: &'a DurableState,
    ) -> impl Iterator<Item = &'a EndedExecutor> {
        let is_removed = |entry: &&EndedExecutor| !durable.executors.contains_key(&entry.id);
        self.executors.iter().filter(is_removed)
    }

    /// The past updates of a task in the durable state, oldest first.
    pub(crate) fn updates(&self, id: &LaunchId) -> &[Update] {
        self.updates.get(id).map_or(&[], Vec::as_slice)
    }
}

fn push_bounded<T>(ring: &mut VecDeque<T>, entry: T, max: usize) {
    ring.push_back(entry);
    while ring.len() > max {
        ring.pop_front();
    }
}

#[cfg(test)]
mod tests {
    use regency_agent_core::{ContainerId, Launch, Source};
    use regency_types::{
        DurationMs, FrameworkId, Generation, TaskId, TaskKey, TaskState, UpdateUuid, WallTime,
    };

    use super::*;

    fn id(task: &str) -> LaunchId {
        LaunchId {
            key: TaskKey {
                framework: FrameworkId::new("f").expect("an id"),
                task: TaskId::new(task).expect("an id"),
            },
            generation: Generation(1),
        }
    }

    fn launched(task: &str) -> Record {
        Record::Launched {
            launch: Launch {
                id: id(task),
                container: ContainerId(1),
                task_info: Bytes::new(),
                kill_grace: DurationMs(1),
                framework_accepts_task_killing: false,
                health: None,
                check: None,
                max_completion: None,
                executor: None,
                group: None,
                parent: None,
            },
            framework_info: Bytes::from_static(b"\x12\x01n"),
        }
    }

    fn updated(task: &str, state: TaskState) -> Record {
        Record::Updated {
            id: id(task),
            update: Update {
                uuid: UpdateUuid(state.number().unsigned_abs().into()),
                task_seq: 1,
                state,
                source: Source::Executor,
                reason: None,
                message: None,
                healthy: None,
                check_status: None,
                limitation: Bytes::new(),
                timestamp: WallTime(1),
                status: Bytes::new(),
            },
            report_seq: 1,
        }
    }

    #[test]
    fn the_most_recently_ended_tasks_are_kept_with_their_updates() {
        let mut durable = DurableState::default();
        let mut history = History::new(2);
        let mut step = |records: &[Record]| {
            for record in records {
                durable.apply(record);
            }
            history.apply(records, &durable);
        };
        for task in ["a", "b", "c"] {
            step(&[launched(task)]);
            step(&[updated(task, TaskState::Running)]);
            step(&[updated(task, TaskState::Running)]);
            step(&[updated(task, TaskState::Finished)]);
            step(&[Record::Forgotten(id(task))]);
        }
        let ended: Vec<_> = history.tasks(&durable).collect();
        let names: Vec<_> = ended
            .iter()
            .map(|ended| ended.task.launch.id.key.task.as_str())
            .collect();
        assert_eq!(names, ["b", "c"]);
        let states: Vec<_> = ended[0].updates.iter().map(|update| update.state).collect();
        assert_eq!(states, [TaskState::Running, TaskState::Finished]);
        assert!(!ended[0].framework_info.is_empty());
        assert!(
            history.updates.is_empty(),
            "what is not in the table any more"
        );
    }

    #[test]
    fn a_task_in_the_table_is_not_listed_twice() {
        let mut durable = DurableState::default();
        let mut history = History::new(2);
        for record in [launched("a"), updated("a", TaskState::Finished)] {
            durable.apply(&record);
            history.apply(&[record], &durable);
        }
        assert_eq!(history.tasks(&durable).count(), 0);
        assert_eq!(history.updates(&id("a")).len(), 1);
    }
}
