//! The *pruning* of one job: the jobs engine deletes its oldest finished runs, when the job has too many or the store
//! is nearly full.
//!
//! Finished runs can outlast the removal of their job, and a user may create the job again. So a job can have two kinds
//! of finished runs:
//!
//! - Its *history* is the runs since its last removal, or all runs if it was never removed. Such a run stays if it is
//!   among the newest, is recent, or is one of the `ProtectedRuns`, such as a run whose outputs a retry may need. When
//!   it is pruned, its outcome is added to the job's totals.
//! - Runs from before the removal are deleted regardless of their age and number, and are not added to the totals.
//!
//! No run is deleted while it is in use. Pruning for a nearly full store also spares the runs of submitters who did not
//! fill it.
//!
//! The deletions go into the *draft*, the writes of one log entry. Those that do not fit wait for a later round.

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
    /// Routine pruning. A run is too old once `runs_kept` newer runs have finished and `RETENTION` has passed.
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

/// Deletes the oldest finished runs of a job, and adds their outcomes to the job's totals.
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
    let is_job_being_removed = draft.is_changed(&removal_marker);
    if is_job_being_removed {
        return;
    }
    let catalog = inputs.catalog;
    let job_removal_sequence = job.last_removal_sequence();
    let (n_kept, retention) = match reason {
        PruneReason::Age => (inputs.limits.runs_kept, RETENTION),
        PruneReason::Room { n_kept, .. } => (n_kept, SHORT_RETENTION),
    };
    let is_recent = |time: ClusterTime| inputs.now.since(time) < retention;
    let protected_runs = ProtectedRuns::new(inputs, id, reason);
    let mut changed_job_record = None;
    for (position, (sequence, run_id)) in job.finished.iter().enumerate() {
        if draft.is_full() {
            break;
        }
        let Some(run) = catalog.run_of(id, run_id) else {
            continue;
        };
        let Some(end) = run.end else { continue };
        let is_in_history = *sequence > job_removal_sequence;
        if is_in_history {
            // `job.finished` has the oldest run first.
            let is_among_newest = job.finished.len() - position <= n_kept;
            if is_among_newest || is_recent(run.submitted) {
                // The remaining runs were created after this one, and stay too.
                break;
            }
            if is_recent(end.at) {
                // This run was submitted long ago but has only just ended. Later runs may have ended earlier.
                continue;
            }
        }
        if reason.spares_submitter_of(inputs, run) || is_in_use(inputs, run, draft) {
            continue;
        }
        // The totals are updated after all other checks, so that they count only runs that are really deleted.
        if is_in_history {
            if protected_runs.contains(run) {
                continue;
            }
            let record = changed_job_record.get_or_insert_with(|| draft.job_record(id));
            record.pruned_totals.add(&end);
        }
        draft.remove(DocumentKey::Run(run.key.clone()));
        draft.remove(DocumentKey::Stderr(run.key.clone()));
    }
    if let Some(record) = changed_job_record {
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
