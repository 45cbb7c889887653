//! The rounds of the job engine at the leader.
//!
//! In a *round*, the engine decides from the newest state, and this module carries its decisions out. The leader is
//! *outvoted* if a majority of the voters agrees on a time of day other than its own. No schedule fires then, so a
//! leader that has schedules and stays outvoted transfers leadership to a master of that majority.
//!
//! The *catalog* is the parsed view of the stored jobs and runs. The *planner* finds room for the *demands* of waiting
//! runs, that is, the resources that they need.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};
use regency_jobs::engine::{Engine, Inputs, Round};
use regency_state::State;
use regency_types::{ClusterTime, NodeId};
use regency_workload::Call;
use regency_workload::document::JOBS_PREFIX;
use regency_workload::framework::{BuiltinFramework, JOBS};
use tokio::time::{Instant, timeout};

use super::clock::ClockAgreement;
use super::{Jobs, RoundReport};
use crate::leader::Leader;
use crate::metrics::jobs::{ENGINE_RESTARTS, ROUND_SECONDS, STDERR_LOST, TRANSACTIONS_REFUSED};
use crate::scheduler::session::TransactionFailure;
use crate::workload::EngineError;
use crate::workload::driver::{NextRound, OnNewEntry, Pace, RoundContext, Rounds};

/// After this many idle rounds, new log entries are assumed to concern other frameworks, and no longer start a round
/// immediately.
const IDLE_ROUNDS: u32 = 4;
/// The longest pause between rounds: due times, delays and timeouts expire without a log entry.
const IDLE_MAX: Duration = Duration::from_millis(100);
/// For how long a leader is outvoted on the time before it transfers leadership. Reports of clocks are seconds old.
const OUTVOTED_MAX: Duration = Duration::from_secs(5);

/// The handles that the engine's rounds need beside the leader.
#[derive(Debug, Clone)]
pub(crate) struct JobRounds {
    pub(crate) jobs: Arc<Jobs>,
}

/// The result of a round that was carried out.
struct RoundOutcome {
    /// Whether the next round follows without a pause.
    has_work: bool,
    /// The master that should lead instead, if there are schedules and this leader is outvoted.
    successor: Option<NodeId>,
}

enum CommitOutcome {
    NothingToCommit,
    Committed,
    TransactionRefused(TransactionFailure),
}

impl Rounds for JobRounds {
    const NAME: &str = "job engine";
    const RESTART_COUNTER: &str = ENGINE_RESTARTS;
    /// The time since which this leader's clock is outvoted.
    type Memory = Option<Instant>;

    fn framework(&self) -> Option<(BuiltinFramework, &str)> {
        Some((JOBS, &self.jobs.flags.job_role))
    }

    fn pace(&self) -> Pace<'_> {
        Pace {
            pause_max: IDLE_MAX,
            on_new_entry: OnNewEntry::Wake {
                undelayed_rounds: IDLE_ROUNDS,
            },
            wake_signal: Some(&self.jobs.changed),
        }
    }

    /// Waits until something about jobs is stored, so that a cluster without jobs gets no built-in framework for them.
    /// The wait also ends if that framework exists: after a restore, agents may bring it with its tasks.
    async fn begin_term(&self) {
        let states = self.jobs.consensus.state();
        let is_needed = |state: &State| {
            state.documents(JOBS_PREFIX).next().is_some() || JOBS.current(state).is_some()
        };
        while !is_needed(&states.get().state) {
            // Also polls, because a write that the previous leader proposed is applied without a notification.
            let _ = timeout(Duration::from_secs(1), self.jobs.changed.notified()).await;
        }
        *self.jobs.engine.lock().await = Engine::default();
    }

    fn end_term(&self) {
        self.jobs.last_round.send_replace(None);
    }

    async fn round(
        &self,
        cx: &RoundContext,
        outvoted_since: &mut Option<Instant>,
    ) -> Result<NextRound, EngineError> {
        let RoundOutcome {
            has_work,
            successor,
        } = self.commit_round(cx).await?;
        if let Some(successor) = successor {
            let since = *outvoted_since.get_or_insert_with(Instant::now);
            if since.elapsed() >= OUTVOTED_MAX {
                *outvoted_since = None;
                self.transfer_leadership(successor).await;
            }
        } else {
            *outvoted_since = None;
        }
        Ok(if has_work {
            NextRound::Immediately
        } else {
            NextRound::AfterPause
        })
    }

    async fn recover(&self, _: &Leader) {
        if let Some(job) = self.jobs.engine.lock().await.recover() {
            tracing::error!(%job, "job engine failed on a job; skipping the job until it is changed");
        }
    }
}

impl JobRounds {
    async fn transfer_leadership(&self, to: NodeId) {
        tracing::warn!(
            to = to.0,
            "clock differs from those of the other masters; transferring leadership so that schedules fire"
        );
        if let Err(error) = self.jobs.consensus.transfer_leader(to).await {
            tracing::warn!(to = to.0, %error, "cannot transfer leadership");
        }
    }

    /// Lets the engine decide a round, and carries it out.
    async fn commit_round(&self, cx: &RoundContext) -> Result<RoundOutcome, EngineError> {
        let mut engine = Arc::clone(&self.jobs.engine).lock_owned().await;
        let rounds = self.clone();
        // The guard moves to the deciding thread and back, so the engine stays locked until the round is committed.
        let decision = cx.spawn_decision(move |leader, now| {
            (
                decide_and_publish(&rounds, leader, &mut engine, now),
                engine,
            )
        });
        let ((round, clock_agreement), mut engine) = decision.await?;

        let has_work = match self.carry_out(cx, round).await? {
            CommitOutcome::NothingToCommit => false,
            CommitOutcome::Committed => {
                // Ended and launched attempts change the demands of runs, even if the set of waiting runs is the same.
                cx.leader.allocation_requests.request_round_for_demands();
                true
            }
            CommitOutcome::TransactionRefused(failure) => {
                report_refusal(&mut engine, &failure);
                // The transaction changed nothing, so the engine tries again only after the usual pause.
                false
            }
        };

        // An outvoted clock keeps schedules from firing. Without schedules, this master can go on leading.
        let successor = match clock_agreement {
            ClockAgreement::Outvoted(node) if engine.has_schedules() => Some(node),
            _ => None,
        };
        Ok(RoundOutcome {
            has_work,
            successor,
        })
    }

    /// Queues the requests to fetch the `stderr` files of tasks, and commits the transaction and the other calls
    /// concurrently.
    async fn carry_out(
        &self,
        cx: &RoundContext,
        round: Round,
    ) -> Result<CommitOutcome, EngineError> {
        let session = cx.session();
        let has_transaction = round.has_transaction();
        let has_work = has_transaction || !round.calls.is_empty();
        for request in round.stderr {
            if self.jobs.stderr_sender.try_send(request).is_err() {
                ::metrics::counter!(STDERR_LOST).increment(1);
            }
        }

        let to_wire = |call: Call| call.into_wire(cx.leader.cluster, JOBS, &session.framework);
        // Launches, kills and acknowledgements share one transaction with the documents that record them.
        // An outer error fails the round. An inner one is a refusal, which the engine handles.
        let transaction = async {
            if !has_transaction {
                return Ok(Ok(()));
            }
            let calls = round.atomic_calls.into_iter().map(to_wire).collect();
            session.transact(calls, round.writes, round.claims).await
        };
        // Calls about roles and unused offers are committed one by one.
        let separate_calls = join_all(
            round
                .calls
                .into_iter()
                .map(|call| session.call(to_wire(call))),
        );
        let (transaction_result, call_results) = join(transaction, separate_calls).await;
        call_results.into_iter().collect::<Result<(), _>>()?;

        Ok(match transaction_result? {
            Ok(()) if has_work => CommitOutcome::Committed,
            Ok(()) => CommitOutcome::NothingToCommit,
            Err(failure) => CommitOutcome::TransactionRefused(failure),
        })
    }
}

fn report_refusal(engine: &mut Engine, failure: &TransactionFailure) {
    tracing::debug!(%failure, "transaction of job engine refused");
    ::metrics::counter!(TRANSACTIONS_REFUSED).increment(1);
    engine.transaction_refused(match failure {
        TransactionFailure::InvalidTask { task, message } => Some((task, message)),
        TransactionFailure::Refused(_) => None,
    });
}

/// Lets the engine decide a round, publishes its report, and notifies the planner if the waiting runs may have changed.
fn decide_and_publish(
    JobRounds { jobs }: &JobRounds,
    leader: &Leader,
    engine: &mut Engine,
    now: ClusterTime,
) -> (Round, ClockAgreement) {
    // Read before the catalog, so that the catalog contains every offer that the planner has assigned to a run.
    let planner = leader.planner_report();
    let start = Instant::now();
    let catalog = jobs.catalog();
    let wall = jobs.clock.wall();
    let clock_agreement = jobs.clock_agreement(wall);
    let round = engine.round(Inputs {
        catalog: &catalog,
        is_attached: &|agent| leader.attachments.is_attached(agent),
        authorize: &|it| jobs.authorize(it),
        assignments: &planner.assignments,
        region: jobs.region.as_deref(),
        default_roles: jobs.default_roles,
        limits: jobs.limits,
        now,
        wall,
        is_wall_agreed: clock_agreement == ClockAgreement::Agreed,
    });
    if round.prunes_for_room {
        // The round removes runs early because the document store is short of space.
        jobs.last_pruning.send_replace(Some(now));
    }
    let report = RoundReport {
        n_queued: engine.n_queued(),
        skipped_jobs: engine.skipped_jobs().cloned().collect(),
        waiting: engine.waiting().clone(),
    };
    let previous_report = jobs.last_round.send_replace(Some(report));
    let are_waiting_runs_unchanged =
        previous_report.is_some_and(|it| it.waiting.is_copy_of(engine.waiting()));
    if !are_waiting_runs_unchanged {
        leader.allocation_requests.request_round_for_demands();
    }
    ::metrics::histogram!(ROUND_SECONDS).record(start.elapsed());
    (round, clock_agreement)
}
