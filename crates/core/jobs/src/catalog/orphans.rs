//! Orphans: live tasks that belong to no attempt of a run, because they were launched after the
//! backup that the cluster was restored from.
//!
//! The catalog finds and indexes them here, and builds the transaction that kills them when a user requests it.
//!
//! A task is matched to an attempt by its id. That contains the run, the *index* of the task within the run, and the
//! *launch* number, which rises with each task that the run launches.

use std::collections::BTreeSet;

use regency_state::model::Task;
use regency_state::{KillTask, Transaction};
use regency_types::TaskState;
use regency_workload::Error;

use super::Catalog;
use crate::document::DocumentKey;
use crate::{JobId, RunId, RunKey};

/// Most kills in one log entry.
const KILLS_MAX: usize = 1_000;

impl Catalog {
    /// The orphans whose ids name this run.
    pub(crate) fn orphan_tasks(&self, key: &RunKey) -> Vec<&Task> {
        let Some(tasks) = self.tasks.get(key) else {
            return Vec::new();
        };
        // The attempts of a run whose record cannot be decoded are unknown; any task may be one.
        if self.is_unreadable(&DocumentKey::Run(key.clone())) {
            return Vec::new();
        }
        let run = self.runs.get(key);
        let attempts: BTreeSet<_> = run
            .iter()
            .flat_map(|run| &run.active)
            .map(|it| (it.index, it.launch))
            .collect();
        let is_orphan = |task: &&Task| {
            let Some((_, index, launch)) = RunKey::from_task_id(task.key.task.as_str()) else {
                return false;
            };
            !task.is_terminal()
                && !attempts.contains(&(index, launch))
                && !self.is_abandoned_attempt(key, task, launch)
        };
        tasks
            .values()
            .map(|task| &**task)
            .filter(is_orphan)
            .collect()
    }

    /// Whether the task counts as an attempt that its run has given up on an unreachable agent.
    fn is_abandoned_attempt(&self, key: &RunKey, task: &Task, launch: u64) -> bool {
        let has_undelivered_kill = task.kill.is_some() && task.state == TaskState::Unreachable;
        if !has_undelivered_kill {
            return false;
        }
        // A job that retries lost attempts accepts that a lost task may still run beside its replacement.
        let accepts_overlap = self
            .definition(&key.job)
            .is_some_and(|definition| definition.job.run.retry_lost_after_seconds.is_some());
        // A number up to `run.launches` is not from after the backup.
        let is_known_launch = self.runs.get(key).is_some_and(|run| launch <= run.launches);
        accepts_overlap || is_known_launch
    }

    /// Updates the index after a run or its tasks have changed.
    pub(super) fn index_orphans(&mut self, key: RunKey) {
        if self.orphan_tasks(&key).is_empty() {
            self.orphans.remove(&(key.job, key.id));
        } else {
            self.orphans.insert((key.job, key.id));
        }
    }

    pub(crate) fn has_orphans(&self, key: &RunKey) -> bool {
        self.orphans.contains(&(key.job.clone(), key.id.clone()))
    }

    /// The oldest run of a job that has orphans.
    pub(crate) fn oldest_run_with_orphans(&self, job: &JobId) -> Option<RunKey> {
        let (first_job, id) = self
            .orphans
            .range((job.clone(), RunId::default())..)
            .next()?;
        (first_job == job).then(|| RunKey {
            id: id.clone(),
            job: job.clone(),
        })
    }

    /// The transaction that kills the orphans of a run, and the number of orphans that did not fit
    /// into it.
    ///
    /// # Errors
    /// If the run has no orphans.
    pub fn stop_orphans(&self, key: &RunKey) -> Result<(Transaction, usize), Error> {
        if !self.has_orphans(key) {
            return Err(Error::NotFound(format!(
                "Run '{}' of job '{}' has no orphan tasks; 'regency status' lists those that do",
                key.id, key.job
            )));
        }
        let mut tasks = self.orphan_tasks(key);
        tasks.retain(|task| task.kill.is_none());
        let kills = tasks.iter().take(KILLS_MAX).map(|task| KillTask {
            task: task.key.clone(),
            agent: None,
            grace: None,
        });
        let transaction = Transaction {
            kills: kills.collect(),
            ..Transaction::default()
        };
        Ok((transaction, tasks.len().saturating_sub(KILLS_MAX)))
    }
}
