//! The membership as one master sees it, with each member's liveness and lag on the leader.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::{Instant as _, RaftMetrics, ServerState};
use regency_types::{Incarnation, NodeId};

use crate::consensus::Consensus;
use crate::quorum::decide::{MemberFault, MemberState};
use crate::types::{LogId, Member, MemberInfo, TypeConfig};

/// The members of the cluster, as one master knows them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Members {
    /// Whether this master leads; only a leader knows which members respond.
    pub leads: bool,
    /// Index of the entry that made the membership what it is.
    pub index: Option<u64>,
    /// Whether a change of voters is under way: the members are shown as they will be after it.
    pub joint: bool,
    /// All members, ordered by node id.
    pub members: Vec<MemberView>,
    /// The node ids of removed members, as far as this master has applied the log. They are never reused.
    pub former: Vec<NodeId>,
}

/// One of [`Members`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberView {
    /// Its node id.
    pub node: NodeId,
    /// The identity of its data directory.
    pub incarnation: Incarnation,
    /// Its advertised host name.
    pub hostname: String,
    /// Address for other masters.
    pub raft: String,
    /// Address for clients.
    pub http: String,
    /// Address for agents.
    pub agent: String,
    /// Whether it has a vote; learners have none.
    pub voter: bool,
    /// Whether the member was added to be promoted automatically once it is stable.
    pub promote: bool,
    /// As leader: whether it answered lately.
    pub alive: Option<bool>,
    /// As leader: how many entries it is behind.
    pub lag_entries: Option<u64>,
    /// As leader: see [`MemberState::has_caught_up`].
    pub has_caught_up: bool,
    /// As leader: how long ago it answered. `None` also when it never did since this master leads.
    pub last_contact: Option<Duration>,
    /// As leader: the fault that keeps it from replicating.
    pub fault: Option<MemberFault>,
}

impl Members {
    /// The members as input for membership decisions.
    #[must_use]
    pub fn member_states(&self) -> Vec<MemberState> {
        let to_state = |member: &MemberView| MemberState {
            node: member.node,
            voter: member.voter,
            alive: member.alive.unwrap_or(false),
            lag_entries: member.lag_entries,
            has_caught_up: member.has_caught_up,
            fault: member.fault,
        };
        self.members.iter().map(to_state).collect()
    }

    /// The learners that are marked for automatic promotion.
    pub(super) fn awaiting_promotion(&self) -> BTreeSet<NodeId> {
        let learners = self.members.iter().filter(|m| m.promote && !m.voter);
        learners.map(|member| member.node).collect()
    }

    pub(super) fn voters(&self) -> BTreeSet<NodeId> {
        let voters = self.members.iter().filter(|member| member.voter);
        voters.map(|member| member.node).collect()
    }
}

/// `None` if this master does not lead, or the member has not responded to it.
fn time_since_response(metrics: &RaftMetrics<TypeConfig>, node: u64) -> Option<Duration> {
    let last_response = *metrics.heartbeat.as_ref()?.get(&node)?;
    last_response.map(|at| at.elapsed())
}

/// Whether a member is known to have the entry that set the membership. A young cluster has so few entries that their
/// number does not tell a learner without any from one that keeps up.
fn has_membership_entry(metrics: &RaftMetrics<TypeConfig>, node: u64) -> bool {
    let last_replicated = metrics.replication.as_ref().and_then(|all| all.get(&node));
    last_replicated.is_some_and(|last| last >= metrics.membership_config.log_id())
}

/// The number of this master's entries that a member is not known to have; `None` if this master does not lead.
fn entries_behind(metrics: &RaftMetrics<TypeConfig>, node: u64) -> Option<u64> {
    let log_length = |last_index: Option<u64>| last_index.map_or(0, |index| index + 1);
    let last_replicated = metrics.replication.as_ref()?.get(&node)?;
    let n_replicated = log_length(last_replicated.as_ref().map(|at| at.index));
    Some(log_length(metrics.last_log_index).saturating_sub(n_replicated))
}

impl Consensus {
    /// Returns the cluster's members; on the leader, also their health.
    #[must_use]
    pub fn members(&self) -> Members {
        self.members_with_log_id().0
    }

    /// Returns the members and this master's term.
    pub(super) fn members_with_term(&self) -> (Members, u64) {
        let term = self.raft().metrics().borrow_watched().current_term;
        (self.members(), term)
    }

    /// Returns the members, and the log entry that set this membership, on which a change must be based.
    pub(super) fn members_with_log_id(&self) -> (Members, Option<LogId>) {
        let silence_max = self.autopilot_config().silence_max(&self.timing_in_force());
        let storing_pause_max = self.vote_timing().election_max;
        let own = self.node();
        let former = self.state().get().removed_members.clone();
        // Cloned, because a borrow would block openraft's next update of its metrics.
        let metrics = self.raft().metrics().borrow_watched().clone();
        let leads = metrics.state == ServerState::Leader;
        let at = *metrics.membership_config.log_id();
        let membership = metrics.membership_config.membership();
        // During a change of voters there are two sets, and the last is the new one.
        let configs = membership.get_joint_config();
        let voters = configs.last().cloned().unwrap_or_default();
        let view = |(node, info): (&u64, &MemberInfo)| {
            let is_this_leader = leads && *node == own.0;
            let last_contact = if is_this_leader {
                Some(Duration::ZERO)
            } else {
                time_since_response(&metrics, *node)
            };
            let lag = entries_behind(&metrics, *node);
            let is_alive = last_contact.is_some_and(|age| age <= silence_max);
            MemberView {
                node: NodeId(*node),
                incarnation: info.incarnation,
                hostname: info.hostname.clone(),
                raft: self.peers().raft_address(NodeId(*node), info),
                http: info.http.clone(),
                agent: info.agent.clone(),
                voter: voters.contains(node),
                promote: info.promote,
                alive: leads.then_some(is_alive),
                lag_entries: if is_this_leader { Some(0) } else { lag },
                has_caught_up: has_membership_entry(&metrics, *node)
                    && self.peers().progress.stall(NodeId(*node)) <= storing_pause_max,
                last_contact,
                fault: self.fault(*node, info, is_alive).filter(|_| leads),
            }
        };
        let members = Members {
            leads,
            index: at.map(|at| at.index),
            joint: configs.len() > 1,
            members: membership.nodes().map(view).collect(),
            former: former.iter().map(|member| member.node).collect(),
        };
        (members, at)
    }

    /// The index of the last committed entry that a member is known to have on its disk. If its log later ends before
    /// that index, its data directory was rolled back to an older copy.
    #[must_use]
    pub fn high_water_of(&self, node: NodeId) -> Option<u64> {
        self.peers().high_water.confirmed_index(node)
    }

    fn fault(&self, node: u64, info: &MemberInfo, is_alive: bool) -> Option<MemberFault> {
        let member = Member {
            node: NodeId(node),
            incarnation: info.incarnation,
        };
        // A stranger with the same node id must not discredit a member that replicates.
        if !is_alive
            && self
                .peers()
                .directories
                .differs_from(member, self.cluster_id())
        {
            return Some(MemberFault::LostDirectory);
        }
        if self.peers().high_water.rollback_of(member).is_some() {
            return Some(MemberFault::RolledBack);
        }
        if self.peer_statuses().is_disk_full(member.node) {
            return Some(MemberFault::DiskFull);
        }
        (is_alive && self.is_stalled(member.node)).then_some(MemberFault::Stalled)
    }
}
