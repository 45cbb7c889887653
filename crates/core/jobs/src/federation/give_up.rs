//! The `give-up` request, by which a user takes back a run that this cluster has placed in a peer cluster, when the
//! state of the run there is unknown.
//!
//! The run can then start again. If the peer returns, it stops its copy, but the run may have executed twice by then.
//! The unknown runs of removed jobs are given up automatically.

use regency_api::jobs::Stopped;
use regency_workload::Error;

use crate::draft::Draft;
use crate::request::{RequestPlanner, ResponseSubject};
use crate::run::Run;
use crate::{JobId, RunId};

impl RequestPlanner<'_> {
    /// Takes back one unknown run of a job, or all.
    pub(crate) fn give_up(
        &mut self,
        job: &JobId,
        id: Option<&RunId>,
    ) -> Result<ResponseSubject, Error> {
        // Fails unless the caller has the right to run the job.
        self.runnable_job(job)?;
        let catalog = self.catalog;
        // If the request names a run, this fails unless that run exists and the caller has the right to run it.
        let named_run = id.map(|id| self.runnable_run(job, id)).transpose()?;
        let selected = catalog
            .unfinished_runs(job)
            .filter(|run| named_run.as_ref().is_none_or(|it| it.key == run.key));
        // The response has the same form as that of a request to stop runs. Here `stopped` counts the runs that are
        // taken back, and `remaining` those that do not fit into this log entry and need another request.
        let mut result = Stopped::default();
        for run in selected.filter(|run| catalog.unknown_state_reason(run).is_some()) {
            if self.draft.is_full() {
                result.remaining += 1;
                continue;
            }
            // Check the caller's rights for each run, because an older version of the job may need other rights.
            self.runnable_run(job, &run.key.id)?;
            let mut run = taken_back(run, catalog.restore_epoch());
            // This sends nothing yet. If the run is placed in a peer again, that peer is to check the rights of this
            // caller, and not those of the first submitter.
            run.resubmit_to_peers_as(self.cx.rights.principal());
            self.draft.put_run(run);
            result.stopped += 1;
        }
        if result.stopped == 0 {
            return Err(Error::Conflict(format!(
                "Only runs that are unknown in a peer cluster can be given up; see 'regency job status {job}'"
            )));
        }
        Ok(ResponseSubject::Stopped(result))
    }
}

/// Gives up the unknown runs of removed jobs. No request can name them any more, and taking them
/// back is safe because they launch nothing further.
pub(super) fn abandon_runs_of_removed_jobs(draft: &mut Draft<'_>, peer: &str) {
    let catalog = draft.catalog;
    for (run, _) in catalog.placed_runs(peer) {
        if catalog.is_job_removed(run)
            && catalog.unknown_state_reason(run).is_some()
            && !draft.is_full()
        {
            draft.put_run(taken_back(run, catalog.restore_epoch()));
        }
    }
}

/// Returns a copy of the run that is no longer placed in a peer. It can start again, unless it was requested to stop.
/// The copy gets the current restore `epoch`, since a run from before a restore may launch no tasks.
fn taken_back(stored: &Run, epoch: u64) -> Run {
    let mut run = Run {
        epoch,
        started: None,
        ..stored.clone()
    };
    // The route holds the run's placement in the peer, which is removed here.
    let peer_route = run.peer_route.get_or_insert_default();
    let placement = peer_route.placement.take();
    // A request to stop remains in force. The peer has not confirmed the stop, so the reason warns the user.
    if let Some(stop) = &mut run.stop_request
        && let Some(placement) = placement
    {
        stop.reason = format!(
            "it was given up, and may still be running in {}",
            placement.cluster
        );
    }
    // The failed indexes of an array job are tried again. Those that are known to have succeeded are not.
    run.pending.append(&mut run.failed);
    run.forget_attempts();
    run
}
