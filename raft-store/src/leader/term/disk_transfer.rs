//! The transfer of leadership to another master when the leader's disk is stalled or low on space.

use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver as _;
use regency_types::NodeId;

use super::{CoreView, TermTask};
use crate::leader::session::TermStart;
use crate::leader::transfer_target::{has_follower_ahead, transfer_target};

/// Interval at which a leader that is low on disk space tries to transfer leadership.
const LOW_DISK_TRANSFER_INTERVAL: Duration = Duration::from_secs(2);

/// The past attempts to transfer leadership because of the disk, which limit further attempts and their log messages.
#[derive(Default)]
pub(super) struct DiskTransfers {
    /// The last term in which a disk stall led to a transfer.
    transferred_term: u64,
    /// The last term in which a disk stall found no transfer target.
    no_target_term: u64,
    /// The earliest time for the next attempt because of low disk space.
    next_attempt_at: Option<Instant>,
}

impl DiskTransfers {
    fn is_attempt_due(&self) -> bool {
        self.next_attempt_at.is_none_or(|at| Instant::now() >= at)
    }
}

impl TermTask {
    /// Tries to transfer leadership if this leader's disk is low on space or stalled.
    pub(super) fn transfer_if_disk_is_unfit(
        &self,
        view: &CoreView,
        term_start: Option<TermStart>,
        transfers: &mut DiskTransfers,
    ) {
        let is_disk_stalled =
            view.elected && self.vitals.disk_stall() > self.timing.disk_stall_max();
        let is_disk_low =
            term_start.is_some() && !self.peer_statuses.has_disk_space(self.master.node);
        if is_disk_low && transfers.is_attempt_due() {
            transfers.next_attempt_at = Some(Instant::now() + LOW_DISK_TRANSFER_INTERVAL);
            self.transfer_for_low_disk();
        }
        // Masters that share a disk stall together. So a leader that can still serve hands over only if a follower has
        // written more of the log than it has.
        let would_transfer_help = || view.unfit_reason.is_some() || has_follower_ahead(&self.raft);
        let has_transferred_in_term = transfers.transferred_term == view.term;
        if is_disk_stalled && !has_transferred_in_term && would_transfer_help() {
            let is_new_stall = transfers.no_target_term != view.term;
            let has_found_target = self.transfer_for_stalled_disk(is_new_stall);
            if has_found_target {
                transfers.transferred_term = view.term;
            } else {
                transfers.no_target_term = view.term;
            }
        }
    }

    /// Transfers leadership because the disk is stalled. Returns `false` if there is currently no transfer target.
    /// `is_new_stall`: the stall has not been logged yet.
    fn transfer_for_stalled_disk(&self, is_new_stall: bool) -> bool {
        let target = transfer_target(&self.raft, &self.peers, &self.peer_statuses, &self.timing);
        if is_new_stall || target.is_some() {
            tracing::error!(
                busy_ms = u64::try_from(self.vitals.disk_stall().as_millis()).unwrap_or(u64::MAX),
                heir = target.map_or(0, |target| target.0),
                "leader disk stalled; transferring leadership"
            );
        }
        if let Some(target) = target {
            self.hand_over(target);
        }
        target.is_some()
    }

    /// Transfers leadership to a voter with enough disk space, if there is one.
    fn transfer_for_low_disk(&self) {
        let target = transfer_target(&self.raft, &self.peers, &self.peer_statuses, &self.timing);
        let Some(target) = target.filter(|target| self.peer_statuses.has_disk_space(*target))
        else {
            return;
        };
        let disk_space = self.peer_statuses.disk_space(self.master.node);
        tracing::warn!(
            heir = target.0,
            missing_bytes = disk_space.map_or(0, |disk_space| disk_space.missing_bytes()),
            "leader disk full; transferring leadership"
        );
        self.hand_over(target);
    }

    /// Starts a leadership transfer with the disk as its reason.
    fn hand_over(&self, target: NodeId) {
        let vote = self.raft.server_metrics().borrow_watched().vote;
        let because_of_disk = true;
        self.peers.note_transfer(vote, because_of_disk);
        let raft = self.raft.clone();
        // The core itself may be blocked on the disk, so nothing else may wait for the core.
        regency_runtime::spawn(async move {
            let _ = raft.trigger().transfer_leader(target.0).await;
        });
    }
}
