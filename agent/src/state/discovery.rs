//! The status of the `regency discovery` beside this agent, as the driver sends it to the masters. It is written by
//! `containerizer::discovery`, which does not run in simulations.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use regency_rpc::proto::regency::agent::v1 as rpc;
use regency_types::ClusterId;

use crate::metrics;

/// The kind of a notice. In the order of [`metrics::DISCOVERY_NOTICE_KINDS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NoticeKind {
    Missing,
    Stale,
    Ports,
}

impl NoticeKind {
    pub(crate) const ALL: [Self; 3] = [Self::Missing, Self::Stale, Self::Ports];

    pub(crate) fn name(self) -> &'static str {
        metrics::DISCOVERY_NOTICE_KINDS[self as usize]
    }
}

/// The part of the status that masters get.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DiscoveryReport {
    /// `None` without a usable discovery.
    pub(crate) unbound_ports: Option<Vec<u16>>,
    pub(crate) notices: BTreeMap<NoticeKind, String>,
}

impl DiscoveryReport {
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

/// The driver's relation to the masters.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Attachment {
    pub(crate) cluster: Option<ClusterId>,
    pub(crate) is_attached: bool,
}

#[derive(Debug, Default)]
struct Fields {
    attachment: Attachment,
    report: DiscoveryReport,
    is_unsent: bool,
}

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
        fields.is_unsent |= fields.report.unbound_ports != report.unbound_ports;
        fields.report = report;
    }

    /// Whether the part that placement reads has changed since the last call.
    pub(crate) fn take_change(&self) -> bool {
        std::mem::take(&mut self.lock().is_unsent)
    }
}
