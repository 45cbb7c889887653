//! The one way from a master into the log. Commands that wait together share an entry, in their order;
//! [`regency_leader_core::batching`] decides which.
//!
//! A command is proposed at once if no entry is in flight. Otherwise it waits for that entry, but only briefly, so
//! that masters far apart still have several in flight.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use regency_leader_core::batching::{BatchShare, EntryQueue};
use regency_raft_store::{Consensus, ProposeError};
use regency_state::{Batch, Command, Outcome, Verdict};
use tokio::sync::{Notify, OwnedSemaphorePermit, oneshot};
use tokio::time::{Instant, sleep_until};

/// An open entry is proposed at the latest this long after the last one, for each entry in flight.
const WAIT_PER_ENTRY_IN_FLIGHT: Duration = Duration::from_millis(5);

/// A `Verdict` is itself a `Result`: the outcome of an applied command, or its refusal.
type ProposeResult = Result<Verdict, ProposeError>;

/// The queue is bounded by its callers: the admission permits of agents, the memory of requests, and duties that wait
/// for their verdicts.
#[derive(Debug, Clone)]
pub(crate) struct Batcher(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    consensus: Consensus,
    queue: Mutex<Queue>,
    /// Notified when an entry is begun or closed.
    entries_changed: Notify,
    n_pending: AtomicUsize,
}

#[derive(Debug)]
struct Queue {
    entries: EntryQueue<Proposer>,
    /// Whether a task runs [`Batcher::serve`].
    is_served: bool,
}

#[derive(Debug)]
struct Proposer {
    verdict: oneshot::Sender<ProposeResult>,
    _permit: Option<OwnedSemaphorePermit>,
}

/// Ends what waits if the task that serves the queue is dropped early, so that the next command starts another.
struct ServiceGuard(Option<Batcher>);

impl Drop for ServiceGuard {
    fn drop(&mut self) {
        if let Some(batcher) = &self.0 {
            *batcher.queue() = Queue::new(&batcher.0.consensus);
            batcher.0.n_pending.store(0, Relaxed);
        }
    }
}

impl Queue {
    fn new(consensus: &Consensus) -> Self {
        Self {
            entries: EntryQueue::new(consensus.proposal_bytes_max()),
            is_served: false,
        }
    }
}

impl Batcher {
    pub(crate) fn new(consensus: &Consensus) -> Self {
        Self(Arc::new(Shared {
            consensus: consensus.clone(),
            queue: Mutex::new(Queue::new(consensus)),
            entries_changed: Notify::new(),
            n_pending: AtomicUsize::new(0),
        }))
    }

    pub(crate) fn consensus(&self) -> &Consensus {
        &self.0.consensus
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.0.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The commands that have no verdict yet.
    pub(crate) fn n_pending(&self) -> usize {
        self.0.n_pending.load(Relaxed)
    }

    /// As [`Consensus::propose`]. The command takes its place at once, and keeps it if the future is dropped.
    pub(crate) fn propose(&self, command: Command) -> impl Future<Output = ProposeResult> + use<> {
        self.propose_with_permit(command, None)
    }

    /// As [`Self::propose`]; `permit` is held until the verdict.
    pub(crate) fn propose_with_permit(
        &self,
        command: Command,
        permit: Option<OwnedSemaphorePermit>,
    ) -> impl Future<Output = ProposeResult> + use<> {
        let share = BatchShare::for_command(&command, &self.0.consensus.state().get().state);
        let (verdict, receiver) = oneshot::channel();
        let proposer = Proposer {
            verdict,
            _permit: permit,
        };
        let mut queue = self.queue();
        self.0.n_pending.fetch_add(1, Relaxed);
        let begins_entry = queue.entries.push(command, share, proposer);
        let was_served = std::mem::replace(&mut queue.is_served, true);
        drop(queue);
        if !was_served {
            // On the caller's runtime, so that a lone command wakes no other thread.
            regency_runtime::spawn(self.clone().serve(ServiceGuard(Some(self.clone()))));
        } else if begins_entry {
            self.0.entries_changed.notify_one();
        }
        async { receiver.await.unwrap_or(Err(ProposeError::Unknown)) }
    }

    /// Proposes what waits, without waiting for the entries in flight.
    pub(crate) fn flush(&self) {
        self.queue().entries.close();
        self.0.entries_changed.notify_one();
    }

    /// Proposes entries until none waits or is in flight.
    async fn serve(self, mut guard: ServiceGuard) {
        let mut in_flight = FuturesUnordered::new();
        let mut proposed_at = Instant::now();
        loop {
            let due_at = proposed_at + WAIT_PER_ENTRY_IN_FLIGHT * in_flight.len() as u32;
            let is_due = Instant::now() >= due_at;
            let has_open_entry = {
                let mut queue = self.queue();
                if is_due {
                    queue.entries.close();
                }
                if let Some(entry) = queue.entries.pop_closed() {
                    in_flight.push(self.commit(entry));
                    proposed_at = Instant::now();
                    continue;
                }
                if in_flight.is_empty() {
                    queue.is_served = false;
                    guard.0 = None;
                    return;
                }
                !queue.entries.is_empty()
            };
            tokio::select! {
                biased;
                Some(()) = in_flight.next() => {}
                () = self.0.entries_changed.notified() => {}
                () = sleep_until(due_at), if has_open_entry => {}
            }
        }
    }

    async fn commit(&self, entry: Vec<(Command, Proposer)>) {
        let (commands, proposers): (Vec<_>, Vec<_>) = entry.into_iter().unzip();
        let results = propose_all(&self.0.consensus, commands).await;
        self.0.n_pending.fetch_sub(proposers.len(), Relaxed);
        for (proposer, result) in proposers.into_iter().zip(results) {
            // The caller may have gone.
            let _ = proposer.verdict.send(result);
        }
    }
}

async fn propose_all(consensus: &Consensus, mut commands: Vec<Command>) -> Vec<ProposeResult> {
    let n_commands = commands.len();
    if n_commands > 1 {
        let batch = Command::Batch(Batch { commands });
        commands = match consensus.propose_and_keep(batch).await {
            (Ok(Ok(Outcome::Batch(verdicts))), _) => return verdicts.into_iter().map(Ok).collect(),
            // The batch changed nothing. Each command is retried alone, so that one bad command does not fail the
            // others.
            (Ok(Err(_)) | Err(ProposeError::TooLarge { .. }), Command::Batch(batch)) => {
                batch.commands
            }
            (Ok(_), _) => return vec![Err(ProposeError::Unknown); n_commands],
            (Err(error), _) => return vec![Err(error); n_commands],
        };
    }
    join_all(commands.into_iter().map(|it| consensus.propose(it))).await
}

#[cfg(test)]
mod tests {
    use regency_state::model::AgentSpec;
    use regency_state::{ExpireFilters, RegisterAgent};
    use regency_types::{AgentEpoch, BootId};

    use super::*;
    use crate::api::testing::TestMaster;

    #[tokio::test]
    async fn an_abandoned_proposal_holds_its_permit_until_its_verdict() {
        let master = TestMaster::start().await;
        let turns = Arc::new(tokio::sync::Semaphore::new(1));
        let turn = Arc::clone(&turns).try_acquire_owned().ok();
        let index = master.leader.state().index;
        let command = Command::ExpireFilters(ExpireFilters);
        drop(master.leader.batcher.propose_with_permit(command, turn));
        assert_eq!(turns.available_permits(), 0);
        let freed = tokio::time::timeout(regency_testkit::wait::PATIENCE, turns.acquire()).await;
        assert!(freed.is_ok());
        assert!(master.leader.state().index > index);
    }

    #[tokio::test]
    async fn commands_that_wait_together_share_an_entry_and_get_their_own_verdicts() {
        let master = TestMaster::start().await;
        let leader = &master.leader;
        let register = |host: u8| {
            leader.propose(Command::RegisterAgent(RegisterAgent {
                epoch: AgentEpoch(host.into()),
                boot: BootId(1),
                spec: AgentSpec {
                    info: bytes::Bytes::new(),
                    hostname: format!("host{host}"),
                    address: format!("10.0.9.{host}:5051"),
                    total: crate::query::fixture::resources("cpus:1"),
                    version: String::new(),
                    abilities: Vec::new(),
                },
            }))
        };
        let index = leader.state().index;
        let results = join_all((100..150).map(register)).await;
        let applied = leader.state();
        for (result, host) in results.into_iter().zip(100..) {
            let Ok(Ok(Outcome::AgentRegistered { agent })) = result else {
                panic!("{result:?}");
            };
            assert_eq!(applied.state.agent(&agent).unwrap().epoch, AgentEpoch(host));
        }
        // Duties have entries too.
        assert!(applied.index < index + 10, "{index} to {}", applied.index);
    }
}
