//! Cleanup by the service engine: ends completed deployments, and removes old deployments and app versions.

use std::collections::{BTreeMap, BTreeSet};

use regency_state::{DocumentWrite, bounds};
use regency_types::{BATCH_BYTES_MAX, BatchLimit, split_into_batches};
use regency_workload::document;

use super::app_index::AppIndex;
use super::version_expiry::expired_versions;
use super::version_pruning::versions_pruned_for_room;
use super::{Round, RoundInputs, failure_history};
use crate::deployment::DEPLOYMENT_RETENTION;
use crate::document::DocumentKey;
use crate::{Catalog, Deployment, DeploymentEnd};

/// Adds the cleanup writes to `round`, the decisions of one pass of the engine. Then cuts its writes down to what fits
/// into one log entry; the next round does the rest.
pub(super) fn add_writes(inputs: RoundInputs<'_>, index: &AppIndex, round: &mut Round) {
    let catalog = inputs.catalog;
    let state = &inputs.catalog.state;
    let needed: BTreeSet<_> = catalog
        .running_deployments()
        .flat_map(Deployment::successors)
        .chain(overtaking_applies(catalog))
        .collect();
    let deployment_writes = catalog
        .deployments
        .values()
        .filter_map(|deployment| deployment_write(inputs, deployment, &needed));
    let mut versions = Vec::from_iter(expired_versions(inputs, index));
    // The document store is "tight" when more than three quarters of it are used. If no version has expired then, old
    // versions are removed early to make room.
    if versions.is_empty() && catalog.store_usage().is_tight(catalog.store_capacity()) {
        versions = versions_pruned_for_room(inputs, index);
        round.prunes_for_room = !versions.is_empty();
    }
    let version_removals = versions
        .into_iter()
        .map(|(version, id)| DocumentKey::App(id.clone(), version).remove(state));

    // The cleanup comes last, so it is the first to be left out.
    let writes = std::mem::take(&mut round.writes)
        .into_iter()
        .chain(catalog.reported_owner_writes())
        .chain(deployment_writes)
        .chain(version_removals)
        .chain(failure_history::writes(inputs, index));
    round.writes = truncate_to_one_entry(writes);
}

/// The id of each application's last apply, if an earlier one is still recorded. The pipeline of that may be waiting,
/// and has to learn that it was overtaken.
fn overtaking_applies(catalog: &Catalog) -> impl Iterator<Item = &String> {
    let mut applies = BTreeMap::<&str, Vec<&Deployment>>::new();
    for deployment in catalog.deployments.values() {
        if let Some(name) = &deployment.application {
            applies.entry(name).or_default().push(deployment);
        }
    }
    let several = applies.into_values().filter(|it| it.len() > 1);
    several.filter_map(|all| Some(&all.into_iter().max_by_key(|it| it.version)?.id))
}

/// The first writes that fit into one log entry, both in number and in bytes.
fn truncate_to_one_entry(writes: impl Iterator<Item = DocumentWrite>) -> Vec<DocumentWrite> {
    // Every feature level accepts the limits of the first.
    let writes: Vec<_> = writes.take(bounds::DocumentLimits::FIRST.writes).collect();
    let byte_limit = BatchLimit {
        items: usize::MAX,
        bytes: BATCH_BYTES_MAX,
    };
    let first_batch = split_into_batches(writes, byte_limit, document::size)
        .into_iter()
        .next();
    first_batch.unwrap_or_default()
}

/// The write that is due for a deployment: its removal, its end, or the unlocking of the apps that are done.
///
/// The `needed` ones are not removed. They include those that took over apps of a running one, which fails if they have
/// failed.
fn deployment_write(
    inputs: RoundInputs<'_>,
    deployment: &Deployment,
    needed: &BTreeSet<&String>,
) -> Option<DocumentWrite> {
    let catalog = inputs.catalog;
    let state = &catalog.state;
    let key = || DocumentKey::Deployment(deployment.id.clone());
    let updated = match &deployment.end {
        Some(end) => {
            let is_expired =
                inputs.now.since(end.at) > DEPLOYMENT_RETENTION && !needed.contains(&deployment.id);
            return is_expired.then(|| key().remove(state));
        }
        None if deployment.is_done(catalog) => Deployment {
            end: Some(DeploymentEnd {
                at: inputs.now,
                failure: deployment.failure_of_successor(catalog),
            }),
            ..Deployment::clone(deployment)
        },
        None if deployment.can_release_apps(catalog) => Deployment {
            has_released_apps: true,
            ..Deployment::clone(deployment)
        },
        None => return None,
    };
    Some(key().put(state, &updated, deployment.author.as_deref()))
}
