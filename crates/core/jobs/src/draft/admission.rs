//! The checks of whether drafted writes fit into one log entry and into the job store.

use std::collections::BTreeSet;

use regency_state::FEATURE_LEVEL_SHARED_STORE;
use regency_workload::Error;
use regency_workload::document::{ENTRY_OVERHEAD_BYTES, WRITE_OVERHEAD_BYTES};
use regency_workload::store::{Owner, Store, StoreSize};

use super::{Draft, Limits};
use crate::JobId;
use crate::run::Run;

/// The fill level of a full store.
const FULL_LEVEL: usize = 32;

/// The kinds of new documents. Each value is the fill level of the store, in 32nds, up to which
/// that kind is admitted. The rest is kept for removals, so that a full store can be emptied.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Admission {
    /// Scheduled runs of a job that has many unfinished ones. They are refused before the store is
    /// so full that other jobs lose their history.
    Backlog = 22,
    /// Dispensable documents, such as the end of a task's stderr, or a history of sales.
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
        self.check_room_for_first_job()?;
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

    /// Until the cluster is upgraded to `FEATURE_LEVEL_SHARED_STORE`, storing its first job halves the room
    /// for apps. That job is refused unless the existing apps fit into their half.
    fn check_room_for_first_job(&self) -> Result<(), Error> {
        if self.state.feature_level() >= FEATURE_LEVEL_SHARED_STORE
            || self.catalog.has_job_documents()
        {
            return Ok(());
        }
        let total_size = StoreSize {
            documents: self.state.n_documents(),
            bytes: self.state.documents_bytes(),
        };
        // Half of the size up to which requests are admitted.
        let apps_size_max = Store::Services
            .default_size()
            .fraction(Admission::Request as usize, 2 * FULL_LEVEL);
        if total_size.exceeds(apps_size_max) {
            return Err(Error::Forbidden(format!(
                "jobs need half of the document store, and apps take {} bytes in {} documents; delete apps, or lower --service-versions-kept",
                total_size.bytes, total_size.documents
            )));
        }
        Ok(())
    }

    /// Refuses a draft that makes a full store grow.
    fn check_store_room(&self, limits: Limits, principal: Option<&str>) -> Result<(), Error> {
        let before = self.catalog.store_usage();
        let grows = self.store_usage.total().exceeds(before.total());
        if grows && !self.has_room(limits, Admission::Request, principal, StoreSize::default()) {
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

    /// Whether the store has room for this draft and for `extra` of a principal.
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
