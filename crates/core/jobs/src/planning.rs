//! The adapter between jobs and the planner. [`demands`] turns the waiting runs into the planner's
//! input, and [`transaction`] turns its plan into claims, kills and updated run documents.
//!
//! A *lane* is a queue of runs whose tasks have the same needs. A *claim* keeps room on agents for
//! one run; an *assured* claim waits only for killed tasks to end. In a pool with a price, a run
//! *bids* for room, its *award* is the price that it won, and each of its tasks needs a *deposit*
//! from its payer's balance.
//!
//! The *catalog* is the parsed view of all stored jobs and runs. A *draft* collects changes to it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use regency_planner::{ActiveRun, Bidder, Demand, Owner, Plan, RunDemands, Shape, Tender, Terms};
use regency_resources::Milli;
use regency_state::model::Claim;
use regency_state::{KillTask, Transaction};
use regency_types::{ClusterTime, DurationMs, TaskKey, WallTime};
use regency_workload::Denial;
use regency_workload::fit::AcceptedRoles;
use regency_workload::framework::JOBS;
use regency_workload::template::{Labels, TASK_BYTES_MAX};

use crate::draft::Draft;
use crate::engine::{Lane, LaneKey, WaitingRuns, next_attempt};
use crate::market::{AGING, Award, Bid, Credits};
use crate::run::{Cause, Outcome, Run};
use crate::spec::{PREEMPTION_GRACE_SECONDS_MAX, RunSpec};
use crate::{Catalog, Definition, JobId, RunKey, task_info};

/// The balance of each principal, less the deposits of the claims so far.
type Balances<'a> = Rc<RefCell<BTreeMap<&'a str, Credits>>>;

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
    /// The resources that jobs take.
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
    if !catalog.is_used() {
        return Some(RunDemands::default());
    }
    let waiting = waiting?;
    let claims = catalog.state.claims();
    let claimants: Vec<_> = claims
        .filter_map(|claim| waiting_claimant(inputs, claim))
        .collect();
    let balances = balances(inputs, &claimants);
    let lanes = waiting.lanes.iter();
    let lanes: Vec<_> = lanes
        .map(|(key, it)| lane(inputs, key, it, &balances))
        .collect();
    let has_several_submitters = lanes.iter().any(|it| it.submitter != lanes[0].submitter);
    // Running tasks only decide the order between submitters, so with one they are not counted.
    let mut n_running = BTreeMap::new();
    if has_several_submitters {
        for (key, tasks) in &catalog.tasks {
            if let Some(run) = catalog.runs.get(key) {
                let n_tasks = tasks.values().filter(|it| it.is_charged()).count();
                *n_running.entry(run.submitter.as_deref()).or_default() += n_tasks;
            }
        }
    }
    Some(RunDemands {
        hosts: Some(&catalog.hosts),
        lanes,
        is_partial: !waiting.is_complete,
        uses_pools: !catalog.pool_jobs.is_empty(),
        n_running,
        active: Some(Box::new(move || active_runs(catalog))),
        claims: claimants.into_iter().map(|it| it.claim).collect(),
    })
}

/// The run of a claim, if that still waits.
fn waiting_claimant<'a>(inputs: Inputs<'a>, claim: &'a Claim) -> Option<Claimant<'a>> {
    let run = inputs
        .catalog
        .runs
        .get(&RunKey::from_owner(&claim.owner)?)?;
    let spec = &inputs.catalog.definition_of(run)?.job.run;
    next_attempt(inputs.catalog, inputs.now, spec, run)?;
    Some(Claimant { claim, run, spec })
}

/// The balances that bids can count on. The deposit for an assured claim is paid only at the
/// launch, but is deducted here already.
fn balances<'a>(inputs: Inputs<'a>, claimants: &[Claimant<'a>]) -> Balances<'a> {
    let budgets = inputs.catalog.budgets.iter();
    let mut balances: BTreeMap<&str, Credits> = budgets
        .map(|(principal, it)| (principal.as_str(), it.at(inputs.now).balance))
        .collect();
    for Claimant { claim, run, spec } in claimants.iter().filter(|it| it.claim.is_assured) {
        if let Some(pricing) = inputs.catalog.state.policy_of(&claim.role).pricing
            && let Some(award) = run.award
            && let Some(balance) = balances.get_mut(run.payer())
        {
            let cpus: Milli = claim
                .parts
                .values()
                .map(|it| it.resources.scalar("cpus"))
                .sum();
            let deposit_per_task = Bid::new(spec, &pricing)
                .deposit(award.price, inputs.now)
                .amount;
            let n_tasks = (cpus.to_f64() / spec.cpus).round() as usize;
            *balance = balance.less(deposit_per_task.times(n_tasks));
        }
    }
    Rc::new(RefCell::new(balances))
}

/// Converts a lane of the queue. Its runs are authorized and read only if the planner gets to them.
fn lane<'a>(
    inputs: Inputs<'a>,
    key: &'a LaneKey,
    lane: &'a Lane,
    balances: &Balances<'a>,
) -> regency_planner::Lane<'a> {
    let definition = &*lane.definition;
    let spec = &definition.job.run;
    let balances = Rc::clone(balances);
    // An iterator of one item, so that the authorization is checked only when the first demand is read.
    let authorized_lane =
        std::iter::once(lane).filter(move |_| (inputs.authorize)(definition).is_ok());
    let demands = authorized_lane
        .flat_map(|it| &it.runs)
        .filter_map(move |(_, key)| demand_with_bid(inputs, key, &balances));
    let amounts = [spec.cpus, spec.mem, spec.disk, spec.gpus.into()];
    regency_planner::Lane {
        digest: key.shape,
        roles: spec.roles(),
        amounts: amounts.map(|it| Milli::from_f64(it).unwrap_or(Milli::INPUT_MAX)),
        priority: Some(key.priority),
        submitter: key.submitter.as_deref(),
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
    next_attempt(inputs.catalog, inputs.now, spec, run)?;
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
    let count = n_wanted(spec, run, now);
    // A retry prefers other agents than the one on which the last attempt has failed.
    let last = run.recent.last().filter(|_| !run.retrying.is_empty());
    let failure = last.filter(|it| {
        matches!(
            it.outcome,
            Outcome::Failed | Outcome::TimedOut | Outcome::Lost
        )
    });
    Demand {
        owner: run.key.owner(),
        sequence: run.sequence,
        count,
        batch_max: if count > 1 {
            batch_max(definition, &run.origin.env)
        } else {
            1
        },
        is_gang: spec.gang.is_some(),
        borrows: spec.preemptible,
        may_preempt: !run.is_preempted,
        failed_on: failure.and_then(|it| it.agent.as_deref()),
        record_bytes: run.reserved,
        ..Demand::default()
    }
}

/// The most tasks with these further variables that one log entry holds.
pub(crate) fn batch_max(definition: &Definition, env: &Labels) -> usize {
    (TASK_BYTES_MAX / task_info::size(&definition.job, env)).max(1)
}

/// The tasks that a waiting run could launch now.
pub(crate) fn n_wanted(spec: &RunSpec, run: &Run, now: ClusterTime) -> usize {
    spec.gang
        .map_or_else(|| run.n_startable(spec.slots(), now), |size| size as usize)
}

/// The time since which a run has waited only for its turn. For an array (a run of many indexed tasks) it restarts with
/// each launch; otherwise one wait of `AGING` would get all its tasks the lowest price.
pub(crate) fn waiting_since(catalog: &Catalog, run: &Run) -> ClusterTime {
    let parents = run
        .parents
        .iter()
        .filter_map(|it| catalog.runs.get(&run.key.sibling(&it.id))?.end);
    let last_claim = run.last_claim.as_ref().map(|(_, at)| *at);
    let first_retry = run.retrying.iter().map(|retry| retry.at).min();
    let parent_ends = parents.map(|end| end.at);
    parent_ends
        .chain(last_claim)
        .chain(first_retry)
        .fold(run.submitted, ClusterTime::max)
}

/// The bid and budget of one run, as the planner queries them.
struct RunBidder<'a> {
    inputs: Inputs<'a>,
    run: &'a Run,
    spec: &'a RunSpec,
    balances: Balances<'a>,
}

impl RunBidder<'_> {
    fn bid(&self, role: &str) -> Option<Bid> {
        let pricing = self.inputs.catalog.state.policy_of(role).pricing?;
        Some(Bid::new(self.spec, &pricing))
    }
}

impl Bidder for RunBidder<'_> {
    fn terms(&self, role: &str, required: usize, wanted: usize) -> Terms {
        let Some(bid) = self.bid(role) else {
            return Terms::Free;
        };
        let balance = self
            .balances
            .borrow()
            .get(self.run.payer())
            .copied()
            .unwrap_or_default();
        let Some(rate) = bid.effective(balance, required, wanted) else {
            return Terms::Unaffordable;
        };
        let since = waiting_since(self.inputs.catalog, self.run);
        // A run that has waited for `AGING` goes first at the pool's lowest price, but only with
        // the tasks that it needs to start.
        Terms::Priced(match self.inputs.now.since(since) >= AGING {
            true => Tender {
                rate: bid.floor(),
                aged_since: Some(since),
                n_tasks: required,
            },
            false => Tender {
                rate,
                aged_since: None,
                n_tasks: wanted.min(bid.n_affordable(rate, balance)),
            },
        })
    }

    fn pay(&self, role: &str, rate: Milli, n_tasks: usize) {
        if let Some(bid) = self.bid(role)
            && let Some(balance) = self.balances.borrow_mut().get_mut(self.run.payer())
        {
            *balance = balance.less(bid.deposit(rate, self.inputs.now).amount.times(n_tasks));
        }
    }
}

/// The runs that have tasks, for the planner's model.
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
            is_held: catalog.is_held(run),
            is_gang: spec.gang.is_some(),
            ends_soon_when_killed: spec.grace_seconds() <= PREEMPTION_GRACE_SECONDS_MAX,
            timeout: spec
                .timeout_seconds
                .map(|it| DurationMs::from_secs(it.into())),
            record_bytes: run.reserved,
        })
    });
    runs.collect()
}

/// The claims and kills of a plan, with the writes that record its prices and preemptions in the runs. `None` if the
/// plan has neither claims nor preemptions. A transaction with writes is refused if another write of jobs is committed
/// after `catalog`.
#[must_use]
pub fn transaction(catalog: &Catalog, plan: &Plan, wall: WallTime) -> Option<Transaction> {
    if plan.claims.is_empty() && plan.preemptions.is_empty() {
        return None;
    }
    let mut draft = Draft::new(catalog, &catalog.state);
    record_awards(plan, &mut draft);
    let kills = record_preemptions(plan, wall, &mut draft);
    Some(Transaction {
        writes: draft.into_writes(),
        kills,
        claims: plan.claims.clone(),
        ..Transaction::default()
    })
}

/// Stores in each run the price that the plan gives it, if that has changed.
fn record_awards(plan: &Plan, draft: &mut Draft<'_>) {
    for (owner, award) in &plan.awards {
        let award = award.map(|it| Award {
            price: it.price,
            bid: it.bid,
        });
        let run = RunKey::from_owner(owner.as_str()).and_then(|key| draft.run(&key));
        if let Some(run) = run.filter(|it| it.award != award) {
            draft.put_run(Run {
                award,
                ..run.clone()
            });
        }
    }
}

/// Marks the attempts that the plan preempts in their runs, and returns the kills of their tasks.
fn record_preemptions(plan: &Plan, wall: WallTime, draft: &mut Draft<'_>) -> Vec<KillTask> {
    let catalog = draft.catalog;
    let mut launches: BTreeMap<(RunKey, Cause), Vec<u64>> = BTreeMap::new();
    let mut kills = Vec::new();
    for preemption in &plan.preemptions {
        let cause = Cause {
            claimant: preemption.claimant.as_ref().map(ToString::to_string),
            rule: preemption.rule.clone(),
        };
        for task in &preemption.tasks {
            if let Some((key, _, launch)) = RunKey::from_task_id(task.as_str()) {
                launches
                    .entry((key, cause.clone()))
                    .or_default()
                    .push(launch);
            }
            kills.push(KillTask {
                task: TaskKey {
                    framework: JOBS.id(&catalog.state),
                    task: task.clone(),
                },
                agent: None,
                grace: None,
            });
        }
    }
    for ((key, cause), launches) in launches {
        if let Some(mut run) = draft.run(&key).filter(|it| it.end.is_none()).cloned() {
            run.record_preemption(&launches, &cause, wall);
            draft.put_run(run);
        }
    }
    kills
}
