//! The last failures of an app, as a stored document. The state keeps only the last 1,000 ended tasks of all apps together.

use std::cmp::Reverse;
use std::sync::Arc;

use regency_types::{AgentId, ClusterTime, TaskId, TaskState, WallTime};
use serde::{Deserialize, Serialize};

use crate::{Instance, Service, Version};

const FAILURES_MAX: usize = 5;
const MESSAGE_BYTES_MAX: usize = 300;

/// The end of an instance that nobody had asked for. Part of a stored format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureRecord {
    /// Its task, which the state may no longer have.
    pub task: TaskId,
    /// The version that it was started as.
    pub version: Version,
    /// Its last state.
    pub state: TaskState,
    /// The beginning of the cause.
    pub message: String,
    /// Its agent.
    pub agent: AgentId,
    /// That agent's host name.
    pub host: String,
    /// When it reached its last state.
    pub ended: WallTime,
}

impl From<&Instance> for FailureRecord {
    fn from(instance: &Instance) -> Self {
        let mut message = instance.cause_of_end();
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        Self {
            task: instance.id().clone(),
            version: instance.version(),
            state: instance.state(),
            message,
            agent: instance.task.agent.clone(),
            host: instance.hostname().to_owned(),
            ended: instance.ended_at(),
        }
    }
}

/// The document `services/failures/ID`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct FailureHistory {
    pub(crate) written: ClusterTime,
    /// The newest first.
    pub(crate) failures: Vec<Arc<FailureRecord>>,
}

impl Service {
    /// Its last five failures, of any version since it was created, the newest first.
    #[must_use]
    pub fn last_failures(&self) -> Vec<&Arc<FailureRecord>> {
        let Some(created) = self.definition().map(|it| it.created) else {
            return Vec::new();
        };
        let stored = self.failure_history.iter().flat_map(|it| &it.failures);
        let mut all = Vec::from_iter(stored.chain(&self.seen_failures));
        all.retain(|it| it.version >= created);
        // Of two equal records the stored one stays, so that a removed agent keeps its name.
        all.sort_by_key(|it| Reverse((it.ended, &it.task)));
        all.dedup_by_key(|it| (it.ended, it.task.clone()));
        all.truncate(FAILURES_MAX);
        all
    }

    pub(crate) fn note_failure(&mut self, instance: &Instance) {
        self.seen_failures.push(Arc::new(instance.into()));
        self.seen_failures
            .sort_by(|a, b| (b.ended, &b.task).cmp(&(a.ended, &a.task)));
        self.seen_failures.truncate(FAILURES_MAX);
    }

    pub(crate) fn has_outdated_failure_history(&self) -> bool {
        let stored = self.failure_history.iter().flat_map(|it| &it.failures);
        !stored.eq(self.last_failures())
    }
}
