//! The leader's duty that commits the state hashes of all masters to the log, where each compares its own with them.

use std::sync::Arc;

use regency_state::Command;

use super::Leader;

/// Runs until the term ends.
pub(crate) async fn run(leader: Arc<Leader>) {
    let mut last_index = None;
    loop {
        let (index, reports) = leader.consensus.state_hashes(last_index).await;
        last_index = Some(index);
        for report in reports {
            // A failure is ignored: a report may be missing, a duplicate counts once, and the next round serves equally
            // well.
            let _ = leader.propose(Command::ReportStateHash(report)).await;
        }
    }
}
