//! The request of a run's *home*, the cluster that owns the run, to one *peer*: another cluster that
//! executes runs for which the home has no room.
//!
//! It has an *order* for each run that is placed in the peer, under the number of that placement,
//! and a *probe* for room for each class of equal runs that could move there. Both name their job
//! by its position among the request's *templates*.

use std::collections::BTreeMap;

use regency_types::ClusterTime;
use serde_json::json;

use super::candidates::{ClassDigest, START_TIMEOUT, candidates};
use super::message::{
    BYTES_MAX, JobTemplate, OrderAction, PROBED_RUNS_MAX, PROBES_MAX, PeerRequest, PlacementOrder,
    Probe, StartOrder, json_bytes,
};
use super::record::ClusterPair;
use crate::run::{IndexSet, Run};
use crate::view::View;
use crate::{Catalog, JobId, RunKey, task_info};

/// A request, with what the home needs to act on its response.
#[derive(Debug, Clone, Default)]
pub struct Exchange {
    /// The message to send.
    pub request: PeerRequest,
    /// The runs that lack room, grouped by class, in the order of the probes. The last classes may
    /// have no probe if the request is full.
    pub(super) candidates: Vec<(ClassDigest, Vec<RunKey>)>,
    /// The place of each template in the request, by job, version and submitter.
    template_positions: BTreeMap<(JobId, u64, Option<String>), usize>,
    /// The size of the templates and start orders in the request so far.
    bytes: usize,
}

impl Exchange {
    /// Builds the request. If not all classes may fit into it, those whose `last_probe` is longest
    /// ago come first.
    pub(super) fn new(
        view: &View<'_>,
        home: &str,
        peer: &str,
        last_probe: impl Fn(ClassDigest) -> Option<ClusterTime>,
    ) -> Self {
        let catalog = view.catalog;
        let outbox = catalog.outboxes.get(peer);
        let request = PeerRequest {
            peer: peer.to_owned(),
            pair: ClusterPair {
                home: home.to_owned(),
                home_epoch: catalog.restore_epoch(),
                peer_epoch: outbox.map_or(0, |it| it.pair.peer_epoch),
            },
            // The peer stops each run up to this number that has no order. A run whose stored document
            // cannot be read gets no order, so 0 is sent while there is one, and the peer stops none.
            last_issued_number: match outbox {
                Some(outbox) if !catalog.has_unreadable_runs() => outbox.last_issued_number,
                _ => 0,
            },
            ..PeerRequest::default()
        };
        let mut exchange = Self {
            request,
            ..Self::default()
        };
        exchange.add_orders(view, peer);
        exchange.add_probes(catalog, candidates(view, peer), last_probe);
        exchange
    }

    /// Adds a probe for each class of candidates, as far as the request has room.
    fn add_probes(
        &mut self,
        catalog: &Catalog,
        mut candidates: Vec<(ClassDigest, Vec<RunKey>)>,
        last_probe: impl Fn(ClassDigest) -> Option<ClusterTime>,
    ) {
        let first_run = |keys: &[RunKey]| &catalog.runs[&keys[0]];
        let definitions = candidates
            .iter()
            .filter_map(|(_, keys)| catalog.definition_of(first_run(keys)));
        let template_bytes = definitions.map(|definition| json_bytes(&definition.job));
        // This is only an estimate, with a margin: the orders count towards `BYTES_MAX` too.
        let may_not_all_fit =
            candidates.len() > PROBES_MAX || template_bytes.sum::<usize>() > BYTES_MAX / 2;
        if may_not_all_fit {
            // The classes take turns, or the last ones would never be probed.
            candidates.sort_by_key(|(class, _)| last_probe(*class));
        }
        for (_, keys) in candidates.iter().take(PROBES_MAX) {
            let Some(template) = self.add_template(catalog, first_run(keys)) else {
                break;
            };
            self.request.probes.push(Probe {
                template,
                count: keys.len().min(PROBED_RUNS_MAX),
            });
        }
        self.candidates = candidates;
    }

    /// Adds an order for each run in the peer: to stop it, to give it back (`Recall`) because it has
    /// not started in time, to start it, or else only to report its state.
    ///
    /// A run whose author has lost the rights at home is recalled if it has not started, and otherwise held.
    fn add_orders(&mut self, view: &View<'_>, peer: &str) {
        let catalog = view.catalog;
        // Placements from before a restore of either cluster have another `pair`, and get no orders.
        let mut open: Vec<_> = catalog
            .placed_runs(peer)
            .filter(|(_, it)| it.id.pair == self.request.pair)
            .collect();
        // Lower numbers must be started first, since the peer refuses any number that was skipped.
        open.sort_by_key(|(_, placement)| placement.id.number);
        for (run, placement) in open {
            // The start is repeated until the peer reports either progress or the loss of the run. `revision` is the
            // digest of the peer's last report. Each order returns it, so that the peer does not repeat an unchanged
            // report.
            let has_peer_reported = placement.revision.is_some() || placement.is_lost;
            let is_held = view.is_held_in_peer(run);
            let is_late = view.reader.now.since(placement.since) >= START_TIMEOUT;
            let action = if run.stop_request.is_some() {
                OrderAction::Stop
            } else if run.started.is_none() && (is_late || is_held) {
                OrderAction::Recall
            } else if !has_peer_reported {
                // If this request is full, a later one carries the start.
                self.add_start_order(catalog, run)
                    .map_or(OrderAction::Report, OrderAction::Start)
            } else {
                OrderAction::Report
            };
            self.request.orders.insert(
                placement.id.number,
                PlacementOrder {
                    action,
                    revision: placement.revision,
                    is_held: Some(is_held),
                },
            );
        }
    }

    /// The order that starts a run; `None` if the request is full.
    fn add_start_order(&mut self, catalog: &Catalog, run: &Run) -> Option<StartOrder> {
        let start = StartOrder {
            template: self.add_template(catalog, run)?,
            priority: run.priority,
            env: task_info::variables_for_peer(catalog, &catalog.definition_of(run)?.job, run),
            // A run has one task for each index. The tasks of a gang can only start together, so the peer gets all
            // indexes of a gang, and only the pending ones of any other run.
            indexes: if run.is_gang {
                IndexSet::below(run.count)
            } else {
                run.pending.clone()
            },
            has_children: run.has_children,
        };
        self.bytes += json_bytes(&start);
        Some(start)
    }

    /// Adds the job of a run to the request once, and returns its index; `None` if the request is
    /// full.
    fn add_template(&mut self, catalog: &Catalog, run: &Run) -> Option<usize> {
        if self.bytes >= BYTES_MAX {
            return None;
        }
        let definition = catalog.definition_of(run)?;
        let key = (run.key.job.clone(), run.version, run.submitter.clone());
        if let Some(position) = self.template_positions.get(&key) {
            return Some(*position);
        }
        let mut job = definition.job.clone();
        // The home alone decides when and where the job runs.
        job.application = None;
        job.schedules.clear();
        job.dependencies.clear();
        job.run.clusters.clear();
        self.bytes += json_bytes(&job);
        self.request.templates.push(JobTemplate {
            job: json!(job),
            author: definition.author.clone(),
            submitter: run.submitter.clone(),
        });
        let position = self.request.templates.len() - 1;
        self.template_positions.insert(key, position);
        Some(position)
    }
}
