//! The section of an app's page with the names, ports and addresses at which clients reach it.
//!
//! A *route* is a rule by which Traefik sends requests to the app; a *closed* one answers 503 in place of a route that
//! was left out. A *stable port* and a *VIP* (virtual IP) are addresses that stay the same when instances move.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use maud::{Markup, html};
use regency_api::endpoints::{Endpoint, EndpointList, Vip};
use regency_endpoints::Snapshot;
use regency_services::{PathId, Rights as _};

use super::fragments::{clip_name, definition_list};
use super::page_context::PageContext;

/// Maximum number of addresses under one title.
const ADDRESSES_MAX: usize = 10;

/// Renders the section. It shows the same data as the API route `/regency/endpoints?app=ID`, which is open to all who
/// may see the app.
pub(super) fn section(context: &PageContext, app: &PathId) -> Markup {
    let has_acls = context.rights.has_acls();
    // The section lists no masters, so the snapshot needs none.
    let masters = Vec::new();
    let snapshot = Snapshot::new(
        context.index,
        context.catalog.clone(),
        masters,
        has_acls,
        context.endpoint_cache.as_ref(),
    );
    let addresses = addresses_by_title(&snapshot.list_of_app(app));
    let entries = addresses
        .iter()
        .map(|(title, addresses)| (title.as_str(), address_list(addresses)));
    html! {
        @if !addresses.is_empty() {
            section #endpoints { h2 { "Endpoints" } div.card { (definition_list(entries.collect())) } }
        }
    }
}

fn address_list(addresses: &[String]) -> Markup {
    html! {
        @for address in addresses.iter().take(ADDRESSES_MAX) { div { code { (clip_name(address)) } } }
        @if addresses.len() > ADDRESSES_MAX { (addresses.len() - ADDRESSES_MAX) " more" }
    }
}

fn addresses_by_title(list: &EndpointList) -> BTreeMap<String, Vec<String>> {
    let mut addresses = BTreeMap::<String, Vec<String>>::new();
    let mut add =
        |title: &str, address| addresses.entry(title.to_owned()).or_default().push(address);
    for endpoint in &list.endpoints {
        if let Some(ip) = endpoint.address
            && let Some(port) = endpoint.port
        {
            add(
                &port_title(endpoint),
                SocketAddr::from((ip, port)).to_string(),
            );
        }
    }
    for name in list.apps.iter().flat_map(|app| &app.dns_names) {
        add("DNS name", format!("{name}.marathon.mesos"));
    }
    for route in list.apps.iter().flat_map(|app| &app.routes) {
        if let Some(rule) = route.settings["rule"].as_str() {
            let is_closed = route.name.ends_with("~closed");
            add(
                if is_closed { "Closed route" } else { "Route" },
                rule.to_owned(),
            );
        }
    }
    for stable_port in &list.stable_ports {
        let (kind, address) = match &stable_port.vip {
            None => ("Stable port", format!("127.0.0.1:{}", stable_port.port)),
            Some(Vip::Named { name, port, .. }) => (
                "VIP",
                format!("{name}.marathon.l4lb.thisdcos.directory:{port}"),
            ),
            Some(Vip::Numeric { address, port }) => ("VIP", format!("{address}:{port}")),
        };
        let port_name = stable_port
            .backends
            .first()
            .map_or("", |backend| &backend.port_name);
        add(&format!("{kind} to {port_name}"), address);
    }
    addresses
}

fn port_title(endpoint: &Endpoint) -> String {
    let mut title = match &endpoint.port_name {
        Some(name) => format!("Port {name}"),
        None => format!("Port at index {}", endpoint.port_index),
    };
    if endpoint.protocol.as_deref() == Some("udp") {
        title += "/udp";
    }
    if !endpoint.serving {
        title += ", not serving";
    }
    title
}
