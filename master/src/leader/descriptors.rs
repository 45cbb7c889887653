//! The transfer of leadership away from a master without free file descriptors. It commits on its open connections, so
//! Raft sees no fault; but it accepts no client, no agent and no forwarded request.

use std::time::Duration;

use regency_raft_store::members::decide::quorum;
use regency_runtime::sockets::lacks_descriptors;
use tokio::time::sleep;

use super::{Leader, LeaderWatch};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
/// Samples in a row without a descriptor that lead to a transfer. They outlast the interval of the others' reports.
const SAMPLES_BEFORE_TRANSFER: u32 = 6;
/// Pause after a transfer, which may have failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Runs until this master stops.
pub(crate) async fn monitor(mut leaders: LeaderWatch) {
    loop {
        let leader = leaders.borrow_and_update().clone();
        if let Some(leader) = leader {
            while lack_lasts_in_term(&leader).await {
                transfer(&leader).await;
                sleep(RETRY_INTERVAL).await;
            }
        }
        if leaders.changed().await.is_err() {
            return;
        }
    }
}

/// Waits for a lasting lack of descriptors, and a majority that has some. Returns `false` if the term ends first.
async fn lack_lasts_in_term(leader: &Leader) -> bool {
    let mut n_lacking = 0;
    while n_lacking < SAMPLES_BEFORE_TRANSFER || !is_replaceable(leader) {
        tokio::select! {
            biased;
            () = leader.term_ended() => return false,
            () = sleep(SAMPLE_INTERVAL) => {}
        }
        n_lacking = if lacks_descriptors() {
            n_lacking + 1
        } else {
            0
        };
    }
    true
}

/// A successor opens new connections, so a majority must accept them. Otherwise this leader at least serves those that
/// are open.
fn is_replaceable(leader: &Leader) -> bool {
    let consensus = &leader.consensus;
    let members = consensus.members().members;
    let voters = || members.iter().filter(|member| member.voter);
    let sound = voters().filter(|member| {
        let report = consensus.member_report(member.node);
        let is_writing = member.alive == Some(true) && member.fault.is_none();
        is_writing
            && member.node != consensus.node()
            && !report.is_some_and(|it| it.lacks_descriptors)
    });
    sound.count() >= quorum(voters().count())
}

async fn transfer(leader: &Leader) {
    tracing::warn!("leader has no free file descriptors; transferring leadership");
    if let Err(error) = leader.consensus.transfer_leadership(None).await {
        tracing::warn!(%error, "leadership transfer failed");
    }
}
