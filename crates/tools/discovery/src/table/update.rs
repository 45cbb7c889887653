//! The application of one line of the masters' stream to a table.

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_api::endpoints::{Endpoint, EndpointList, ItemKey, StablePort, Vip};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::Table;

/// An [`EndpointList`] whose many items are parsed one by one: after a reconnection nearly all are known, and must not
/// be in memory twice.
#[derive(Debug, Deserialize)]
pub(crate) struct Update<'a> {
    #[serde(borrow, default)]
    endpoints: Vec<&'a RawValue>,
    #[serde(borrow, default)]
    apps: Vec<&'a RawValue>,
    #[serde(flatten)]
    rest: EndpointList,
}

/// The refusal of a line.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UpdateError {
    #[error("invalid list: {0}")]
    Invalid(serde_json::Error),
    #[error("changes without a complete list before them")]
    Incomplete,
    #[error("its list is older than the one in use, which has log index {0}")]
    Older(u64),
}

impl<'a> Update<'a> {
    /// Parses the first line of a stream, or a saved list.
    pub(crate) fn parse_complete(line: &'a [u8]) -> Result<Self, UpdateError> {
        let update = Self::parse(line)?;
        update
            .rest
            .complete
            .then_some(update)
            .ok_or(UpdateError::Incomplete)
    }

    pub(crate) fn parse(line: &'a [u8]) -> Result<Self, UpdateError> {
        serde_json::from_slice(line).map_err(UpdateError::Invalid)
    }

    fn is_heartbeat(&self) -> bool {
        !self.rest.complete
            && self.endpoints.is_empty()
            && self.apps.is_empty()
            && self.rest.stable_ports.is_empty()
            && self.rest.hosts.is_empty()
            && self.rest.removed.is_empty()
    }
}

impl Table {
    /// The table after a line.
    pub(crate) fn updated(&self, update: Update<'_>) -> Result<Self, UpdateError> {
        let is_same_cluster = update.rest.cluster == self.cluster;
        if is_same_cluster && update.rest.index < self.index {
            return Err(UpdateError::Older(self.index));
        }
        if !is_same_cluster && !update.rest.complete {
            return Err(UpdateError::Incomplete);
        }
        let revision = self.revision + u64::from(!update.is_heartbeat());
        let list = update.rest;
        let base = if list.complete {
            Self {
                tasks: self.tasks.clone(),
                apps: self.apps.clone(),
                ..Self::default()
            }
        } else {
            self.clone()
        };
        let mut table = Self {
            cluster: list.cluster,
            index: list.index,
            revision,
            ..base
        };
        for key in &list.removed {
            table.remove(key);
        }
        table.insert_tasks(&update.endpoints, list.complete)?;
        table.insert_apps(&update.apps, list.complete)?;
        for port in list.stable_ports {
            table.insert_port(Arc::new(port));
        }
        for host in list.hosts {
            Arc::make_mut(&mut table.hosts).insert(host);
        }
        if !Arc::ptr_eq(&table.hosts, &self.hosts) {
            Arc::make_mut(&mut table.hosts).index_domains();
        }
        Ok(table)
    }

    fn remove(&mut self, key: &ItemKey) {
        match key {
            ItemKey::Task { framework, task } => self.tasks.remove(framework, task),
            ItemKey::App { id } => self.apps.remove(id),
            ItemKey::StablePort { port } => self.remove_port(*port),
            ItemKey::Host { kind, id } => Arc::make_mut(&mut self.hosts).remove(*kind, id),
            ItemKey::Other => {}
        }
    }

    fn insert_tasks(&mut self, items: &[&RawValue], is_complete: bool) -> Result<(), UpdateError> {
        let mut listed = BTreeSet::new();
        let mut items = items.iter().copied().map(parse_item::<Endpoint>).peekable();
        while let Some(first) = items.next() {
            let mut endpoints = vec![first?];
            while let Some(next) =
                items.next_if(|it| it.as_ref().is_ok_and(|it| is_same_task(it, &endpoints[0])))
            {
                endpoints.push(next?);
            }
            listed.insert(Arc::as_ptr(&self.tasks.insert(endpoints)));
        }
        if is_complete {
            let unlisted = self
                .tasks
                .iter()
                .filter(|task| !listed.contains(&Arc::as_ptr(task)));
            for task in Vec::from_iter(unlisted.cloned()) {
                self.tasks.remove(&task.info().framework, &task.info().task);
            }
        }
        Ok(())
    }

    fn insert_apps(&mut self, items: &[&RawValue], is_complete: bool) -> Result<(), UpdateError> {
        let mut listed = BTreeSet::new();
        for item in items {
            listed.insert(Arc::as_ptr(&self.apps.insert(parse_item(item)?)));
        }
        if is_complete {
            let unlisted = self
                .apps
                .iter()
                .filter(|app| !listed.contains(&Arc::as_ptr(app)));
            for app in Vec::from_iter(unlisted.cloned()) {
                self.apps.remove(&app.id);
            }
        }
        Ok(())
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

fn parse_item<'a, T: Deserialize<'a>>(item: &'a RawValue) -> Result<T, UpdateError> {
    serde_json::from_str(item.get()).map_err(UpdateError::Invalid)
}

fn is_same_task(a: &Endpoint, b: &Endpoint) -> bool {
    a.task == b.task && a.framework == b.framework
}
