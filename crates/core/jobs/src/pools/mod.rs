//! The scheduler of pools: it decides claims, preemptions and prices for the runs and apps that offers do not serve.
//!
//! | file | job |
//! |---|---|
//! | `name` | the names of pools and of the owners of claims |
//! | `cluster` | agents and pools as they will be when pending kills and claims have taken effect |
//! | `allowance` | the amounts that limits and guarantees leave to one pool |
//! | `fit` | the place of a demand now, or when running jobs have ended |
//! | `preemption` | the attempts whose end makes room |
//! | `candidate` | the order of runs and apps in a pool |
//! | `pass` | one pass over all pools |
//! | `plan` | its result as claims, kills and documents |
//!
//! Everything that a guarantee depends on is in the state: a new leader finds the claims, and the marks on preempted
//! attempts, and so kills nobody twice.

mod allowance;
mod candidate;
mod cluster;
mod fit;
mod name;
mod pass;
mod plan;
mod preemption;

use std::fmt;

use regency_state::FEATURE_LEVEL_POOLS;
use regency_types::{ClusterTime, DurationMs};
use regency_workload::pool::{APP_CLAIM_PREFIX, IdlePools};

pub(crate) use self::allowance::Shortage;
pub(crate) use self::candidate::{fit_test, n_wanted, waiting_since};
pub(crate) use self::cluster::Cluster;
pub(crate) use self::fit::{Access, Deference, Demand, Horizon};
pub(crate) use self::name::PoolName;
use self::pass::{Pass, Timers};
use crate::draft::Draft;
use crate::engine::{Inputs, Lane, LaneKey, Queue, Round};
use crate::{Catalog, JobId, RunKey};

/// The time between two passes while nothing of jobs changes. It grows by 1 ms for each ten agents and lanes.
const INTERVAL: DurationMs = DurationMs(200);
/// A cluster of more agents has a pass only at the interval.
const SMALL_CLUSTER: usize = 200;
/// With more lanes, a change of runs waits for the interval. A pass for each submission would take quadratic time.
const SHORT_QUEUE: usize = 50;

/// The run or app that a claim is for. Its text is the owner of the claim, and so a stored format.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Claimant {
    Run(RunKey),
    App(String),
}

impl Claimant {
    pub(crate) fn parse(owner: &str) -> Option<Self> {
        if let Some(id) = owner.strip_prefix(APP_CLAIM_PREFIX) {
            return Some(Self::App(id.to_owned()));
        }
        Some(match owner.split(' ').collect::<Vec<_>>()[..] {
            ["run", id, "of", job] => Self::Run(RunKey {
                id: id.into(),
                job: JobId::new(job).ok()?,
            }),
            _ => return None,
        })
    }
}

impl fmt::Display for Claimant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Run(key) => write!(f, "run {} of {}", key.id, key.job),
            Self::App(id) => write!(f, "{APP_CLAIM_PREFIX}{id}"),
        }
    }
}

/// The leader's memory between passes. Losing it only delays a claim or a loan.
#[derive(Debug, Default)]
pub(crate) struct PoolScheduler {
    /// Whether runs or their tasks have changed since the last pass.
    pub(crate) is_outdated: bool,
    /// Whether the last pass changed claims, so that the next may get further.
    has_changed_claims: bool,
    next_pass: ClusterTime,
    idle: IdlePools,
    timers: Timers,
}

impl PoolScheduler {
    /// Makes a pass if one is due, and adds its result to the round. A cluster that uses no pools has none.
    pub(crate) fn plan(
        &mut self,
        inputs: Inputs<'_>,
        queue: &Queue,
        lanes: &[(&LaneKey, &Lane)],
        draft: &mut Draft<'_>,
        round: &mut Round,
    ) {
        let state = &inputs.catalog.state;
        let is_prompt = self.has_changed_claims || (self.is_outdated && lanes.len() <= SHORT_QUEUE);
        let is_due =
            inputs.now >= self.next_pass || (is_prompt && state.n_agents() <= SMALL_CLUSTER);
        if !is_due || !is_needed(inputs.catalog) {
            return;
        }
        self.idle.follow(state, inputs.now);
        let is_idle = |pool: PoolName<'_>, time| self.idle.is_idle(pool.as_str(), time, inputs.now);
        let cluster = Cluster::new(inputs.catalog, inputs.now, inputs.is_attached, &is_idle);
        let apps = inputs.app_demands.waiting();
        let plan = Pass::new(inputs, cluster, queue, draft, &mut self.timers).run(lanes, &apps);
        plan.write(inputs, draft, round);
        self.is_outdated = false;
        // A waiting claim frees nothing, and a pass that releases it again must not follow without a pause.
        self.has_changed_claims = round
            .claims
            .iter()
            .any(|it| !matches!(it, regency_state::ClaimChange::Put(claim) if !claim.is_assured));
        self.next_pass =
            inputs.now + DurationMs(INTERVAL.0 + (state.n_agents() + lanes.len()) as u64 / 10);
    }
}

fn is_needed(catalog: &Catalog) -> bool {
    let state = &catalog.state;
    state.feature_level() >= FEATURE_LEVEL_POOLS
        && (!catalog.pool_jobs.is_empty()
            || state.claims().len() > 0
            || state.role_configs().any(|it| it.pool.is_some()))
}
