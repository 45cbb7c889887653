//! The creation of the runs for one submission, or for one due time of a schedule.
//!
//! Each of the started jobs gets one run, and these runs share one id. A run's *parents* are the
//! runs among them that it depends on.

use std::collections::BTreeSet;

use regency_types::{ClusterTime, WallTime};

use crate::draft::Draft;
use crate::run::{IndexSet, Origin, Run};
use crate::{Definition, JobId, Limits, RunId, RunKey};

/// The creation of the runs of one submission or due time.
pub(crate) struct RunFactory<'a> {
    pub(crate) jobs: Vec<&'a Definition>,
    pub(crate) origin: Origin,
    pub(crate) submitter: Option<&'a str>,
    /// The seed of the suffix of the runs' id.
    pub(crate) id_seed: u64,
    pub(crate) limits: Limits,
    pub(crate) now: ClusterTime,
    pub(crate) wall: WallTime,
}

impl RunFactory<'_> {
    /// One run for each job, all with the same new id. `draft` is the log entry that is being prepared.
    pub(crate) fn create_runs(&self, draft: &Draft<'_>) -> Vec<Run> {
        let id = self.unused_run_id(draft);
        let gets_run = |job: &JobId| self.jobs.iter().any(|it| it.job.id == *job);
        let dependencies = self.jobs.iter().flat_map(|it| &it.job.dependencies);
        let jobs_with_dependents: BTreeSet<_> = dependencies.map(|it| &it.id).collect();
        let create_run = |definition: &&Definition| {
            let job = &definition.job;
            let mut run = Run {
                key: RunKey {
                    id: id.clone(),
                    job: job.id.clone(),
                },
                submitter: self.submitter.map(str::to_owned),
                sequence: draft.next_sequence(),
                epoch: draft.epoch(),
                count: job.run.n_indexes(),
                origin: self.origin.clone(),
                parents: job
                    .dependencies
                    .iter()
                    .filter(|dependency| gets_run(&dependency.id))
                    .cloned()
                    .collect(),
                has_children: jobs_with_dependents.contains(&job.id),
                // An exclusive backfill (runs for past due times) waits for the earlier runs of its workflow.
                is_queued_for_backfill: self.origin.is_backfill && self.origin.is_exclusive,
                created: self.wall,
                submitted: self.now,
                pending: IndexSet::below(job.run.n_indexes()),
                ..Run::default()
            };
            // This reserves room in the document store, for the run's record to grow into.
            run.set_definition_and_reserve(definition, self.limits.for_new_run());
            run
        };
        self.jobs.iter().map(create_run).collect()
    }

    fn unused_run_id(&self, draft: &Draft<'_>) -> RunId {
        let time = self.origin.due.as_ref().map_or(self.wall, |due| due.time);
        let mut ids = (0..).map(|n| RunId::new(time, self.id_seed.wrapping_add(n)));
        ids.find(|id| !draft.has_run_id(id))
            .expect("the store holds fewer runs than there are ids")
    }
}
