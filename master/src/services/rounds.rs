//! The rounds of the service engine at the leader.
//!
//! The leader runs the service engine in a loop. In each *round*, the engine reads the *catalog*, which is its view of
//! the apps in the newest replicated state, and decides what to do. This module supplies the engine's inputs, commits
//! its decisions, and sets the pause before the next round.
//!
//! The resources that an app waits for are its *demand*. This module publishes the demands to the *planner*, which
//! assigns offers to them.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use regency_auth::Access;
use regency_planner::{Assignments, StopPermission};
use regency_runtime::IdGenerator;
use regency_services::Catalog;
use regency_services::engine::{Engine, Round, RoundInputs};
use regency_state::{ClaimChange, Command, ExpireFilters, Transaction, WriteDocuments};
use regency_types::ClusterTime;
use regency_workload::Call;
use regency_workload::framework::{BuiltinFramework, SERVICES};
use tokio::time::Instant;

use super::{RoundReport, Services};
use crate::leader::Leader;
use crate::metrics::services::{ENGINE_RESTARTS, ROUND_SECONDS};
use crate::workload::driver::{NextRound, OnNewEntry, Pace, RoundContext, Rounds};
use crate::workload::{self, EngineError, WorkloadRights};

/// The longest pause between rounds while no app is waiting. The engine has to poll, because no log entry wakes it when
/// an agent connects or when a back-off (the delay of launches after a failure) ends.
const IDLE_MAX: Duration = Duration::from_millis(200);

/// The longest pause grows by this much for each waiting app, unless one is in a back-off. Apps that wait only for
/// resources need no polling, because the planner wakes the engine for them.
const PAUSE_PER_APP: Duration = Duration::from_millis(2);
/// The largest number of waiting apps that count towards the pause.
const PAUSE_APPS_MAX: usize = 400;

/// The handles that the engine's rounds need beside the leader.
#[derive(Debug, Clone)]
pub(crate) struct ServiceRounds {
    pub(crate) services: Arc<Services>,
    pub(crate) ids: Arc<dyn IdGenerator>,
    pub(crate) access: Access,
}

impl Rounds for ServiceRounds {
    const NAME: &str = "service engine";
    const RESTART_COUNTER: &str = ENGINE_RESTARTS;
    type Memory = ();

    fn framework(&self) -> Option<(BuiltinFramework, &str)> {
        Some((SERVICES, &self.services.flags.service_role))
    }

    fn pace(&self) -> Pace<'_> {
        // If any app is in a back-off, no app extends the pause. Otherwise the end of the back-off would be noticed
        // late.
        let waiting_without_backoffs = self.services.waiting().filter(|it| !it.has_backoffs());
        let n_apps =
            waiting_without_backoffs.map_or(0, |it| it.queue().take(PAUSE_APPS_MAX).count());
        Pace {
            pause_max: IDLE_MAX + PAUSE_PER_APP * n_apps as u32,
            // A new log entry ends the pause, but after an idle round only with a short delay, because most entries
            // concern other frameworks.
            on_new_entry: OnNewEntry::Wake {
                undelayed_rounds: 0,
            },
            wake_signal: Some(&self.services.offers_assigned),
        }
    }

    /// Waits until the cluster has an app or a group, and then creates the engine for this term. Otherwise a cluster
    /// that never uses apps would still register the built-in framework that runs them.
    async fn begin_term(&self) {
        let mut catalogs = self.services.feed.catalogs();
        let is_used = catalogs.wait_for(|(_, it)| it.is_used()).await.is_ok();
        assert!(is_used, "the sender is part of `self.services`");
        *self.services.engine.lock().await = Engine::new(self.ids.uuid());
    }

    fn end_term(&self) {
        self.services.last_round.send_replace(None);
    }

    async fn round(&self, cx: &RoundContext, (): &mut ()) -> Result<NextRound, EngineError> {
        let mut engine = Arc::clone(&self.services.engine).lock_owned().await;
        let rounds = self.clone();
        // Read before the catalog, so that the catalog contains every offer that the report names.
        let planner = cx.leader.planner_report();
        let seen = self
            .services
            .feed
            .followed(&cx.leader.consensus.state())
            .await;
        // The guard moves to the deciding thread and back, so the engine stays locked until the round is committed.
        let decision = cx.spawn_decision(move |leader, now| {
            (
                decide_and_publish(
                    &rounds,
                    leader,
                    &mut engine,
                    &planner.assignments,
                    seen,
                    now,
                ),
                engine,
            )
        });
        let (round, _engine_guard) = decision.await?;
        let had_work = carry_out_round(cx, round).await?;
        Ok(if had_work {
            NextRound::Immediately
        } else {
            NextRound::AfterPause
        })
    }

    /// After a round has panicked, makes later rounds skip the app that the engine was working on.
    async fn recover(&self, leader: &Leader) {
        let catalog = self.services.catalog(&leader.consensus);
        let mut engine = self.services.engine.lock().await;
        if let Some(app) = engine.set_culprit_aside(&catalog) {
            tracing::error!(%app, "service engine failed on an app; skipping the app until it is changed");
        }
    }
}

/// Makes the calls and commits the changes that the engine has decided on. Returns whether anything was done.
async fn carry_out_round(cx: &RoundContext, round: Round) -> Result<bool, EngineError> {
    let mut had_work =
        !round.calls.is_empty() || !round.writes.is_empty() || round.needs_timestamp_entry;
    let session = cx.session();
    let to_wire = |call: Call| call.into_wire(cx.leader.cluster, SERVICES, &session.framework);
    session
        .call_all(round.calls.into_iter().map(to_wire).collect())
        .await?;
    had_work |= commit_stops(cx, round.stops).await?;
    had_work |= commit_withdrawals(cx, round.withdrawals).await?;
    let writes = round.writes;
    if !writes.is_empty() {
        cx.commit(Command::WriteDocuments(WriteDocuments { writes }))
            .await?;
    }
    if round.needs_timestamp_entry {
        // The engine needs only the timestamp of a new log entry, for example to end an instance's warm-up. This
        // command is harmless: it only removes expired filters.
        cx.commit(Command::ExpireFilters(ExpireFilters)).await?;
    }
    Ok(had_work)
}

/// Kills instances, each in one entry with the claim that keeps resources for its successor. Returns whether any was
/// accepted.
async fn commit_stops(cx: &RoundContext, stops: Vec<StopPermission>) -> Result<bool, EngineError> {
    let session = cx.session();
    let commits = stops.into_iter().map(|stop| {
        let kill = Call::Kill(stop.task).into_wire(cx.leader.cluster, SERVICES, &session.framework);
        let writes = Vec::new();
        let claims = vec![ClaimChange::Put(stop.claim)];
        session.transact(vec![kill], writes, claims)
    });
    let mut is_any_accepted = false;
    for verdict in join_all(commits).await {
        match verdict? {
            Ok(()) => is_any_accepted = true,
            // Other work has taken the claimed resources. The planner looks for others.
            Err(failure) => tracing::debug!(%failure, "stop of an instance refused"),
        }
    }
    Ok(is_any_accepted)
}

/// Removes instances from DNS names and routes, some time before their kills. Returns whether any was accepted.
async fn commit_withdrawals(
    cx: &RoundContext,
    withdrawals: Vec<Transaction>,
) -> Result<bool, EngineError> {
    let commits = withdrawals
        .into_iter()
        .map(|it| cx.commit(Command::Transaction(it)));
    let mut is_any_accepted = false;
    for verdict in join_all(commits).await {
        match verdict {
            Ok(()) => is_any_accepted = true,
            Err(EngineError::Refused(refusal)) => {
                tracing::debug!(%refusal, "withdrawal of an instance refused")
            }
            Err(error) => return Err(error),
        }
    }
    Ok(is_any_accepted)
}

/// Lets the engine decide a round, publishes its report, and notifies the planner if the demands have changed.
fn decide_and_publish(
    rounds: &ServiceRounds,
    leader: &Leader,
    engine: &mut Engine,
    assignments: &Assignments,
    (index, catalog): (u64, Catalog),
    now: ClusterTime,
) -> Round {
    let start = Instant::now();
    let round = engine.round(RoundInputs {
        catalog: &catalog,
        is_attached: &|agent| leader.attachments.is_attached(agent),
        // An app is launched with the rights of the principal that wrote its definition.
        authorize: &|definition| {
            let author = rounds.access.caller(definition.author.as_deref());
            WorkloadRights(author).check_launch(
                &definition.app.run_as(),
                &leader.state().state,
                &leader.config.secret_keys,
            )
        },
        assignments,
        region: workload::region(leader),
        default_roles: rounds
            .services
            .flags
            .accepted_resource_roles_default_behavior,
        versions_max: rounds.services.flags.service_versions_kept.into(),
        now,
        wall: leader.clock.wall(),
    });
    // Note the time if the round drops old versions of apps because the document store is short of room.
    if round.prunes_for_room {
        rounds.services.last_pruning.send_replace(Some(now));
    }
    let waiting = engine.waiting().cloned().unwrap_or_default();
    let has_new_demands = rounds
        .services
        .waiting()
        .is_none_or(|previous| waiting.differs_from(&previous));
    let report = RoundReport {
        index,
        waiting,
        set_aside: engine.set_aside(),
    };
    rounds
        .services
        .last_round
        .send_replace(Some(Arc::new(report)));
    if has_new_demands {
        leader.allocation_requests.request_round_for_demands();
    }
    ::metrics::histogram!(ROUND_SECONDS).record(start.elapsed());
    round
}
