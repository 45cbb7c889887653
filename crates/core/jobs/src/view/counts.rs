//! The numbers of jobs, runs and their tasks, for metrics.

use regency_api::jobs::RunState;
use regency_types::WallTime;

use super::run;
use crate::{Catalog, outputs};

/// The numbers of jobs, runs and attempts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct JobCounts {
    /// Jobs.
    pub jobs: usize,
    /// Jobs whose schedules are paused.
    pub paused: usize,
    /// The bytes of the largest outputs of a run.
    pub largest_outputs: usize,
    /// The numbers of unfinished runs: `[waiting, held or unknown, running, stopping]`.
    pub unfinished: [usize; 4],
    /// Attempts with a task.
    pub attempts: usize,
    /// Runs of the present jobs that succeeded.
    pub succeeded: u64,
    /// Runs of the present jobs that failed, timed out or were stopped.
    pub failed: u64,
    /// Due times of the present schedules that started no run.
    pub missed: u64,
    /// The creation of the oldest run that has not launched anything, and is of no backfill.
    pub waiting_since: Option<WallTime>,
}

impl Catalog {
    /// Counts all jobs and runs.
    #[must_use]
    pub fn counts(&self) -> JobCounts {
        let mut counts = JobCounts::default();
        for job in self.jobs.values().filter(|it| it.definition().is_some()) {
            counts.jobs += 1;
            counts.paused += usize::from(job.record.paused.is_some());
            // These are the runs that are no longer kept. The kept ones are added below.
            counts.succeeded += job.record.pruned_totals.succeeded;
            counts.failed += job.record.pruned_totals.failed;
            counts.missed += job
                .record
                .schedules
                .values()
                .map(|schedule| schedule.missed)
                .sum::<u64>();
        }
        for run in self.runs.values() {
            let is_history_of_removed_job = run.end.is_some() && self.is_job_removed(run);
            if is_history_of_removed_job {
                continue;
            }
            counts.attempts += run.active.len();
            counts.largest_outputs = counts.largest_outputs.max(outputs::size(&run.outputs));
            let [waiting, held_or_unknown, running, stopping] = &mut counts.unfinished;
            match run::state(self, run) {
                RunState::Waiting => *waiting += 1,
                RunState::Held | RunState::Unknown => *held_or_unknown += 1,
                RunState::Running => *running += 1,
                RunState::Stopping => *stopping += 1,
                RunState::Succeeded => counts.succeeded += 1,
                RunState::Skipped => {}
                _ => counts.failed += 1,
            }
            if run.end.is_none() && run.launches == 0 && !run.origin.is_backfill {
                let oldest = counts.waiting_since.unwrap_or(run.created);
                counts.waiting_since = Some(oldest.min(run.created));
            }
        }
        counts
    }
}
