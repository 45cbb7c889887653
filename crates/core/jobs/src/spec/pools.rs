//! The fields of a job that concern pools, gangs and bids, and their validation.
//!
//! A *pool* is a configured top-level role. A *gang* is a run whose tasks all start together. A
//! *bid* is what a job offers for one task and hour in a pool with a price, and its *rate* is that bid
//! per cpu. A pool's *floor* is the lowest rate that it accepts. A *claim* keeps room on agents for one run.

use std::collections::BTreeSet;

use regency_resources::role;
use regency_state::model::Pricing;
use regency_state::{State, bounds};
use regency_types::DurationMs;
use regency_workload::template::{Labels, Network, NetworkMode, TASK_BYTES_MAX};
use regency_workload::{Error, Violations};

use super::{JobSpec, RunSpec};
use crate::id::JobId;
use crate::market::Bid;
use crate::task_info::{self, GANG_VARIABLES};

/// The longest grace of a preemptible job. It bounds the time for which a preempting run waits.
pub(crate) const PREEMPTION_GRACE_SECONDS_MAX: u32 = 120;
pub(super) const GANG_MAX: u32 = bounds::CLAIM_AGENTS_MAX as u32;
/// The time in which the members of a gang must be running if the job names none; images may have to be pulled.
const GANG_START_SECONDS: u32 = 600;
/// Most bytes of the tasks of a gang, which one log entry launches, without the addresses of the members.
const GANG_BYTES_MAX: usize = TASK_BYTES_MAX;
const POOLS_MAX: usize = 16;

impl RunSpec {
    /// Whether it has a field that concerns pools.
    pub(crate) fn uses_pools(&self) -> bool {
        !self.pools.is_empty() || self.preemptible || self.gang.is_some() || self.bid.is_some()
    }

    /// Whether its tasks can be placed on ordinary offers. A run needs a claim first if it is a gang, has a choice of
    /// pools, or must pay a price.
    pub(crate) fn can_launch_without_claim(&self, state: &State) -> bool {
        self.gang.is_none()
            && matches!(self.roles(), [role] if state.policy_of(role).pricing.is_none())
    }

    /// For a gang, the time after its launch at which all members must be running.
    pub(crate) fn gang_start_timeout(&self) -> Option<DurationMs> {
        let seconds = self.gang_start_seconds.unwrap_or(GANG_START_SECONDS);
        let is_gang = self.gang.is_some();
        is_gang.then(|| DurationMs::from_secs(seconds.into()))
    }
}

/// Checks the fields against each other. Paths are below `/run`.
pub(super) fn check(run: &RunSpec, violations: &mut Violations) {
    if !run.pools.is_empty() && !run.role.is_empty() {
        violations.add(
            "/role",
            format!(
                "is '{}', and the job names 'pools'; set one of them",
                run.role
            ),
        );
    }
    if run.pools.len() > POOLS_MAX {
        violations.add(
            "/pools",
            format!("has {}; the limit is {POOLS_MAX}", run.pools.len()),
        );
    }
    let mut listed_pools = BTreeSet::new();
    for (n, pool) in run.pools.iter().enumerate() {
        if !listed_pools.insert(pool) {
            violations.add(format!("/pools({n})"), format!("'{pool}' is listed twice"));
        }
    }
    if run.preemptible && run.grace_seconds() > PREEMPTION_GRACE_SECONDS_MAX {
        let seconds = run.grace_seconds();
        let why = format!(
            "got {seconds}; a preemptible job may have {PREEMPTION_GRACE_SECONDS_MAX} at most"
        );
        violations.add("/taskKillGracePeriodSeconds", why);
    }
    if run.bid.is_some() && run.timeout_seconds.is_none() {
        violations.add(
            "/timeoutSeconds",
            "is required with a bid; it limits what an attempt can cost",
        );
    }
    match run.gang {
        Some(size) => check_gang(run, size, violations),
        None if run.gang_start_seconds.is_some() => {
            violations.add("/gangStartSeconds", "has no effect without 'gang'")
        }
        None => {}
    }
}

fn check_gang(run: &RunSpec, size: u32, violations: &mut Violations) {
    // A count of 1 is the default, and cannot be told from one that was left out.
    let explicit_count = (run.count != 1).then_some(run.count);
    for (path, value) in [
        ("/count", explicit_count),
        ("/parallelism", run.parallelism),
    ] {
        if let Some(value) = value.filter(|it| *it != size) {
            violations.add(
                path,
                format!(
                    "got {value}, but a gang of {size} runs {size} tasks at once; leave it out"
                ),
            );
        }
    }
    if Network::mode_of(&run.networks) != NetworkMode::Host {
        violations.add(
            "/networks",
            "the members of a gang reach each other at their agents; use the mode 'host'",
        );
    }
    for name in GANG_VARIABLES
        .into_iter()
        .filter(|it| run.env.0.contains_key(*it))
    {
        violations.add(
            format!("/env/{name}"),
            "is set for each member of a gang; leave it out",
        );
    }
}

/// Checks a job that is valid by itself against the cluster's pools.
pub(crate) fn check_in_cluster(job: &JobSpec, state: &State) -> Result<(), Error> {
    let run = &job.run;
    let mut violations = Violations::default();
    for (n, pool) in run.pools.iter().enumerate() {
        if role::parent(pool).is_some() || state.role_config(pool).is_none() {
            violations.add(
                format!("/run/pools({n})"),
                format!("'{pool}' is not a pool; 'regency pool list' shows them"),
            );
        }
    }
    check_bid(run, state, &mut violations);
    if let Err(why) = check_gang_bytes(job, &Labels::new()) {
        violations.add("/run/gang", why);
    }
    violations.into_result()
}

/// Checks that a job bids only if one of its pools has a price, and that its bid per cpu reaches each pool's floor.
fn check_bid(run: &RunSpec, state: &State, violations: &mut Violations) {
    let pricing =
        |role: &'_ String| Some((role::top(role).to_owned(), state.policy_of(role).pricing?));
    let priced: Vec<(String, Pricing)> = run.roles().iter().filter_map(pricing).collect();
    if let Some(bid) = run.bid
        && priced.is_empty()
    {
        violations.add(
            "/run/bid",
            format!("is {bid}, but none of the job's pools has a price"),
        );
    }
    for (pool, pricing) in &priced {
        let bid = Bid::new(run, pricing);
        if bid.rate < pricing.floor {
            let current_bid = match run.bid {
                Some(task_bid) => format!("is {task_bid}, or {} for each cpu", bid.rate),
                None => "is missing".to_owned(),
            };
            let minimum_bid = bid.task_bid_for_rate(pricing.floor);
            violations.add(
                "/run/bid",
                format!(
                    "{current_bid}; pool '{pool}' has the floor {}, so bid {minimum_bid} or more",
                    pricing.floor
                ),
            );
        }
    }
}

/// A gang whose tasks do not fit into one log entry.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the {size} tasks of '{job}' would have {bytes} bytes; the limit is {GANG_BYTES_MAX}")]
pub(crate) struct GangTooLarge {
    job: JobId,
    size: u32,
    bytes: usize,
}

/// Checks that one log entry holds the tasks of a gang, with these variables of a submission.
pub(crate) fn check_gang_bytes(job: &JobSpec, env: &Labels) -> Result<(), GangTooLarge> {
    let Some(size) = job.run.gang else {
        return Ok(());
    };
    let bytes = task_info::size(job, env) * size as usize;
    if bytes > GANG_BYTES_MAX {
        return Err(GangTooLarge {
            job: job.id.clone(),
            size,
            bytes,
        });
    }
    Ok(())
}
