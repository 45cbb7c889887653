//! The status of this machine's discovery, shared between two parts of the agent.
//!
//! The *discovery* is the separate process `regency discovery`. It listens on *stable ports*, fixed port
//! numbers at which tasks reach other apps. The masters need to know whether it works before they place such
//! tasks here.
//!
//! - `containerizer::discovery` polls that process, and stores a `DiscoveryReport`. It does not run in
//!   simulations.
//! - The *driver*, the agent's event loop, sends the report to the masters. It also stores the
//!   `Attachment`, which the polling needs.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use regency_rpc::proto::regency::agent::v1 as rpc;
use regency_types::ClusterId;

use crate::metrics;

/// The kind of a notice, which is a warning for operators. The variants must have the order of their names in
/// [`metrics::DISCOVERY_NOTICE_KINDS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NoticeKind {
    /// The discovery cannot be queried.
    Missing,
    /// The discovery responds, but its data is out of date.
    Stale,
    /// The discovery reports a problem, such as a port that it cannot bind.
    Ports,
    /// The discovery runs an earlier release than the agent.
    Outdated,
}

impl NoticeKind {
    pub(crate) const ALL: [Self; 4] = [Self::Missing, Self::Stale, Self::Ports, Self::Outdated];

    pub(crate) fn name(self) -> &'static str {
        metrics::DISCOVERY_NOTICE_KINDS[self as usize]
    }
}

/// The part of the status that masters get.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DiscoveryReport {
    /// The stable ports that the discovery cannot bind; empty if it can bind all. `None` means that the
    /// machine has no usable discovery.
    pub(crate) unbound_ports: Option<Vec<u16>>,
    /// The text of each current notice.
    pub(crate) notices: BTreeMap<NoticeKind, String>,
}

impl DiscoveryReport {
    /// The unbound ports as a message for the masters; `None` without a usable discovery.
    pub(crate) fn to_wire(&self) -> Option<rpc::Discovery> {
        let ports = self.unbound_ports.as_ref()?.iter();
        Some(rpc::Discovery {
            unbound_ports: ports.map(|&port| port.into()).collect(),
        })
    }

    pub(crate) fn into_notices(self) -> impl Iterator<Item = rpc::Notice> {
        self.notices.into_iter().map(|(kind, text)| rpc::Notice {
            kind: kind.name().to_owned(),
            text,
        })
    }
}

/// The agent's connection to the masters.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Attachment {
    /// The cluster that the agent has joined, if any. Queries of the discovery name it.
    pub(crate) cluster: Option<ClusterId>,
    /// Whether the agent is attached to a leader now.
    pub(crate) is_attached: bool,
}

#[derive(Debug, Default)]
struct Fields {
    attachment: Attachment,
    report: DiscoveryReport,
    /// Whether `report.unbound_ports` has changed since the last `take_ports_changed`.
    have_ports_changed: bool,
}

/// The latest report and attachment, behind one lock.
#[derive(Debug, Default)]
pub(crate) struct DiscoveryStatus(Mutex<Fields>);

impl DiscoveryStatus {
    fn lock(&self) -> MutexGuard<'_, Fields> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn attachment(&self) -> Attachment {
        self.lock().attachment
    }

    pub(crate) fn set_attachment(&self, attachment: Attachment) {
        self.lock().attachment = attachment;
    }

    pub(crate) fn report(&self) -> DiscoveryReport {
        self.lock().report.clone()
    }

    pub(crate) fn set_report(&self, report: DiscoveryReport) {
        let mut fields = self.lock();
        if fields.report.unbound_ports != report.unbound_ports {
            fields.have_ports_changed = true;
        }
        fields.report = report;
    }

    /// Whether the unbound ports have changed since the last call. The driver then sends them without waiting
    /// for a ping, because the placement of tasks depends on them.
    pub(crate) fn take_ports_changed(&self) -> bool {
        std::mem::take(&mut self.lock().have_ports_changed)
    }
}
