//! The product's reports on waiting work, as an administrator reads them, and the causes that their texts name.

use regency_api::pools::Amounts;
use regency_jobs::planning::active_runs;
use regency_jobs::request::{Request as JobRequest, ResponseSubject};
use regency_planner::Cluster;
use regency_services::request::Request as AppRequest;
use regency_services::view::queue::QueueView;
use regency_services::{AcceptedRoles, view};
use regency_workload::Unrestricted;
use regency_workload::preview::state_after;
use serde_json::json;

use super::definitions::{AppName, JobKind, JobSpec};
use super::world::World;
use crate::job_engine::{self, job_id};
use crate::service_engine;

/// The obstacle that a reason names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    Limit,
    /// The room is kept for another pool.
    Guarantee,
    Claim,
    /// The room is in the offers of another framework.
    Offer,
    /// No agent has room.
    Agents,
    Nothing,
}

impl Cause {
    /// `None` if the text is not about room.
    pub(super) fn classify(text: &str) -> Option<Self> {
        const PHRASES: [(&str, Cause); 11] = [
            ("limit of pool", Cause::Limit),
            ("guarantee of", Cause::Guarantee),
            ("claim of", Cause::Claim),
            ("offered to", Cause::Offer),
            ("none has", Cause::Agents),
            ("no agent", Cause::Agents),
            ("none satisfies", Cause::Agents),
            ("persistent volumes", Cause::Agents),
            ("room for its gang", Cause::Agents),
            ("has room", Cause::Nothing),
            ("have room", Cause::Nothing),
        ];
        // What follows is the cause of the preemption, not of the wait.
        let text = text.split("was preempted").next()?;
        let (_, cause) = PHRASES.iter().find(|(phrase, _)| text.contains(phrase))?;
        Some(*cause)
    }
}

/// The cpus in the status of a pool.
#[derive(Debug)]
pub(super) struct PoolStatus {
    pub(super) used: f64,
    /// Of runs and apps.
    pub(super) waiting: f64,
    pub(super) unmet: f64,
}

impl World {
    /// The reason in `/v2/queue`; `None` if the app is not listed.
    pub(super) fn queue_reason(&self, name: AppName, is_fallback: bool) -> Option<String> {
        let masters = &self.masters;
        let mut queue = masters.leader.services.waiting()?.queue();
        let demand = queue.find(|it| {
            it.definition.app.id.as_str() == name.path() && it.is_fallback == is_fallback
        })?;
        let mut view = QueueView {
            catalog: &masters.apps,
            cluster: self.cluster_for_status_queries(),
            rights: &Unrestricted,
            region: None,
            now: masters.now,
            wall: self.wall,
        };
        Some(view.reason(demand))
    }

    fn cluster_for_status_queries(&self) -> Cluster<'_> {
        let masters = &self.masters;
        let runs = active_runs(&masters.jobs);
        let mut cluster = masters.with_leader_knowledge(|it| {
            Cluster::for_status_queries(&masters.state, masters.apps.hosts(), it, &runs)
        });
        cluster.add_claims(|_| true);
        cluster
    }

    pub(super) fn run_reason(&self, job: &str, id: &str) -> Option<String> {
        self.masters.read_jobs(self.wall, |view| {
            view.run(&job_id(job), &id.into()).unwrap().reason
        })
    }

    /// The obstacle in the `plan` of a new app with one instance of one cpu.
    pub(super) fn app_plan_obstacle(&self, pool: &str, mem: i64) -> Option<String> {
        let masters = &self.masters;
        let app = json!({"id": "/copy", "cmd": "copy", "role": pool, "cpus": 1, "mem": mem, "portDefinitions": []});
        let context = service_engine::context(masters.now, self.wall);
        let plan = AppRequest::CreateApp(app)
            .plan(&masters.apps, context)
            .unwrap();
        let mut after = masters.apps.clone();
        after.advance(&state_after(&masters.state, plan.writes).unwrap());
        let changes = masters.with_leader_knowledge(|conditions| {
            let placement = view::plan::PlacementContext {
                conditions,
                runs: &active_runs(&masters.jobs),
                default_roles: AcceptedRoles::Any,
                region: None,
            };
            let catalogs = [&masters.apps, &after];
            view::plan::changes(
                catalogs,
                &plan.deployment,
                &Unrestricted,
                placement,
                &|_| Ok(()),
            )
        });
        changes[0].obstacle.clone()
    }

    /// The obstacle in the `plan` of a new job like `spec`, with so many tasks that start together.
    pub(super) fn job_plan_obstacle(&self, spec: JobSpec, n_tasks: u64) -> Option<String> {
        let masters = &self.masters;
        let kind = if n_tasks > 1 {
            JobKind::Gang
        } else {
            JobKind::Array
        };
        let mut job = JobSpec {
            kind,
            n_tasks,
            ..spec
        }
        .json();
        job["id"] = json!("copy");
        let context = job_engine::context(&masters.state, masters.now, self.wall);
        let plan = JobRequest::Apply(job).plan(&masters.jobs, context).unwrap();
        let ResponseSubject::Jobs(applied) = plan.subject else {
            unreachable!("it applies jobs");
        };
        let after = state_after(&masters.state, plan.writes).unwrap();
        let changes = masters.read_jobs(self.wall, |view| {
            view.changes(&applied, &after, &|_| Ok(()))
        });
        changes[0].obstacle.clone()
    }

    /// The reason why the scaler buys nothing for `app ID` or `job ID`.
    pub(super) fn unserved_reason(&self, owner: &str) -> Option<String> {
        let mut lines = self.masters.leader.groups.unserved.iter();
        let reason = lines.find_map(|it| it.strip_prefix(owner)?.strip_prefix(": "))?;
        Some(reason.to_owned())
    }

    /// `None` if the pool was never set.
    pub(super) fn pool_status(&self, name: &str) -> Option<PoolStatus> {
        let masters = &self.masters;
        let waiting = masters.leader.services.waiting();
        let apps = waiting.map(|it| {
            it.in_pools(&masters.apps, None, &Unrestricted, || {
                self.cluster_for_status_queries()
            })
        });
        let list = masters.read_jobs(self.wall, |view| {
            view.pools(&masters.state, &apps.unwrap_or_default())
        });
        let pool = list.pools.into_iter().find(|it| it.name == name)?;
        let cpus = |amounts: &Amounts| amounts.get("cpus").map_or(0.0, |it| *it);
        Some(PoolStatus {
            used: cpus(&pool.used),
            waiting: cpus(&pool.waiting),
            unmet: cpus(&pool.unmet),
        })
    }
}
