//! Cleanup by the job engine: removes old runs, versions that no run uses, what is left of removed jobs, and the
//! price history of pools that no longer have a price.
//!
//! A job normally keeps its newest `runs_kept` finished runs. When the document store is nearly
//! full, that number is lowered step by step, down to 1, until there is room. The removal of a job
//! only writes a *marker* as its newest version; its runs and older versions are deleted here.
//!
//! All removals go into the *draft*, the writes of one log entry. What does not fit waits for a
//! later round.

use std::collections::BTreeSet;

use regency_workload::store::Capacity;

use super::Inputs;
use super::run_retention::{PruneReason, SHORT_RETENTION, prune_runs};
use crate::JobId;
use crate::document::DocumentKey;
use crate::draft::Draft;
use crate::job::{Job, JobVersion};

/// The most pools whose history of sales one log entry removes.
const SALES_REMOVED_MAX: usize = 100;

/// The jobs that cleanup looks at.
#[derive(Debug, Default)]
pub(super) struct Cleanup {
    /// Jobs that have changed, or have something that time alone may make removable.
    pub(super) candidates: BTreeSet<JobId>,
    /// The number of finished runs that each job was sure to keep at the last cleanup: `runs_kept`, or 1 in a nearly
    /// full store.
    runs_kept_min: usize,
}

impl Cleanup {
    /// Adds removals until the draft is full. Returns whether any was made because the store is nearly full.
    pub(super) fn prune(&mut self, inputs: Inputs<'_>, draft: &mut Draft<'_>) -> bool {
        let catalog = inputs.catalog;
        let capacity = draft.capacity(inputs.limits);
        let is_nearly_full = catalog.store_usage().is_tight(capacity);
        let runs_kept_min = if is_nearly_full {
            1
        } else {
            inputs.limits.runs_kept
        };
        let previous_min = std::mem::replace(&mut self.runs_kept_min, runs_kept_min);
        // When the store becomes nearly full, jobs whose short histories were safe so far may lose runs too.
        if runs_kept_min < previous_min {
            self.candidates.extend(catalog.jobs.keys().cloned());
        }
        prune_sales(inputs, draft);
        self.prune_candidates(inputs, draft);
        if !is_nearly_full {
            return false;
        }
        self.prune_for_room(inputs, capacity, draft)
    }

    /// Removes old runs and versions. A job stays a candidate while it has anything that could be removed later.
    fn prune_candidates(&mut self, inputs: Inputs<'_>, draft: &mut Draft<'_>) {
        let catalog = inputs.catalog;
        self.candidates.retain(|id| {
            let Some(job) = catalog.jobs.get(id) else {
                return false;
            };
            if !draft.is_full() {
                prune_runs(inputs, id, job, PruneReason::Age, draft);
                prune_versions(inputs, id, job, draft);
            }
            let has_spare_runs = job.finished.len() > self.runs_kept_min;
            let has_older_versions = job.versions.len() > 1;
            let is_removed_or_unreadable = job.definition().is_none();
            has_spare_runs || has_older_versions || is_removed_or_unreadable
        });
    }

    /// Removes runs until the store has room or the draft is full. Returns whether the use of the
    /// store has changed.
    fn prune_for_room(
        &self,
        inputs: Inputs<'_>,
        capacity: Capacity,
        draft: &mut Draft<'_>,
    ) -> bool {
        let before = draft.store_usage().total();
        // The bound falls by a quarter in each step, so that the jobs with the longest histories
        // lose runs first.
        let mut n_kept = inputs.limits.runs_kept;
        while n_kept > 0 && draft.store_usage().is_tight(capacity) && !draft.is_full() {
            let reason = PruneReason::Room { n_kept, capacity };
            for id in &self.candidates {
                prune_runs(inputs, id, &inputs.catalog.jobs[id], reason, draft);
            }
            n_kept -= n_kept.div_ceil(4);
        }
        draft.store_usage().total() != before
    }
}

/// Removes the records of sales (launches at a price) of the pools that no longer have a price.
fn prune_sales(inputs: Inputs<'_>, draft: &mut Draft<'_>) {
    let catalog = inputs.catalog;
    let pools = catalog.sales.keys();
    let unpriced = pools.filter(|pool| catalog.state.policy_of(pool).pricing.is_none());
    for pool in unpriced.take(SALES_REMOVED_MAX) {
        draft.remove(DocumentKey::Sales(pool.clone()));
    }
}

/// Removes the older versions of a job that no unfinished run uses, and markers that hide nothing
/// any more. One counter numbers both versions and runs, so their numbers can be compared.
fn prune_versions(inputs: Inputs<'_>, id: &JobId, job: &Job, draft: &mut Draft<'_>) {
    let oldest_run_number = [&job.unfinished, &job.finished]
        .into_iter()
        .filter_map(|it| it.get_min())
        .map(|(sequence, _)| *sequence)
        .min();
    for (index, (version_number, version)) in job.versions.iter().enumerate() {
        let is_obsolete = match version {
            JobVersion::Defined(_) => {
                let has_newer_version = index + 1 < job.versions.len();
                has_newer_version && !job.versions_in_use.contains_key(version_number)
            }
            // Without the marker, older versions and runs would appear again. It also stays for a short time, so that
            // a repeated request to remove the job is recognized.
            JobVersion::Removed { at, .. } => {
                let is_oldest_version = index == 0;
                let has_no_older_run = oldest_run_number.is_none_or(|it| it > *version_number);
                is_oldest_version && has_no_older_run && inputs.now.since(*at) >= SHORT_RETENTION
            }
            JobVersion::Unreadable => false,
        };
        if is_obsolete && !draft.is_full() {
            draft.remove(DocumentKey::Job(id.clone(), *version_number));
        }
    }
}
