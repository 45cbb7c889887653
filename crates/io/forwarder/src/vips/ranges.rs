//! The address ranges in `--vip-range`: parsing the flag, and finding the address of a VIP in them.
//!
//! A *VIP* is a virtual IP address and port whose connections are forwarded to an app. A *numeric* VIP is given as
//! `IP:PORT`, and must lie in one of the ranges. A *named* VIP is given as `/NAME:PORT`. The masters publish an
//! *offset* for it, and its address is the start of the first range plus that offset.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::str::FromStr;

use ipnet::Ipv4Net;
use regency_api::endpoints::Vip;

/// The longest prefix that the first range may have. Offsets have 16 bits, so a smaller range could not hold them all.
const NAMED_PREFIX_MAX: u8 = 16;
/// "This network", loopback, link-local, and multicast with all above it (RFC 6890).
const RESERVED: [Ipv4Net; 4] = [
    Ipv4Net::new_assert(Ipv4Addr::UNSPECIFIED, 8),
    Ipv4Net::new_assert(Ipv4Addr::new(127, 0, 0, 0), 8),
    Ipv4Net::new_assert(Ipv4Addr::new(169, 254, 0, 0), 16),
    Ipv4Net::new_assert(Ipv4Addr::new(224, 0, 0, 0), 3),
];

#[derive(Debug, thiserror::Error)]
pub(crate) enum RangeError {
    #[error("{0:?} is not an IPv4 range such as 11.0.0.0/8")]
    Syntax(String),
    #[error("{0} does not begin at its first address; write {network}", network = .0.trunc())]
    HostBits(Ipv4Net),
    #[error("{0} overlaps the reserved range {1}")]
    Reserved(Ipv4Net, Ipv4Net),
    #[error("{0} is too small: the first range holds the named VIPs, and must be at least a /16")]
    TooSmall(Ipv4Net),
}

/// At least one range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct VipRanges(Vec<Ipv4Net>);

impl FromStr for VipRanges {
    type Err = RangeError;

    fn from_str(text: &str) -> Result<Self, RangeError> {
        let ranges: Vec<_> = text.split(',').map(parse_range).collect::<Result<_, _>>()?;
        if ranges[0].prefix_len() > NAMED_PREFIX_MAX {
            return Err(RangeError::TooSmall(ranges[0]));
        }
        Ok(Self(ranges))
    }
}

fn parse_range(text: &str) -> Result<Ipv4Net, RangeError> {
    let range: Ipv4Net = text
        .trim()
        .parse()
        .map_err(|_| RangeError::Syntax(text.to_owned()))?;
    if range != range.trunc() {
        return Err(RangeError::HostBits(range));
    }
    match RESERVED
        .iter()
        .find(|it| it.contains(&range) || range.contains(*it))
    {
        Some(&reserved) => Err(RangeError::Reserved(range, reserved)),
        None => Ok(range),
    }
}

impl VipRanges {
    pub(super) fn list(&self) -> &[Ipv4Net] {
        &self.0
    }

    fn contains(&self, address: &Ipv4Addr) -> bool {
        self.0.iter().any(|range| range.contains(address))
    }

    /// `None` for a numeric VIP outside of the ranges.
    pub(crate) fn address(&self, vip: &Vip) -> Option<SocketAddrV4> {
        match *vip {
            Vip::Named { offset, port, .. } => {
                let address = self.0[0].network().to_bits() + u32::from(offset);
                Some(SocketAddrV4::new(address.into(), port))
            }
            Vip::Numeric { address, port } => self
                .contains(&address)
                .then(|| SocketAddrV4::new(address, port)),
        }
    }

    /// Finds an address of this machine in the ranges.
    pub(crate) fn find_local_address(&self) -> io::Result<Option<Ipv4Addr>> {
        let interfaces = nix::ifaddrs::getifaddrs()?;
        let mut addresses = interfaces.filter_map(|it| Some(it.address?.as_sockaddr_in()?.ip()));
        Ok(addresses.find(|address| self.contains(address)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_range_is_refused_with_its_reason() {
        for (text, reason) in [
            ("", "not an IPv4 range"),
            ("11.0.0.0/8,fd00::/8", "\"fd00::/8\" is not"),
            ("11.0.0.1/8", "write 11.0.0.0/8"),
            ("11.0.0.0/17", "at least a /16"),
            ("64.0.0.0/2", "reserved range 127.0.0.0/8"),
        ] {
            let error = text.parse::<VipRanges>().unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
