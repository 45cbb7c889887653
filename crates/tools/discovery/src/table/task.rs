//! The compact form of the endpoints of one task.
//!
//! The masters publish one *endpoint* for each port of a task, and each repeats the task's fields. Here those are
//! stored once. Parts that are equal in several tasks are *interned*: the tasks share one allocation.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use regency_api::endpoints::Endpoint;

use super::interner::Interner;
use crate::labels;

/// A task with its endpoints. The fields mean the same as in [`Endpoint`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Task {
    pub(crate) id: Box<str>,
    /// The end of the task's own DNS name, such as `xe7ac-s1`; see [`labels::instance_tag`].
    pub(crate) instance_tag: Box<str>,
    pub(crate) spec: Arc<TaskSpec>,
    pub(crate) agent: Arc<String>,
    pub(crate) container_addresses: Box<[IpAddr]>,
    /// Never empty.
    pub(crate) endpoints: Box<[TaskEndpoint]>,
}

/// The fields that the instances of an app share.
#[derive(Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct TaskSpec {
    pub(crate) app: Option<String>,
    pub(crate) config: Option<String>,
    pub(crate) name: String,
    pub(crate) has_discovery_info: bool,
    pub(crate) role: String,
    pub(crate) framework: String,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TaskEndpoint {
    pub(crate) spec: Arc<PortSpec>,
    pub(crate) address: Option<IpAddr>,
    pub(crate) port: Option<u16>,
    pub(crate) serving: bool,
    pub(crate) doubtful: bool,
}

/// The fields of a port that the instances of an app share.
#[derive(Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct PortSpec {
    pub(crate) name: Option<String>,
    index: u16,
    pub(crate) protocol: Option<String>,
    labels: BTreeMap<String, String>,
}

/// The parts that tasks share.
#[derive(Debug, Default)]
pub(crate) struct Interners {
    tasks: Interner<TaskSpec>,
    ports: Interner<PortSpec>,
    agents: Interner<String>,
}

impl Task {
    /// Builds a task from all its endpoints. Panics if there are none.
    pub(super) fn new(endpoints: &[Endpoint], interners: &mut Interners) -> Self {
        let first = &endpoints[0];
        let spec = TaskSpec {
            app: first.app.clone(),
            config: first.config.clone(),
            name: first.name.clone(),
            has_discovery_info: first.has_discovery_info,
            role: first.role.clone(),
            framework: first.framework.clone(),
        };
        let endpoints = endpoints
            .iter()
            .map(|endpoint| TaskEndpoint::new(endpoint, &mut interners.ports));
        Self {
            id: first.task.as_str().into(),
            instance_tag: labels::instance_tag(first).into(),
            spec: interners.tasks.intern(spec),
            agent: interners.agents.intern(first.agent.clone()),
            container_addresses: first.container_addresses.as_slice().into(),
            endpoints: endpoints.collect(),
        }
    }

    /// The DNS names that are derived from the task's name. A task of a published app uses the app's names instead.
    pub(crate) fn own_dns_names(&self) -> Vec<String> {
        labels::dns_names_for_task(&self.spec.name, self.spec.has_discovery_info)
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.endpoints.iter().any(|endpoint| endpoint.serving)
    }

    /// Its endpoints as the masters published them.
    pub(crate) fn published_endpoints(&self) -> impl Iterator<Item = Endpoint> {
        self.endpoints.iter().map(|endpoint| Endpoint {
            app: self.spec.app.clone(),
            config: self.spec.config.clone(),
            port_name: endpoint.spec.name.clone(),
            port_index: endpoint.spec.index,
            address: endpoint.address,
            port: endpoint.port,
            protocol: endpoint.spec.protocol.clone(),
            serving: endpoint.serving,
            doubtful: endpoint.doubtful,
            labels: endpoint.spec.labels.clone(),
            task: self.id.to_string(),
            name: self.spec.name.clone(),
            has_discovery_info: self.spec.has_discovery_info,
            role: self.spec.role.clone(),
            framework: self.spec.framework.clone(),
            agent: self.agent.to_string(),
            container_addresses: self.container_addresses.to_vec(),
        })
    }
}

impl TaskEndpoint {
    fn new(endpoint: &Endpoint, specs: &mut Interner<PortSpec>) -> Self {
        let spec = PortSpec {
            name: endpoint.port_name.clone(),
            index: endpoint.port_index,
            protocol: endpoint.protocol.clone(),
            labels: endpoint.labels.clone(),
        };
        Self {
            spec: specs.intern(spec),
            address: endpoint.address,
            port: endpoint.port,
            serving: endpoint.serving,
            doubtful: endpoint.doubtful,
        }
    }

    /// Whether `name` is the name of this port, or its index if it has no name, as in [`Endpoint::is_port`].
    pub(super) fn is_port(&self, name: &str) -> bool {
        match &self.spec.name {
            Some(port_name) => port_name == name,
            None => name.parse() == Ok(self.spec.index),
        }
    }
}
