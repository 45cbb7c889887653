//! The stand-in for a router that is left out, which answers its requests with 503.
//!
//! Otherwise they would reach a router with a wider rule: `/admin` would be served without its authentication.

use regency_api::endpoints::RouteObject;
use serde_json::{Map, Value, json};

use super::key::Protocol;
use super::object::Requirements;
use super::rule::Rule;

/// The end of the names of its router and its service.
pub(super) const BARRIER_SUFFIX: &str = "~closed";

#[derive(Debug)]
pub(crate) struct Barrier {
    settings: Map<String, Value>,
    /// Those of the rule.
    pub(crate) requirements: Requirements,
}

impl Barrier {
    /// For the valid fields of an HTTP router. `None` unless its rule selects a part of a host.
    pub(super) fn new(router: &Value, requirements: &Requirements) -> Option<Self> {
        let rule = router["rule"]
            .as_str()
            .filter(|rule| rule.contains("&&") || rule.contains("Path"))?;
        let mut settings = router.as_object()?.clone();
        if settings.contains_key("parentRefs") {
            return None;
        }
        settings.retain(|field, _| {
            ["rule", "ruleSyntax", "entryPoints", "priority", "tls"].contains(&field.as_str())
        });
        if let Some(Value::Object(tls)) = settings.get_mut("tls") {
            // Traefik needs equal options in all routers of a host ("Conflicting TLS Options" in its manual).
            tls.retain(|field, _| field == "options");
        }
        if Rule::parse(Protocol::Http, rule).is_ok_and(|rule| rule.needs_v2) {
            settings.entry("ruleSyntax").or_insert("v2".into());
        }
        Some(Self {
            settings,
            requirements: requirements.clone(),
        })
    }

    /// A router, and a service without servers. `number` distinguishes the barriers of one app.
    pub(crate) fn routes(&self, app_name: &str, number: usize) -> [RouteObject; 2] {
        let name = format!("{app_name}~{number}{BARRIER_SUFFIX}");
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
