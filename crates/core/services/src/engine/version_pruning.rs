//! The removal of old versions of apps before they expire, when the document store is nearly full.
//!
//! A *spare* version is kept only as history, and so may be removed.

use std::collections::BinaryHeap;

use regency_workload::store::{Capacity, Owner, StoreSize};

use super::RoundInputs;
use super::app_index::AppIndex;
use super::version_expiry::versions_beyond_limits;
use crate::revision::Revision;
use crate::{Catalog, PathId, Version};

/// The versions that a nearly full store gives up, in order: those of deleted apps, then always the oldest of the app that keeps most.
pub(super) fn versions_pruned_for_room<'a>(
    inputs: RoundInputs<'_>,
    index: &'a AppIndex,
) -> Vec<(Version, &'a PathId)> {
    let catalog = inputs.catalog;
    let capacity = catalog.store_capacity();
    let usage = catalog.store_usage();
    let mut pruned = versions_of_deleted_apps(catalog, index);
    if !pruned.is_empty() {
        return pruned;
    }
    // Pruning begins at 75% and goes down to 73%, so that the next change does not cause another search.
    let target = capacity.size.fraction(73, 100);
    let mut used = usage.total();
    let mut candidates = BinaryHeap::new();
    for id in index
        .with_spare_versions
        .iter()
        .filter(|id| loses_history(catalog, id, capacity))
    {
        let service = &catalog.services[id];
        let last_good = service.last_good_version(inputs.wall);
        let versions_max = 1;
        // The last good version stays as the target of a rollback, with all after it.
        let spare = versions_beyond_limits(service, versions_max)
            .filter(|version| last_good.is_none_or(|it| *version < it));
        let mut cumulative = StoreSize::default();
        for version in spare {
            let bytes = service.version(version).map_or(0, |it| it.bytes);
            cumulative = cumulative + StoreSize::from_document(Some(bytes));
            let rank = if used.documents > target.documents {
                (cumulative.documents, cumulative.bytes)
            } else {
                (cumulative.bytes, cumulative.documents)
            };
            candidates.push(PruneCandidate {
                rank,
                version,
                app: id,
                bytes,
            });
        }
    }
    while used.exceeds(target)
        && let Some(candidate) = candidates.pop()
    {
        used = used - StoreSize::from_document(Some(candidate.bytes));
        pruned.push((candidate.version, candidate.app));
    }
    pruned
}

/// A version that may be pruned. Candidates compare by their fields in this order, and the greatest is pruned first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct PruneCandidate<'a> {
    /// The space that it and the app's newer spare versions take: first in the unit that the store is short of,
    /// documents or bytes, then in the other.
    rank: (usize, usize),
    version: Version,
    app: &'a PathId,
    bytes: usize,
}

fn versions_of_deleted_apps<'a>(
    catalog: &Catalog,
    index: &'a AppIndex,
) -> Vec<(Version, &'a PathId)> {
    let capacity = catalog.store_capacity();
    let mut versions = Vec::new();
    for (_, id) in &index.deleted {
        let history = &catalog.services[id].history;
        // A lone deletion restores nothing, and has no definition whose author could be checked.
        let has_only_deletion = history.len() == 1;
        if has_only_deletion || loses_history(catalog, id, capacity) {
            versions.extend(history.keys().map(|version| (*version, id)));
        }
    }
    versions
}

/// Whether old versions of an app may be pruned. The store decides that by author, and any author of the app counts.
fn loses_history(catalog: &Catalog, app: &PathId, capacity: Capacity) -> bool {
    let usage = catalog.store_usage();
    let mut versions = catalog.services[app]
        .history
        .values()
        .filter_map(Revision::definition);
    versions.any(|it| usage.loses_history(&Owner::new(it.author.as_deref()), capacity))
}
