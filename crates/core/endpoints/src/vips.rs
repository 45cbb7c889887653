//! The VIPs that the labels of apps declare.
//!
//! A *VIP* is a virtual host and port, such as `/db:5432`. Its *backends* are the ports of all apps of one
//! role that declare it. Each VIP gets a *stable port*: a port number that leads to those backends on every
//! agent.

use std::collections::BTreeMap;

use regency_api::endpoints::{AppPort, Vip};
use regency_routing::VipHost;
use regency_services::Catalog;
use regency_workload::stable_ports::{PortRecord, PortTarget};

/// The identity of a VIP's stable port.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct VipKey {
    pub(crate) role: String,
    pub(crate) host: VipHost,
    pub(crate) port: u16,
}

#[derive(Debug, Default)]
pub(crate) struct DeclaredVip {
    pub(crate) backends: Vec<AppPort>,
    /// See `StablePort::other_ports`.
    pub(crate) other_ports: BTreeMap<String, BTreeMap<String, String>>,
    /// The author of one of these apps.
    pub(crate) author: Option<String>,
}

impl VipKey {
    pub(crate) fn from_record(record: &PortRecord) -> Option<Self> {
        let (host, port) = match &record.target {
            PortTarget::App(_) => return None,
            PortTarget::Vip(Vip::Named { name, port, .. }) => (VipHost::Name(name.clone()), *port),
            PortTarget::Vip(Vip::Numeric { address, port }) => (VipHost::Address(*address), *port),
        };
        Some(Self {
            role: record.role.clone(),
            host,
            port,
        })
    }
}

/// The published VIPs of all apps.
pub(crate) fn declared(catalog: &Catalog) -> BTreeMap<VipKey, DeclaredVip> {
    let mut vips: BTreeMap<VipKey, DeclaredVip> = BTreeMap::new();
    for (service, mut publication) in catalog.vip_publications() {
        let (role, author) = service.publisher().unwrap_or_default();
        for label in publication.vips {
            let other_ports = publication.other_vip_ports.remove(&label);
            let key = VipKey {
                role: role.to_owned(),
                host: label.host,
                port: label.port,
            };
            let vip = vips.entry(key).or_default();
            vip.author = author.map(str::to_owned);
            vip.other_ports
                .extend(other_ports.map(|it| (service.id.to_string(), it)));
            // A discovery of 0.4.0 finds a port that an upgrade renames only by all its names.
            let other_names = service.other_port_names(&label.port_name);
            let names = [label.port_name].into_iter().chain(other_names);
            vip.backends.extend(names.map(|port_name| AppPort {
                app: service.id.to_string(),
                port_name,
            }));
        }
    }
    vips
}
