//! The part of a snapshot that follows from definitions: the names and routes of apps, and the stable ports.
//!
//! A *stable port* is a port number that leads to the same *backends*, ports of apps, on every agent. Its
//! target is one app, or a *VIP*: a virtual address that the labels of apps declare.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use regency_api::endpoints::{PublishedApp, StablePort};
use regency_routing::Publication;
use regency_services::{Catalog, Service};
use regency_workload::stable_ports::{self, PortTable, PortTarget};

use crate::vips::{self, VipKey};

#[derive(Debug)]
pub(crate) struct Directory {
    pub(crate) apps: OrdMap<String, Arc<PublishedApp>>,
    pub(crate) stable_ports: BTreeMap<u16, StablePort>,
}

impl Directory {
    pub(crate) fn read(catalog: &Catalog, has_acls: bool) -> Self {
        let publications = catalog.publications(has_acls);
        Self {
            apps: OrdMap::from_iter(publications.map(|(service, it)| entry(service, it))),
            stable_ports: read_ports(catalog),
        }
    }

    /// The directory of `after`, if this is that of `before`.
    pub(crate) fn updated(&self, [before, after]: [&Catalog; 2], has_acls: bool) -> Self {
        let Some(changed) = after.publications_changed_since(before) else {
            return Self::read(after, has_acls);
        };
        let mut apps = self.apps.clone();
        for id in &changed {
            match after.service(id).filter(|it| it.publisher().is_some()) {
                Some(service) => {
                    apps.extend([entry(
                        service,
                        after.publication_in_force(service, has_acls),
                    )]);
                }
                None => drop(apps.remove(id.as_str())),
            }
        }
        debug_assert_eq!(apps, Self::read(after, has_acls).apps);
        Self {
            apps,
            stable_ports: read_ports(after),
        }
    }
}

fn entry(service: &Service, publication: Publication) -> (String, Arc<PublishedApp>) {
    let app = PublishedApp {
        id: service.id.to_string(),
        dns_names: publication.dns_names,
        routes: publication.routes,
    };
    (app.id.clone(), Arc::new(app))
}

/// Whether names, routes or stable ports may differ, because the catalog has another revision, the document of a stable port
/// or of a version of an app has changed, or an app has instances of other configurations.
#[must_use]
pub fn directory_may_differ(before: &Catalog, after: &Catalog) -> bool {
    let changes = after.newest_state().documents_since(before.newest_state());
    let mut changed_documents = changes
        .filter(|change| change.before.map(|old| &old.value) != change.after.map(|new| &new.value))
        .filter_map(|change| change.after.or(change.before));
    let has_other_instances = |id| match (before.service(id), after.service(id)) {
        (Some(old), Some(new)) => !new.has_published_instances_of(old),
        _ => true,
    };
    before.revision() != after.revision()
        || changed_documents.any(|document| {
            document.key.starts_with(stable_ports::KIND.prefix)
                || document.key.starts_with(regency_services::VERSIONS_PREFIX)
        })
        || after.apps_changed_since(before).any(has_other_instances)
}

fn read_ports(catalog: &Catalog) -> BTreeMap<u16, StablePort> {
    let mut vips = vips::declared(catalog);
    let mut ports = BTreeMap::new();
    for (port, record) in PortTable::read(catalog.newest_state()).records() {
        let declared = VipKey::from_record(record).and_then(|key| vips.remove(&key));
        let mut published = StablePort {
            port: *port,
            role: record.role.clone(),
            ..StablePort::default()
        };
        match (&record.target, declared) {
            // Tasks disagree on the target of this port. It gets no backends, so that none reaches the wrong app.
            _ if record.is_contested => {}
            (PortTarget::App(target), _) => published.backends.push(target.clone()),
            (PortTarget::Vip(vip), Some(declared)) => {
                published.backends = declared.backends;
                published.other_ports = declared.other_ports;
                published.vip = Some(vip.clone());
            }
            // No app declares this VIP any more.
            (PortTarget::Vip(_), None) => continue,
        }
        ports.insert(*port, published);
    }
    ports
}
