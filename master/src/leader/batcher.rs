//! The leader's duty that lets reports, acknowledgements, declines and revives share log entries.
//!
//! Nothing waits for a batch to fill. A command is proposed at once unless enough such entries are in flight; those that
//! arrive in the meantime go into the next entry together, in their order.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use regency_leader_core::batching::BatchRoom;
use regency_raft_store::{Consensus, ProposeError};
use regency_runtime::run_to_completion;
use regency_state::{Batch, BatchedCommand, Command, FEATURE_LEVEL_SCALE, Outcome, Verdict};
use tokio::sync::{Notify, OwnedSemaphorePermit, oneshot};

use super::Leader;

/// With two, one entry is replicated while the other is applied.
const ENTRIES_IN_FLIGHT_MAX: usize = 2;

type Reply = oneshot::Sender<Result<Verdict, ProposeError>>;

/// The commands that wait for an entry. Each holds the turn of a report, or the place of a framework's call.
#[derive(Debug, Default)]
pub(super) struct Batcher {
    waiting: Mutex<VecDeque<(BatchedCommand, Reply)>>,
    /// Changed only under the lock of `waiting`, or downwards.
    n_in_flight: AtomicUsize,
    changed: Notify,
}

/// One of the entries in flight.
struct Slot(Arc<Batcher>);

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.n_in_flight.fetch_sub(1, Relaxed);
        if self.0.n_waiting() > 0 {
            self.0.changed.notify_one();
        }
    }
}

/// The way of a command into the log.
enum Admission {
    Alone(BatchedCommand, Slot),
    Queued(oneshot::Receiver<Result<Verdict, ProposeError>>),
}

impl Batcher {
    fn waiting(&self) -> MutexGuard<'_, VecDeque<(BatchedCommand, Reply)>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn n_waiting(&self) -> usize {
        self.waiting().len()
    }

    fn take_slot(self: &Arc<Self>) -> Option<Slot> {
        (self.n_in_flight.load(Relaxed) < ENTRIES_IN_FLIGHT_MAX).then(|| {
            self.n_in_flight.fetch_add(1, Relaxed);
            Slot(Arc::clone(self))
        })
    }

    fn admit(self: &Arc<Self>, command: BatchedCommand) -> Admission {
        let mut waiting = self.waiting();
        if waiting.is_empty()
            && let Some(slot) = self.take_slot()
        {
            return Admission::Alone(command, slot);
        }
        let (reply, verdict) = oneshot::channel();
        waiting.push_back((command, reply));
        Admission::Queued(verdict)
    }

    /// The commands of the next entry, if any wait and it may be proposed now.
    fn next_entry(
        self: &Arc<Self>,
        mut room: BatchRoom,
    ) -> Option<(Vec<(BatchedCommand, Reply)>, Slot)> {
        let mut waiting = self.waiting();
        waiting.front()?;
        let slot = self.take_slot()?;
        let n_fitting = waiting
            .iter()
            .take_while(|(command, _)| room.take(command))
            .count();
        Some((waiting.drain(..n_fitting.max(1)).collect(), slot))
    }
}

impl Leader {
    /// As [`Consensus::propose`], but the command may share its entry with others.
    /// `turn` is held until the verdict, also if the caller stops waiting.
    pub(crate) async fn propose_batched(
        &self,
        command: Command,
        turn: Option<OwnedSemaphorePermit>,
    ) -> Result<Verdict, ProposeError> {
        let batchable = match self.state().state.feature_level() >= FEATURE_LEVEL_SCALE {
            true => BatchedCommand::try_from(command),
            false => Err(Box::new(command)),
        };
        let (command, slot) = match batchable.map(|it| self.batcher.admit(it)) {
            Err(command) => (*command, None),
            Ok(Admission::Alone(command, slot)) => (command.into(), Some(slot)),
            Ok(Admission::Queued(verdict)) => {
                let verdict = run_to_completion(async move {
                    let _turn = turn;
                    verdict.await.unwrap_or(Err(ProposeError::Unknown))
                });
                return tokio::select! {
                    biased;
                    verdict = verdict => verdict,
                    () = self.term_ended() => Err(ProposeError::Unknown),
                };
            }
        };
        let consensus = self.consensus.clone();
        let verdict = run_to_completion(async move {
            let _guards = (turn, slot);
            consensus.propose(command).await
        });
        verdict.await
    }
}

/// Until the term ends.
pub(super) async fn run(leader: Arc<Leader>) {
    let room = BatchRoom::new(leader.consensus.proposal_bytes_max());
    let mut in_flight = FuturesUnordered::new();
    loop {
        while let Some((commands, slot)) = leader.batcher.next_entry(room) {
            in_flight.push(commit(&leader.consensus, commands, slot));
        }
        tokio::select! {
            () = leader.batcher.changed.notified() => {}
            Some(()) = in_flight.next() => {}
        }
    }
}

async fn commit(consensus: &Consensus, commands: Vec<(BatchedCommand, Reply)>, _slot: Slot) {
    let (commands, replies): (Vec<_>, Vec<_>) = commands.into_iter().unzip();
    for (reply, result) in replies
        .into_iter()
        .zip(propose_all(consensus, commands).await)
    {
        // The caller may have gone.
        let _ = reply.send(result);
    }
}

async fn propose_all(
    consensus: &Consensus,
    commands: Vec<BatchedCommand>,
) -> Vec<Result<Verdict, ProposeError>> {
    if commands.len() > 1 {
        let batch = Batch {
            commands: commands.clone(),
        };
        match consensus.propose(Command::Batch(batch)).await {
            Ok(Ok(Outcome::Batch(verdicts))) => return verdicts.into_iter().map(Ok).collect(),
            // It changed nothing. A command that breaks an invariant must not take the others with it.
            Ok(_) | Err(ProposeError::TooLarge { .. }) => {}
            Err(error) => return vec![Err(error); commands.len()],
        }
    }
    join_all(commands.into_iter().map(|it| consensus.propose(it.into()))).await
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use regency_state::DeclineOffers;
    use regency_types::{ClusterId, DurationMs, OfferId};

    use super::*;

    fn decline(n_offers: u64) -> BatchedCommand {
        BatchedCommand::DeclineOffers(DeclineOffers {
            framework: ClusterId(1).framework_id(1),
            offers: (0..n_offers).map(OfferId).collect(),
            refuse: DurationMs(0),
        })
    }

    #[test]
    fn commands_wait_only_for_entries_in_flight_and_keep_their_order() {
        let batcher = Arc::new(Batcher::default());
        let room = BatchRoom::new(1 << 20);
        let next = || {
            let (commands, _) = batcher.next_entry(room)?;
            Some(
                commands
                    .into_iter()
                    .map(|(command, _)| command)
                    .collect::<Vec<_>>(),
            )
        };
        let in_flight = [1, 2].map(|n| batcher.admit(decline(n)));
        assert!(
            in_flight
                .iter()
                .all(|it| matches!(it, Admission::Alone(..)))
        );
        for n in [3, 4, 10_000] {
            assert!(matches!(batcher.admit(decline(n)), Admission::Queued(_)));
        }
        assert_eq!(next(), None);

        drop(in_flight);
        assert_eq!(batcher.changed.notified().now_or_never(), Some(()));
        assert!(matches!(batcher.admit(decline(5)), Admission::Queued(_)));
        assert_eq!(next(), Some(vec![decline(3), decline(4)]));
        assert_eq!(next(), Some(vec![decline(10_000)]));
        assert_eq!(next(), Some(vec![decline(5)]));
        assert_eq!(next(), None);
        assert!(matches!(batcher.admit(decline(6)), Admission::Alone(..)));
    }

    #[tokio::test]
    async fn an_abandoned_proposal_holds_its_guards_until_its_verdict() {
        let master = crate::api::testing::TestMaster::start().await;
        let leader = &master.leader;
        let n_proposals = || leader.consensus.backlog().proposals;
        let n_before = n_proposals();
        // Replication has its own thread, and may rarely have the verdict within the first poll.
        while leader
            .consensus
            .propose(decline(0).into())
            .now_or_never()
            .is_some()
        {}
        assert_eq!(n_proposals(), n_before + 1);

        let turns = Arc::new(tokio::sync::Semaphore::new(1));
        let turn = || Arc::clone(&turns).try_acquire_owned().ok();
        while leader
            .propose_batched(decline(0).into(), turn())
            .now_or_never()
            .is_some()
        {}
        assert_eq!(turns.available_permits(), 0);
        assert_eq!(leader.batcher.n_in_flight.load(Relaxed), 1);
        let freed = tokio::time::timeout(regency_testkit::wait::PATIENCE, turns.acquire()).await;
        assert!(freed.is_ok());
        assert_eq!(leader.batcher.n_in_flight.load(Relaxed), 0);
    }
}
