//! The leader's duty that commits an entry without effect when there are no other writes.
//!
//! A quorum that answers heartbeats may still be unable to append entries. So an idle leader proposes one that changes
//! nothing and passes the same checks as a client's; every master can then see from the age of its newest entry whether
//! writes work. The entry is `ExpireFilters`, which masters of every version know, and which only removes
//! records that have already expired.

use std::sync::Arc;
use std::time::Duration;

use regency_raft_store::Consensus;
use regency_state::{Command, ExpireFilters};

use super::Leader;

/// Interval between checks of the age of the newest entry.
const PERIOD: Duration = Duration::from_millis(500);

/// Runs until the term ends.
pub(crate) async fn run(leader: Arc<Leader>) {
    let consensus = &leader.consensus;
    let mut period = tokio::time::interval(PERIOD);
    period.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        period.tick().await;
        let age_at_next_check = consensus.newest_entry_age() + PERIOD;
        if age_at_next_check >= Consensus::ENTRY_INTERVAL_MAX {
            // A failure shows in the age of the newest entry.
            let _ = leader.propose(Command::ExpireFilters(ExpireFilters)).await;
        }
    }
}
