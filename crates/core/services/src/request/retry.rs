//! The recognition of a retried request, which must not take effect twice.
//!
//! Every request is recorded as a `Deployment`. Here `first` is the record of an earlier request with the same content.

use super::Context;
use super::draft::Draft;
use crate::deployment::DEPLOYMENT_RETENTION;
use crate::{Catalog, Deployment, PathId};

/// Whether a request is a retry of an equal one. Equality is not enough, since a user may restart an app twice. A retry
/// also has the same idempotency key or request id, or follows a leader that may have died before it answered.
pub(super) fn is_retry_of(first: &Deployment, draft: &Draft<'_>) -> bool {
    let context = draft.context;
    if context.request_id.is_some() && first.request_id.as_deref() == context.request_id {
        return true;
    }
    // The key is part of the digest by which `first` was found, so both requests have the same.
    let has_same_key = context.idempotency_key.is_some();
    let may_be_retry = has_same_key || may_be_resent_after_failover(first, draft);
    may_be_retry && is_still_current(first, draft.catalog, context)
}

/// Whether a client may be sending `first` again because an earlier leader died before it answered.
fn may_be_resent_after_failover(first: &Deployment, draft: &Draft<'_>) -> bool {
    let has_leader_changed = first.term < draft.deployment.term;
    // If a rollout has failed, as in its `beforeDeploy`, a user sends the same request on purpose to run it again.
    let has_failed_rollout = |change: &crate::AppChange| {
        draft
            .catalog
            .service(&change.app)
            .is_some_and(|it| it.has_failed_gate())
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
    let mut newest_revisions = catalog
        .services_within(path)
        .filter_map(|it| it.history.get_max());
    // Deployments are searched too: the versions of a deleted app may be removed before the record of its deletion is.
    let mut later = catalog
        .deployments
        .values()
        .filter(|it| it.version > first.version);
    // After a restore, agents may run something else than the backup says. A request that the backup lacks may then
    // have changed the app.
    let agrees_with_agents = catalog
        .services_within(path)
        .all(|it| it.backup_contradiction().is_none());
    agrees_with_agents
        && newest_revisions.all(|(version, _)| *version <= first.version)
        && !later.any(|deployment| changes_path(deployment, path))
}

/// Whether a deployment changes an app or a group at or below `path`.
fn changes_path(deployment: &Deployment, path: &PathId) -> bool {
    deployment.changes.iter().any(|it| it.app.is_within(path))
        || deployment.groups.keys().any(|group| group.is_within(path))
}
