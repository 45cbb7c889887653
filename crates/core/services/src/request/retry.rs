//! The recognition of a retried request, which must not take effect twice.
//!
//! Every request is recorded as a `Deployment`, with a digest that covers its content and the client's idempotency key,
//! if there is one. Before the leader plans a request, it looks for earlier records with the same digest. This module
//! decides whether the new request is a retry of such a record, which is called `first` throughout.

use super::Context;
use super::draft::Draft;
use crate::deployment::DEPLOYMENT_RETENTION;
use crate::{Catalog, Deployment, PathId};

/// Whether the request that is being planned in `draft` is a retry of `first`. Equal content is not enough, since a
/// user may restart an app twice on purpose.
pub(super) fn is_retry_of(first: &Deployment, draft: &Draft<'_>) -> bool {
    let context = draft.context;
    // The master that receives a request gives it an id, and uses that id in all of its attempts to deliver it. An
    // equal id therefore proves a retry.
    if context.request_id.is_some() && first.request_id.as_deref() == context.request_id {
        return true;
    }
    // A retry by the client gets a new id, so it can only be inferred. If this request has an idempotency key, then
    // `first` had the same key, because their digests are equal.
    let has_same_key = context.idempotency_key.is_some();
    let may_be_retry = has_same_key || may_be_resent_after_failover(first, draft);
    may_be_retry && is_still_current(first, draft.catalog, context)
}

/// Whether a client may be sending `first` again because an earlier leader died before it answered.
fn may_be_resent_after_failover(first: &Deployment, draft: &Draft<'_>) -> bool {
    let has_leader_changed = first.term < draft.deployment.term;
    // A rollout has "failed a gate" if it is halted or its `beforeDeploy` command has failed. A user then sends the
    // same request on purpose, to run the rollout again.
    let has_failed_rollout = |change: &crate::AppChange| {
        draft
            .catalog
            .service(&change.app)
            .is_some_and(|it| it.rollout.phase().has_failed())
    };
    has_leader_changed
        && draft.context.now.since(first.began) <= DEPLOYMENT_RETENTION
        && !first.changes.iter().any(has_failed_rollout)
}

/// Whether `first` still runs or has recently succeeded, the caller may see it, and no request has changed the same
/// apps since. After scaling to 3 and to 5, scaling to 3 is not a retry.
fn is_still_current(first: &Deployment, catalog: &Catalog, context: Context<'_>) -> bool {
    let runs_or_just_succeeded = first.end.as_ref().is_none_or(|end| {
        end.failure.is_none() && context.now.since(end.at) <= DEPLOYMENT_RETENTION
    });
    runs_or_just_succeeded
        && first.is_visible(catalog, context.rights)
        && first
            .scope
            .iter()
            .all(|path| is_unchanged_since(first, catalog, path))
}

/// Whether no request after `first` has changed anything at or below `path`.
fn is_unchanged_since(first: &Deployment, catalog: &Catalog, path: &PathId) -> bool {
    // After a restore, agents may run something other than what the backup says. A request that the backup lacks may
    // then have changed the app.
    let agrees_with_agents = catalog
        .services_within(path)
        .all(|it| it.backup_contradiction().is_none() && it.orphans().next().is_none());
    let has_later_version = || {
        catalog
            .services_within(path)
            .filter_map(|it| it.history.get_max())
            .any(|(version, _)| *version > first.version)
    };
    // Deployments are searched too: the versions of a deleted app may be removed before the record of its deletion is.
    let has_later_deployment = || {
        catalog
            .deployments
            .values()
            .filter(|it| it.version > first.version)
            .any(|deployment| changes_path(deployment, path))
    };
    agrees_with_agents && !has_later_version() && !has_later_deployment()
}

/// Whether a deployment changes an app or a group at or below `path`.
fn changes_path(deployment: &Deployment, path: &PathId) -> bool {
    deployment.changes.iter().any(|it| it.app.is_within(path))
        || deployment.groups.keys().any(|group| group.is_within(path))
}
