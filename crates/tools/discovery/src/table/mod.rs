//! The table: the tasks, apps, stable ports and hosts that the masters publish, with indexes. The time to apply a
//! change depends on the size of the change, not of the table.
//!
//! A *stable port* is a fixed port whose connections are forwarded to tasks. Each of its backends names an app and one of
//! that app's ports.

mod app;
mod apps;
mod hosts;
mod index;
mod interner;
mod parser;
mod splitter;
mod tags;
mod task;
mod task_by_id;
mod tasks;
mod update;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use imbl::OrdMap;
use regency_api::endpoints::{StablePort, pool};
use regency_forwarder::PortTarget;
use serde::ser::{Serialize, SerializeMap as _, Serializer};

pub(crate) use self::app::{App, Route};
use self::apps::Apps;
use self::hosts::Hosts;
use self::index::NameIndex;
pub(crate) use self::parser::UpdateParser;
pub(crate) use self::task::{Interners, Task, TaskEndpoint};
use self::tasks::Tasks;
pub(crate) use self::update::{ListUpdate, UpdateError};

/// All that is published at one log index. Cloned in constant time.
#[derive(Debug, Clone, Default)]
pub(crate) struct Table {
    pub(crate) cluster: String,
    pub(crate) index: u64,
    /// Rises with each update that is more than a heartbeat.
    pub(crate) revision: u64,
    pub(crate) tasks: Tasks,
    pub(crate) apps: Apps,
    /// Each change of hosts makes a new allocation, so `Arc::ptr_eq` detects it.
    pub(crate) hosts: Arc<Hosts>,
    stable_ports: OrdMap<u16, Arc<StablePort>>,
    pub(crate) ports_by_vip_name: NameIndex<Arc<StablePort>>,
}

impl Table {
    /// `None` if the task belongs to no app, or to an app that the masters do not publish.
    pub(crate) fn app_definition(&self, task: &Task) -> Option<&Arc<App>> {
        self.apps.get(task.spec.app.as_ref()?)
    }

    /// The destinations of all stable ports.
    pub(crate) fn port_targets(&self) -> BTreeMap<u16, PortTarget> {
        self.stable_ports
            .values()
            .map(|port| (port.port, self.port_target(port)))
            .collect()
    }

    fn port_target(&self, port: &StablePort) -> PortTarget {
        let endpoints = port.backends.iter().flat_map(|backend| {
            let tasks = self.tasks.by_app.get(&backend.app).iter();
            tasks
                .filter(|task| task.spec.role == port.role)
                .flat_map(|task| {
                    let other_port = || {
                        port.other_ports
                            .get(&backend.app)?
                            .get(task.spec.config.as_ref()?)
                    };
                    let name = other_port().unwrap_or(&backend.port_name);
                    task.endpoints
                        .iter()
                        .filter(|endpoint| endpoint.is_port(name))
                })
        });
        let mut servers: Vec<_> = endpoints
            .filter(|endpoint| endpoint.serving)
            .filter(|endpoint| matches!(endpoint.spec.protocol.as_deref(), None | Some("tcp")))
            .filter_map(|endpoint| {
                Some((
                    SocketAddr::new(endpoint.address?, endpoint.port?),
                    endpoint.doubtful,
                ))
            })
            .collect();
        servers.sort_unstable();
        servers.dedup();
        let backends = pool(servers);
        PortTarget {
            // A copy has no spare capacity; mimalloc would keep up to half after `shrink_to_fit`.
            backends: backends.clone(),
            vip: port.vip.clone(),
        }
    }
}

/// Serializes the table in the format of a complete `EndpointList`, without building one in memory.
impl Serialize for Table {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_map(None)?;
        list.serialize_entry("cluster", &self.cluster)?;
        list.serialize_entry("index", &self.index)?;
        list.serialize_entry("complete", &true)?;
        list.serialize_entry("endpoints", &self.tasks)?;
        list.serialize_entry("apps", &Vec::from_iter(self.apps.iter()))?;
        list.serialize_entry("stable_ports", &Vec::from_iter(self.stable_ports.values()))?;
        list.serialize_entry("hosts", &Vec::from_iter(self.hosts.iter()))?;
        list.end()
    }
}
