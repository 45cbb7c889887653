//! The table of apps whose definitions differ between clusters. When `regency service list` covers several clusters, it
//! prints this table after their lists of apps.
//!
//! A *copy* is the definition of an app in one cluster. Clusters with equal copies form one *variant*.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use futures::future::try_join_all;
use http::Method;
use regency_definitions::short_form::STATUS_FIELDS;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tokio::time::timeout;

use super::ClusterSelection;
use super::fan_out::RESPONSE_TIMEOUT;
use crate::commands::execute::print;
use crate::commands::service::is_within;
use crate::commands::table::table;
use crate::commands::{ClusterFlags, request};

/// The copies of one app, by the name of their cluster.
type Copies<'a> = BTreeMap<&'a str, &'a AppDefinition>;

#[derive(Deserialize)]
struct AppList {
    apps: Vec<AppDefinition>,
}

#[derive(Deserialize)]
struct AppDefinition {
    id: String,
    #[serde(flatten)]
    fields: Map<String, Value>,
}

impl AppDefinition {
    /// Removes the service ports. Each cluster replaces a 0 by a port of its choice, which would count as a difference.
    fn clear_service_ports(&mut self) {
        let container = self.fields.get_mut("container");
        let mappings = container.and_then(|container| container.pointer_mut("/portMappings"));
        remove_from_each(mappings, "servicePort");
        // With `requirePorts`, these are ports of the hosts and not service ports.
        if self.field("requirePorts") != Some(&Value::Bool(true)) {
            remove_from_each(self.fields.get_mut("portDefinitions"), "port");
        }
    }

    /// The value to compare; `None` if the field is absent or null, or the cluster sets it itself.
    fn field(&self, name: &str) -> Option<&Value> {
        let is_set_by_cluster =
            STATUS_FIELDS.contains(&name) || (name == "instances" && self.is_scaled_by_cluster());
        if is_set_by_cluster {
            return None;
        }
        self.fields.get(name).filter(|it| !it.is_null())
    }

    fn is_scaled_by_cluster(&self) -> bool {
        self.field("autoscale").is_some() || self.field("everyAgent") == Some(&Value::Bool(true))
    }
}

/// Removes a key from each object of a JSON array.
fn remove_from_each(array: Option<&mut Value>, key: &str) {
    let Some(Value::Array(elements)) = array else {
        return;
    };
    for object in elements.iter_mut().filter_map(Value::as_object_mut) {
        object.remove(key);
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct AppDifference<'a> {
    app: &'a str,
    missing_in: Vec<&'a str>,
    /// The clusters that have it, grouped by equal definitions.
    variants: Vec<Vec<&'a str>>,
    fields: Vec<&'a str>,
}

/// Fetches the apps of the named clusters, and prints those that differ or are missing in some cluster.
pub(super) async fn show(
    selection: &ClusterSelection,
    cluster_names: &[String],
) -> anyhow::Result<()> {
    let mut lists = try_join_all(cluster_names.iter().map(async |name| {
        fetch(&selection.flags.for_cluster(name))
            .await
            .with_context(|| format!("cannot compare the apps of {name}"))
    }))
    .await?;
    if let Some(group) = &selection.app_group {
        for list in &mut lists {
            list.apps.retain(|app| is_within(&app.id, group));
        }
    }
    let differences = compare(cluster_names, &lists);
    if selection.is_json {
        return print(json!({"compared": cluster_names, "differences": differences}));
    }
    if differences.is_empty() {
        return print(format!(
            "the definitions are the same in {}; service ports are not compared",
            cluster_names.join(", ")
        ));
    }
    let rows = differences.iter().map(|difference| {
        let variants = difference.variants.iter();
        let variants: Vec<_> = variants.map(|clusters| clusters.join(", ")).collect();
        [
            difference.app.to_owned(),
            variants.join(" | "),
            difference.missing_in.join(", "),
            difference.fields.join(", "),
        ]
        .map(|cell| {
            if cell.is_empty() {
                "-".to_owned()
            } else {
                cell
            }
        })
    });
    print(format!(
        "definitions that differ:\n{}",
        table(["app", "variants", "missing in", "fields"], rows)
    ))
}

async fn fetch(masters: &ClusterFlags) -> anyhow::Result<AppList> {
    let client = masters.client()?;
    // With `condition` come the fields that Marathon lacks.
    let response = request::send(&client, Method::GET, "/v2/apps?embed=apps.condition", None);
    let mut list: AppList = timeout(RESPONSE_TIMEOUT, response).await??;
    list.apps
        .iter_mut()
        .for_each(AppDefinition::clear_service_ports);
    Ok(list)
}

fn compare<'a>(cluster_names: &'a [String], lists: &'a [AppList]) -> Vec<AppDifference<'a>> {
    let mut apps = BTreeMap::<&str, Copies<'a>>::new();
    for (name, list) in cluster_names.iter().zip(lists) {
        for app in &list.apps {
            apps.entry(&app.id).or_default().insert(name, app);
        }
    }
    let differences = apps.into_iter().map(|(app, copies)| {
        let fields = differing_fields(&copies);
        let variants = group_into_variants(&copies, &fields);
        let missing_in = cluster_names
            .iter()
            .map(String::as_str)
            .filter(|it| !copies.contains_key(it))
            .collect();
        AppDifference {
            app,
            missing_in,
            variants,
            fields,
        }
    });
    differences
        .filter(|it| !it.missing_in.is_empty() || !it.fields.is_empty())
        .collect()
}

/// The names of the fields that are not equal in all copies.
fn differing_fields<'a>(copies: &Copies<'a>) -> Vec<&'a str> {
    let mut keys = BTreeSet::<&'a str>::new();
    for &copy in copies.values() {
        keys.extend(copy.fields.keys().map(String::as_str));
    }
    let neighbours = || copies.values().zip(copies.values().skip(1));
    keys.into_iter()
        .filter(|key| neighbours().any(|(a, b)| a.field(key) != b.field(key)))
        .collect()
}

/// Groups the names of the clusters whose copies agree in all of `fields`.
fn group_into_variants<'a>(copies: &Copies<'a>, fields: &[&str]) -> Vec<Vec<&'a str>> {
    let mut variants: Vec<Vec<&'a str>> = Vec::new();
    for (&cluster, copy) in copies {
        let agrees_with = |other: &str| {
            fields
                .iter()
                .all(|key| copy.field(key) == copies[other].field(key))
        };
        match variants.iter_mut().find(|variant| agrees_with(variant[0])) {
            Some(variant) => variant.push(cluster),
            None => variants.push(vec![cluster]),
        }
    }
    variants
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_user_defines_can_differ() {
        let scaled =
            |n: u32| json!({"id": "/scaled", "autoscale": {}, "instances": n, "version": n});
        let web = |n: u32| json!({"id": "/web", "instances": n});
        let lists = [
            json!([scaled(1), web(1)]),
            json!([scaled(2), web(2)]),
            json!([scaled(3), web(1)]),
            json!([scaled(4)]),
        ]
        .map(|apps| AppList::deserialize(json!({"apps": apps})).unwrap());
        assert_eq!(
            json!(compare(&["a", "b", "c", "d"].map(str::to_owned), &lists)),
            json!([{"app": "/web", "missingIn": ["d"], "variants": [["a", "c"], ["b"]], "fields": ["instances"]}])
        );
    }
}
