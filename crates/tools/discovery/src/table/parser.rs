//! The incremental parser of the list of endpoints that a master streams to service discovery.
//!
//! Each line of the stream is a JSON object with the complete list or with changes to it. Its text can be larger than
//! the `Table` that is built from it, so its *items* (endpoints, apps, stable ports and hosts) are parsed as they arrive.
//! The rest, the *envelope*, is parsed at the end. Consecutive endpoints of one task become one `Task`.

use std::sync::Arc;

use regency_api::endpoints::{ClusterHost, Endpoint, PublishedApp, StablePort};
use serde::de::DeserializeOwned;

use super::splitter::{ItemKind, Splitter};
use super::update::Items;
use super::{App, Interners, ListUpdate, Table, Task, UpdateError};

pub(crate) struct UpdateParser<'a> {
    /// The table in use, whose unchanged items are reused. After a reconnection, nearly all are unchanged.
    current: &'a Table,
    interners: &'a mut Interners,
    splitter: Splitter,
    /// The endpoints of the task that is being parsed.
    pending_endpoints: Vec<Endpoint>,
    items: Items,
}

impl<'a> UpdateParser<'a> {
    pub(crate) fn new(current: &'a Table, interners: &'a mut Interners) -> Self {
        Self {
            current,
            interners,
            splitter: Splitter::default(),
            pending_endpoints: Vec::new(),
            items: Items::default(),
        }
    }

    /// Parses the next bytes of the line.
    pub(crate) fn push(&mut self, chunk: &[u8]) -> Result<(), UpdateError> {
        for &byte in chunk {
            match self.splitter.push(byte) {
                Some((ItemKind::Endpoint, text)) => {
                    let endpoint = parse(text)?;
                    self.add_endpoint(endpoint);
                }
                Some((ItemKind::App, text)) => {
                    let app: PublishedApp = parse(text)?;
                    self.add_app(app.into());
                }
                Some((ItemKind::StablePort, text)) => {
                    let port = parse(text)?;
                    self.add_port(port);
                }
                Some((ItemKind::Host, text)) => {
                    let host = parse(text)?;
                    self.add_host(host);
                }
                None => {}
            }
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Result<ListUpdate, UpdateError> {
        if !self.pending_endpoints.is_empty() {
            self.finish_task();
        }
        Ok(ListUpdate {
            items: self.items,
            envelope: parse(self.splitter.envelope())?,
        })
    }

    fn add_endpoint(&mut self, endpoint: Endpoint) {
        if let Some(last) = self.pending_endpoints.last()
            && (last.task != endpoint.task || last.framework != endpoint.framework)
        {
            self.finish_task();
        }
        self.pending_endpoints.push(endpoint);
    }

    fn finish_task(&mut self) {
        let task = Task::new(&self.pending_endpoints, self.interners);
        let existing = self.current.tasks.get(&task.spec.framework, &task.id);
        self.items.tasks.push(reuse_if_equal(task, existing));
        self.pending_endpoints.clear();
    }

    fn add_app(&mut self, app: App) {
        let existing = self.current.apps.get(&app.id);
        self.items.apps.push(reuse_if_equal(app, existing));
    }

    fn add_port(&mut self, port: StablePort) {
        let existing = self.current.stable_ports.get(&port.port);
        self.items.stable_ports.push(reuse_if_equal(port, existing));
    }

    fn add_host(&mut self, host: ClusterHost) {
        let existing = self.current.hosts.get(host.kind, &host.id);
        self.items.hosts.push(reuse_if_equal(host, existing));
    }
}

fn parse<T: DeserializeOwned>(text: &[u8]) -> Result<T, UpdateError> {
    serde_json::from_slice(text).map_err(UpdateError::Invalid)
}

fn reuse_if_equal<T: PartialEq>(item: T, existing: Option<&Arc<T>>) -> Arc<T> {
    match existing {
        Some(existing) if **existing == item => Arc::clone(existing),
        _ => Arc::new(item),
    }
}
