//! Drives the engine while this master leads.
//!
//! It is not one of the leader's duties, whose failure ends the term: one bad app would then depose every
//! leader in turn. After a failure it subscribes again. That entry follows all of its earlier proposals in
//! the log, so the state then shows what became of those whose outcome was unknown.

use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use regency_runtime::{Backoff, spawn_blocking};
use regency_services::engine::{Engine, Inputs, Round};
use regency_services::framework;
use regency_state::{Command, ExpireFilters, Refusal, WriteDocuments};
use regency_types::ClusterTime;
use tokio::time::{Instant, sleep, timeout};

use super::{AppRights, RoundReport, metrics};
use crate::api::{ApiCx, Session, SessionError};
use crate::leader::Leader;

/// After a round with nothing to do, so that the entries of other frameworks do not each cause one.
const IDLE_MIN: Duration = Duration::from_millis(20);
/// Back-offs end and agents attach without an entry.
const IDLE_MAX: Duration = Duration::from_millis(200);
const RESTART_FIRST: Duration = Duration::from_millis(100);
const RESTART_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Session(#[from] SessionError),
    #[error("an entry was refused: {0}")]
    Refused(Refusal),
    #[error("it panicked")]
    Panicked,
}

/// Runs the engine in each term that this master leads, from the first document on.
pub(crate) async fn run(cx: ApiCx) {
    let (mut catalogs, mut terms) = (cx.services.feed.catalogs(), cx.leader.clone());
    if catalogs
        .wait_for(|(_, catalog)| catalog.is_used())
        .await
        .is_err()
    {
        return;
    }
    loop {
        let leader = terms.borrow_and_update().clone();
        if let Some(leader) = leader {
            tokio::select! {
                biased;
                () = leader.over() => {}
                never = supervise(&cx, &leader) => match never {},
            }
            cx.services.last_round.send_replace(None);
        }
        if terms.changed().await.is_err() {
            return;
        }
    }
}

async fn supervise(cx: &ApiCx, leader: &Arc<Leader>) -> Infallible {
    *cx.services.engine.lock().await = Engine::new(cx.ids.uuid());
    let mut backoff = Backoff::new(RESTART_FIRST, RESTART_MAX);
    loop {
        let began = Instant::now();
        let ended = AssertUnwindSafe(serve(cx, leader)).catch_unwind().await;
        let Err(error) = ended.unwrap_or(Err(Failure::Panicked));
        let catalog = cx.services.catalog(&cx.consensus);
        if let Some(app) = cx.services.engine.lock().await.set_culprit_aside(&catalog) {
            tracing::error!(%app, "service engine failed on an app; skipping the app until it is changed");
        }
        if began.elapsed() > RESTART_MAX {
            backoff.reset();
        }
        // Reported afterwards: if the cause was the end of the term, this is never reached.
        sleep(backoff.next_delay()).await;
        tracing::warn!(%error, "restarting service engine");
        ::metrics::counter!(metrics::ENGINE_RESTARTS).increment(1);
    }
}

async fn serve(cx: &ApiCx, leader: &Arc<Leader>) -> Result<Infallible, Failure> {
    let state = leader.state().state.clone();
    let id = framework::id(&state);
    let (roles, suppressed) = match state.framework(&id) {
        Some(known) => (
            known.spec.roles.clone(),
            known.suppressed.iter().cloned().collect(),
        ),
        None => {
            let role = &cx.services.flags.service_role;
            ([role.clone()].into(), vec![role.clone()])
        }
    };
    drop(state);
    let (session, closed) =
        Session::subscribe(cx, leader, framework::info(&id, &roles), suppressed).await?;
    let rounds = async {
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
    tokio::select! {
        () = closed => Err(SessionError::Closed.into()),
        failed = rounds => failed,
    }
}

/// Decides a round and carries it out. Returns whether there was anything to do.
async fn round(cx: &ApiCx, leader: &Arc<Leader>, session: &Session) -> Result<bool, Failure> {
    let mut engine = Arc::clone(&cx.services.engine).lock_owned().await;
    let now = cx.consensus.cluster_time().ok_or(SessionError::Closed)?;
    let (owned_cx, owned_leader) = (cx.clone(), Arc::clone(leader));
    let decided =
        spawn_blocking(move || (decide(&owned_cx, &owned_leader, &mut engine, now), engine));
    let (round, _locked) = decided.await.map_err(|_| Failure::Panicked)?;
    let has_work = !round.is_empty();
    let Round {
        calls,
        writes,
        needs_entry,
    } = round;
    let calls = calls
        .into_iter()
        .map(|call| session.call(call.into_wire(leader.cluster, &session.framework)));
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
            Err(refusal) => return Err(Failure::Refused(refusal)),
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
            .map_err(Failure::Refused)?;
    }
    Ok(has_work)
}

fn decide(cx: &ApiCx, leader: &Leader, engine: &mut Engine, now: ClusterTime) -> Round {
    let (began, index) = (Instant::now(), leader.state().index);
    let round = engine.round(Inputs {
        catalog: &cx.services.catalog(&cx.consensus),
        is_attached: &|agent| leader.attachments.is_attached(agent),
        authorize: &|it| AppRights(cx.access.caller(it.author.as_deref())).check(&it.app.run_as()),
        region: super::region(leader),
        default_roles: cx.services.flags.accepted_resource_roles_default_behavior,
        versions_max: cx.services.flags.service_versions_kept.into(),
        now,
        wall: cx.clock.wall(),
    });
    let report = RoundReport {
        index,
        queue: engine.queue().cloned().collect(),
        set_aside: engine.set_aside(),
    };
    cx.services.last_round.send_replace(Some(Arc::new(report)));
    ::metrics::histogram!(metrics::ROUND_SECONDS).record(began.elapsed());
    round
}
