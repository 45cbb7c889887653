//! The size limits that the leader checks before it accepts a request to change apps or groups.
//!
//! A request writes one document for each app, group and deployment that it changes, all in one Raft log *entry*. A
//! `Draft` collects these changes. There are limits for the size of each document, for the size of the entry and its
//! number of writes, and for the whole document store.
//!
//! Each version of an app is a separate document, which is rewritten as its rollout progresses. Deleting an app also
//! writes a version, which lists the instances whose volumes are to be destroyed. A deployment is one document, which
//! is rewritten when the deployment ends.

use regency_state::DocumentWrite;
use regency_state::bounds::DocumentLimits;
use regency_workload::document::{self, ENTRY_OVERHEAD_BYTES, WRITE_OVERHEAD_BYTES};
use regency_workload::store::{Owner, StoreSize};

use super::Draft;
use crate::app::App;
use crate::document::DocumentKey;
use crate::{Definition, Error, PathId};

/// Bytes that a request leaves free in a document, because the end of a deployment or the progress of a rollout is
/// added later.
const RESERVED_BYTES: usize = 1024;

/// Writes of an entry that apps and groups cannot use: the head document, which every request rewrites, the request's
/// deployment, and the end of one other deployment. A rollback needs the third to end the deployment that it undoes.
const RESERVED_WRITES: usize = 3;

const ENTRY_ADVICE: &str = "split the request, or raise --max-proposal-bytes on all masters";

impl Draft<'_> {
    /// Checks the size of each document, then that of the entry, then that of the store.
    pub(super) fn check_size(&self, writes: &[DocumentWrite]) -> Result<(), Error> {
        for write in writes {
            self.check_document_size(write)?;
        }
        let bytes: usize = writes.iter().map(document::size).sum();
        self.check_entry_size(writes.len(), bytes)?;
        self.check_store_capacity(StoreSize::new(writes.len(), bytes))
    }

    fn check_document_size(&self, write: &DocumentWrite) -> Result<(), Error> {
        if self.may_use_reserved_bytes(write) {
            return Ok(());
        }
        let (max, advice) = match DocumentKey::parse(&write.key) {
            // A deployment grows with the number of apps that it changes.
            Some(DocumentKey::Deployment(_)) => (self.limits().document_bytes, "split the request"),
            // The deletion of an app grows with the number of its instances that have volumes.
            Some(DocumentKey::App(id, _)) if self.is_app_deleted(&id) => (
                self.limits().document_bytes,
                "wipe some of its instances first",
            ),
            // Any other document, such as a version of an app, does not grow with the request.
            _ => (DocumentLimits::FIRST.document_bytes, "make it smaller"),
        };
        check_bytes(
            &write.key,
            document::size(write),
            max - RESERVED_BYTES,
            advice,
        )
    }

    /// Whether a write may hold the end of a deployment or the progress of a rollout. It must not be refused for using
    /// the space that an earlier request left free for that.
    fn may_use_reserved_bytes(&self, write: &DocumentWrite) -> bool {
        let is_rewrite = write.expected_version.is_some();
        match DocumentKey::parse(&write.key) {
            Some(DocumentKey::Deployment(id)) => {
                self.abandoned_deployments.contains_key(id.as_str())
            }
            Some(DocumentKey::App(id, _)) => {
                !self.is_app_deleted(&id) && (is_rewrite || self.continues_rollout(&id))
            }
            _ => is_rewrite,
        }
    }

    fn is_app_deleted(&self, id: &PathId) -> bool {
        self.apps
            .get(id)
            .is_some_and(|new_definition| new_definition.is_none())
    }

    fn check_entry_size(&self, n_writes: usize, bytes: usize) -> Result<(), Error> {
        let overhead = ENTRY_OVERHEAD_BYTES + n_writes * WRITE_OVERHEAD_BYTES;
        // Two limits apply to the entry. The replicated state limits the sum of its documents, and this master limits
        // the size of a whole proposal, which includes the overhead.
        let entry_max = self
            .limits()
            .entry_bytes
            .min(self.context.entry_bytes_max.saturating_sub(overhead));
        check_bytes("the change", bytes, entry_max, ENTRY_ADVICE)
    }

    /// Checks that the document store can grow by `growth`.
    ///
    /// The request is accepted if the store then stays within one of three bounds:
    ///
    /// - `limit` applies to every request.
    /// - `limit` plus `capacity.reserve` applies if another *owner* (the principal to which documents are charged) uses
    ///   more of the store than the caller. Otherwise one owner could fill the store and block all others.
    /// - `capacity.removal_limit` applies to rollbacks and to *reductions*: requests that only stop, scale down or
    ///   remove something, or promote a canary. Users must be able to clean up a full store, which also takes writes.
    fn check_store_capacity(&self, growth: StoreSize) -> Result<(), Error> {
        let capacity = self.catalog.store_capacity();
        // Ordinary requests may fill 30/32 of the store. The rest is for cleaning up and for the ends of deployments.
        let limit = capacity.size.fraction(30, 32);
        let owner = Owner::new(self.context.rights.principal());
        let before = self.catalog.store_usage();
        let mut after = before.clone();
        after.add(owner.clone(), growth);
        let has_higher_limit =
            self.is_reduction() || self.is_rollback || self.auto_rollback_reason.is_some();
        let fits_higher_limit =
            || has_higher_limit && !after.total().exceeds(capacity.removal_limit);
        if after.is_admitted(&owner, limit, capacity) || fits_higher_limit() {
            return Ok(());
        }
        Err(Error::Forbidden(format!(
            "the document store is full: apps take {}, this needs {} bytes, and the limit is {limit}; {}; \
             delete apps, or see 'regency store list'",
            before.total(),
            growth.bytes,
            before.describe_largest_users(capacity),
        )))
    }

    /// Checks that the number of writes fits in one entry.
    pub(super) fn check_write_count(&self) -> Result<(), Error> {
        self.check_room_for_writes(0)
    }

    /// Checks that these writes fit in one entry beside those so far.
    pub(super) fn check_room_for_writes(&self, n_coming: usize) -> Result<(), Error> {
        let max = self.limits().writes - RESERVED_WRITES;
        // The request rewrites each earlier deployment that it ends (`abandoned_deployments`) or takes apps from
        // (`predecessors`). One such write is already deducted from `max` by `RESERVED_WRITES`, so it is not counted.
        let n_superseded = self.abandoned_deployments.len() + self.predecessors.len();
        let n_further_deployments = n_superseded.saturating_sub(1);
        let n_writes =
            self.apps.len() + self.groups.len() + self.other_writes.len() + n_further_deployments;
        if n_writes + n_coming <= max {
            return Ok(());
        }
        let message = format!(
            "changes more than {max} apps and groups, less one for each further deployment that it supersedes; split the request"
        );
        Err(Error::invalid("/", message))
    }

    /// Ends a request as soon as its apps cannot fit in an entry: a few bytes can ask for a copy of every stored app.
    pub(super) fn add_app_bytes(&mut self, app: &App) -> Result<(), Error> {
        self.app_bytes += serde_json::to_vec(app).expect("an app is JSON").len();
        let max = self.context.entry_bytes_max;
        if self.app_bytes <= max {
            return Ok(());
        }
        let message = format!(
            "the change takes at least {} bytes; the limit is {max}; {ENTRY_ADVICE}",
            self.app_bytes
        );
        Err(Error::invalid("/", message))
    }

    /// Whether the new version of an app keeps the configuration of its candidate.
    fn continues_rollout(&self, id: &PathId) -> bool {
        let Some(before) = self.catalog.definition(id) else {
            return false;
        };
        let keeps_config = |after: &Definition| after.config == before.config;
        self.catalog.services[id].rollout.has_candidate()
            && self.apps[id].as_ref().is_some_and(keeps_config)
    }

    fn limits(&self) -> DocumentLimits {
        DocumentLimits::at(self.catalog.newest_state.feature_level())
    }
}

fn check_bytes(what: &str, bytes: usize, max: usize, advice: &str) -> Result<(), Error> {
    if bytes <= max {
        return Ok(());
    }
    let message = format!("{what} takes {bytes} bytes; the limit is {max}; {advice}");
    Err(Error::invalid("/", message))
}
