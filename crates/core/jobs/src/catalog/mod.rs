//! The catalog: a parsed, indexed view of the jobs, runs and their tasks in one replicated state.
//!
//! Jobs that dependencies join are a *workflow*; their runs from one start share a run id.
//! *Orphans* are live tasks that a restored backup does not know. A *peer* is another cluster that
//! runs can be sent to or come from.

mod advance;
mod orphans;
mod upstreams;
mod visibility;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use regency_state::State;
use regency_state::model::Task;
use regency_types::{TaskId, WallTime};
use regency_workload::constraint::Hosts;
use regency_workload::store::StoreUsage;

use crate::document::DocumentKey;
use crate::federation::record::{Inbox, Outbox, PlacementId};
use crate::job::Job;
use crate::market::{Budget, Sale};
use crate::run::{ActiveAttempt, Run, Stderr};
use crate::{Definition, JobId, RunId, RunKey};

/// The tasks of one run that are not completed.
pub(crate) type RunTasks = OrdMap<TaskId, Arc<Task>>;

/// The documents and tasks of jobs in one state. `clone` costs O(1), and [`Catalog::advance`] costs what changed.
#[derive(Debug, Clone, Default)]
pub struct Catalog {
    /// Empty as long as there are no jobs.
    pub(crate) state: State,
    /// The write counter. Each write of job documents raises it; its values number versions and
    /// runs.
    pub(crate) write_counter: u64,
    pub(crate) jobs: OrdMap<JobId, Job>,
    /// Each parent with each job whose newest definition depends on it.
    pub(crate) children: OrdSet<(JobId, JobId)>,
    /// The number of jobs whose newest definition has each role.
    pub(crate) roles: OrdMap<String, usize>,
    /// The jobs of which any kept version sets `pools`, `preemptible`, `gang` or `bid`.
    pub(crate) pool_jobs: OrdSet<JobId>,
    pub(crate) runs: OrdMap<RunKey, Arc<Run>>,
    /// The runs by the digest of the request that submitted them, by which a repeated request is recognized.
    pub(crate) submissions: OrdSet<(String, RunKey)>,
    pub(crate) stderr: OrdMap<RunKey, Arc<Stderr>>,
    /// The tasks of each run, including runs that are unknown or have ended.
    pub(crate) tasks: OrdMap<RunKey, RunTasks>,
    /// The runs that have orphan tasks. Empty in a cluster that was never restored.
    pub(crate) orphans: OrdSet<(JobId, RunId)>,
    /// Whether a restored cluster does not know yet what its agents run.
    pub(crate) awaits_agents_after_restore: bool,
    pub(crate) hosts: Hosts,
    /// The money that each principal has for pools with a price.
    pub(crate) budgets: OrdMap<String, Budget>,
    /// The recent sales (launches at a price) of each pool that has a price, the oldest first.
    pub(crate) sales: OrdMap<String, Vec<Sale>>,
    /// The unfinished runs that name a peer cluster.
    pub(crate) runs_naming_peers: OrdSet<RunKey>,
    /// The runs that peers have placed here.
    pub(crate) guests: OrdMap<PlacementId, RunKey>,
    /// For each peer, the record of the runs sent to it.
    pub(crate) outboxes: OrdMap<String, Outbox>,
    /// For each peer, the records of the runs received from it.
    pub(crate) inboxes: OrdMap<String, Vec<Inbox>>,
    /// The used store space, including reservations for unfinished runs and job records.
    store_usage: StoreUsage,
    /// The decoding error of each unreadable document, by key.
    unreadable: OrdMap<String, String>,
}

impl Catalog {
    /// Builds the catalog of a state from scratch.
    #[must_use]
    pub fn from_state(state: &State) -> Self {
        let mut catalog = Self::default();
        catalog.advance(state);
        catalog
    }

    /// Whether any job was ever written.
    #[must_use]
    pub fn has_job_documents(&self) -> bool {
        self.store_usage.total().documents > 0
    }

    /// The part of the document store that jobs take or have reserved.
    #[must_use]
    pub fn store_usage(&self) -> &StoreUsage {
        &self.store_usage
    }

    /// The key of each document that cannot be read, and why. Such jobs and runs are left alone.
    pub fn unreadable(&self) -> impl Iterator<Item = (&String, &String)> {
        self.unreadable.iter()
    }

    pub(crate) fn is_unreadable(&self, key: &DocumentKey) -> bool {
        self.unreadable.contains_key(&key.to_string())
    }

    pub(crate) fn has_unreadable_runs(&self) -> bool {
        self.unreadable
            .keys()
            .any(|key| matches!(DocumentKey::parse(key), Some(DocumentKey::Run(_))))
    }

    /// A number that changes with the id of the cluster, and so at each restore.
    #[must_use]
    pub fn restore_epoch(&self) -> u64 {
        epoch(&self.state)
    }

    /// Whether the cluster was ever restored from a backup.
    pub(crate) fn is_restored(&self) -> bool {
        self.state.ancestors().next().is_some()
    }

    pub(crate) fn definition(&self, id: &JobId) -> Option<&Arc<Definition>> {
        self.jobs.get(id)?.definition()
    }

    pub(crate) fn paused_since(&self, id: &JobId) -> Option<WallTime> {
        self.jobs.get(id)?.record.paused
    }

    /// The version of its job that an unfinished run uses.
    pub(crate) fn definition_of(&self, run: &Run) -> Option<&Arc<Definition>> {
        self.jobs
            .get(&run.key.job)?
            .versions
            .get(&run.version)?
            .definition()
    }

    /// Whether the job of a run was removed since the run was created.
    pub(crate) fn is_job_removed(&self, run: &Run) -> bool {
        self.jobs
            .get(&run.key.job)
            .is_some_and(|job| run.sequence < job.last_removal_sequence())
    }

    /// Whether a run was unfinished in a restored backup, and so launches nothing until `regency job release`.
    pub(crate) fn is_held_after_restore(&self, run: &Run) -> bool {
        run.end.is_none() && run.epoch != self.restore_epoch()
    }

    pub(crate) fn children_of<'a>(&'a self, parent: &'a JobId) -> impl Iterator<Item = &'a JobId> {
        let tail = self.children.range((parent.clone(), JobId::default())..);
        tail.take_while(move |(it, _)| it == parent)
            .map(|(_, child)| child)
    }

    /// The runs with one id, in the order of their jobs.
    pub(crate) fn workflow_runs<'a>(&'a self, id: &'a RunId) -> impl Iterator<Item = &'a Arc<Run>> {
        let first = RunKey {
            id: id.clone(),
            job: JobId::default(),
        };
        self.runs
            .range(first..)
            .take_while(move |(key, _)| key.id == *id)
            .map(|(_, run)| run)
    }

    pub(crate) fn run_of(&self, job: &JobId, id: &RunId) -> Option<&Arc<Run>> {
        self.runs.get(&RunKey {
            id: id.clone(),
            job: job.clone(),
        })
    }

    /// The unfinished runs of a job, the oldest first.
    pub(crate) fn unfinished_runs<'a>(
        &'a self,
        id: &'a JobId,
    ) -> impl DoubleEndedIterator<Item = &'a Arc<Run>> {
        let entries = self
            .jobs
            .get(id)
            .into_iter()
            .flat_map(|job| job.since_last_removal(&job.unfinished));
        entries.filter_map(|(_, run)| self.run_of(id, run))
    }

    /// The finished runs of a job that are kept, the oldest first.
    pub(crate) fn finished_runs<'a>(
        &'a self,
        id: &'a JobId,
    ) -> impl DoubleEndedIterator<Item = &'a Arc<Run>> {
        let entries = self
            .jobs
            .get(id)
            .into_iter()
            .flat_map(|job| job.since_last_removal(&job.finished));
        entries.filter_map(|(_, run)| self.run_of(id, run))
    }

    pub(crate) fn latest_run<'a>(&'a self, id: &'a JobId) -> Option<&'a Arc<Run>> {
        let newest = [
            self.unfinished_runs(id).next_back(),
            self.finished_runs(id).next_back(),
        ];
        newest
            .into_iter()
            .flatten()
            .max_by_key(|run| run.creation_order())
    }

    pub(crate) fn task_of(&self, run: &Run, attempt: &ActiveAttempt) -> Option<&Arc<Task>> {
        self.tasks
            .get(&run.key)?
            .get(&TaskId::new(run.task_id(attempt)).ok()?)
    }
}

pub(crate) fn epoch(state: &State) -> u64 {
    // The hash is cut to 48 bits, which any reader of JSON keeps exact.
    state.cluster().map_or(0, |id| {
        xxhash_rust::xxh3::xxh3_64(&id.0.to_le_bytes()) >> 16
    })
}
