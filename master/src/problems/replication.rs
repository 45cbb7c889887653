//! Problems of Raft replication for the problem list: unhealthy members, differing settings or states, and outages.
//!
//! Each problem names its runbook, such as `master-down`.

use std::time::Duration;

use regency_api::problems::{Problem, ProblemArea};
use regency_raft_store::members::MemberProblem;
use regency_raft_store::members::decide::QuorumHealth;
use regency_raft_store::{Consensus, Members};
use regency_types::NodeId;

use super::masters::master_subject;
use super::topology::{Topology, VoterPlace, ZONE_NOTICE};
use super::{peers, problem};
use crate::context::MasterContext;

/// Within this time, every master has probed one that became healthy, and has reported that.
const SETTLED_AFTER: Duration = Duration::from_secs(5);

/// The places of the voters, as the leader knows them.
pub(crate) fn topology(
    consensus: &Consensus,
    members: &Members,
    health: &QuorumHealth,
) -> Topology {
    // Both lists are in the same order.
    let all = members.member_states().into_iter().zip(&health.members);
    let places = all
        .filter(|(member, _)| member.voter)
        .map(|(member, health)| {
            let place = VoterPlace {
                is_writing: member.counts_for_quorum(),
                is_settled: health.reason.is_none() && health.time_in_state >= Some(SETTLED_AFTER),
                zone: zone(consensus, member.node),
                report: consensus.member_report(member.node),
            };
            (member.node, place)
        });
    Topology(places.collect())
}

/// The zone that a member reports.
pub(crate) fn zone(consensus: &Consensus, node: NodeId) -> Option<String> {
    consensus.process_report(node)?.notices.remove(ZONE_NOTICE)
}

/// The problems of Raft replication that the leader sees; any of them makes the cluster unhealthy.
pub(crate) fn replication_problems(cx: &MasterContext) -> Vec<Problem> {
    let consensus = &cx.consensus;
    let (members, health) = consensus.health();
    let mut problems = Vec::new();
    for text in &health.problems {
        problems.push(health_problem(consensus, &members, &health, text));
    }
    problems.extend(differing_settings(consensus));
    problems.extend(write_problems(cx));
    // Each master reports whether its `--peers` include a separate cluster of the same origin, as when one backup was
    // restored twice. Such clusters compete for the same agents.
    problems.extend(members.members.iter().filter_map(|member| {
        let report = consensus.process_report(member.node)?;
        peers::problem_from_notice(member.node, &report, peers::SAME_ORIGIN_PEERS_NOTICE)
    }));
    problems
}

/// Finds the subject and the runbook for `text`, which is one of `health.problems`.
fn health_problem(
    consensus: &Consensus,
    members: &Members,
    health: &QuorumHealth,
    text: &str,
) -> Problem {
    // Both lists are in the same order.
    let mut member_healths = members.members.iter().zip(&health.members);
    let affected = member_healths.find(|(_, it)| it.problem.as_deref() == Some(text));
    let Some((member, member_health)) = affected else {
        let has_quorum = health.voters_writing >= health.quorum;
        let runbook = if has_quorum {
            "member-unhealthy"
        } else {
            "no-leader"
        };
        return cluster_problem(runbook, text);
    };
    let node = member.node;
    match member_health.reason {
        Some(MemberProblem::Unreachable) if consensus.is_link_one_way(node) => {
            let text = format!(
                "master {node} runs and reaches the leader, but the leader cannot reach its Raft port at {}; \
                 check the firewall",
                member.raft
            );
            master_problem("one-way-link", node, text)
        }
        Some(MemberProblem::Unreachable) => master_problem("master-down", node, text),
        Some(MemberProblem::Behind(_)) => master_problem("master-behind", node, text),
        _ => master_problem("member-unhealthy", node, text),
    }
}

/// Settings that must be the same on all masters, and are not.
fn differing_settings(consensus: &Consensus) -> Vec<Problem> {
    let mut problems = Vec::new();
    let leader_timing = consensus.timing();
    for (node, member_setting) in consensus.timing_disagreements() {
        let text = format!(
            "node {node} runs with {member_setting}, the leader with {leader_timing}; all must be the same"
        );
        problems.push(master_problem("member-unhealthy", node, text));
    }
    for (node, member_setting) in consensus.state_hash_disagreements() {
        let text = format!(
            "node {node} runs with --state-hash-every-entries {member_setting}, which is another one than that \
             of the leader; their states are compared seldom or never"
        );
        problems.push(master_problem("member-unhealthy", node, text));
    }
    problems
}

/// Conditions that endanger, delay or prevent writes.
fn write_problems(cx: &MasterContext) -> Vec<Problem> {
    let consensus = &cx.consensus;
    let mut problems = Vec::new();
    for (node, text) in consensus.disk_alarms() {
        problems.push(master_problem("disk-low", node, text));
    }
    if let Some(dispute) = consensus.state_divergence() {
        let writes = if dispute.is_majority_impossible {
            "; no writes are taken"
        } else {
            ""
        };
        let text = format!(
            "{dispute}{writes}; find out which one is right, and replace the masters that differ from it"
        );
        problems.push(cluster_problem("states-differ", text));
    }
    if let Some(overload) = cx
        .leader_for_reads()
        .and_then(|leader| leader.overload())
        .filter(|overload| overload.is_lasting())
    {
        problems.push(master_problem("overloaded", consensus.node(), overload));
    }
    if let Some(reason) = consensus.write_outage() {
        problems.push(cluster_problem(
            "write-outage",
            format!("nothing can be written: {reason}"),
        ));
    }
    problems
}

fn master_problem(runbook: &str, node: NodeId, text: impl ToString) -> Problem {
    problem(ProblemArea::Masters, runbook, master_subject(node), text)
}

fn cluster_problem(runbook: &str, text: impl ToString) -> Problem {
    problem(ProblemArea::Masters, runbook, "cluster", text)
}
