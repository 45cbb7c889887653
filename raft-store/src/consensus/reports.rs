//! Access to the members' process reports (clocks, notices), and detection of one-way network links.

use std::time::Duration;

use regency_types::NodeId;

use super::handle::Consensus;
use crate::network::ProcessReport;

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

    /// The leader, with its address for clients, if this master reaches it but has long had no entry from it.
    #[must_use]
    pub fn leader_out_of_touch(&self) -> Option<(NodeId, String)> {
        let has_recent_contact = self
            .last_leader_contact()
            .is_some_and(|age| age < ONE_WAY_AFTER);
        if has_recent_contact || self.newest_entry_age() < Self::ENTRY_INTERVAL_MAX + ONE_WAY_AFTER
        {
            return None;
        }
        let mut members = self.status().members.into_iter();
        let leader = members.find(|member| self.peer_statuses().serves(member.node))?;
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
