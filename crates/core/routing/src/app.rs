//! The names, VIPs and routes that one app requests.

use std::collections::{BTreeMap, BTreeSet};

use crate::claim::Claim;
use crate::label::{Diagnostics, Label, limit_messages};
use crate::port::LabelledPort;
use crate::traefik::key::ObjectKey;
use crate::traefik::labels::{self, is_traefik_key};
use crate::traefik::object::Object;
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
#[derive(Debug)]
pub struct AppRouting {
    pub(crate) dns_names: Vec<String>,
    /// Each with its label, as messages display it.
    pub(crate) vips: BTreeMap<VipLabel, String>,
    /// Invalid ones too: a typo does not release a name.
    pub(crate) objects: BTreeMap<ObjectKey, Object>,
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
        Self {
            dns_names: dns::app_names(app.id),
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

    /// The labels without effect. Invalid ones are not among them: they are problems of the publication.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.diagnostics.warnings
    }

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

fn route_labels(labels: &BTreeMap<String, String>) -> impl Iterator<Item = Label<'_>> {
    labels
        .iter()
        .filter(|(key, _)| is_traefik_key(key) || key.starts_with(marathon_lb::PREFIX))
        .map(|(key, value)| Label { key, value })
}

fn read_objects(
    app: &LabelledApp<'_>,
    diagnostics: &mut Diagnostics,
) -> BTreeMap<ObjectKey, Object> {
    let all: Vec<Label<'_>> = route_labels(app.labels).collect();
    if all.is_empty() || !labels::is_enabled(&all, diagnostics) {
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
    // The name in the Marathon provider of Traefik 2. Ids have no `_`, so that no two apps get the same.
    let app_name = app.id.trim_matches('/').replace('/', "_");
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
        diagnostics.ignore(Label { key, value }, "move it to the labels of a port");
    }
    for label in app.ports.iter().flat_map(|port| route_labels(port.labels)) {
        diagnostics.ignore(label, "move it from the port to the labels of the app");
    }
}
