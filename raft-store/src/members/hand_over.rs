//! Leadership transfer on an operator's request, or before the leader is removed.

use std::collections::BTreeSet;

use regency_types::NodeId;

use super::change::{READINESS_TIMEOUT, RECHECK_INTERVAL};
use super::error::MemberError;
use super::view::Members;
use crate::consensus::{Consensus, TransferError};
use crate::quorum::decide;

impl Consensus {
    /// Transfers leadership to the named voter, or to the best other one. Returns the target's node id; another voter
    /// may still win. As leader only.
    ///
    /// # Errors
    /// When this master does not lead, the target is dead or behind, or no master took over.
    pub async fn transfer_leadership(&self, to: Option<NodeId>) -> Result<NodeId, MemberError> {
        if to == Some(self.node()) {
            // There is nothing to transfer, but the call must fail unless this master leads.
            self.members_as_leader()?;
            return Ok(self.node());
        }
        let target = self.wait_for_transfer_target(to, None).await?;
        match self.transfer_leader(target).await {
            Ok(()) => Ok(target),
            Err(TransferError::NotLeader) => Err(MemberError::NotLeader),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the transfer target: the named voter, or the best among `remaining_voters`, which defaults to all
    /// voters. Retries briefly where that may help.
    async fn wait_for_transfer_target(
        &self,
        to: Option<NodeId>,
        remaining_voters: Option<&BTreeSet<NodeId>>,
    ) -> Result<NodeId, MemberError> {
        let deadline = tokio::time::Instant::now() + READINESS_TIMEOUT;
        let configured_lag_max = self.autopilot_config().max_trailing_entries;
        // Under load even a healthy voter lags by the entries in flight, so a lower configured limit is ignored.
        let lag_entries_max = configured_lag_max.max(decide::TRANSFER_LAG_ENTRIES_MAX);
        loop {
            let (members, _) = self.members_as_leader()?;
            let voters = members.voters();
            let target = match to {
                Some(to) => Ok(to),
                None => self.best_transfer_target(&members, remaining_voters.unwrap_or(&voters)),
            };
            let result = target.and_then(|target| {
                decide::check_transfer_target(&members.member_states(), target, lag_entries_max)?;
                Ok(target)
            });
            match result {
                Ok(target) => return Ok(target),
                Err(error) if error.is_transient() && tokio::time::Instant::now() < deadline => {}
                Err(error) => return Err(error),
            }
            tokio::time::sleep(RECHECK_INTERVAL).await;
        }
    }

    /// Returns the live voter with the least lag among `remaining_voters`, other than this master. One that accepts
    /// no connections comes last.
    fn best_transfer_target(
        &self,
        members: &Members,
        remaining_voters: &BTreeSet<NodeId>,
    ) -> Result<NodeId, MemberError> {
        let own = self.node();
        let candidates = members.members.iter().filter(|member| {
            member.node != own
                && member.voter
                && member.alive == Some(true)
                && remaining_voters.contains(&member.node)
        });
        candidates
            .min_by_key(|member| {
                (
                    self.peer_statuses().lacks_descriptors(member.node),
                    !member.has_caught_up,
                    member.lag_entries.unwrap_or(u64::MAX),
                    member.node,
                )
            })
            .map(|member| member.node)
            .ok_or(MemberError::NoTransferTarget(own))
    }

    /// Transfers leadership to a remaining voter. Returns the error with which to answer the removal request.
    /// After a successful transfer that is `NotLeader`, since the new leader must carry out the removal.
    pub(super) async fn transfer_before_removal(
        &self,
        remaining_voters: &BTreeSet<NodeId>,
    ) -> MemberError {
        let target = match self
            .wait_for_transfer_target(None, Some(remaining_voters))
            .await
        {
            Ok(target) => target,
            Err(error) => return error,
        };
        tracing::info!(heir = %target, "leader is being removed; transferring leadership");
        match self.transfer_leader(target).await {
            Ok(()) | Err(TransferError::NotLeader) => MemberError::NotLeader,
            Err(error) => error.into(),
        }
    }
}
