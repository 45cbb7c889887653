//! The answers to RECONCILE calls, which are written as the framework reads them.
//!
//! The call returns immediately, as in Mesos. One background task per stream answers all queued calls after a single
//! read barrier. The barrier is needed because only a confirmed leader may report a task as gone.

use std::sync::Arc;

use regency_state::State;
use regency_types::{FrameworkId, TaskId, WallTime};
use regency_wire::v1::TaskStatus;
use regency_wire::v1::scheduler::Event;

use super::{FrameworkStream, Leader};
use crate::query::reconcile::{self, ReconcileItem};

/// Statuses that are made from one state, and sent together.
const CHUNK_STATUSES: usize = 200;
/// A lower bound on the encoded size of a status, without its ids.
const STATUS_BYTES_MIN: usize = 100;

/// The part of a RECONCILE call that is not answered yet.
#[derive(Debug)]
pub(crate) enum Reconciliation {
    /// The tasks that the call named.
    Explicit(std::vec::IntoIter<ReconcileItem>),
    /// All tasks of the framework with ids after this one.
    Implicit { after: Option<TaskId> },
}

impl Reconciliation {
    pub(crate) fn new(items: Vec<ReconcileItem>) -> Self {
        if items.is_empty() {
            Self::Implicit { after: None }
        } else {
            Self::Explicit(items.into_iter())
        }
    }

    /// A lower bound on the size of the answers, which counts against the stream's limit of unread bytes.
    fn answer_bytes_min(&self, state: &State, framework: &FrameworkId) -> usize {
        match self {
            Self::Explicit(items) => {
                let ids = |(task, agent): &ReconcileItem| {
                    task.len() + agent.as_ref().map_or(0, String::len)
                };
                items
                    .as_slice()
                    .iter()
                    .map(|item| STATUS_BYTES_MIN + ids(item))
                    .sum()
            }
            Self::Implicit { .. } => {
                STATUS_BYTES_MIN * state.framework(framework).map_or(0, |it| it.tasks.len())
            }
        }
    }

    /// The next statuses; empty when the call is fully answered.
    pub(crate) fn next_chunk(
        &mut self,
        state: &State,
        framework: &FrameworkId,
        now: WallTime,
    ) -> Vec<TaskStatus> {
        let Some(framework) = state.framework(framework) else {
            return Vec::new();
        };
        match self {
            Self::Explicit(items) => {
                let items: Vec<_> = items.take(CHUNK_STATUSES).collect();
                reconcile::explicit(state, framework, &items, now)
            }
            Self::Implicit { after } => {
                let statuses = reconcile::implicit(state, framework, after.clone(), now);
                let statuses = statuses.take(CHUNK_STATUSES).map(|(task, status)| {
                    *after = Some(task.clone());
                    status
                });
                statuses.collect()
            }
        }
    }
}

impl Leader {
    /// Queues a RECONCILE call, to be answered on the framework's stream.
    pub(crate) fn reconcile(self: &Arc<Self>, framework: &FrameworkId, call: Reconciliation) {
        let bytes = call.answer_bytes_min(&self.state().state, framework);
        let Some(stream) = self.streams.get(framework) else {
            return;
        };
        let has_nothing_to_answer = bytes == 0;
        if has_nothing_to_answer {
            return;
        }
        let needs_answering_task = stream.queue_reconciliation(call, bytes);
        if needs_answering_task {
            let leader = Arc::clone(self);
            regency_runtime::spawn(async move {
                tokio::select! {
                    () = leader.term_ended() => {}
                    () = answer_all(&leader, &stream) => {}
                }
            });
        }
    }
}

/// Answers queued calls until none is left or the stream is closed.
async fn answer_all(leader: &Leader, stream: &FrameworkStream) {
    while let Some(n_calls) = stream.count_reconciliations_or_finish() {
        if let Err(error) = leader.consensus.read_barrier().await {
            // Either a majority answers again, or the term ends, and the stream with it.
            tracing::debug!(framework_id = %stream.framework, %error, "reconciliation is delayed");
            tokio::time::sleep(leader.consensus.timing().heartbeat).await;
            continue;
        }
        // Only the calls that were queued before the barrier are answered. Later ones need another barrier.
        for _ in 0..n_calls {
            let Some(mut call) = stream.next_reconciliation() else {
                break;
            };
            let mut chunk = || {
                let statuses = call.next_chunk(
                    &leader.state().state,
                    &stream.framework,
                    leader.clock.wall(),
                );
                statuses.into_iter().map(Event::update).collect()
            };
            loop {
                // Nothing is sent once the call is fully answered, or the stream has ended.
                let has_sent = stream.send_when_caught_up(&mut chunk).await;
                if !has_sent {
                    break;
                }
                tokio::task::yield_now().await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::fixture::Cluster;

    fn chunks(
        mut call: Reconciliation,
        state: &State,
        framework: &FrameworkId,
    ) -> Vec<Vec<String>> {
        let chunks = std::iter::repeat_with(|| call.next_chunk(state, framework, WallTime(0)));
        let chunks = chunks.take_while(|chunk| !chunk.is_empty());
        chunks
            .map(|chunk| chunk.into_iter().map(|it| it.task_id.value).collect())
            .collect()
    }

    #[test]
    fn each_task_is_in_one_chunk() {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:1000");
        let framework = cluster.subscribe("eng", regency_state::model::Capabilities::default());
        let ids: Vec<_> = (0..2 * CHUNK_STATUSES + 1)
            .map(|n| format!("t{n:04}"))
            .collect();
        let tasks = ids
            .iter()
            .map(|id| (Cluster::task_info(id), "cpus:1"))
            .collect();
        cluster.launch(&framework, "eng", &agent, tasks);
        let items = ids.iter().map(|id| (id.clone(), None)).collect();
        for call in [Vec::new(), items].map(Reconciliation::new) {
            let chunks = chunks(call, &cluster.state, &framework);
            assert_eq!((chunks.len(), chunks.concat()), (3, ids.clone()));
        }
    }
}
