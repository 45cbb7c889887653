//! The step in which the job engine advances runs, and queues those that are ready to launch a task.
//!
//! The engine is the scheduler of jobs, and works in *rounds*. A round examines the runs that are *due*, which means
//! that a change or a timer affects them. It collects its document writes in a *draft*, and its scheduler calls to the
//! master, such as kills and acknowledgements, in `atomic_calls`. Both are committed together in one log entry.

use std::sync::Arc;

use regency_types::ClusterTime;

use super::adoption::acknowledgement;
use super::{Engine, Inputs, Round, launchable_attempt, progress};
use crate::document::DocumentKey;
use crate::draft::Draft;
use crate::market::Settlement;
use crate::run::{Outcome, Run};
use crate::{Catalog, Definition, RunKey};

/// Kills and acknowledgements of one round, beyond which no further run is looked at.
const CALLS_MAX: usize = 1_000;

impl Engine {
    /// Advances the due runs until the log entry is full.
    pub(super) fn advance_runs(
        &mut self,
        inputs: Inputs<'_>,
        draft: &mut Draft<'_>,
        round: &mut Round,
    ) {
        self.runs.fire_timers(inputs.now);
        let mut last_run = None;
        while !draft.is_full()
            && round.atomic_calls.len() < CALLS_MAX
            && let Some(key) = self.runs.next_due(last_run.as_ref())
        {
            // If this run causes a panic, its job is added to `skipped_jobs`.
            self.current_job = Some(key.job.clone());
            let n_calls = round.atomic_calls.len();
            let next_check = self.advance_run(inputs, &key, draft, round);
            let has_new_calls = round.atomic_calls.len() != n_calls;
            // With nothing to do, the run is no longer due, until its timer or the next change.
            if !has_new_calls && !draft.is_changed(&DocumentKey::Run(key.clone())) {
                self.runs.postpone(&key, next_check);
            }
            last_run = Some(key);
        }
        // If the loop stopped early, the planner must know that the queue may lack runs.
        self.queue.waiting.is_complete = self.runs.next_due(last_run.as_ref()).is_none();
        self.current_job = None;
    }

    /// Adds the next state of a run, and its calls, to the round. Returns the time of its next
    /// timer.
    fn advance_run(
        &mut self,
        inputs: Inputs<'_>,
        key: &RunKey,
        draft: &mut Draft<'_>,
        round: &mut Round,
    ) -> Option<ClusterTime> {
        let catalog = inputs.catalog;
        let stored = catalog.runs.get(key);
        // The stderr of a failed task is fetched from its agent, even if the run has ended.
        match stored {
            Some(run) => round.stderr.extend(self.stderr.request(inputs, run)),
            None => self.stderr.forget(key),
        }
        if let Some(run) = stored
            && run.end.is_none()
            && let Some(definition) = catalog.definition_of(run)
            && !self.skipped_jobs.contains_key(&key.job)
        {
            return self.advance_unfinished_run(inputs, run, definition, draft, round);
        }
        // The run has ended, is gone or unreadable, lacks its definition, or belongs to a skipped job.
        self.queue.remove(key);
        self.invalid_task_reasons.remove(key);
        acknowledge_if_ended_or_gone(catalog, key, round);
        None
    }

    fn advance_unfinished_run(
        &mut self,
        inputs: Inputs<'_>,
        run: &Run,
        definition: &Arc<Definition>,
        draft: &mut Draft<'_>,
        round: &mut Round,
    ) -> Option<ClusterTime> {
        let catalog = inputs.catalog;
        let key = &run.key;
        let mut update = progress::advance(inputs, &definition.job, run);
        // The run fails if the master refused an earlier round because a task of this run was invalid.
        if let Some(reason) = self.invalid_task_reasons.get(key) {
            update.run.request_stop(Outcome::Failed, reason);
        }
        match launchable_attempt(catalog, inputs.now, &definition.job.run, &update.run) {
            Some(_) => self.queue.insert(&update.run, definition),
            None => self.queue.remove(key),
        }
        round.atomic_calls.extend(update.calls);
        // In a pool with a price, ended attempts pay their cost and get the rest of their deposit back.
        if update.settlement != Settlement::default()
            && let Some(budget) = draft.budget(run.payer())
        {
            draft.put_budget(
                run.payer(),
                budget.refilled_until(inputs.now).settle(update.settlement),
            );
        }
        if update.run != *run {
            draft.put_run(update.run);
        }
        update.next_check
    }
}

/// A run that has ended or is gone records no more status updates, so they are only acknowledged. Those of any other
/// run stay unacknowledged until it can record them.
fn acknowledge_if_ended_or_gone(catalog: &Catalog, key: &RunKey, round: &mut Round) {
    let has_ended_or_is_gone = match catalog.runs.get(key) {
        Some(run) => run.end.is_some(),
        None => !has_run_document(catalog, key),
    };
    if has_ended_or_is_gone && let Some(tasks) = catalog.tasks.get(key) {
        for task in tasks.values() {
            round.atomic_calls.extend(acknowledgement(task));
        }
    }
}

/// Whether the state has a document for a run, readable or not.
fn has_run_document(catalog: &Catalog, run: &RunKey) -> bool {
    let key = DocumentKey::Run(run.clone()).to_string();
    catalog.state.document(&key).is_some()
}
