//! The conversion of a *demand*, an app's request to launch instances, into input for the planner, which chooses
//! their agents.
//!
//! The planner takes its input as *lanes*. A lane is a queue of demands whose instances have the same *shape*, which
//! means that they need the same things from an agent. Each demand of an app gets a lane of its own.
//!
//! The service engine computes demands in *rounds*, and the planner may run on a newer state than the last round did.
//! The launches since that round are therefore subtracted: a demand for 3 instances, of which 2 were launched since,
//! becomes a demand for 1.

use regency_planner::{Lane, Owner, RestartNeeds};
use regency_state::model::Task;
use regency_types::{ClusterTime, DurationMs};

use super::{Demand, LaunchHold};
use crate::{Catalog, Service};

impl Demand {
    /// The key of this demand in the planner. During an upgrade an app may have two demands: one for its new version,
    /// and a fallback that replaces ended instances with the old version until the new one can take over.
    pub(super) fn owner(&self) -> Owner {
        let id = self.definition.app.id.as_str();
        if self.is_fallback {
            Owner::fallback(id)
        } else {
            Owner::app(id)
        }
    }

    /// This demand's queue in the planner; `None` while a dependency, `beforeDeploy` or a refusal blocks all launches.
    pub(super) fn lane<'a>(
        &'a self,
        catalog: &'a Catalog,
        region: Option<&'a str>,
        now: ClusterTime,
    ) -> Option<Lane<'a>> {
        let delay = match &self.hold {
            None => DurationMs(0),
            Some(LaunchHold::Backoff { until, .. }) => until.since(now),
            Some(LaunchHold::Dependency(_) | LaunchHold::BeforeDeploy | LaunchHold::Refused(_)) => {
                return None;
            }
        };
        let app = &self.definition.app;
        let service = catalog.services.get(&app.id)?;
        let demand = self.planner_demand(service, self.n_launched_since(catalog), delay);
        Some(Lane {
            shape_digest: self.shape_digest,
            roles: std::slice::from_ref(&app.role),
            amounts: self.amounts(),
            // Only runs of jobs have a priority and a submitter.
            priority: None,
            submitter: None,
            sequence: self.since.0,
            shape: Box::new(move |_role| Some(self.shape(catalog, region))),
            demands: Box::new(std::iter::once(demand)),
        })
    }

    /// Converts this demand to the planner's type. `delay` is the rest of the app's backoff.
    ///
    /// The `n_launched` instances that were launched since the round are subtracted from both counts of the demand.
    /// `n_requested` counts the instances for which it wants offers now. `n_lacking` also includes those that cannot be
    /// launched yet, for example because they wait for other instances to end.
    fn planner_demand(
        &self,
        service: &Service,
        n_launched: usize,
        delay: DurationMs,
    ) -> regency_planner::Demand<'_> {
        let is_active = |task: &Task| {
            let instance = service.instances.get(&task.key.task);
            instance.is_some_and(|it| it.is_active())
        };
        // The predecessor is a running instance that must stop before its successor starts. Once it is ending, it is a
        // vacancy: an instance whose resources the planner keeps for a successor.
        let predecessor = self.predecessor.as_deref();
        // A predecessor that has stopped since the round is one more vacancy, and one more lacking instance.
        let stopped_predecessor = predecessor.filter(|task| !is_active(task));
        let n_lacking = self.n_lacking + usize::from(stopped_predecessor.is_some());
        // Leave out the vacancies that the launches since the round have filled.
        let vacancies = self.open_vacancies(n_launched).map(|it| &*it.task);
        // The predecessor keeps serving while its successor cannot launch: during a backoff, or until the engine's
        // writes about the app are committed.
        let may_stop_predecessor = self.hold.is_none() && !self.awaits_document_writes;
        let is_for_every_agent = self.only_on_agents.is_some();
        // The planner may preempt (kill) tasks of batch jobs for an instance that is missing or outdated, but not
        // merely to move one off a draining agent. An app that runs on every agent never moves its instances.
        let is_more_than_a_move = !self.only_moves_instances(service);
        let may_preempt = is_more_than_a_move || is_for_every_agent;
        regency_planner::Demand {
            owner: self.owner(),
            sequence: self.since.0,
            count: self.n_requested().saturating_sub(n_launched),
            batch_max: usize::MAX,
            may_preempt,
            n_tied_to_agents: if is_for_every_agent {
                usize::MAX
            } else {
                self.idle_volumes.len()
            },
            failed_on: self.failed_on.for_planner(),
            restart: RestartNeeds {
                n_lacking: n_lacking.saturating_sub(n_launched),
                delay,
                vacated: vacancies.chain(stopped_predecessor).collect(),
                predecessor: predecessor.filter(|task| may_stop_predecessor && is_active(task)),
            },
            ..regency_planner::Demand::default()
        }
    }

    /// Whether the app has all its instances, and launches only to move some off agents that are being drained.
    fn only_moves_instances(&self, service: &Service) -> bool {
        let current = service
            .instances
            .values()
            .filter(|it| it.is_active() && it.is_live_and_reachable())
            .filter(|it| it.runs_config_of(&self.definition));
        service.counts().on_draining_agents > 0
            && current.count() >= self.definition.app.instances as usize
    }
}
