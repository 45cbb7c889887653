//! The draft of one log entry: the documents that a request or an engine round changes.
//!
//! Reads through a draft see its own changes, and otherwise the *catalog* of committed jobs and
//! runs. The draft also tracks the space that its writes take, both in the entry and in the
//! document store, where each document is *charged* to the principal that owns it.
//!
//! Each entry raises a write counter, so that of two drafts from the same catalog only one commits.
//!
//! A *workflow* is a set of jobs that are joined by dependencies. Their runs are created together and share one run id.

mod admission;

use std::collections::BTreeMap;
use std::sync::Arc;

use regency_api::jobs::Stopped;
use regency_state::{DocumentWrite, State};
use regency_workload::document;
use regency_workload::store::{Capacity, Owner, Store, StoreSize, StoreUsage};
use serde::Serialize;

pub(crate) use self::admission::{Admission, reserved_size};
use crate::document::DocumentKey;
use crate::job::{JobRecord, JobVersion};
use crate::market::{Budget, SALES_BYTES_MAX, SALES_MAX, Sale};
use crate::run::{Outcome, Run, RunLimits};
use crate::spec::PARALLELISM_MAX;
use crate::{Catalog, JobId, RunId, RunKey};

/// Writes of one entry, beyond which a draft counts as full. The runs of one more workflow still fit.
const WRITES_MAX: usize = 1_000;
/// Bytes of one entry, beyond which a draft counts as full.
const BYTES_MAX: usize = 256 * 1024;

/// The limits of jobs that the masters' flags set.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The size of the job store, unless an operator has set another.
    pub store: StoreSize,
    /// The finished runs that each job keeps.
    pub runs_kept: usize,
    /// The size of the outputs of one run.
    pub output_bytes: usize,
    /// The size of the largest log entry.
    pub entry_bytes: usize,
}

impl Limits {
    /// The limits that a new run keeps for its lifetime.
    pub(crate) fn for_new_run(self) -> RunLimits {
        RunLimits {
            output_bytes: self.output_bytes,
            // This many tasks of a run may wait for a retry without counting against the job's `parallelism`. The
            // limit is the same as that for running tasks.
            delayed_indexes: PARALLELISM_MAX,
        }
    }
}

#[derive(Debug, Clone)]
struct PendingWrite {
    write: DocumentWrite,
    /// The store space that its document will be charged.
    charge: StoreSize,
}

#[derive(Debug, Clone)]
pub(crate) struct Draft<'a> {
    pub(crate) catalog: &'a Catalog,
    /// The newest replicated state. `catalog.state` cannot replace it, because the catalog's copy may stay empty until
    /// the first job is written.
    state: &'a State,
    writes: BTreeMap<DocumentKey, PendingWrite>,
    /// This map and the next three hold the values of the pending writes, for reads.
    runs: BTreeMap<RunKey, Run>,
    records: BTreeMap<JobId, JobRecord>,
    budgets: BTreeMap<String, Budget>,
    sales: BTreeMap<String, Vec<Sale>>,
    store_usage: StoreUsage,
    /// The size of the pending writes in the log entry.
    bytes: usize,
}

impl<'a> Draft<'a> {
    pub(crate) fn new(catalog: &'a Catalog, state: &'a State) -> Self {
        Self {
            catalog,
            state,
            writes: BTreeMap::new(),
            runs: BTreeMap::new(),
            records: BTreeMap::new(),
            budgets: BTreeMap::new(),
            sales: BTreeMap::new(),
            store_usage: catalog.store_usage().clone(),
            bytes: 0,
        }
    }

    /// The value of the write counter after this entry.
    pub(crate) fn next_sequence(&self) -> u64 {
        self.catalog.write_counter + 1
    }

    /// A number that changes at each restore from a backup.
    pub(crate) fn epoch(&self) -> u64 {
        crate::catalog::epoch(self.state)
    }

    /// Whether further changes should wait for the next entry.
    pub(crate) fn is_full(&self) -> bool {
        self.writes.len() >= WRITES_MAX || self.bytes >= BYTES_MAX
    }

    /// The part of the store that jobs take, with the changes of this draft.
    pub(crate) fn store_usage(&self) -> &StoreUsage {
        &self.store_usage
    }

    pub(crate) fn capacity(&self, limits: Limits) -> Capacity {
        Store::Jobs.capacity(self.state, limits.store)
    }

    pub(crate) fn is_changed(&self, key: &DocumentKey) -> bool {
        self.writes.contains_key(key)
    }

    /// A run, with the changes of this draft.
    pub(crate) fn run(&self, key: &RunKey) -> Option<&Run> {
        self.runs
            .get(key)
            .or_else(|| self.catalog.runs.get(key).map(|it| &**it))
    }

    /// The runs that this draft writes.
    pub(crate) fn changed_runs(&self) -> impl Iterator<Item = &Run> {
        self.runs.values()
    }

    /// Whether a run of any job has this id, either in the catalog or in this draft.
    pub(crate) fn has_run_id(&self, id: &RunId) -> bool {
        if self.catalog.workflow_runs(id).next().is_some() {
            return true;
        }
        // Keys sort by run id first, so this is the lowest key with that id.
        let first = RunKey {
            id: id.clone(),
            job: JobId::default(),
        };
        let next_drafted = self.runs.range(first..).next();
        next_drafted.is_some_and(|(key, _)| key.id == *id)
    }

    /// The record of a job, with the changes of this draft.
    pub(crate) fn job_record(&self, id: &JobId) -> JobRecord {
        let stored = || self.catalog.jobs.get(id).map(|job| &job.record);
        self.records
            .get(id)
            .or_else(stored)
            .cloned()
            .unwrap_or_default()
    }

    pub(crate) fn put_run(&mut self, run: Run) {
        // An unfinished run keeps space to grow into, so that a full store refuses none of its later writes.
        let reserved_bytes = if run.end.is_none() {
            run.reserved_bytes
        } else {
            0
        };
        let key = DocumentKey::Run(run.key.clone());
        let write = document::put(self.state, key.to_string(), &run, run.submitter.as_deref());
        self.add(key, write, reserved_bytes);
        self.runs.insert(run.key.clone(), run);
    }

    /// Requests the stop of as many unfinished runs as fit into this entry.
    pub(crate) fn stop_runs<'r>(
        &mut self,
        runs: impl Iterator<Item = &'r Arc<Run>>,
        reason: &str,
    ) -> Stopped {
        let mut result = Stopped::default();
        for stored in runs {
            let Some(run) = self
                .run(&stored.key)
                .filter(|it| it.end.is_none() && it.stop_request.is_none())
            else {
                continue;
            };
            if self.is_full() {
                result.remaining += 1;
                continue;
            }
            let mut run = run.clone();
            run.request_stop(Outcome::Stopped, reason);
            self.put_run(run);
            result.stopped += 1;
        }
        result
    }

    pub(crate) fn put_job_record(&mut self, id: &JobId, record: JobRecord) {
        self.put(DocumentKey::Record(id.clone()), &record, None);
        self.records.insert(id.clone(), record);
    }

    /// A budget, with the changes of this draft.
    pub(crate) fn budget(&self, principal: &str) -> Option<Budget> {
        let changed = self.budgets.get(principal);
        changed
            .or_else(|| self.catalog.budgets.get(principal))
            .copied()
    }

    pub(crate) fn put_budget(&mut self, principal: &str, budget: Budget) {
        self.put(DocumentKey::Budget(principal.to_owned()), &budget, None);
        self.budgets.insert(principal.to_owned(), budget);
    }

    /// Records a *sale*, a launch of tasks at a price, in the history of the resource pool in which they run. If the
    /// pool has no history yet and the store is nearly full, the sale is not recorded, but must still be paid for.
    pub(crate) fn add_sale(&mut self, limits: Limits, pool: &str, sale: Sale) {
        let history = self
            .sales
            .get(pool)
            .or_else(|| self.catalog.sales.get(pool));
        let size = StoreSize::from_document(Some(SALES_BYTES_MAX));
        // The history is not charged to any principal.
        let owner = None;
        if history.is_some() || self.has_room(limits, Admission::Dispensable, owner, size) {
            let mut sales = history.cloned().unwrap_or_default();
            sales.push(sale);
            sales.drain(..sales.len().saturating_sub(SALES_MAX));
            self.put(DocumentKey::Sales(pool.to_owned()), &sales, owner);
            self.sales.insert(pool.to_owned(), sales);
        }
    }

    pub(crate) fn put(
        &mut self,
        key: DocumentKey,
        value: &impl Serialize,
        principal: Option<&str>,
    ) {
        let write = document::put(self.state, key.to_string(), value, principal);
        self.add(key, write, 0);
    }

    /// Removes a document, if it exists.
    pub(crate) fn remove(&mut self, key: DocumentKey) {
        let write = document::remove(self.state, key.to_string());
        // The write expects the version of the stored document, so it expects none if there is no such document.
        let is_stored = write.expected_version.is_some();
        if is_stored {
            self.add(key, write, 0);
        }
    }

    /// Adds a write, and replaces the charge of the earlier write or stored document with that key.
    /// `reserved_bytes` is 0 for all but unfinished runs.
    fn add(&mut self, key: DocumentKey, write: DocumentWrite, reserved_bytes: usize) {
        let size = document::size(&write);
        let size_unless_removed = write.value.is_some().then_some(size);
        let charge = key.charged_size(size_unless_removed, reserved_bytes);
        match self.writes.get(&key) {
            Some(replaced) => {
                self.bytes -= document::size(&replaced.write);
                self.store_usage.subtract(
                    Owner::new(replaced.write.principal.as_deref()),
                    replaced.charge,
                );
            }
            None => {
                let stored = self.state.document(&write.key);
                self.store_usage.subtract(
                    Owner::from_document(stored),
                    self.catalog.charged_size(&key, stored),
                );
            }
        }
        self.bytes += size;
        self.store_usage
            .add(Owner::new(write.principal.as_deref()), charge);
        self.writes.insert(key, PendingWrite { write, charge });
    }

    /// Hides a job with its runs, which the engine then stops and removes.
    pub(crate) fn remove_job(&mut self, id: &JobId, removal: &JobVersion, principal: Option<&str>) {
        self.put(
            DocumentKey::Job(id.clone(), self.next_sequence()),
            removal,
            principal,
        );
        self.remove(DocumentKey::Record(id.clone()));
    }

    /// The writes, which are refused if any other write of jobs was committed since the catalog.
    pub(crate) fn into_writes(mut self) -> Vec<DocumentWrite> {
        if !self.writes.is_empty() {
            let mut counter_write = document::put(
                self.state,
                DocumentKey::WriteCounter.to_string(),
                &self.next_sequence(),
                None,
            );
            // `self.state` may be newer than an empty catalog. Requiring that no counter exists refuses this draft if
            // another one has written the first job since.
            if !self.catalog.has_job_documents() {
                counter_write.expected_version = None;
            }
            self.writes.insert(
                DocumentKey::WriteCounter,
                PendingWrite {
                    write: counter_write,
                    charge: StoreSize::default(),
                },
            );
        }
        self.writes.into_values().map(|it| it.write).collect()
    }
}
