//! A request to Marathon's `/v2` API that changes apps, and so starts a deployment.

use std::collections::BTreeSet;

use http::Method;
use regency_api::routes;
use regency_services::PathId;
use regency_services::app::fields::kept_fields;
use serde_json::{Map, Value, json};

use super::api::is_within;
use super::expected_version::ExpectedVersion;
use crate::commands::definitions::{RequestSource, set_application};

/// Followed by the id of an app, the route of its rollback.
pub(super) const ROLLBACK_PATH: &str = "/regency/rollback/";

/// A request that starts a deployment.
#[derive(Debug, PartialEq)]
pub(crate) struct DeploymentRequest {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) body: Value,
    /// The file that it was read from, by which errors are located.
    pub(super) source: Option<RequestSource>,
    /// The apps that its body defines.
    pub(crate) defined_apps: BTreeSet<PathId>,
    pub(super) if_versions: Vec<ExpectedVersion>,
    /// The only application whose apps it may touch.
    if_application: Option<String>,
    /// A further query parameter, or nothing.
    pub(crate) condition: String,
    /// Whether its purpose is to end a deployment in progress, so that it needs no `--force`.
    pub(super) replaces_deployment: bool,
    /// For a rollback, whether it leaves the other apps of its deployment alone.
    pub(super) is_only_for_named_app: bool,
    /// The highest feature level that it needs, with the field that needs it.
    pub(super) newest_feature: Option<(u32, &'static str)>,
}

#[derive(Clone, Copy)]
enum DefinitionKind {
    App,
    Group,
}

impl DeploymentRequest {
    pub(super) fn new(method: Method, path: String, body: Value) -> Self {
        Self {
            method,
            path,
            body,
            source: None,
            defined_apps: BTreeSet::new(),
            if_versions: Vec::new(),
            if_application: None,
            condition: String::new(),
            replaces_deployment: false,
            is_only_for_named_app: false,
            newest_feature: None,
        }
    }

    /// Calls `visit` with the id and the fields of each app that it defines. An invalid id is left to the masters.
    fn for_each_app(&mut self, mut visit: impl FnMut(Option<PathId>, &mut Map<String, Value>)) {
        let root_kind = if self.path.starts_with("/v2/groups") {
            DefinitionKind::Group
        } else {
            DefinitionKind::App
        };
        let id_within = |group: Option<&PathId>, fields: &Map<String, Value>| {
            group?.join(fields.get("id")?.as_str()?).ok()
        };
        let mut unvisited = vec![(&mut self.body, root_kind, Some(PathId::root()))];
        while let Some((node, kind, parent)) = unvisited.pop() {
            match (node, kind) {
                (Value::Array(items), _) => {
                    unvisited.extend(items.iter_mut().map(|item| (item, kind, parent.clone())));
                }
                (Value::Object(group), DefinitionKind::Group) => {
                    let id = id_within(parent.as_ref(), group);
                    for (key, members) in group {
                        match key.as_str() {
                            "apps" => unvisited.push((members, DefinitionKind::App, id.clone())),
                            "groups" => {
                                unvisited.push((members, DefinitionKind::Group, id.clone()))
                            }
                            _ => {}
                        }
                    }
                }
                (Value::Object(app), DefinitionKind::App) => {
                    visit(id_within(parent.as_ref(), app), app)
                }
                _ => {}
            }
        }
    }

    /// Notes the apps that it defines and the level that they need. Sets the [`kept_fields`] that they leave out to
    /// null, since the masters would otherwise keep their stored values.
    pub(super) fn complete_definitions(&mut self) {
        let mut ids = BTreeSet::new();
        let mut newest_feature = None;
        self.for_each_app(|id, app| {
            ids.extend(id);
            // A definition with `versionInfo` was copied from `/v2/apps`, which omits these fields.
            // Their absence then does not ask for their removal.
            let is_complete_definition = !app.contains_key("versionInfo");
            for field in kept_fields() {
                if app.get(field.name).is_some_and(is_set) {
                    newest_feature = newest_feature.max(Some((field.feature_level, field.name)));
                } else if is_complete_definition {
                    app.entry(field.name).or_insert(Value::Null);
                }
            }
        });
        self.defined_apps = ids;
        self.newest_feature = newest_feature;
    }

    /// Makes its apps members of an application. Unless it `takes_over`, it is refused if it touches another's.
    pub(crate) fn join_application(&mut self, name: &str, takes_over: bool) -> anyhow::Result<()> {
        let mut result = Ok(());
        self.for_each_app(|_, app| {
            if result.is_ok() {
                result = set_application(app, name);
            }
        });
        self.if_application = (!takes_over).then(|| name.to_owned());
        result
    }

    /// The request that removes apps of an application, and keeps their volumes.
    pub(crate) fn for_pruning(application: &str, apps: &[String]) -> Self {
        let body = json!({"application": application, "apps": apps});
        let mut request = Self::new(Method::POST, routes::PRUNE.to_owned(), body);
        // As `service remove`.
        request.replaces_deployment = true;
        request
    }

    /// The query parameters for what it expects, each with its `&`.
    pub(super) fn expectation_parameters(&self) -> String {
        let versions = self.if_versions.iter().map(|it| format!("&ifVersion={it}"));
        let application = self
            .if_application
            .iter()
            .map(|it| format!("&ifApplication={it}"));
        let condition = (!self.condition.is_empty()).then(|| format!("&{}", self.condition));
        versions.chain(application).chain(condition).collect()
    }

    /// Whether it is a rollback whose apps and versions the masters choose.
    pub(super) fn is_undo(&self) -> bool {
        self.path.starts_with(ROLLBACK_PATH)
    }

    /// The query parameters for `--force`, each with its `&`. An undo has none, since it always ends the deployment.
    pub(super) fn force_parameter(&self, force: bool) -> String {
        match self.is_undo() {
            true => String::new(),
            false => format!(
                "&force={}&keepTraffic={}",
                force || self.replaces_deployment,
                !force
            ),
        }
    }

    pub(super) fn is_for_one_app(&self) -> bool {
        self.path.starts_with("/v2/apps/")
    }

    /// Whether it is a removal or a rollback, or replaces a group, which deletes the apps that it leaves out.
    pub(super) fn may_delete(&self) -> bool {
        self.method == Method::DELETE
            || self.is_undo()
            || self.path.starts_with("/v2/groups")
            || self.path == routes::PRUNE
    }

    /// Whether it changes only a count.
    pub(super) fn is_scaling(&self) -> bool {
        self.body
            .as_object()
            .is_some_and(|fields| fields.keys().eq(["instances"]))
    }

    pub(super) fn scales_app(&self, app: &str) -> bool {
        self.is_scaling() && self.covers_app(app)
    }

    /// Whether it names this app, or a group around it.
    pub(super) fn covers_app(&self, app: &str) -> bool {
        let ids: Vec<&str> = match self.body.as_array() {
            Some(apps) => apps.iter().filter_map(|it| it["id"].as_str()).collect(),
            None => ["/v2/apps/", "/v2/groups/", ROLLBACK_PATH]
                .into_iter()
                .filter_map(|kind| self.path.strip_prefix(kind))
                .collect(),
        };
        ids.into_iter().any(|id| is_within(app, id))
    }
}

fn is_set(field: &Value) -> bool {
    !matches!(field, Value::Null | Value::Bool(false))
        && !field.as_array().is_some_and(Vec::is_empty)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_apps_of_nested_groups_join_the_application_and_are_known_by_their_full_ids() {
        let group = json!({"id": "shop", "apps": [{"id": "web"}], "groups": [{"id": "back", "apps": [{"id": "/shop/back/db"}]}]});
        let mut request = DeploymentRequest::new(Method::PUT, "/v2/groups/shop".to_owned(), group);
        request.complete_definitions();
        request.join_application("shop", false).unwrap();
        let ids = Vec::from_iter(request.defined_apps.iter().map(PathId::as_str));
        assert_eq!(ids, ["/shop/back/db", "/shop/web"]);
        assert_eq!(request.body["groups"][0]["apps"][0]["application"], "shop");
        assert_eq!(request.expectation_parameters(), "&ifApplication=shop");
        let error = request.join_application("bank", false).unwrap_err();
        assert!(error.to_string().contains("\"shop\""), "{error}");
    }

    #[test]
    fn only_a_whole_definition_loses_the_non_marathon_fields_that_it_lacks() {
        let apps = json!([{"init": []}, {"versionInfo": {}, "canary": {}}]);
        let mut request = DeploymentRequest::new(Method::PUT, "/v2/apps".to_owned(), apps.clone());
        request.complete_definitions();
        assert_eq!(request.body[0].get("files"), Some(&Value::Null));
        assert_eq!(request.body[1], apps[1]);
        assert!(matches!(request.newest_feature, Some((_, "canary"))));
    }
}
