//! The choice of the cluster for a run that may leave its *home* cluster for a peer.
//!
//! A job lists clusters in order of preference. The home probes each peer for room, once for each
//! *class* of runs with equal requirements. A cluster has its *turn* for a run when all peers
//! before it are full, do not answer, or have refused that run. Sending a run to a peer is a
//! numbered *placement*, and the home's stored record of a peer is its *outbox*.

use std::collections::BTreeMap;

use regency_types::{ClusterTime, DurationMs};

use super::candidates::{ClassDigest, class_of, was_just_refused};
use super::message::PeerResponse;
use super::orders::Exchange;
use crate::Catalog;
use crate::run::{Run, short_message};
use crate::view::View;

/// A peer that has left a request unanswered for this long loses its turn to the next cluster.
const TURN_TIMEOUT: DurationMs = DurationMs::from_secs(2);
/// The highest placement number that a response may name. It leaves room for further numbers.
const NUMBER_MAX: u64 = 1 << 53;

/// The leader's memory of its peers. No guarantee depends on it.
///
/// The leader repeats these steps for each peer independently: it calls [`Self::prepare`] for a request, sends the
/// request, passes the result to [`Self::receive`], and commits the changes that [`Self::writes`] returns. That last
/// method is defined in the module `placement`.
#[derive(Debug, Clone, Default)]
pub struct Dispatcher {
    peers: BTreeMap<String, PeerMemory>,
}

#[derive(Debug, Clone, Default)]
struct PeerMemory {
    /// The time of the first request since the last valid response.
    unanswered_since: Option<ClusterTime>,
    /// Whether the peer knows that no placement is open.
    knows_all_placements_ended: bool,
    /// The last result for each class of runs.
    probes: BTreeMap<ClassDigest, ProbeResult>,
}

#[derive(Debug, Clone)]
pub(super) struct ProbeResult {
    at: ClusterTime,
    /// The reason why not all runs of the class fit in the peer.
    pub(super) obstacle: Option<String>,
    /// Whether the peer rejects their job, however much room it has.
    pub(super) is_refusal: bool,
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
    /// Returns the next request for a peer, or `None` if no request is due. The view must be of a committed state.
    pub fn prepare(&mut self, view: &View<'_>, home: &str, peer: &str) -> Option<Exchange> {
        let memory = self.peers.entry(peer.to_owned()).or_default();
        let last_probe_time = |class: ClassDigest| Some(memory.probes.get(&class)?.at);
        let exchange = Exchange::new(view, home, peer, last_probe_time);
        // Results are kept only for the classes that still have waiting runs.
        memory.probes = exchange
            .candidates
            .iter()
            .filter_map(|(class, _)| memory.probes.remove_entry(class))
            .collect();
        let has_placements = view.catalog.placed_runs(peer).next().is_some();
        if has_placements {
            memory.knows_all_placements_ended = false;
        }
        let has_runs_to_send = !exchange.candidates.is_empty();
        let is_due = has_placements || has_runs_to_send || memory.needs_follow_up(view, peer);
        if !is_due {
            memory.unanswered_since = None;
            return None;
        }
        memory.unanswered_since.get_or_insert(view.reader.now);
        Some(exchange)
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
        let request = &exchange.request;
        let memory = self.peers.entry(request.peer.clone()).or_default();
        let response = result?;
        if response.probe_answers.len() != request.probes.len()
            || response.highest_seen_number > NUMBER_MAX
        {
            return Err(ExchangeError::Mismatch);
        }
        memory.unanswered_since = None;
        // `orders` lists all open placements, so an empty list tells the peer that none is left.
        memory.knows_all_placements_ended = request.orders.is_empty();
        for ((class, _), answer) in exchange.candidates.iter().zip(&response.probe_answers) {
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

    pub(super) fn probe_results(
        &self,
        peer: &str,
    ) -> impl Iterator<Item = (&ClassDigest, &ProbeResult)> + Clone {
        self.peers
            .get(peer)
            .into_iter()
            .flat_map(|memory| &memory.probes)
    }

    pub(super) fn is_unanswered_for(&self, peer: &str, time: DurationMs, now: ClusterTime) -> bool {
        self.peers
            .get(peer)
            .and_then(|it| it.unanswered_since)
            .is_some_and(|since| now.since(since) >= time)
    }

    /// Whether the run's job lists `cluster`, and no peer before it in the list would take the run.
    /// The home's own place in the list delays no later cluster.
    pub(super) fn has_turn(
        &self,
        catalog: &Catalog,
        run: &Run,
        cluster: &str,
        now: ClusterTime,
    ) -> bool {
        let Some(definition) = catalog.definition_of(run) else {
            return false;
        };
        let is_full = |peer: &str| {
            let probe = self
                .peers
                .get(peer)
                .and_then(|it| it.probes.get(&class_of(definition, run)));
            probe.is_some_and(|it| it.obstacle.is_some())
        };
        let yields_to_next = |name: &str| {
            definition.is_home(name)
                || is_full(name)
                || self.is_unanswered_for(name, TURN_TIMEOUT, now)
                || was_just_refused(run, name, now)
        };
        for name in &definition.job.run.clusters {
            if name == cluster {
                return true;
            }
            if !yields_to_next(name) {
                return false;
            }
        }
        false
    }
}

impl PeerMemory {
    /// Whether earlier exchanges make another one necessary, even without runs in the peer or for it.
    fn needs_follow_up(&self, view: &View<'_>, peer: &str) -> bool {
        // The peer must learn that its last placement has ended, and a stored error is cleared only by a response.
        if let Some(outbox) = view.catalog.outboxes.get(peer)
            && (!self.knows_all_placements_ended || outbox.request_error.is_some())
        {
            return true;
        }
        // After a refusal the turn may pass to the home. Only `Dispatcher::writes` lets the run start there, and the
        // leader calls that only after an exchange.
        view.catalog
            .runs_naming_peers()
            .any(|run| was_just_refused(run, peer, view.reader.now))
    }
}
