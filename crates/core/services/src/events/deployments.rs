//! The Marathon events about a deployment: its start, the apps and groups that it changes, its steps and its end.
//!
//! After a change of the state, a master derives these events by comparing the catalog of apps with the one before the
//! change. A deployment changes its apps in *steps*, which run one after another.
//!
//! The *identities* of an event are the users and roles of its apps. ACLs decide by them who receives the event.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use serde_json::json;

use super::{EventCollector, run_as_of_apps};
use crate::{Action, AppChange, Catalog, Definition, Deployment, PathId, RunAs, view};

/// Marathon's event for the start of a step.
const STEP_STARTED: &str = "deployment_info";

/// A deployment, with what the events about its steps need.
struct DeploymentSteps<'a> {
    deployment: &'a Deployment,
    changes_by_step: Vec<&'a [AppChange]>,
    /// Computed only when needed, because a deployment that has made no progress has no events.
    identities: OnceCell<Vec<Option<RunAs>>>,
}

impl<'a> DeploymentSteps<'a> {
    fn new(deployment: &'a Deployment) -> Self {
        let steps = deployment.changes.chunk_by(|a, b| a.step == b.step);
        Self {
            deployment,
            changes_by_step: steps.collect(),
            identities: OnceCell::new(),
        }
    }

    /// Steps are numbered from 0, so this is also the number of the current step.
    fn n_finished(&self, catalog: &Catalog) -> usize {
        let current = self.deployment.current_step(catalog);
        current.unwrap_or(self.changes_by_step.len())
    }

    fn identities(&self, catalog: &Catalog) -> &[Option<RunAs>] {
        let apps = self.deployment.changes.iter().map(|it| &it.app);
        self.identities
            .get_or_init(|| run_as_of_apps(catalog, apps))
            .as_slice()
    }
}

impl EventCollector<'_> {
    /// Adds the events of a deployment since `before`: its start if it is new, then its finished steps or its end.
    pub(super) fn add_deployment_progress(&mut self, before: &Catalog, deployment: &Deployment) {
        let catalog = self.catalog;
        let steps = DeploymentSteps::new(deployment);
        let is_new = !before.deployments.contains_key(&deployment.id);
        if is_new {
            for change in &deployment.changes {
                self.add_app_change(before, change);
            }
            self.add_group_changes(deployment, steps.identities(catalog));
            self.add_step_event(&steps, STEP_STARTED, 0);
        }

        let n_steps_finished_before = if is_new { 0 } else { steps.n_finished(before) };
        let Some(end) = &deployment.end else {
            // The deployment is still running. Each step that has finished since `before` starts the next one.
            for step in n_steps_finished_before..steps.n_finished(catalog) {
                self.add_apps_terminated_in_step(deployment, step);
                self.add_step_event(&steps, "deployment_step_success", step);
                self.add_step_event(&steps, STEP_STARTED, step + 1);
            }
            return;
        };

        let apps = deployment.changes.iter().map(|it| &it.app);
        let mut fields = json!({"id": deployment.id, "plan": view::deployment::plan(deployment)});
        if let Some(reason) = &end.failure {
            let failed_step = n_steps_finished_before;
            self.add_step_event(&steps, "deployment_step_failure", failed_step);
            fields["reason"] = json!(reason);
            self.add("deployment_failed", apps, fields);
        } else {
            // The leader records the success in a separate write, after it has seen the last step finish. The event for
            // that step therefore came from an earlier comparison.
            self.add("deployment_success", apps, fields);
        }
    }

    /// Adds one event about a step, or nothing for a step beyond the last one.
    fn add_step_event(&mut self, steps: &DeploymentSteps<'_>, kind: &'static str, step: usize) {
        if let Some(changes) = steps.changes_by_step.get(step) {
            let plan = view::deployment::plan(steps.deployment);
            let fields = json!({"currentStep": view::deployment::step(changes), "plan": plan});
            let identities = steps.identities(self.catalog).to_vec();
            self.add_for_identities(kind, identities, fields);
        }
    }

    fn add_apps_terminated_in_step(&mut self, deployment: &Deployment, step: usize) {
        for change in &deployment.changes {
            if change.step == step && change.action == Action::Stop {
                self.add_app_terminated(&change.app);
            }
        }
    }

    /// Adds an event for each group that a deployment changes, or that directly contains one of its apps.
    fn add_group_changes(&mut self, deployment: &Deployment, app_identities: &[Option<RunAs>]) {
        let parents = deployment.changes.iter().map(|change| change.app.parent());
        let groups: BTreeSet<PathId> = parents.chain(deployment.groups.keys().cloned()).collect();
        for group in &groups {
            let changes_only_groups = deployment.changes.is_empty();
            let identities = if changes_only_groups {
                // Without an app to take an identity from, the lookup yields `None`: only administrators get the event.
                run_as_of_apps(self.catalog, [group])
            } else {
                app_identities.to_vec()
            };
            let fields = json!({"groupId": group, "version": deployment.version});
            self.add_for_identities("group_change_success", identities, fields);
        }
    }

    /// Adds the events for the new definition of an app, and for a change of its health check.
    fn add_app_change(&mut self, before: &Catalog, AppChange { app, .. }: &AppChange) {
        let old = before.definition(app);
        let new = self.catalog.definition(app);
        if let Some(new) = new {
            self.add_api_post(new);
        }
        let removed = old.and_then(|it| it.app.health_checks.first());
        let added = new.and_then(|it| it.app.health_checks.first());
        if removed == added {
            return;
        }
        if removed.is_some() {
            self.add("remove_health_check_event", [app], json!({"appId": app}));
        }
        if added.is_some() {
            let fields =
                json!({"appId": app, "version": new.map(|it| it.version), "healthCheck": added});
            self.add("add_health_check_event", [app], fields);
        }
    }

    pub(super) fn add_api_post(&mut self, definition: &Definition) {
        let id = &definition.app.id;
        let fields = json!({"clientIp": "", "uri": format!("/v2/apps{id}"), "appDefinition": view::app::definition(definition)});
        self.add("api_post_event", [id], fields);
    }

    pub(super) fn add_app_terminated(&mut self, app: &PathId) {
        self.add("app_terminated_event", [app], json!({"appId": app}));
    }
}
