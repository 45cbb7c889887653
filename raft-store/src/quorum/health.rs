//! The health of the cluster: a pure function of the members' votes, liveness and lag.

use std::time::Duration;

use regency_types::NodeId;

use super::decide::{MemberFault, MemberState, quorum};
use super::member_problem::MemberProblem;

/// The quorum, failure tolerance and problems of the cluster at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumHealth {
    /// Number of voters.
    pub voters: usize,
    /// Number of voters that respond.
    pub voters_alive: usize,
    /// Number of responding voters that also accept entries.
    pub voters_writing: usize,
    /// Number of voters needed for a quorum.
    pub quorum: usize,
    /// Number of further voters that may fail now.
    pub tolerates: usize,
    /// Number of voters that may fail when all are healthy.
    pub tolerates_at_best: usize,
    /// Descriptions of the problems. Empty if the cluster is healthy.
    pub problems: Vec<String>,
    /// The health of each member.
    pub members: Vec<MemberHealth>,
}

/// The health of one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberHealth {
    /// The member's node id.
    pub node: NodeId,
    /// The reason why the member is unhealthy; `None` if it is healthy.
    pub reason: Option<MemberProblem>,
    /// The sentence about it among the problems of the cluster, if there is one.
    pub problem: Option<String>,
    /// Time that the member has been in its current state, as far as this leader observed; filled in by a caller that
    /// tracks it.
    pub time_in_state: Option<Duration>,
}

/// Returns the health of a cluster with these members. `joint`: a membership change is unfinished.
#[must_use]
pub fn health(member_states: &[MemberState], joint: bool, lag_entries_max: u64) -> QuorumHealth {
    let voters = member_states.iter().filter(|member| member.voter).count();
    // A member whose data directory was rolled back to an older copy is refused, and counts as lost.
    let responds =
        |member: &&MemberState| member.alive && member.fault != Some(MemberFault::RolledBack);
    let voting_members = member_states.iter().filter(|member| member.voter);
    let voters_alive = voting_members.filter(responds).count();
    let writing = member_states
        .iter()
        .filter(|member| member.voter && member.counts_for_quorum());
    let voters_writing = writing.count();
    let quorum = quorum(voters);
    let mut problems = Vec::new();
    if voters_alive < quorum {
        problems.push(format!(
            "{voters_alive} of {voters} voters answer, {quorum} are needed"
        ));
    } else if voters_writing < quorum {
        problems.push(format!(
            "{voters_writing} of {voters} voters take entries, {quorum} are needed"
        ));
    }
    problems.extend(
        member_states
            .iter()
            .filter_map(|member| problem(member, lag_entries_max)),
    );
    if joint {
        problems.push("a change of the membership is not finished; repeat it".to_owned());
    }
    QuorumHealth {
        voters,
        voters_alive,
        voters_writing,
        quorum,
        tolerates: voters_writing.saturating_sub(quorum),
        tolerates_at_best: voters.saturating_sub(quorum),
        problems,
        members: member_states
            .iter()
            .map(|member| MemberHealth {
                node: member.node,
                reason: unhealthy_reason(member, lag_entries_max),
                problem: problem(member, lag_entries_max),
                time_in_state: None,
            })
            .collect(),
    }
}

fn unhealthy_reason(member: &MemberState, lag_entries_max: u64) -> Option<MemberProblem> {
    if member.fault == Some(MemberFault::RolledBack) {
        return Some(MemberProblem::RolledBack);
    }
    if member.fault == Some(MemberFault::LostDirectory) {
        return Some(MemberProblem::LostDirectory);
    }
    if !member.alive {
        return Some(MemberProblem::Unreachable);
    }
    if member.fault == Some(MemberFault::DiskFull) {
        return Some(MemberProblem::DiskFull);
    }
    if member.fault == Some(MemberFault::Stalled) {
        return Some(MemberProblem::Stalled);
    }
    match member.lag_entries {
        None => Some(MemberProblem::Empty),
        Some(lag) if lag > lag_entries_max => Some(MemberProblem::Behind(lag)),
        Some(_) => None,
    }
}

/// The sentence about a member among the cluster's problems. A full disk has none here: it has its own alarm.
fn problem(member: &MemberState, lag_entries_max: u64) -> Option<String> {
    let node = member.node;
    if member.fault == Some(MemberFault::RolledBack) {
        return Some(format!(
            "the data directory of node {node} was rolled back to an older copy, and it counts as lost; \
             replace it"
        ));
    }
    if member.fault == Some(MemberFault::LostDirectory) {
        return Some(format!(
            "node {node} has lost its data directory: it was started with an empty or another one, and is \
             refused; put the old one back, or replace it by a master with a new id ('regency members replace')"
        ));
    }
    if !member.alive {
        return Some(format!(
            "node {node} does not answer; start it again, or replace it if its machine is gone"
        ));
    }
    if member.fault == Some(MemberFault::Stalled) {
        return Some(format!(
            "node {node} answers, but stores no entries; check its disk, and whether large packets reach it"
        ));
    }
    match member.lag_entries {
        Some(lag) if member.voter && lag > lag_entries_max => {
            Some(format!("node {node} is {lag} entries behind"))
        }
        Some(_) | None => None,
    }
}
