//! Network namespaces for masters, created by the caller.
//!
//! A *slot* is the position of a master's namespace in the list, counted from 1.

use std::path::PathBuf;

use crate::ports::HOST;

/// The namespaces of masters, by slot; a master without one is on loopback.
#[derive(Debug, Clone, Default)]
pub struct Netns(pub Vec<Namespace>);

/// A network namespace with one address.
#[derive(Debug, Clone)]
pub struct Namespace {
    /// The address.
    pub host: String,
    /// The file that refers to it.
    pub namespace: PathBuf,
}

impl Netns {
    /// The address of the master of a slot; slots are counted from 1.
    pub fn host(&self, slot: u16) -> &str {
        self.for_slot(slot).map_or(HOST, |netns| &netns.host)
    }

    /// The start of the command line: a program that enters the namespace and executes the next one.
    pub(crate) fn nsenter_prefix(&self, slot: u16) -> Vec<String> {
        let Some(netns) = self.for_slot(slot) else {
            return Vec::new();
        };
        let namespace = format!("--net={}", netns.namespace.display());
        vec!["nsenter".to_owned(), namespace]
    }

    fn for_slot(&self, slot: u16) -> Option<&Namespace> {
        self.0.get(usize::from(slot).checked_sub(1)?)
    }
}
