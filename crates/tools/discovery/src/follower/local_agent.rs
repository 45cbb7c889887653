//! The search for an agent of this machine among the hosts of a cluster.

use std::net::IpAddr;

use nix::ifaddrs::getifaddrs;
use nix::unistd::gethostname;
use regency_api::endpoints::HostKind;

use crate::table::Table;

/// Whether the table has an agent with the name, or at an address, of this machine.
pub(super) fn is_listed_in(table: &Table) -> nix::Result<bool> {
    let name = gethostname()?;
    let addresses: Vec<IpAddr> = getifaddrs()?
        .filter_map(|interface| {
            let address = interface.address?;
            let v4 = address.as_sockaddr_in().map(|it| it.ip().into());
            v4.or_else(|| address.as_sockaddr_in6().map(|it| it.ip().into()))
        })
        .collect();
    let mut agents = table.hosts.iter().filter(|it| it.kind == HostKind::Agent);
    Ok(agents.any(|agent| match agent.address.parse::<IpAddr>() {
        Ok(ip) => ip.is_loopback() || addresses.contains(&ip),
        Err(_) => name == agent.address.as_str() || name == agent.name.as_str(),
    }))
}
