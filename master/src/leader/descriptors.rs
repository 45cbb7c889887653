//! The transfer of leadership away from a master without free file descriptors. It commits on its open connections, so
//! Raft sees no fault; but it accepts no client, no agent and no forwarded request.

use std::time::Duration;

use rustix::io::Errno;
use tokio::time::sleep;

use super::{Leader, LeaderWatch};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
/// Samples in a row without a descriptor that lead to a transfer.
const SAMPLES_BEFORE_TRANSFER: u32 = 4;
/// Pause after a transfer, which also slows the rotation among masters that all lack descriptors.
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

/// Waits for a lasting lack of descriptors. Returns `false` if the term ends first.
async fn lack_lasts_in_term(leader: &Leader) -> bool {
    let mut n_lacking = 0;
    while n_lacking < SAMPLES_BEFORE_TRANSFER {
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

fn lacks_descriptors() -> bool {
    let errno = std::io::pipe()
        .err()
        .and_then(|error| Errno::from_io_error(&error));
    matches!(errno, Some(Errno::MFILE | Errno::NFILE))
}

async fn transfer(leader: &Leader) {
    tracing::warn!("leader has no free file descriptors; transferring leadership");
    if let Err(error) = leader.consensus.transfer_leadership(None).await {
        tracing::warn!(%error, "leadership transfer failed");
    }
}
