//! The leader's duty that batches commands into shared log entries. Reports, acknowledgements, declines and revives
//! use one queue, and agent registrations another.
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
use regency_raft_store::ProposeError;
use regency_runtime::run_to_completion;
use regency_state::{
    BatchedCommand, Command, FEATURE_LEVEL_SCALE, FEATURE_LEVEL_SHARED_STORE, Verdict,
};
use tokio::sync::{Notify, OwnedSemaphorePermit, oneshot};

use super::Leader;
use super::batchable::Batchable;

/// With two, one entry is replicated while the other is applied.
const ENTRIES_IN_FLIGHT_MAX: usize = 2;

type VerdictSender = oneshot::Sender<Result<Verdict, ProposeError>>;

/// The commands that wait for an entry. The queue is bounded by the admission permits of agents and the call queue of
/// frameworks.
#[derive(Debug)]
pub(super) struct Batcher<C> {
    waiting: Mutex<VecDeque<(C, VerdictSender)>>,
    /// Incremented only under the lock of `waiting`.
    n_in_flight: AtomicUsize,
    slot_freed: Notify,
}

impl<C> Default for Batcher<C> {
    fn default() -> Self {
        Self {
            waiting: Mutex::default(),
            n_in_flight: AtomicUsize::default(),
            slot_freed: Notify::new(),
        }
    }
}

/// Counts one entry as in flight until it is dropped.
struct InFlightSlot<C: Batchable>(Arc<Batcher<C>>);

/// The commands of one entry, each with the channel for its verdict, and the slot that counts the entry as in flight.
type BatchEntry<C> = (Vec<(C, VerdictSender)>, InFlightSlot<C>);

impl<C: Batchable> Drop for InFlightSlot<C> {
    fn drop(&mut self) {
        self.0.n_in_flight.fetch_sub(1, Relaxed);
        if self.0.n_waiting() > 0 {
            self.0.slot_freed.notify_one();
        }
    }
}

/// Whether a command is proposed immediately, or waits for a batch.
enum Admission<C: Batchable> {
    Alone(C, InFlightSlot<C>),
    Queued(oneshot::Receiver<Result<Verdict, ProposeError>>),
}

impl<C: Batchable> Batcher<C> {
    fn waiting(&self) -> MutexGuard<'_, VecDeque<(C, VerdictSender)>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn n_waiting(&self) -> usize {
        self.waiting().len()
    }

    fn take_slot(self: &Arc<Self>) -> Option<InFlightSlot<C>> {
        if self.n_in_flight.load(Relaxed) >= ENTRIES_IN_FLIGHT_MAX {
            return None;
        }
        self.n_in_flight.fetch_add(1, Relaxed);
        Some(InFlightSlot(Arc::clone(self)))
    }

    fn admit(self: &Arc<Self>, command: C) -> Admission<C> {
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

    /// The commands of the next entry, if any wait and another entry may be proposed now.
    fn next_entry(self: &Arc<Self>, mut capacity: BatchRoom) -> Option<BatchEntry<C>> {
        let mut waiting = self.waiting();
        if waiting.is_empty() {
            return None;
        }
        let slot = self.take_slot()?;
        let mut n_fitting: usize = 0;
        for (command, _) in waiting.iter() {
            let fits = command.try_reserve_room(&mut capacity);
            if !fits {
                break;
            }
            n_fitting += 1;
        }
        // A first command that is too large for a batch gets an entry of its own.
        Some((waiting.drain(..n_fitting.max(1)).collect(), slot))
    }
}

impl Leader {
    /// As `Consensus::propose`, but the command may share its entry with others.
    /// `permit` is held until the verdict, also if the caller stops waiting.
    pub(crate) async fn propose_batched(
        &self,
        command: Command,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<Verdict, ProposeError> {
        // Each kind of batch needs the feature level from which all masters can apply it.
        let level = self.state().state.feature_level();
        match command {
            Command::RegisterAgent(registration) if level >= FEATURE_LEVEL_SHARED_STORE => {
                let verdict = self
                    .propose_through(&self.registration_batcher, registration, permit)
                    .await?;
                self.load.registrations().count(self.clock.monotonic_ms());
                Ok(verdict)
            }
            command if level >= FEATURE_LEVEL_SCALE => match BatchedCommand::try_from(command) {
                Ok(command) => self.propose_through(&self.batcher, command, permit).await,
                Err(command) => self.propose_alone(*command, permit).await,
            },
            command => self.propose_alone(command, permit).await,
        }
    }

    async fn propose_through<C: Batchable>(
        &self,
        batcher: &Arc<Batcher<C>>,
        command: C,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<Verdict, ProposeError> {
        let verdict = match batcher.admit(command) {
            Admission::Alone(command, slot) => {
                return self
                    .propose_alone(command.into_command(), (permit, slot))
                    .await;
            }
            Admission::Queued(verdict) => run_to_completion(async move {
                let _permit = permit;
                verdict.await.unwrap_or(Err(ProposeError::Unknown))
            }),
        };
        tokio::select! {
            biased;
            verdict = verdict => verdict,
            () = self.term_ended() => Err(ProposeError::Unknown),
        }
    }

    /// Proposes a command in an entry of its own. `guards` are held until the verdict, also if the caller stops waiting.
    async fn propose_alone(
        &self,
        command: Command,
        guards: impl Send + 'static,
    ) -> Result<Verdict, ProposeError> {
        let consensus = self.consensus.clone();
        let verdict = run_to_completion(async move {
            let _guards = guards;
            consensus.propose(command).await
        });
        verdict.await
    }
}

/// Runs until the term ends.
pub(super) async fn run(leader: Arc<Leader>) {
    tokio::join!(biased; serve(&leader, &leader.batcher), serve(&leader, &leader.registration_batcher));
}

async fn serve<C: Batchable>(leader: &Leader, batcher: &Arc<Batcher<C>>) {
    let capacity = BatchRoom::new(leader.consensus.proposal_bytes_max());
    let mut in_flight = FuturesUnordered::new();
    loop {
        while let Some((commands, slot)) = batcher.next_entry(capacity) {
            in_flight.push(commit(leader, commands, slot));
        }
        tokio::select! {
            () = batcher.slot_freed.notified() => {}
            Some(()) = in_flight.next() => {}
        }
    }
}

async fn commit<C: Batchable>(
    leader: &Leader,
    commands: Vec<(C, VerdictSender)>,
    _slot: InFlightSlot<C>,
) {
    let (commands, replies): (Vec<_>, Vec<_>) = commands.into_iter().unzip();
    for (reply, result) in replies.into_iter().zip(propose_all(leader, commands).await) {
        // The caller may have gone.
        let _ = reply.send(result);
    }
}

async fn propose_all<C: Batchable>(
    leader: &Leader,
    commands: Vec<C>,
) -> Vec<Result<Verdict, ProposeError>> {
    let consensus = &leader.consensus;
    if commands.len() > 1 {
        match consensus.propose(C::batch(commands.clone())).await {
            Ok(Ok(outcome)) => return C::results(&commands, outcome, &leader.state().state),
            // The batch changed nothing. Each command is retried alone, so that one bad command does not fail the
            // others.
            Ok(Err(_)) | Err(ProposeError::TooLarge { .. }) => {}
            Err(error) => return vec![Err(error); commands.len()],
        }
    }
    join_all(
        commands
            .into_iter()
            .map(|it| consensus.propose(it.into_command())),
    )
    .await
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use regency_state::model::AgentSpec;
    use regency_state::{DeclineOffers, Outcome, RegisterAgent};
    use regency_types::{AgentEpoch, BootId, ClusterId, DurationMs, OfferId};

    use super::*;

    fn decline(n_offers: u64) -> BatchedCommand {
        BatchedCommand::DeclineOffers(DeclineOffers {
            framework: ClusterId(1).framework_id(1),
            offers: (0..n_offers).map(OfferId).collect(),
            refuse_for: DurationMs(0),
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
        assert_eq!(batcher.slot_freed.notified().now_or_never(), Some(()));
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

    #[tokio::test]
    async fn each_registration_of_a_batch_gets_its_own_id_unless_another_has_superseded_it() {
        let master = crate::api::testing::TestMaster::start().await;
        let leader = &master.leader;
        let registration = |(epoch, host): (u128, u8)| RegisterAgent {
            epoch: AgentEpoch(epoch),
            boot: BootId(1),
            spec: AgentSpec {
                info: bytes::Bytes::new(),
                hostname: format!("host{host}"),
                address: format!("10.0.9.{host}:5051"),
                total: crate::query::fixture::resources("cpus:1"),
                version: String::new(),
                abilities: Vec::new(),
            },
        };
        let registrations = [(101, 1), (102, 2), (103, 1)].map(registration);
        let results = propose_all(leader, registrations.to_vec()).await;
        let applied = leader.state();
        let epochs = results.iter().map(|result| match result {
            Ok(Ok(Outcome::AgentRegistered { agent })) => Some(applied.state.agent(agent)?.epoch),
            _ => None,
        });
        let expected = [None, Some(AgentEpoch(102)), Some(AgentEpoch(103))];
        assert_eq!(epochs.collect::<Vec<_>>(), expected);
        assert!(matches!(results[0], Err(ProposeError::Unknown)));
    }
}
