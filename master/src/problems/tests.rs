//! Tests of the problem list: clock offsets, truncation of long kinds, and agreement with the Prometheus alerts.

use std::collections::BTreeSet;

use regency_raft_store::ProcessReport;
use regency_services::Unrestricted;
use regency_state::{
    Command, DeactivateAgent, MarkAgentUnreachable, ReregisterAgent, SuspectAgents,
};
use regency_types::{NodeId, WallTime};

use super::*;
use crate::query::fixture::Cluster;

fn problems_with(masters: MasterObservations) -> Vec<Problem> {
    problems_of(&Cluster::new().state, masters)
}

fn problems_of(state: &regency_state::State, masters: MasterObservations) -> Vec<Problem> {
    limit_subjects(&all(&Observations {
        state,
        stats: &ClusterStats::from_state(state),
        now: state.now(),
        stores: Vec::new(),
        unreadable_documents: Default::default(),
        masters,
        refused_agents: Vec::new(),
        agent_notices: BTreeMap::new(),
        stalled_outboxes: BTreeMap::new(),
        agent_open_files_used_ratio: 0.0,
        catalog: &Catalog::from_state(state),
        port_problems: Vec::new(),
        silent_peers: Vec::new(),
        apps_skipped_after_engine_failure: (0..25).map(|n| format!("/app{n}")).collect(),
        jobs: JobObservations::default(),
        backup_age_max: Duration::ZERO,
        pools: Vec::new(),
        scaling_holds: Vec::new(),
        groups: &Default::default(),
        stream_buffer_used_ratio: 0.0,
        rights: &Unrestricted,
        sees_frameworks: true,
    }))
}

#[test]
fn the_clock_that_differs_is_named_and_a_long_kind_is_cut() {
    let report = |(node, seconds): (u64, u64)| {
        let wall = WallTime(seconds * 1000);
        (
            NodeId(node),
            ProcessReport {
                wall,
                ..ProcessReport::default()
            },
        )
    };
    let problems = problems_with(MasterObservations {
        voters: 3,
        reports: [(1, 1900), (2, 1000), (3, 971)].map(report).into(),
        ..MasterObservations::default()
    });
    let messages: Vec<_> = problems.iter().map(|it| it.message.as_str()).collect();
    assert_eq!(
        messages[..2],
        [
            "writes stop when one more master fails",
            "the clock of master 1 is 15m ahead of the others; synchronize the clocks"
        ]
    );
    assert_eq!(messages[2 + SUBJECTS_MAX..], ["and 5 more of this kind"]);
}

#[test]
fn a_cluster_without_a_fit_agent_is_listed_with_the_causes() {
    let mut cluster = Cluster::new();
    let agents = [1, 2].map(|n| cluster.agent_at(n, &format!("10.0.0.{n}:5051"), "cpus:1"));
    let mut summaries = Vec::new();
    for (id, fault) in agents.iter().zip(["no-processes", "outbox-stalled"]) {
        let agent = cluster.state.agent(id).expect("it is registered").clone();
        let mut spec = agent.spec.clone();
        spec.set_faults(&[fault.to_owned()]);
        cluster.ok(Command::ReregisterAgent(ReregisterAgent {
            agent: id.clone(),
            epoch: agent.epoch,
            boot: agent.boot,
            spec,
        }));
        let problems = problems_of(&cluster.state, MasterObservations::default());
        let summary = problems
            .into_iter()
            .find(|it| it.runbook == "agent-unfit" && it.subject == "cluster");
        summaries.push(summary.map(|it| it.message));
    }
    let all =
        "all 2 agents are unfit, so no task starts: 1 with no-processes, 1 with outbox-stalled";
    assert_eq!(summaries, [None, Some(all.to_owned())]);
}

#[test]
fn agents_that_were_taken_out_of_use_are_not_critical() {
    for (n_deactivated, is_page) in [(0, true), (1, false)] {
        let mut cluster = Cluster::new();
        let agents = [1, 2].map(|n| cluster.agent_at(n, &format!("10.0.0.{n}:5051"), "cpus:1"));
        for agent in agents[..n_deactivated].iter().cloned() {
            cluster.ok(Command::DeactivateAgent(DeactivateAgent { agent }));
        }
        for agent in agents {
            let agents = vec![(agent.clone(), ClusterTime(cluster.at))];
            cluster.ok(Command::SuspectAgents(SuspectAgents { agents }));
            cluster.ok(Command::MarkAgentUnreachable(MarkAgentUnreachable {
                agent,
            }));
        }
        let problems = problems_of(&cluster.state, MasterObservations::default());
        let mut runbooks = problems.iter().map(|it| &it.runbook);
        assert_eq!(runbooks.any(|it| it == "many-agents-unreachable"), is_page);
    }
}

/// Alerts on rates and trends, and on what no single master can see.
const ONLY_IN_PROMETHEUS: [&str; 12] = [
    "agent-state-mismatch",
    "agents-not-scraped",
    "commits-slow",
    "disk-fills-up",
    "framework-too-slow",
    "limits-exceeded",
    "log-sync-slow",
    "no-master-answers",
    "peer-refused",
    "poison-entry",
    "two-leaders",
    "writes-budget-burns",
];

#[test]
fn each_alert_has_its_kind_of_problem_with_the_same_severity() {
    let sources = [
        include_str!("mod.rs"),
        include_str!("masters.rs"),
        include_str!("agents.rs"),
        include_str!("workloads.rs"),
        include_str!("flags.rs"),
        include_str!("peers.rs"),
        include_str!("jobs.rs"),
        include_str!("pools.rs"),
        include_str!("restore.rs"),
        include_str!("scaling.rs"),
        include_str!("backups.rs"),
        include_str!("clusters.rs"),
        include_str!("stores.rs"),
        include_str!("../../../crates/core/jobs/src/view/health.rs"),
        include_str!("../../../crates/core/services/src/problems.rs"),
        include_str!("../../../crates/core/scaling/src/problems.rs"),
        include_str!("replication.rs"),
        include_str!("topology.rs"),
        include_str!("../../../crates/core/services/src/discovery/mod.rs"),
        include_str!("../leader/notices.rs"),
    ]
    .concat();
    let mut missing = BTreeSet::new();
    for alert in include_str!("../../../grafana/alerts.yml")
        .split("- alert: ")
        .skip(1)
    {
        let (before, _) = alert.split_once(".md'").expect("a link to a runbook");
        let (_, runbook) = before.rsplit_once('/').expect("a path");
        if sources.contains(&format!("\"{runbook}\"")) {
            let is_critical = before.contains("severity: critical");
            assert_eq!(
                CRITICAL_RUNBOOKS.contains(&runbook),
                is_critical,
                "{runbook}"
            );
        } else {
            missing.insert(runbook);
        }
    }
    assert_eq!(missing, ONLY_IN_PROMETHEUS.into());
}
