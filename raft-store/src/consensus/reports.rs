//! What the members report of their processes.

use std::time::Duration;

use regency_types::NodeId;

use super::handle::Consensus;
use crate::network::ProcessReport;

/// Longer than a master that has just started or died is heard without being reached.
const ONE_WAY_AFTER: Duration = Duration::from_secs(3);

impl Consensus {
    /// Sets what the other masters hear of this one.
    pub fn report_process(&self, report: ProcessReport) {
        self.peers().reports.set_own(report);
    }

    /// What a member reports, with its clock as it is now; `None` if it does not answer or makes no report.
    #[must_use]
    pub fn process_report(&self, node: NodeId) -> Option<ProcessReport> {
        match node == self.node() {
            true => self.peers().reports.own(),
            false => self.conditions().process_report(node),
        }
    }

    /// The leader, with its address for clients, if this master reaches it but has long had no entry from it.
    #[must_use]
    pub fn leader_out_of_touch(&self) -> Option<(NodeId, String)> {
        let is_heard = self
            .last_leader_contact()
            .is_some_and(|it| it < ONE_WAY_AFTER);
        if is_heard || self.newest_entry_age() < Self::QUIET_MAX + ONE_WAY_AFTER {
            return None;
        }
        let mut members = self.status().members.into_iter();
        let leader = members.find(|it| self.conditions().serves(it.node))?;
        Some((leader.node, leader.http))
    }

    /// Whether a member reaches this master, and this master does not reach it.
    #[must_use]
    pub fn is_link_one_way(&self, node: NodeId) -> bool {
        let missed = self.conditions().missed_for(node);
        self.peers().reports.calling_within(node, missed) >= ONE_WAY_AFTER
    }
}
