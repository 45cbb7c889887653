//! The service engine: the scheduler that reconciles the running instances with the app definitions.
//!
//! It works in rounds. The caller carries out a round and waits for the results before it requests the next, with a
//! catalog that contains them. If an outcome is unknown, the caller must first make sure that the call can no longer
//! take effect. Any part of a round may be lost, and its parts may commit in any order.
//!
//! A round first decides on each app that is not as it should be. That yields kills, and *demands* for the instances that
//! the app lacks. The planner reads the demands between rounds and assigns offers to them, on which a later round launches.
//!
//! A *stop* is the kill of an instance that must end before its successor starts. The planner allows a stop once the
//! successor fits, and may add a *claim*, which keeps the resources for that successor.

mod agent_coverage;
mod app_decisions;
mod app_index;
mod backoff;
mod cleanup;
mod demand;
mod demand_shape;
mod directives;
mod every_agent;
mod failure_history;
mod fallback;
mod free_slots;
mod kill_order;
mod kill_selector;
mod lane;
mod new_demand;
mod placement;
mod planner_input;
mod pool_status;
mod reconcile;
mod records;
mod roles;
mod rollout;
mod round;
mod unreachable;
mod vacancy;
mod version_expiry;
mod version_pruning;
mod waiting;
mod withdrawal;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_planner::{Owner, StopPermission};
use regency_types::ClusterTime;
use regency_workload::{Call, framework};

use self::app_decisions::{RoundDecisions, unsettled_services};
use self::app_index::AppTracker;
use self::backoff::Backoffs;
pub use self::demand::{Demand, LaunchHold};
use self::directives::DeploymentDirectives;
use self::placement::Placement;
pub use self::planner_input::demands;
pub use self::round::{Round, RoundInputs};
pub use self::waiting::WaitingApps;
use crate::volume::VolumeSet;
use crate::{Catalog, PathId};

/// Most launches, kills and acknowledgements in one round, each. It bounds how long other writes wait behind them.
const ROUND_MAX: usize = 256;
/// Most stops in one round. Each has a log entry of its own.
const STOPS_MAX: usize = 64;

/// The leader's memory between rounds. It is safe to lose, as happens in a failover.
#[derive(Debug, Default)]
pub struct Engine {
    /// With `n_launches`, the source of the ids of new instances.
    seed: u128,
    n_launches: u64,
    /// The time of the first round, from which the age of this leadership is counted.
    first_round: Option<ClusterTime>,
    /// Keeps an index of the apps up to date, so that a round need not look at all of them.
    apps: AppTracker,
    backoffs: Backoffs,
    /// The demands of the latest round.
    queue: BTreeMap<Owner, Demand>,
    /// The copy of `queue` that the planner reads.
    waiting: Option<Arc<WaitingApps>>,
    /// The app that is being decided on, to know the culprit after a panic.
    current_app: Option<PathId>,
    /// Apps that caused a panic, with their version at that time, if any. They are skipped until it changes.
    apps_skipped_after_panic: BTreeMap<PathId, Option<crate::Version>>,
}

impl Engine {
    /// An engine that derives the ids of instances from `seed`, which no other engine may have had.
    #[must_use]
    pub fn new(seed: u128) -> Self {
        Self {
            seed,
            ..Self::default()
        }
    }

    /// Decides one round. There is nothing to do while the framework is not subscribed.
    pub fn round(&mut self, inputs: RoundInputs<'_>) -> Round {
        let catalog = inputs.catalog;
        let Some(framework) = framework::SERVICES
            .current(&catalog.state)
            .filter(|it| it.is_subscribed())
        else {
            return Round::default();
        };
        self.first_round.get_or_insert(inputs.now);
        // The tracker is put back at the end. A panic thus leaves an empty one, which the next round rebuilds.
        let mut apps = std::mem::take(&mut self.apps);
        let index = apps.update(catalog, inputs.versions_max);

        // Step 1: find the *unsettled* apps, which differ from what their definitions and deployments require. The
        // *directives* are the instructions of the running deployments, such as which apps wait and which tasks to
        // kill.
        let directives = DeploymentDirectives::from_catalog(catalog);
        let unsettled = unsettled_services(catalog, index, &directives);
        self.backoffs
            .count_new_failures(catalog, &unsettled, framework, inputs.now);
        self.stop_skipping_changed_apps(catalog);

        // Step 2: decide on each unsettled app. This also replaces `self.queue` with the new demands. `due_writes` has
        // the documents, such as the progress of a rollout, that must be stored before anything else is done for an
        // app.
        let RoundDecisions {
            kills,
            volumes_to_destroy,
            due_writes,
        } = self.decide_apps(inputs, &directives, &unsettled);

        // Step 3: request offers in the roles that need them, and use the present offers to destroy volumes and to
        // launch instances.
        let mut calls = roles::calls(index, framework, &self.queue, &volumes_to_destroy);
        // `SetRoles` rescinds the offers of removed roles, so no offer is answered in the same round.
        let changes_roles = matches!(calls[..], [Call::SetRoles { .. }]);
        if !changes_roles {
            let mut placement = Placement::new(inputs, framework);
            volumes_to_destroy
                .iter()
                .for_each(|set| placement.destroy(set));
            calls.extend(self.launch_on_offers(placement));
        }

        // Step 4: add the stops, kills and acknowledgements.
        let stops: Vec<StopPermission> = self
            .allowed_stops(inputs)
            .take(STOPS_MAX)
            .cloned()
            .collect();
        calls.extend(kills.into_iter().take(ROUND_MAX));
        let awaits_document_writes = |app: &PathId| due_writes.contains_key(app);
        calls.extend(acknowledgements(catalog, awaits_document_writes));

        // Step 5: publish the demands for the planner.
        self.waiting = Some(Arc::new(self.waiting_apps(inputs, volumes_to_destroy)));

        // Step 6: assemble the round, postpone the kills that must wait, and add the writes that clean up deployments
        // and old versions.
        let mut round = Round {
            calls,
            stops,
            writes: due_writes.into_values().flatten().collect(),
            needs_timestamp_entry: has_due_timer(inputs),
            ..Round::default()
        };
        // An instance with `shutdownDelaySeconds` leaves the endpoints first, and is killed in a later round.
        withdrawal::withdraw_before_killing(inputs, &mut round);
        cleanup::add_writes(inputs, index, &mut round);
        self.apps = apps;
        round
    }

    fn stop_skipping_changed_apps(&mut self, catalog: &Catalog) {
        self.apps_skipped_after_panic
            .retain(|id, version| catalog.definition(id).map(|it| it.version) == *version);
    }

    /// The snapshot of this round's demands that the planner reads.
    fn waiting_apps(
        &self,
        inputs: RoundInputs<'_>,
        volumes_to_destroy: Vec<Arc<VolumeSet>>,
    ) -> WaitingApps {
        let catalog = inputs.catalog;
        WaitingApps {
            demands: self.queue.values().cloned().collect(),
            volumes_to_destroy,
            seen: catalog.clone(),
            target_agents: catalog
                .every_agent_apps
                .iter()
                .map(|id| (id.clone(), catalog.services[id].target_agents.clone()))
                .collect(),
            default_roles: inputs.default_roles,
        }
    }

    /// The stops that the planner allows and the apps still want.
    fn allowed_stops<'a>(
        &'a self,
        inputs: RoundInputs<'a>,
    ) -> impl Iterator<Item = &'a StopPermission> {
        let ready_to_launch = self
            .queue
            .values()
            .filter(|it| it.hold.is_none() && !it.awaits_document_writes);
        ready_to_launch.filter_map(move |demand| {
            let task = &demand.predecessor.as_ref()?.key.task;
            let stop = inputs.assignments.stop(&demand.owner())?;
            // An equal digest means that the successor still needs what the planner has found room for.
            let is_still_wanted = stop.task == *task && stop.shape_digest == demand.shape_digest;
            is_still_wanted.then_some(stop)
        })
    }

    /// Launches the demands on the offers that were made for their apps, and returns the answers to the offers.
    fn launch_on_offers(&mut self, mut placement: Placement<'_>) -> Vec<Call> {
        for (index_in_placement, owner) in placement.apps() {
            let Some(demand) = self.queue.get(&owner) else {
                continue;
            };
            self.current_app = Some(demand.definition.app.id.clone());
            for task in
                placement.launch(index_in_placement, demand, self.seed, &mut self.n_launches)
            {
                self.backoffs
                    .record_launch(task, Arc::clone(&demand.definition));
            }
        }
        self.current_app = None;
        placement.into_calls()
    }

    /// What the apps lacked in the last round; `None` before the first.
    #[must_use]
    pub fn waiting(&self) -> Option<&Arc<WaitingApps>> {
        self.waiting.as_ref()
    }

    /// Forgets the failures of an app, so that it is launched immediately.
    pub fn reset_delay(&mut self, app: &PathId) {
        self.backoffs.reset(app);
    }

    /// After a round that panicked: skips the app that it was working on until the app is changed. Returns its id.
    pub fn set_culprit_aside(&mut self, catalog: &Catalog) -> Option<PathId> {
        let id = self.current_app.take()?;
        self.apps_skipped_after_panic
            .insert(id.clone(), catalog.definition(&id).map(|it| it.version));
        Some(id)
    }

    /// Returns the apps that [`Self::set_culprit_aside`] has set aside after a panic, and that rounds still skip.
    #[must_use]
    pub fn set_aside(&self) -> BTreeSet<PathId> {
        self.apps_skipped_after_panic.keys().cloned().collect()
    }
}

/// Whether an instance has finished its warm-up, or has been unreachable long enough to be dropped from its app. Either
/// takes effect only through the timestamp of a log entry, so the round must ask for one.
fn has_due_timer(inputs: RoundInputs<'_>) -> bool {
    let next_warm_up = inputs.catalog.warm_up_ends.get_min();
    if next_warm_up.is_some_and(|(end, _task)| *end <= inputs.wall) {
        return true;
    }
    let next_expunge = inputs.catalog.expunge_times.get_min();
    next_expunge.is_some_and(|(due, _task)| *due <= inputs.now)
}

/// Acknowledges status updates, except those of the apps whose documents must be written first.
fn acknowledgements(
    catalog: &Catalog,
    awaits_document_writes: impl Fn(&PathId) -> bool,
) -> impl Iterator<Item = Call> {
    catalog
        .unacknowledged
        .iter()
        .filter(move |key| {
            let instance = catalog.instances.get(&key.task);
            !instance.is_some_and(|it| awaits_document_writes(it.app()))
        })
        .take(ROUND_MAX)
        .filter_map(|key| {
            let task = catalog.state.task(key)?;
            Some(Call::Acknowledge {
                task: key.task.clone(),
                agent: task.agent.clone(),
                uuid: task.unacked.as_ref()?.uuid,
            })
        })
}
