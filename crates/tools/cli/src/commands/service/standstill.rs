//! Detection of a deployment that cannot advance without the operator, so that a command stops waiting for it.
//!
//! A gate is a point at which a rollout waits: a dependency, its `beforeDeploy` job, or its canary. If `/web` depends
//! on `/api`, and the canary of `/api` awaits its promotion, the deployment of both is paused at the gate of `/api`.

use std::collections::{BTreeMap, BTreeSet};

use regency_services::view::bodies::DeploymentAction;

use super::app::App;

/// The gates that block a deployment.
#[derive(Default)]
pub(super) struct Standstill {
    /// The apps that wait for a promotion.
    pub(super) paused: BTreeSet<String>,
    /// The messages of failed gates. If a gate fails in an upgrade that this command requested, the command exits with
    /// an error before it looks for a standstill. So these messages are always about other upgrades.
    pub(super) failures: BTreeSet<String>,
}

impl Standstill {
    pub(super) fn is_empty(&self) -> bool {
        self.paused.is_empty() && self.failures.is_empty()
    }
}

/// One reading of the apps of a deployment.
pub(super) struct AppStates {
    /// The apps of the deployment and the dependencies that they wait for, by id.
    pub(super) apps: BTreeMap<String, App>,
    /// For each app with instances that wait to be launched, the reason.
    pub(super) wait_reasons: BTreeMap<String, String>,
}

impl AppStates {
    /// The app whose gate holds up this one: a dependency, or itself.
    pub(super) fn blocking_app<'a>(&'a self, app: &'a App) -> &'a App {
        if app.has_failed_gate() {
            return app;
        }
        let awaited = app.condition.awaited_app.as_ref();
        awaited.and_then(|id| self.apps.get(id)).unwrap_or(app)
    }

    /// The gates that block these actions, or `None` if there is none or any app still advances.
    ///
    /// `is_scaled` says whether the command changes the number of instances of an app.
    pub(super) fn standstill(
        &self,
        actions: &[DeploymentAction<'_>],
        is_scaled: impl Fn(&App) -> bool,
    ) -> Option<Standstill> {
        let mut standstill = Standstill::default();
        for action in actions {
            let app = self.apps.get(&*action.app)?;
            let blocking_app = self.blocking_app(app);
            if is_scaled(app) && is_still_scaling(app) {
                return None;
            }
            if blocking_app.awaits_promotion() {
                standstill.paused.insert(blocking_app.id.clone());
            } else if let Err(failure) = blocking_app.check_gate() {
                standstill.failures.insert(failure.to_string());
            } else if !self.is_done(app) {
                return None;
            }
        }
        (!standstill.is_empty()).then_some(standstill)
    }

    /// Whether the new version of an app serves as far as the deployment waits for it, and no other instance is left.
    fn is_done(&self, app: &App) -> bool {
        let n_serving = app.condition.up_to_date;
        // An app on every agent does not wait for agents that lack the resources.
        let is_complete = n_serving >= app.instances
            || (app.every_agent && self.wait_reasons.contains_key(&app.id));
        let is_stopping = app.tasks.iter().any(|it| it.state == "TASK_KILLING");
        let has_other_instances = (app.tasks_running + app.tasks_staged) as usize > n_serving;
        is_complete && !is_stopping && app.condition.gate.is_none() && !has_other_instances
    }
}

/// A gate does not hold up scaling. If an app is scaled from 2 to 5 while its new version waits, the old version grows
/// to 5 instances, and the command waits for that. It always waits for an app that is scaled to 0.
fn is_still_scaling(app: &App) -> bool {
    let n_old_serving = app.condition.serving - app.condition.up_to_date;
    app.instances == 0 || (n_old_serving > 0 && n_old_serving != app.instances)
}
