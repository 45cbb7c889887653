//! The steps of a rollout that follow from its instances and the time.
//!
//! A new version passes up to three *gates* in order: the wait for its dependencies, its `beforeDeploy` command, and
//! its canary. Last it drops its *fallback*, the old version that was kept running. An *adopted* instance is one that
//! an agent reported after a restore, and that the backup lacks.

use regency_types::{AgentId, ClusterTime, DurationMs};

use super::{CanaryPhase, Progress};
use crate::dependencies::DependencyGraph;
use crate::{Catalog, Definition, Instance, PathId, Service};

/// A dependency of an app that is at a gate, or is still being deployed.
pub(crate) fn awaited_dependency<'a>(catalog: &'a Catalog, id: &'a PathId) -> Option<&'a PathId> {
    let is_unfinished = |app: &PathId| {
        let Some(service) = catalog.service(app) else {
            return false;
        };
        let Some(definition) = service.definition() else {
            return false;
        };
        let lacks_instances = if definition.app.every_agent {
            !service.serves_where_it_fits(catalog, definition)
        } else {
            service.counts().up_to_date < definition.app.instances as usize
        };
        definition.progress.is_at_gate() || (service.deployment.is_some() && lacks_instances)
    };
    // The search fails only at a cycle of dependencies. Nothing is awaited then, since that wait could never end.
    let awaited = DependencyGraph::from_catalog(catalog)
        .find_dependencies([id].into_iter(), is_unfinished)
        .ok()?;
    awaited[id]
}

/// The next progress of an app, if one is due.
pub(crate) fn next_progress(
    catalog: &Catalog,
    service: &Service,
    is_attached: &dyn Fn(&AgentId) -> bool,
    now: ClusterTime,
) -> Option<Progress> {
    let newest = service
        .definition()
        .filter(|it| it.progress.has_gate_or_fallback())?;
    let progress = &newest.progress;
    let instances = service.instances.values().map(AsRef::as_ref);
    let new_instances: Vec<&Instance> = instances.filter(|it| it.runs_config_of(newest)).collect();
    // A restored backup may show the app at a gate that it passed later. An instance of the new version proves that
    // the first two gates were passed.
    let has_started = !new_instances.is_empty();
    if progress.awaits_dependencies_since.is_some() {
        // A halted app, such as one whose dependency was deleted at a gate, waits until a user applies it again.
        let is_halted = progress.halt_reason.is_some();
        let is_wait_over =
            has_started || (!is_halted && awaited_dependency(catalog, &service.id).is_none());
        return is_wait_over.then(|| Progress {
            awaits_dependencies_since: None,
            halt_reason: None,
            paused_ms: progress.time_at_gates(now).0,
            ..progress.clone()
        });
    }
    if progress.before_deploy.is_some() {
        return has_started.then(|| progress.with_before_deploy(None, now));
    }
    if progress.canary.is_some() {
        return advance_canary(service, newest, &new_instances, is_attached, now);
    }
    drop_fallback(service, newest, &new_instances)
}

/// The progress of an app that has passed all gates, without its fallback; `None` while the old version must keep
/// serving because the new one has not served yet.
fn drop_fallback(
    service: &Service,
    newest: &Definition,
    new_instances: &[&Instance],
) -> Option<Progress> {
    let progress = &newest.progress;
    let fallback = progress.fallback?;
    // An adopted instance may have served between the backup and the restore.
    let may_have_served = service.counts().up_to_date > 0 || has_adopted(new_instances);
    let needs_fallback = !may_have_served
        && service
            .version(fallback.version)
            .is_some_and(|old| fallback.outlasts_gates(&old.app, &newest.app));
    (!needs_fallback).then(|| Progress {
        fallback: None,
        ..progress.clone()
    })
}

fn has_adopted(instances: &[&Instance]) -> bool {
    instances.iter().any(|it| it.task.is_adopted())
}

/// The number of instances that are not ending, and whose agents are reachable and not draining.
fn n_staying(instances: &[&Instance]) -> usize {
    instances
        .iter()
        .filter(|it| it.is_active() && it.is_live_and_reachable() && !it.is_on_draining_agent)
        .count()
}

/// Whether the app asks for automatic promotion, and all its canaries have served for long enough.
fn is_promotion_due(
    newest: &Definition,
    new_instances: &[&Instance],
    is_attached: &dyn Fn(&AgentId) -> bool,
    serving_for: DurationMs,
) -> bool {
    let Some(seconds) = newest.app.canary.and_then(|it| it.promote_after_seconds) else {
        return false;
    };
    // An instance counts only if its agent is connected, since the status of any other may be stale.
    let confirmed = new_instances
        .iter()
        .filter(|it| it.is_serving() && is_attached(&it.task.agent));
    serving_for >= DurationMs::from_secs(seconds.into())
        && confirmed.count() >= newest.app.n_canaries() as usize
}

/// The next progress of an app that is at its canary, if the canary changes its phase or is promoted.
fn advance_canary(
    service: &Service,
    newest: &Definition,
    new_instances: &[&Instance],
    is_attached: &dyn Fn(&AgentId) -> bool,
    now: ClusterTime,
) -> Option<Progress> {
    let phase = newest.progress.canary?;
    let n_serving = service.counts().up_to_date;
    let n_canaries = newest.app.n_canaries() as usize;
    let are_serving = n_canaries > 0 && n_serving >= n_canaries;
    let promoted = || Progress {
        fallback: None,
        ..newest.progress.with_canary(None, now)
    };
    let in_phase = |next: CanaryPhase| newest.progress.with_canary(Some(next), now);
    let may_be_ahead_of_backup = has_adopted(new_instances) && service.is_under_restore_review();
    // More new instances than the canary has show that it was promoted between the backup and the restore.
    if may_be_ahead_of_backup && n_staying(new_instances) > newest.app.canary?.instances as usize {
        return Some(promoted());
    }
    let progress = match phase {
        CanaryPhase::Starting if are_serving => in_phase(CanaryPhase::Serving { since: now }),
        CanaryPhase::Serving { .. } if !are_serving => in_phase(CanaryPhase::Starting),
        CanaryPhase::Serving { since }
            if is_promotion_due(newest, new_instances, is_attached, now.since(since)) =>
        {
            promoted()
        }
        CanaryPhase::Starting | CanaryPhase::Serving { .. } => return None,
    };
    Some(progress)
}
