//! The checker of W11: a job that has no retries and is not preemptible starts each index once.

use std::collections::{BTreeMap, BTreeSet};

use regency_jobs::RunKey;

use super::{Checker, Event, Order, require};
use crate::CheckResult;
use crate::simulation::definitions::JobKind;
use crate::simulation::machine::{Process, Workload};
use crate::simulation::world::World;

#[derive(Default)]
pub(super) struct RepetitionChecker {
    /// The process of each run and index that must be its only one.
    started: BTreeMap<(RunKey, u32), u64>,
    /// The ids of the workflows that a person has retried.
    retried: BTreeSet<String>,
}

impl Checker for RepetitionChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::Ordered(Order::RetryRun(run)) => self.retried.extend([run.id.clone()]),
            Event::Starting(process)
                if must_start_once(process)
                    && !world.exempt_if(world.is_restored(), "W11: a restored cluster") =>
            {
                let (run, index, _) = RunKey::from_task_id(process.spec.task.as_str()).unwrap();
                if self.retried.contains(run.id.as_str()) {
                    return Ok(());
                }
                world.count("W11: a job without retries starts");
                let first = *self.started.entry((run, index)).or_insert(process.pid);
                require(first == process.pid, "W11 second start", || {
                    format!("{process} repeats process {first}")
                })?;
            }
            _ => {}
        }
        Ok(())
    }
}

fn must_start_once(process: &Process) -> bool {
    let Workload::Job(job) = process.workload else {
        return false;
    };
    // A gang starts again as a whole if the launch of one member never ran.
    job.retries == 0
        && !job.is_preemptible
        && !job.replaces_unreachable
        && job.kind != JobKind::Gang
}
