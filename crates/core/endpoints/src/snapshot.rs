//! The data that `/regency/endpoints` publishes at one log index, as a full list or as changes.
//!
//! A list has *endpoints* (the address of each port of each task), *hosts* (masters, agents and schedulers),
//! and the *directory* (the names and routes of apps, and the stable ports). A snapshot stores the directory,
//! but no endpoints. It derives them from the state on demand, and for changes only those of the tasks that
//! may differ.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use regency_api::endpoints::{ClusterHost, Endpoint, EndpointList, HostKind, ItemKey};
use regency_services::{Catalog, PathId, Service};
use regency_state::State;
use regency_types::{NodeId, TaskKey};

use crate::directory::{Directory, directory_may_differ};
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
    /// Creates a snapshot. It takes from the directory of `earlier` what cannot have changed.
    #[must_use]
    pub fn new(
        index: u64,
        catalog: Catalog,
        members: Vec<Member>,
        has_acls: bool,
        earlier: Option<&Self>,
    ) -> Self {
        let directory = match earlier.filter(|it| it.has_acls == has_acls) {
            Some(it) if directory_may_differ(&it.catalog, &catalog) => {
                Arc::new(it.directory.updated([&it.catalog, &catalog], has_acls))
            }
            Some(it) => Arc::clone(&it.directory),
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

    /// The fields with which the complete list begins: its cluster, with the ancestors, and its log index.
    #[must_use]
    pub fn position(&self) -> EndpointList {
        let ancestors = self.state().ancestors();
        EndpointList {
            ancestors: Some(ancestors.map(|it| it.cluster.to_string()).collect()),
            ..self.heartbeat()
        }
    }

    /// The complete list.
    #[must_use]
    pub fn list(&self) -> EndpointList {
        let state = self.state();
        let agents = state.agents().filter_map(|agent| hosts::agent(agent));
        let schedulers = state
            .frameworks()
            .map(|framework| hosts::scheduler(state, framework));
        EndpointList {
            complete: true,
            endpoints: state
                .tasks()
                .flat_map(|record| task::endpoints(&self.catalog, record))
                .collect(),
            apps: self
                .directory
                .apps
                .values()
                .map(|it| (**it).clone())
                .collect(),
            stable_ports: self.directory.stable_ports.values().cloned().collect(),
            hosts: self.masters().chain(agents).chain(schedulers).collect(),
            ..self.position()
        }
    }

    /// The endpoints, names and stable ports of one app.
    #[must_use]
    pub fn list_of_app(&self, id: &PathId) -> EndpointList {
        let instances = self
            .catalog
            .service(id)
            .into_iter()
            .flat_map(Service::all_instances);
        let ports = self.directory.stable_ports.values();
        EndpointList {
            complete: true,
            endpoints: instances
                .flat_map(|instance| task::endpoints(&self.catalog, &instance.task))
                .collect(),
            apps: self
                .directory
                .apps
                .get(id.as_str())
                .map(|it| (**it).clone())
                .into_iter()
                .collect(),
            stable_ports: ports
                .filter(|port| {
                    port.backends
                        .iter()
                        .any(|backend| backend.app == id.as_str())
                })
                .cloned()
                .collect(),
            ..self.heartbeat()
        }
    }

    /// The changes that turn the list of `before` into this one. The work is proportional to what has
    /// changed.
    #[must_use]
    pub fn changes_since(&self, before: &Self) -> EndpointList {
        let mut list = self.heartbeat();
        for key in self.tasks_that_may_differ_from(before) {
            let endpoints = self.endpoints(key);
            if endpoints == before.endpoints(key) {
                continue;
            }
            if endpoints.is_empty() {
                list.removed.push(ItemKey::Task {
                    framework: key.framework.to_string(),
                    task: key.task.to_string(),
                });
            } else {
                list.endpoints.extend(endpoints);
            }
        }
        if !Arc::ptr_eq(&self.directory, &before.directory) {
            for change in before.directory.apps.diff(&self.directory.apps) {
                match change {
                    DiffItem::Add(_, app) | DiffItem::Update { new: (_, app), .. } => {
                        list.apps.push((**app).clone());
                    }
                    DiffItem::Remove(id, _) => list.removed.push(ItemKey::App { id: id.clone() }),
                }
            }
            list.stable_ports = changed_items(
                &before.directory.stable_ports,
                &self.directory.stable_ports,
                |port| {
                    list.removed.push(ItemKey::StablePort { port });
                },
            );
        }
        let old_hosts = before.hosts_that_may_differ_from(self);
        let new_hosts = self.hosts_that_may_differ_from(before);
        list.hosts = changed_items(&old_hosts, &new_hosts, |key| list.removed.push(key));
        list
    }

    fn endpoints(&self, key: &TaskKey) -> Vec<Endpoint> {
        self.state()
            .task(key)
            .map(|record| task::endpoints(&self.catalog, record))
            .unwrap_or_default()
    }

    /// The tasks whose endpoints may have changed: the task itself has, or its agent's address, or whether it
    /// takes traffic, which also depends on the other instances of its app.
    fn tasks_that_may_differ_from<'a>(&'a self, before: &'a Self) -> BTreeSet<&'a TaskKey> {
        let changes = self.state().tasks_since(before.state());
        let mut keys: BTreeSet<_> = changes
            .filter_map(|change| Some(&change.after.or(change.before)?.key))
            .collect();
        for change in self.state().agents_since(before.state()) {
            let old_address = change.before.map(|agent| &agent.spec.address);
            let new_address = change.after.map(|agent| &agent.spec.address);
            if old_address != new_address {
                keys.extend(change.before.into_iter().flat_map(|agent| &agent.tasks));
            }
        }
        for app in self.catalog.apps_changed_since(&before.catalog) {
            keys.extend(
                self.serving_tasks(app)
                    .symmetric_difference(&before.serving_tasks(app))
                    .map(|(key, _)| *key),
            );
        }
        keys
    }

    /// Each with whether it is doubtful.
    fn serving_tasks(&self, app: &PathId) -> BTreeSet<(&TaskKey, bool)> {
        let service = self.catalog.service(app).into_iter();
        let serving = service.flat_map(|service| {
            let instances = service.instances_in_traffic();
            instances.map(|it| (&it.task.key, service.is_doubtful_in_use(it)))
        });
        serving.collect()
    }

    fn masters(&self) -> impl Iterator<Item = ClusterHost> {
        let members = self.members.iter().map(|member| {
            hosts::from_address(
                HostKind::Master,
                member.node.to_string(),
                &member.hostname,
                &member.http,
            )
        });
        members.chain(hosts::leader(self.state()))
    }

    /// The hosts of this snapshot that `other` may lack or have in another form. `other` may be older or newer.
    fn hosts_that_may_differ_from(&self, other: &Self) -> BTreeMap<ItemKey, ClusterHost> {
        let state = self.state();
        let agents = state
            .agents_since(other.state())
            .filter_map(|change| hosts::agent(change.after?));
        // Built-in frameworks have the leader's address, so all frameworks are compared if the term differs.
        let frameworks: Vec<_> = if state.term() == other.state().term() {
            state
                .frameworks_since(other.state())
                .filter_map(|change| change.after)
                .collect()
        } else {
            state.frameworks().collect()
        };
        let schedulers = frameworks
            .into_iter()
            .map(|framework| hosts::scheduler(state, framework));
        let all = self.masters().chain(agents).chain(schedulers);
        all.map(|host| {
            let key = ItemKey::Host {
                kind: host.kind,
                id: host.id.clone(),
            };
            (key, host)
        })
        .collect()
    }
}

/// Returns the items that are new or different in `after`, and calls `on_removal` with each key that it has
/// lost.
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
