//! The leader's duty that runs the rounds of the service engine.
//!
//! It is restarted after a failure, since ending the term would let one bad app depose every leader in turn. It then
//! subscribes again. That entry follows all of its earlier proposals in the log, so the state then shows what became
//! of those whose outcome was unknown.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use regency_auth::Access;
use regency_raft_store::Consensus;
use regency_runtime::{IdGenerator, spawn_blocking};
use regency_services::engine::{Engine, Inputs, Round};
use regency_state::{Command, ExpireFilters, Refusal, WriteDocuments};
use regency_types::ClusterTime;
use regency_workload::framework::SERVICES;
use tokio::time::{Instant, sleep, timeout};

use super::{RoundReport, Services};
use crate::leader::{Leader, Restartable};
use crate::metrics::services::{ENGINE_RESTARTS, ROUND_SECONDS};
use crate::scheduler::session::{BuiltinSession, SessionError};
use crate::workload::{self, EngineError, WorkloadRights};

/// After a round with nothing to do, so that the entries of other frameworks do not each cause one.
const IDLE_MIN: Duration = Duration::from_millis(20);
/// Back-offs end and agents attach without an entry.
const IDLE_MAX: Duration = Duration::from_millis(200);

/// The handles that the engine's rounds need beside the leader.
#[derive(Debug, Clone)]
pub(crate) struct EngineDriver {
    pub(crate) services: Arc<Services>,
    pub(crate) consensus: Consensus,
    pub(crate) ids: Arc<dyn IdGenerator>,
    pub(crate) access: Access,
}

/// Clears the report of the last round when a term ends.
struct ReportGuard(Arc<Services>);

impl Drop for ReportGuard {
    fn drop(&mut self) {
        self.0.last_round.send_replace(None);
    }
}

impl Restartable for EngineDriver {
    type Error = EngineError;

    /// Waits for the first document, so that a cluster without apps has no framework for them.
    async fn begin_term(&self) -> impl Send {
        let mut catalogs = self.services.feed.catalogs();
        let is_used = catalogs.wait_for(|(_, it)| it.is_used()).await.is_ok();
        assert!(is_used, "the sender is part of `self.services`");
        *self.services.engine.lock().await = Engine::new(self.ids.uuid());
        ReportGuard(Arc::clone(&self.services))
    }

    async fn run(&self, leader: &Arc<Leader>) -> Result<Infallible, EngineError> {
        tokio::select! {
            biased;
            failed = serve(self, leader) => failed,
            failed = super::auto_rollback::run(self, leader) => failed,
        }
    }

    async fn recover(&self) {
        let catalog = self.services.catalog(&self.consensus);
        if let Some(app) = self
            .services
            .engine
            .lock()
            .await
            .set_culprit_aside(&catalog)
        {
            tracing::error!(%app, "service engine failed on an app; skipping the app until it is changed");
        }
    }

    fn report_restart(&self, error: Option<EngineError>) {
        let error = error.unwrap_or(EngineError::Panicked);
        tracing::warn!(%error, "restarting service engine");
        ::metrics::counter!(ENGINE_RESTARTS).increment(1);
    }
}

async fn serve(cx: &EngineDriver, leader: &Arc<Leader>) -> Result<Infallible, EngineError> {
    let rounds = |session: BuiltinSession| async move {
        let mut catalogs = cx.services.feed.catalogs();
        loop {
            catalogs.mark_unchanged();
            if !round(cx, leader, &session).await? {
                sleep(IDLE_MIN).await;
                // Either way it is time for the next.
                let _ = timeout(IDLE_MAX, catalogs.changed()).await;
            }
        }
    };
    workload::while_subscribed(
        SERVICES,
        &cx.services.flags.service_role,
        &cx.ids,
        leader,
        rounds,
    )
    .await
}

/// Decides a round and carries it out. Returns whether there was anything to do.
async fn round(
    cx: &EngineDriver,
    leader: &Arc<Leader>,
    session: &BuiltinSession,
) -> Result<bool, EngineError> {
    let mut engine = Arc::clone(&cx.services.engine).lock_owned().await;
    let now = cx.consensus.cluster_time().ok_or(SessionError::Closed)?;
    let (owned_cx, owned_leader) = (cx.clone(), Arc::clone(leader));
    let decided =
        spawn_blocking(move || (decide(&owned_cx, &owned_leader, &mut engine, now), engine));
    let (round, _locked) = decided.await.map_err(|_| EngineError::Panicked)?;
    let has_work = !round.is_empty();
    let Round {
        calls,
        writes,
        needs_entry,
    } = round;
    let calls = calls
        .into_iter()
        .map(|call| session.call(call.into_wire(leader.cluster, SERVICES, &session.framework)));
    join_all(calls)
        .await
        .into_iter()
        .collect::<Result<(), _>>()?;
    if !writes.is_empty() {
        let verdict = cx
            .consensus
            .propose(Command::WriteDocuments(WriteDocuments { writes }))
            .await;
        match verdict.map_err(SessionError::from)? {
            // By a request whose client left before the commit. The next round sees it.
            Ok(_) | Err(Refusal::DocumentChanged(_)) => {}
            Err(refusal) => return Err(EngineError::Refused(refusal)),
        }
    }
    if needs_entry {
        // As the leader's probe: it changes nothing that is not due anyway.
        let verdict = cx
            .consensus
            .propose(Command::ExpireFilters(ExpireFilters))
            .await;
        verdict
            .map_err(SessionError::from)?
            .map_err(EngineError::Refused)?;
    }
    Ok(has_work)
}

fn decide(cx: &EngineDriver, leader: &Leader, engine: &mut Engine, now: ClusterTime) -> Round {
    let (began, index) = (Instant::now(), leader.state().index);
    let round = engine.round(Inputs {
        catalog: &cx.services.catalog(&cx.consensus),
        is_attached: &|agent| leader.attachments.is_attached(agent),
        authorize: &|it| {
            WorkloadRights(cx.access.caller(it.author.as_deref())).check_launch(
                &it.app.run_as(),
                &leader.state().state,
                &leader.config.secret_keys,
            )
        },
        region: workload::region(leader),
        default_roles: cx.services.flags.accepted_resource_roles_default_behavior,
        versions_max: cx.services.flags.service_versions_kept.into(),
        now,
        wall: leader.clock.wall(),
    });
    let report = RoundReport {
        index,
        queue: engine.queue().cloned().collect(),
        set_aside: engine.set_aside(),
    };
    cx.services.last_round.send_replace(Some(Arc::new(report)));
    ::metrics::histogram!(ROUND_SECONDS).record(began.elapsed());
    round
}
