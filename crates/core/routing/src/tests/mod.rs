//! Tests through the public interface, on a registry that is used as the masters use it.

mod isolation;
mod marathon_lb;
mod names;
mod owners;
mod traefik;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_api::endpoints::{Endpoint, PublishedApp};
use serde_json::Value;

use crate::{
    AppRouting, LabelledApp, LabelledPort, NameOwner, NameRegistry, Publication, traefik_document,
};

const PORTS: [(Option<&str>, u16, &[&str]); 3] = [
    (Some("web"), 80, &["tcp"]),
    (None, 9000, &["tcp"]),
    (Some("dns"), 53, &["udp"]),
];

/// Reads `KEY=VALUE; ...`, where `R.`, `S.` and `M.` abbreviate the sections of HTTP. `VIP_n` goes to port n.
fn routing(id: &str, text: &str) -> AppRouting {
    let mut labels = BTreeMap::new();
    let mut port_labels = vec![BTreeMap::new(); PORTS.len()];
    for label in text
        .split(';')
        .map(str::trim)
        .filter(|label| !label.is_empty())
    {
        let (key, value) = label.split_once('=').unwrap();
        let key = match key.split_once('.') {
            Some(("R", rest)) => format!("traefik.http.routers.{rest}"),
            Some(("S", rest)) => format!("traefik.http.services.{rest}"),
            Some(("M", rest)) => format!("traefik.http.middlewares.{rest}"),
            _ => key.to_owned(),
        };
        let target = match key.strip_prefix("VIP_") {
            Some(index) => &mut port_labels[index.parse::<usize>().unwrap()],
            None => &mut labels,
        };
        target.insert(key, value.to_owned());
    }
    let ports: Vec<_> = PORTS
        .into_iter()
        .zip(&port_labels)
        .map(|((name, container_port, protocols), labels)| LabelledPort {
            name,
            container_port,
            host_port: 0,
            service_port: 10_000 + container_port,
            protocols,
            labels,
        })
        .collect();
    AppRouting::read(&LabelledApp {
        id,
        labels: &labels,
        ports: &ports,
    })
}

fn owner(role: &str) -> NameOwner {
    NameOwner {
        role: role.to_owned(),
        user: "app".to_owned(),
    }
}

/// The endpoints of a serving task at 127.0.0.`host`, from port 31000.
fn instance(host: u8) -> Vec<Endpoint> {
    (0..)
        .zip(PORTS)
        .map(|(port_index, (name, _, protocols))| Endpoint {
            port_name: name.map(str::to_owned),
            port_index,
            address: Some([127, 0, 0, host].into()),
            port: Some(31_000 + port_index),
            protocol: Some(protocols[0].to_owned()),
            serving: true,
            task: format!("task-{host}"),
            ..Endpoint::default()
        })
        .collect()
}

#[derive(Default)]
struct Cluster {
    registry: NameRegistry,
    endpoints: BTreeMap<String, Vec<Endpoint>>,
    is_unrestricted: bool,
}

impl Cluster {
    /// With the app `/shop/web` of the role `shop`.
    fn with_app(labels: &str) -> Self {
        let mut cluster = Self::default();
        cluster.apply("/shop/web", "shop", labels);
        cluster
    }

    fn apply(&mut self, id: &str, role: &str, labels: &str) -> BTreeSet<String> {
        let withheld = self
            .registry
            .entries_to_withhold(id, &owner(role), &routing(id, labels));
        self.load(id, role, labels, withheld.clone());
        withheld
    }

    fn load(&mut self, id: &str, role: &str, labels: &str, withheld: BTreeSet<String>) {
        self.registry
            .insert(id, owner(role), Arc::new(routing(id, labels)), withheld);
        let host = u8::try_from(self.endpoints.len() + 1).unwrap();
        self.endpoints
            .entry(id.to_owned())
            .or_insert(instance(host));
    }

    fn publish(&self, id: &str) -> Publication {
        self.registry.publish(id, self.is_unrestricted)
    }

    fn problems(&self, id: &str) -> String {
        self.publish(id).problems.join("\n")
    }

    fn document(&self) -> Value {
        let apps: Vec<_> = self
            .endpoints
            .keys()
            .map(|id| PublishedApp {
                id: id.clone(),
                dns_names: Vec::new(),
                routes: self.publish(id).routes,
            })
            .collect();
        traefik_document(apps.iter(), |id| self.endpoints[id].iter())
    }

    fn routers(&self) -> Value {
        self.document()["http"]["routers"].clone()
    }

    fn balancer(&self, service: &str) -> Value {
        self.document()["http"]["services"][service]["loadBalancer"].clone()
    }
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in {text:?}");
}
