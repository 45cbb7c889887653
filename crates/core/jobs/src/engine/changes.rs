//! The comparison of the stored jobs with those of the engine's last round.
//!
//! Each run or job that a change affects is marked as *due*, so that the round looks at it. A
//! *workflow* is the runs of dependent jobs that were started together; they share one `RunId`.

use std::collections::BTreeSet;

use imbl::ordmap::DiffItem;
use regency_state::differences;

use super::{Engine, newest_version};
use crate::job::Job;
use crate::workflow::JobGraph;
use crate::{Catalog, RunId, RunKey};

impl Engine {
    /// Marks as due all runs and jobs that the changes since the last round affect.
    pub(super) fn mark_changes(&mut self, catalog: &Catalog) {
        let before = std::mem::replace(&mut self.last_catalog, catalog.clone());
        self.mark_changed_runs(&before, catalog);
        self.mark_changed_jobs(&before, catalog);
    }

    fn mark_changed_runs(&mut self, before: &Catalog, catalog: &Catalog) {
        for change in differences(&before.runs, &catalog.runs) {
            let old = change.before.map(|it| &**it);
            let new = change.after.map(|it| &**it);
            let Some(run) = new.or(old) else { continue };
            self.runs.due.insert(run.key.clone());
            let new_end = new.and_then(|new| new.end);
            // The run has ended, or it had ended and is now retried or removed.
            let has_end_changed = old.is_some_and(|old| old.end != new_end);
            if has_end_changed {
                self.mark_unblocked_runs(catalog, &run.key);
            }
        }
        for change in before.tasks.diff(&catalog.tasks) {
            self.runs.due.insert(changed_key(&change).clone());
        }
        // Orphans, the tasks that a restored backup does not know, can block any run. `ptr_eq` only
        // saves comparing the contents.
        if !before.orphans.ptr_eq(&catalog.orphans) && before.orphans != catalog.orphans {
            let unfinished = catalog.runs.values().filter(|run| run.end.is_none());
            self.runs.due.extend(unfinished.map(|run| run.key.clone()));
        }
    }

    /// Marks the runs that the end of a run may unblock: the rest of its workflow, and the workflow
    /// that is next in line. That next workflow need not include the job of `ended`, so it is
    /// looked for in all related jobs.
    fn mark_unblocked_runs(&mut self, catalog: &Catalog, ended: &RunKey) {
        let jobs_started_together = catalog.workflow_runs(&ended.id).map(|run| &run.key.job);
        let jobs_linked_now = JobGraph::from_catalog(catalog).workflow(&ended.job);
        let next_in_line = jobs_started_together
            .chain(jobs_linked_now)
            .filter_map(|job| catalog.unfinished_runs(job).next());
        let mut ids: BTreeSet<_> = next_in_line.map(|run| &run.key.id).collect();
        ids.insert(&ended.id);
        for id in ids {
            self.mark_workflow(catalog, id);
        }
    }

    fn mark_changed_jobs(&mut self, before: &Catalog, catalog: &Catalog) {
        for change in before.jobs.diff(&catalog.jobs) {
            let id = changed_key(&change);
            self.schedules.due.insert(id.clone());
            self.cleanup.candidates.insert(id.clone());
            self.lifetimes.due.insert(id.clone());
            let old = before.jobs.get(id);
            let new = catalog.jobs.get(id);
            // The engine skips a job that has made it panic, until the job has another version.
            let skipped_version = self.skipped_jobs.get(id);
            let is_no_longer_skipped =
                skipped_version.is_some_and(|skipped| *skipped != newest_version(new));
            if is_no_longer_skipped {
                self.skipped_jobs.remove(id);
            }
            let Some(job) = new else { continue };
            // The removal of a job stops its runs.
            let has_removal_changed =
                || job.last_removal_sequence() != old.map_or(0, Job::last_removal_sequence);
            if is_no_longer_skipped || has_removal_changed() {
                let runs = job.unfinished.iter().map(|(_, run)| RunKey {
                    id: run.clone(),
                    job: id.clone(),
                });
                self.runs.due.extend(runs);
            }
        }
    }

    fn mark_workflow(&mut self, catalog: &Catalog, id: &RunId) {
        let unfinished = catalog.workflow_runs(id).filter(|step| step.end.is_none());
        self.runs.due.extend(unfinished.map(|it| it.key.clone()));
    }
}

fn changed_key<'a, K, V>(change: &DiffItem<'a, 'a, K, V>) -> &'a K {
    match change {
        DiffItem::Add(key, _)
        | DiffItem::Remove(key, _)
        | DiffItem::Update { new: (key, _), .. } => key,
    }
}
