//! Updates of the [`Table`], service discovery's copy of the cluster's tasks, apps, stable ports and hosts (its
//! *items*). A master streams lines of JSON, and each line yields a new table.
//!
//! A line is either a *complete* list, which replaces the table's content, or the changes since the line before. One
//! without changes is a *heartbeat*.
//!
//! A line can be too large to buffer, so the parser takes out the items as they arrive. The remaining JSON, with the
//! placeholder `{}` for each item, is the *envelope*, and is parsed at the end of the line.

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_api::endpoints::{ClusterHost, ItemKey, StablePort, Vip};
use serde::Deserialize;

use super::{App, Table, Task};

/// A parsed `EndpointList`.
#[derive(Debug)]
pub(crate) struct ListUpdate {
    pub(super) items: Items,
    pub(super) envelope: Envelope,
}

#[derive(Debug, Default)]
pub(super) struct Items {
    pub(super) tasks: Vec<Arc<Task>>,
    pub(super) apps: Vec<Arc<App>>,
    pub(super) stable_ports: Vec<Arc<StablePort>>,
    pub(super) hosts: Vec<Arc<ClusterHost>>,
}

/// An `EndpointList` without its [`Items`].
#[derive(Debug, Deserialize)]
pub(super) struct Envelope {
    cluster: String,
    #[serde(default)]
    ancestors: Vec<String>,
    index: u64,
    complete: bool,
    #[serde(default)]
    endpoints: Vec<Placeholder>,
    #[serde(default)]
    apps: Vec<Placeholder>,
    #[serde(default)]
    stable_ports: Vec<Placeholder>,
    #[serde(default)]
    hosts: Vec<Placeholder>,
    #[serde(default)]
    removed: Vec<ItemKey>,
}

/// The `{}` in place of an item. It allows no fields, so an item left in the envelope is an error and is not lost.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Placeholder {}

/// The refusal of a line.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UpdateError {
    #[error("invalid list: {0}")]
    Invalid(serde_json::Error),
    #[error("changes without a complete list before them")]
    Incomplete,
    #[error("its list is older than the one in use, which has log index {0}")]
    Older(u64),
    #[error(
        "it belongs to the cluster {0:?}, which was not restored from this one; to follow it, stop discovery and delete \
         endpoints.json in --work-dir"
    )]
    OtherCluster(String),
}

impl ListUpdate {
    /// Whether it comes from a cluster that neither is `cluster` nor was restored from it.
    pub(crate) fn is_foreign_to(&self, cluster: &str) -> bool {
        self.envelope.cluster != cluster && self.envelope.ancestors.iter().all(|it| it != cluster)
    }

    /// Refuses a list of changes. The first line of a stream and a saved list must be complete.
    pub(crate) fn require_complete(self) -> Result<Self, UpdateError> {
        if self.envelope.complete {
            Ok(self)
        } else {
            Err(UpdateError::Incomplete)
        }
    }
}

impl Envelope {
    fn is_heartbeat(&self) -> bool {
        !self.complete
            && self.endpoints.is_empty()
            && self.apps.is_empty()
            && self.stable_ports.is_empty()
            && self.hosts.is_empty()
            && self.removed.is_empty()
    }
}

impl Table {
    /// The table after a line.
    pub(crate) fn updated(&self, update: ListUpdate) -> Result<Self, UpdateError> {
        let envelope = update.envelope;
        let is_same_cluster = envelope.cluster == self.cluster;
        if is_same_cluster && envelope.index < self.index {
            return Err(UpdateError::Older(self.index));
        }
        if !is_same_cluster && !envelope.complete {
            return Err(UpdateError::Incomplete);
        }
        // `index` is the position in the masters' log, which can advance while the items stay the same. `revision` is a
        // local counter of the lines that may have changed them.
        let revision = if envelope.is_heartbeat() {
            self.revision
        } else {
            self.revision + 1
        };
        // A complete list rebuilds ports and hosts. Tasks and apps are kept, so that unchanged ones are not indexed again;
        // the outdated ones are removed below.
        let base = if envelope.complete {
            Self {
                tasks: self.tasks.clone(),
                apps: self.apps.clone(),
                ..Self::default()
            }
        } else {
            self.clone()
        };
        let mut table = Self {
            cluster: envelope.cluster,
            index: envelope.index,
            revision,
            ..base
        };
        for key in &envelope.removed {
            table.remove(key);
        }
        if envelope.complete {
            table.retain_tasks(&update.items.tasks);
        }
        for task in &update.items.tasks {
            table.tasks.insert(task);
        }
        if envelope.complete {
            table.retain_apps(&update.items.apps);
        }
        for app in &update.items.apps {
            table.apps.insert(app);
        }
        for port in update.items.stable_ports {
            table.insert_port(port);
        }
        for host in update.items.hosts {
            Arc::make_mut(&mut table.hosts).insert(host);
        }
        let hosts_changed = !Arc::ptr_eq(&table.hosts, &self.hosts);
        if hosts_changed {
            Arc::make_mut(&mut table.hosts).rebuild_domain_index();
        }
        Ok(table)
    }

    fn remove(&mut self, key: &ItemKey) {
        match key {
            ItemKey::Task { framework, task } => self.tasks.remove(framework, task),
            ItemKey::App { id } => self.apps.remove(id),
            ItemKey::StablePort { port } => self.remove_port(*port),
            ItemKey::Host { kind, id } => Arc::make_mut(&mut self.hosts).remove(*kind, id),
            // A kind of item from a later release, which this table does not store.
            ItemKey::Other => {}
        }
    }

    fn retain_tasks(&mut self, listed: &[Arc<Task>]) {
        for task in removed_or_changed(self.tasks.iter(), listed) {
            self.tasks.remove(&task.spec.framework, &task.id);
        }
    }

    fn retain_apps(&mut self, listed: &[Arc<App>]) {
        for app in removed_or_changed(self.apps.iter(), listed) {
            self.apps.remove(&app.id);
        }
    }

    fn insert_port(&mut self, port: Arc<StablePort>) {
        self.remove_port(port.port);
        if let Some(Vip::Named { name, .. }) = &port.vip {
            self.ports_by_vip_name.insert(name, Arc::clone(&port));
        }
        self.stable_ports.insert(port.port, port);
    }

    fn remove_port(&mut self, number: u16) {
        if let Some(port) = self.stable_ports.remove(&number)
            && let Some(Vip::Named { name, .. }) = &port.vip
        {
            self.ports_by_vip_name.remove(name, &port);
        }
    }
}

/// The known items that are gone or changed. Pointers are compared, since the parser reuses each unchanged item.
fn removed_or_changed<'a, T>(
    known: impl Iterator<Item = &'a Arc<T>>,
    listed: &'a [Arc<T>],
) -> Vec<Arc<T>> {
    let listed = BTreeSet::from_iter(listed.iter().map(Arc::as_ptr));
    known
        .filter(|item| !listed.contains(&Arc::as_ptr(item)))
        .cloned()
        .collect()
}
