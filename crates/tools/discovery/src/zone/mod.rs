//! The records of Mesos-DNS and DC/OS.
//!
//! A task has about twenty records. They are not stored: a name is taken apart, and its parts are looked up in the table.

mod cluster;
mod listing;
mod records;
mod task_ports;
mod tasks;

use std::net::{IpAddr, Ipv4Addr};

use imbl::OrdMap;
use regency_api::endpoints::Vip;

pub(crate) use self::records::{Records, SrvRecord};
use crate::labels::strip_domain;
use crate::table::Table;

pub(crate) const MESOS: &str = "mesos";
const DCOS: &str = "thisdcos.directory";
const VIPS: &str = "marathon.l4lb.thisdcos.directory";
/// The longest name as text (RFC 1035, 2.3.4). A lookup over HTTP can ask for a longer one.
pub(crate) const NAME_BYTES_MAX: usize = 253;
/// The fields of the SOA record, with the defaults of Mesos-DNS (`records/config.go`).
pub(crate) const NAME_SERVER: &str = "ns1.mesos.";
pub(crate) const MAILBOX: &str = "root.ns1.mesos.";
pub(crate) const REFRESH_SECONDS: i32 = 60;
pub(crate) const RETRY_SECONDS: i32 = 600;
pub(crate) const EXPIRE_SECONDS: i32 = 86_400;

/// The addresses of the host names among a table's hosts.
pub(crate) type ResolvedHosts = OrdMap<String, Vec<IpAddr>>;

/// A domain in which tasks have names. It decides which of their addresses is meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TaskDomain {
    Slave,
    Mesos,
    AgentIp,
    AutoIp,
    ContainerIp,
}

impl TaskDomain {
    /// A subdomain comes before its parent.
    const ALL: [Self; 5] = [
        Self::Slave,
        Self::Mesos,
        Self::AgentIp,
        Self::AutoIp,
        Self::ContainerIp,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Slave => "slave.mesos",
            Self::Mesos => MESOS,
            Self::AgentIp => "agentip.dcos.thisdcos.directory",
            Self::AutoIp => "autoip.dcos.thisdcos.directory",
            Self::ContainerIp => "containerip.dcos.thisdcos.directory",
        }
    }
}

/// The top of the zone that a name is in, if it is one of ours.
pub(crate) fn apex(name: &str) -> Option<&'static str> {
    [MESOS, DCOS]
        .into_iter()
        .find(|apex| strip_domain(name, apex).is_some())
}

/// The data from which DNS records are computed. Names are [normalized](crate::labels::normalize).
pub(crate) struct Zone<'a> {
    pub(crate) table: &'a Table,
    pub(crate) resolved_hosts: &'a ResolvedHosts,
    /// The addresses of this server.
    pub(crate) own_addresses: &'a [IpAddr],
    pub(crate) vip_address: &'a dyn Fn(&Vip) -> Option<Ipv4Addr>,
}

impl<'a> Zone<'a> {
    /// The log index; serial numbers wrap around (RFC 1982).
    pub(crate) fn serial(&self) -> u32 {
        self.table.index as u32
    }

    pub(crate) fn lookup(&self, name: &'a str) -> Records<'a> {
        let mut records = Records::default();
        if name.len() > NAME_BYTES_MAX {
            return records;
        }
        if let Some(prefix) = strip_domain(name, MESOS) {
            self.add_cluster_records(prefix, &mut records);
        } else if let Some(prefix) = strip_domain(name, VIPS) {
            self.add_vip_records(prefix, &mut records);
        } else {
            // These have no records, but exist because there are domains below them.
            records.exists = matches!(strip_domain(name, DCOS), Some("" | "dcos" | "l4lb"));
        }
        for domain in TaskDomain::ALL {
            if let Some(prefix) = strip_domain(name, domain.name()) {
                self.add_framework_records(prefix, domain, &mut records);
                self.add_task_records(prefix, domain, &mut records);
                break;
            }
        }
        records.deduplicated()
    }

    /// Adds the addresses of a named virtual IP (VIP). `name` is the part before the domain of VIPs.
    fn add_vip_records(&self, name: &str, records: &mut Records<'a>) {
        let index = &self.table.ports_by_vip_name;
        let ports = index.get(name);
        let addresses = ports
            .iter()
            .filter_map(|port| (self.vip_address)(port.vip.as_ref()?));
        records.addresses.extend(addresses.map(IpAddr::V4));
        records.exists = name.is_empty() || !ports.is_empty() || index.has_names_below(name);
    }
}
