//! The dispatch of runs from their *home* cluster to *peer* clusters.
//!
//! A job lists clusters in order of preference. The home *probes* each peer for room, once for each
//! *class* of runs with equal requirements. A cluster has its *turn* for a run when all peers
//! before it are full, silent or have refused that run. If it then has room, the home stores a
//! numbered *placement* in the run, which the next request delivers.
//!
//! The *outbox* is the home's stored record of one peer: the last placement number, and the reasons
//! why runs wait for it.
//!
//! The *orders* of a request are all placements that are *open*, that is, have not ended. A cluster's *epoch* changes
//! when it is restored from a backup. A *pair* names the epochs of home and peer.

use std::collections::BTreeMap;

use regency_state::DocumentWrite;
use regency_types::{ClusterTime, DurationMs};

use super::message::{PROBES_MAX, PeerResponse};
use super::orders::{ClassDigest, Exchange, class, is_movable, was_just_refused};
use super::record::{ClusterPair, Outbox, Placement, PlacementId};
use super::{give_up, mirror};
use crate::document::Key;
use crate::draft::Draft;
use crate::engine::is_preceded_in_round;
use crate::run::{Run, short_message};
use crate::view::View;
use crate::{Catalog, Limits};

/// A peer that has left a request unanswered for this long loses its turn to the next cluster.
const TURN_TIME: DurationMs = DurationMs::from_secs(2);
/// After this long without a response, the runs in a peer are reported as unknown. A failover of
/// the peer takes less time.
const SILENCE_TIME: DurationMs = DurationMs::from_secs(10);
/// The least time between two writes that only change the reasons for waiting.
const OBSTACLE_INTERVAL: DurationMs = DurationMs::from_secs(2);
/// The highest placement number that a response may name. It leaves room for further numbers.
const NUMBER_MAX: u64 = 1 << 53;

/// The leader's memory of its peers. No guarantee depends on it.
///
/// For each peer by itself: [`Self::prepare`] a request, send it, [`Self::receive`] the result, and commit the [`Self::writes`].
#[derive(Debug, Clone, Default)]
pub struct Dispatcher {
    peers: BTreeMap<String, PeerMemory>,
}

#[derive(Debug, Clone, Default)]
struct PeerMemory {
    /// The time of the first request since the last valid response.
    unanswered_since: Option<ClusterTime>,
    /// Whether the peer knows that no placement is open.
    is_settled: bool,
    /// The last result for each class of runs.
    probes: BTreeMap<ClassDigest, ProbeResult>,
}

#[derive(Debug, Clone)]
struct ProbeResult {
    at: ClusterTime,
    /// The reason why not all runs of the class fit in the peer.
    obstacle: Option<String>,
    /// Whether the peer rejects their job, however much room it has.
    is_refusal: bool,
}

/// The reason why an exchange with a peer has no usable response. The text is stored in the outbox.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExchangeError {
    /// The response answers other probes, or has a placement number out of range.
    #[error("its response does not fit the request")]
    Mismatch,
    /// The request failed, for this reason.
    #[error("{0}")]
    Request(String),
}

impl Dispatcher {
    /// The next request for a peer, if there is anything to ask. The view must be of a committed state.
    pub fn prepare(&mut self, view: &View<'_>, home: &str, peer: &str) -> Option<Exchange> {
        let memory = self.peers.entry(peer.to_owned()).or_default();
        let exchange = Exchange::new(view, home, peer, |class| {
            Some(memory.probes.get(&class)?.at)
        });
        // Results are kept only for the classes that still have waiting runs.
        memory.probes = exchange
            .candidates
            .iter()
            .filter_map(|(class, _)| memory.probes.remove_entry(class))
            .collect();
        let has_placements = view.catalog.placed_runs(peer).next().is_some();
        if has_placements {
            memory.is_settled = false;
        }
        // Even without runs, the peer must learn that its last placement has ended, and a stored
        // error is cleared only by a response.
        let outbox = view.catalog.outboxes.get(peer);
        let needs_sync =
            outbox.is_some_and(|outbox| !memory.is_settled || outbox.silence.is_some());
        // A run that the peer has just refused may now start at home, which only `writes` records.
        let has_refused_run = || {
            view.catalog
                .routed_runs()
                .any(|run| was_just_refused(run, peer, view.reader.now))
        };
        let is_due =
            has_placements || needs_sync || !exchange.candidates.is_empty() || has_refused_run();
        if is_due {
            memory.unanswered_since.get_or_insert(view.reader.now);
        } else {
            memory.unanswered_since = None;
        }
        is_due.then_some(exchange)
    }

    /// Notes the response to a request, or the reason why there is none.
    ///
    /// # Errors
    /// That reason, or that the response does not fit the request.
    pub fn receive(
        &mut self,
        exchange: &Exchange,
        result: Result<PeerResponse, ExchangeError>,
        now: ClusterTime,
    ) -> Result<PeerResponse, ExchangeError> {
        let response = result?;
        let request = &exchange.request;
        if response.room.len() != request.probes.len() || response.highest > NUMBER_MAX {
            return Err(ExchangeError::Mismatch);
        }
        let memory = self.peers.entry(request.peer.clone()).or_default();
        memory.unanswered_since = None;
        memory.is_settled = request.orders.is_empty();
        for ((class, _), answer) in exchange.candidates.iter().zip(&response.room) {
            let obstacle = answer.obstacle.as_deref().map(short_message);
            memory.probes.insert(
                *class,
                ProbeResult {
                    at: now,
                    obstacle,
                    is_refusal: answer.is_refusal,
                },
            );
        }
        Ok(response)
    }

    /// The writes for what [`Self::receive`] has returned. They are refused if another write of jobs is committed after `catalog`.
    #[must_use]
    pub fn writes(
        &self,
        catalog: &Catalog,
        exchange: &Exchange,
        result: &Result<PeerResponse, ExchangeError>,
        limits: Limits,
        now: ClusterTime,
    ) -> Vec<DocumentWrite> {
        let request = &exchange.request;
        let key = Key::Outbox(request.peer.clone());
        // Nothing is written for a request from before a restore, nor over an unreadable outbox.
        if request.pair.home_epoch != catalog.epoch() || catalog.is_unreadable(&key) {
            return Vec::new();
        }
        let stored = catalog
            .outboxes
            .get(&request.peer)
            .cloned()
            .unwrap_or_default();
        let mut outbox = stored.clone();
        let mut draft = Draft::new(catalog, &catalog.state);
        match result {
            Ok(response) => {
                outbox.silence = None;
                outbox.pair = ClusterPair {
                    peer_epoch: response.epoch,
                    ..request.pair.clone()
                };
                // The highest number is recomputed, in case an operator has removed the outbox
                // document.
                outbox.issued = catalog
                    .placed_runs(&request.peer)
                    .map(|(_, it)| it.id.number)
                    .fold(outbox.issued.max(response.highest), u64::max);
                // The pairs differ if the request did not name the peer's current epoch, as after a
                // restore of the peer. It has then ignored the orders.
                if outbox.pair == request.pair {
                    mirror::apply_reports(&mut draft, request, response, limits, now);
                }
                self.place(&mut draft, &mut outbox, exchange, response, now);
                self.update_obstacles(&mut outbox, &request.peer, now);
            }
            // An error is stored only once it has lasted, and then at a limited rate.
            Err(error)
                if self.is_unanswered(&request.peer, SILENCE_TIME, now)
                    && now.since(outbox.reasons_at) >= SILENCE_TIME =>
            {
                outbox.silence = Some(short_message(&error.to_string()));
                if outbox.silence != stored.silence {
                    outbox.reasons_at = now;
                }
            }
            Err(_) => {}
        }
        self.admit_to_home(&mut draft, now);
        give_up::abandon_runs_of_removed_jobs(&mut draft, &request.peer);
        if outbox != stored {
            draft.put(key, &outbox, None);
        }
        draft.into_writes()
    }

    fn is_unanswered(&self, peer: &str, time: DurationMs, now: ClusterTime) -> bool {
        self.peers
            .get(peer)
            .and_then(|it| it.unanswered_since)
            .is_some_and(|since| now.since(since) >= time)
    }

    /// Whether the run's job lists `cluster`, and no peer before it in the list would take the run. The home holds back
    /// no later cluster.
    fn has_turn(&self, catalog: &Catalog, run: &Run, cluster: &str, now: ClusterTime) -> bool {
        let Some(definition) = catalog.definition_of(run) else {
            return false;
        };
        let is_full = |peer: &str| {
            let probe = self
                .peers
                .get(peer)
                .and_then(|it| it.probes.get(&class(definition, run)));
            probe.is_some_and(|it| it.obstacle.is_some())
        };
        let has_had_turn = |name: &str| {
            definition.is_home(name)
                || is_full(name)
                || self.is_unanswered(name, TURN_TIME, now)
                || was_just_refused(run, name, now)
        };
        for name in &definition.job.run.clusters {
            if name == cluster {
                return true;
            }
            if !has_had_turn(name) {
                return false;
            }
        }
        false
    }

    /// Places as many runs in the peer as its response has room for.
    fn place(
        &self,
        draft: &mut Draft<'_>,
        outbox: &mut Outbox,
        exchange: &Exchange,
        response: &PeerResponse,
        now: ClusterTime,
    ) {
        let catalog = draft.catalog;
        let peer = &exchange.request.peer;
        for ((_, keys), answer) in exchange.candidates.iter().zip(&response.room) {
            let runs = keys.iter().filter_map(|key| catalog.runs.get(key));
            let ready = runs
                .filter(|run| is_movable(catalog, run) && self.has_turn(catalog, run, peer, now));
            for stored in ready.take(answer.count) {
                // A run is *preceded* if another one, which it must not overlap, may have tasks.
                if draft.is_full() || is_preceded_in_round(stored, draft) {
                    break;
                }
                outbox.issued += 1;
                let mut run = Run::clone(stored);
                run.forget_attempts();
                run.route.get_or_insert_default().placement = Some(Placement {
                    cluster: peer.clone(),
                    id: PlacementId {
                        pair: outbox.pair.clone(),
                        number: outbox.issued,
                    },
                    since: now,
                    ..Placement::default()
                });
                draft.remove(Key::Stderr(run.key.clone()));
                draft.put_run(run);
            }
        }
    }

    /// Lets the runs start at home whose earlier clusters have had their turn.
    fn admit_to_home(&self, draft: &mut Draft<'_>, now: ClusterTime) {
        let catalog = draft.catalog;
        for stored in catalog
            .routed_runs()
            .filter(|run| run.is_for_peer() && run.placement().is_none())
        {
            let home = catalog
                .definition_of(stored)
                .and_then(|it| it.home.as_deref());
            let is_turn_of_home =
                home.is_some_and(|name| self.has_turn(catalog, stored, name, now));
            if is_turn_of_home
                && is_movable(catalog, stored)
                && !draft.is_full()
                && !draft.is_changed(&Key::Run(stored.key.clone()))
            {
                let mut run = stored.clone();
                run.route.get_or_insert_default().may_start_at_home = true;
                draft.put_run(run);
            }
        }
    }

    /// Stores the reasons why runs do not fit in a peer, so that every master can report them.
    fn update_obstacles(&self, outbox: &mut Outbox, peer: &str, now: ClusterTime) {
        let probes = self.peers.get(peer).into_iter().flat_map(|it| &it.probes);
        let refused = probes
            .clone()
            .filter(|(_, it)| it.is_refusal)
            .map(|(class, _)| *class)
            .take(PROBES_MAX)
            .collect();
        let obstacles = probes
            .filter_map(|(class, it)| Some((*class, it.obstacle.clone()?)))
            .take(PROBES_MAX)
            .collect();
        if outbox.obstacles != obstacles && now.since(outbox.reasons_at) >= OBSTACLE_INTERVAL {
            outbox.obstacles = obstacles;
            outbox.refused = refused;
            outbox.reasons_at = now;
        }
    }
}
