//! Problems of Raft replication for the problem list: unhealthy members, differing settings or states, and outages.
//!
//! Each problem names its runbook, such as `master-down`.

use regency_api::problems::{Problem, ProblemArea};
use regency_raft_store::members::MemberProblem;

use super::masters::master_subject;
use super::{peers, problem};
use crate::context::MasterContext;

/// The problems of Raft replication that the leader sees; any of them makes the cluster unhealthy.
pub(crate) fn replication_problems(cx: &MasterContext) -> Vec<Problem> {
    let consensus = &cx.consensus;
    let mut problems = Vec::new();
    let mut add = |runbook, subject: String, text: String| {
        problems.push(problem(ProblemArea::Masters, runbook, subject, text))
    };
    let whole_cluster = || "cluster".to_owned();
    let (members, health) = consensus.health();
    // `health.problems` has the problems of single members and of the whole cluster, as plain texts. To find the member
    // that a text is about, it is looked up in `health.members`, which is in the same order as `members.members`.
    for text in &health.problems {
        let mut member_healths = members.members.iter().zip(&health.members);
        let Some((member, member_health)) =
            member_healths.find(|(_, candidate)| candidate.problem.as_ref() == Some(text))
        else {
            // No member has this problem, so it is one of the whole cluster.
            let has_quorum = health.voters_writing >= health.quorum;
            let runbook = if has_quorum {
                "member-unhealthy"
            } else {
                "no-leader"
            };
            add(runbook, whole_cluster(), text.clone());
            continue;
        };
        let node = member.node;
        let (runbook, text) = match member_health.reason {
            Some(MemberProblem::Unreachable) if consensus.is_link_one_way(node) => (
                "one-way-link",
                format!(
                    "master {node} runs and reaches the leader, but the leader cannot reach its Raft port at {}; \
                     check the firewall",
                    member.raft
                ),
            ),
            Some(MemberProblem::Unreachable) => ("master-down", text.clone()),
            Some(MemberProblem::Behind(_)) => ("master-behind", text.clone()),
            _ => ("member-unhealthy", text.clone()),
        };
        add(runbook, master_subject(node), text);
    }

    // Settings that must be the same on all masters.
    let leader_timing = consensus.timing();
    for (node, member_setting) in consensus.timing_disagreements() {
        let text = format!(
            "node {node} runs with {member_setting}, the leader with {leader_timing}; all must be the same"
        );
        add("member-unhealthy", master_subject(node), text);
    }
    for (node, member_setting) in consensus.state_hash_disagreements() {
        let text = format!(
            "node {node} runs with --state-hash-every-entries {member_setting}, which is another one than that \
             of the leader; their states are compared seldom or never"
        );
        add("member-unhealthy", master_subject(node), text);
    }

    // Conditions that endanger, delay or prevent writes.
    for (node, text) in consensus.disk_alarms() {
        add("disk-low", master_subject(node), text);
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
        add("states-differ", whole_cluster(), text);
    }
    if let Some(overload) = cx
        .leader_for_reads()
        .and_then(|leader| leader.overload())
        .filter(|overload| overload.is_lasting())
    {
        add(
            "overloaded",
            master_subject(consensus.node()),
            overload.to_string(),
        );
    }
    if let Some(reason) = consensus.write_outage() {
        add(
            "write-outage",
            whole_cluster(),
            format!("nothing can be written: {reason}"),
        );
    }

    // Each master reports whether its `--peers` include a separate cluster of the same origin, as when one backup was
    // restored twice. Such clusters compete for the same agents.
    problems.extend(members.members.iter().filter_map(|member| {
        let report = consensus.process_report(member.node)?;
        peers::problem_from_notice(member.node, &report, peers::SAME_ORIGIN_PEERS_NOTICE)
    }));
    problems
}
