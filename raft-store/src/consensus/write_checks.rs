//! The conditions of the cluster in which a leader rejects writes: diverged states and full disks.

use std::collections::BTreeSet;

use openraft::async_runtime::watch::WatchReceiver as _;
use regency_state::Command;

use super::handle::Consensus;
use super::propose_error::ProposeError;

impl Consensus {
    /// Rejects a command while the masters' states differ and no majority agrees on one.
    pub(super) fn check_no_divergence(&self, command: &Command) -> Result<(), ProposeError> {
        // Hash reports must pass: they may resolve the divergence.
        let is_hash_report = matches!(command, Command::ReportStateHash(_));
        match self.inner.audit.write_blocking_divergence() {
            Some(divergence) if !is_hash_report => Err(ProposeError::StatesDiffer(divergence)),
            Some(_) | None => Ok(()),
        }
    }

    /// Checks whether a serving leader would accept a client's write now.
    pub(crate) fn check_writable(&self) -> Result<(), ProposeError> {
        self.check_disk_space()?;
        match self.inner.audit.write_blocking_divergence() {
            None => Ok(()),
            Some(divergence) => Err(ProposeError::StatesDiffer(divergence)),
        }
    }

    /// Rejects a proposal immediately if no majority could write it.
    pub(super) fn check_disk_space(&self) -> Result<(), ProposeError> {
        let inner = &*self.inner;
        if inner.peer_statuses.all_have_disk_space() {
            return Ok(());
        }
        // During a change of members there are two sets of voters, and each needs a majority.
        let voter_sets: Vec<BTreeSet<u64>> = {
            let server = inner.raft.server_metrics();
            let server = server.borrow_watched();
            server
                .membership_config
                .membership()
                .get_joint_config()
                .clone()
        };
        match inner.peer_statuses.quorum_disk_full(&voter_sets) {
            None => Ok(()),
            Some(disk_full) => Err(ProposeError::NoRoom(disk_full)),
        }
    }
}
