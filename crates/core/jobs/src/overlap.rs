//! The runs and tasks that a run must not overlap with.
//!
//! A *workflow* is a set of jobs that dependencies join. When a user starts it, or one of its schedules is due, each
//! started job gets a run, and all these runs share one id. A *backfill* creates runs for past times of a schedule.
//!
//! Normally the schedule's concurrency policy prevents overlaps in one of two ways. FORBID creates no runs while
//! earlier ones are active. QUEUE and REPLACE create *exclusive* runs, which wait for all earlier runs of their
//! workflow (`earlier_run`). Under FORBID, only the runs of a backfill and those queued behind it are exclusive.
//!
//! After a restore from a backup that is not enough, so the engine makes two more checks before a run launches a task:
//!
//! - `overlapping_orphan` looks for *orphans*: live tasks that the backup does not know.
//! - `rival_with_tasks` looks for known runs that already have tasks, even if they were created later.

use std::collections::BTreeSet;

use regency_workload::before_deploy;

use crate::run::Run;
use crate::spec::ConcurrencyPolicy;
use crate::workflow::JobGraph;
use crate::{Catalog, JobId, RunKey};

/// The earlier unfinished run that an exclusive run waits for. A run of a removed job with the same
/// id counts too, while it is being stopped.
pub(crate) fn earlier_run(catalog: &Catalog, run: &Run) -> Option<RunKey> {
    if !run.origin.is_exclusive {
        return None;
    }
    // The siblings are the runs that were started together with `run`, including itself.
    catalog.workflow_runs(&run.key.id).find_map(|sibling| {
        let job = &sibling.key.job;
        let (sequence, id) = catalog.jobs.get(job)?.unfinished.get_min()?;
        let is_earlier = (*sequence, id) < run.creation_order();
        is_earlier.then(|| RunKey {
            id: id.clone(),
            job: job.clone(),
        })
    })
}

/// A run whose orphans `run` must wait for. That may be `run` itself: its own orphans always block it, because they may
/// be doing the same work as its next tasks, under the same task ids.
pub(crate) fn overlapping_orphan(catalog: &Catalog, run: &Run) -> Option<RunKey> {
    if catalog.orphans.is_empty() {
        return None;
    }
    if catalog.has_orphans(&run.key) {
        return Some(run.key.clone());
    }
    // These are all jobs of the workflow, including those that were not started together with `run`.
    let workflow_jobs = JobGraph::from_catalog(catalog).workflow_of_runs(&run.key.id);
    if !waits_for_orphans_of_workflow(catalog, run, &workflow_jobs) {
        return None;
    }
    workflow_jobs
        .into_iter()
        .find_map(|job| catalog.oldest_run_with_orphans(job))
}

/// Whether `run` must wait while any job of its workflow has orphans.
///
/// FORBID creates no run while there is an orphan. But an orphan is unknown until its agent reports it, and by then the
/// run may exist. So FORBID makes a run wait here even if it is not exclusive.
fn waits_for_orphans_of_workflow(
    catalog: &Catalog,
    run: &Run,
    workflow_jobs: &BTreeSet<&JobId>,
) -> bool {
    // Two migrations of one app never run side by side.
    if run.origin.is_exclusive || before_deploy::is_job(run.key.job.as_str()) {
        return true;
    }
    let is_started_by_user = run.origin.due.is_none();
    if is_started_by_user && run.launches == 0 {
        return false;
    }
    // All schedules count, because a run that a user started has none of its own.
    workflow_jobs
        .iter()
        .filter_map(|job| catalog.definition(job))
        .flat_map(|it| &it.job.schedules)
        .any(|it| it.concurrency_policy == ConcurrencyPolicy::Forbid)
}

/// The *rivals* of `run`: the unfinished runs from other starts of its workflow, provided that both they and `run`
/// forbid overlaps. Empty in a cluster that was never restored, where the order of runs prevents overlaps.
pub(crate) fn rivals_after_restore<'a>(
    catalog: &'a Catalog,
    run: &'a Run,
) -> impl Iterator<Item = &'a Run> {
    let may_have_rivals = catalog.is_restored() && forbids_overlap(catalog, run);
    let runs_started_together = may_have_rivals
        .then(|| catalog.workflow_runs(&run.key.id))
        .into_iter()
        .flatten();
    let unfinished = runs_started_together.flat_map(|it| catalog.unfinished_runs(&it.key.job));
    unfinished
        .map(|it| &**it)
        .filter(move |it| it.key.id != run.key.id && forbids_overlap(catalog, it))
}

/// A rival of `run` that has tasks in this cluster, or may have some in a peer cluster to which it was handed.
pub(crate) fn rival_with_tasks(catalog: &Catalog, run: &Run) -> Option<RunKey> {
    // `Run::may_have_tasks` reads only the run's own record of its tasks and of its handover to a peer. After a
    // restore, agents may report tasks that this record lacks, so the cluster's tasks are checked too. A task is
    // *charged* unless it has ended or is unreachable.
    let has_live_task_in_cluster = |key: &RunKey| {
        catalog
            .tasks
            .get(key)
            .is_some_and(|tasks| tasks.values().any(|it| it.is_charged()))
    };
    let other = rivals_after_restore(catalog, run)
        .find(|it| it.may_have_tasks() || has_live_task_in_cluster(&it.key))?;
    Some(other.key.clone())
}

/// Whether the schedule that started a run forbids it to overlap with others.
fn forbids_overlap(catalog: &Catalog, run: &Run) -> bool {
    if run.origin.is_backfill {
        // This reflects the policy at the time of the request.
        return run.origin.is_exclusive;
    }
    run.origin.is_exclusive || policy(catalog, run) == Some(ConcurrencyPolicy::Forbid)
}

/// The concurrency policy of the schedule that started a run.
fn policy(catalog: &Catalog, run: &Run) -> Option<ConcurrencyPolicy> {
    let due = run.origin.due.as_ref()?;
    let mut schedules = catalog.definition(&due.job)?.job.schedules.iter();
    Some(
        schedules
            .find(|it| it.id == due.schedule)?
            .concurrency_policy,
    )
}
