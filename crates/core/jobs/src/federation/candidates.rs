//! The choice of the waiting runs that their *home*, the cluster that stores their job, offers to a
//! peer cluster.
//!
//! Runs with equal requirements form a *class*, about which the peer is queried only once.
//!
//! A run that prefers its home is not offered while it would fit there. To find that out, the waiting runs take their
//! resources, in the order of priority, from a copy of the home's free resources: the *trial*.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use regency_types::{ClusterTime, DurationMs};
use serde_json::json;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::trial::RoomTrial;
use crate::planning::waiting_since;
use crate::precondition::{Blocker, blocker};
use crate::run::Run;
use crate::view::View;
use crate::{Catalog, Definition, RunKey, engine, outputs};

/// A run that has not started in a cluster within this time is offered to the others.
pub(super) const START_TIMEOUT: DurationMs = DurationMs::from_secs(60);
/// For how long a run is not offered to a peer that has refused it.
const REFUSAL_PAUSE: DurationMs = DurationMs::from_secs(30);

/// The digest that identifies a class of runs.
pub(super) type ClassDigest = u64;

/// The runs to offer to `peer`, grouped by class.
pub(super) fn candidates(view: &View<'_>, peer: &str) -> Vec<(ClassDigest, Vec<RunKey>)> {
    let catalog = view.catalog;
    let now = view.reader.now;
    let mut movable: Vec<&Run> = catalog
        .runs_naming_peers()
        .filter(|run| is_movable(catalog, run))
        .collect();
    movable.sort_by_key(|run| (Reverse(run.priority), run.creation_order()));
    let mut home_room = HomeRoom::new(view);
    let mut classes = RunsByClass::default();
    for run in movable {
        let Some(definition) = catalog.definition_of(run) else {
            continue;
        };
        let clusters = &definition.job.run.clusters;
        let class = class_of(definition, run);
        let tries_home_first = prefers_home(definition, peer)
            && !home_room.is_full_for(class)
            && now.since(waiting_since(catalog, run)) < START_TIMEOUT;
        if tries_home_first && home_room.try_take(run, definition, class) {
            continue;
        }
        // Checked only now, because a run that names only other peers takes room at home too.
        let names_peer = clusters.iter().any(|name| name == peer);
        if names_peer && !was_just_refused(run, peer, now) && view.may_send_to_peer(definition) {
            classes.push(class, run.key.clone());
        }
    }
    classes.in_order
}

/// The resources that the home has left for runs that could also move to a peer.
struct HomeRoom<'v, 'a> {
    view: &'v View<'a>,
    /// Built when the first run needs it.
    trial: Option<RoomTrial<'v, 'a>>,
    /// The classes of which a run has found no room. Their later runs need the same, so trying them is useless.
    full_classes: BTreeSet<ClassDigest>,
}

impl<'v, 'a> HomeRoom<'v, 'a> {
    fn new(view: &'v View<'a>) -> Self {
        Self {
            view,
            trial: None,
            full_classes: BTreeSet::new(),
        }
    }

    fn is_full_for(&self, class: ClassDigest) -> bool {
        self.full_classes.contains(&class)
    }

    /// Takes the room of a run. Returns false if it does not fit, or may not launch at home.
    fn try_take(&mut self, run: &Run, definition: &'a Definition, class: ClassDigest) -> bool {
        let view = self.view;
        // Runs that name no peer or have started cannot move, so the trial gives them their room first.
        let cannot_move = |other: &Run| other.peer_route.is_none() || other.started.is_some();
        let trial = self
            .trial
            .get_or_insert_with(|| RoomTrial::new(view, &cannot_move));
        let is_allowed = view.launch_obstacle(run, definition).is_none();
        let can_start = is_allowed && trial.try_take_room(definition);
        if !can_start {
            self.full_classes.insert(class);
        }
        can_start
    }
}

/// Runs grouped by class, with the classes in the order of their first runs.
#[derive(Default)]
struct RunsByClass {
    in_order: Vec<(ClassDigest, Vec<RunKey>)>,
    positions: BTreeMap<ClassDigest, usize>,
}

impl RunsByClass {
    fn push(&mut self, class: ClassDigest, run: RunKey) {
        if let Some(&position) = self.positions.get(&class) {
            let (_, runs) = &mut self.in_order[position];
            runs.push(run);
        } else {
            self.positions.insert(class, self.in_order.len());
            self.in_order.push((class, vec![run]));
        }
    }
}

/// Whether a job lists its home before `peer` in `clusters`, which is in the order of preference.
fn prefers_home(definition: &Definition, peer: &str) -> bool {
    let clusters = definition.job.run.clusters.iter();
    clusters
        .take_while(|name| *name != peer)
        .any(|name| definition.is_home(name))
}

/// Whether a run may go to a peer: it is ready to start, and certainly has not started.
pub(super) fn is_movable(catalog: &Catalog, run: &Run) -> bool {
    let has_valid_inputs = || {
        catalog.definition_of(run).is_some_and(|definition| {
            outputs::check_inherited(catalog, &definition.job, run).is_ok()
        })
    };
    // `Blocker::Peer` only keeps a run from launching at home while it is left to peers, so it does not prevent a
    // move.
    let is_unblocked = || matches!(blocker(catalog, run), None | Some(Blocker::Peer));
    let is_unstarted = run.started.is_none() && !run.may_have_tasks();
    let wants_to_start =
        run.stop_request.is_none() && run.end.is_none() && !run.is_queued_for_backfill;
    // `may_have_tasks` reads only the run's own record. The replicated state may have tasks that this record lacks, for
    // example after a restore from a backup.
    let has_tasks_in_state = || catalog.tasks.contains_key(&run.key);
    let names_any_peer = run.peer_route.is_some();
    names_any_peer
        && is_unstarted
        && wants_to_start
        && !has_tasks_in_state()
        && !catalog.is_job_removed(run)
        && is_unblocked()
        && has_valid_inputs()
}

pub(super) fn was_just_refused(run: &Run, peer: &str, now: ClusterTime) -> bool {
    let refused = run.peer_route.as_ref().and_then(|it| it.refusals.get(peer));
    refused.is_some_and(|time| now.since(*time) < REFUSAL_PAUSE)
}

/// A digest that is equal for runs of which a peer gives the same answer.
pub(super) fn class_of(definition: &Definition, run: &Run) -> ClassDigest {
    let job_digest = definition.peer_class.get_or_init(|| {
        let spec = &definition.job.run;
        // The names of the fields count too, since an older peer refuses those that it does not
        // know.
        let fields: Vec<String> = json!(spec)
            .as_object()
            .into_iter()
            .flat_map(|it| it.keys().cloned())
            .collect();
        let task_requirements_digest = engine::shape(definition).to_string();
        let parallel_tasks_max = spec.slots();
        xxh3_64(
            json!([
                task_requirements_digest,
                spec.clusters,
                parallel_tasks_max,
                fields
            ])
            .to_string()
            .as_bytes(),
        )
    });
    xxh3_64_with_seed(run.payer().as_bytes(), *job_digest)
}
