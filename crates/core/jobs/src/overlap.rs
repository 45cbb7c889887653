//! The runs and tasks that a run must not overlap with.
//!
//! An *exclusive* run waits for all earlier runs of its *workflow*, the jobs that dependencies
//! join. After a restore from a backup that order is not enough: later runs may have tasks, and so
//! may runs that the backup lacks. Live tasks that the backup does not know are *orphans*.

use crate::run::Run;
use crate::spec::ConcurrencyPolicy;
use crate::workflow::JobGraph;
use crate::{Catalog, RunKey};

/// The earlier unfinished run that an exclusive run waits for. A run of a removed job with the same
/// id counts too, while it is being stopped.
pub(crate) fn earlier_run(catalog: &Catalog, run: &Run) -> Option<RunKey> {
    if !run.origin.is_exclusive {
        return None;
    }
    catalog.workflow_runs(&run.key.id).find_map(|step| {
        let job = &step.key.job;
        let (sequence, id) = catalog.jobs.get(job)?.unfinished.get_min()?;
        let is_earlier = (*sequence, id) < run.creation_order();
        is_earlier.then(|| RunKey {
            id: id.clone(),
            job: job.clone(),
        })
    })
}

/// A run whose orphan tasks (launched after the restored backup) must not overlap with `run`. A
/// run's own orphans always block it: they may work on its indexes, under its next task ids.
pub(crate) fn overlapping_orphan(catalog: &Catalog, run: &Run) -> Option<RunKey> {
    if catalog.orphans.is_empty() {
        return None;
    }
    if catalog.has_orphans(&run.key) {
        return Some(run.key.clone());
    }
    let workflow = JobGraph::from_catalog(catalog).workflow_of_runs(&run.key.id);
    let jobs = || workflow.iter().copied();
    // A schedule with FORBID normally skips a due time while a run is active, so its runs need not be exclusive. But a
    // run that it has already created, or any retry in its workflow, must still wait for orphans.
    let has_forbid_policy = jobs()
        .filter_map(|job| catalog.definition(job))
        .flat_map(|it| &it.job.schedules)
        .any(|it| it.concurrency_policy == ConcurrencyPolicy::Forbid);
    let is_scheduled = run.origin.due.is_some();
    let has_launched_before = run.launches > 0;
    let must_run_alone =
        run.origin.is_exclusive || (has_forbid_policy && (is_scheduled || has_launched_before));
    if !must_run_alone {
        return None;
    }
    jobs().find_map(|job| catalog.oldest_run_with_orphans(job))
}

/// Another run that must not overlap with `run` after a restore, and has or may have tasks.
pub(crate) fn rival_with_tasks(catalog: &Catalog, run: &Run) -> Option<RunKey> {
    // A task is charged unless it has ended or is unreachable.
    let has_task = |key: &RunKey| {
        catalog
            .tasks
            .get(key)
            .is_some_and(|tasks| tasks.values().any(|it| it.is_charged()))
    };
    let other =
        rivals_after_restore(catalog, run).find(|it| it.may_have_tasks() || has_task(&it.key))?;
    Some(other.key.clone())
}

/// The *rivals* of `run`: the unfinished runs of other due times that must not overlap with it.
/// Empty in a cluster that was never restored, where the order of runs prevents overlaps.
pub(crate) fn rivals_after_restore<'a>(
    catalog: &'a Catalog,
    run: &'a Run,
) -> impl Iterator<Item = &'a Run> {
    let forbids_overlap = |run: &Run| {
        run.origin.is_exclusive
            || (!run.origin.is_backfill && policy(catalog, run) == Some(ConcurrencyPolicy::Forbid))
    };
    let has_rivals = catalog.is_restored() && forbids_overlap(run);
    // The runs of one workflow for one due time share their id.
    let workflow = has_rivals.then(|| catalog.workflow_runs(&run.key.id));
    let unfinished = workflow
        .into_iter()
        .flatten()
        .flat_map(|it| catalog.unfinished_runs(&it.key.job));
    unfinished
        .map(|it| &**it)
        .filter(move |it| it.key.id != run.key.id && forbids_overlap(it))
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
