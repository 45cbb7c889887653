//! Access to the members' reports (clocks, notices, links) and progress, and detection of one-way network links.

use std::collections::BTreeSet;
use std::time::Duration;

use regency_types::NodeId;

use super::handle::Consensus;
use crate::network::{MemberReport, ProcessReport};

/// A link counts as one-way after this long. A master that has just started or died looks one-way for less.
const ONE_WAY_AFTER: Duration = Duration::from_secs(3);

impl Consensus {
    /// Sets the report that the other masters receive from this one.
    pub fn report_process(&self, report: ProcessReport) {
        self.peers().reports.set_own(report);
    }

    /// A member's report, with its clock advanced to now; `None` if it does not respond or sends no report.
    #[must_use]
    pub fn process_report(&self, node: NodeId) -> Option<ProcessReport> {
        if node == self.node() {
            self.peers().reports.own()
        } else {
            self.peer_statuses().process_report(node)
        }
    }

    /// A member's report on its links and disk; `None` if it does not respond.
    #[must_use]
    pub fn member_report(&self, node: NodeId) -> Option<MemberReport> {
        if node == self.node() {
            Some(
                self.peer_statuses()
                    .own_member_report(self.inner.gate.vitals()),
            )
        } else {
            self.peer_statuses().member_report(node)
        }
    }

    /// A sentence for each name of a member whose lookups fail or are slow on this master.
    #[must_use]
    pub fn name_lookup_faults(&self) -> BTreeSet<String> {
        self.peers().lookup_faults()
    }

    pub(crate) fn is_stalled(&self, node: NodeId) -> bool {
        self.peers().progress.is_stalled(node, &self.inner.timing)
    }

    /// The leader, with its address for clients, if its link to this master is one-way: it answers this master's status
    /// probes, but its heartbeats and entries do not arrive.
    #[must_use]
    pub fn leader_out_of_touch(&self) -> Option<(NodeId, String)> {
        let has_recent_contact = self
            .last_leader_contact()
            .is_some_and(|age| age < ONE_WAY_AFTER);
        // Even an idle leader writes an entry every `ENTRY_INTERVAL_MAX`.
        let has_recent_entry =
            || self.newest_entry_age() < Self::ENTRY_INTERVAL_MAX + ONE_WAY_AFTER;
        if has_recent_contact || has_recent_entry() {
            return None;
        }
        let mut members = self.status().members.into_iter();
        let claims_to_lead = |node| self.peer_statuses().serves(node);
        let leader = members.find(|member| claims_to_lead(member.node))?;
        Some((leader.node, leader.http))
    }

    /// Whether a member reaches this master, and this master does not reach it.
    #[must_use]
    pub fn is_link_one_way(&self, node: NodeId) -> bool {
        let unresponsive_for = self.peer_statuses().unresponsive_for(node);
        // The link is one-way if the member kept calling this master while it responded to no probe.
        self.peers()
            .reports
            .time_calling_within(node, unresponsive_for)
            >= ONE_WAY_AFTER
    }
}
