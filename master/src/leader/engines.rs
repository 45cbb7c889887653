//! The exchange between the allocation loop and the two built-in engines: demands one way, assignments the other.
//!
//! The *engines* run apps and jobs, and their *catalogs* are their decoded views of the state. A *demand* is work that
//! waits for resources. The *planner*, which the allocation loop runs, answers with *assignments* of offers to demands.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use regency_jobs::Definition;
use regency_jobs::engine::WaitingRuns;
use regency_planner::{Assignments, Inputs, LeaderKnowledge, Plan, Planner};
use regency_services::engine::WaitingApps;
use regency_state::State;
use regency_types::{AgentId, ClusterTime};
use regency_workload::Denial;
use regency_workload::fit::AcceptedRoles;

use super::Leader;
use crate::batcher::Batcher;

/// The engines of apps and jobs. A trait, because they are in a higher layer.
pub(crate) trait Engines: fmt::Debug + Send + Sync {
    /// The engines' latest demands and catalogs. The catalogs are no newer than any state that is read afterwards.
    fn snapshot(&self) -> EngineSnapshot;

    /// Commits the claims, kills and prices of a plan. Returns whether that succeeded.
    fn commit<'a>(&'a self, batcher: &'a Batcher, plan: &'a Plan) -> BoxFuture<'a, bool>;

    /// Makes both engines start their next round now.
    fn wake(&self);
}

/// Whether the author of a job may still run it, or why not.
type JobAuthorizer = dyn Fn(&Definition) -> Result<(), Denial> + Send;

/// The input of one round of the planner.
pub(crate) struct EngineSnapshot {
    pub(crate) apps: regency_services::Catalog,
    /// The apps that needed resources in their engine's last round; `None` before its first round of this term.
    pub(crate) waiting_apps: Option<Arc<WaitingApps>>,
    pub(crate) jobs: regency_jobs::Catalog,
    /// The runs that needed resources in their engine's last round; `None` before its first round of this term.
    pub(crate) waiting_runs: Option<WaitingRuns>,
    pub(crate) authorize_job: Box<JobAuthorizer>,
    pub(crate) default_roles: AcceptedRoles,
    pub(crate) region: Option<String>,
}

impl EngineSnapshot {
    /// Advances the catalogs to `state`, and returns the demands of both engines.
    pub(super) fn inputs<'a>(
        &'a mut self,
        state: &'a State,
        is_attached: &'a dyn Fn(&AgentId) -> bool,
        now: ClusterTime,
    ) -> Inputs<'a> {
        self.apps.advance(state);
        self.jobs.advance(state);
        let region = self.region.as_deref();
        let jobs = regency_jobs::planning::Inputs {
            catalog: &self.jobs,
            authorize: &*self.authorize_job,
            region,
            default_roles: self.default_roles,
            now,
        };
        Inputs {
            state,
            is_attached,
            apps: regency_services::engine::demands(
                &self.apps,
                self.waiting_apps.as_deref(),
                region,
                now,
            ),
            runs: regency_jobs::planning::demands(jobs, self.waiting_runs.as_ref()),
        }
    }
}

/// The planner's status after a round.
#[derive(Debug, Default)]
pub(crate) struct PlannerReport {
    pub(crate) assignments: Assignments,
    /// The agents on which demands wait for resources that are on offer to external frameworks.
    pub(crate) awaited_agents: BTreeSet<AgentId>,
    /// The pools (top-level roles) that normally lend their unused quota guarantee to other pools, but have paused that
    /// because an external framework has recently wanted offers in them.
    pub(crate) paused_lenders: BTreeSet<String>,
}

impl Leader {
    /// The status of the planner's last round. `self.planner` is the watch channel on which it is published.
    pub(crate) fn planner_report(&self) -> Arc<PlannerReport> {
        Arc::clone(&self.planner.borrow())
    }

    /// Publishes the status of the planner, and wakes the engines if that gives them work.
    pub(super) fn publish_planner_report(&self, planner: &Planner, state: &State) {
        let previous_report = self.planner.send_replace(Arc::new(PlannerReport {
            assignments: planner.assignments().clone(),
            awaited_agents: planner.awaited_agents().clone(),
            paused_lenders: planner.paused_lenders().clone(),
        }));
        if let Some(engines) = &self.config.engines
            && planner.assignments().has_work(state)
            && previous_report.assignments != *planner.assignments()
        {
            engines.wake();
        }
    }

    /// Calls `read` with what only the leader knows: which agents are attached, and which pools are *idle*. A pool
    /// lends its unused guarantee only while it is idle, and every pool counts as idle unless the planner has paused
    /// its lending.
    pub(crate) fn with_leader_knowledge<T>(
        &self,
        read: impl FnOnce(LeaderKnowledge<'_>) -> T,
    ) -> T {
        let report = self.planner_report();
        read(LeaderKnowledge {
            is_attached: &|agent| self.attachments.is_attached(agent),
            is_idle: &|pool| !report.paused_lenders.contains(pool),
        })
    }
}
