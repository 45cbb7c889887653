//! The document for Traefik's HTTP provider.
//!
//! Traefik polls this JSON for its *objects*: routers, services and middlewares. Several apps may publish the
//! same object; a service then has the instances of all of them as its *servers*. A *stand-in* is a router
//! that answers with 503 in place of one that is invalid or refused.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use regency_api::endpoints::{
    ConfigBackend, Endpoint, PublishedApp, RouteBackend, RouteObject, pool,
};
use serde_json::{Map, Value, json};

use super::key::{ObjectKey, ObjectKind, Protocol};
use super::object::{SERVER_TEMPLATE, match_criteria};
use super::stand_in::STAND_IN_SUFFIX;

/// An object, joined from all apps that publish it.
#[derive(Default)]
struct MergedObject {
    settings: Map<String, Value>,
    /// By URL or address, each with whether it is doubtful.
    servers: BTreeMap<String, (Value, bool)>,
    /// Whether a server expects another health check than that of the settings.
    has_mixed_health_checks: bool,
}

/// Joins the routes of all apps with their serving endpoints, which `endpoints_of` returns for the id of an app.
///
/// The result is sorted, since Traefik compares bytes, and has no empty section, which Traefik would refuse.
pub fn traefik_document<'a, E: Iterator<Item = &'a Endpoint>>(
    apps: impl Iterator<Item = &'a PublishedApp>,
    endpoints_of: impl Fn(&'a str) -> E,
) -> Value {
    let mut objects = merge_objects(apps, endpoints_of);
    remove_needless_stand_ins(&mut objects);
    let names: Vec<String> = objects
        .keys()
        .map(|key| document_name(key, &objects))
        .collect();
    let mut document = json!({});
    for ((key, mut object), name) in objects.into_iter().zip(names) {
        if let Some(Value::Object(balancer)) = object.settings.get_mut("loadBalancer") {
            balancer.insert(
                "servers".to_owned(),
                pool(object.servers.into_values()).into(),
            );
            if object.has_mixed_health_checks {
                balancer.remove("healthCheck");
            }
        }
        document[key.protocol.name()][key.kind.plural()][name] = object.settings.into();
    }
    document
}

fn merge_objects<'a, E: Iterator<Item = &'a Endpoint>>(
    apps: impl Iterator<Item = &'a PublishedApp>,
    endpoints_of: impl Fn(&'a str) -> E,
) -> BTreeMap<ObjectKey, MergedObject> {
    let mut objects: BTreeMap<ObjectKey, MergedObject> = BTreeMap::new();
    for app in apps.filter(|app| !app.routes.is_empty()) {
        let endpoints: Vec<&Endpoint> = endpoints_of(&app.id).collect();
        for route in &app.routes {
            // An unknown section comes from a later release. Traefik disables the routers that need the skipped object.
            let Some(key) = object_key(route) else {
                continue;
            };
            let protocol = key.protocol;
            objects
                .entry(key)
                .or_default()
                .add(protocol, route, &endpoints);
        }
    }
    objects.retain(|_, object| !object.settings.is_empty());
    objects
}

fn object_key(route: &RouteObject) -> Option<ObjectKey> {
    let (protocol, kind) = route.section.split_once('.')?;
    ObjectKey::parse(protocol, kind, &route.name)
}

/// Removes each stand-in whose requests a real router matches in the same way. A typo in the labels of a
/// canary must not close the route that another app still publishes.
fn remove_needless_stand_ins(objects: &mut BTreeMap<ObjectKey, MergedObject>) {
    let is_stand_in = |key: &ObjectKey| key.name.ends_with(STAND_IN_SUFFIX);
    if !objects.keys().any(is_stand_in) {
        return;
    }
    let criteria_of = |key: &ObjectKey, object: &MergedObject| {
        match_criteria(key, &object.settings.clone().into())
    };
    let routers = objects.iter().filter(|(key, _)| !is_stand_in(key));
    let served = BTreeSet::from_iter(routers.filter_map(|(key, object)| criteria_of(key, object)));
    objects.retain(|key, object| {
        let is_needless = is_stand_in(key)
            && criteria_of(key, object).is_some_and(|criteria| served.contains(&criteria));
        !is_needless
    });
}

impl MergedObject {
    /// A router that names no entry point gets all default ones.
    fn may_have_several_entry_points(&self) -> bool {
        let entry_points = self.settings.get("entryPoints").and_then(Value::as_array);
        entry_points.is_none_or(|entry_points| entry_points.len() != 1)
    }

    /// Merges the settings and the servers of one app into the object.
    fn add(&mut self, protocol: Protocol, route: &RouteObject, endpoints: &[&Endpoint]) {
        let mut settings = route.settings.as_object().cloned().unwrap_or_default();
        // The fields that each server of this app gets, such as a weight.
        let template = settings
            .remove(SERVER_TEMPLATE)
            .filter(Value::is_object)
            .unwrap_or(json!({}));
        // The apps that publish settings all have the same settings.
        self.settings.append(&mut settings);
        // A fixed URL is a server in itself, whatever instances the app has.
        if let Some(url) = template["url"].as_str() {
            self.servers
                .insert(url.to_owned(), (template.clone(), false));
        }
        let Some(backend) = &route.backend else {
            return;
        };
        for (address, own, is_doubtful) in serving_addresses(protocol, backend, endpoints) {
            self.has_mixed_health_checks |= own.is_some_and(|it| it.has_other_health_check);
            let (field, target) = match own.map_or(&backend.scheme, |it| &it.scheme) {
                Some(scheme) => ("url", format!("{scheme}://{address}")),
                None => ("address", address.to_string()),
            };
            let mut server = template.clone();
            server[field] = target.as_str().into();
            self.servers.insert(target, (server, is_doubtful));
        }
    }
}

/// The addresses of the backend's port at all tasks that take traffic, each with the backend of its own configuration if
/// that differs, and whether it is doubtful. Otherwise the port is found by its name, or by its index in a task that has no port of that name.
fn serving_addresses<'a>(
    protocol: Protocol,
    backend: &'a RouteBackend,
    endpoints: &[&Endpoint],
) -> Vec<(SocketAddr, Option<&'a ConfigBackend>, bool)> {
    let own_backend = |endpoint: &Endpoint| backend.configs.get(endpoint.config.as_ref()?);
    let tasks_with_name: BTreeSet<&str> = endpoints
        .iter()
        .filter(|endpoint| endpoint.is_port(&backend.port_name))
        .map(|endpoint| endpoint.task.as_str())
        .collect();
    let is_backend = |endpoint: &Endpoint| {
        if let Some(own) = own_backend(endpoint) {
            own.port_index == Some(endpoint.port_index)
        } else if tasks_with_name.contains(endpoint.task.as_str()) {
            endpoint.is_port(&backend.port_name)
        } else {
            endpoint.port_index == backend.port_index
        }
    };
    endpoints
        .iter()
        .filter(|endpoint| endpoint.serving && is_backend(endpoint))
        .filter(|endpoint| {
            endpoint
                .protocol
                .as_deref()
                .is_none_or(|name| name == protocol.transport())
        })
        .filter_map(|endpoint| {
            let address = SocketAddr::new(endpoint.address?, endpoint.port?);
            Some((address, own_backend(endpoint), endpoint.doubtful))
        })
        .collect()
}

/// The name of an object in the document.
///
/// Traefik copies an HTTP router of several entry points to `ENTRYPOINT-NAME`, and overwrites any router of
/// that name (`applyModel` in `pkg/server/aggregator.go`). So a copy of `shop` could replace the router
/// `web-shop`, which is therefore renamed to `web-shop~~1`. The number counts its hyphens.
fn document_name(key: &ObjectKey, objects: &BTreeMap<ObjectKey, MergedObject>) -> String {
    if (key.protocol, key.kind) != (Protocol::Http, ObjectKind::Router) {
        return key.name.clone();
    }
    // The names of the entry points are unknown here, so each hyphen may be the one in `ENTRYPOINT-NAME`.
    let hyphens = key.name.match_indices('-').map(|(position, _)| position);
    let may_collide = hyphens.clone().any(|position| {
        let original = ObjectKey {
            name: key.name[position + 1..].to_owned(),
            ..*key
        };
        objects
            .get(&original)
            .is_some_and(MergedObject::may_have_several_entry_points)
    });
    if may_collide {
        // The copied router may be renamed too, but it has fewer hyphens, so the suffixes differ.
        format!("{}~~{}", key.name, hyphens.count())
    } else {
        key.name.clone()
    }
}
