//! The decisions of the service engine on each app that is not as it should be. The engine makes them at the start of
//! each round, before it answers offers.
//!
//! The decisions yield kills, and a `Demand` for the instances that an app lacks. Demands go into the engine's queue,
//! where the planner reads them to find resources. The decisions follow the *directives*: the instructions of running
//! deployments, such as which tasks to kill.
//!
//! An app whose stored documents are outdated gets only the writes that update them; its kills and launches wait for a
//! later round.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_planner::Owner;
use regency_state::DocumentWrite;
use regency_workload::Call;

use super::app_index::AppIndex;
use super::directives::DeploymentDirectives;
use super::reconcile::Reconciler;
use super::{Demand, Engine, RoundInputs, records};
use crate::task_info::UPGRADE_WARM_UP_SECONDS;
use crate::volume::VolumeSet;
use crate::{Catalog, Instance, PathId, Service};

/// The decisions of one round on all apps, apart from their demands.
#[derive(Default)]
pub(super) struct RoundDecisions<'a> {
    pub(super) kills: Vec<Call>,
    pub(super) volumes_to_destroy: Vec<Arc<VolumeSet>>,
    /// The writes that each app needs before anything else is done for it.
    pub(super) due_writes: BTreeMap<&'a PathId, Vec<DocumentWrite>>,
}

impl Engine {
    /// Decides on each of these apps, and replaces the queue with their demands.
    pub(super) fn decide_apps<'a>(
        &mut self,
        inputs: RoundInputs<'_>,
        directives: &DeploymentDirectives<'_>,
        services: &[&'a Service],
    ) -> RoundDecisions<'a> {
        let earlier_queue = std::mem::take(&mut self.queue);
        let mut decisions = RoundDecisions::default();
        for &service in services {
            if self.apps_skipped_after_panic.contains_key(&service.id) {
                continue;
            }
            let writes = records::due_writes(inputs, directives, service);
            if !writes.is_empty() {
                decisions.due_writes.insert(&service.id, writes);
                // The kills are dropped, since they must wait for these writes. The demands are still queued, or the
                // planner would stop keeping resources for the app.
                let _postponed_kills =
                    self.reconcile_app(inputs, directives, service, &earlier_queue);
                self.defer_demands(&service.id);
                continue;
            }
            let volumes_to_destroy = service
                .idle_volumes()
                .filter(|set| directives.may_destroy(inputs.catalog, service, set));
            decisions
                .volumes_to_destroy
                .extend(volumes_to_destroy.cloned());
            // After a restore from a backup, agents may run another version or more instances than the backup has.
            let differs_from_backup = service.backup_contradiction().is_some();
            let needs_reconciling = !service.has_converged()
                || directives.has_kills_in(&service.id)
                || differs_from_backup;
            if needs_reconciling {
                let kills = self.reconcile_app(inputs, directives, service, &earlier_queue);
                decisions.kills.extend(kills);
            }
        }
        decisions
    }

    /// Puts what one app lacks into the queue, and returns its kills.
    fn reconcile_app(
        &mut self,
        inputs: RoundInputs<'_>,
        directives: &DeploymentDirectives<'_>,
        service: &Service,
        earlier_queue: &BTreeMap<Owner, Demand>,
    ) -> Vec<Call> {
        // If this function panics, `current_app` tells which app later rounds must skip.
        self.current_app = Some(service.id.clone());
        // The time for which this master has led is counted from the first round of its engine.
        let leadership_ms = self.first_round.map_or(0, |it| inputs.now.since(it).0);
        let has_trusted_status =
            |instance: &Instance| can_trust_status(inputs, instance, leadership_ms);
        let reconciler = Reconciler {
            inputs,
            directives,
            service,
            has_trusted_status: &has_trusted_status,
        };
        let decision = reconciler.decide();
        // Complete each demand with what the engine remembers from earlier rounds. During an upgrade, `fallback` is a
        // second demand, which replaces ended instances by the old version.
        for mut demand in [decision.demand, decision.fallback].into_iter().flatten() {
            let previous_demand = earlier_queue.get(&demand.owner());
            // A demand that was already queued keeps the time at which it began to wait.
            demand.since = previous_demand.map_or(inputs.wall, |it| it.since);
            // After failed launches, the app waits for its backoff, and prefers another agent than that of the failure.
            demand.hold = demand
                .hold
                .or_else(|| self.backoffs.hold(&demand.definition, inputs.now));
            demand.failed_on = self.backoffs.failed_on(&demand.definition);
            // Vacancies are the resources of ending instances. The planner keeps them for the successors, so a demand
            // with vacancies is queued even if nothing is to launch yet.
            demand.add_vacancies(inputs, directives, service, previous_demand);
            if demand.n_wanted() > 0 || !demand.vacancies.is_empty() {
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
                demand.awaits_document_writes = true;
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

/// Whether a leader that has led for `leadership_ms` can rely on the status of an instance.
///
/// The agent must be attached, because the tasks of a dead agent look healthy until it is marked unreachable. And the
/// leader must have led for a while: if its clock is ahead of the previous leader's, instances seem to reach their
/// minimum uptime too early.
fn can_trust_status(inputs: RoundInputs<'_>, instance: &Instance, leadership_ms: u64) -> bool {
    let wait_max_ms = 1000 * u64::from(UPGRADE_WARM_UP_SECONDS);
    let wait_ms = instance.labels.warm_up_ms().min(wait_max_ms);
    (inputs.is_attached)(&instance.task.agent) && leadership_ms >= wait_ms
}
