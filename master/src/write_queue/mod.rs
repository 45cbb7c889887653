//! The leader's queues of requests that write. Those that wait together share a log entry.
//!
//! A request brings a *plan*: a function that computes its change from a state, the *base*. Its *verdict* says whether
//! the change was committed.
//!
//! For example, three requests arrive during a commit. Each is then planned on a copy of the state that includes the
//! changes before it, and all three are committed as one entry. If the second is refused, the other two are not
//! affected.
//!
//! An *engine* is the loop that runs either the apps or the jobs, and writes in its own *rounds*. Its *catalog* is its
//! parsed view of a state.

mod entry;

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use regency_raft_store::ProposeError;
use regency_state::{Command, Refusal};
use regency_workload::store::Store;
use tokio::sync::{mpsc, oneshot};

use self::entry::EntryDraft;
pub(crate) use self::entry::{Change, PlanBase};
use crate::batcher::Batcher;
use crate::jobs::Jobs;
use crate::services::Services;

/// The maximum number of requests that are planned between two rounds of an engine.
const REQUESTS_MAX: usize = 256;

/// The reason why a planned change has not taken effect, or may not have.
#[derive(Debug, Clone)]
pub(crate) enum WriteFailure {
    /// The state machine refuses this change.
    Refused(Refusal),
    /// Another entry came between the plan and its commit.
    Outdated,
    Proposal(ProposeError),
    Panicked,
}

type VerdictSender = oneshot::Sender<Result<PlanBase, WriteFailure>>;

struct QueuedWrite {
    plan: Box<dyn Fn(&mut PlanBase) -> Change + Send>,
    reply: VerdictSender,
}

/// One queue for each engine, and one for all other writes.
#[derive(Debug)]
pub(crate) struct WriteQueues {
    source: PlanBaseSource,
    /// Each request holds a clone until its verdict, so the reference count gives the number of waiting requests.
    waiter_token: Arc<()>,
    services: mpsc::Sender<QueuedWrite>,
    jobs: mpsc::Sender<QueuedWrite>,
    other_writes: mpsc::Sender<QueuedWrite>,
}

/// The handles from which the newest base is read.
#[derive(Debug, Clone)]
struct PlanBaseSource {
    batcher: Batcher,
    services: Arc<Services>,
    jobs: Arc<Jobs>,
}

impl PlanBaseSource {
    fn newest(&self) -> Result<PlanBase, WriteFailure> {
        let not_leader = WriteFailure::Proposal(ProposeError::NotLeader { leader: None });
        // A plan can advance a catalog to a newer state, but not to an older one. So the state is read last.
        let (_, services) = self.services.feed.newest();
        Ok(PlanBase {
            services,
            jobs: self.jobs.last_catalog(),
            state: self.batcher.consensus().state().get().state.clone(),
            now: self.batcher.consensus().cluster_time().ok_or(not_leader)?,
        })
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl WriteQueues {
    pub(crate) fn start(batcher: &Batcher, services: &Arc<Services>, jobs: &Arc<Jobs>) -> Self {
        let source = PlanBaseSource {
            batcher: batcher.clone(),
            services: Arc::clone(services),
            jobs: Arc::clone(jobs),
        };
        let start = |engine| {
            let (sender, receiver) = mpsc::channel(REQUESTS_MAX);
            regency_runtime::spawn(commit_queued_writes(source.clone(), engine, receiver));
            sender
        };
        Self {
            // A queue only locks its engine and never calls it, so the casts turn both engines into `dyn Send`.
            services: start(Arc::clone(&services.engine) as _),
            jobs: start(Arc::clone(&jobs.engine) as _),
            // This queue has no engine to lock, so it gets a mutex of its own.
            other_writes: start(Arc::new(tokio::sync::Mutex::new(()))),
            source,
            waiter_token: Arc::default(),
        }
    }

    pub(crate) fn n_waiting(&self) -> usize {
        Arc::strong_count(&self.waiter_token) - 1
    }

    /// Commits a plan's change. Returns the plan's result, which may be an error, and the state right after the change.
    pub(crate) async fn commit<T: Send + 'static>(
        &self,
        store: Store,
        plan: impl Fn(&mut PlanBase) -> (Change, T) + Send + 'static,
    ) -> Result<(T, PlanBase), WriteFailure> {
        let _waiting = Arc::clone(&self.waiter_token);
        // A plan runs again if its change does not fit into the current entry. The result of its last run counts.
        let last_result = Arc::new(Mutex::new(None));
        let slot = Arc::clone(&last_result);
        let plan = Box::new(move |base: &mut PlanBase| {
            let (change, result) = plan(base);
            *lock(&slot) = Some(result);
            change
        });
        let queue = match store {
            Store::Services => &self.services,
            Store::Jobs => &self.jobs,
            _ => &self.other_writes,
        };
        let (reply, verdict) = oneshot::channel();
        queue
            .send(QueuedWrite { plan, reply })
            .await
            .map_err(|_| WriteFailure::Panicked)?;
        let after = verdict.await.map_err(|_| WriteFailure::Panicked)??;
        let result = lock(&last_result)
            .take()
            .expect("a plan precedes its verdict");
        Ok((result, after))
    }

    /// Like [`Self::commit`], but applies the change only to a copy of the state.
    pub(crate) fn preview<T>(
        &self,
        plan: impl Fn(&mut PlanBase) -> (Change, T),
    ) -> Result<(T, PlanBase), WriteFailure> {
        let mut base = self.source.newest()?;
        let (change, result) = plan(&mut base);
        base.apply(&change).map_err(WriteFailure::Refused)?;
        Ok((result, base))
    }
}

/// Commits a queue's entries one at a time. The engine is locked from planning to commit, so that its own writes do not
/// conflict with those of the requests. Only its lock is used, so its type is erased.
async fn commit_queued_writes(
    source: PlanBaseSource,
    engine: Arc<tokio::sync::Mutex<dyn Send>>,
    mut queue: mpsc::Receiver<QueuedWrite>,
) {
    let mut waiting = VecDeque::new();
    loop {
        if waiting.is_empty() {
            let Some(first) = queue.recv().await else {
                return;
            };
            waiting.push_back(first);
        }
        let _engine_guard = engine.lock().await;
        while waiting.len() < REQUESTS_MAX
            && let Ok(next) = queue.try_recv()
        {
            waiting.push_back(next);
        }
        let base_source = source.clone();
        let planning = regency_runtime::spawn_blocking(move || {
            (plan_entry(&base_source, &mut waiting), waiting)
        });
        // A panic drops the senders of all waiting requests, and each request then fails with `Panicked`.
        let (entry, remaining) = planning.await.unwrap_or_default();
        waiting = remaining;
        let entry_verdict = match entry.command {
            None => Ok(()),
            Some(command) => match source.batcher.propose(command).await {
                Ok(verdict) => verdict.map(drop).map_err(|_| WriteFailure::Outdated),
                Err(error) => Err(WriteFailure::Proposal(error)),
            },
        };
        for (reply, own_verdict) in entry.replies {
            // A failure of the entry overrides the request's own verdict.
            send_verdict(reply, entry_verdict.clone().and(own_verdict));
        }
    }
}

fn send_verdict(reply: VerdictSender, verdict: Result<PlanBase, WriteFailure>) {
    // The client of the request may have disconnected.
    drop(reply.send(verdict));
}

#[derive(Default)]
struct PlannedEntry {
    /// `None` if no request changes anything.
    command: Option<Command>,
    /// Replies that wait for the commit. Even a refusal is valid only if the changes before it are committed.
    replies: Vec<(VerdictSender, Result<PlanBase, WriteFailure>)>,
}

/// Takes as many requests as fit into one entry.
fn plan_entry(source: &PlanBaseSource, waiting: &mut VecDeque<QueuedWrite>) -> PlannedEntry {
    let mut base = match source.newest() {
        Ok(base) => base,
        Err(failure) => {
            for write in waiting.drain(..) {
                send_verdict(write.reply, Err(failure.clone()));
            }
            return PlannedEntry::default();
        }
    };
    let mut draft = EntryDraft::new(source.batcher.consensus().proposal_bytes_max());
    let mut replies = Vec::new();
    waiting.retain(|write| !write.reply.is_closed());
    while !draft.is_full()
        && let Some(write) = waiting.pop_front()
    {
        let mut after = base.clone();
        let verdict = match catch_unwind(AssertUnwindSafe(|| (write.plan)(&mut after))) {
            Err(_) => Err(WriteFailure::Panicked),
            Ok(change) if change.is_empty() => Ok(after),
            Ok(change) if !draft.has_room(&change) => {
                // The request is planned again as the first of the next entry.
                waiting.push_front(write);
                break;
            }
            Ok(change) => match after.apply(&change) {
                Ok(()) => {
                    draft.add(change);
                    Ok(after)
                }
                Err(refusal) => Err(WriteFailure::Refused(refusal)),
            },
        };
        if let Ok(after) = &verdict {
            base = after.clone();
        }
        if draft.is_empty() {
            // The verdict depends on no uncommitted change, so it need not wait.
            send_verdict(write.reply, verdict);
        } else {
            replies.push((write.reply, verdict));
        }
    }
    let command = draft.into_command();
    PlannedEntry { command, replies }
}
