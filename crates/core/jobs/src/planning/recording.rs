//! The transaction that carries out a plan: it keeps room for waiting work, kills preempted tasks,
//! and records both the preemptions and the prices won in the runs.

use std::collections::BTreeMap;

use regency_planner::Plan;
use regency_state::{KillTask, Transaction};
use regency_types::{TaskKey, WallTime};
use regency_workload::framework::JOBS;

use crate::draft::Draft;
use crate::market::Award;
use crate::run::{PreemptionCause, Run};
use crate::{Catalog, RunKey};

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
    let mut launches: BTreeMap<(RunKey, PreemptionCause), Vec<u64>> = BTreeMap::new();
    let mut kills = Vec::new();
    for preemption in &plan.preemptions {
        let cause = PreemptionCause {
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
