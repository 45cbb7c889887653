//! The conversion of the planner's decisions into one transaction, which the leader commits before it makes offers.
//!
//! The planner decides which waiting apps and runs of jobs get resources. Its result, the *plan*, has three parts that
//! this transaction carries out:
//!
//! - A *claim* keeps resources on certain agents for an app or run that cannot launch yet.
//! - A *preemption* kills tasks of jobs to free their resources. It is also recorded in the runs that lose the tasks.
//! - An *award* is the price that a run will pay for its claim, where runs bid for resources. It is recorded in that run.

use std::collections::BTreeMap;

use regency_planner::Plan;
use regency_state::{KillTask, Transaction};
use regency_types::{TaskKey, WallTime};
use regency_workload::framework::JOBS;

use crate::draft::Draft;
use crate::market::Award;
use crate::run::{PreemptionCause, Run};
use crate::{Catalog, RunKey};

/// Returns the transaction that carries out `plan`, or `None` if the plan has neither claims nor preemptions.
///
/// The changed runs are based on `catalog`, a snapshot of all jobs and runs. A transaction that changes a run is
/// therefore refused if any job or run has been written since that snapshot was taken.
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

/// Records in each unfinished run which of its tasks the plan preempts, and returns the kills of all preempted tasks.
fn record_preemptions(plan: &Plan, wall: WallTime, draft: &mut Draft<'_>) -> Vec<KillTask> {
    let catalog = draft.catalog;
    // A run numbers the tasks that it launches, and identifies them by these numbers.
    let mut preempted_launches: BTreeMap<(RunKey, PreemptionCause), Vec<u64>> = BTreeMap::new();
    let mut kills = Vec::new();
    for preemption in &plan.preemptions {
        let cause = PreemptionCause {
            claimant: preemption.claimant.as_ref().map(ToString::to_string),
            rule: preemption.rule.clone(),
        };
        for task in &preemption.tasks {
            if let Some((key, _task_index, launch_number)) = RunKey::from_task_id(task.as_str()) {
                preempted_launches
                    .entry((key, cause.clone()))
                    .or_default()
                    .push(launch_number);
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
    for ((key, cause), launch_numbers) in preempted_launches {
        if let Some(mut run) = draft.run(&key).filter(|it| it.end.is_none()).cloned() {
            run.record_preemption(&launch_numbers, &cause, wall);
            draft.put_run(run);
        }
    }
    kills
}
