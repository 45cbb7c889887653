//! The IP address that this master advertises to clients.
//!
//! `--peers` may contain host names, but many Mesos clients connect only to the numeric address in `MasterInfo`. So
//! each master resolves its own address at start-up and records it in the entry that begins its term; all masters then
//! return the same address.

use std::net::{IpAddr, ToSocketAddrs};

use crate::flags::{MasterFlags, Peer};

/// The address of this master; `None` if it cannot be determined.
pub(crate) fn resolve(flags: &MasterFlags, this_peer: &Peer) -> Option<IpAddr> {
    if let Some(ip) = flags.advertise_ip {
        return Some(ip);
    }
    if let Ok(ip) = this_peer.host.parse() {
        return Some(ip);
    }
    let addresses = (this_peer.host.as_str(), this_peer.http).to_socket_addrs();
    let addresses = addresses.map_or_else(
        |error| {
            tracing::warn!(host = this_peer.host, %error, "cannot resolve own hostname");
            Vec::new()
        },
        |addresses| addresses.map(|address| address.ip()).collect(),
    );
    let ip = best_address(&addresses, flags.ip);
    if ip.is_none_or(|ip| ip.is_loopback()) && this_peer.host != "localhost" {
        tracing::warn!(
            host = this_peer.host,
            ?ip,
            "own hostname resolves to a loopback address, so clients on other machines cannot reach this master by IP; set --advertise-ip"
        );
    }
    ip
}

/// Chooses the best of the addresses that a host name resolves to. Many machines map their own name to a loopback
/// address, which other hosts cannot use.
fn best_address(addresses: &[IpAddr], listen: IpAddr) -> Option<IpAddr> {
    let listen = Some(listen).filter(|ip| !ip.is_unspecified());
    let is_external = |ip: &&IpAddr| !ip.is_loopback();
    // IPv4 is preferred: `MasterInfo.ip`, which clients read first, cannot hold IPv6.
    let ipv4 = addresses.iter().filter(is_external).find(|ip| ip.is_ipv4());
    let best = ipv4.or_else(|| addresses.iter().find(is_external)).copied();
    best.or(listen).or_else(|| addresses.first().copied())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_that_others_can_reach_is_preferred() {
        let ip = |text: &str| text.parse::<IpAddr>().expect("an address");
        for (found, listen, chosen) in [
            (vec!["10.0.0.1"], "0.0.0.0", Some("10.0.0.1")),
            (vec!["fd00::1", "10.0.0.1"], "::", Some("10.0.0.1")),
            (vec!["::1", "fd00::1"], "::", Some("fd00::1")),
            (vec!["127.0.1.1"], "10.0.0.2", Some("10.0.0.2")),
            (vec!["127.0.1.1"], "0.0.0.0", Some("127.0.1.1")),
            // Behind a mapped port, other hosts cannot use the listener's address.
            (vec!["192.0.2.1"], "10.0.0.2", Some("192.0.2.1")),
            (vec![], "10.0.0.2", Some("10.0.0.2")),
            (vec![], "0.0.0.0", None),
        ] {
            let addresses: Vec<IpAddr> = found.iter().map(|text| ip(text)).collect();
            assert_eq!(
                best_address(&addresses, ip(listen)),
                chosen.map(ip),
                "{found:?}"
            );
        }
    }
}
