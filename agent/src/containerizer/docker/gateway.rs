//! The gateway of a Docker network, at which its containers reach stable ports and VIPs.
//!
//! The *discovery* is the `regency discovery` process on the agent's machine. It forwards connections to apps from
//! fixed local ports (*stable ports*) and virtual IP addresses (*VIPs*). The *upstreams* of a task are the apps that it
//! calls through stable ports. A *gateway* is this machine's address on a Docker bridge, such as 172.17.0.1. A
//! container on a bridge cannot reach the host's loopback, so its `<UPSTREAM>_HOST` variables name the gateway.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use regency_forwarder::link::Gateway;
use regency_wire::upstreams::{BoundUpstreams, LOOPBACK_HOST};
use serde::Deserialize;

use super::arguments::{Arguments, Secrets};
use crate::containerizer::discovery::DiscoveryClient;
use crate::shim::docker::client::CallError;
use crate::shim::docker::spec::DockerClient;

#[derive(Debug, thiserror::Error)]
enum GatewayError {
    #[error(
        "upstreams need the host's network or a bridge with an IPv4 gateway on the agent's machine; Docker network \
         {0:?} is neither"
    )]
    Unsupported(String),
    #[error(transparent)]
    Inspect(#[from] CallError),
    #[error("unexpected output of 'docker network inspect'")]
    Output(#[from] serde_json::Error),
    #[error("cannot list the addresses of this machine")]
    Interfaces(#[from] nix::Error),
}

/// A part of `Network` in Docker's Engine API.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Network {
    driver: String,
    #[serde(rename = "IPAM")]
    ipam: Ipam,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Ipam {
    config: Option<Vec<Pool>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Pool {
    subnet: String,
    gateway: String,
}

impl Network {
    /// Finds the gateway among the addresses of this machine. Docker 20.10 names none for a network that was created
    /// with only `--subnet`.
    fn gateway(&self, local: &[Ipv4Addr]) -> Option<Gateway> {
        if self.driver != "bridge" {
            return None;
        }
        let pools = self.ipam.config.as_ref()?;
        pools.iter().find_map(|pool| {
            let subnet: Ipv4Net = pool.subnet.parse().ok()?;
            let named: Option<Ipv4Addr> = pool.gateway.parse().ok();
            let mut in_subnet = local.iter().filter(|&address| subnet.contains(address));
            let address = match named {
                Some(named) => in_subnet.find(|&&address| address == named)?,
                None => in_subnet.next()?,
            };
            Some(Gateway(Ipv4Net::new_assert(*address, subnet.prefix_len())))
        })
    }
}

/// Looks up the gateway of a Docker network; `None` for the host's network, which needs none.
async fn find_gateway(
    docker: &DockerClient,
    network: &str,
) -> Result<Option<Gateway>, GatewayError> {
    let unsupported = || GatewayError::Unsupported(network.to_owned());
    let name = match network {
        "host" => return Ok(None),
        "default" => "bridge",
        name if name == "none" || name.starts_with("container:") => return Err(unsupported()),
        name => name,
    };
    let output = docker.call(["network", "inspect", "--", name]).await?;
    let [inspected]: [Network; 1] = serde_json::from_slice(&output)?;
    let interfaces = nix::ifaddrs::getifaddrs()?;
    let local = interfaces.filter_map(|it| Some(it.address?.as_sockaddr_in()?.ip()));
    inspected
        .gateway(&Vec::from_iter(local))
        .map(Some)
        .ok_or_else(unsupported)
}

/// Stands for the address of upstreams in the expanded texts of a container, until its network is known. It has a
/// noncharacter of Unicode, which no text is meant to have.
pub(crate) const UPSTREAM_HOST_MARK: &str = "\u{FDD0}upstream-host";

/// Gives the variables of a container's config files the address at which it reaches its upstreams.
///
/// # Errors
/// When the network has no gateway.
pub(crate) async fn set_upstream_hosts(
    docker: &DockerClient,
    network: &str,
    upstreams: &BoundUpstreams,
    variables: &mut BTreeMap<String, String>,
) -> anyhow::Result<()> {
    if upstreams.is_empty() {
        return Ok(());
    }
    let gateway = find_gateway(docker, network).await?;
    for name in upstreams.keys() {
        variables.insert(format!("{name}_HOST"), UPSTREAM_HOST_MARK.to_owned());
    }
    replace_marks(variables.values_mut(), gateway);
    Ok(())
}

fn replace_marks<'a>(texts: impl Iterator<Item = &'a mut String>, gateway: Option<Gateway>) {
    let host = gateway.map_or_else(|| LOOPBACK_HOST.to_owned(), |it| it.address().to_string());
    for text in texts {
        *text = text.replace(UPSTREAM_HOST_MARK, &host);
    }
}

/// Asks the discovery to listen at the gateway of `network`, if it has one. Logs a warning and returns false if that
/// failed.
pub(crate) async fn register_with_discovery(
    discovery: &DiscoveryClient,
    docker: &DockerClient,
    network: &str,
) -> bool {
    let result = match find_gateway(docker, network).await {
        Ok(Some(gateway)) => discovery
            .add_gateway(gateway)
            .await
            .map_err(anyhow::Error::from),
        Ok(None) | Err(GatewayError::Unsupported(_)) => Ok(()),
        Err(error) => Err(error.into()),
    };
    if let Err(error) = &result {
        tracing::warn!(
            network,
            error = format!("{error:#}"),
            "cannot open stable ports and VIPs to a Docker network"
        );
    }
    result.is_ok()
}

/// Waits until a container can reach its upstreams, and returns its arguments and secrets with their address.
///
/// # Errors
/// When the gateway is not found, or the discovery does not confirm the ports. Never without upstreams.
pub(super) async fn connect_upstreams(
    discovery: &DiscoveryClient,
    docker: &DockerClient,
    arguments: &Arguments,
    upstreams: &BoundUpstreams,
) -> anyhow::Result<(Vec<String>, Secrets)> {
    let mut list = arguments.list.clone();
    let mut secrets = arguments.secrets.clone();
    if !upstreams.is_empty() {
        let gateway = find_gateway(docker, &arguments.network).await?;
        discovery.confirm_ports(upstreams, gateway).await?;
        replace_marks(list.iter_mut().chain(secrets.texts_mut()), gateway);
        if let Some(gateway) = gateway {
            for name in upstreams.keys() {
                replace_host(&mut list, name, gateway);
            }
        }
    } else if discovery.has_vips() {
        register_with_discovery(discovery, docker, &arguments.network).await;
    }
    Ok((list, secrets))
}

fn replace_host(arguments: &mut [String], upstream: &str, gateway: Gateway) {
    let loopback = format!("--env={upstream}_HOST={LOOPBACK_HOST}");
    if let Some(option) = arguments.iter_mut().find(|it| **it == loopback) {
        *option = format!("--env={upstream}_HOST={}", gateway.address());
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::containerizer::docker::arguments::EnvOptions;

    #[test]
    fn the_gateway_is_the_address_of_this_machine_on_a_bridge() {
        let local = [Ipv4Addr::LOCALHOST, Ipv4Addr::new(172, 18, 0, 1)];
        for (driver, pools, is_found) in [
            (
                "bridge",
                json!([{"Subnet": "172.18.0.0/16", "Gateway": "172.18.0.1"}]),
                true,
            ),
            (
                "bridge",
                json!([{"Subnet": "fd00::/64"}, {"Subnet": "172.18.0.0/16"}]),
                true,
            ),
            (
                "bridge",
                json!([{"Subnet": "172.18.0.0/16", "Gateway": "172.18.0.9"}]),
                false,
            ),
            ("macvlan", json!([{"Subnet": "172.18.0.0/16"}]), false),
            ("bridge", json!(null), false),
        ] {
            let network = json!({"Driver": driver, "IPAM": {"Config": pools}});
            let gateway = Network::deserialize(&network)
                .unwrap()
                .gateway(&local)
                .map(String::from);
            assert_eq!(
                gateway.as_deref(),
                is_found.then_some("172.18.0.1/16"),
                "{network}"
            );
        }
    }

    #[test]
    fn only_the_hosts_of_upstreams_become_the_gateway() {
        let mut variables = EnvOptions::default();
        for name in ["BIND_HOST", "DB_HOST"] {
            variables.add(name.to_owned(), LOOPBACK_HOST.to_owned(), false);
        }
        replace_host(
            &mut variables.options,
            "DB",
            Gateway("172.18.0.1/16".parse().unwrap()),
        );
        assert_eq!(
            variables.options,
            ["--env=BIND_HOST=127.0.0.1", "--env=DB_HOST=172.18.0.1"]
        );
    }
}
