//! The leader's duty that keeps the list of the members' agent ports, which pings carry to agents.

use std::sync::Arc;
use std::time::Duration;

use regency_raft_store::Consensus;

use super::Leader;

const REFRESH_INTERVAL: Duration = Duration::from_millis(500);

/// The agent port of each member. Learners are included: they redirect agents, and may lead before the next ping.
pub(super) fn current(consensus: &Consensus) -> Vec<String> {
    let members = consensus.members().members.into_iter();
    members.map(|member| member.agent).collect()
}

/// Runs until the term ends.
pub(super) async fn run(leader: Arc<Leader>) {
    loop {
        tokio::time::sleep(REFRESH_INTERVAL).await;
        let addresses = current(&leader.consensus);
        if *leader.member_addresses.borrow() != addresses {
            leader.member_addresses.send_replace(addresses);
        }
    }
}
