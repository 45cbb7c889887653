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

    /// Whether a member reaches this master, and this master does not reach it.
    #[must_use]
    pub fn is_link_one_way(&self, node: NodeId) -> bool {
        let missed = self.conditions().missed_for(node);
        self.peers().reports.calling_within(node, missed) >= ONE_WAY_AFTER
    }
}
