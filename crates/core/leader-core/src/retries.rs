//! The retry schedule for unacknowledged status updates of tasks and operations. As on Mesos agents: after 10 s, then
//! doubling up to 10 minutes. Also the index of the tasks that have such an update, by framework.

use std::collections::{BTreeMap, BTreeSet};

use regency_state::State;
use regency_types::{FrameworkId, OperationKey, TaskKey, UpdateUuid};

/// Delay of the first retry.
const FIRST_DELAY_MS: u64 = 10_000;
/// Longest delay between two retries.
const DELAY_MAX_MS: u64 = 600_000;

/// The task or operation that an update belongs to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// A task.
    Task(TaskKey),
    /// An operation.
    Operation(OperationKey),
}

impl Subject {
    /// Its update that waits for an acknowledgement.
    fn unacked(&self, state: &State) -> Option<UpdateUuid> {
        match self {
            Self::Task(key) => Some(state.task(key)?.unacked.as_ref()?.uuid),
            Self::Operation(key) => Some(state.operation(key)?.uuid),
        }
    }
}

#[derive(Debug)]
struct Retry {
    uuid: UpdateUuid,
    next_ms: u64,
    delay_ms: u64,
}

/// The tasks with an unacknowledged update, kept up to date by the differences between states.
#[derive(Debug, Default)]
pub struct UnacknowledgedTasks {
    state: State,
    tasks: BTreeMap<FrameworkId, BTreeSet<TaskKey>>,
}

impl UnacknowledgedTasks {
    /// Follows a later state.
    pub fn follow(&mut self, after: &State) {
        let before = std::mem::replace(&mut self.state, after.clone());
        for task in after.tasks_since(&before) {
            if let Some(task) = task.after.filter(|task| task.unacked.is_some()) {
                let tasks = self.tasks.entry(task.key.framework.clone()).or_default();
                tasks.insert(task.key.clone());
            } else if let Some(task) = task.before
                && let Some(tasks) = self.tasks.get_mut(&task.key.framework)
            {
                tasks.remove(&task.key);
            }
        }
        self.tasks.retain(|_, tasks| !tasks.is_empty());
    }

    /// The tasks of one framework.
    pub fn for_framework(&self, framework: &FrameworkId) -> impl Iterator<Item = &TaskKey> {
        self.tasks.get(framework).into_iter().flatten()
    }
}

/// The time of the next retry of each update.
#[derive(Debug, Default)]
pub struct Retries(BTreeMap<Subject, Retry>);

impl Retries {
    /// Forgets what is acknowledged.
    pub fn remove_acknowledged(&mut self, state: &State) {
        self.0
            .retain(|subject, retry| subject.unacked(state) == Some(retry.uuid));
    }

    /// Whether the update is to be sent now; if so, schedules its next retry. The first call for an update only starts
    /// its timer.
    pub fn reschedule_if_due(&mut self, subject: Subject, uuid: UpdateUuid, now_ms: u64) -> bool {
        let retry = self.0.entry(subject).or_insert(Retry {
            uuid,
            next_ms: now_ms + FIRST_DELAY_MS,
            delay_ms: FIRST_DELAY_MS,
        });
        if retry.next_ms > now_ms {
            return false;
        }
        retry.delay_ms = (retry.delay_ms * 2).min(DELAY_MAX_MS);
        retry.next_ms = now_ms + retry.delay_ms;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_is_sent_again_after_ten_seconds_and_then_ever_more_seldom() {
        let mut retries = Retries::default();
        let key = OperationKey {
            framework: regency_types::FrameworkId::new("f").expect("valid"),
            operation: regency_types::OperationId::new("o").expect("valid"),
        };
        let sent: Vec<u64> = (0..100)
            .filter(|seconds| {
                let subject = Subject::Operation(key.clone());
                retries.reschedule_if_due(subject, UpdateUuid(1), seconds * 1000)
            })
            .collect();
        assert_eq!(sent, [10, 30, 70]);
        retries.remove_acknowledged(&State::default());
        assert!(retries.0.is_empty());
    }
}
