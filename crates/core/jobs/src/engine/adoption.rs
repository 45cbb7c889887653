//! The acknowledgement of a run's status updates, and the adoption of tasks that the run does not
//! record.
//!
//! After a restore from a backup, agents report tasks that were launched after that backup. A run
//! *adopts* such a task by recording it as one of its attempts.

use std::collections::BTreeSet;

use regency_state::model::Task;
use regency_types::TaskId;
use regency_workload::Call;

use super::progress::RunUpdate;
use crate::run::{ActiveAttempt, Run};
use crate::{Catalog, RunKey};

impl RunUpdate {
    /// Acknowledges the pending updates of a run's tasks, in the log entry that records their effect.
    /// The update of a newly adopted task stays pending, so that the engine's next round applies it to the new attempt.
    pub(super) fn acknowledge_or_adopt_tasks(&mut self, catalog: &Catalog, stored: &Run) {
        let Some(tasks) = catalog.tasks.get(&stored.key) else {
            return;
        };
        let orphans = unkilled_orphans(catalog, &stored.key);
        for (id, task) in tasks {
            if let Some(attempt) = unrecorded_attempt(id, stored, &orphans) {
                let is_adopted = self.run.record_launch(attempt, stored.created);
                if is_adopted {
                    continue;
                }
            }
            self.calls.extend(acknowledgement(task));
        }
    }
}

/// The live tasks of a run that belong to none of its attempts, and are not being killed.
fn unkilled_orphans<'a>(catalog: &'a Catalog, run: &RunKey) -> BTreeSet<&'a TaskId> {
    if !catalog.has_orphans(run) {
        return BTreeSet::new();
    }
    let tasks = catalog.orphan_tasks(run).into_iter();
    tasks
        .filter(|task| task.kill.is_none())
        .map(|task| &task.key.task)
        .collect()
}

/// The attempt that a task's id describes, if the run has no record of that launch.
fn unrecorded_attempt(
    task: &TaskId,
    run: &Run,
    orphans: &BTreeSet<&TaskId>,
) -> Option<ActiveAttempt> {
    let (_, index, launch) = RunKey::from_task_id(task.as_str())?;
    // `run.launches` is the highest recorded launch number, but there can be gaps below it: if the agent of launch 5
    // reports before that of launch 4, launch 5 is adopted first. The task of launch 4 is then among the orphans.
    let is_unrecorded = launch > run.launches || orphans.contains(task);
    if !is_unrecorded {
        return None;
    }
    Some(ActiveAttempt {
        index,
        launch,
        ..ActiveAttempt::default()
    })
}

/// The call that acknowledges a task's pending status update, if it has one.
pub(super) fn acknowledgement(task: &Task) -> Option<Call> {
    Some(Call::Acknowledge {
        task: task.key.task.clone(),
        agent: task.agent.clone(),
        uuid: task.unacked.as_ref()?.uuid,
    })
}
