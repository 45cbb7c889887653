//! The SRV records of the ports of tasks, after `taskContextRecord` in `records/generator.go` of Mesos-DNS.
//!
//! `_web._tcp.marathon.mesos` has a record for each TCP port of each serving task named `web`, and
//! `_http._web._tcp.marathon.mesos` only for the ports named `http`. The target of a record is the name of a single task.

use regency_routing::to_dns_label;

use super::records::{Records, SrvRecord, SrvTarget, TaskName};
use super::tasks::{Frameworks, first_agent_only_endpoint, is_at_container};
use super::{TaskDomain, Zone};
use crate::table::{Task, TaskEndpoint};

/// The ports that the name of an SRV record selects.
#[derive(Debug, Clone, Copy)]
pub(super) struct PortFilter<'a> {
    pub(super) port_name: Option<&'a str>,
    pub(super) protocol: &'a str,
}

impl PortFilter<'_> {
    fn is_tcp_or_udp(self) -> bool {
        matches!(self.protocol, "tcp" | "udp")
    }

    fn selects(self, endpoint: &TaskEndpoint) -> bool {
        let has_protocol = match &endpoint.spec.protocol {
            Some(protocol) => to_dns_label(protocol) == self.protocol,
            None => self.is_tcp_or_udp(),
        };
        let has_name = match (self.port_name, &endpoint.spec.name) {
            (None, _) => true,
            (Some(requested), Some(name)) => to_dns_label(name) == requested,
            (Some(_), None) => false,
        };
        has_protocol && has_name
    }
}

impl<'a> Zone<'a> {
    /// Adds the SRV records of a service whose name is `_NAME` or `_PORT._NAME`.
    pub(super) fn add_srv_records(
        &self,
        service: TaskName<'a>,
        protocol: &str,
        frameworks: &Frameworks,
        records: &mut Records<'a>,
    ) {
        let Some(labels) = service.name.strip_prefix('_') else {
            return;
        };
        let (port_name, name) = match labels.split_once("._") {
            Some((port_name, name)) => (Some(port_name), name),
            None => (None, labels),
        };
        let name = TaskName { name, ..service };
        let filter = PortFilter {
            port_name,
            protocol,
        };
        for task in self.named_tasks(name, frameworks).unwrap_or_default() {
            self.add_task_srv_records(task, name, filter, records);
        }
    }

    pub(super) fn add_task_srv_records(
        &self,
        task: &'a Task,
        name: TaskName<'a>,
        filter: PortFilter<'_>,
        records: &mut Records<'a>,
    ) {
        for endpoint in task.endpoints.iter().filter(|endpoint| endpoint.serving) {
            if let Some(port) = endpoint.port
                && let Some(domain) = self.target_domain(task, endpoint, name.domain, filter)
            {
                let target = SrvTarget::Instance {
                    tag: &task.instance_tag,
                    name: TaskName { domain, ..name },
                };
                records.srv_records.push(SrvRecord { port, target });
            }
        }
    }

    /// The domain for the target of an SRV record, in which the task's name resolves to the endpoint's address. `None` if
    /// the query for `filter` under `domain` does not select the endpoint.
    fn target_domain(
        &self,
        task: &Task,
        endpoint: &TaskEndpoint,
        domain: TaskDomain,
        filter: PortFilter<'_>,
    ) -> Option<TaskDomain> {
        match domain {
            TaskDomain::Mesos if task.spec.has_discovery_info => {
                if !filter.selects(endpoint) {
                    return None;
                }
                // A task can have some ports at its container's address and others that are reached only at the agent's
                // address. Its name under `mesos` then resolves to the agent, so a port of the container needs a target
                // that resolves to the container.
                let is_beside_mapped_port =
                    is_at_container(task, endpoint) && first_agent_only_endpoint(task).is_some();
                let target = if is_beside_mapped_port {
                    TaskDomain::ContainerIp
                } else {
                    TaskDomain::Mesos
                };
                Some(target)
            }
            // Without a `DiscoveryInfo`, and under `slave.mesos`, ports are not told apart by name or protocol. All ports
            // at the agent's address are listed, with a target under `slave.mesos`, which resolves to that address.
            TaskDomain::Mesos | TaskDomain::Slave => {
                let selects_all_ports = filter.is_tcp_or_udp() && filter.port_name.is_none();
                let is_selected = selects_all_ports && self.is_at_agent(task, endpoint);
                if is_selected {
                    Some(TaskDomain::Slave)
                } else {
                    None
                }
            }
            TaskDomain::AgentIp | TaskDomain::AutoIp | TaskDomain::ContainerIp => None,
        }
    }

    /// Whether an endpoint is reached at the agent's address. On the host's network, that is also the container's.
    fn is_at_agent(&self, task: &Task, endpoint: &TaskEndpoint) -> bool {
        if !is_at_container(task, endpoint) {
            return true;
        }
        // The records of the task under `slave.mesos` hold the addresses of its agent.
        let mut agent_records = Records::default();
        self.add_task_addresses(task, TaskDomain::Slave, &mut agent_records);
        endpoint
            .address
            .is_some_and(|address| agent_records.addresses.contains(&address))
    }
}
