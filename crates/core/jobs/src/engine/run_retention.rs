//! The *pruning* of one job: the jobs engine deletes its oldest finished runs, when the job has too many or the store
//! is nearly full.
//!
//! For example, routine pruning of a job that has 12 finished runs and keeps 10 looks at the oldest two. It deletes each
//! of them that ended at least 10 minutes ago, unless the run is still in use, or is one of the `ProtectedRuns`, such as
//! a run whose outputs a retry may need.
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
    delete_runs_before_removal(inputs, id, job, reason, draft);
    prune_history(inputs, id, job, reason, draft);
}

/// Deletes the finished runs that have outlasted a removal of their job, regardless of their age and number. They are
/// not added to the totals, even if a user has created the job again.
fn delete_runs_before_removal(
    inputs: Inputs<'_>,
    id: &JobId,
    job: &Job,
    reason: PruneReason,
    draft: &mut Draft<'_>,
) {
    let removal_sequence = job.last_removal_sequence();
    let runs = job
        .finished
        .iter()
        .take_while(|(sequence, _)| *sequence <= removal_sequence)
        .filter_map(|(_, run_id)| inputs.catalog.run_of(id, run_id));
    for run in runs {
        if draft.is_full() {
            break;
        }
        if run.end.is_some() && may_delete(inputs, run, reason, draft) {
            delete_run(run, draft);
        }
    }
}

/// Deletes the surplus of the runs since the job's last removal, if any, and adds their outcomes to its totals.
fn prune_history(
    inputs: Inputs<'_>,
    id: &JobId,
    job: &Job,
    reason: PruneReason,
    draft: &mut Draft<'_>,
) {
    let (n_kept, retention) = match reason {
        PruneReason::Age => (inputs.limits.runs_kept, RETENTION),
        PruneReason::Room { n_kept, .. } => (n_kept, SHORT_RETENTION),
    };
    let is_recent = |time: ClusterTime| inputs.now.since(time) < retention;
    let removal_sequence = job.last_removal_sequence();
    let oldest_first = job.finished.iter();
    let surplus_runs = oldest_first
        .take(job.finished.len().saturating_sub(n_kept))
        .skip_while(|(sequence, _)| *sequence <= removal_sequence)
        .filter_map(|(_, run_id)| inputs.catalog.run_of(id, run_id));
    let protected_runs = ProtectedRuns::new(inputs, id, reason);
    let mut changed_job_record = None;
    for run in surplus_runs {
        let Some(end) = run.end else { continue };
        // The runs that were created after a recent one stay too.
        if draft.is_full() || is_recent(run.submitted) {
            break;
        }
        if !is_recent(end.at)
            && may_delete(inputs, run, reason, draft)
            && !protected_runs.contains(run)
        {
            let record = changed_job_record.get_or_insert_with(|| draft.job_record(id));
            record.pruned_totals.add(&end);
            delete_run(run, draft);
        }
    }
    if let Some(record) = changed_job_record {
        draft.put_job_record(id, record);
    }
}

fn delete_run(run: &Run, draft: &mut Draft<'_>) {
    draft.remove(DocumentKey::Run(run.key.clone()));
    draft.remove(DocumentKey::Stderr(run.key.clone()));
}

fn may_delete(inputs: Inputs<'_>, run: &Run, reason: PruneReason, draft: &Draft<'_>) -> bool {
    !reason.spares_submitter_of(inputs, run) && !is_in_use(inputs, run, draft)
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
