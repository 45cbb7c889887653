//! The DNS records of masters, agents and the schedulers of frameworks, under the names that Mesos-DNS gives them.
//!
//! The records are not stored. For each queried name, these functions look up the hosts and add their addresses or
//! ports to the answer, `Records`.

use std::sync::Arc;

use regency_api::endpoints::{ClusterHost, HostKind};

use super::records::{Records, SrvRecord, SrvTarget};
use super::{TaskDomain, Zone};

impl<'a> Zone<'a> {
    /// Adds the records of masters, agents or this server. `name` is the part before `.mesos`, such as `leader`.
    pub(super) fn add_cluster_records(&self, name: &str, records: &mut Records<'a>) {
        let hosts = |kind| self.table.hosts.with_kind(kind);
        match name {
            // These have no records, but exist because there are names below them.
            "_tcp" | "_udp" => {}
            "ns1" => records.addresses.extend(self.own_addresses),
            "leader" => self.add_host_addresses(hosts(HostKind::Leader), records),
            "master" => self.add_host_addresses(hosts(HostKind::Master), records),
            "slave" => self.add_host_addresses(hosts(HostKind::Agent), records),
            "_leader._tcp" | "_leader._udp" => {
                add_host_srv_records(hosts(HostKind::Leader), "leader", records)
            }
            "_slave._tcp" => add_host_srv_records(hosts(HostKind::Agent), "slave", records),
            _ => match self.numbered_master(name) {
                Some(master) => self.add_host_addresses([master], records),
                None => return,
            },
        }
        records.exists = true;
    }

    /// `master0` has the lowest node id.
    fn numbered_master(&self, name: &str) -> Option<&'a Arc<ClusterHost>> {
        let number = name.strip_prefix("master")?;
        let position: usize = number.parse().ok()?;
        // `parse` also accepts spellings such as `00` and `+0`, which are not names of the zone.
        if number != position.to_string() {
            return None;
        }
        let mut masters = Vec::from_iter(self.table.hosts.with_kind(HostKind::Master));
        masters.sort_by_key(|master| master.id.parse::<u64>().ok());
        masters.get(position).copied()
    }

    /// Adds the address or port of a scheduler. `name` is the part before `domain`, such as `marathon`.
    pub(super) fn add_framework_records(
        &self,
        name: &'a str,
        domain: TaskDomain,
        records: &mut Records<'a>,
    ) {
        let index = &self.table.hosts.frameworks_by_domain;
        let frameworks = index.get(name);
        let is_domain_itself = name.is_empty();
        // In DNS, a name without records still exists if there are names below it (RFC 8020).
        records.exists |= is_domain_itself || !frameworks.is_empty() || index.has_names_below(name);
        // Schedulers have records only in the domain `mesos`. In other domains, such as `slave.mesos`, a framework's
        // name is only the parent of the names of its tasks.
        if domain == TaskDomain::Mesos {
            self.add_host_addresses(frameworks, records);
            if let Some(framework) = name.strip_prefix("_framework._tcp.") {
                add_host_srv_records(index.get(framework), framework, records);
            }
        }
    }

    pub(super) fn add_host_addresses(
        &self,
        hosts: impl IntoIterator<Item = &'a Arc<ClusterHost>>,
        records: &mut Records<'a>,
    ) {
        for host in hosts.into_iter().filter(|host| !host.address.is_empty()) {
            if let Ok(address) = host.address.parse() {
                records.addresses.push(address);
            } else if let Some(addresses) = self.resolved_hosts.get(&host.address) {
                records.addresses.extend(addresses);
            } else {
                records.has_unresolved_host = true;
            }
        }
    }
}

fn add_host_srv_records<'a>(
    hosts: impl IntoIterator<Item = &'a Arc<ClusterHost>>,
    name: &'a str,
    records: &mut Records<'a>,
) {
    let target = SrvTarget::Host(name);
    let ports = hosts.into_iter().filter_map(|host| host.port);
    records
        .srv_records
        .extend(ports.map(|port| SrvRecord { port, target }));
}
