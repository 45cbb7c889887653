//! The adapter between jobs and the planner. [`demands`] turns the waiting runs into the planner's
//! input, and [`transaction`] turns its plan into claims, kills and updated runs.
//!
//! A *demand* is the tasks that one run could launch if it had the resources. A *lane* is a queue of runs whose tasks
//! have the same needs. A *claim* keeps room on agents for one run.

mod bidding;
mod recording;

use std::collections::BTreeMap;
use std::rc::Rc;

use regency_planner::{ActiveRun, Demand, FailedAgents, Owner, RunDemands, Shape};
use regency_resources::Milli;
use regency_state::model::Claim;
use regency_types::{ClusterTime, DurationMs};
use regency_workload::Denial;
use regency_workload::fit::AcceptedRoles;
use regency_workload::template::{Labels, TASK_BYTES_MAX};

pub(crate) use self::bidding::waiting_since;
use self::bidding::{Balances, RunBidder, balances};
pub use self::recording::transaction;
use crate::engine::{Lane, LaneKey, WaitingRuns, launchable_attempt};
use crate::run::{Outcome, Run};
use crate::spec::{PREEMPTION_GRACE_SECONDS_MAX, RunSpec};
use crate::{Catalog, Definition, JobId, RunKey, task_info};

/// A claim with the run that still waits for it.
struct Claimant<'a> {
    claim: &'a Claim,
    run: &'a Run,
    spec: &'a RunSpec,
}

/// What the demands of runs depend on.
#[derive(Clone, Copy)]
pub struct Inputs<'a> {
    /// The newest state.
    pub catalog: &'a Catalog,
    /// Whether the author of a definition may still run it, or why not.
    pub authorize: &'a dyn Fn(&Definition) -> Result<(), Denial>,
    /// The region of the masters.
    pub region: Option<&'a str>,
    /// Whether jobs take reserved resources, unreserved ones, or both.
    pub default_roles: AcceptedRoles,
    /// Cluster time.
    pub now: ClusterTime,
}

impl RunKey {
    pub(crate) fn owner(&self) -> Owner {
        Owner::run(self.id.as_str(), self.job.as_str())
    }

    /// The run that the owner of a claim names, if it is one.
    pub(crate) fn from_owner(owner: &str) -> Option<Self> {
        let owner = Owner::from_text(owner);
        let (id, job) = owner.as_run()?;
        Some(Self {
            id: id.into(),
            job: JobId::new(job).ok()?,
        })
    }
}

/// The demands of the runs that wait. `waiting` is the queue as the job engine last built it: it may be older than the
/// catalog, and is `None` until it is first built. Until then the demands are unknown (`None`), unless the cluster has
/// no jobs.
#[must_use]
pub fn demands<'a>(inputs: Inputs<'a>, waiting: Option<&'a WaitingRuns>) -> Option<RunDemands<'a>> {
    let catalog = inputs.catalog;
    if !catalog.has_job_documents() {
        return Some(RunDemands::default());
    }
    let waiting = waiting?;
    let claims = catalog.state.claims();
    let claimants: Vec<_> = claims
        .filter_map(|claim| waiting_claimant(inputs, claim))
        .collect();
    // Pools with a price sell their room to the highest bids. All lanes bid from the same balances of credits.
    let balances = balances(inputs, &claimants);
    let lanes = waiting.lanes.iter();
    let lanes: Vec<_> = lanes
        .map(|(key, it)| lane(inputs, key, it, &balances))
        .collect();
    let has_several_submitters = lanes.iter().any(|it| it.submitter != lanes[0].submitter);
    // Running tasks only decide the order between submitters, so with one they are not counted.
    let n_running = if has_several_submitters {
        count_tasks_by_submitter(catalog)
    } else {
        BTreeMap::new()
    };
    Some(RunDemands {
        hosts: Some(&catalog.hosts),
        lanes,
        is_partial: !waiting.is_complete,
        uses_pools: !catalog.pool_jobs.is_empty(),
        n_running,
        list_active_runs: Some(Box::new(move || active_runs(catalog))),
        claims: claimants.into_iter().map(|it| it.claim).collect(),
    })
}

/// For each principal that submitted runs, the number of their tasks that are neither ended nor unreachable.
fn count_tasks_by_submitter(catalog: &Catalog) -> BTreeMap<Option<&str>, usize> {
    let mut counts = BTreeMap::new();
    for (key, tasks) in &catalog.tasks {
        if let Some(run) = catalog.runs.get(key) {
            let n_tasks = tasks.values().filter(|it| it.is_charged()).count();
            *counts.entry(run.submitter.as_deref()).or_default() += n_tasks;
        }
    }
    counts
}

/// The run of a claim, if that still waits.
fn waiting_claimant<'a>(inputs: Inputs<'a>, claim: &'a Claim) -> Option<Claimant<'a>> {
    let run = inputs
        .catalog
        .runs
        .get(&RunKey::from_owner(&claim.owner)?)?;
    let spec = &inputs.catalog.definition_of(run)?.job.run;
    // A run waits for resources only if it has an attempt that may launch now. Which attempt does not matter.
    launchable_attempt(inputs.catalog, inputs.now, spec, run)?;
    Some(Claimant { claim, run, spec })
}

/// Converts a lane of the queue. Its runs are authorized and read only if the planner gets to them.
fn lane<'a>(
    inputs: Inputs<'a>,
    lane_key: &'a LaneKey,
    lane: &'a Lane,
    balances: &Balances<'a>,
) -> regency_planner::Lane<'a> {
    let definition = &*lane.definition;
    let spec = &definition.job.run;
    let balances = Rc::clone(balances);
    // A lane has no demands if the author of its definition may no longer run it. Filtering an iterator of one item
    // delays that check until the planner reads the first demand. Otherwise the ACLs would also be checked for lanes
    // that the planner never reaches.
    let authorized_lane =
        std::iter::once(lane).filter(move |_| (inputs.authorize)(definition).is_ok());
    let demands = authorized_lane
        .flat_map(|it| &it.runs)
        .filter_map(move |(_sequence, run_key)| demand_with_bid(inputs, run_key, &balances));
    let amounts = [spec.cpus, spec.mem, spec.disk, spec.gpus.into()];
    regency_planner::Lane {
        shape_digest: lane_key.shape,
        roles: spec.roles(),
        amounts: amounts.map(|it| Milli::from_f64(it).unwrap_or(Milli::INPUT_MAX)),
        priority: Some(lane_key.priority),
        submitter: lane_key.submitter.as_deref(),
        sequence: lane.runs.get_min().map_or(0, |(sequence, _)| *sequence),
        shape: Box::new(move |role| {
            let needs = definition.requirements(role, inputs.default_roles, inputs.region);
            needs.ok().map(Shape::for_run)
        }),
        demands: Box::new(demands),
    }
}

/// The demand of a run, with a bid if one of its pools has a price. `None` if it no longer waits.
fn demand_with_bid<'a>(
    inputs: Inputs<'a>,
    key: &RunKey,
    balances: &Balances<'a>,
) -> Option<Demand<'a>> {
    let run = inputs.catalog.runs.get(key)?;
    let definition = inputs.catalog.definition_of(run)?;
    let spec = &definition.job.run;
    // The queue may be outdated, so check that the run still has an attempt that may launch now.
    launchable_attempt(inputs.catalog, inputs.now, spec, run)?;
    let mut demand = demand(definition, run, inputs.now);
    let is_priced = |role: &String| inputs.catalog.state.policy_of(role).pricing.is_some();
    if spec.roles().iter().any(is_priced) {
        demand.bidder = Some(Box::new(RunBidder {
            inputs,
            run,
            spec,
            balances: Rc::clone(balances),
        }));
    }
    Some(demand)
}

/// The demand of a waiting run, without its bid.
pub(crate) fn demand<'a>(definition: &Definition, run: &'a Run, now: ClusterTime) -> Demand<'a> {
    let spec = &definition.job.run;
    let count = n_tasks_wanted(spec, run, now);
    Demand {
        owner: run.key.owner(),
        sequence: run.sequence,
        count,
        batch_max: if count > 1 {
            tasks_per_entry_max(definition, &run.origin.env)
        } else {
            1
        },
        is_gang: spec.gang.is_some(),
        may_borrow_guarantees: spec.preemptible,
        // A preempted run preempts no others, which prevents endless chains of preemptions.
        may_preempt: !run.is_preempted,
        failed_on: FailedAgents {
            last: agent_to_avoid(run),
            before_command: run.failed_launches_by_agent(),
        },
        record_bytes: run.reserved_bytes,
        ..Demand::default()
    }
}

/// The agent on which the last attempt has failed, while a retry is pending. That retry prefers other agents.
fn agent_to_avoid(run: &Run) -> Option<&str> {
    let attempt = run.recent_attempts.last()?;
    let has_failed = attempt.outcome.is_failure() || attempt.outcome == Outcome::Lost;
    let has_pending_retry = !run.retrying.is_empty();
    if has_failed && has_pending_retry {
        attempt.agent.as_deref()
    } else {
        None
    }
}

/// The most tasks of a run that one log entry holds. `env` has the variables that the run adds to those of its job.
pub(crate) fn tasks_per_entry_max(definition: &Definition, env: &Labels) -> usize {
    (TASK_BYTES_MAX / task_info::size(&definition.job, env)).max(1)
}

/// The tasks that a waiting run could launch now.
pub(crate) fn n_tasks_wanted(spec: &RunSpec, run: &Run, now: ClusterTime) -> usize {
    match spec.gang {
        // The tasks of a gang all start together.
        Some(size) => size as usize,
        None => run.n_startable(spec.slots(), now),
    }
}

/// The runs that have tasks, for the planner's model. Ended and unreachable tasks are left out.
#[must_use]
pub fn active_runs(catalog: &Catalog) -> Vec<ActiveRun<'_>> {
    let runs = catalog.tasks.iter().filter_map(|(key, tasks)| {
        let run = catalog.runs.get(key)?;
        let spec = &catalog.definition_of(run)?.job.run;
        Some(ActiveRun {
            tasks: tasks
                .values()
                .map(AsRef::as_ref)
                .filter(|it| it.is_charged())
                .collect(),
            priority: run.priority,
            is_preemptible: spec.preemptible,
            is_held: catalog.is_held_after_restore(run),
            is_gang: spec.gang.is_some(),
            ends_soon_when_killed: spec.grace_seconds() <= PREEMPTION_GRACE_SECONDS_MAX,
            timeout: spec
                .timeout_seconds
                .map(|it| DurationMs::from_secs(it.into())),
            record_bytes: run.reserved_bytes,
        })
    });
    runs.collect()
}
