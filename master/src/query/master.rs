//! The `MasterInfo` of the leader, and the identity of the master that answers.

use std::net::{IpAddr, Ipv4Addr};

use regency_state::MasterInfo;
use regency_types::WallTime;
use regency_wire::v1::master_info::Capability;
use regency_wire::v1::master_info::capability::Type;
use regency_wire::v1::{self, Address};

use super::offer::split_address;
use super::{MESOS_VERSION, MasterIdentity, View};

/// This master's values of `MasterInfo.Capability`.
pub(crate) const CAPABILITIES: [Type; 2] = [Type::AgentUpdate, Type::AgentDraining];

/// The `MasterInfo` of the leader of the newest term.
///
/// `None` before the first election.
#[must_use]
pub fn leader(view: &View<'_>) -> Option<v1::MasterInfo> {
    // This master does not know the fault domains of other masters.
    let domain = if view.local.is_leader {
        view.identity.domain.as_ref()
    } else {
        None
    };
    view.state.term().map(|term| info(&term.master, domain))
}

/// A master as messages name it: the one form for SUBSCRIBED events, GET_MASTER and `/state`.
#[must_use]
pub fn info(master: &MasterInfo, domain: Option<&v1::DomainInfo>) -> v1::MasterInfo {
    let (host, port) = split_address(&master.http);
    let ip = host.parse::<IpAddr>().ok();
    v1::MasterInfo {
        id: process_id(master),
        ip: match ip {
            Some(IpAddr::V4(ip)) => ipv4_as_number(ip),
            // This field holds only IPv4, as in Mesos; `address` holds any address.
            Some(IpAddr::V6(_)) | None => 0,
        },
        port: u32::from(port),
        pid: Some(pid(&master.http)),
        hostname: Some(master.hostname.clone()),
        version: Some(MESOS_VERSION.to_owned()),
        address: Some(Address {
            hostname: Some(master.hostname.clone()),
            ip: ip.map(|ip| ip.to_string()),
            port: i32::from(port),
        }),
        domain: domain.cloned(),
        capabilities: CAPABILITIES
            .iter()
            .map(|capability| Capability {
                r#type: Some(*capability as i32),
            })
            .collect(),
    }
}

/// The id of a run of a master's process, as text.
#[must_use]
pub fn process_id(master: &MasterInfo) -> String {
    uuid::Uuid::from_u128(master.process)
        .hyphenated()
        .to_string()
}

/// The name of a master as a libprocess actor, by which older clients know it.
pub(crate) fn pid(address: &str) -> String {
    format!("master@{address}")
}

/// Returns the libprocess pid of the responding master.
pub(crate) fn own_pid(identity: &MasterIdentity) -> String {
    pid(&std::net::SocketAddr::new(identity.ip, identity.port).to_string())
}

/// Returns the election time of the responding master; `None` if it is not the leader.
pub(crate) fn own_election_time(view: &View<'_>) -> Option<WallTime> {
    let term = view.state.term()?;
    view.local.is_leader.then_some(term.wall)
}

/// The four bytes of an address in network order, read as a little-endian number: what Mesos
/// puts into a field that is a plain number.
fn ipv4_as_number(ip: Ipv4Addr) -> u32 {
    u32::from_le_bytes(ip.octets())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_packed_as_mesos_packs_it() {
        // Of the golden capture of a master on the loopback address.
        assert_eq!(ipv4_as_number(Ipv4Addr::LOCALHOST), 16_777_343);
    }
}
