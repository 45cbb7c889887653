//! The gates of a rollout, as the `regency service` commands report them.
//!
//! A *gate* is a point at which the rollout of a new version waits: for the apps that it depends on, for
//! `beforeDeploy`, or at the canary. `beforeDeploy` is a job that must succeed first. The *canary* is the first
//! instances of the new version; the others follow when an operator or a timer *promotes* it.
//!
//! A version can be *halted* while it waits for a dependency, for example when that app is deleted. It then waits until
//! a user applies it again.

use std::io::Write as _;

use regency_api::jobs::Run;
use regency_api::routes;
use regency_services::app::ROLLBACK_AFTER_LABEL;
use regency_services::view::bodies::RolloutGate;
use regency_telemetry::printable;

use super::api::MarathonClient;
use super::app::App;
use crate::commands::tasks::logs;
use crate::commands::{ClusterFlags, request};

/// The error for a version that is halted, whose `beforeDeploy` has failed, or that matches no agent.
#[derive(Debug, thiserror::Error)]
#[error("{app} is not deployed: {cause}")]
pub(super) struct GateFailure {
    app: String,
    cause: String,
    before_deploy_job: Option<String>,
    before_deploy_run: Option<String>,
}

impl GateFailure {
    /// Prints the end of the stderr of the last attempt to run `beforeDeploy`, if there was one.
    pub(super) async fn show_stderr(
        &self,
        api: &MarathonClient,
        masters: &ClusterFlags,
    ) -> anyhow::Result<()> {
        let (Some(job), Some(run)) = (&self.before_deploy_job, &self.before_deploy_run) else {
            return Ok(());
        };
        let runs = request::path_below(routes::JOBS, job)? + "/runs";
        match api.get::<Run>(&request::path_below(&runs, run)?, "").await {
            Ok(run) => {
                if let Some(attempt) = run.attempts.last() {
                    logs::show_end_of_stderr(masters, &attempt.task_id, None).await?;
                }
            }
            Err(error) => writeln!(
                std::io::stderr(),
                "cannot show its stderr: {}",
                printable(&error.to_string())
            )?,
        }
        Ok(())
    }
}

impl App {
    pub(super) fn gate_name(&self) -> Option<&'static str> {
        Some(match self.condition.gate? {
            RolloutGate::Dependencies => "waits for a dependency",
            RolloutGate::Halted => "halted",
            RolloutGate::BeforeDeployDue => "beforeDeploy is due",
            RolloutGate::BeforeDeployRunning => "beforeDeploy runs",
            RolloutGate::BeforeDeployFailed => "beforeDeploy failed",
            RolloutGate::CanaryStarting => "canary starts",
            RolloutGate::CanaryServing => "paused at its canary",
            RolloutGate::Unknown => return None,
        })
    }

    /// Whether its canary serves, and no timer will promote it.
    pub(super) fn awaits_promotion(&self) -> bool {
        self.condition.gate == Some(RolloutGate::CanaryServing)
            && self.canary.as_ref().is_some_and(|it| {
                it.promote_after_seconds.is_none() || self.condition.needs_promotion
            })
    }

    pub(super) fn has_failed_gate(&self) -> bool {
        self.condition.failure.is_some()
            || matches!(
                self.condition.gate,
                Some(RolloutGate::BeforeDeployFailed | RolloutGate::Halted)
            )
    }

    pub(super) fn check_gate(&self) -> Result<(), GateFailure> {
        let condition = &self.condition;
        if !self.has_failed_gate() {
            return Ok(());
        }
        let mut cause = condition
            .obstacle
            .clone()
            .or_else(|| condition.failure.clone())
            .unwrap_or_default();
        if condition.rollback_version.is_some() && self.labels.contains_key(ROLLBACK_AFTER_LABEL) {
            cause += "; its label asks the masters for a rollback";
        }
        Err(GateFailure {
            app: self.id.clone(),
            cause,
            before_deploy_job: condition.before_deploy_job.clone(),
            before_deploy_run: condition.before_deploy_run.as_deref().map(str::to_owned),
        })
    }
}
