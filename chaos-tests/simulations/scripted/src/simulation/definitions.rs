//! The apps, jobs and pools that simulated users define. Checkers read these, not the product's reading of their JSON.

use std::fmt;
use std::sync::LazyLock;

use regency_services::{PathId, before_deploy};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::applications::ApplicationFields;
use crate::planning::MISSING_SECRET;

/// The principal that takes all it can get.
pub(super) const GREEDY_USER: &str = "eve";
/// The principals that repeat one submission each, with their name as its idempotency key.
pub(super) const CLIENTS: [&str; 5] = ["cam", "dee", "fay", "gus", "hal"];
/// The time between the due times of any schedule.
pub(super) const SCHEDULE_PERIOD_MS: u64 = 120_000;
/// The group of all apps.
pub(super) const APP_GROUP: &str = "/shop";
/// The query of apps with `autoscale`. One instance carries a load of 1.
pub(super) const LOAD_QUERY: &str = "load";
pub(super) const AUTOSCALE_MAX: usize = 3;
pub(super) const SHUTDOWN_DELAY_SECONDS: u64 = 10;
const MIN_RUN_SECONDS: u64 = 10;
/// For histories that pass second by second.
pub(super) const SHORT_MIN_RUN_SECONDS: u64 = 5;
pub(super) const PRICE_FLOOR: f64 = 1.0;
/// A limit that no history reaches.
pub(super) const AMPLE_CPUS: u64 = 1000;
/// The pools of histories with faults.
pub(super) const POOLS: [&str; 2] = ["research", "reports"];
pub(super) const ALL_POOLS: [&str; 3] = [POOLS[0], POOLS[1], "tests"];
/// The role of the outside framework.
pub(super) const OUTSIDE_POOL: &str = "spark";
/// The pools that apps, jobs and the outside framework share.
pub(super) const SHARED_POOLS: [&str; 3] = [POOLS[0], POOLS[1], OUTSIDE_POOL];
/// The role of apps that share no pool.
pub(super) const APP_POOL: &str = "shop";

/// An app. Its name decides the properties that no version changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum AppName {
    Web,
    /// It has `autoscale`.
    Api,
    /// It has a persistent volume.
    Db,
    /// It has a single instance.
    Billing,
    /// It runs on every agent.
    Exporter,
}

impl AppName {
    pub(super) const ALL: [Self; 5] = [
        Self::Web,
        Self::Api,
        Self::Db,
        Self::Billing,
        Self::Exporter,
    ];
    /// Those that have a number of instances.
    pub(super) const COUNTED: [Self; 4] = [Self::Web, Self::Api, Self::Db, Self::Billing];

    pub(super) fn id(self) -> &'static PathId {
        static IDS: LazyLock<[PathId; 5]> =
            LazyLock::new(|| AppName::ALL.map(|it| crate::cluster::id(it.path())));
        &IDS[self as usize]
    }

    pub(super) const fn path(self) -> &'static str {
        match self {
            Self::Web => "/shop/web",
            Self::Api => "/shop/api",
            Self::Db => "/shop/db",
            Self::Billing => "/shop/billing",
            Self::Exporter => "/shop/exporter",
        }
    }
}

impl fmt::Display for AppName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.path())
    }
}

/// The behaviour of an app's program.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Program {
    Serves,
    Crashes,
    FailsChecks,
}

/// What a task takes beside cpus.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Footprint {
    pub(super) mem: i64,
    /// The time that it needs from SIGTERM to its end.
    pub(super) stop_seconds: u64,
}

impl Footprint {
    /// Never in the way.
    pub(super) const SMALL: Self = Self {
        mem: 32,
        stop_seconds: 2,
    };

    fn add_fields(self, definition: &mut Value) {
        definition["mem"] = json!(self.mem);
        if self.stop_seconds > Self::SMALL.stop_seconds {
            definition["taskKillGracePeriodSeconds"] = json!(self.stop_seconds);
        }
    }
}

/// One version of an app.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AppSpec {
    pub(super) name: AppName,
    /// Its command, which is unique in a history.
    pub(super) release: u64,
    pub(super) pool: &'static str,
    pub(super) program: Program,
    pub(super) instances: usize,
    pub(super) minimum_percent: usize,
    pub(super) over_percent: usize,
    pub(super) has_check: bool,
    pub(super) is_unique_per_host: bool,
    pub(super) depends_on_db: bool,
    pub(super) rolls_back: bool,
    /// Whether it has a port with a VIP, routes, an upstream, and a shutdown delay.
    pub(super) uses_discovery: bool,
    pub(super) application: Option<ApplicationFields>,
    pub(super) has_external_volume: bool,
    /// Whether its owner has set times in `unreachableStrategy`.
    pub(super) replaces_unreachable: bool,
    pub(super) footprint: Footprint,
}

impl AppSpec {
    /// The serving instances that a kill must leave, by "Deployments" in `docs/workloads/services.md`.
    pub(super) fn serving_min(&self) -> usize {
        let minimum = (self.instances * self.minimum_percent).div_ceil(100);
        match self.name {
            AppName::Db | AppName::Billing | AppName::Exporter => {
                minimum.min(self.instances.saturating_sub(1))
            }
            AppName::Web | AppName::Api => minimum,
        }
    }

    /// The app that it calls, if it uses discovery.
    pub(super) fn upstream(&self) -> AppName {
        AppName::COUNTED[self.release as usize % AppName::COUNTED.len()]
    }

    /// The instances that may exist together, by the same section.
    pub(super) fn existing_max(&self) -> usize {
        (self.instances + self.instances * self.over_percent / 100).max(self.serving_min() + 1)
    }

    pub(super) fn json(&self) -> Value {
        let mut app = json!({
            "id": self.name.path(), "cmd": self.release.to_string(), "instances": self.instances, "role": self.pool,
            "cpus": 1, "portDefinitions": [], "backoffSeconds": 4, "backoffFactor": 2, "maxLaunchDelaySeconds": 60,
            "upgradeStrategy": {
                "minimumHealthCapacity": self.minimum_percent as f64 / 100.0,
                "maximumOverCapacity": self.over_percent as f64 / 100.0,
            },
        });
        match self.name {
            AppName::Web => {}
            AppName::Exporter => {
                app["everyAgent"] = json!(true);
                app["instances"] = Value::Null;
            }
            AppName::Api => {
                app["autoscale"] = json!({"max": AUTOSCALE_MAX, "query": LOAD_QUERY, "target": 1, "scaleDownDelaySeconds": 20});
            }
            AppName::Db => {
                // It fits into the half cpu that all others leave of an agent.
                app["cpus"] = json!(0.1);
                app["container"] = json!({"type": "MESOS", "volumes": [{"containerPath": "data", "persistent": {"size": 10}}]});
            }
            AppName::Billing if self.has_external_volume => {
                let external = json!({"name": "bills", "options": {"dvdi/driver": "rexray"}});
                app["container"] = json!({"docker": {"image": "billing"}, "volumes": [{"containerPath": "/data", "external": external}]});
                // They must have no effect.
                app["unreachableStrategy"] =
                    json!({"inactiveAfterSeconds": 20, "expungeAfterSeconds": 60});
            }
            AppName::Billing => app["labels"]["MARATHON_SINGLE_INSTANCE_APP"] = json!("true"),
        }
        if self.has_check {
            app["healthChecks"] = json!([{"protocol": "COMMAND", "command": {"value": "true"}}]);
        }
        if self.is_unique_per_host {
            app["constraints"] = json!([["hostname", "UNIQUE"]]);
        }
        if self.depends_on_db {
            app["dependencies"] = json!([AppName::Db.path()]);
        }
        if self.uses_discovery {
            self.add_discovery_fields(&mut app);
        }
        if self.rolls_back {
            app["labels"]["REGENCY_ROLLBACK_AFTER_SECONDS"] = json!("120");
        }
        if self.replaces_unreachable {
            app["unreachableStrategy"] =
                json!({"inactiveAfterSeconds": 20, "expungeAfterSeconds": 60});
        }
        self.footprint.add_fields(&mut app);
        self.add_application_fields(&mut app);
        app
    }
}

impl fmt::Display for AppSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} release {} (instances {}, minimum {} %, over {} %",
            self.name, self.release, self.instances, self.minimum_percent, self.over_percent
        )?;
        let properties = [
            (self.name == AppName::Api, "autoscale"),
            (self.name == AppName::Db, "volume"),
            (self.name == AppName::Billing, "single instance"),
            (self.has_external_volume, "external volume"),
            (self.fields().is_large, "a whole cpu"),
            (self.fields().has_members, "sidecar"),
            (self.fields().promotes_itself, "promotes itself"),
            (self.has_check, "health check"),
            (self.program == Program::Crashes, "crashes"),
            (self.program == Program::FailsChecks, "never healthy"),
            (self.is_unique_per_host, "one per host"),
            (self.depends_on_db, "after db"),
            (self.rolls_back, "automatic rollback"),
            (self.replaces_unreachable, "unreachableStrategy"),
        ];
        for (_, property) in properties.iter().filter(|it| it.0) {
            write!(f, ", {property}")?;
        }
        if let Some(migration) = self.fields().migration {
            write!(f, ", {migration:?}")?;
        }
        if self.fields().n_canaries > 0 {
            write!(f, ", {} canaries", self.fields().n_canaries)?;
        }
        if self.footprint != Footprint::SMALL {
            write!(f, ", {:?}", self.footprint)?;
        }
        if self.pool != APP_POOL {
            write!(f, ", in {}", self.pool)?;
        }
        f.write_str(")")
    }
}

/// The shape of a job, which is also its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum JobKind {
    Array,
    Gang,
    /// With the job [`WORKFLOW_CHILD`].
    Workflow,
    /// Due every two minutes, with the policy FORBID.
    Scheduled,
    /// Its secret does not exist, so it never runs.
    Broken,
    /// The `beforeDeploy` of an app.
    Migration {
        app: AppName,
        succeeds: bool,
    },
}

pub(super) const WORKFLOW_CHILD: &str = "report";

impl JobKind {
    pub(super) const RUNNABLE: [Self; 4] =
        [Self::Array, Self::Gang, Self::Workflow, Self::Scheduled];

    pub(super) const fn id(self) -> &'static str {
        match self {
            Self::Array => "render",
            Self::Gang => "train",
            Self::Workflow => "extract",
            Self::Scheduled => "sync",
            Self::Broken => "export",
            Self::Migration { .. } => "before-deploy",
        }
    }
}

/// One version of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct JobSpec {
    pub(super) kind: JobKind,
    /// Its command, which is unique in a history.
    pub(super) release: u64,
    /// Whether it is a further job, and replaces no other of its kind.
    pub(super) has_own_id: bool,
    pub(super) cpus: u64,
    pub(super) n_tasks: u64,
    pub(super) seconds: u64,
    pub(super) retries: u64,
    pub(super) priority: u64,
    pub(super) pool: Option<&'static str>,
    pub(super) second_pool: Option<&'static str>,
    pub(super) bid: Option<Bid>,
    pub(super) is_preemptible: bool,
    /// Whether its owner has set `retryLostAfterSeconds`.
    pub(super) replaces_unreachable: bool,
    pub(super) footprint: Footprint,
}

impl JobSpec {
    /// The output that its tasks set to the id of their run. Half of all releases have one.
    pub(super) fn output_name(&self) -> Option<String> {
        self.release
            .is_multiple_of(2)
            .then(|| format!("FROM_{}", self.release))
    }

    pub(super) fn id(&self) -> String {
        if let JobKind::Migration { app, .. } = self.kind {
            return before_deploy::job_id(app.id());
        }
        match self.has_own_id {
            true => format!("{}-{:02}", self.kind.id(), self.release),
            false => self.kind.id().to_owned(),
        }
    }

    pub(super) fn json(&self) -> Value {
        let mut job = json!({"id": self.id(), "run": {
            "args": [self.release.to_string()], "cpus": self.cpus, "priority": self.priority,
            "retries": {"count": self.retries}, "preemptible": self.is_preemptible,
        }});
        self.footprint.add_fields(&mut job["run"]);
        if self.pool == Some(APP_POOL) {
            job["run"]["role"] = json!(APP_POOL);
        } else if let Some(pool) = self.pool {
            job["run"]["pools"] = [pool].into_iter().chain(self.second_pool).collect();
        }
        if let Some(bid) = self.bid {
            job["run"]["bid"] = json!(self.cpus * bid.per_cpu());
            job["run"]["timeoutSeconds"] = json!(3600);
        }
        if self.replaces_unreachable {
            job["run"]["retryLostAfterSeconds"] = json!(20);
        }
        match self.kind {
            JobKind::Array | JobKind::Migration { .. } => job["run"]["count"] = json!(self.n_tasks),
            JobKind::Gang => job["run"]["gang"] = json!(self.n_tasks),
            JobKind::Broken => job["run"]["env"] = json!({"KEY": {"secret": MISSING_SECRET}}),
            JobKind::Scheduled => {
                job["schedules"] =
                    json!([{"id": "often", "cron": "*/2 * * * *", "concurrencyPolicy": "FORBID"}]);
            }
            JobKind::Workflow => {
                let child = json!({"id": WORKFLOW_CHILD, "run": job["run"], "dependencies": [{"id": self.id()}]});
                return json!([job, child]);
            }
        }
        job
    }
}

/// A job that may have dependencies or a schedule.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct WorkflowJob {
    pub(super) spec: JobSpec,
    /// The id of each, with its condition.
    pub(super) parents: Vec<(String, &'static str)>,
    /// That of its schedule, which is due every two minutes.
    pub(super) concurrency_policy: Option<&'static str>,
    /// Whether its schedule starts all due times that it has missed.
    #[serde(default)]
    pub(super) catches_up: bool,
    pub(super) parallelism: Option<u64>,
    pub(super) timeout_seconds: Option<u64>,
}

impl WorkflowJob {
    pub(super) fn json(&self) -> Value {
        let mut job = self.spec.json();
        let parents = self.parents.iter();
        job["dependencies"] = parents
            .map(|(id, condition)| json!({"id": id, "condition": condition}))
            .collect();
        if let Some(policy) = self.concurrency_policy {
            job["schedules"] =
                json!([{"id": "often", "cron": "*/2 * * * *", "concurrencyPolicy": policy}]);
            if self.catches_up {
                job["schedules"][0]["missedPolicy"] = json!("ALL");
                job["schedules"][0]["startingDeadlineSeconds"] = json!(86_400);
            }
        }
        job["run"]["parallelism"] = json!(self.parallelism);
        job["run"]["timeoutSeconds"] = json!(self.timeout_seconds);
        job
    }
}

/// Credits for one cpu and one hour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Bid {
    pub(super) base: u64,
    /// The part that the control of the history lacks.
    pub(super) raise: u64,
}

impl Bid {
    pub(super) const fn per_cpu(self) -> u64 {
        self.base + self.raise
    }
}

/// The settings of a pool. Amounts are cpus.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct PoolSpec {
    pub(super) name: &'static str,
    pub(super) guarantee: u64,
    pub(super) limit: Option<u64>,
    pub(super) priority: u64,
    pub(super) lends: bool,
    pub(super) min_run_seconds: u64,
    pub(super) has_price: bool,
}

impl PoolSpec {
    /// A pool that holds nobody back.
    pub(super) const fn new(name: &'static str) -> Self {
        Self {
            name,
            guarantee: 0,
            limit: Some(AMPLE_CPUS),
            priority: 50,
            lends: false,
            min_run_seconds: MIN_RUN_SECONDS,
            has_price: false,
        }
    }

    pub(super) fn json(&self) -> Value {
        let mut pool = json!({
            "guarantee": {"cpus": self.guarantee}, "limit": {}, "priority": self.priority, "lend": self.lends,
            "minRunTimeSeconds": self.min_run_seconds,
        });
        if let Some(limit) = self.limit {
            pool["limit"]["cpus"] = json!(limit);
        }
        if self.has_price {
            pool["priceFloor"] = json!(PRICE_FLOOR);
            pool["priceCap"] = json!(50);
        }
        pool
    }
}
