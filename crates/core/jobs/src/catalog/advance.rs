//! Incremental update of the [`Catalog`], the decoded and indexed view of all jobs, runs and their tasks.
//!
//! Jobs and runs are stored as *documents* in the replicated state. The catalog compares each new state with the last
//! one that it saw. It decodes each changed document once, replaces the old value in all indexes, and updates the
//! storage space that is *charged* to the document's owner. It then follows the changes of agents and tasks.
//!
//! Each write of job documents raises the *write counter*. The `version` of a job and the `sequence` of a run are the
//! values that this counter had when they were created.
//!
//! In a cluster that was restored from a backup, each changed run is also checked for *orphans*: live tasks that belong
//! to none of its attempts.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use regency_state::model::{Document, Task};
use regency_state::{Difference, State};
use regency_workload::document::{self, JOBS_PREFIX};
use regency_workload::framework::JOBS;
use regency_workload::restore;
use regency_workload::store::{Owner, StoreSize};
use serde::de::DeserializeOwned;

use super::Catalog;
use crate::document::DocumentKey;
use crate::job::{Job, JobVersion};
use crate::run::Run;
use crate::{Definition, JobId, RunKey};

impl Catalog {
    /// Brings the catalog up to a later state. It costs nothing in a cluster without jobs.
    pub fn advance(&mut self, state: &State) {
        // After a restore there may be tasks without any document.
        let is_restored = is_restored_from_backup(state);
        if is_restored || self.has_job_documents() || state.documents(JOBS_PREFIX).next().is_some()
        {
            self.advance_even_without_jobs(state);
        }
    }

    /// Like [`Self::advance`], but it also indexes the agents of a cluster without jobs.
    pub(crate) fn advance_even_without_jobs(&mut self, state: &State) {
        let is_restored = is_restored_from_backup(state);
        let previous_state = std::mem::replace(&mut self.state, state.clone());
        self.awaits_agents_after_restore = restore::awaits_agents(state);
        let mut runs_to_check_for_orphans = BTreeSet::new();
        for change in state.documents_since(&previous_state) {
            let key = self.replace_document(change);
            if is_restored && let Some(DocumentKey::Run(run)) = key {
                runs_to_check_for_orphans.insert(run);
            }
        }
        state
            .agents_since(&previous_state)
            .for_each(|it| self.hosts.update(it));
        // Ended tasks go first: a task id may move from a framework that was torn down to its
        // successor.
        let (present, ended): (Vec<_>, Vec<_>) = state
            .tasks_since(&previous_state)
            .partition(|it| it.after.is_some());
        for change in ended.into_iter().chain(present) {
            let run = self.task_changed(change);
            if is_restored {
                runs_to_check_for_orphans.extend(run);
            }
        }
        for key in runs_to_check_for_orphans {
            self.index_orphans(key);
        }
    }

    /// Updates the indexes and the charged space. Returns the key of the document, if it is one of jobs.
    fn replace_document(&mut self, change: Difference<'_, Document>) -> Option<DocumentKey> {
        let Difference { before, after } = change;
        let document = after.or(before)?;
        let key = DocumentKey::parse(&document.key)?;
        // The charge of a run is read from the catalog, so the old one is subtracted before the change.
        let old_size = self.charged_size(&key, before);
        self.store_usage
            .subtract(Owner::from_document(before), old_size);
        self.unreadable.remove(&document.key);
        self.document_changed(key.clone(), after.map(|it| &**it));
        let new_size = self.charged_size(&key, after);
        self.store_usage.add(Owner::from_document(after), new_size);
        Some(key)
    }

    /// The store space that a document is charged, including what an unfinished run has reserved.
    pub(crate) fn charged_size(
        &self,
        key: &DocumentKey,
        document: Option<&Arc<Document>>,
    ) -> StoreSize {
        let run = match key {
            DocumentKey::Run(key) => self.runs.get(key).filter(|run| run.end.is_none()),
            _ => None,
        };
        key.charged_size(
            document.map(|it| it.bytes()),
            run.map_or(0, |run| run.reserved_bytes),
        )
    }

    /// Decodes a document, and lists it as unreadable if that fails.
    fn read<T: DeserializeOwned>(&mut self, document: Option<&Document>) -> Option<T> {
        let document = document?;
        match document::decode(document) {
            Ok(value) => Some(value),
            Err(error) => {
                self.unreadable
                    .insert(document.key.clone(), error.to_string());
                None
            }
        }
    }

    /// Decodes a version of a job. Its author and number are stored beside the document's value, and are filled in.
    fn read_job_version(&mut self, document: &Document, version: u64) -> JobVersion {
        match self.read(Some(document)) {
            Some(JobVersion::Defined(decoded)) => JobVersion::Defined(Arc::new(Definition {
                author: document.principal.clone(),
                version,
                ..Arc::unwrap_or_clone(decoded)
            })),
            Some(other) => other,
            None => JobVersion::Unreadable,
        }
    }

    /// Changes a job, which exists as long as anything is stored of it.
    fn edit(&mut self, id: &JobId, change: impl FnOnce(&mut Job)) {
        let job = self.jobs.entry(id.clone()).or_default();
        change(job);
        if job.is_empty() {
            self.jobs.remove(id);
        }
    }

    /// Stores the new value of a document, which is `None` if it was removed.
    fn document_changed(&mut self, key: DocumentKey, document: Option<&Document>) {
        match key {
            DocumentKey::WriteCounter => {
                self.write_counter = self.read(document).unwrap_or(self.write_counter)
            }
            DocumentKey::Job(id, version) => {
                // The counter is at least as high as every version. This recovers it if its own document is unreadable.
                self.write_counter = self.write_counter.max(version);
                let content = document.map(|it| self.read_job_version(it, version));
                self.version_changed(&id, version, content);
            }
            // The last due time of each of the job's schedules, and the totals of runs that are no longer kept.
            DocumentKey::Record(id) => {
                let record = self.read(document).unwrap_or_default();
                self.edit(&id, |job| job.record = record);
            }
            DocumentKey::Run(key) => {
                let run = self.read(document).map(|decoded| Run {
                    key: key.clone(),
                    submitter: document.and_then(|it| it.principal.clone()),
                    ..decoded
                });
                self.remove_run(&key);
                if let Some(run) = run {
                    self.insert_run(key, run);
                }
            }
            DocumentKey::Budget(principal) => {
                let budget = self.read(document);
                set_or_remove(&mut self.budgets, principal, budget);
            }
            // The latest sales of resources in a pool in which runs bid for them.
            DocumentKey::Sales(pool) => {
                let sales = self.read(document);
                set_or_remove(&mut self.sales, pool, sales);
            }
            // Outboxes and inboxes track the runs that were sent to other clusters and received from them.
            DocumentKey::Outbox(receiving_cluster) => {
                let outbox = self.read(document);
                set_or_remove(&mut self.outboxes, receiving_cluster, outbox);
            }
            DocumentKey::Inbox(sending_cluster) => {
                let inboxes = self.read(document);
                set_or_remove(&mut self.inboxes, sending_cluster, inboxes);
            }
            DocumentKey::Stderr(key) => {
                if let Some(stderr) = self.read(document) {
                    self.stderr.insert(key, Arc::new(stderr));
                } else {
                    self.stderr.remove(&key);
                }
            }
        }
    }

    /// Adds or removes a version of a job, and updates the indexes of dependencies, roles and
    /// pools.
    fn version_changed(&mut self, id: &JobId, version: u64, content: Option<JobVersion>) {
        for edge in self.dependency_edges(id) {
            self.children.remove(&edge);
        }
        self.count_roles(id, |n| n - 1);
        self.edit(id, |job| {
            set_or_remove(&mut job.versions, version, content);
        });
        self.count_roles(id, |n| n + 1);
        if self.has_version_with_pools(id) {
            self.pool_jobs.insert(id.clone());
        } else {
            self.pool_jobs.remove(id);
        }
        let new_edges = self.dependency_edges(id);
        self.children.extend(new_edges);
    }

    /// A pair of parent and child for each job that the newest definition of `child` depends on.
    fn dependency_edges(&self, child: &JobId) -> Vec<(JobId, JobId)> {
        let Some(definition) = self.definition(child) else {
            return Vec::new();
        };
        let parents = definition.job.dependencies.iter();
        parents
            .map(|parent| (parent.id.clone(), child.clone()))
            .collect()
    }

    fn has_version_with_pools(&self, id: &JobId) -> bool {
        let Some(job) = self.jobs.get(id) else {
            return false;
        };
        let mut definitions = job.versions.values().filter_map(JobVersion::definition);
        definitions.any(|definition| definition.job.run.uses_pools())
    }

    /// Changes the counts of the roles of a job's newest definition.
    fn count_roles(&mut self, id: &JobId, change: fn(usize) -> usize) {
        let definition = self.definition(id).cloned();
        for role in definition.iter().flat_map(|it| it.job.run.roles()) {
            let n_jobs = change(self.roles.get(role).copied().unwrap_or(0));
            set_or_remove(
                &mut self.roles,
                role.clone(),
                (n_jobs > 0).then_some(n_jobs),
            );
        }
    }

    /// Removes a run from all indexes.
    fn remove_run(&mut self, key: &RunKey) {
        let Some(run) = self.runs.remove(key) else {
            return;
        };
        self.runs_naming_peers.remove(key);
        if let Some(id) = &run.guest_placement {
            self.guests.remove(id);
        }
        self.edit(&key.job, |job| {
            // A job lists its runs in the order of their creation, so each entry begins with the sequence.
            let entry = (run.sequence, key.id.clone());
            job.finished.remove(&entry);
            let was_unfinished = job.unfinished.remove(&entry).is_some();
            if was_unfinished {
                let decrement = |n: Option<usize>| n.filter(|n| *n > 1).map(|n| n - 1);
                job.versions_in_use = job.versions_in_use.alter(decrement, run.version);
            }
        });
        if let Some(request) = &run.origin.request {
            self.submissions.remove(&(request.clone(), key.clone()));
        }
    }

    /// Adds a run to all indexes.
    fn insert_run(&mut self, key: RunKey, run: Run) {
        self.write_counter = self.write_counter.max(run.sequence);
        self.edit(&key.job, |job| {
            let entry = (run.sequence, key.id.clone());
            if run.end.is_some() {
                job.finished.insert(entry);
            } else {
                job.unfinished.insert(entry);
                *job.versions_in_use.entry(run.version).or_default() += 1;
            }
        });
        if let Some(request) = &run.origin.request {
            self.submissions.insert((request.clone(), key.clone()));
        }
        // A run with a route may be sent to another cluster. A guest is a run that another cluster has sent here.
        if run.peer_route.is_some() && run.end.is_none() {
            self.runs_naming_peers.insert(key.clone());
        }
        if let Some(placement_id) = &run.guest_placement {
            self.guests.insert(placement_id.clone(), key.clone());
        }
        self.runs.insert(key, Arc::new(run));
    }

    /// Updates the index of tasks. Returns the run of the task, if it belongs to a job.
    fn task_changed(
        &mut self,
        Difference { before, after }: Difference<'_, Task>,
    ) -> Option<RunKey> {
        let task = after
            .or(before)
            .filter(|it| JOBS.has_id(it.key.framework.as_str()))?;
        let (key, ..) = RunKey::from_task_id(task.key.task.as_str())?;
        let tasks = self.tasks.entry(key.clone()).or_default();
        match after {
            Some(task) => tasks.insert(task.key.task.clone(), Arc::clone(task)),
            None => tasks.remove(&task.key.task),
        };
        if tasks.is_empty() {
            self.tasks.remove(&key);
        }
        Some(key)
    }
}

/// A restore makes a new cluster, whose state lists the cluster of the backup as an ancestor.
fn is_restored_from_backup(state: &State) -> bool {
    state.ancestors().next().is_some()
}

fn set_or_remove<K: Ord + Clone, V: Clone>(map: &mut OrdMap<K, V>, key: K, value: Option<V>) {
    *map = map.alter(|_| value, key);
}
