//! The list of all DNS names under `.mesos`, and of the records of each task.

use std::collections::BTreeSet;

use regency_api::endpoints::HostKind;
use regency_routing::to_dns_label;
use serde::Serialize;

use super::records::{Records, TaskName};
use super::task_ports::PortFilter;
use super::{MESOS, TaskDomain, Zone};
use crate::table::Task;

/// A record as Mesos-DNS lists it (`EnumerableRecord` in `records/generator.go`).
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) struct ListedRecord {
    /// With the last dot.
    pub(crate) name: String,
    /// An address, or `TARGET:PORT`.
    pub(crate) host: String,
    pub(crate) rtype: &'static str,
}

impl Records<'_> {
    pub(crate) fn as_listed_records(&self, name: &str) -> impl Iterator<Item = ListedRecord> {
        let record = move |host: String, rtype: &'static str| ListedRecord {
            name: format!("{name}."),
            host,
            rtype,
        };
        let addresses = self.addresses.iter().map(move |address| {
            let rtype = if address.is_ipv4() { "A" } else { "AAAA" };
            record(address.to_string(), rtype)
        });
        let srv_records = self.srv_records.iter().map(move |service| {
            let host = format!("{}.:{}", service.target(), service.port);
            record(host, "SRV")
        });
        addresses.chain(srv_records)
    }
}

impl Zone<'_> {
    /// All names that may have records, each with the last dot.
    pub(crate) fn all_names(&self) -> BTreeSet<Box<str>> {
        let hosts = &self.table.hosts;
        let qualified = |name: &str| format!("{name}.{MESOS}.").into();
        let fixed = [
            "ns1",
            "leader",
            "master",
            "slave",
            "_leader._tcp",
            "_leader._udp",
            "_slave._tcp",
        ];
        let mut names = BTreeSet::from(fixed.map(qualified));
        let n_masters = hosts.with_kind(HostKind::Master).count();
        names.extend((0..n_masters).map(|number| qualified(&format!("master{number}"))));
        for framework in hosts.frameworks() {
            let Some(domain) = hosts.domain(framework) else {
                continue;
            };
            names.extend([
                qualified(&domain),
                qualified(&format!("_framework._tcp.{domain}")),
            ]);
            for task in self.table.tasks.in_framework(&framework.id) {
                let records = self.task_records(task, &domain);
                names.extend(records.iter().map(|record| record.name.as_str().into()));
            }
        }
        names
    }

    /// The records of one task, for each of its names under `FRAMEWORK.mesos` and `FRAMEWORK.slave.mesos`.
    pub(crate) fn task_records(&self, task: &Task, framework: &str) -> BTreeSet<ListedRecord> {
        let mut listed = BTreeSet::new();
        for name in self.effective_dns_names(task, framework).iter() {
            for domain in [TaskDomain::Mesos, TaskDomain::Slave] {
                let task_name = TaskName {
                    name,
                    framework,
                    domain,
                };
                self.list_addresses(task, task_name, &mut listed);
                self.list_ports(task, task_name, &mut listed);
            }
        }
        listed
    }

    /// Lists a task's addresses at the name of this one instance, such as `web-xe7ac-s1`, and also at `web` while it
    /// is serving.
    fn list_addresses(
        &self,
        task: &Task,
        task_name: TaskName<'_>,
        listed: &mut BTreeSet<ListedRecord>,
    ) {
        let TaskName {
            name,
            framework,
            domain,
        } = task_name;
        let mut addresses = Records::default();
        self.add_task_addresses(task, domain, &mut addresses);
        let instance_name = task_name.full_instance_name(&task.instance_tag);
        listed.extend(addresses.as_listed_records(&instance_name));
        if task.is_serving() {
            let shared_name = format!("{name}.{framework}.{}", domain.name());
            listed.extend(addresses.as_listed_records(&shared_name));
        }
    }

    /// Lists a task's serving ports at names such as `_web._tcp` and, for a port named `http`, `_http._web._tcp`.
    fn list_ports(
        &self,
        task: &Task,
        task_name: TaskName<'_>,
        listed: &mut BTreeSet<ListedRecord>,
    ) {
        let name = task_name.name;
        let suffix = [task_name.framework, task_name.domain.name()].join(".");
        for labels in &port_labels(task) {
            let port_name = labels.port_name.as_deref();
            let protocol = labels.protocol.as_str();
            let filter = PortFilter {
                port_name,
                protocol,
            };
            let mut ports = Records::default();
            self.add_task_srv_records(task, task_name, filter, &mut ports);
            let srv_name = match port_name {
                Some(port_name) => format!("_{port_name}._{name}._{protocol}.{suffix}"),
                None => format!("_{name}._{protocol}.{suffix}"),
            };
            listed.extend(ports.as_listed_records(&srv_name));
        }
    }
}

/// The labels that select ports in the name of an SRV record.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct PortLabels {
    port_name: Option<String>,
    protocol: String,
}

/// The port names and protocols under which a task may have SRV records.
fn port_labels(task: &Task) -> BTreeSet<PortLabels> {
    let mut labels = BTreeSet::new();
    for endpoint in &task.endpoints {
        let spec = &endpoint.spec;
        let port_name = spec
            .name
            .as_deref()
            .map(to_dns_label)
            .filter(|name| !name.is_empty());
        let protocols = ["tcp", "udp"].into_iter().chain(spec.protocol.as_deref());
        for protocol in protocols.map(to_dns_label) {
            labels.insert(PortLabels {
                port_name: None,
                protocol: protocol.clone(),
            });
            labels.insert(PortLabels {
                port_name: port_name.clone(),
                protocol,
            });
        }
    }
    labels
}
