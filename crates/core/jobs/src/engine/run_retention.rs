//! The removal of the oldest finished runs of one job.
//!
//! Removals go into the *draft*, the writes of one log entry. Runs that do not fit wait for a later
//! round.

use regency_types::{ClusterTime, DurationMs};
use regency_workload::store::{Capacity, Owner};

use super::Inputs;
use super::protected_runs::ProtectedRuns;
use crate::JobId;
use crate::document::DocumentKey;
use crate::draft::Draft;
use crate::job::Job;
use crate::run::Run;

/// For how long a finished run is kept in any case, for clients that wait for it or repeat its submission.
const RETENTION: DurationMs = DurationMs::from_secs(10 * 60);
/// The retention in a store that is nearly full. The marker of a removed job also stays this long,
/// so that a repeated request is recognized.
pub(super) const SHORT_RETENTION: DurationMs = DurationMs::from_secs(60);

#[derive(Clone, Copy)]
pub(super) enum PruneReason {
    /// The job has more finished runs than it is configured to keep.
    /// The oldest ones go, once `RETENTION` has passed.
    Age,
    /// The store is nearly full, so the job keeps only `n_kept` runs.
    Room { n_kept: usize, capacity: Capacity },
}

impl PruneReason {
    /// Whether a run is spared because the store was filled by others than its submitter.
    fn spares_submitter_of(self, inputs: Inputs<'_>, run: &Run) -> bool {
        let Self::Room { capacity, .. } = self else {
            return false;
        };
        let submitter = Owner::new(run.submitter.as_deref());
        !inputs
            .catalog
            .store_usage()
            .loses_history(&submitter, capacity)
    }
}

/// Removes the oldest finished runs of a job, and adds their outcomes to the job's totals.
pub(super) fn prune_runs(
    inputs: Inputs<'_>,
    id: &JobId,
    job: &Job,
    reason: PruneReason,
    draft: &mut Draft<'_>,
) {
    // A job is removed by writing a marker as its next version. If this draft does so, the job's
    // totals must not be written again.
    let removal_marker = DocumentKey::Job(id.clone(), draft.next_sequence());
    let is_being_removed = draft.is_changed(&removal_marker);
    if is_being_removed {
        return;
    }
    let catalog = inputs.catalog;
    let removal_sequence = job.last_removal_sequence();
    let (n_kept, retention) = match reason {
        PruneReason::Age => (inputs.limits.runs_kept, RETENTION),
        PruneReason::Room { n_kept, .. } => (n_kept, SHORT_RETENTION),
    };
    let is_recent = |time: ClusterTime| inputs.now.since(time) < retention;
    let protected_runs = ProtectedRuns::new(inputs, id, reason);
    let mut changed_record = None;
    for (position, (sequence, run_id)) in job.finished.iter().enumerate() {
        if draft.is_full() {
            break;
        }
        let Some(run) = catalog.run_of(id, run_id) else {
            continue;
        };
        let Some(end) = run.end else { continue };
        // If a job was removed and perhaps created again, its runs from before the removal are not
        // kept as history, nor added to its totals.
        let is_in_history = *sequence > removal_sequence;
        if is_in_history {
            // `job.finished` has the oldest run first.
            let is_among_newest = job.finished.len() - position <= n_kept;
            if is_among_newest || is_recent(run.submitted) {
                // The remaining runs were created after this one, and stay too.
                break;
            }
            if is_recent(end.at) {
                continue;
            }
        }
        if reason.spares_submitter_of(inputs, run) || is_in_use(inputs, run, draft) {
            continue;
        }
        if is_in_history {
            if protected_runs.contains(run) {
                continue;
            }
            let record = changed_record.get_or_insert_with(|| draft.job_record(id));
            record.pruned_totals.add(&end);
        }
        draft.remove(DocumentKey::Run(run.key.clone()));
        draft.remove(DocumentKey::Stderr(run.key.clone()));
    }
    if let Some(record) = changed_record {
        draft.put_job_record(id, record);
    }
}

/// Whether this round writes a run or its stderr, or its outcome is still needed: by the rest of
/// its workflow, or by its *home*, the peer cluster that has sent it here.
fn is_in_use(inputs: Inputs<'_>, run: &Run, draft: &Draft<'_>) -> bool {
    let catalog = inputs.catalog;
    draft.is_changed(&DocumentKey::Run(run.key.clone()))
        || catalog
            .workflow_runs(&run.key.id)
            .any(|step| step.end.is_none())
        || catalog.is_awaited_by_home(run, inputs.now)
        || draft.is_changed(&DocumentKey::Stderr(run.key.clone()))
}
