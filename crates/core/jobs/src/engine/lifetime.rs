//! The removal of one-off jobs, `removeAfterSeconds` after the end of their last run.
//!
//! A job stays while its *workflow*, the jobs that dependencies join with it, still needs it.

use regency_types::{ClusterTime, DurationMs};

use super::Inputs;
use super::agenda::Agenda;
use crate::draft::Draft;
use crate::job::JobVersion;
use crate::workflow::JobGraph;
use crate::{Catalog, JobId};

/// How often an expired job is checked while its workflow needs it.
const RECHECK_INTERVAL: DurationMs = DurationMs::from_secs(10);

/// Checks the jobs that are due in `agenda`, and adds the removal of the expired ones to `draft`,
/// the writes of this round. The others are postponed until their next check.
pub(super) fn remove_expired(
    inputs: Inputs<'_>,
    agenda: &mut Agenda<JobId, ClusterTime>,
    draft: &mut Draft<'_>,
) {
    let catalog = inputs.catalog;
    agenda.fire_timers(inputs.now);
    let mut last_checked = None;
    while !draft.is_full()
        && let Some(id) = agenda.next_due(last_checked.as_ref())
    {
        match expiry(catalog, &id) {
            None => agenda.remove(&id),
            Some(time) if time > inputs.now => agenda.postpone(&id, Some(time)),
            Some(_) if is_needed(catalog, &id) => {
                agenda.postpone(&id, Some(inputs.now + RECHECK_INTERVAL));
            }
            Some(_) => {
                let removal = JobVersion::Removed {
                    at: inputs.now,
                    request: None,
                };
                let author = catalog
                    .definition(&id)
                    .and_then(|definition| definition.author.as_deref());
                draft.remove_job(&id, &removal, author);
            }
        }
        last_checked = Some(id);
    }
}

/// The time at which a job is removed; `None` without `removeAfterSeconds`, while a run is unfinished, or if its newest
/// definition has not run yet.
fn expiry(catalog: &Catalog, id: &JobId) -> Option<ClusterTime> {
    let definition = catalog.definition(id)?;
    let lifetime = DurationMs::from_secs(definition.job.run.remove_after_seconds?.into());
    let has_unfinished_run = catalog.unfinished_runs(id).next().is_some();
    let mut finished = catalog.finished_runs(id);
    if has_unfinished_run || !finished.any(|run| run.version == definition.version) {
        return None;
    }
    catalog
        .finished_runs(id)
        .filter_map(|run| Some(run.end?.at + lifetime))
        .max()
}

/// Whether another job depends on this one, or its workflow has a schedule or an unfinished run.
fn is_needed(catalog: &Catalog, id: &JobId) -> bool {
    let is_active = |member: &JobId| {
        catalog.unfinished_runs(member).next().is_some()
            || catalog
                .definition(member)
                .is_some_and(|definition| !definition.job.schedules.is_empty())
    };
    if catalog.children_of(id).next().is_some() {
        return true;
    }
    let workflow = JobGraph::from_catalog(catalog).workflow(id);
    workflow.into_iter().any(is_active)
}
