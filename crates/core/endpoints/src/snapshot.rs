//! The snapshot of one log index. It holds no endpoints: they are derived for a list, and for the tasks that differ
//! between two snapshots.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_api::endpoints::{ClusterHost, Endpoint, EndpointList, HostKind, ItemKey};
use regency_services::{Catalog, PathId};
use regency_state::State;
use regency_types::{NodeId, TaskKey};

use crate::directory::Directory;
use crate::{hosts, task};

/// A master, as Raft's membership has it.
#[derive(Debug, Clone)]
pub struct Member {
    /// Its node id.
    pub node: NodeId,
    /// Its advertised host name.
    pub hostname: String,
    /// Its advertised `host:port` for clients.
    pub http: String,
}

/// What is published at one log index.
#[derive(Debug, Clone)]
pub struct Snapshot {
    index: u64,
    catalog: Catalog,
    members: Vec<Member>,
    has_acls: bool,
    directory: Arc<Directory>,
}

impl Snapshot {
    /// Takes from `earlier` what has not changed.
    #[must_use]
    pub fn new(
        index: u64,
        catalog: Catalog,
        members: Vec<Member>,
        has_acls: bool,
        earlier: Option<&Self>,
    ) -> Self {
        let unchanged = earlier
            .filter(|it| it.has_acls == has_acls && !Directory::may_differ(&it.catalog, &catalog));
        let directory = match unchanged {
            Some(earlier) => Arc::clone(&earlier.directory),
            None => Arc::new(Directory::read(&catalog, has_acls)),
        };
        Self {
            index,
            catalog,
            members,
            has_acls,
            directory,
        }
    }

    /// Its log index.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Its state.
    #[must_use]
    pub fn state(&self) -> &State {
        self.catalog.newest_state()
    }

    /// A list without changes.
    #[must_use]
    pub fn heartbeat(&self) -> EndpointList {
        EndpointList {
            cluster: self
                .state()
                .cluster()
                .map(|id| id.to_string())
                .unwrap_or_default(),
            index: self.index,
            ..EndpointList::default()
        }
    }

    /// All that is published.
    #[must_use]
    pub fn list(&self) -> EndpointList {
        let state = self.state();
        let agents = state.agents().filter_map(|agent| hosts::agent(agent));
        let schedulers = state.frameworks().map(|it| hosts::scheduler(state, it));
        EndpointList {
            complete: true,
            endpoints: state
                .tasks()
                .flat_map(|it| task::endpoints(&self.catalog, it))
                .collect(),
            apps: self.directory.apps.values().cloned().collect(),
            stable_ports: self.directory.stable_ports.values().cloned().collect(),
            hosts: self.masters().chain(agents).chain(schedulers).collect(),
            ..self.heartbeat()
        }
    }

    /// The endpoints, names and stable ports of one app.
    #[must_use]
    pub fn list_of_app(&self, id: &PathId) -> EndpointList {
        let instances = self
            .catalog
            .service(id)
            .into_iter()
            .flat_map(|it| it.instances());
        let ports = self.directory.stable_ports.values();
        EndpointList {
            complete: true,
            endpoints: instances
                .flat_map(|it| task::endpoints(&self.catalog, &it.task))
                .collect(),
            apps: self
                .directory
                .apps
                .get(id.as_str())
                .cloned()
                .into_iter()
                .collect(),
            stable_ports: ports
                .filter(|port| port.backends.iter().any(|it| it.app == id.as_str()))
                .cloned()
                .collect(),
            ..self.heartbeat()
        }
    }

    /// What turns the list of `before` into this one. It costs what has changed.
    #[must_use]
    pub fn changes_since(&self, before: &Self) -> EndpointList {
        let mut list = self.heartbeat();
        for key in self.changed_tasks(before) {
            match self.endpoints(key) {
                endpoints if endpoints == before.endpoints(key) => {}
                endpoints if endpoints.is_empty() => list.removed.push(ItemKey::Task {
                    framework: key.framework.to_string(),
                    task: key.task.to_string(),
                }),
                endpoints => list.endpoints.extend(endpoints),
            }
        }
        if !Arc::ptr_eq(&self.directory, &before.directory) {
            list.apps = changed_items(&before.directory.apps, &self.directory.apps, |id| {
                list.removed.push(ItemKey::App { id })
            });
            list.stable_ports = changed_items(
                &before.directory.stable_ports,
                &self.directory.stable_ports,
                |port| {
                    list.removed.push(ItemKey::StablePort { port });
                },
            );
        }
        list.hosts = changed_items(
            &before.hosts_unlike(self),
            &self.hosts_unlike(before),
            |key| list.removed.push(key),
        );
        list
    }

    fn endpoints(&self, key: &TaskKey) -> Vec<Endpoint> {
        self.state()
            .task(key)
            .map(|it| task::endpoints(&self.catalog, it))
            .unwrap_or_default()
    }

    /// Endpoints depend on their task, its agent's address, and the other instances of its app.
    fn changed_tasks<'a>(&'a self, before: &'a Self) -> BTreeSet<&'a TaskKey> {
        let changes = self.state().tasks_since(before.state());
        let mut keys: BTreeSet<_> = changes
            .filter_map(|it| Some(&it.after.or(it.before)?.key))
            .collect();
        for change in self.state().agents_since(before.state()) {
            if change.before.map(|it| &it.spec.address) != change.after.map(|it| &it.spec.address) {
                keys.extend(change.before.into_iter().flat_map(|agent| &agent.tasks));
            }
        }
        for app in self.catalog.apps_changed_since(&before.catalog) {
            keys.extend(
                self.serving_tasks(app)
                    .symmetric_difference(&before.serving_tasks(app)),
            );
        }
        keys
    }

    fn serving_tasks(&self, app: &PathId) -> BTreeSet<&TaskKey> {
        let service = self.catalog.service(app).into_iter();
        let serving =
            service.flat_map(|service| service.instances().filter(|it| service.takes_traffic(it)));
        serving.map(|instance| &instance.task.key).collect()
    }

    fn masters(&self) -> impl Iterator<Item = ClusterHost> {
        let members = self.members.iter().map(|it| {
            hosts::at(
                HostKind::Master,
                it.node.to_string(),
                &it.hostname,
                &it.http,
            )
        });
        members.chain(hosts::leader(self.state()))
    }

    /// Its hosts that another snapshot may lack or have differently.
    fn hosts_unlike(&self, other: &Self) -> BTreeMap<ItemKey, ClusterHost> {
        let state = self.state();
        let agents = state
            .agents_since(other.state())
            .filter_map(|it| hosts::agent(it.after?));
        let frameworks: Vec<_> = match state.term() == other.state().term() {
            true => state
                .frameworks_since(other.state())
                .filter_map(|it| it.after)
                .collect(),
            false => state.frameworks().collect(),
        };
        let schedulers = frameworks.into_iter().map(|it| hosts::scheduler(state, it));
        let all = self.masters().chain(agents).chain(schedulers);
        all.map(|host| {
            (
                ItemKey::Host {
                    kind: host.kind,
                    id: host.id.clone(),
                },
                host,
            )
        })
        .collect()
    }
}

fn changed_items<K: Ord + Clone, V: PartialEq + Clone>(
    before: &BTreeMap<K, V>,
    after: &BTreeMap<K, V>,
    on_removal: impl FnMut(K),
) -> Vec<V> {
    before
        .keys()
        .filter(|key| !after.contains_key(key))
        .cloned()
        .for_each(on_removal);
    let changed = after
        .iter()
        .filter(|(key, item)| before.get(key) != Some(item));
    changed.map(|(_, item)| item.clone()).collect()
}
