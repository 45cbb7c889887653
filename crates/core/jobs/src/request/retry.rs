//! Requests that continue a workflow: the retry after a failure, and the release after a restore.
//!
//! A *workflow* is the runs that were started together and share one id. A retry creates no new
//! runs: it *reopens* the unsuccessful ones and their *followers*, the runs that depend on them.
//!
//! A run executes its job once for each *index*, and a job with several indexes is an *array*. A run may be sent to a
//! *peer*, another cluster, which checks the rights of the run's submitter. Both requests therefore make their caller
//! the submitter of a run that may still start in a peer (`resubmit_to_peers_as`).
//!
//! Runs that were unfinished in a backup are *held* after its restore, until a user releases them.

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_workload::Error;

use super::selection::check_selection;
use super::stop::followers;
use super::{RequestPlanner, ResponseSubject};
use crate::conditions::skip_if_failure_is_left_out;
use crate::run::{IndexSet, Outcome, Run};
use crate::spec::ConcurrencyPolicy;
use crate::workflow::{JobGraph, in_dependency_order};
use crate::{Definition, JobId, RunId};

impl RequestPlanner<'_> {
    /// Reopens the unsuccessful runs of a workflow and all runs that depend on them, such as a
    /// clean-up. The newest definitions are used, since a retry usually follows a correction.
    /// Indexes that succeeded are not repeated, unless the size of the array has changed.
    pub(super) fn retry(&mut self, job: &JobId, id: &RunId) -> Result<ResponseSubject, Error> {
        let catalog = self.catalog;
        let key = self.runnable_run(job, id)?.key.clone();
        let runs: Vec<_> = catalog
            .workflow_runs(&key.id)
            .filter(|sibling| !catalog.is_job_removed(sibling))
            .collect();
        // This very request was applied before, and the client has sent it again.
        if runs
            .iter()
            .any(|it| self.is_repetition_of(it.retry_request.as_ref()))
        {
            return Ok(ResponseSubject::Run(key));
        }
        let failed = runs.iter().filter(|it| it.is_unsuccessful());
        let failed: BTreeSet<_> = failed.map(|it| &it.key.job).collect();
        if failed.is_empty() {
            return Err(Error::Conflict(format!(
                "Nothing in run {} has failed, timed out or was stopped",
                key.id
            )));
        }
        self.refuse_overlap(&key.id)?;
        self.reopen_with_followers(&runs, failed)?;
        self.check_fits()?;
        Ok(ResponseSubject::Run(key))
    }

    /// Reopens the runs of the jobs in `unsuccessful`, those that were skipped for them, and their followers in the
    /// order of the newest definitions.
    fn reopen_with_followers<'r>(
        &mut self,
        runs: &[&'r Arc<Run>],
        mut unsuccessful: BTreeSet<&'r JobId>,
    ) -> Result<(), Error> {
        for run in followers(runs, unsuccessful.clone()) {
            if was_skipped(run) {
                unsuccessful.insert(&run.key.job);
            }
        }
        let reordered: Vec<Arc<Run>> = runs
            .iter()
            .map(|run| self.with_newest_parents(run, runs))
            .collect();
        let reordered: Vec<&Arc<Run>> = reordered.iter().collect();
        let followers = followers(&reordered, unsuccessful.clone());
        if let Some(run) = followers.iter().find(|run| may_be_running(run)) {
            return Err(Error::Conflict(format!(
                "'{}' follows the failure and is running; retry when it has ended",
                run.key.job
            )));
        }
        let is_follower = |run: &Run| followers.iter().any(|it| it.key == run.key);
        let is_reopened = |run: &Run| {
            run.end.is_some() && (is_follower(run) || unsuccessful.contains(&run.key.job))
        };
        let mut workflow: Vec<&Run> = Vec::new();
        for (stored, reordered) in runs.iter().zip(&reordered) {
            let run: &Run = if is_reopened(stored) {
                reordered
            } else {
                stored
            };
            workflow.push(run);
        }
        refuse_cycle(&workflow)?;
        for run in workflow.iter().copied() {
            let has_children = workflow.iter().any(|it| it.has_parent(&run.key.job));
            if is_reopened(run) {
                let repeated = self.reopened(run, is_follower(run), has_children)?;
                if has_children {
                    refuse_lost_outputs(&repeated)?;
                }
                self.draft.put_run(repeated);
            } else if has_children && !run.has_children {
                refuse_lost_outputs(run)?;
                if run.end.is_none() {
                    let mut new_parent = run.clone();
                    new_parent.keep_outputs();
                    self.draft.put_run(new_parent);
                }
            }
        }
        Ok(())
    }

    /// An ended run with the parents that its job's newest definition gives it in `workflow`. An unfinished run keeps
    /// its definition, and so its parents.
    fn with_newest_parents(&self, run: &Arc<Run>, workflow: &[&Arc<Run>]) -> Arc<Run> {
        let mut run = Arc::clone(run);
        if run.end.is_some()
            && let Some(definition) = self.catalog.definition(&run.key.job)
        {
            let mut parents = definition.job.dependencies.clone();
            parents.retain(|parent| {
                run.has_parent(&parent.id) || workflow.iter().any(|it| it.key.job == parent.id)
            });
            Arc::make_mut(&mut run).parents = parents;
        }
        run
    }

    /// Lets the runs of a workflow continue that are held after a restore.
    pub(super) fn release(&mut self, job: &JobId, id: &RunId) -> Result<ResponseSubject, Error> {
        let catalog = self.catalog;
        let key = self.runnable_run(job, id)?.key.clone();
        for run in catalog
            .workflow_runs(&key.id)
            .filter(|sibling| catalog.is_held_after_restore(sibling))
        {
            if let Some(definition) = catalog.definition_of(run) {
                self.authorize(definition)?;
            }
            // Each restore begins a new *epoch*. A run is held as long as it has the epoch from before the restore.
            let mut released = Run {
                epoch: self.draft.epoch(),
                ..Run::clone(run)
            };
            released.resubmit_to_peers_as(self.cx.rights.principal());
            self.draft.put_run(released);
        }
        Ok(ResponseSubject::Run(key))
    }

    /// Refuses a retry that would break the concurrency policy of its workflow's schedules.
    fn refuse_overlap(&self, id: &RunId) -> Result<(), Error> {
        let catalog = self.catalog;
        let workflow = JobGraph::from_catalog(catalog).workflow_of_runs(id);
        let jobs = || workflow.iter().copied();
        let allows_overlap = jobs()
            .filter_map(|job| catalog.definition(job))
            .flat_map(|it| &it.job.schedules)
            .all(|it| it.concurrency_policy == ConcurrencyPolicy::Allow);
        if allows_overlap {
            return Ok(());
        }
        let mut unfinished = jobs().flat_map(|job| catalog.unfinished_runs(job));
        match unfinished.find(|it| it.key.id != *id) {
            Some(other) => Err(Error::Conflict(format!(
                "Run {} of '{}' is unfinished, and the concurrencyPolicy allows no second one; retry when it has ended, or stop it",
                other.key.id, other.key.job
            ))),
            None => Ok(()),
        }
    }

    /// Returns the record of an ended run, made ready to start again. It clears the fields that describe the previous
    /// execution, checks that the dependencies and the selected indexes are still valid, and then makes indexes pending
    /// under the job's newest definition. `follows_failure` is true for a follower.
    fn reopened(
        &self,
        ended: &Run,
        follows_failure: bool,
        has_children: bool,
    ) -> Result<Run, Error> {
        let definition = self.runnable_job(&ended.key.job)?;
        refuse_dependency_without_run(ended, definition)?;
        let mut run = Run {
            epoch: self.draft.epoch(),
            // The digest of this request, by which `retry` recognizes it if the client sends it again.
            retry_request: Some(self.digest.clone().unwrap_or_default()),
            submitted: self.cx.now,
            startable_since: None,
            started: None,
            has_children,
            is_queued_for_backfill: false,
            starting_deadline_seconds: None,
            stop_request: None,
            is_preempted: false,
            end: None,
            ..ended.clone()
        };
        if was_skipped(ended) {
            // A job that runs only if job A fails is skipped in a workflow that was started without A. A retry does not
            // add A, so the run is skipped again.
            skip_if_failure_is_left_out(&mut run, &definition.job);
        }
        self.drop_removed_parents(&mut run)?;
        if let Some(selection) = &run.selection
            && let Err(why) = check_selection(selection, &definition.job)
        {
            return Err(Error::Conflict(format!(
                "The indexes of this run no longer fit: {why}; start a new run"
            )));
        }
        reopen_indexes(&mut run, definition.job.run.n_indexes(), follows_failure);
        if let Some(failure) = run.first_failure.take() {
            run.add_to_history(failure);
        }
        // This also reserves the room in the store that the run's record can grow to under the new definition.
        run.set_definition_and_reserve(definition, self.cx.limits.for_new_run());
        run.resubmit_to_peers_as(self.cx.rights.principal());
        Ok(run)
    }

    /// Drops the dependencies on runs that are no longer stored. A run that has launched a task has already got past
    /// its dependencies. Any other run still needs their outcomes, so its retry is refused.
    fn drop_removed_parents(&self, run: &mut Run) -> Result<(), Error> {
        let key = &run.key;
        let is_kept = |parent: &JobId| self.catalog.runs.contains_key(&key.sibling(parent));
        if run.launches == 0
            && let Some(removed) = run.parents.iter().find(|parent| !is_kept(&parent.id))
        {
            return Err(Error::Conflict(format!(
                "The run of '{}' is no longer kept; start a new run",
                removed.id
            )));
        }
        run.parents.retain(|parent| is_kept(&parent.id));
        Ok(())
    }
}

/// Refuses a run whose job has gained a dependency that has no run in the workflow, since a retry creates no runs.
fn refuse_dependency_without_run(run: &Run, newest: &Definition) -> Result<(), Error> {
    let mut dependencies = newest.job.dependencies.iter().map(|it| &it.id);
    if run.version != newest.version
        && let Some(left_out) = &run.left_out
        && let Some(id) = dependencies.find(|id| !run.has_parent(id) && !left_out.contains(id))
    {
        return Err(Error::Conflict(format!(
            "'{}' now depends on '{id}', which is not part of run {}; start a new run",
            run.key.job, run.key.id
        )));
    }
    Ok(())
}

/// Refuses a new parent whose children would lack outputs that it has written.
fn refuse_lost_outputs(parent: &Run) -> Result<(), Error> {
    if parent.has_lost_outputs {
        return Err(Error::Conflict(format!(
            "The outputs of '{}' were not kept in run {}, where nothing depended on it; start a new run",
            parent.key.job, parent.key.id
        )));
    }
    Ok(())
}

/// Refuses a workflow in which the new order of the reopened runs contradicts the old order of the others.
fn refuse_cycle(workflow: &[&Run]) -> Result<(), Error> {
    let sorted = in_dependency_order(workflow.to_vec(), |child, parent| {
        child.has_parent(&parent.key.job)
    });
    for (position, run) in sorted.iter().enumerate() {
        if let Some(parent) = sorted[position..]
            .iter()
            .find(|it| run.has_parent(&it.key.job))
        {
            return Err(Error::Conflict(format!(
                "The new dependencies around '{}' and '{}' contradict the order of run {}; start a new run",
                run.key.job, parent.key.job, run.key.id
            )));
        }
    }
    Ok(())
}

fn was_skipped(run: &Run) -> bool {
    run.end.is_some_and(|end| end.outcome == Outcome::Skipped)
}

/// Whether an unfinished run has started here, or was handed to a peer cluster, which may have started it.
fn may_be_running(run: &Run) -> bool {
    let may_have_started = run.started.is_some() || run.peer_placement().is_some();
    may_have_started && run.end.is_none()
}

/// Makes the failed indexes of a run pending again, or all of its indexes if the whole run must be repeated.
fn reopen_indexes(run: &mut Run, n_indexes: u32, follows_failure: bool) {
    run.pending.append(&mut run.failed);
    run.failed_launches.clear();
    let is_resized = run.count != n_indexes;
    // A follower may get other inputs from the retried run, so even its successful tasks are repeated. So are those of
    // a run with no failed or pending index, which would otherwise have nothing to launch.
    let repeats_all = follows_failure || is_resized || run.pending.is_empty();
    if repeats_all {
        run.count = n_indexes;
        run.pending = run
            .selection
            .clone()
            .unwrap_or_else(|| IndexSet::below(n_indexes));
        run.outputs.clear();
        run.has_lost_outputs = false;
    }
}
