//! The `condition` field of an app's JSON: status and failure details that Regency adds to Marathon's fields.

use regency_types::WallTime;

use super::bodies::{AppCondition, RolloutGate};
use super::task;
use crate::rollout::{Migration, Phase};
use crate::{Catalog, Definition, Service, before_deploy};

impl Service {
    /// The point at which its newest version waits, if any.
    #[must_use]
    pub fn gate(&self) -> Option<RolloutGate> {
        Some(match self.rollout.phase() {
            Phase::Steady | Phase::Replacing | Phase::Deleting => return None,
            Phase::Waiting(_) => RolloutGate::Dependencies,
            Phase::Halted(_) => RolloutGate::Halted,
            Phase::Migrating(Migration::Started {
                awaits_room: false, ..
            }) => RolloutGate::BeforeDeployRunning,
            Phase::Migrating(_) => RolloutGate::BeforeDeployDue,
            Phase::Failed { .. } => RolloutGate::BeforeDeployFailed,
            Phase::Canary(canary) if canary.serving_since.is_some() => RolloutGate::CanaryServing,
            Phase::Canary(_) => RolloutGate::CanaryStarting,
        })
    }

    /// The name of the phase of its rollout.
    #[must_use]
    pub fn phase_name(&self) -> &'static str {
        match self.rollout.phase() {
            Phase::Steady => "steady",
            Phase::Waiting(_) => "waiting",
            Phase::Halted(_) => "halted",
            Phase::Migrating(_) => "migrating",
            Phase::Failed { .. } => "failed",
            Phase::Canary(_) => "canary",
            Phase::Replacing => "replacing",
            Phase::Deleting => "deleting",
        }
    }

    /// The run of `beforeDeploy` that its newest version waits for, or that has failed.
    #[must_use]
    pub fn before_deploy_run(&self) -> Option<&str> {
        match self.rollout.migration()? {
            Migration::Due { .. } => None,
            Migration::Started { run, .. } => Some(run),
            Migration::Failed { run, .. } => run.as_deref(),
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
    let last_failures = service.last_failures().into_iter();
    let rollout = &service.rollout;
    let awaited_app = rollout
        .wait()
        .and_then(|_| catalog.awaited_app(&service.id));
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
        last_failures: last_failures
            .map(|it| task::recorded_failure(&service.id, it))
            .collect(),
        obstacle: service.obstacle(),
        gate: service.gate(),
        awaited_app: awaited_app.map(ToString::to_string),
        before_deploy_job: rollout
            .migration()
            .map(|_| before_deploy::job_id(&service.id)),
        phase: Some(service.phase_name().into()),
        stable_version: rollout.stable.map(|it| it.version),
        previous_version: rollout.previous,
        failure: service.failure_message(),
        needs_promotion: rollout.canary().is_some_and(|it| it.needs_order),
        before_deploy_run: service.before_deploy_run().map(Into::into),
        version_number: service.version_number(newest.version),
        rollback_version: service.rollback_version(),
        rollback_reason: newest.rollback_reason.clone(),
        unsupported: newest.app.unsupported_reason().map(Into::into),
        warnings: Vec::new(),
    }
}
