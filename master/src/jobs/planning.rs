//! The link of both engines to the planner: its input, the commit of its plans, and its model for explanations.
//!
//! The engines are those of services and of jobs. The *planner* decides which of their waiting apps and runs get
//! resources. Its *plan* may kill tasks to make room, and set *claims*, which hold resources for waiting work.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use regency_jobs::planning::{active_runs, transaction};
use regency_planner::{Cluster, LeaderKnowledge, Plan, WaitingApp};
use regency_state::Command;
use regency_workload::Rights;

use super::Jobs;
use crate::batcher::Batcher;
use crate::leader::{EngineSnapshot, Engines};
use crate::metrics::jobs::TRANSACTIONS_REFUSED;
use crate::metrics::pools::PREEMPTED;

/// Both engines of one master. The service engine is reached through the field `services` of `Jobs`.
#[derive(Debug)]
pub(crate) struct BuiltinEngines(pub(crate) Arc<Jobs>);

impl Engines for BuiltinEngines {
    fn snapshot(&self) -> EngineSnapshot {
        let jobs = Arc::clone(&self.0);
        let waiting_apps = jobs.services.waiting();
        let waiting_runs = jobs
            .last_round
            .borrow()
            .as_ref()
            .map(|it| it.waiting.clone());
        EngineSnapshot {
            waiting_apps,
            waiting_runs,
            apps: jobs.services.catalog(&jobs.consensus),
            jobs: jobs.catalog(),
            default_roles: jobs.default_roles,
            region: jobs.region.clone(),
            authorize_job: Box::new(move |definition| jobs.authorize(definition)),
        }
    }

    fn commit<'a>(&'a self, batcher: &'a Batcher, plan: &'a Plan) -> BoxFuture<'a, bool> {
        self.0.commit_plan(batcher, plan).boxed()
    }

    fn wake(&self) {
        self.0.changed.notify_one();
        self.0.services.offers_assigned.notify_one();
    }
}

impl Jobs {
    /// Commits a plan as one transaction. Returns `true` if it was applied, or if there was no transaction to propose.
    async fn commit_plan(&self, batcher: &Batcher, plan: &Plan) -> bool {
        let draft = || transaction(&self.catalog(), plan, self.clock.wall());
        let mut transaction = draft();
        // A write of job documents is refused if the job engine has committed another since the draft. So a plan with
        // such writes is drafted again under the engine's lock, which is held until the commit.
        let mut engine_guard = None;
        if transaction.as_ref().is_some_and(|it| !it.writes.is_empty()) {
            engine_guard = Some(self.engine.lock().await);
            transaction = draft();
        }
        let Some(transaction) = transaction else {
            return true;
        };
        let n_kills = transaction.kills.len();
        let verdict = batcher.propose(Command::Transaction(transaction)).await;
        drop(engine_guard);
        // The outer result says whether the proposal is known to be committed, and the inner one whether the state
        // accepted the transaction.
        match verdict {
            Ok(Ok(_)) => {
                ::metrics::counter!(PREEMPTED).increment(n_kills as u64);
                return true;
            }
            Ok(Err(refusal)) => {
                tracing::debug!(%refusal, "transaction of planner refused");
                ::metrics::counter!(TRANSACTIONS_REFUSED).increment(1);
            }
            Err(error) => tracing::debug!(%error, "cannot commit transaction of planner"),
        }
        false
    }

    /// Calls `read` with what only the leader knows: which agents are attached, and which pools are idle and may lend
    /// their resources. A follower assumes that all are.
    pub(super) fn with_leader_knowledge<T>(
        &self,
        read: impl FnOnce(LeaderKnowledge<'_>) -> T,
    ) -> T {
        let leader = self.leader.borrow().clone();
        match leader {
            Some(leader) => leader.with_leader_knowledge(read),
            None => read(LeaderKnowledge::ASSUMED),
        }
    }

    /// The planner's model of the cluster, with its active runs and all claims. Queries use it to explain why work waits.
    pub(crate) fn cluster_for_status_queries<'a>(
        &self,
        apps: &'a regency_services::Catalog,
        jobs: &'a regency_jobs::Catalog,
    ) -> Cluster<'a> {
        let runs = active_runs(jobs);
        let mut cluster = self.with_leader_knowledge(|it| {
            Cluster::for_status_queries(apps.state(), apps.hosts(), it, &runs)
        });
        cluster.add_claims(|_| true);
        cluster
    }

    /// The apps that wait for room in pools. Only the leader knows them.
    pub(super) fn waiting_apps(&self, rights: &dyn Rights) -> Vec<WaitingApp> {
        let Some(waiting) = self.services.waiting() else {
            return Vec::new();
        };
        let apps = self.services.catalog(&self.consensus);
        let jobs = self.catalog();
        waiting.in_pools(&apps, self.region.as_deref(), rights, || {
            self.cluster_for_status_queries(&apps, &jobs)
        })
    }
}
