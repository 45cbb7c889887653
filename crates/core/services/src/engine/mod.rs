//! The service engine: the scheduler that reconciles the running instances with the app definitions.
//!
//! It works in rounds. The caller carries out a round and waits for the results before it requests the next, with a
//! catalog that contains them. If an outcome is unknown, the caller must first make sure that the call can no longer
//! take effect. Any part of a round may be lost, and its parts may commit in any order.
//!
//! A round first decides on each app that is not as it should be. That yields kills, and *demands* for the instances that
//! the app lacks. The planner reads the demands between rounds and assigns offers to them, on which a later round launches.
//!
//! | term | meaning |
//! |---|---|
//! | catalog | the parsed apps (each a `Service`) and instances of the replicated state |
//! | directives | what deployments order: which apps wait, which tasks are killed, which volumes are destroyed |
//! | fallback | a second demand of an app during an upgrade, for its old version |
//! | hold | a reason why a demand requests no offers, such as a backoff |
//! | vacancy | the resources of an ending instance, which its successor should get |
//! | claim | resources that the state keeps for one app, so that no other work takes them |
//! | stop | the kill of an instance that must end before its successor starts; the planner allows it once the successor fits |
//! | withdrawal | the removal of an instance from the endpoints, some time before its kill |
//! | records | the documents of an app that follow the agents' reports, such as the progress of its rollout |
//! | warm-up | the time that an instance must run before it counts as serving |

mod app_index;
mod backoff;
mod cleanup;
mod demand;
mod directives;
mod every_agent;
mod fallback;
mod lane;
mod placement;
mod reconcile;
mod records;
mod roles;
mod rollout;
mod vacancy;
mod waiting;
mod withdrawal;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_planner::{Assignments, Owner, Stop};
use regency_state::{DocumentWrite, Transaction};
use regency_types::{AgentId, ClusterTime, WallTime};
use regency_workload::framework;
use regency_workload::{Call, Denial};

use self::app_index::{AppIndex, AppTracker};
use self::backoff::Backoffs;
pub use self::demand::{Demand, LaunchHold};
use self::directives::DeploymentDirectives;
use self::placement::Placement;
use self::reconcile::Reconciler;
pub use self::waiting::{WaitingApps, demands};
use crate::task_info::UPGRADE_WARM_UP_SECONDS;
use crate::volume::VolumeSet;
use crate::{AcceptedRoles, Catalog, Definition, Instance, PathId, Service};

/// Most launches, kills and acknowledgements in one round, each. It bounds how long other writes wait behind them.
const ROUND_MAX: usize = 256;
/// Most stops in one round. Each has a log entry of its own.
const STOPS_MAX: usize = 64;

/// The inputs of one round.
#[derive(Clone, Copy)]
pub struct Inputs<'a> {
    /// The newest state.
    pub catalog: &'a Catalog,
    /// Whether an agent is attached to this leader.
    pub is_attached: &'a dyn Fn(&AgentId) -> bool,
    /// Whether the author of a definition may still run it, or why not.
    pub authorize: &'a dyn Fn(&Definition) -> Result<(), Denial>,
    /// The apps that the planner has made the offers for, and the instances that it allows to stop.
    pub assignments: &'a Assignments,
    /// The region of the masters.
    pub region: Option<&'a str>,
    /// The default for apps that set no `acceptedResourceRoles`.
    pub default_roles: AcceptedRoles,
    /// The number of versions kept per app.
    pub versions_max: usize,
    /// Cluster time.
    pub now: ClusterTime,
    /// The wall clock, as the next entry will have it.
    pub wall: WallTime,
}

/// The calls and writes that one round decided on.
#[derive(Debug, Default)]
pub struct Round {
    /// Calls of the framework.
    pub calls: Vec<Call>,
    /// Kills that are each committed in one `Transaction` with the claim for a successor.
    pub stops: Vec<Stop>,
    /// Entries that withdraw instances, some with the claim for a successor.
    pub withdrawals: Vec<Transaction>,
    /// The documents to write, all in one log entry.
    pub writes: Vec<DocumentWrite>,
    /// Whether a log entry is needed only for its timestamp, which ends the warm-up of an instance, or *expunges* an
    /// unreachable one: drops it from its app's list.
    pub needs_entry: bool,
    /// Whether it removes versions that a larger store would keep.
    pub prunes_for_room: bool,
}

impl Round {
    /// Whether there is nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.calls.is_empty()
            && self.stops.is_empty()
            && self.withdrawals.is_empty()
            && self.writes.is_empty()
            && !self.needs_entry
    }
}

/// The decisions of one round on all apps, apart from their demands.
#[derive(Default)]
struct AppDecisions<'a> {
    kills: Vec<Call>,
    /// The volumes that are to be destroyed.
    obsolete: Vec<Arc<VolumeSet>>,
    /// The writes that each app needs before anything else is done for it.
    records: BTreeMap<&'a PathId, Vec<DocumentWrite>>,
}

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
    set_aside: BTreeMap<PathId, Option<crate::Version>>,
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
    pub fn round(&mut self, inputs: Inputs<'_>) -> Round {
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
        let index = apps.follow(catalog, inputs.versions_max);
        let directives = DeploymentDirectives::from_catalog(catalog);
        let unsettled = unsettled_services(catalog, index, &directives);
        self.backoffs
            .observe(catalog, &unsettled, framework, inputs.now);
        self.set_aside
            .retain(|id, version| catalog.definition(id).map(|it| it.version) == *version);
        let AppDecisions {
            mut kills,
            obsolete,
            records,
        } = self.decide_apps(inputs, &directives, &unsettled);

        let mut calls = roles::calls(index, framework, &self.queue, &obsolete);
        // `SetRoles` rescinds the offers of removed roles, so no offer is answered in the same round.
        if !matches!(calls[..], [Call::SetRoles { .. }]) {
            let mut placement = Placement::new(inputs, framework);
            obsolete.iter().for_each(|set| placement.destroy(set));
            calls.extend(self.place(placement));
        }
        let mut stops: Vec<Stop> = self.stops(inputs).take(STOPS_MAX).cloned().collect();
        // A stop without a claim needs no transaction, and becomes a plain kill.
        let unclaimed = stops.extract_if(.., |it| it.claim.is_none());
        kills.extend(unclaimed.map(|it| Call::Kill(it.task)));
        self.waiting = Some(Arc::new(self.waiting_apps(inputs, obsolete)));
        calls.extend(kills.into_iter().take(ROUND_MAX));
        calls.extend(acknowledgements(catalog, |app| records.contains_key(app)));

        let mut round = Round {
            calls,
            stops,
            writes: records.into_values().flatten().collect(),
            needs_entry: has_due_timer(inputs),
            ..Round::default()
        };
        // This replaces the kills of instances that must first leave the endpoints with withdrawals.
        withdrawal::delay_kills(inputs, &mut round);
        cleanup::add_writes(inputs, index, &mut round);
        self.apps = apps;
        round
    }

    /// Decides on each of these apps, and replaces the queue with their demands.
    fn decide_apps<'a>(
        &mut self,
        inputs: Inputs<'_>,
        directives: &DeploymentDirectives<'_>,
        services: &[&'a Service],
    ) -> AppDecisions<'a> {
        let earlier_queue = std::mem::take(&mut self.queue);
        let mut decisions = AppDecisions::default();
        for &service in services {
            if self.set_aside.contains_key(&service.id) {
                continue;
            }
            let writes = records::due_writes(inputs, directives, service);
            if !writes.is_empty() {
                decisions.records.insert(&service.id, writes);
                // Kills and launches wait for these writes, so the kills that `decide` returns are dropped. It is
                // called for the demands, without which the app would lose its claims.
                self.decide(inputs, directives, service, &earlier_queue);
                self.defer_demands(&service.id);
                continue;
            }
            let obsolete = service
                .idle_volumes()
                .filter(|set| directives.may_destroy(service, set));
            decisions.obsolete.extend(obsolete.cloned());
            // A steady app has exactly the instances that it should have. A contradiction is a report of the
            // agents that disagrees with a restored backup.
            let needs_reconciling = !service.is_steady()
                || directives.kills_in(&service.id)
                || service.contradiction().is_some();
            if needs_reconciling {
                let kills = self.decide(inputs, directives, service, &earlier_queue);
                decisions.kills.extend(kills);
            }
        }
        decisions
    }

    /// Keeps the demands of an app from launching or stopping anything in this round.
    fn defer_demands(&mut self, app: &PathId) {
        for owner in [Owner::app(app.as_str()), Owner::fallback(app.as_str())] {
            if let Some(demand) = self.queue.get_mut(&owner) {
                demand.is_deferred = true;
            }
        }
    }

    /// The snapshot of this round's demands that the planner reads.
    fn waiting_apps(&self, inputs: Inputs<'_>, obsolete: Vec<Arc<VolumeSet>>) -> WaitingApps {
        let catalog = inputs.catalog;
        WaitingApps {
            demands: self.queue.values().cloned().collect(),
            obsolete,
            decided_on: catalog.state.clone(),
            target_agents: catalog
                .every_agent_apps
                .iter()
                .map(|id| (id.clone(), catalog.services[id].target_agents.clone()))
                .collect(),
            default_roles: inputs.default_roles,
        }
    }

    /// Puts what one app lacks into the queue, and returns its kills.
    fn decide(
        &mut self,
        inputs: Inputs<'_>,
        directives: &DeploymentDirectives<'_>,
        service: &Service,
        earlier_queue: &BTreeMap<Owner, Demand>,
    ) -> Vec<Call> {
        self.current_app = Some(service.id.clone());
        // An instance's status is trusted on two conditions. Its agent is attached, because the tasks of a dead agent
        // look healthy until it is marked unreachable. And this leader has led for a while, because a clock that is ahead
        // of the previous leader's ends warm-ups too early.
        let leadership_ms = self.first_round.map_or(0, |it| inputs.now.since(it).0);
        let confirmation_max_ms = 1000 * u64::from(UPGRADE_WARM_UP_SECONDS);
        let is_confirmed = |instance: &Instance| {
            let confirmation_ms = instance.labels.warm_up_ms().min(confirmation_max_ms);
            (inputs.is_attached)(&instance.task.agent) && leadership_ms >= confirmation_ms
        };
        let reconciler = Reconciler {
            inputs,
            directives,
            service,
            is_confirmed: &is_confirmed,
        };
        let decision = reconciler.decide();
        for mut demand in decision.demand.into_iter().chain(decision.fallback) {
            let before = earlier_queue.get(&demand.owner());
            demand.since = before.map_or(inputs.wall, |it| it.since);
            demand.hold = demand
                .hold
                .or_else(|| self.backoffs.hold(&demand.definition, inputs.now));
            demand.failed_on = self.backoffs.failed_on(&demand.definition);
            demand.add_vacancies(inputs, directives, service, before);
            if demand.n_wanted() > 0 || !demand.vacated.is_empty() {
                self.queue.insert(demand.owner(), demand);
            }
        }
        self.current_app = None;
        decision
            .kills
            .iter()
            .map(|it| Call::Kill(it.id().clone()))
            .collect()
    }

    /// The stops that the planner allows and the apps still want.
    fn stops<'a>(&'a self, inputs: Inputs<'a>) -> impl Iterator<Item = &'a Stop> {
        let due = self
            .queue
            .values()
            .filter(|it| it.hold.is_none() && !it.is_deferred);
        due.filter_map(move |demand| {
            let task = &demand.predecessor.as_ref()?.key.task;
            let stop = inputs.assignments.stop(&demand.owner())?;
            // An equal digest means that the successor still needs what the planner has found room for.
            let is_still_wanted = stop.task == *task && stop.digest == demand.digest;
            is_still_wanted.then_some(stop)
        })
    }

    /// Launches the demands on the offers that were made for their apps, and returns the answers to the offers.
    fn place(&mut self, mut placement: Placement<'_>) -> Vec<Call> {
        for (index, owner) in placement.apps() {
            let Some(demand) = self.queue.get(&owner) else {
                continue;
            };
            self.current_app = Some(demand.definition.app.id.clone());
            for task in placement.launch(index, demand, self.seed, &mut self.n_launches) {
                self.backoffs.launched(task, Arc::clone(&demand.definition));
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
        self.set_aside
            .insert(id.clone(), catalog.definition(&id).map(|it| it.version));
        Some(id)
    }

    /// The apps that are skipped because they caused a panic.
    #[must_use]
    pub fn set_aside(&self) -> BTreeSet<PathId> {
        self.set_aside.keys().cloned().collect()
    }
}

/// The apps that are not as they should be, or in which a deployment kills instances, ordered by id.
fn unsettled_services<'a>(
    catalog: &'a Catalog,
    index: &AppIndex,
    directives: &DeploymentDirectives<'_>,
) -> Vec<&'a Service> {
    let ids: BTreeSet<_> = index
        .unsettled
        .iter()
        .chain(directives.apps_with_kills())
        .collect();
    let services = ids.into_iter().filter_map(|id| catalog.services.get(id));
    services.map(Arc::as_ref).collect()
}

/// Whether the warm-up of an instance has ended, or an unreachable instance is due to be expunged.
fn has_due_timer(inputs: Inputs<'_>) -> bool {
    let next_warm_up = inputs.catalog.warming.get_min();
    if next_warm_up.is_some_and(|(end, _task)| *end <= inputs.wall) {
        return true;
    }
    let next_expunge = inputs.catalog.expunging.get_min();
    next_expunge.is_some_and(|(due, _task)| *due <= inputs.now)
}

/// Acknowledges status updates, except those of deferred apps, whose records must be written first.
fn acknowledgements(
    catalog: &Catalog,
    is_deferred: impl Fn(&PathId) -> bool,
) -> impl Iterator<Item = Call> {
    catalog
        .unacknowledged
        .iter()
        .filter(move |key| {
            let instance = catalog.instances.get(&key.task);
            !instance.is_some_and(|it| is_deferred(it.app()))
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
