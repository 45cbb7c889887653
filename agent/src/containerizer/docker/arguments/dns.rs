//! DNS options of `docker create`, for tasks that set none themselves (`--default-container-dns`).

use regency_wire::v1::container_info::docker_info::Network;

use super::parameters::Parameters;
use crate::flags::{ContainerDns, Dns, NetworkMode};

/// Client options that configure DNS.
const OPTIONS: [&str; 4] = ["--dns=", "--dns-search=", "--dns-opt=", "--dns-option="];

/// The options for a container in `network`, which Docker knows as `name`.
pub(super) fn options(
    dns: Option<&ContainerDns>,
    network: Network,
    name: &str,
    parameters: &Parameters,
) -> Vec<String> {
    let is_dns_option = |option: &String| OPTIONS.iter().any(|dns| option.starts_with(dns));
    let Some(dns) = dns else {
        return Vec::new();
    };
    if parameters.options.iter().any(is_dns_option) {
        return Vec::new();
    }
    let Some(settings) = settings_for_network(dns, network, name) else {
        return Vec::new();
    };
    let servers = settings.nameservers.iter().map(|ip| format!("--dns={ip}"));
    let search = settings
        .search
        .iter()
        .map(|name| format!("--dns-search={name}"));
    let options = settings
        .options
        .iter()
        .map(|entry| format!("--dns-opt={entry}"));
    servers.chain(search).chain(options).collect()
}

/// The last entry that matches a network. A user-defined network without an entry gets the one that has no name.
fn settings_for_network<'a>(
    dns: &'a ContainerDns,
    network: Network,
    name: &str,
) -> Option<&'a Dns> {
    let find = |mode: NetworkMode, name: Option<&str>| {
        let mut entries = dns.docker.iter();
        entries.rfind(|entry| entry.network_mode == mode && entry.network_name.as_deref() == name)
    };
    let entry = match network {
        Network::Bridge => dns
            .docker
            .iter()
            .rfind(|entry| entry.network_mode == NetworkMode::Bridge),
        Network::User => {
            find(NetworkMode::User, Some(name)).or_else(|| find(NetworkMode::User, None))
        }
        Network::Host | Network::None => None,
    };
    entry.map(|entry| &entry.dns)
}
