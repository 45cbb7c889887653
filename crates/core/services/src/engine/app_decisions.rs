//! The first half of a round of the service engine: the decisions on each app that is not as it should be.
//!
//! They yield kills, and a `Demand` for the instances that an app lacks. An app whose stored documents are outdated
//! gets only the writes that update them; its kills and launches wait for a later round.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_planner::Owner;
use regency_state::DocumentWrite;
use regency_workload::Call;

use super::app_index::AppIndex;
use super::directives::DeploymentDirectives;
use super::reconcile::Reconciler;
use super::{Demand, Engine, Inputs, records};
use crate::task_info::UPGRADE_WARM_UP_SECONDS;
use crate::volume::VolumeSet;
use crate::{Catalog, Instance, PathId, Service};

/// The decisions of one round on all apps, apart from their demands.
#[derive(Default)]
pub(super) struct AppDecisions<'a> {
    pub(super) kills: Vec<Call>,
    /// The volumes that are to be destroyed.
    pub(super) obsolete: Vec<Arc<VolumeSet>>,
    /// The writes that each app needs before anything else is done for it.
    pub(super) records: BTreeMap<&'a PathId, Vec<DocumentWrite>>,
}

impl Engine {
    /// Decides on each of these apps, and replaces the queue with their demands.
    pub(super) fn decide_apps<'a>(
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

    /// Keeps the demands of an app from launching or stopping anything in this round.
    fn defer_demands(&mut self, app: &PathId) {
        for owner in [Owner::app(app.as_str()), Owner::fallback(app.as_str())] {
            if let Some(demand) = self.queue.get_mut(&owner) {
                demand.is_deferred = true;
            }
        }
    }
}

/// The apps that are not as they should be, or in which a deployment kills instances, ordered by id.
pub(super) fn unsettled_services<'a>(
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
