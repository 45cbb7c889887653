//! The rules between the runs of one workflow: which run waits for which, and which survive a stop.
//!
//! A run's *parents* are the runs that it depends on. A *clean-up* is a run with the condition
//! `done`, which starts however its parent ends.

use std::collections::BTreeSet;

use crate::Catalog;
use crate::run::{Outcome, Run};
use crate::spec::{Condition, JobSpec};

/// The runs that `run` depends on, directly or not.
pub(crate) fn all_ancestors<'a>(catalog: &'a Catalog, run: &'a Run) -> Vec<&'a Run> {
    ancestors(catalog, run, |_| true)
}

/// The parents of `run` and, recursively, the parents of each ancestor that `should_traverse`
/// selects.
fn ancestors<'a>(
    catalog: &'a Catalog,
    run: &'a Run,
    should_traverse: impl Fn(&Run) -> bool,
) -> Vec<&'a Run> {
    let mut to_visit: Vec<_> = run.parents.iter().collect();
    let mut visited = BTreeSet::new();
    let mut ancestor_runs = Vec::new();
    while let Some(dependency) = to_visit.pop() {
        if visited.insert(&dependency.id)
            && let Some(parent) = catalog.runs.get(&run.key.sibling(&dependency.id))
        {
            ancestor_runs.push(&**parent);
            if should_traverse(parent) {
                to_visit.extend(&parent.parents);
            }
        }
    }
    ancestor_runs
}

fn has_failed(run: &Run) -> bool {
    run.end.is_some_and(|end| end.outcome.is_failure())
}

fn is_clean_up(run: &Run) -> bool {
    run.parents
        .iter()
        .any(|parent| parent.condition == Condition::Done)
}

/// An unfinished run that `run` must still wait for, although its parents have ended.
///
/// In a chain A, B, C, the run B may be stopped before it starts, while A still runs. C then waits
/// for A. But if B has failed by missing its deadline, C does not wait, so that it can report that
/// failure immediately. A clean-up C waits for A in both cases.
pub(crate) fn unfinished_ancestor<'a>(catalog: &'a Catalog, run: &'a Run) -> Option<&'a Run> {
    let also_waits_for_parents_of = |ancestor: &Run| {
        let ended_without_starting = ancestor.end.is_some() && ancestor.started.is_none();
        ended_without_starting && (is_clean_up(run) || !has_failed(ancestor))
    };
    ancestors(catalog, run, also_waits_for_parents_of)
        .into_iter()
        .find(|it| it.end.is_none())
}

/// The earliest failure among the runs that `run` depends on, directly or not.
pub(crate) fn first_failed_ancestor<'a>(catalog: &'a Catalog, run: &'a Run) -> Option<&'a Run> {
    let failed = all_ancestors(catalog, run)
        .into_iter()
        .filter(|it| has_failed(it));
    failed.min_by_key(|it| it.end.map(|end| end.at))
}

/// Whether a run continues when its workflow is stopped: it is a clean-up, or waits for one.
///
/// A run that was unfinished in a restored backup is held until a user releases it. It does not
/// continue, since it would block its schedule for all that time.
pub(crate) fn survives_stop(catalog: &Catalog, run: &Run) -> bool {
    let mut run_and_awaited = ancestors(catalog, run, |it| it.end.is_none());
    run_and_awaited.push(run);
    let has_unfinished_clean_up = run_and_awaited
        .iter()
        .any(|it| it.end.is_none() && is_clean_up(it));
    has_unfinished_clean_up && !catalog.is_held_after_restore(run)
}

/// Whether a run continues when the policy REPLACE, or the stop of a backfill, ends its workflow. A
/// workflow that has launched nothing needs no clean-up.
pub(crate) fn survives_replacement(catalog: &Catalog, run: &Run) -> bool {
    survives_stop(catalog, run)
        && catalog
            .workflow_runs(&run.key.id)
            .any(|step| step.launches > 0 || step.peer_placement().is_some())
}

/// A dependency that was left out of the workflow counts as succeeded, so a run that needs its failure is skipped.
pub(crate) fn skip_if_failure_is_left_out(run: &mut Run, job: &JobSpec) {
    let left_out = job
        .dependencies
        .iter()
        .filter(|dependency| dependency.condition == Condition::Failed)
        .find(|dependency| run.parents.iter().all(|parent| parent.id != dependency.id));
    if let Some(dependency) = left_out {
        let reason = format!(
            "{} is not part of this run, so it did not fail",
            dependency.id
        );
        run.request_stop(Outcome::Skipped, &reason);
    }
}
