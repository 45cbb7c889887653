//! The port and scheme with which a published service or VIP calls the instances of another configuration of its app.

use regency_api::endpoints::{ConfigBackend, RouteBackend};
use serde_json::Value;

use super::Publication;
use crate::app::AppRouting;
use crate::registry::NameRegistry;
use crate::traefik::key::{ObjectKey, ObjectKind};
use crate::traefik::object::TraefikObject;

impl NameRegistry {
    /// Adds to the publication of `app` how the instances of `config` are called, whose labels request `own`. With
    /// `None` they get no requests.
    pub fn add_configuration(
        &self,
        publication: &mut Publication,
        app: &str,
        config: &str,
        own: Option<&AppRouting>,
    ) {
        let Some(published) = self.registered_app(app).map(|it| &it.routing) else {
            return;
        };
        for vip in &publication.vips {
            let mut own_vips = own.into_iter().flat_map(|it| it.vips.keys());
            let same = own_vips.find(|it| it.host == vip.host && it.port == vip.port);
            if let Some(moved) = same.filter(|it| *it != vip) {
                let ports = publication.other_vip_ports.entry(vip.clone()).or_default();
                ports.insert(config.to_owned(), moved.port_name.clone());
            }
        }
        for route in &mut publication.routes {
            let mut objects = published.objects.iter();
            if let Some(backend) = &mut route.backend
                && let Some((key, service)) = objects
                    .find(|(key, _)| key.name == route.name && key.section() == route.section)
            {
                let called = own.map(|own| match counterpart(published, key, own) {
                    Some(counterpart) => backend_of(counterpart, service),
                    None => port_of_same_name(backend, own),
                });
                backend
                    .configs
                    .insert(config.to_owned(), called.unwrap_or_default());
            }
        }
    }
}

/// The service of `other` that does the job of the published one: it has its name, or a router of the same name or rule.
fn counterpart<'a>(
    published: &AppRouting,
    service: &ObjectKey,
    other: &'a AppRouting,
) -> Option<&'a TraefikObject> {
    let with_backend = |key: &ObjectKey| other.objects.get(key).filter(|it| it.backend.is_some());
    let is_router =
        |key: &ObjectKey| key.kind == ObjectKind::Router && key.protocol == service.protocol;
    let mut routers = published
        .objects
        .iter()
        .filter(|(key, router)| is_router(key) && router.references().any(|it| it == service));
    with_backend(service).or_else(|| {
        routers.find_map(|(key, router)| {
            let has_same_rule = |it: &TraefikObject| it.settings["rule"] == router.settings["rule"];
            let by_rule = other
                .objects
                .iter()
                .filter(|(key, it)| is_router(key) && has_same_rule(it));
            let alike = other
                .objects
                .get(key)
                .into_iter()
                .chain(by_rule.map(|(_, it)| it));
            alike
                .flat_map(TraefikObject::references)
                .find_map(with_backend)
        })
    })
}

fn backend_of(own: &TraefikObject, published: &TraefikObject) -> ConfigBackend {
    let setting = |object: &TraefikObject, field: &str| -> Value {
        object.settings["loadBalancer"][field].clone()
    };
    let differs = |field| setting(own, field) != setting(published, field);
    let backend = own.backend.clone().unwrap_or_default();
    // A transport belongs to the whole service, and decides which certificates are trusted.
    let lacks_transport = backend.scheme.as_deref() == Some("https")
        && !setting(own, "serversTransport").is_null()
        && setting(published, "serversTransport").is_null();
    ConfigBackend {
        port_index: (!lacks_transport).then_some(backend.port_index),
        scheme: backend.scheme,
        has_other_health_check: differs("healthCheck"),
    }
}

/// A configuration without such a service may still have its port. A port without a name goes by its position.
fn port_of_same_name(published: &RouteBackend, own: &AppRouting) -> ConfigBackend {
    let is_unnamed = published.port_name == published.port_index.to_string();
    let by_name = (0..)
        .zip(&own.port_names)
        .find(|(_, name)| **name == published.port_name);
    ConfigBackend {
        port_index: by_name
            .map(|(index, _)| index)
            .or(is_unnamed.then_some(published.port_index)),
        scheme: published.scheme.clone(),
        has_other_health_check: false,
    }
}
