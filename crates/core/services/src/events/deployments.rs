//! The Marathon events about a deployment: its start, the apps and groups that it changes, its steps and its end.
//!
//! The *identities* of an event are the users and roles of its apps. ACLs decide by them who receives the event.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use serde_json::json;

use super::{Events, run_as_of_apps};
use crate::{Action, Catalog, Change, Definition, Deployment, PathId, view};

impl Events<'_> {
    /// Adds the events of a deployment since `before`: its start if it is new, then its finished steps or its end.
    pub(super) fn deployment(&mut self, before: &Catalog, deployment: &Deployment) {
        let catalog = self.catalog;
        let apps = || deployment.changes.iter().map(|it| &it.app);
        let steps: Vec<_> = deployment
            .changes
            .chunk_by(|a, b| a.step == b.step)
            .collect();
        let n_steps = steps.len();
        let identities = LazyCell::new(|| run_as_of_apps(catalog, apps()));
        // The number of steps that are finished in a catalog.
        let reached = |catalog| deployment.current_step(catalog).unwrap_or(n_steps);
        let step_event = |events: &mut Self, kind, step: usize| {
            if let Some(changes) = steps.get(step) {
                let plan = view::deployment::plan(deployment);
                let fields = json!({"currentStep": view::deployment::step(changes), "plan": plan});
                events.push(kind, identities.clone(), fields);
            }
        };
        let is_new = !before.deployments.contains_key(&deployment.id);
        if is_new {
            deployment
                .changes
                .iter()
                .for_each(|change| self.changed(before, change));
            let groups: BTreeSet<PathId> = apps()
                .map(PathId::parent)
                .chain(deployment.groups.keys().cloned())
                .collect();
            for group in &groups {
                // Without apps the group itself is looked up, which only administrators may see.
                let identities = match deployment.changes.is_empty() {
                    true => run_as_of_apps(catalog, [group]),
                    false => identities.clone(),
                };
                self.push(
                    "group_change_success",
                    identities,
                    json!({"groupId": group, "version": deployment.version}),
                );
            }
            step_event(self, "deployment_info", 0);
        }
        let from = if is_new { 0 } else { reached(before) };
        let Some(end) = &deployment.end else {
            for step in from..reached(self.catalog) {
                let stopped = deployment
                    .changes
                    .iter()
                    .filter(|it| it.step == step && it.action == Action::Stop);
                stopped.for_each(|change| self.terminated(&change.app));
                step_event(self, "deployment_step_success", step);
                step_event(self, "deployment_info", step + 1);
            }
            return;
        };
        let mut fields = json!({"id": deployment.id, "plan": view::deployment::plan(deployment)});
        if let Some(reason) = &end.failure {
            step_event(self, "deployment_step_failure", from);
            fields["reason"] = json!(reason);
            self.add("deployment_failed", apps(), fields);
        } else {
            self.add("deployment_success", apps(), fields);
        }
    }

    /// Adds the events for the new definition of an app, and for a change of its health check.
    fn changed(&mut self, before: &Catalog, Change { app, .. }: &Change) {
        let old = before.definition(app);
        let new = self.catalog.definition(app);
        if let Some(new) = new {
            self.posted(new);
        }
        let removed = old.and_then(|it| it.app.health_checks.first());
        let added = new.and_then(|it| it.app.health_checks.first());
        if removed != added && removed.is_some() {
            self.add("remove_health_check_event", [app], json!({"appId": app}));
        }
        if removed != added && added.is_some() {
            let fields =
                json!({"appId": app, "version": new.map(|it| it.version), "healthCheck": added});
            self.add("add_health_check_event", [app], fields);
        }
    }

    pub(super) fn posted(&mut self, definition: &Definition) {
        let id = &definition.app.id;
        let fields = json!({"clientIp": "", "uri": format!("/v2/apps{id}"), "appDefinition": view::app::definition(definition)});
        self.add("api_post_event", [id], fields);
    }

    pub(super) fn terminated(&mut self, app: &PathId) {
        self.add("app_terminated_event", [app], json!({"appId": app}));
    }
}
