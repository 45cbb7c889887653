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

/// The versions that a nearly full store gives up. While deleted apps have any to give up, only those are returned.
/// Otherwise the app whose spare versions take the most space loses its oldest, until there is enough room.
pub(super) fn versions_pruned_for_room<'a>(
    inputs: RoundInputs<'_>,
    index: &'a AppIndex,
) -> Vec<(Version, &'a PathId)> {
    let catalog = inputs.catalog;
    let mut pruned = versions_of_deleted_apps(catalog, index);
    if !pruned.is_empty() {
        return pruned;
    }
    // The engine calls this function when the store is more than 75% full (`StoreUsage::is_tight`). The target is
    // slightly lower; otherwise the next change would cause another search.
    let target = catalog.store_capacity().size.fraction(73, 100);
    let mut used = catalog.store_usage().total();
    let is_short_of_documents = used.documents > target.documents;
    let mut candidates = spare_versions(inputs, index, is_short_of_documents);
    while used.exceeds(target)
        && let Some(candidate) = candidates.pop()
    {
        used = used - StoreSize::from_document(Some(candidate.bytes));
        pruned.push((candidate.version, candidate.app));
    }
    pruned
}

/// The spare versions of all apps, in the order of pruning.
///
/// The *rank* of a version is the space that it takes together with the newer spare versions of its app. The highest
/// rank is pruned first. For example, three spare versions of 10 kB have the ranks 30, 20 and 10 kB, from the oldest.
/// So their app loses two of them before another app loses its only spare version of 15 kB.
fn spare_versions<'a>(
    inputs: RoundInputs<'_>,
    index: &'a AppIndex,
    is_short_of_documents: bool,
) -> BinaryHeap<PruneCandidate<'a>> {
    let catalog = inputs.catalog;
    let capacity = catalog.store_capacity();
    let mut candidates = BinaryHeap::new();
    for id in index
        .with_spare_versions
        .iter()
        .filter(|id| may_be_pruned(catalog, id, capacity))
    {
        let service = &catalog.services[id];
        // With a limit of one, every version except the newest is spare, unless the app still needs it.
        let versions_max = 1;
        let mut cumulative = StoreSize::default();
        for version in versions_beyond_limits(service, versions_max) {
            let bytes = service.version(version).map_or(0, |it| it.bytes);
            cumulative = cumulative + StoreSize::from_document(Some(bytes));
            let rank = if is_short_of_documents {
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
    candidates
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
        // If only the record of the deletion is left, the app cannot be brought back from it, so it always goes.
        let has_only_deletion = history.len() == 1;
        if has_only_deletion || may_be_pruned(catalog, id, capacity) {
            versions.extend(history.keys().map(|version| (*version, id)));
        }
    }
    versions
}

/// Whether old versions of an app may be pruned. This is the case if the author of any of its versions uses more than
/// an equal share of the store, or if the store is almost completely full.
fn may_be_pruned(catalog: &Catalog, app: &PathId, capacity: Capacity) -> bool {
    let usage = catalog.store_usage();
    let mut versions = catalog.services[app]
        .history
        .values()
        .filter_map(Revision::definition);
    versions.any(|it| usage.loses_history(&Owner::new(it.author.as_deref()), capacity))
}
