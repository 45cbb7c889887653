//! The table of stable ports: the port numbers at which tasks reach their upstreams on every agent.
//! Each has one document, `discovery/port/NUMBER`. Keys and values are a stored format.
//!
//! An *upstream* is a port of an app that a task connects to. `regency discovery` listens at the
//! stable port and forwards to its *target*: that port of the app, or a virtual address (VIP). The port
//! also has a role, so that an app of another role gets no connections by taking over the target's id.
//!
//! A stable port keeps its target as long as a task or a stored version of a definition names it. Otherwise a task that
//! still uses the port number could send its passwords to a different app.

mod range;

use std::collections::BTreeMap;

use regency_api::endpoints::{AppPort, Vip};
use regency_state::{DocumentWrite, FEATURE_LEVEL_FLOOR, State};
use regency_wire::upstreams::{BoundUpstream, BoundUpstreams};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

pub use self::range::{PortRange, PortRangeError};
use crate::Error;
use crate::document::{self, DocumentKind};
use crate::store::{Owner, Store, has_free_slot};
use crate::template::Upstreams;

/// The kind of the documents that store the stable ports.
pub const KIND: DocumentKind =
    DocumentKind::new::<PortRecord>("discovery/port/", Store::StablePorts, FEATURE_LEVEL_FLOOR);

/// The role of a port that was bound before its app existed, in a cluster without ACLs; see [`role_of_missing_app`].
/// The port takes the role of the first app with that id.
pub const UNDECIDED_ROLE: &str = "";

/// The document of one port.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PortRecord {
    /// The role that a task must have to receive the port's connections.
    pub role: String,
    /// What it leads to.
    pub target: PortTarget,
    /// Whether a task expects another target there, which can happen only after a restore. Such a
    /// port is not forwarded.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_contested: bool,
}

/// What a stable port leads to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PortTarget {
    /// One port of an app.
    App(AppPort),
    /// The ports that have this VIP as a label.
    Vip(Vip),
}

impl PortRecord {
    /// A record that is not contested.
    #[must_use]
    pub fn new(role: String, target: PortTarget) -> Self {
        Self {
            role,
            target,
            is_contested: false,
        }
    }

    /// The record that an upstream expects.
    #[must_use]
    pub fn from_upstream(upstream: &BoundUpstream) -> Self {
        let target = AppPort {
            app: upstream.app.clone(),
            port_name: upstream.port_name.clone(),
        };
        Self::new(upstream.role.clone(), PortTarget::App(target))
    }

    /// The record of a port, if it has one that can be read.
    #[must_use]
    pub fn read(state: &State, port: u16) -> Option<Self> {
        document::decode(state.document(&document_key(port))?).ok()
    }

    /// Whether it leads where an upstream expects. An upstream with an undecided role accepts any role, because the
    /// record may have got its role since. An upstream that has a role requires exactly that one.
    #[must_use]
    pub fn matches(&self, upstream: &BoundUpstream) -> bool {
        let PortTarget::App(target) = &self.target else {
            return false;
        };
        let is_same_target = target.app == upstream.app && target.port_name == upstream.port_name;
        is_same_target && (upstream.role == self.role || upstream.role == UNDECIDED_ROLE)
    }
}

fn document_key(port: u16) -> String {
    format!("{}{port}", KIND.prefix)
}

/// All stable ports, with the changes for one log entry.
#[derive(Debug)]
pub struct PortTable<'a> {
    state: &'a State,
    records: BTreeMap<u16, PortRecord>,
    port_by_record: BTreeMap<PortRecord, u16>,
    /// The owner of a port is the principal that first wrote its record.
    n_ports_by_owner: BTreeMap<Owner, usize>,
    /// The last change of each port since the table was read.
    writes: BTreeMap<u16, DocumentWrite>,
}

impl<'a> PortTable<'a> {
    /// Reads all documents. The port of an unreadable one stays taken, and the masters report it as a problem.
    #[must_use]
    pub fn read(state: &'a State) -> Self {
        let mut records: BTreeMap<u16, PortRecord> = BTreeMap::new();
        let mut n_ports_by_owner = BTreeMap::new();
        for stored in state.documents(KIND.prefix) {
            let port = stored.key[KIND.prefix.len()..].parse::<u16>();
            if let (Ok(port), Ok(record)) = (port, document::decode(stored)) {
                records.insert(port, record);
            }
            let owner = Owner::new(stored.principal.as_deref());
            *n_ports_by_owner.entry(owner).or_default() += 1;
        }
        Self {
            state,
            port_by_record: records
                .iter()
                .map(|(port, record)| (record.clone(), *port))
                .collect(),
            records,
            n_ports_by_owner,
            writes: BTreeMap::new(),
        }
    }

    /// The record of each port.
    #[must_use]
    pub fn records(&self) -> &BTreeMap<u16, PortRecord> {
        &self.records
    }

    /// Gives each upstream the port of its target, which has the role that `role_of` names.
    ///
    /// # Errors
    /// If no port is left for this principal.
    pub fn bind(
        &mut self,
        upstreams: &Upstreams,
        range: PortRange,
        principal: Option<&str>,
        role_of: impl Fn(&str) -> String,
    ) -> Result<BoundUpstreams, Error> {
        let mut bound = BoundUpstreams::new();
        for (name, target) in upstreams.targets() {
            let role = role_of(&target.app);
            let record = PortRecord::new(role.clone(), PortTarget::App(target.clone()));
            let port = self.allocate(record, range, principal).ok_or_else(|| {
                Error::Forbidden(format!(
                    "no stable port is left for the upstream {name}: {} of {range} are taken, and the last fifth is for the principals that have fewer; widen --stable-ports on the masters, since kept versions hold their ports too",
                    self.records.len()
                ))
            })?;
            let AppPort { app, port_name } = target;
            bound.insert(
                name.clone(),
                BoundUpstream {
                    port,
                    role,
                    app,
                    port_name,
                },
            );
        }
        Ok(bound)
    }

    /// The port that has this record, or a new one; `None` if none is left for this principal.
    pub fn allocate(
        &mut self,
        record: PortRecord,
        range: PortRange,
        principal: Option<&str>,
    ) -> Option<u16> {
        let port = match self.port_by_record.get(&record) {
            Some(port) => *port,
            None => self.take_free_port(&record, range, Owner::new(principal))?,
        };
        // An existing port is rewritten too. If another log entry removes it as unused at the same
        // time, the two writes conflict, so no task is left with a port that is gone.
        self.put(port, record, principal);
        Some(port)
    }

    /// Chooses a free port by a hash, not the lowest one. After a restore, tasks may still use ports
    /// that the backup lacks, and another cluster on the same machine may have the same range.
    fn take_free_port(
        &mut self,
        record: &PortRecord,
        range: PortRange,
        owner: Owner,
    ) -> Option<u16> {
        // The last fifth of the range is refused to the principal with the most ports, so that it cannot take all.
        if !has_free_slot(&self.n_ports_by_owner, &owner, range.shared_size()) {
            return None;
        }
        let seed = xxh3_64(format!("{:?} {record:?}", self.state.cluster()).as_bytes());
        let port = range.rotated(seed).find(|port| self.is_free(*port))?;
        *self.n_ports_by_owner.entry(owner).or_default() += 1;
        Some(port)
    }

    /// Whether a port has no document.
    #[must_use]
    pub fn is_free(&self, port: u16) -> bool {
        !self.records.contains_key(&port) && self.state.document(&document_key(port)).is_none()
    }

    /// Writes a record. It counts for the principal that wrote it first.
    pub fn put(&mut self, port: u16, record: PortRecord, principal: Option<&str>) {
        let stored = self.state.document(&document_key(port));
        let principal = stored.map_or(principal, |it| it.principal.as_deref());
        // This clears the old record from both maps. Its write is replaced by the one below.
        self.remove(port);
        self.writes.insert(
            port,
            document::put(self.state, document_key(port), &record, principal),
        );
        self.port_by_record.insert(record.clone(), port);
        self.records.insert(port, record);
    }

    /// Removes the record of a port. A stored port becomes free only once this log entry is applied.
    pub fn remove(&mut self, port: u16) {
        if let Some(record) = self.records.remove(&port) {
            self.port_by_record.remove(&record);
            self.writes
                .insert(port, document::remove(self.state, document_key(port)));
        }
    }

    /// The writes of all changes.
    #[must_use]
    pub fn into_writes(self) -> Vec<DocumentWrite> {
        self.writes.into_values().collect()
    }
}

/// The role to which an upstream is tied while its app does not exist. An upstream that was bound `before` keeps its
/// role, so that another team cannot take over the app's id. A new upstream gets `calling_role`: the role of the
/// app or job that declares the upstream. That is `None` in a cluster without ACLs, where the role stays undecided.
#[must_use]
pub fn role_of_missing_app(
    state: &State,
    app: &str,
    before: Option<&BoundUpstreams>,
    calling_role: Option<&str>,
) -> String {
    let earlier = before.and_then(|upstreams| upstreams.values().find(|it| it.app == app));
    let Some(upstream) = earlier else {
        return calling_role.unwrap_or(UNDECIDED_ROLE).to_owned();
    };
    match PortRecord::read(state, upstream.port) {
        Some(record) => record.role,
        None => upstream.role.clone(),
    }
}
