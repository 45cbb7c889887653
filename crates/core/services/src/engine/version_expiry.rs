//! The expiry of an app's old versions, once its history exceeds the limits in number or bytes.
//!
//! The deletion of an app is stored as a version too.

use std::collections::BTreeSet;

use super::RoundInputs;
use super::app_index::AppIndex;
use crate::revision::Revision;
use crate::{PathId, Service, Version};

/// Most bytes in the versions of one app: a large app keeps fewer.
const HISTORY_BYTES_MAX: usize = 1024 * 1024;

/// The apps of this many latest deletions keep their versions, so that a rollback of their group can restore them.
const DELETED_MAX: usize = 100;

/// The versions beyond the limits of their apps, and all versions of apps that were deleted many deletions ago.
///
/// The oldest come first, so that a deletion is never removed before the definitions that it hides.
pub(super) fn expired_versions<'a>(
    inputs: RoundInputs<'_>,
    index: &'a AppIndex,
) -> BTreeSet<(Version, &'a PathId)> {
    let catalog = inputs.catalog;
    let mut expired = BTreeSet::new();
    for id in &index.expiring {
        let versions = versions_beyond_limits(&catalog.services[id], inputs.versions_max);
        expired.extend(versions.map(|version| (version, id)));
    }
    let deleted: Vec<_> = index.deleted.iter().collect();
    // Apps that were deleted together share a version, and count as one deletion.
    let deletions = deleted.chunk_by(|(version, _), (next_version, _)| version == next_version);
    for (_, id) in deletions.rev().skip(DELETED_MAX).flatten() {
        expired.extend(
            catalog.services[id]
                .history
                .keys()
                .map(|version| (*version, id)),
        );
    }
    expired
}

/// The versions of an app that exceed `versions_max` or `HISTORY_BYTES_MAX` and are no longer needed, the newest first.
pub(super) fn versions_beyond_limits(
    service: &Service,
    versions_max: usize,
) -> impl Iterator<Item = Version> {
    // The newest version always stays. If that is a deletion, so does the last definition, which tells whose app it was.
    let n_always_kept = if service.definition().is_none() { 2 } else { 1 };
    let mut bytes = 0;
    let newest_first = service.history.iter().rev().enumerate();
    newest_first.filter_map(move |(n_newer, (version, revision))| {
        bytes += revision.definition().map_or(0, |it| it.bytes);
        let exceeds_limits = n_newer >= versions_max || bytes > HISTORY_BYTES_MAX;
        let is_kept = n_newer < n_always_kept || is_still_needed(service, *version, revision);
        (exceeds_limits && !is_kept).then_some(*version)
    })
}

fn is_still_needed(service: &Service, version: Version, revision: &Revision) -> bool {
    let is_deletion = revision.definition().is_none();
    let undo_target = service.change.as_ref().and_then(|it| it.before);
    (is_deletion && has_volumes_to_destroy(service, version))
        || service.rollout.needed_versions().any(|it| it == version)
        || undo_target.is_some_and(|it| it <= version)
}

/// Whether a volume still exists that this deletion of the app destroys.
fn has_volumes_to_destroy(service: &Service, deletion: Version) -> bool {
    let mut sets = service.volumes.values();
    sets.any(|set| service.deletion_of(set) == Some(deletion))
}

/// Whether no deployment, instance or volume of an app is left.
pub(super) fn has_only_versions(service: &Service) -> bool {
    service.deployment.is_none() && service.instances.is_empty() && service.volumes.is_empty()
}
