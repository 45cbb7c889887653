//! A checked router, service or middleware of one app, read from the app's labels.
//!
//! These three are the *objects* of Traefik: a router matches requests, a middleware processes them, and a
//! service balances them over *servers*, the instances of apps. Apps of one *owner* (role and user) may share
//! an object.

use std::fmt;

use regency_api::endpoints::{RouteBackend, RouteObject};
use serde_json::{Value, json};

use super::key::{ObjectKey, ObjectKind};
use super::stand_in::StandInRouter;

/// The key under which an app publishes the fields for each of its servers, such as a weight. Traefik gets those fields
/// with each server, and never sees this key.
pub(super) const SERVER_TEMPLATE: &str = "server";

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TraefikObject {
    /// Its first label, as messages display it.
    pub(crate) label: String,
    /// Whether the object's labels were read without an error. An invalid object is never published.
    pub(crate) is_valid: bool,
    /// Its fields in Traefik's format. Apps that share the object must agree on them.
    pub(crate) settings: Value,
    pub(crate) requirements: Vec<Requirements>,
    /// For a router, the stand-in that answers with 503 if the router is not published.
    pub(crate) stand_in: Option<StandInRouter>,
    /// For a service, the fields that each server of this app gets.
    pub(super) server_template: Option<Value>,
    /// For a service, the port of the app that gets the requests.
    pub(crate) backend: Option<RouteBackend>,
}

/// The fields by which Traefik selects a router, as one text; `None` for other objects. Routers with equal
/// criteria compete for the same requests.
pub(crate) fn match_criteria(key: &ObjectKey, settings: &Value) -> Option<String> {
    if key.kind != ObjectKind::Router {
        return None;
    }
    let fields = ["rule", "entryPoints", "priority", "parentRefs"].map(|field| &settings[field]);
    let uses_tls = settings["tls"].is_object();
    Some(json!([key.protocol.name(), fields, uses_tls]).to_string())
}

impl TraefikObject {
    /// The object in the form in which its app publishes it. That form is called a *route* for all three kinds of
    /// objects, not only for routers.
    pub(crate) fn route(&self, key: &ObjectKey) -> RouteObject {
        self.route_with(key, self.settings.clone())
    }

    /// The services and middlewares that it refers to.
    pub(crate) fn references(&self) -> impl Iterator<Item = &ObjectKey> {
        self.requirements.iter().flat_map(|it| &it.references)
    }

    pub(crate) fn n_middlewares(&self) -> usize {
        self.settings["middlewares"].as_array().map_or(0, Vec::len)
    }

    /// Whether two routers have the same rule, or a host in common.
    pub(crate) fn shares_requests_with(&self, other: &Self) -> bool {
        let mut hosts = self.requirements.iter().flat_map(|it| &it.hosts);
        self.settings["rule"] == other.settings["rule"]
            || hosts.any(|host| other.requirements.iter().any(|it| it.hosts.contains(host)))
    }

    /// Only the servers, for a service whose settings another app publishes.
    pub(crate) fn route_without_settings(&self, key: &ObjectKey) -> RouteObject {
        self.route_with(key, json!({}))
    }

    fn route_with(&self, key: &ObjectKey, mut settings: Value) -> RouteObject {
        if let Some(template) = &self.server_template {
            settings[SERVER_TEMPLATE] = template.clone();
        }
        RouteObject {
            section: key.section(),
            name: key.name.clone(),
            settings,
            backend: self.backend.clone(),
        }
    }
}

/// The conditions that one label sets for the publication of its object.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Requirements {
    /// The label, as messages display it.
    pub(crate) label: String,
    /// The app's owner must own these.
    pub(crate) hosts: Vec<String>,
    /// The app's owner must publish these.
    pub(crate) references: Vec<ObjectKey>,
    pub(crate) privilege: Option<Privilege>,
}

impl Requirements {
    pub(super) fn is_empty(&self) -> bool {
        self.hosts.is_empty() && self.references.is_empty() && self.privilege.is_none()
    }
}

/// A setting that reaches beyond the hosts and instances of one owner, and is refused unless routes are unrestricted.
/// Its text names the setting in that refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Privilege {
    AnyHost,
    OtherProvider,
    OtherAddress,
    File,
}

impl fmt::Display for Privilege {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::AnyHost => "a wildcard, or a route without a literal host in each alternative,",
            Self::OtherProvider => "a reference to another provider",
            Self::OtherAddress => "a field that makes Traefik call another address",
            Self::File => "a field that makes Traefik read a file",
        })
    }
}
