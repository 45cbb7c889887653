//! The apps that wait for resources, as the service engine saw them in its last round of decisions.
//!
//! A `Demand` is an app's request to launch instances. A demand with a `hold`, such as a backoff, requests no offers
//! for now. The planner and the scaler read this snapshot, and may have a newer state than the round had.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdSet;
use regency_planner::PendingTasks;
use regency_types::{AgentId, Generation};

use super::{Demand, LaunchHold};
use crate::volume::VolumeSet;
use crate::{AcceptedRoles, Catalog, PathId, shape};

/// The apps that needed resources in the engine's last round.
#[derive(Debug, Clone, Default)]
pub struct WaitingApps {
    pub(super) demands: Vec<Demand>,
    /// The engine can destroy a volume only through an offer of it, so these also wait for the planner.
    pub(super) volumes_to_destroy: Vec<Arc<VolumeSet>>,
    /// The catalog from which the round computed `demands`.
    pub(super) seen: Catalog,
    /// For each app with `everyAgent`, the agents that should have had an instance in that round.
    pub(super) target_agents: Vec<(PathId, OrdSet<AgentId>)>,
    /// The default for apps that set no `acceptedResourceRoles`.
    pub(super) default_roles: AcceptedRoles,
}

/// The parts of a demand whose change gives the planner something new to do.
#[derive(PartialEq, Eq)]
struct DemandSummary {
    /// A hash of what an instance needs of an agent.
    digest: u128,
    /// The number of instances for which offers are requested now. It is 0 during a hold.
    n_requested: usize,
    /// All missing instances, including those that cannot be launched yet.
    n_lacking: usize,
    /// The ending instances whose resources are kept for their successors.
    n_vacancies: usize,
    /// The launch number of the instance that must stop before its successor starts.
    predecessor: Option<Generation>,
    is_held: bool,
}

impl WaitingApps {
    /// The demands that wait to launch instances. The others only keep the resources of ending instances.
    pub fn queue(&self) -> impl Iterator<Item = &Demand> {
        // `n_wanted` is the number of instances that users and the scaler see as waiting, even during a hold.
        self.demands.iter().filter(|it| it.n_wanted() > 0)
    }

    /// Whether an app waits for the end of a back-off.
    #[must_use]
    pub fn has_backoffs(&self) -> bool {
        self.queue()
            .any(|it| matches!(it.hold, Some(LaunchHold::Backoff { .. })))
    }

    /// Whether the planner has anything new to do, compared with an `earlier` round.
    #[must_use]
    pub fn differs_from(&self, earlier: &Self) -> bool {
        let summaries = self.demands.iter().map(Demand::summary);
        let earlier_summaries = earlier.demands.iter().map(Demand::summary);
        self.volumes_to_destroy != earlier.volumes_to_destroy
            || self.target_agents != earlier.target_agents
            || !summaries.eq(earlier_summaries)
            || earlier.is_outdated_in(&self.seen)
    }

    /// Whether an app with a demand has changed since the round, or an instance has ended that a demand waits for.
    pub(super) fn is_outdated_in(&self, catalog: &Catalog) -> bool {
        let mut awaiting_ends = BTreeSet::new();
        for demand in &self.demands {
            let id = &demand.definition.app.id;
            let [seen, current] = [&self.seen, catalog].map(|it| {
                let service = it.service(id)?;
                Some((service.definition().map(Arc::as_ptr), &service.rollout))
            });
            if seen != current {
                return true;
            }
            if demand.n_lacking > demand.count {
                awaiting_ends.insert(id);
            }
        }
        !awaiting_ends.is_empty()
            && catalog.state.tasks_since(&self.seen.state).any(|change| {
                let has_ended = change.after.is_none_or(|task| task.is_terminal());
                let task = change.before.filter(|it| has_ended && !it.is_terminal());
                task.and_then(|it| self.seen.instances.get(&it.key.task))
                    .is_some_and(|it| awaiting_ends.contains(it.app()))
            })
    }

    /// The tasks for which the scaler may add machines. `region` is that of the masters.
    #[must_use]
    pub fn pending_tasks<'a>(
        &'a self,
        catalog: &'a Catalog,
        region: Option<&'a str>,
    ) -> Vec<PendingTasks<'a>> {
        // A new machine helps neither a held demand nor one that is for certain agents.
        let due = self
            .queue()
            .filter(|it| it.hold.is_none() && it.only_on_agents.is_none());
        let pending = due.filter_map(|demand| {
            // `catalog` may be newer than the demand, so the instances that were launched in between are subtracted.
            let n_launched = demand.n_launched_since(catalog);
            let n_still_waiting = demand.n_wanted().checked_sub(n_launched)?;
            let mut shape = demand.shape(catalog, region);
            if let Some(volumes) = &mut shape.volumes {
                // A new machine has none of the existing volumes.
                volumes.idle.clear();
            }
            Some(PendingTasks {
                owner: demand.owner(),
                predecessor: demand.blocking_predecessor(),
                ..shape::pending_tasks(&demand.definition.app.id, shape, n_still_waiting)
            })
        });
        pending.filter(|it| it.count > 0).collect()
    }
}

impl Demand {
    fn summary(&self) -> DemandSummary {
        DemandSummary {
            digest: self.shape_digest,
            n_requested: self.n_requested(),
            n_lacking: self.n_lacking,
            n_vacancies: self.vacancies.len(),
            predecessor: self.predecessor.as_ref().map(|task| task.generation),
            is_held: self.hold.is_some(),
        }
    }
}
