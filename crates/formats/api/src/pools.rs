//! Bodies of `/regency/pools` and `/regency/budgets`. Errors are those of [`jobs`](crate::jobs).
//!
//! | route | method | response |
//! |---|---|---|
//! | `/regency/pools` | `GET` | [`PoolList`] |
//! | `/regency/pools/NAME` | `GET`; `PUT` or `PATCH` with [`PoolSettings`]; `DELETE` | [`Pool`]; [`Pool`]; [`PoolList`] |
//! | `/regency/budgets` | `GET` | [`BudgetList`] |
//! | `/regency/budgets/PRINCIPAL` | `PUT` or `PATCH` with [`BudgetSettings`]; `DELETE` | [`BudgetList`] |
//!
//! A *run* is one execution of a job, and an *attempt* one task of a run. In a pool with a price, runs *bid* for
//! resources, and pay in *credits* from the budget of a principal.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Scalar resources by name; memory and disk are in MiB.
pub type Amounts = BTreeMap<String, f64>;

/// All pools that the caller may see.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PoolList {
    /// In the order of their names.
    pub pools: Vec<Pool>,
}

/// A top-level role with a quota, a weight or a policy: its settings and its use.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Pool {
    /// The name of the role.
    pub name: String,
    /// The resources that are kept for it.
    pub guarantee: Amounts,
    /// The most that it may use; a resource that is not named has no limit.
    pub limit: Amounts,
    /// Its weight among pools of the same priority.
    pub weight: f64,
    /// After guarantees, a higher one is served first.
    pub priority: u32,
    /// Whether preemptible jobs of other pools may use its unused guarantee.
    pub lend: bool,
    /// It lends only after no external framework has wanted offers in it for this long.
    pub lend_after_seconds: f64,
    /// Tasks in this pool are not preempted before they have run this long.
    pub min_run_time_seconds: f64,
    /// Set if bids order its jobs.
    pub price: Option<PoolPrice>,
    /// Its tasks, executors and reservations.
    pub used: Amounts,
    /// The part of its guarantee that preemptible jobs of other pools use.
    pub lent: Amounts,
    /// Its use above its limit.
    pub overhang: Amounts,
    /// The part of its guarantee that it waits for, and has no room for.
    pub unmet: Amounts,
    /// What is in the way of the first app or job that waits for `unmet`.
    pub unmet_cause: Option<String>,
    /// The ids of the apps that wait for resources in it; empty text for one that the caller may not see.
    pub waiting_apps: Vec<String>,
    /// The runs that wait for resources in it.
    pub waiting_runs: usize,
    /// The tasks that those apps and runs could start.
    pub waiting: Amounts,
    /// The resources that are kept for its runs and apps.
    pub claims: Vec<Claim>,
    /// Its last sales, the oldest first.
    pub sales: Vec<Sale>,
}

/// The prices of a pool, in credits for one cpu and one hour.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct PoolPrice {
    /// That of the last sale while runs wait, otherwise the floor.
    pub current: f64,
    /// The lowest price.
    pub floor: f64,
    /// A higher bid counts as this one.
    pub cap: Option<f64>,
    /// The cpus that one GiB of memory counts as.
    pub mem_rate: f64,
    /// The cpus that one GPU counts as.
    pub gpu_rate: f64,
}

/// Resources on named agents that are kept for one run or app.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Claim {
    /// `run RUN of JOB` or `app ID`.
    pub owner: String,
    /// Whether it waits only for tasks that are being killed; otherwise it waits for jobs to end.
    pub assured: bool,
    /// Their sum.
    pub resources: Amounts,
    /// The host names of the agents.
    pub agents: Vec<String>,
}

/// The launch of tasks at a price.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Sale {
    /// Its time, in milliseconds since 1970.
    pub time_ms: u64,
    /// The job; empty if the caller may not see it.
    pub job: String,
    /// The principal whose budget pays; empty if the caller may not see the job.
    pub payer: String,
    /// The number of tasks.
    pub tasks: u32,
    /// In credits for one cpu and one hour.
    pub price: f64,
}

/// A change of a pool, which creates it if need be. Fields that are left out keep their values.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct PoolSettings {
    /// Replaces the whole guarantee.
    pub guarantee: Option<Amounts>,
    /// Replaces all limits.
    pub limit: Option<Amounts>,
    /// See [`Pool::weight`].
    pub weight: Option<f64>,
    /// See [`Pool::priority`].
    pub priority: Option<u32>,
    /// See [`Pool::lend`].
    pub lend: Option<bool>,
    /// See [`Pool::lend_after_seconds`].
    pub lend_after_seconds: Option<f64>,
    /// See [`Pool::min_run_time_seconds`].
    pub min_run_time_seconds: Option<f64>,
    /// See [`PoolPrice::floor`]. This and the next three give the pool a price.
    pub price_floor: Option<f64>,
    /// See [`PoolPrice::cap`].
    pub price_cap: Option<f64>,
    /// See [`PoolPrice::mem_rate`].
    pub price_mem_rate: Option<f64>,
    /// See [`PoolPrice::gpu_rate`].
    pub price_gpu_rate: Option<f64>,
    /// Takes the price away.
    pub no_price: bool,
}

/// The budgets that the caller may see: the own one, or as an administrator all.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BudgetList {
    /// In the order of their principals.
    pub budgets: Vec<Budget>,
}

/// The credits of one principal.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Budget {
    /// The principal; `anonymous` without authentication.
    pub principal: String,
    /// The credits that it gets each hour.
    pub refill: f64,
    /// Refills stop when balance and deposits together reach this.
    pub max: f64,
    /// The credits that it can spend now.
    pub balance: f64,
    /// Taken for attempts that have not ended.
    pub deposits: f64,
    /// The cost of all attempts that have ended.
    pub spent: f64,
}

/// A change of a budget. Fields that are left out keep their values.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BudgetSettings {
    /// See [`Budget::refill`]; required for a new budget.
    pub refill: Option<f64>,
    /// See [`Budget::max`]. If a request sets `refill` without it, it becomes the refills of a day.
    pub max: Option<f64>,
    /// See [`Budget::balance`]. A new budget is full.
    pub balance: Option<f64>,
}
