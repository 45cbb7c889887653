//! The handling of requests to stop one run or all runs of a job.
//!
//! A *workflow* is the runs that were started together. The *followers* of a run are the runs that
//! depend on it, directly or not. A *backfill* runs a schedule for past times.
//!
//! The runs of a workflow are also called its *steps*. A *clean-up* is a step with the dependency condition `done`: it
//! runs however the steps before it end, and so normally continues when they are stopped.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use regency_workload::{Error, RunAs};

use super::{RequestPlanner, ResponseSubject};
use crate::conditions::{survives_replacement, survives_stop};
use crate::run::{Outcome, Run};
use crate::workflow::{JobGraph, in_dependency_order};
use crate::{JobId, RunId};

impl RequestPlanner<'_> {
    /// Stops the runs of a job, and the other steps of its backfills.
    pub(super) fn stop_all(&mut self, id: &JobId) -> Result<ResponseSubject, Error> {
        // This fails unless the job exists and the caller may stop it.
        self.stoppable_job(id)?;
        // All jobs that dependencies connect with this one, including itself.
        let connected_jobs = JobGraph::from_catalog(self.catalog).workflow(id);
        // A backfill of this job also starts runs of connected jobs. `due.job` is the job whose schedule started a run.
        let is_in_backfill = |run: &Run| {
            run.origin.is_backfill && run.origin.due.as_ref().is_some_and(|it| it.job == *id)
        };
        // A stopped backfill is treated like a workflow that a newer one replaces: its clean-ups continue only if it
        // has launched anything. Otherwise there is nothing to clean up.
        let stops_with_backfill =
            |run: &Run| is_in_backfill(run) && !survives_replacement(self.catalog, run);
        let mut runs: Vec<_> = connected_jobs
            .iter()
            .flat_map(|job| self.catalog.unfinished_runs(job))
            .filter(|run| run.key.job == *id || stops_with_backfill(run))
            .collect();
        // The newest first, so that none of them starts in the room of one that was stopped.
        runs.sort_by_key(|run| Reverse(run.creation_order()));
        // The runs may belong to other jobs or older versions, so the caller needs the rights for each of their
        // definitions. `for_stopping` leaves out the rights to secrets, which a stop does not need.
        let identities: BTreeSet<RunAs> = runs
            .iter()
            .filter_map(|run| Some(self.catalog.definition_of(run)?.run_as().for_stopping()))
            .collect();
        identities
            .iter()
            .try_for_each(|it| self.cx.rights.authorize(Some(it)))?;
        Ok(ResponseSubject::Stopped(
            self.draft.stop_runs(runs.into_iter(), &self.stop_reason()),
        ))
    }

    /// Stops a run; if that has ended, the runs that follow it.
    pub(super) fn stop(&mut self, job: &JobId, id: &RunId) -> Result<ResponseSubject, Error> {
        let run = self.stoppable_run(job, id)?;
        let runs = match run.end {
            None => vec![Arc::clone(&run)],
            Some(_) => self.stoppable_followers(&run)?,
        };
        let stopped = self.draft.stop_runs(runs.iter(), &self.stop_reason());
        // `remaining` counts the runs whose stop did not fit into the one log entry of this request.
        if stopped.remaining > 0 {
            return Err(Error::Conflict(format!(
                "Too many runs follow {job} to stop them at once; stop their jobs one by one"
            )));
        }
        Ok(ResponseSubject::Run(run.key.clone()))
    }

    /// The unfinished runs that depend on `run`, without the clean-ups: those have the condition
    /// `done`, and survive a stop. It is an error if only such runs are left and the workflow was
    /// not stopped before.
    fn stoppable_followers(&self, run: &Run) -> Result<Vec<Arc<Run>>, Error> {
        let workflow: Vec<_> = self.catalog.workflow_runs(&run.key.id).collect();
        let unfinished = followers(&workflow, [&run.key.job].into())
            .into_iter()
            .filter(|it| it.end.is_none() && !self.catalog.is_job_removed(it))
            .map(|it| self.stoppable_run(&it.key.job, &it.key.id))
            .collect::<Result<Vec<_>, _>>()?;
        let (clean_ups, stoppable): (Vec<_>, Vec<_>) = unfinished
            .into_iter()
            .partition(|it| survives_stop(self.catalog, it));
        // A stop leaves the clean-ups running. Repeating that request must succeed, although it finds only those.
        let is_repeated_stop = workflow
            .iter()
            .filter_map(|run| run.stop_request.as_ref())
            .any(|stop| stop.outcome == Outcome::Stopped);
        if !stoppable.is_empty() || is_repeated_stop {
            return Ok(stoppable);
        }
        // The request would stop nothing. Success would mislead the user while a clean-up goes on.
        if let Some(clean_up) = clean_ups.iter().find(|it| it.stop_request.is_none()) {
            return Err(Error::Conflict(format!(
                "Only steps that outlast a stop by the condition 'done' are left; stop one by name: 'regency job stop {} {}'",
                clean_up.key.job, clean_up.key.id
            )));
        }
        // Every follower has ended or is already being stopped.
        Ok(Vec::new())
    }

    fn stop_reason(&self) -> String {
        match self.cx.rights.principal() {
            Some(principal) => format!("{principal} requested it"),
            None => "it was requested".to_owned(),
        }
    }
}

/// The runs of a workflow that depend on those of these jobs, directly or not.
pub(super) fn followers<'r>(
    workflow: &[&'r Arc<Run>],
    mut jobs: BTreeSet<&'r JobId>,
) -> Vec<&'r Arc<Run>> {
    let depends_on = |child: &&Arc<Run>, parent: &&Arc<Run>| {
        child.parents.iter().any(|it| it.id == parent.key.job)
    };
    let mut followers = Vec::new();
    for run in in_dependency_order(workflow.to_vec(), depends_on) {
        if run.parents.iter().any(|parent| jobs.contains(&parent.id)) {
            jobs.insert(&run.key.job);
            followers.push(run);
        }
    }
    followers
}
