//! The leader's exchanges with *peers*, the other clusters that can take runs of this cluster's jobs. Each peer has a
//! loop of its own, so a slow one delays no other.
//!
//! An *exchange* is one request to a peer, which places or stops runs there, and its response, which reports on them.
//! The *dispatcher* is the pure logic that prepares each request, and turns its response into document writes.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use http::Method;
use regency_api::routes;
use regency_jobs::federation::{Dispatcher, Exchange, ExchangeError, PeerResponse};
use regency_state::{Command, WriteDocuments};
use regency_workload::{Rights, Unrestricted};
use tokio::time::{Instant, sleep};

use super::PeerClusters;
use crate::jobs::{JobRounds, Jobs};
use crate::workload::driver::{NextRound, Pace, RoundContext, Rounds};
use crate::workload::{EngineError, WorkloadRights};

/// The pause between two exchanges doubles while nothing changes.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// How often new peers are looked for.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// Enough for any response: a peer stops adding reports at 256 KiB, and the largest report has less than 1 MiB.
const RESPONSE_BYTES_MAX: usize = 2 << 20;

/// The loops of all peers, in the form of an engine for the leader's workload driver.
///
/// The driver calls an engine's `round` repeatedly, and restarts the engine after a failure. The loops set their own
/// pace, so this engine has a single round that lasts until one of them fails.
#[derive(Clone)]
pub(crate) struct PeerRounds {
    pub(crate) clusters: Arc<PeerClusters>,
    pub(crate) jobs: Arc<Jobs>,
}

/// The loop of one peer.
#[derive(Clone)]
struct PeerLoop {
    rounds: PeerRounds,
    peer: String,
    dispatcher: Arc<Mutex<Dispatcher>>,
}

impl Rounds for PeerRounds {
    const NAME: &str = "exchanges with peer clusters";
    const RESTART_COUNTER: &str = JobRounds::RESTART_COUNTER;
    type Memory = Arc<Mutex<Dispatcher>>;

    fn pace(&self) -> Pace<'_> {
        Pace::default()
    }

    /// Runs one loop per peer until a loop fails. A peer that has runs but is no longer listed gets a loop too, which
    /// marks those runs as unknown.
    async fn round(
        &self,
        cx: &RoundContext,
        dispatcher: &mut Self::Memory,
    ) -> Result<NextRound, EngineError> {
        let mut started_peers = BTreeSet::new();
        let mut loops = FuturesUnordered::new();
        loop {
            let links = self.clusters.links();
            let catalog = self.jobs.last_catalog();
            for peer in links
                .iter()
                .map(|it| it.name())
                .chain(catalog.wanted_peers())
            {
                if started_peers.insert(peer.to_owned()) {
                    let peer_loop = PeerLoop {
                        rounds: self.clone(),
                        peer: peer.to_owned(),
                        dispatcher: Arc::clone(dispatcher),
                    };
                    loops.push(peer_loop.run(cx));
                }
            }
            tokio::select! {
                Some(failure) = loops.next() => return failure,
                () = sleep(SCAN_INTERVAL) => {}
            }
        }
    }
}

impl PeerLoop {
    /// Repeats exchanges with the peer. Returns only with an error.
    async fn run(self, cx: &RoundContext) -> Result<NextRound, EngineError> {
        let mut pause = PAUSE_MIN;
        loop {
            let start = Instant::now();
            let this = self.clone();
            let exchange = cx
                .spawn_decision(move |_, _| this.prepare_exchange())
                .await?;
            // The pause is at least as long as the preparation, so that a long queue does not take a whole core.
            let preparation_time = start.elapsed();
            pause = (2 * pause).min(PAUSE_MAX);
            if let Some(exchange) = exchange {
                let has_written = self.send_and_commit(cx, exchange).await?;
                if has_written {
                    pause = PAUSE_MIN;
                }
            }
            sleep(pause.max(preparation_time)).await;
        }
    }

    fn dispatcher(&self) -> MutexGuard<'_, Dispatcher> {
        self.dispatcher
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// The next request to the peer, if one is needed.
    fn prepare_exchange(&self) -> Option<Exchange> {
        let PeerRounds { clusters, jobs } = &self.rounds;
        // The name of this cluster.
        let home = clusters.home.as_deref().unwrap_or_default();
        // A run may go to a peer only while the author of its job still has the rights that the job needs. The
        // dispatcher checks each author by name, so the caller here is anonymous and only provides the ACLs. If no ACLs
        // are enforced, every author is allowed.
        let rights = WorkloadRights(clusters.access.caller(None));
        let rights: &dyn Rights = if rights.has_acls() {
            &rights
        } else {
            &Unrestricted
        };
        jobs.view(rights, None, |view| {
            self.dispatcher().prepare(view, home, &self.peer)
        })
    }

    /// Sends an exchange, and commits its result. Returns whether anything changed.
    async fn send_and_commit(
        &self,
        cx: &RoundContext,
        exchange: Exchange,
    ) -> Result<bool, EngineError> {
        let result = self
            .send(&exchange)
            .await
            .map_err(|error| ExchangeError::Request(error.to_string()));
        let jobs = &self.rounds.jobs;
        // Keeps the rounds of the job engine from writing between this decision and its commit.
        let _engine = jobs.engine.lock().await;
        let this = self.clone();
        let decision = cx.spawn_decision(move |_, now| {
            let jobs = &this.rounds.jobs;
            let mut dispatcher = this.dispatcher();
            // The dispatcher records the response, or turns it into an error if it does not fit the request.
            let checked_result = dispatcher.receive(&exchange, result, now);
            dispatcher.writes(
                &jobs.catalog(),
                &exchange,
                &checked_result,
                jobs.limits,
                now,
            )
        });
        let writes = decision.await?;
        if writes.is_empty() {
            return Ok(false);
        }
        cx.commit(Command::WriteDocuments(WriteDocuments { writes }))
            .await?;
        jobs.changed.notify_one();
        Ok(true)
    }

    async fn send(&self, exchange: &Exchange) -> anyhow::Result<PeerResponse> {
        let link = self
            .rounds
            .clusters
            .link(&self.peer)
            .context("it is not in --peer-clusters")?;
        let body = serde_json::to_vec(&exchange.request).expect("a request is JSON");
        link.call(
            Method::POST,
            routes::PEER_RUNS,
            body.into(),
            RESPONSE_BYTES_MAX,
        )
        .await
    }
}
