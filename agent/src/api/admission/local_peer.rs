//! Detection of connections from this host or one of its Docker containers.

use std::net::IpAddr;

use nix::ifaddrs::getifaddrs;
use nix::sys::socket::SockaddrStorage;

/// Whether `peer` is an address of this host, or is in one of its Docker networks. Interfaces change, so the kernel is
/// queried whenever `peer` is neither loopback nor the agent's `own` address.
pub(super) fn is_local(peer: IpAddr, own: IpAddr) -> bool {
    let peer = peer.to_canonical();
    if peer.is_loopback() || peer == own {
        return true;
    }
    let mut interfaces = match getifaddrs() {
        Ok(interfaces) => interfaces,
        Err(error) => {
            tracing::warn!(%error, %peer, "cannot list network interfaces; taking the peer for another machine");
            return false;
        }
    };
    interfaces.any(|interface| {
        let (Some(address), Some(mask)) = (ip(interface.address), ip(interface.netmask)) else {
            return false;
        };
        covers(&interface.interface_name, address, mask, peer)
    })
}

fn ip(address: Option<SockaddrStorage>) -> Option<IpAddr> {
    let address = address?;
    let v4 = address.as_sockaddr_in().map(|v4| v4.ip().into());
    v4.or_else(|| address.as_sockaddr_in6().map(|v6| v6.ip().into()))
}

/// Whether `peer` is local by this interface: in its subnet for a Docker bridge, and otherwise its own address.
fn covers(interface: &str, address: IpAddr, mask: IpAddr, peer: IpAddr) -> bool {
    use IpAddr::{V4, V6};
    if !is_docker_bridge(interface) {
        return address == peer;
    }
    match (address, mask, peer) {
        (V4(address), V4(mask), V4(peer)) => address & mask == peer & mask,
        // Every link has the same link-local network.
        (V6(address), V6(mask), V6(peer)) => {
            !peer.is_unicast_link_local() && address & mask == peer & mask
        }
        _ => false,
    }
}

/// `docker0`, or `br-` and the short id of a network. Other bridges may lead to other machines.
fn is_docker_bridge(interface: &str) -> bool {
    let is_id = |id: &str| id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    interface == "docker0" || interface.strip_prefix("br-").is_some_and(is_id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_are_local_only_behind_a_bridge_of_docker() {
        let ip = |text: &str| text.parse().expect("an address");
        let v4 = "255.255.255.0";
        let v6 = "ffff:ffff:ffff:ffff::";
        for (interface, address, mask, peer, expected) in [
            ("eth0", "192.0.2.1", v4, "192.0.2.1", true),
            ("eth0", "192.0.2.1", v4, "192.0.2.2", false),
            ("br-lan", "192.0.2.1", v4, "192.0.2.2", false),
            ("docker0", "192.0.2.1", v4, "192.0.2.2", true),
            ("docker0", "192.0.2.1", v4, "198.51.100.2", false),
            ("br-0123456789ab", "2001:db8::1", v6, "2001:db8::2", true),
            ("docker0", "fe80::1", v6, "fe80::2", false),
        ] {
            assert_eq!(
                covers(interface, ip(address), ip(mask), ip(peer)),
                expected,
                "{peer} at {interface}"
            );
        }
        assert!(is_local(ip("::ffff:127.0.0.1"), ip("192.0.2.1")));
    }
}
