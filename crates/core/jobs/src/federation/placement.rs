//! The writes that follow an exchange (a request and its response) with a peer cluster. They are made in the *home*
//! cluster, to which the runs were submitted.
//!
//! Waiting runs with equal requirements form a *class*. A *probe* in the request asks how many runs of one class the
//! peer could start. If not all of them fit, the answer gives the reason, which is called the *obstacle*.
//!
//! Each run that the peer has room for gets a numbered *placement*, which the next request
//! delivers. The *outbox* is the home's stored record of one peer: the last placement number, and
//! the reasons why runs wait for that peer.
//!
//! A job lists clusters in order of preference. A cluster has its *turn* for a run when no peer before it in that list
//! would take the run. A run is placed in a peer, or allowed to start at home, only when that cluster has its turn.

use regency_state::DocumentWrite;
use regency_types::{ClusterTime, DurationMs};

use super::candidates::is_movable;
use super::dispatch::{Dispatcher, ExchangeError};
use super::message::{PROBES_MAX, PeerResponse};
use super::orders::Exchange;
use super::record::{ClusterPair, Outbox, Placement, PlacementId};
use super::{give_up, mirror};
use crate::document::DocumentKey;
use crate::draft::Draft;
use crate::engine::would_overlap_after_restore;
use crate::run::{Run, short_message};
use crate::{Catalog, Limits};

/// After this long without a response, the runs in a peer are reported as unknown. A failover of
/// the peer takes less time.
const ERROR_REPORT_DELAY: DurationMs = DurationMs::from_secs(10);
/// The least time between two writes that only change the reasons for waiting.
const OBSTACLE_INTERVAL: DurationMs = DurationMs::from_secs(2);

/// Records that the peer answers, its epoch, and the highest placement number in use. A cluster's
/// epoch changes when it is restored from a backup.
fn record_response_in_outbox(
    outbox: &mut Outbox,
    catalog: &Catalog,
    exchange: &Exchange,
    response: &PeerResponse,
) {
    let request = &exchange.request;
    outbox.request_error = None;
    outbox.pair = ClusterPair {
        peer_epoch: response.epoch,
        ..request.pair.clone()
    };
    // A placement number must not be issued twice.
    outbox.last_issued_number = outbox.last_issued_number.max(response.highest_seen_number);
    // The placed runs count too, in case an operator has removed the outbox document.
    for (_, placement) in catalog.placed_runs(&request.peer) {
        outbox.last_issued_number = outbox.last_issued_number.max(placement.id.number);
    }
}

impl Dispatcher {
    /// Returns the writes that record the outcome of an exchange. `result` is the peer's response, as checked by
    /// [`Self::receive`], or the reason why there is none. The writes are refused if another write of jobs is committed
    /// after `catalog`.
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
        let key = DocumentKey::Outbox(request.peer.clone());
        // Nothing is written for a request from before a restore, nor over an unreadable outbox.
        if request.pair.home_epoch != catalog.restore_epoch() || catalog.is_unreadable(&key) {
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
                record_response_in_outbox(&mut outbox, catalog, exchange, response);
                // If the peer was restored since our last exchange, the request named its old epoch. The peer has then
                // ignored the placements in it, so the response says nothing about those runs.
                let request_named_current_epoch = outbox.pair == request.pair;
                if request_named_current_epoch {
                    mirror::apply_reports(&mut draft, request, response, limits, now);
                }
                self.place(&mut draft, &mut outbox, exchange, response, now);
                self.update_obstacles(&mut outbox, &request.peer, now);
            }
            Err(error) => self.record_lasting_error(&mut outbox, &request.peer, error, now),
        }
        self.allow_starts_at_home(&mut draft, now);
        give_up::abandon_runs_of_removed_jobs(&mut draft, &request.peer);
        if outbox != stored {
            draft.put(key, &outbox, None);
        }
        draft.into_writes()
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
        // The request asked about each class of similar runs. Each answer says how many of them fit.
        for ((_class, run_keys), answer) in exchange.candidates.iter().zip(&response.probe_answers)
        {
            let runs = run_keys.iter().filter_map(|key| catalog.runs.get(key));
            let ready = runs
                .filter(|run| is_movable(catalog, run) && self.has_turn(catalog, run, peer, now));
            for stored in ready.take(answer.count) {
                // After a restore, two runs that must not overlap can both be ready. Only one of them may start.
                if draft.is_full() || would_overlap_after_restore(stored, draft) {
                    break;
                }
                outbox.last_issued_number += 1;
                let mut run = Run::clone(stored);
                // Earlier attempts and their stderr refer to task ids of another cluster, so both are dropped.
                run.forget_attempts();
                run.peer_route.get_or_insert_default().placement = Some(Placement {
                    cluster: peer.clone(),
                    id: PlacementId {
                        pair: outbox.pair.clone(),
                        number: outbox.last_issued_number,
                    },
                    since: now,
                    ..Placement::default()
                });
                draft.remove(DocumentKey::Stderr(run.key.clone()));
                draft.put_run(run);
            }
        }
    }

    /// Lets runs start in the home cluster once it has its turn.
    fn allow_starts_at_home(&self, draft: &mut Draft<'_>, now: ClusterTime) {
        let catalog = draft.catalog;
        let waits_for_preferred_peer =
            |run: &Run| run.is_left_to_peers() && run.peer_placement().is_none();
        for stored in catalog
            .runs_naming_peers()
            .filter(|run| waits_for_preferred_peer(run))
        {
            let home = catalog
                .definition_of(stored)
                .and_then(|definition| definition.home.as_deref());
            let is_turn_of_home =
                home.is_some_and(|name| self.has_turn(catalog, stored, name, now));
            if is_turn_of_home
                && is_movable(catalog, stored)
                && !draft.is_full()
                && !draft.is_changed(&DocumentKey::Run(stored.key.clone()))
            {
                let mut run = stored.clone();
                run.peer_route.get_or_insert_default().may_start_at_home = true;
                draft.put_run(run);
            }
        }
    }

    /// Stores the reasons why runs do not fit in a peer, so that every master can report them.
    fn update_obstacles(&self, outbox: &mut Outbox, peer: &str, now: ClusterTime) {
        let probes = self.probe_results(peer);
        // These are the classes that the peer would reject even if it had room.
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
        if outbox.obstacles != obstacles
            && now.since(outbox.reasons_changed_at) >= OBSTACLE_INTERVAL
        {
            outbox.obstacles = obstacles;
            outbox.refused = refused;
            outbox.reasons_changed_at = now;
        }
    }

    /// Stores an error once the requests have failed for some time, and then at a limited rate.
    fn record_lasting_error(
        &self,
        outbox: &mut Outbox,
        peer: &str,
        error: &ExchangeError,
        now: ClusterTime,
    ) {
        let is_lasting = self.is_unanswered_for(peer, ERROR_REPORT_DELAY, now);
        let was_just_written = now.since(outbox.reasons_changed_at) < ERROR_REPORT_DELAY;
        if !is_lasting || was_just_written {
            return;
        }
        let message = Some(short_message(&error.to_string()));
        if outbox.request_error != message {
            outbox.request_error = message;
            outbox.reasons_changed_at = now;
        }
    }
}
