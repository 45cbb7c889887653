//! The stand-in for a Traefik router that is invalid or refused. It matches the same requests,
//! and answers them with 503.
//!
//! Otherwise they would reach a router with a wider rule: `/admin` would be served without its
//! authentication.

use std::collections::BTreeSet;

use regency_api::endpoints::RouteObject;
use serde_json::{Map, Value, json};

use super::key::Protocol;
use super::object::Requirements;
use super::rule::Rule;

/// The end of the names of a stand-in's router and service.
pub(super) const STAND_IN_SUFFIX: &str = "~closed";

/// `number` distinguishes the stand-ins of one app.
pub(crate) fn stand_in_name(app_name: &str, number: usize) -> String {
    format!("{app_name}~{number}{STAND_IN_SUFFIX}")
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct StandInRouter {
    /// The fields of the original router that decide which requests it gets.
    settings: Map<String, Value>,
    /// The hosts and the privilege that the router's rule requires. The stand-in needs them too.
    pub(crate) requirements: Requirements,
}

impl StandInRouter {
    /// Builds the stand-in from the valid fields of an HTTP router. Returns `None` for two kinds of routers:
    ///
    /// - A router for a whole host. A stand-in protects a part of a host, selected by a path or a second condition,
    ///   from being served by the router for the rest of that host.
    /// - A child router, which gets only the requests that its `parentRefs` pass on. A stand-in has no parents, so it
    ///   would match other requests than the original.
    pub(super) fn new(router: &Value, requirements: &Requirements) -> Option<Self> {
        let rule = router["rule"].as_str()?;
        let selects_part_of_host = rule.contains("&&") || rule.contains("Path");
        if !selects_part_of_host {
            return None;
        }
        let mut settings = router.as_object()?.clone();
        let is_child_router = settings.contains_key("parentRefs");
        if is_child_router {
            return None;
        }
        settings.retain(|field, _| {
            ["rule", "ruleSyntax", "entryPoints", "priority", "tls"].contains(&field.as_str())
        });
        if let Some(Value::Object(tls)) = settings.get_mut("tls") {
            // Traefik needs equal options in all routers of a host ("Conflicting TLS Options" in its manual).
            tls.retain(|field, _| field == "options");
        }
        if Rule::parse(Protocol::Http, rule).is_ok_and(|rule| rule.needs_syntax_v2) {
            settings.entry("ruleSyntax").or_insert("v2".into());
        }
        Some(Self {
            settings,
            requirements: requirements.clone(),
        })
    }

    /// This stand-in for the requests to some hosts only.
    pub(crate) fn on_hosts(&self, hosts: &BTreeSet<String>) -> Self {
        let mut settings = self.settings.clone();
        let rule = self.settings["rule"].as_str().unwrap_or_default();
        let hosts: Vec<_> = hosts.iter().map(|host| format!("Host(`{host}`)")).collect();
        settings.insert(
            "rule".to_owned(),
            format!("({}) && ({rule})", hosts.join(" || ")).into(),
        );
        // Traefik's default is the length of the rule ("Priority Calculation" in its manual).
        settings.entry("priority").or_insert(rule.len().into());
        Self {
            settings,
            requirements: Requirements::default(),
        }
    }

    /// A router, and a service without servers.
    pub(crate) fn routes(&self, app_name: &str, number: usize) -> [RouteObject; 2] {
        let name = stand_in_name(app_name, number);
        let mut router = Value::Object(self.settings.clone());
        router["service"] = name.as_str().into();
        [
            ("http.routers", router),
            ("http.services", json!({"loadBalancer": {}})),
        ]
        .map(|(section, settings)| RouteObject {
            section: section.to_owned(),
            name: name.clone(),
            settings,
            backend: None,
        })
    }
}
