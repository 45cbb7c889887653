//! The checks of whether a draft fits into one log entry and into the job store.
//!
//! A *draft* collects the documents that one request or one round of the job engine is about to write. The *job store*
//! is the space for such documents in the replicated state. As it fills, the less important kinds are refused first.

use std::collections::BTreeSet;

use regency_workload::Error;
use regency_workload::document::{ENTRY_OVERHEAD_BYTES, WRITE_OVERHEAD_BYTES};
use regency_workload::store::{Owner, StoreSize};

use super::{Draft, Limits};
use crate::JobId;
use crate::run::Run;

/// The fill level of a full store. Fill levels are counted in 32nds of the store's size.
const FULL_LEVEL: usize = 32;

/// The kinds of new documents. Each value is the fill level of the store, in 32nds, up to which
/// that kind is admitted. The rest is kept for removals, so that a full store can be emptied.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Admission {
    /// Scheduled runs of a job that has many unfinished ones. They are refused early, because cleanup makes room in a
    /// nearly full store by deleting finished runs, including those of other jobs.
    Backlog = 22,
    /// Documents that jobs can run without, such as the end of a task's stderr, or the price history of a resource
    /// pool.
    Dispensable = 28,
    /// The writes of a user's request.
    Request = 30,
    /// Runs that a schedule starts.
    Schedule = 31,
}

impl Draft<'_> {
    /// Checks that a principal's request may add this draft to the store.
    pub(crate) fn check_fits(&self, limits: Limits, principal: Option<&str>) -> Result<(), Error> {
        self.check_entry_size(limits)?;
        self.check_store_room(limits, principal)
    }

    fn check_entry_size(&self, limits: Limits) -> Result<(), Error> {
        let entry_bytes =
            self.bytes + ENTRY_OVERHEAD_BYTES + self.writes.len() * WRITE_OVERHEAD_BYTES;
        if entry_bytes > limits.entry_bytes {
            return Err(Error::invalid(
                "/",
                format!(
                    "the change has {entry_bytes} bytes, and the limit is {}; split it, or raise --max-proposal-bytes on all masters",
                    limits.entry_bytes
                ),
            ));
        }
        Ok(())
    }

    /// Refuses a draft that makes a full store grow.
    fn check_store_room(&self, limits: Limits, principal: Option<&str>) -> Result<(), Error> {
        let before = self.catalog.store_usage();
        let grows = self.store_usage.total().exceeds(before.total());
        let no_extra_size = StoreSize::default();
        if grows && !self.has_room(limits, Admission::Request, principal, no_extra_size) {
            let capacity = self.capacity(limits);
            let added_bytes = self
                .store_usage
                .total()
                .bytes
                .saturating_sub(before.total().bytes);
            let size_max = capacity
                .size
                .fraction(Admission::Request as usize, FULL_LEVEL);
            return Err(Error::Forbidden(format!(
                "the job store is full: jobs and runs take {}, this needs {added_bytes} bytes, and the limit is {size_max}; {}; \
                 stop runs or wait for their end, remove jobs that are no longer needed, or see 'regency store list'",
                before.total(),
                before.describe_largest_users(capacity),
            )));
        }
        Ok(())
    }

    /// Whether the store has room for this draft, plus further documents of the size `extra` that `principal` would
    /// own.
    pub(crate) fn has_room(
        &self,
        limits: Limits,
        admission: Admission,
        principal: Option<&str>,
        extra: StoreSize,
    ) -> bool {
        let capacity = self.capacity(limits);
        let owner = Owner::new(principal);
        let mut usage = self.store_usage.clone();
        usage.add(owner.clone(), extra);
        usage.is_admitted(
            &owner,
            capacity.size.fraction(admission as usize, FULL_LEVEL),
            capacity,
        )
    }

    /// Whether the unfinished runs of these jobs, and `extra`, take over a quarter of the store.
    pub(crate) fn has_large_backlog(
        &self,
        limits: Limits,
        jobs: &BTreeSet<&JobId>,
        extra: StoreSize,
    ) -> bool {
        let unfinished = jobs.iter().flat_map(|id| self.catalog.unfinished_runs(id));
        let backlog = reserved_size(unfinished.map(|run| &**run)) + extra;
        let quarter_of_store = self.capacity(limits).size.fraction(1, 4);
        backlog.exceeds(quarter_of_store)
    }
}

/// The room that these runs take until their end, so that a full store refuses none of their later writes.
pub(crate) fn reserved_size<'a>(runs: impl IntoIterator<Item = &'a Run>) -> StoreSize {
    let sizes = runs
        .into_iter()
        .map(|run| StoreSize::from_document(Some(run.reserved_bytes)));
    sizes.fold(StoreSize::default(), |sum, size| sum + size)
}
