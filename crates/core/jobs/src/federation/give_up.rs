//! The `give-up` request: it takes back a run whose state in a peer cluster is unknown. If the peer
//! returns, it stops its copy, but the run may have executed twice by then.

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
        let named = id.map(|id| self.runnable_run(job, id)).transpose()?;
        let selected = catalog
            .unfinished_runs(job)
            .filter(|run| named.as_ref().is_none_or(|it| it.key == run.key));
        let mut result = Stopped::default();
        for run in selected.filter(|run| catalog.unknown_state_reason(run).is_some()) {
            if self.draft.is_full() {
                result.remaining += 1;
                continue;
            }
            // The run may be of an older version of the job, which needs other rights.
            self.runnable_run(job, &run.key.id)?;
            let mut run = taken_back(run, catalog.restore_epoch());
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

/// A run that is no longer placed in a peer, ready to start again. Array indexes that are known to have succeeded are
/// not repeated. It gets the current restore `epoch`, since a run from before a restore may launch no tasks.
fn taken_back(stored: &Run, epoch: u64) -> Run {
    let mut run = Run {
        epoch,
        started: None,
        ..stored.clone()
    };
    let placement = run.peer_route.get_or_insert_default().placement.take();
    if let Some(stop) = &mut run.stop_request
        && let Some(placement) = placement
    {
        stop.reason = format!(
            "it was given up, and may still be running in {}",
            placement.cluster
        );
    }
    run.pending.append(&mut run.failed);
    run.forget_attempts();
    run
}
