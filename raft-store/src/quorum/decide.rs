//! Safety checks of membership changes: pure functions of the members' votes, liveness and lag.

use std::collections::BTreeSet;
use std::fmt;

use regency_types::NodeId;

pub use super::health::{MemberHealth, QuorumHealth, health};

/// Default for the number of entries that a learner may lag and still be promoted, and a voter and still be healthy.
pub const LAG_ENTRIES_MAX: u64 = 100;

/// The lag allowed for the target of a leadership transfer, unless the configured one is larger. Under load this many
/// entries are always in flight to a healthy voter, and it has them before it campaigns.
pub const TRANSFER_LAG_ENTRIES_MAX: u64 = 1_000;

/// The facts about a member that decisions are based on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberState {
    /// Its node id.
    pub node: NodeId,
    /// Whether it has a vote.
    pub voter: bool,
    /// Whether it answered the leader lately.
    pub alive: bool,
    /// The member's lag in entries, if known.
    pub lag_entries: Option<u64>,
    /// Whether it has the entry that set the membership, and is storing the later ones at this moment.
    pub has_caught_up: bool,
    /// The fault that keeps it from replicating, although it may be running.
    pub fault: Option<MemberFault>,
}

/// A condition that keeps a running member from replicating.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberFault {
    /// Its disk is full, and it takes no entries.
    DiskFull,
    /// Its data directory was rolled back to an older copy, and it is refused like one that lost it.
    RolledBack,
    /// It is not alive, and a master was started under its node id with an empty or another data directory.
    LostDirectory,
    /// It lacks an entry, and has long confirmed no part of it.
    Stalled,
}

impl MemberState {
    /// Whether it responds and accepts entries.
    #[must_use]
    pub fn counts_for_quorum(&self) -> bool {
        self.alive && self.fault.is_none()
    }
}

/// A set of promotions and removals, made as one step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MembershipChange {
    /// Learners that get a vote.
    pub promote: BTreeSet<NodeId>,
    /// Members that leave.
    pub remove: BTreeSet<NodeId>,
}

impl MembershipChange {
    /// Returns all nodes that the change names.
    #[must_use]
    pub fn names(&self) -> BTreeSet<NodeId> {
        self.promote.union(&self.remove).copied().collect()
    }
}

/// The reason that a membership change is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeRefusal {
    /// No member has this node id.
    #[error("node {0} does not belong to this cluster; look at 'regency members list'")]
    Unknown(NodeId),
    /// The change names no node.
    #[error("no member is named")]
    Empty,
    /// The same member is both to stay and to be removed.
    #[error("node {0} cannot be replaced by itself; give the replacement an id never used before")]
    Itself(NodeId),
    /// The master named as forced is not the one the change is about.
    #[error("--force={forced} does not name what is changed; to force this, type --force={needed}")]
    ForcedOther {
        /// The nodes given with `--force`.
        forced: NodeIdList,
        /// The nodes that the change affects.
        needed: NodeIdList,
    },
    /// A non-voter cannot lead.
    #[error("node {0} has no vote and cannot lead; 'regency members promote {0}' gives it one")]
    NoVote(NodeId),
    /// No voter would be left.
    #[error("no voter would be left; a cluster cannot be ended by removing its last master")]
    LastVoter,
    /// A member that should get a vote, or lead, does not answer.
    #[error("node {0} does not answer the leader; start it, or look at its log")]
    Silent(NodeId),
    /// A member that should get a vote, or lead, is too far behind.
    #[error("node {node} {}; wait and repeat", describe_lag(.lag_entries, .lag_entries_max))]
    Behind {
        /// The lagging member.
        node: NodeId,
        /// The member's lag, in entries; `None` if the leader does not know it yet.
        lag_entries: Option<u64>,
        /// The maximum allowed lag.
        lag_entries_max: u64,
    },
    /// A member that should get a vote, or lead, lacks few entries, but is not seen to store them.
    #[error(
        "node {0} answers, but has not caught up; wait and repeat, or look at 'regency members health'"
    )]
    NotCaughtUp(NodeId),
    /// The voters that answer would be no majority.
    #[error(
        "{alive} of {voters} voters would answer and take entries, {quorum} are needed to write anything; \
         bring dead masters back or replace them first"
    )]
    WouldLoseQuorum {
        /// Voters that answer and take entries, after the change.
        alive: usize,
        /// All voters, after the change.
        voters: usize,
        /// Number of voters that must respond.
        quorum: usize,
    },
    /// The number of voters would be even.
    #[error(
        "{voters} voters tolerate no more failures than {fewer} and fail more often; change two \
         at once, use 'replace', or type --force={needed}"
    )]
    Even {
        /// The resulting number of voters.
        voters: usize,
        /// One fewer.
        fewer: usize,
        /// The nodes to give with `--force` to make the change anyway.
        needed: NodeIdList,
    },
}

fn describe_lag(lag_entries: &Option<u64>, lag_entries_max: &u64) -> String {
    match lag_entries {
        Some(lag) => format!("is {lag} entries behind, at most {lag_entries_max} are allowed"),
        None => "has acknowledged no entry yet".to_owned(),
    }
}

impl ChangeRefusal {
    /// The machine-readable error code.
    #[must_use]
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Unknown(_) => "unknown_member",
            Self::Empty => "nobody_named",
            Self::Itself(_) => "itself",
            Self::ForcedOther { .. } => "forced_other",
            Self::NoVote(_) => "no_vote",
            Self::LastVoter => "last_voter",
            Self::Silent(_) => "silent",
            Self::Behind { .. } | Self::NotCaughtUp(_) => "behind",
            Self::WouldLoseQuorum { .. } => "would_lose_quorum",
            Self::Even { .. } => "even",
        }
    }

    /// Whether the refusal may resolve on its own within moments: a new leader must first hear from all members.
    #[must_use]
    pub(crate) const fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Silent(_)
                | Self::Behind { .. }
                | Self::NotCaughtUp(_)
                | Self::WouldLoseQuorum { .. }
        )
    }
}

/// Node ids, displayed as they are typed: separated by commas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeIdList(pub BTreeSet<NodeId>);

impl fmt::Display for NodeIdList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, id) in self.0.iter().enumerate() {
            let comma = if i == 0 { "" } else { "," };
            write!(f, "{comma}{id}")?;
        }
        Ok(())
    }
}

/// Returns the quorum size for `voters` voters.
#[must_use]
pub const fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// Whether the voters that respond and accept entries are fewer than a quorum.
#[must_use]
pub fn would_lose_quorum<'a>(voters: impl IntoIterator<Item = &'a MemberState>) -> bool {
    let voters: Vec<&MemberState> = voters.into_iter().collect();
    voters
        .iter()
        .filter(|member| member.counts_for_quorum())
        .count()
        < quorum(voters.len())
}

/// Checks a change, and returns the voters after it.
///
/// If the number of voters changes, it must become odd, unless `forced` names exactly the changed members. No other
/// check can be forced. A promoted learner may lag by at most `lag_entries_max`.
///
/// # Errors
/// The first check that fails.
pub fn check(
    member_states: &[MemberState],
    change: &MembershipChange,
    forced: &BTreeSet<NodeId>,
    lag_entries_max: u64,
) -> Result<BTreeSet<NodeId>, ChangeRefusal> {
    check_names(change, forced)?;
    check_named_members(member_states, change, lag_entries_max)?;

    let is_voter_after = |member: &&MemberState| {
        (member.voter || change.promote.contains(&member.node))
            && !change.remove.contains(&member.node)
    };
    let voters_after: Vec<&MemberState> = member_states.iter().filter(is_voter_after).collect();
    let n_before = member_states.iter().filter(|member| member.voter).count();
    let voters: BTreeSet<NodeId> = voters_after.iter().map(|member| member.node).collect();
    if voters_after.is_empty() {
        return Err(ChangeRefusal::LastVoter);
    }
    // The removal of a learner, for example, cannot harm the quorum.
    let has_same_voters = member_states
        .iter()
        .filter(|member| member.voter)
        .map(|member| member.node)
        .eq(voters.iter().copied());
    if has_same_voters {
        return Ok(voters);
    }
    check_quorum(&voters_after)?;
    let becomes_even = voters_after.len() != n_before && voters_after.len().is_multiple_of(2);
    if becomes_even && forced.is_empty() {
        return Err(ChangeRefusal::Even {
            voters: voters_after.len(),
            fewer: voters_after.len() - 1,
            needed: NodeIdList(change.names()),
        });
    }
    Ok(voters)
}

/// Checks that the request makes sense in itself.
fn check_names(change: &MembershipChange, forced: &BTreeSet<NodeId>) -> Result<(), ChangeRefusal> {
    let names = change.names();
    if names.is_empty() {
        return Err(ChangeRefusal::Empty);
    }
    if let Some(both) = change.promote.intersection(&change.remove).next() {
        return Err(ChangeRefusal::Itself(*both));
    }
    if !forced.is_empty() && *forced != names {
        return Err(ChangeRefusal::ForcedOther {
            forced: NodeIdList(forced.clone()),
            needed: NodeIdList(names),
        });
    }
    Ok(())
}

/// Checks that all named nodes are members, and that the learners to promote are ready.
fn check_named_members(
    member_states: &[MemberState],
    change: &MembershipChange,
    lag_entries_max: u64,
) -> Result<(), ChangeRefusal> {
    let names = change.names();
    let find_member = |node: NodeId| member_states.iter().find(|member| member.node == node);
    if let Some(unknown) = names.iter().find(|node| find_member(**node).is_none()) {
        return Err(ChangeRefusal::Unknown(*unknown));
    }
    let promoted = change.promote.iter().filter_map(|node| find_member(*node));
    for new in promoted.filter(|member| !member.voter) {
        check_ready(new, lag_entries_max)?;
    }
    Ok(())
}

/// Checks that leadership may be transferred to a member. During a transfer to one that is dead or far behind, all
/// writes are blocked.
///
/// # Errors
/// The first obstacle found.
pub fn check_transfer_target(
    member_states: &[MemberState],
    target: NodeId,
    lag_entries_max: u64,
) -> Result<(), ChangeRefusal> {
    match member_states.iter().find(|member| member.node == target) {
        None => Err(ChangeRefusal::Unknown(target)),
        Some(member) if !member.voter => Err(ChangeRefusal::NoVote(target)),
        Some(member) => check_ready(member, lag_entries_max),
    }
}

fn check_quorum(voters: &[&MemberState]) -> Result<(), ChangeRefusal> {
    if would_lose_quorum(voters.iter().copied()) {
        return Err(ChangeRefusal::WouldLoseQuorum {
            alive: voters
                .iter()
                .filter(|member| member.counts_for_quorum())
                .count(),
            voters: voters.len(),
            quorum: quorum(voters.len()),
        });
    }
    Ok(())
}

/// Checks that a member responds and has caught up.
fn check_ready(member: &MemberState, lag_entries_max: u64) -> Result<(), ChangeRefusal> {
    if !member.alive || member.fault == Some(MemberFault::RolledBack) {
        return Err(ChangeRefusal::Silent(member.node));
    }
    // An unknown lag means that it has acknowledged no entry yet.
    if member.lag_entries.unwrap_or(u64::MAX) > lag_entries_max {
        return Err(ChangeRefusal::Behind {
            node: member.node,
            lag_entries: member.lag_entries,
            lag_entries_max,
        });
    }
    if !member.has_caught_up {
        return Err(ChangeRefusal::NotCaughtUp(member.node));
    }
    Ok(())
}

#[cfg(test)]
#[path = "decide_tests.rs"]
mod tests;
