//! A request to Marathon's `/v2` API that changes apps, and so starts a deployment.

use http::Method;
use regency_services::app::fields::kept_fields;
use serde_json::Value;

use super::api::is_within;
use crate::commands::definitions::RequestSource;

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
    /// The number that the app's newest version must have.
    pub(super) if_version: Option<u32>,
    /// Whether its purpose is to end a deployment in progress, so that it needs no `--force`.
    pub(super) replaces_deployment: bool,
    /// For a rollback, whether it leaves the other apps of its deployment alone.
    pub(super) is_only_for_named_app: bool,
    /// Of the fields that its apps set and Marathon lacks, the highest feature level and the field that needs it.
    pub(super) newest_field: Option<(u32, &'static str)>,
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
            if_version: None,
            replaces_deployment: false,
            is_only_for_named_app: false,
            newest_field: None,
        }
    }

    /// Sets the [`kept_fields`] that its apps leave out to null. Otherwise the masters would keep their
    /// stored values. Also sets `self.newest_field`.
    pub(super) fn set_omitted_non_marathon_fields_to_null(&mut self) {
        let root_kind = if self.path.starts_with("/v2/groups") {
            DefinitionKind::Group
        } else {
            DefinitionKind::App
        };
        let mut unvisited = vec![(&mut self.body, root_kind)];
        while let Some((node, kind)) = unvisited.pop() {
            match (node, kind) {
                (Value::Array(items), _) => {
                    unvisited.extend(items.iter_mut().map(|item| (item, kind)));
                }
                (Value::Object(group), DefinitionKind::Group) => {
                    for (key, members) in group {
                        match key.as_str() {
                            "apps" => unvisited.push((members, DefinitionKind::App)),
                            "groups" => unvisited.push((members, DefinitionKind::Group)),
                            _ => {}
                        }
                    }
                }
                (Value::Object(app), DefinitionKind::App) => {
                    // A definition with `versionInfo` was copied from `/v2/apps`, which omits these fields.
                    // Their absence then does not ask for their removal.
                    let is_complete_definition = !app.contains_key("versionInfo");
                    for field in kept_fields() {
                        if app.get(field.name).is_some_and(is_set) {
                            self.newest_field = self
                                .newest_field
                                .max(Some((field.feature_level, field.name)));
                        } else if is_complete_definition {
                            app.entry(field.name).or_insert(Value::Null);
                        }
                    }
                }
                _ => {}
            }
        }
    }

    /// Whether it is a rollback whose apps and versions the masters choose.
    pub(super) fn is_undo(&self) -> bool {
        self.path.starts_with("/v2/deployments/") || self.path.starts_with(ROLLBACK_PATH)
    }

    /// The query parameters for `--force`, each with its `&`. An undo has none, because the masters would then end
    /// the deployment without rolling it back.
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
        self.method == Method::DELETE || self.is_undo() || self.path.starts_with("/v2/groups")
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
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_whole_definition_loses_the_non_marathon_fields_that_it_lacks() {
        let apps = json!([{"init": []}, {"versionInfo": {}, "canary": {}}]);
        let mut request = DeploymentRequest::new(Method::PUT, "/v2/apps".to_owned(), apps.clone());
        request.set_omitted_non_marathon_fields_to_null();
        assert_eq!(request.body[0].get("files"), Some(&Value::Null));
        assert_eq!(request.body[1], apps[1]);
        assert_eq!(request.newest_field, Some((17, "canary")));
    }
}
