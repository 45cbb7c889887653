//! The advance of a rollout. The service engine calls [`next_progress`] to find out whether the instances of an app,
//! its dependencies or the time let its newest version take the next step.
//!
//! A new version passes up to three *gates* in order: the wait for its dependencies, its `beforeDeploy` command, and
//! its *canary*, a few new instances that run beside the old ones until the version is *promoted*. Last it drops its
//! *fallback*, the old version that was kept running.
//!
//! After a restore from a backup, the stored progress may lag behind what really happened, and is corrected here. An
//! *adopted* instance is one that an agent reported after the restore, and that the backup lacks. An app is under
//! *restore review* while the engine has yet to settle whether the backup matches what the app runs.

use regency_types::{AgentId, ClusterTime, DurationMs};

use super::{CanaryPhase, Progress};
use crate::dependencies::DependencyGraph;
use crate::{Catalog, Definition, Instance, PathId, Service};

/// Returns a direct or indirect dependency of the app `id` that is at a gate or is still being deployed, if any.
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
            n_new_serving(service) < definition.app.instances as usize
        };
        definition.progress.is_at_gate() || (service.deployment.is_some() && lacks_instances)
    };
    // The search fails only at a cycle of dependencies. Nothing is awaited then, since that wait could never end.
    let unfinished_dependency_by_app = DependencyGraph::from_catalog(catalog)
        .find_dependencies([id].into_iter(), is_unfinished)
        .ok()?;
    unfinished_dependency_by_app[id]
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
    // No instance of the new version is launched before the first two gates are passed. If one exists while the app is
    // at one of those gates, the progress comes from a backup, and the gate was passed after that backup.
    let has_started = !new_instances.is_empty();
    if progress.awaits_dependencies_since.is_some() {
        // A halted app, such as one whose dependency was deleted at a gate, waits until a user applies it again.
        let is_halted = progress.halt_reason.is_some();
        let is_wait_over =
            has_started || (!is_halted && awaited_dependency(catalog, &service.id).is_none());
        return is_wait_over.then(|| Progress {
            awaits_dependencies_since: None,
            halt_reason: None,
            // The wait is added to the time that the deadlines of the rollout do not count.
            paused_ms: progress.time_at_gates(now).0,
            ..progress.clone()
        });
    }
    if progress.before_deploy.is_some() {
        // This only corrects a restored backup. Normally the module `before_deploy` ends this gate when the command has
        // succeeded.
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
    let may_have_served = n_new_serving(service) > 0 || has_adopted(new_instances);
    // `outlasts_gates` holds if the old version has served, both versions can run side by side, and the upgrade has to
    // keep some instance healthy.
    let needs_fallback = !may_have_served
        && service
            .version(fallback.version)
            .is_some_and(|old| fallback.outlasts_gates(&old.app, &newest.app));
    (!needs_fallback).then(|| Progress {
        fallback: None,
        ..progress.clone()
    })
}

/// The number of instances that serve with the newest configuration.
fn n_new_serving(service: &Service) -> usize {
    service.counts().up_to_date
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
    let n_serving = n_new_serving(service);
    let n_canaries = newest.app.n_canaries() as usize;
    let are_serving = n_canaries > 0 && n_serving >= n_canaries;
    let promoted = || Progress {
        fallback: None,
        ..newest.progress.with_canary(None, now)
    };
    let in_phase = |next: CanaryPhase| newest.progress.with_canary(Some(next), now);

    // First correct progress that comes from a backup. If there are more new instances than the canary allows, the
    // version was promoted between the backup and the restore. The bound is the size in the app's `canary` setting.
    // `n_canaries` could be too low, because it is capped by the number of instances that the app had in the backup.
    let may_be_ahead_of_backup = has_adopted(new_instances) && service.is_under_restore_review();
    if may_be_ahead_of_backup && n_staying(new_instances) > newest.app.canary?.instances as usize {
        return Some(promoted());
    }

    // Otherwise the phase follows whether the canaries serve, and for how long they have done so.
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
