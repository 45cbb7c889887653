//! The `condition` field of an app's JSON: status and failure details that Regency adds to Marathon's fields.
//!
//! A *gate* is a step that a new version passes before it replaces the old one: the wait for its dependencies, its
//! `beforeDeploy` command, then its canary. It is *halted* if only a user can end the wait for dependencies.

use regency_types::WallTime;

use super::bodies::{AppCondition, RolloutGate};
use super::task;
use crate::progress::{BeforeDeployPhase, CanaryPhase, awaited_dependency};
use crate::{Catalog, Definition, Service, before_deploy};

impl Service {
    /// The point at which its newest version waits, if any.
    #[must_use]
    pub fn gate(&self) -> Option<RolloutGate> {
        let progress = &self.definition()?.progress;
        if progress.halt_reason.is_some() {
            return Some(RolloutGate::Halted);
        }
        // A failed `beforeDeploy` is shown even while the version also waits for its dependencies.
        if progress.awaits_dependencies_since.is_some()
            && progress.before_deploy_failure().is_none()
        {
            return Some(RolloutGate::Dependencies);
        }
        if let Some(phase) = &progress.before_deploy {
            return Some(match phase {
                BeforeDeployPhase::Due { .. } => RolloutGate::BeforeDeployDue,
                BeforeDeployPhase::Started { .. } => RolloutGate::BeforeDeployRunning,
                BeforeDeployPhase::Failed { .. } => RolloutGate::BeforeDeployFailed,
            });
        }
        progress.canary.map(|phase| match phase {
            CanaryPhase::Starting => RolloutGate::CanaryStarting,
            CanaryPhase::Serving { .. } => RolloutGate::CanaryServing,
        })
    }

    /// The run of `beforeDeploy` that its newest version waits for, or that has failed.
    #[must_use]
    pub fn before_deploy_run(&self) -> Option<&str> {
        match self.definition()?.progress.before_deploy.as_ref()? {
            BeforeDeployPhase::Due { .. } => None,
            BeforeDeployPhase::Started { run, .. } => Some(run),
            BeforeDeployPhase::Failed { run, .. } => run.as_deref(),
        }
    }
}

/// The value of `condition` in an app.
pub(super) fn condition<'a>(
    catalog: &Catalog,
    service: &'a Service,
    newest: &Definition,
    now: WallTime,
) -> AppCondition<'a> {
    let counts = service.counts();
    let failures = service.failures();
    let attempts = failures.iter().flat_map(|it| &it.attempts);
    let awaited_app = if newest.progress.awaits_dependencies_since.is_some() {
        awaited_dependency(catalog, &service.id)
    } else {
        None
    };
    AppCondition {
        status: service.status(now).name().into(),
        serving: counts.serving,
        up_to_date: counts.up_to_date,
        serving_tasks: service
            .instances()
            .filter(|it| it.is_serving())
            .map(|it| it.id().as_str().into())
            .collect(),
        failure_count: failures.map_or(0, |it| it.count),
        failures: attempts.map(|it| task::failure(it)).collect(),
        obstacle: service.obstacle(),
        gate: service.gate(),
        awaited_app: awaited_app.map(ToString::to_string),
        before_deploy_job: newest
            .progress
            .before_deploy
            .is_some()
            .then(|| before_deploy::job_id(&service.id)),
        before_deploy_run: service.before_deploy_run().map(Into::into),
        version_number: service.version_number(newest.version),
        rollback_version: service.rollback_version(),
        rollback_reason: newest.rollback_reason.clone(),
        unsupported: newest.app.unsupported_reason().map(Into::into),
        warnings: Vec::new(),
    }
}
