//! The names, VIPs and routes that one app requests.
//!
//! A *VIP* is a virtual address of a port. Routes consist of *objects*: the routers, services and middlewares
//! of Traefik. A *backend* is the port of the app to which a service sends requests. This module only reads
//! the labels; `publication` decides what the app gets.

use std::collections::{BTreeMap, BTreeSet};

use crate::claim::Claim;
use crate::label::{Diagnostics, Label, limit_messages};
use crate::port::LabelledPort;
use crate::traefik::key::ObjectKey;
use crate::traefik::labels::{self, is_traefik_key};
use crate::traefik::object::{TraefikObject, match_criteria};
use crate::traefik::prefix;
use crate::vip::{self, VipLabel};
use crate::{dns, marathon_lb};

const MAX_ROUTE_LABELS: usize = 512;
const MAX_ROUTE_LABEL_BYTES: usize = 64 * 1024;

/// The parts of an app's definition that decide its names and routes.
#[derive(Debug, Clone, Copy)]
pub struct LabelledApp<'a> {
    /// Such as `/shop/db`.
    pub id: &'a str,
    /// Its labels.
    pub labels: &'a BTreeMap<String, String>,
    /// Its ports, in their order.
    pub ports: &'a [LabelledPort<'a>],
}

/// The checked labels of one app, regardless of other apps and of permissions.
#[derive(Debug, PartialEq, Eq)]
pub struct AppRouting {
    pub(crate) dns_names: Vec<String>,
    /// Each VIP with the label that declares it, as messages display that label.
    pub(crate) vips: BTreeMap<VipLabel, String>,
    /// All objects, including invalid ones, so that the app does not lose a name by a typo.
    pub(crate) objects: BTreeMap<ObjectKey, TraefikObject>,
    /// Only valid routers. The key has the rule, entry points and other fields by which Traefik matches requests.
    pub(crate) routers_by_match_criteria: BTreeMap<String, ObjectKey>,
    /// The name of each port, or else its index.
    pub(crate) port_names: Vec<String>,
    pub(crate) diagnostics: Diagnostics,
}

impl AppRouting {
    /// Reads the labels. Whatever is invalid is left out, and reported by the publication.
    #[must_use]
    pub fn read(app: &LabelledApp<'_>) -> Self {
        let mut diagnostics = Diagnostics::default();
        let vips = vip::read(app.ports, &mut diagnostics);
        let objects = read_objects(app, &mut diagnostics);
        warn_of_misplaced_labels(app, &mut diagnostics);
        limit_messages(&mut diagnostics.warnings);
        limit_messages(&mut diagnostics.errors);
        let routers = objects
            .iter()
            .filter(|(_, object)| object.is_valid)
            .filter_map(|(key, object)| {
                Some((match_criteria(key, &object.settings)?, key.clone()))
            });
        Self {
            routers_by_match_criteria: routers.collect(),
            dns_names: dns::app_names(app.id),
            port_names: (0..)
                .zip(app.ports)
                .map(|(index, port)| port.name_or_index(index))
                .collect(),
            vips,
            objects,
            diagnostics,
        }
    }

    /// Whether the app has routes or VIPs.
    #[must_use]
    pub fn is_routed(&self) -> bool {
        !self.vips.is_empty() || self.objects.values().any(|object| object.is_valid)
    }

    /// Messages about labels that have no effect. Invalid labels are errors instead, which `publication` reports.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.diagnostics.warnings
    }

    /// Whether it asks for the same VIPs as `other`.
    #[must_use]
    pub fn has_same_vips(&self, other: &Self) -> bool {
        self.vips.keys().eq(other.vips.keys())
    }

    /// The services and middlewares that its objects refer to.
    pub(crate) fn references(&self) -> impl Iterator<Item = &ObjectKey> {
        self.objects.values().flat_map(TraefikObject::references)
    }

    /// Those of its references that another app must define.
    pub(crate) fn foreign_references(&self) -> impl Iterator<Item = &ObjectKey> {
        self.references()
            .filter(|key| !self.objects.contains_key(key))
    }

    /// The names that the app asks to own: its DNS names, VIPs, objects, and the hosts of its routes.
    pub(crate) fn claims(&self) -> BTreeSet<Claim> {
        let dns_names = self.dns_names.iter().cloned().map(Claim::DnsName);
        let vips = self.vips.keys().map(|vip| Claim::Vip(vip.host.clone()));
        let objects = self.objects.keys().cloned().map(Claim::Object);
        let hosts = self
            .objects
            .values()
            .flat_map(|object| &object.requirements)
            .flat_map(|requirements| &requirements.hosts);
        dns_names
            .chain(vips)
            .chain(objects)
            .chain(hosts.cloned().map(Claim::Host))
            .collect()
    }
}

/// Whether this is the key of a label of Traefik or marathon-lb, whose value may be a credential.
#[must_use]
pub fn is_route_label(key: &str) -> bool {
    is_traefik_key(key) || key.starts_with(marathon_lb::PREFIX)
}

/// Whether two apps have equal labels of Traefik and marathon-lb.
#[must_use]
pub fn has_same_route_labels(
    one: &BTreeMap<String, String>,
    other: &BTreeMap<String, String>,
) -> bool {
    route_labels(one).eq(route_labels(other))
}

fn route_labels(labels: &BTreeMap<String, String>) -> impl Iterator<Item = Label<'_>> {
    labels
        .iter()
        .filter(|(key, _)| is_route_label(key))
        .map(|(key, value)| Label { key, value })
}

/// The name of an app in the Marathon provider of Traefik 2. Ids have no `_`, so that no two apps get the same.
pub(crate) fn name_in_traefik(id: &str) -> String {
    id.trim_matches('/').replace('/', "_")
}

fn read_objects(
    app: &LabelledApp<'_>,
    diagnostics: &mut Diagnostics,
) -> BTreeMap<ObjectKey, TraefikObject> {
    let all: Vec<Label<'_>> = route_labels(app.labels).collect();
    if !labels::is_enabled(&all, diagnostics) {
        return BTreeMap::new();
    }
    let app_labels = app.labels.iter().map(|(key, value)| Label { key, value });
    prefix::report_wrong_prefixes(app_labels, diagnostics);
    if all.is_empty() {
        return BTreeMap::new();
    }
    let count = all.len();
    let bytes: usize = all
        .iter()
        .map(|label| label.key.len() + label.value.len())
        .sum();
    if count > MAX_ROUTE_LABELS || bytes > MAX_ROUTE_LABEL_BYTES {
        diagnostics.errors.push(format!(
            "every route is left out: the app has {count} labels traefik.* and HAPROXY_* of {bytes} bytes; \
             the limits are {MAX_ROUTE_LABELS} and {MAX_ROUTE_LABEL_BYTES}"
        ));
        return BTreeMap::new();
    }
    let app_name = name_in_traefik(app.id);
    let (traefik, haproxy): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|label| is_traefik_key(label.key));
    let mut drafts = labels::read(&app_name, &traefik, diagnostics);
    drafts.append(&mut marathon_lb::read(
        &app_name,
        &haproxy,
        app.ports,
        diagnostics,
    ));
    drafts
        .into_iter()
        .map(|(key, draft)| (key, draft.finish(app.ports, diagnostics)))
        .collect()
}

fn warn_of_misplaced_labels(app: &LabelledApp<'_>, diagnostics: &mut Diagnostics) {
    for (key, value) in app.labels.iter().filter(|(key, _)| key.starts_with("VIP_")) {
        diagnostics.warn_no_effect(Label { key, value }, "move it to the labels of a port");
    }
    for label in app.ports.iter().flat_map(|port| route_labels(port.labels)) {
        diagnostics.warn_no_effect(label, "move it from the port to the labels of the app");
    }
}
