//! The result of a lookup.

use std::net::IpAddr;

use super::{MESOS, TaskDomain};
use crate::labels::instance_name;

/// The records of one name.
#[derive(Debug, Default)]
pub(crate) struct Records<'a> {
    /// Whether the name exists. It can exist without records: if there are names below it (RFC 8020), or if none of its
    /// instances is serving.
    pub(crate) exists: bool,
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) srv_records: Vec<SrvRecord<'a>>,
    /// Whether the name leads to a host whose host name has no known address.
    pub(super) has_unresolved_host: bool,
}

impl Records<'_> {
    /// Whether addresses are missing only because a host name is not resolved.
    pub(crate) fn is_unresolved(&self) -> bool {
        self.has_unresolved_host && self.addresses.is_empty()
    }

    pub(super) fn deduplicated(mut self) -> Self {
        self.addresses.sort_unstable();
        self.addresses.dedup();
        self.srv_records.sort_unstable();
        self.srv_records.dedup();
        self
    }
}

/// An SRV record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SrvRecord<'a> {
    pub(crate) port: u16,
    pub(super) target: SrvTarget<'a>,
}

/// The parts of a target's name. They are joined only for the records that fit into a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SrvTarget<'a> {
    /// The labels before `.mesos`.
    Host(&'a str),
    /// One task. The tag distinguishes it from others of its name.
    Instance { tag: &'a str, name: TaskName<'a> },
}

/// `NAME.FRAMEWORK.DOMAIN`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TaskName<'a> {
    pub(super) name: &'a str,
    pub(super) framework: &'a str,
    pub(super) domain: TaskDomain,
}

impl TaskName<'_> {
    /// The whole name of the instance with this tag.
    pub(super) fn full_instance_name(&self, tag: &str) -> String {
        [
            &instance_name(self.name, tag),
            self.framework,
            self.domain.name(),
        ]
        .join(".")
    }
}

impl SrvRecord<'_> {
    pub(crate) fn target(&self) -> String {
        match self.target {
            SrvTarget::Host(name) => [name, MESOS].join("."),
            SrvTarget::Instance { tag, name } => name.full_instance_name(tag),
        }
    }
}
