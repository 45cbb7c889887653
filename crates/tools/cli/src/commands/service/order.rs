//! The order of the requests of one `apply`. The masters make an app wait only for dependencies in its own request, so
//! the command holds back a group that depends on another.

use regency_services::PathId;
use serde_json::Value;

use super::deployment_request::DeploymentRequest;

/// A request in its turn.
#[derive(Debug, PartialEq)]
pub(super) struct Turn<'a> {
    pub(super) change: &'a DeploymentRequest,
    /// The positions of the earlier turns that it depends on.
    pub(super) awaited: Vec<usize>,
    /// Whether it also depends on a later turn, because requests depend on each other.
    pub(super) is_ahead_of_dependency: bool,
}

/// What a request defines, and what that depends on. Invalid ids are left to the masters.
#[derive(Default)]
struct Paths {
    defined: Vec<PathId>,
    dependencies: Vec<PathId>,
}

/// The requests with their dependencies first, and otherwise as given.
pub(super) fn turns(changes: &[DeploymentRequest]) -> Vec<Turn<'_>> {
    let paths: Vec<_> = changes.iter().map(Paths::from_request).collect();
    let needs: Vec<Vec<usize>> = (0..paths.len())
        .map(|a| {
            (0..paths.len())
                .filter(|b| a != *b && paths[a].depends_on(&paths[*b]))
                .collect()
        })
        .collect();
    let mut positions: Vec<Option<usize>> = vec![None; changes.len()];
    let mut turns = Vec::new();
    loop {
        let mut open = (0..changes.len()).filter(|it| positions[*it].is_none());
        let is_ready = |index: &usize| needs[*index].iter().all(|it| positions[*it].is_some());
        let Some(next) = open.clone().find(is_ready).or_else(|| open.next()) else {
            return turns;
        };
        let awaited: Vec<_> = needs[next].iter().filter_map(|it| positions[*it]).collect();
        positions[next] = Some(turns.len());
        turns.push(Turn {
            change: &changes[next],
            is_ahead_of_dependency: awaited.len() < needs[next].len(),
            awaited,
        });
    }
}

impl Paths {
    fn from_request(change: &DeploymentRequest) -> Self {
        let mut paths = Self::default();
        let root = PathId::root();
        if change.path.starts_with("/v2/groups") {
            paths.defined.extend(id(&root, &change.body));
            paths.add_group(&root, &change.body);
        } else {
            for app in change
                .body
                .as_array()
                .map_or(std::slice::from_ref(&change.body), Vec::as_slice)
            {
                paths.defined.extend(id(&root, app));
                paths.add_app(&root, app);
            }
        }
        paths
    }

    fn add_group(&mut self, parent: &PathId, body: &Value) {
        let Some(group) = id(parent, body) else {
            return;
        };
        self.dependencies
            .extend(dependencies(body).flat_map(|it| group.group_dependency(it)));
        items(body, "apps").for_each(|app| self.add_app(&group, app));
        items(body, "groups").for_each(|inner| self.add_group(&group, inner));
    }

    fn add_app(&mut self, group: &PathId, body: &Value) {
        self.dependencies
            .extend(dependencies(body).flat_map(|it| group.app_dependency(it)));
    }

    fn depends_on(&self, other: &Self) -> bool {
        let is_defined = |path: &PathId| {
            other
                .defined
                .iter()
                .any(|it| it.is_within(path) || path.is_within(it))
        };
        self.dependencies.iter().any(is_defined)
    }
}

fn id(parent: &PathId, body: &Value) -> Option<PathId> {
    parent.join(body["id"].as_str()?).ok()
}

fn items<'a>(body: &'a Value, field: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    body[field].as_array().into_iter().flatten()
}

fn dependencies(body: &Value) -> impl Iterator<Item = &str> {
    items(body, "dependencies").filter_map(Value::as_str)
}

#[cfg(test)]
mod tests {
    use http::Method;
    use serde_json::json;

    use super::*;

    fn order(bodies: &[Value]) -> Value {
        let request = |body: &Value| {
            let path = body["id"]
                .as_str()
                .map_or("/v2/apps".to_owned(), |id| format!("/v2/groups/{id}"));
            DeploymentRequest::new(Method::PUT, path, body.clone())
        };
        let changes: Vec<_> = bodies.iter().map(request).collect();
        turns(&changes)
            .iter()
            .map(|it| json!([it.change.path, it.awaited, it.is_ahead_of_dependency]))
            .collect()
    }

    #[test]
    fn a_group_comes_after_what_it_or_its_apps_depend_on() {
        let front =
            json!({"id": "front", "apps": [{"id": "web", "dependencies": ["../back/api"]}]});
        let back = json!({"id": "back", "dependencies": ["/db"], "apps": [{"id": "api"}]});
        assert_eq!(
            order(&[front, back.clone(), json!([{"id": "db"}])]),
            json!([
                ["/v2/apps", [], false],
                ["/v2/groups/back", [0], false],
                ["/v2/groups/front", [1], false]
            ])
        );
        let mutual = json!([{"id": "db"}, {"id": "cron", "dependencies": ["/back"]}]);
        assert_eq!(
            order(&[back, mutual]),
            json!([["/v2/groups/back", [], true], ["/v2/apps", [0], false]])
        );
    }
}
