//! A simulated client, which follows the published names, stable ports and routes to the processes of the machines.

use std::cmp::Reverse;
use std::net::{Ipv4Addr, SocketAddr};

use prost::Message as _;
use regency_api::endpoints::{Endpoint, EndpointList, StablePort};
use regency_routing::traefik_document;
use regency_wire::v1::TaskInfo;
use serde_json::Value;

use super::definitions::{AppName, AppSpec};
use super::machine::{Machine, Process};
use super::world::World;

/// The end of one connection.
pub(super) struct Target<'a> {
    pub(super) machine: &'a Machine,
    /// `None` if nothing listens there.
    pub(super) process: Option<&'a Process>,
    /// Whether port, scheme and health check suit the process.
    pub(super) is_called_right: bool,
}

/// What a proxy does with a request.
pub(super) struct Route<'a> {
    pub(super) needs_password: bool,
    /// Whether the router is that of a version whose other routes are not published.
    pub(super) is_kept: bool,
    pub(super) targets: Vec<Target<'a>>,
}

pub(super) struct Client<'a> {
    world: &'a World,
    pub(super) list: EndpointList,
    /// Traefik's configuration.
    document: Value,
}

impl<'a> Client<'a> {
    pub(super) fn new(world: &'a World, mut list: EndpointList) -> Self {
        // Simulated agents have names for addresses. Here the address is the position of the machine.
        for endpoint in &mut list.endpoints {
            let agent = world
                .masters
                .state
                .agents()
                .find(|it| it.id.as_str() == endpoint.agent);
            let position = world
                .machines
                .iter()
                .rposition(|it| agent.is_some_and(|agent| agent.spec.hostname == it.name));
            endpoint.address = position.map(|it| Ipv4Addr::from(it as u32).into());
        }
        let endpoints = &list.endpoints;
        let document = traefik_document(list.apps.iter(), |app| {
            endpoints
                .iter()
                .filter(move |it| it.app.as_deref() == Some(app))
        });
        Self {
            world,
            list,
            document,
        }
    }

    /// By the SRV record of the app's port `main`.
    pub(super) fn by_name(&self, app: AppName) -> Vec<Target<'a>> {
        let name = format!("{}.shop", app.word());
        let named = self
            .list
            .apps
            .iter()
            .filter(|it| it.dns_names.contains(&name));
        named
            .flat_map(|it| self.connect(&it.id, "main", |_| true))
            .collect()
    }

    pub(super) fn by_stable_port(&self, port: &StablePort) -> Vec<Target<'a>> {
        let backends = port.backends.iter();
        backends
            .flat_map(|it| self.connect(&it.app, &it.port_name, |it| it.role == port.role))
            .collect()
    }

    /// The routers that match a request, by their priority, which is the length of the rule by default, as in Traefik.
    pub(super) fn routes(&self, host: &str, path: &str) -> Vec<Route<'a>> {
        let http = &self.document["http"];
        let routers = http["routers"]
            .as_object()
            .into_iter()
            .flat_map(|it| it.iter());
        let mut matching: Vec<_> = routers
            .filter_map(|(name, router)| {
                let rule = router["rule"].as_str()?;
                let prefix = rule
                    .split_once("PathPrefix(`")
                    .and_then(|it| it.1.split_once('`'));
                let matches = rule.contains(&format!("Host(`{host}`)"))
                    && prefix.is_none_or(|it| path.starts_with(it.0));
                let priority = router["priority"].as_u64().unwrap_or(rule.len() as u64);
                matches.then_some((Reverse(priority), name, router))
            })
            .collect();
        matching.sort_by_key(|it| it.0);
        let routes = matching.into_iter().map(|(_, name, router)| {
            let balancer = &http["services"][router["service"].as_str().unwrap()]["loadBalancer"];
            let servers = balancer["servers"].as_array().into_iter().flatten();
            Route {
                needs_password: router["middlewares"].is_array(),
                is_kept: name.contains("~kept"),
                targets: servers
                    .map(|it| self.request(it["url"].as_str().unwrap(), balancer))
                    .collect(),
            }
        });
        routes.collect()
    }

    /// Whether the routes of this release are the published ones of its app.
    pub(super) fn has_routes_of(&self, release: &AppSpec) -> bool {
        !self.routes(&release.own_host(), "/").is_empty()
    }

    fn request(&self, url: &str, balancer: &Value) -> Target<'a> {
        let (scheme, address) = url.split_once("://").unwrap();
        let health_path = balancer["healthCheck"]["path"].as_str();
        self.target(address.parse().unwrap(), |process, port| {
            process.app().is_some_and(|it| {
                it.page_port() == port
                    && it.scheme() == scheme
                    && health_path.is_none_or(|path| path == it.health_path())
            })
        })
    }

    fn connect(
        &self,
        app: &str,
        port: &str,
        is_allowed: impl Fn(&Endpoint) -> bool,
    ) -> Vec<Target<'a>> {
        let endpoints = self.list.endpoints.iter();
        endpoints
            .filter(|it| {
                it.serving && it.app.as_deref() == Some(app) && it.is_port(port) && is_allowed(it)
            })
            .filter_map(|it| {
                Some(
                    self.target(SocketAddr::new(it.address?, it.port?), |_, port| {
                        port == "main"
                    }),
                )
            })
            .collect()
    }

    /// `suits` gets the process that listens at an address, and the name of that port.
    fn target(&self, address: SocketAddr, suits: impl Fn(&Process, &str) -> bool) -> Target<'a> {
        let SocketAddr::V4(address) = address else {
            unreachable!("positions are IPv4 addresses");
        };
        let machine = &self.world.machines[address.ip().to_bits() as usize];
        let listener = machine.alive().find_map(|process| {
            let ports = TaskInfo::decode(process.spec.info.clone())
                .unwrap()
                .discovery?
                .ports?
                .ports;
            Some((
                process,
                ports
                    .into_iter()
                    .find(|it| it.number == u32::from(address.port()))?
                    .name?,
            ))
        });
        Target {
            machine,
            is_called_right: listener
                .as_ref()
                .is_some_and(|(process, port)| suits(process, port)),
            process: listener.map(|it| it.0),
        }
    }
}
