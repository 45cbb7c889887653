//! The JSON of deployments in `/v2/deployments` and in events.

use std::fmt;

use serde::Serialize as _;
use serde_json::{Value, json};

use super::app;
use super::bodies::{DeploymentAction, DeploymentResult, DeploymentStatus, DeploymentStep};
use crate::{Action, AppChange, Catalog, Deployment};

/// Most changes whose steps are listed in an event's plan: each step has two events, and each of them has the plan.
const PLAN_CHANGES_MAX: usize = 100;

/// Its name in JSON.
impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// The answer to the request that began it.
#[must_use]
pub fn result(deployment: &Deployment) -> Value {
    json!(DeploymentResult {
        warnings: None,
        deployment_id: deployment.id.as_str().into(),
        version: deployment.version
    })
}

/// A deployment with its progress. One that has ended has a `result`: `succeeded`, or why it did not.
#[must_use]
pub fn status(catalog: &Catalog, deployment: &Deployment) -> Value {
    let current = deployment
        .current_step(catalog)
        .filter(|_| deployment.end.is_none());
    let affected: Vec<&AppChange> = match deployment.end {
        // An app that a later deployment has taken over is listed there.
        None => deployment.own_changes().collect(),
        Some(_) => deployment.changes.iter().collect(),
    };
    let end = deployment.end.as_ref();
    let result = end.map(|end| end.failure.as_deref().unwrap_or("succeeded"));
    json!(DeploymentStatus {
        id: deployment.id.as_str().into(),
        version: deployment.version,
        affected_apps: affected.iter().map(|it| it.app.as_str().into()).collect(),
        affected_pods: Vec::new().into(),
        steps: steps(deployment),
        current_actions: current
            .map(|step| current_actions(catalog, deployment, step))
            .unwrap_or_default(),
        current_step: current.map_or(deployment.n_steps(), |step| step + 1),
        total_steps: deployment.n_steps(),
        result: result.map(Into::into),
    })
}

/// The actions that are under way while the deployment is at `step`.
fn current_actions<'a>(
    catalog: &'a Catalog,
    deployment: &'a Deployment,
    step: usize,
) -> Vec<DeploymentAction<'a>> {
    // An app waits only for its own dependencies, so one of a later step may be under way already.
    let has_started_early = |change: &AppChange| {
        let is_blocked = catalog
            .service(&change.app)
            .is_some_and(|it| it.awaits_dependencies(catalog));
        !is_blocked && !change.is_done(catalog)
    };
    let is_current = |change: &&AppChange| {
        change.step == step || (change.step > step && has_started_early(change))
    };
    let actions = deployment.changes.iter().filter(is_current).map(|change| {
        let service = catalog.service(&change.app);
        DeploymentAction {
            readiness_check_results: Some(service.map(app::readiness).unwrap_or_default()),
            ..action(change)
        }
    });
    actions.collect()
}

/// Its steps, each with its actions.
#[must_use]
pub fn steps(deployment: &Deployment) -> Vec<DeploymentStep<'_>> {
    let steps = deployment.changes.chunk_by(|a, b| a.step == b.step);
    steps.map(step).collect()
}

pub(crate) fn step(changes: &[AppChange]) -> DeploymentStep<'_> {
    DeploymentStep {
        actions: changes.iter().map(action).collect(),
    }
}

fn action(change: &AppChange) -> DeploymentAction<'_> {
    DeploymentAction {
        action: change.action.to_string(),
        app: change.app.as_str().into(),
        readiness_check_results: None,
    }
}

/// The `plan` field of events. The Python client requires `original` and `target`. They are empty, so that an event
/// does not grow with the cluster. The steps of a large deployment are left out for the same reason.
pub(crate) fn plan(deployment: &Deployment) -> Value {
    let root = json!({"id": "/", "apps": [], "groups": [], "dependencies": []});
    let steps = if deployment.changes.len() <= PLAN_CHANGES_MAX {
        steps(deployment)
    } else {
        Vec::new()
    };
    json!({"id": deployment.id, "version": deployment.version, "steps": steps, "original": root, "target": root})
}
