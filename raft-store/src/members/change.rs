//! Membership changes: adding learners, promoting them to voters, and removing members.
//!
//! A *learner* receives the log and has no vote. A change of voters passes through a *joint* membership, in which the
//! old and the new voters each need a majority. Every write names the log id of the membership that it was decided on,
//! and fails if another one has followed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::raft::Precondition;
use regency_telemetry::ClusterEvent;
use regency_types::NodeId;

use super::error::{MemberError, change_error};
use super::view::Members;
use crate::config::PeerSpec;
use crate::consensus::Consensus;
use crate::quorum::decide::{self, MembershipChange};
use crate::removed_members::RemovedMembers;
use crate::types::{LogId, MemberInfo};

/// Time that a change may take to commit before its outcome counts as unknown.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for which a leader rechecks before it reports members as silent or behind: a newly elected leader has not had a
/// response from all of them yet.
pub(super) const READINESS_TIMEOUT: Duration = Duration::from_secs(1);
pub(super) const RECHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The fate of voters that lose their vote in a change.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FormerVoters {
    KeepAsLearners,
    Remove,
}

/// A change that has passed the checks, with the membership that it was checked against.
struct AllowedChange {
    members: Members,
    log_id: Option<LogId>,
    new_voters: BTreeSet<NodeId>,
}

impl Consensus {
    /// Adds a running master as a learner, which receives the log and has no vote. Returns when the change is
    /// committed, before the learner has caught up. Does nothing if it is already a member. As leader only.
    ///
    /// # Errors
    /// When this master does not lead, or the new one fails the admission checks.
    pub async fn add_learner(&self, spec: &PeerSpec) -> Result<(), MemberError> {
        let promote = false;
        self.retry_while_in_progress(move || self.add(spec, promote))
            .await
    }

    /// Like [`Self::add_learner`], and marks the learner for promotion by the autopilot once it is stable. Also marks
    /// an existing learner.
    ///
    /// # Errors
    /// As [`Self::add_learner`].
    pub async fn add_candidate(&self, spec: &PeerSpec) -> Result<(), MemberError> {
        let promote = true;
        self.retry_while_in_progress(move || self.add(spec, promote))
            .await
    }

    /// Makes a change, retrying while another one is being committed: this leader also changes the membership
    /// automatically, and the caller would only retry anyway.
    async fn retry_while_in_progress<F: Future<Output = Result<(), MemberError>>>(
        &self,
        change: impl Fn() -> F,
    ) -> Result<(), MemberError> {
        let deadline = tokio::time::Instant::now() + READINESS_TIMEOUT;
        loop {
            match change().await {
                Err(MemberError::InProgress) if tokio::time::Instant::now() < deadline => {
                    tokio::time::sleep(RECHECK_INTERVAL).await;
                }
                result => return result,
            }
        }
    }

    async fn add(&self, spec: &PeerSpec, promote: bool) -> Result<(), MemberError> {
        self.finish_interrupted_change().await?;
        let (members, log_id) = self.members_as_leader()?;
        self.refuse_removed_id(spec.id, log_id).await?;
        let mut info = self.check_admission(spec).await?;
        info.promote = promote;
        let member = members.members.iter().find(|member| member.node == spec.id);
        let change = match member {
            // An existing learner gets the mark for promotion. Replacing its record is safe: `check_admission` has
            // verified that it still has the same data directory.
            Some(member) if promote && !member.promote && !member.voter => {
                ChangeMembers::SetNodes(BTreeMap::from([(spec.id.0, info)]))
            }
            Some(_) => return Ok(()),
            None => ChangeMembers::AddNodes(BTreeMap::from([(spec.id.0, info)])),
        };
        self.write_change(change, FormerVoters::KeepAsLearners, log_id)
            .await?;
        ClusterEvent::MemberAdded {
            node: spec.id.0,
            address: spec.raft.clone(),
        }
        .log();
        // Wait briefly for the new member's first response, or the caller's next status query would show it as dead.
        let deadline = tokio::time::Instant::now() + READINESS_TIMEOUT;
        while self.has_never_responded(spec.id) && tokio::time::Instant::now() < deadline {
            tokio::time::sleep(RECHECK_INTERVAL).await;
        }
        Ok(())
    }

    fn has_never_responded(&self, node: NodeId) -> bool {
        let members = self.members();
        let mut members = members.members.iter();
        members.any(|member| member.node == node && member.last_contact.is_none())
    }

    /// Promotes learners, removes members, or does both in one step. Does nothing if the membership is already as
    /// requested. To permit an even number of voters, `forced` must name the changed members. As leader only.
    ///
    /// A leader that is to leave hands leadership over, changes nothing, and answers
    /// [`MemberError::NotLeader`]: the next leader has to be asked.
    ///
    /// # Errors
    /// When this master does not lead (any more), or the change is not allowed. Only
    /// [`MemberError::OutcomeUnknown`] leaves open whether something was changed; repeating the
    /// change is safe then.
    pub async fn change_members(
        &self,
        change: &MembershipChange,
        forced: &BTreeSet<NodeId>,
    ) -> Result<(), MemberError> {
        self.retry_while_in_progress(move || self.change_once(change, forced))
            .await
    }

    /// One attempt of [`Self::change_members`].
    async fn change_once(
        &self,
        change: &MembershipChange,
        forced: &BTreeSet<NodeId>,
    ) -> Result<(), MemberError> {
        let has_finished_earlier_change = self.finish_interrupted_change().await?;
        let mut change = change.clone();
        let mut forced = forced.clone();
        if has_finished_earlier_change {
            self.omit_non_members(&mut change, &mut forced)?;
            if change.names().is_empty() {
                return Ok(());
            }
        }
        self.omit_already_removed(&mut change, &mut forced).await?;
        self.check_and_write_change(&change, &forced).await
    }

    /// Writes a change once it is allowed: first the removal of learners, then the new set of voters.
    async fn check_and_write_change(
        &self,
        change: &MembershipChange,
        forced: &BTreeSet<NodeId>,
    ) -> Result<(), MemberError> {
        let AllowedChange {
            members,
            mut log_id,
            new_voters,
        } = self.wait_until_allowed(change, forced).await?;
        if change.remove.contains(&self.node()) {
            return Err(self.transfer_before_removal(&new_voters).await);
        }
        let old_voters = members.voters();
        let learners_to_remove: BTreeSet<u64> =
            change.remove.difference(&old_voters).map(|n| n.0).collect();
        if !learners_to_remove.is_empty() {
            // No voter loses its vote in this write, so `FormerVoters` has no effect.
            self.write_change(
                ChangeMembers::RemoveNodes(learners_to_remove),
                FormerVoters::KeepAsLearners,
                log_id,
            )
            .await?;
            (_, log_id) = self.members_as_leader()?;
        }
        if new_voters != old_voters {
            let voters = new_voters.iter().map(|node| node.0).collect();
            self.write_change(
                ChangeMembers::ReplaceAllVoters(voters),
                FormerVoters::Remove,
                log_id,
            )
            .await?;
        }
        let ids = |nodes: &BTreeSet<NodeId>| decide::NodeIdList(nodes.clone()).to_string();
        ClusterEvent::MembersChanged {
            promoted: ids(&change.promote),
            removed: ids(&change.remove),
            voters: ids(&new_voters),
        }
        .log();
        Ok(())
    }

    /// Returns the members and the log id of their membership entry, if this master leads.
    pub(super) fn members_as_leader(&self) -> Result<(Members, Option<LogId>), MemberError> {
        let (members, log_id) = self.members_with_log_id();
        if members.leads {
            Ok((members, log_id))
        } else {
            Err(MemberError::NotLeader)
        }
    }

    /// Completes a change of voters that an earlier leader left unfinished. Returns whether there was one.
    async fn finish_interrupted_change(&self) -> Result<bool, MemberError> {
        let (members, log_id) = self.members_as_leader()?;
        if !members.joint {
            return Ok(false);
        }
        // An empty change makes openraft leave the joint membership.
        let empty_change = ChangeMembers::AddVoterIds(BTreeSet::new());
        self.write_change(empty_change, FormerVoters::Remove, log_id)
            .await?;
        tracing::info!("completed an interrupted membership change");
        Ok(true)
    }

    /// An interrupted change that was just finished may have removed members that this one names. They are dropped from
    /// the request, or they would be refused as unknown.
    fn omit_non_members(
        &self,
        change: &mut MembershipChange,
        forced: &mut BTreeSet<NodeId>,
    ) -> Result<(), MemberError> {
        let (members, _) = self.members_as_leader()?;
        let is_member = |node: &NodeId| members.members.iter().any(|member| member.node == *node);
        change.remove.retain(is_member);
        forced.retain(is_member);
        Ok(())
    }

    /// Lets an operator repeat a change that was partly made. If "remove 4, promote 5" failed after the removal, node 4
    /// is dropped from the second request. A repeated "remove 4" alone is left as it is, and refused as unknown.
    async fn omit_already_removed(
        &self,
        change: &mut MembershipChange,
        forced: &mut BTreeSet<NodeId>,
    ) -> Result<(), MemberError> {
        let (members, log_id) = self.members_as_leader()?;
        let is_member = |node: &NodeId| members.members.iter().any(|member| member.node == *node);
        let has_other_work = !change.promote.is_empty() || change.remove.iter().any(is_member);
        if !has_other_work || change.remove.iter().all(is_member) {
            return Ok(());
        }
        let removed = self.removed_members_at(log_id).await?;
        // A node that was never a member stays in the request, so that it is refused as unknown.
        let is_retained = |node: &NodeId| is_member(node) || removed.get(*node).is_none();
        change.remove.retain(is_retained);
        forced.retain(is_retained);
        Ok(())
    }

    /// Checks the change, and retries briefly after a transient objection.
    async fn wait_until_allowed(
        &self,
        change: &MembershipChange,
        forced: &BTreeSet<NodeId>,
    ) -> Result<AllowedChange, MemberError> {
        let deadline = tokio::time::Instant::now() + READINESS_TIMEOUT;
        loop {
            let (members, log_id) = self.members_as_leader()?;
            let lag_entries_max = self.autopilot_config().max_trailing_entries;
            match decide::check(&members.member_states(), change, forced, lag_entries_max) {
                Ok(new_voters) => {
                    return Ok(AllowedChange {
                        members,
                        log_id,
                        new_voters,
                    });
                }
                Err(objection)
                    if objection.is_transient() && tokio::time::Instant::now() < deadline => {}
                Err(objection) => return Err(objection.into()),
            }
            tokio::time::sleep(RECHECK_INTERVAL).await;
        }
    }

    /// Writes a change, unless another membership has followed the one at `log_id`.
    pub(super) async fn write_change(
        &self,
        change: ChangeMembers<u64, MemberInfo>,
        former_voters: FormerVoters,
        log_id: Option<LogId>,
    ) -> Result<(), MemberError> {
        let unchanged = Precondition::LastMembershipLogId {
            last_membership_log_id: log_id,
        };
        let retain = former_voters == FormerVoters::KeepAsLearners;
        let write = self
            .raft()
            .change_membership_if(change, retain, [unchanged]);
        match tokio::time::timeout(CHANGE_TIMEOUT, write).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(change_error(error)),
            Err(_) => Err(MemberError::OutcomeUnknown(format!(
                "not committed within {CHANGE_TIMEOUT:?}"
            ))),
        }
    }

    /// Refuses the node id of a member that was removed before the membership at `log_id`.
    async fn refuse_removed_id(
        &self,
        node: NodeId,
        log_id: Option<LogId>,
    ) -> Result<(), MemberError> {
        match self.removed_members_at(log_id).await?.get(node) {
            Some(incarnation) => Err(MemberError::IdUsed {
                node,
                known: incarnation,
            }),
            None => Ok(()),
        }
    }

    /// Returns the members removed before the membership at `log_id`.
    async fn removed_members_at(
        &self,
        log_id: Option<LogId>,
    ) -> Result<RemovedMembers, MemberError> {
        // Removed members are recorded when their entry is applied.
        let index = log_id.map_or(0, |log_id| log_id.index);
        let applied = self.state().wait_for(index, CHANGE_TIMEOUT).await;
        let applied = applied.map_err(|_| MemberError::InProgress)?;
        Ok(applied.removed_members.clone())
    }
}
