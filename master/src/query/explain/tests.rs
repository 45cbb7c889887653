//! Tests of explanations: rules that block offers, roles with several frameworks, the stages of a task, unknown names,
//! and the escaping of control characters.

use std::collections::BTreeMap;
use std::time::Duration;

use regency_api::explain::{ExplainQuery, Explanation};
use regency_state::model::Capabilities;
use regency_state::{Command, DeactivateAgent, DrainAgent, FrameworkDisconnected};
use regency_types::{AgentId, ClusterTime, DurationMs, TaskState, WallTime};
use serde_json::Value;

use super::{ExplainInput, NotFound};
use crate::leader::view;
use crate::query::LocalState;
use crate::query::fixture::{Cluster, WALL};

/// The leader's input, with all frameworks connected and all agents attached except those in `away`.
fn explain_input(cluster: &Cluster, away: &[&AgentId]) -> ExplainInput {
    let state = cluster.state.clone();
    let agents = state.agents().map(|agent| agent.id.clone());
    let attached = agents.filter(|id| !away.contains(&id)).collect();
    let connected_frameworks = state.frameworks().map(|one| one.id.clone()).collect();
    ExplainInput {
        view: view(&state, &attached, &connected_frameworks, None),
        options: regency_allocator::Options::default(),
        cycle: regency_allocator::Cycle {
            now: state.now(),
            seed: 1,
        },
        local: LocalState {
            is_leader: true,
            attached_agents: attached.into(),
            connected_frameworks,
            now: WallTime(WALL + cluster.at + 65_000),
            ..LocalState::default()
        },
        silences: away
            .iter()
            .map(|id| ((*id).clone(), Duration::from_secs(20)))
            .collect::<BTreeMap<_, _>>(),
        frameworks_with_visible_statuses: None,
        agent_timeout: Duration::from_secs(75),
        unreachable_max: DurationMs::from_secs(14 * 24 * 3600),
        offer_timeout: Duration::from_secs(30),
        state,
    }
}

fn json(answer: Result<Explanation, NotFound>) -> Value {
    serde_json::to_value(answer.expect("an answer")).expect("JSON")
}

fn framework_explanation(cluster: &Cluster) -> Value {
    let question = ExplainQuery::Framework("golden".to_owned());
    json(explain_input(cluster, &[]).explain(&question))
}

fn task_explanation(input: &ExplainInput) -> Value {
    let question = ExplainQuery::Task {
        id: "t".to_owned(),
        framework: None,
    };
    json(input.explain(&question))["tasks"][0].clone()
}

#[track_caller]
fn assert_rule(answer: &Value, rule: &str, text: &str) {
    assert_eq!(answer["rule"], rule, "{answer}");
    let summary = answer["summary"].as_str().expect("a sentence");
    assert!(summary.contains(text), "{summary}");
    assert!(
        summary.ends_with('.') && !summary.contains(".."),
        "{summary}"
    );
    assert!(
        answer["advice"]
            .as_str()
            .is_some_and(|advice| !advice.is_empty())
    );
}

#[test]
fn a_blocked_framework_gets_the_rule_and_advice() {
    let mut cluster = Cluster::new();
    let id = cluster.subscribe("eng", Capabilities::default());
    assert_rule(
        &framework_explanation(&cluster)["offers"][0],
        "no_agents",
        "there are no agents",
    );
    let agent = cluster.agent(1, "cpus:4;mem:512");
    let offered = framework_explanation(&cluster);
    assert_eq!(offered["offers"][0]["offered"], true);
    assert_rule(
        &offered["offers"][0],
        "offered",
        "offers it agent agent1.example",
    );

    let offer = cluster.offer(&id, "eng", &agent, "cpus:4;mem:512");
    let holds = "gets no more offers for role 'eng': it holds one offer and has not answered the oldest for 1m 5s";
    assert_rule(
        &framework_explanation(&cluster)["offers"][0],
        "holds_offers",
        holds,
    );
    cluster.ok(Command::RescindOffers(regency_state::RescindOffers {
        offers: vec![offer],
    }));

    cluster.ok(Command::DeactivateAgent(DeactivateAgent {
        agent: agent.clone(),
    }));
    let deactivated = &framework_explanation(&cluster)["offers"][0];
    assert_rule(
        deactivated,
        "agents_out_of_use",
        "agent1.example is deactivated",
    );
    let advice = deactivated["advice"].as_str().expect("text");
    assert!(advice.contains(&format!("reactivate {agent}")), "{advice}");
    assert_eq!(deactivated["nearest_agent"]["id"], agent.as_str());
    cluster.ok(Command::DrainAgent(DrainAgent {
        agent,
        max_grace: None,
        mark_gone: false,
    }));
    assert_rule(
        &framework_explanation(&cluster)["offers"][0],
        "agents_out_of_use",
        "is draining",
    );

    let stream = cluster.state.framework(&id).and_then(|one| one.stream());
    cluster.ok(Command::FrameworkDisconnected(FrameworkDisconnected {
        framework: id,
        stream: stream.expect("it is subscribed"),
    }));
    assert_rule(
        &framework_explanation(&cluster)["offers"][0],
        "disconnected",
        "disconnected for 0s",
    );
}

#[test]
fn a_role_is_explained_for_each_of_its_frameworks() {
    let mut cluster = Cluster::new();
    cluster.agent(1, "cpus:4;mem:512");
    let run_query = |cluster: &Cluster, role: &str| {
        explain_input(cluster, &[]).explain(&ExplainQuery::Role(role.to_owned()))
    };
    let unknown = run_query(&cluster, "eng").expect_err("nobody has it");
    assert!(unknown.to_string().starts_with("role 'eng' is not known"));
    let ids = [0, 1].map(|_| cluster.subscribe("eng/web", Capabilities::default()));
    let both = json(run_query(&cluster, "eng/web"));
    assert_eq!(both["offers"].as_array().map(Vec::len), Some(2));
    assert_rule(&both["offers"][1], "others_first", "for role 'eng/web'");
    // They have one name.
    let summary = both["summary"].as_str().expect("text");
    assert!(
        ids.iter().all(|id| summary.contains(id.as_str())),
        "{summary}"
    );
    let above = json(run_query(&cluster, "eng"));
    assert_rule(
        &above["offers"][0],
        "no_framework",
        "no framework subscribes to it",
    );
    let close = run_query(&cluster, "eng/wep")
        .expect_err("unknown")
        .to_string();
    assert!(close.contains("similar: 'eng/web'"), "{close}");
}

#[test]
fn a_task_is_followed_from_its_launch_to_its_end() {
    let (mut cluster, key) = Cluster::with_task();
    let stage = |cluster: &Cluster, away: &[&AgentId], stage: &str, text: &str| {
        let answer = task_explanation(&explain_input(cluster, away));
        assert_eq!(answer["stage"], stage, "{answer}");
        let summary = answer["summary"].as_str().expect("a sentence");
        assert!(summary.contains(text), "{summary}");
        answer
    };
    let agent = cluster.state.task(&key).expect("launched").agent.clone();
    stage(&cluster, &[], "staging", "has not confirmed the order yet");
    cluster.report(&key, 1, TaskState::Running);
    let running = stage(
        &cluster,
        &[],
        "running",
        "running on agent agent1.example for 1m 5s",
    );
    assert_eq!(running["unacknowledged"], true);
    stage(
        &cluster,
        &[&agent],
        "agent_silent",
        "was running when agent agent1.example was last heard, 20s ago",
    );
    let mut lost = Cluster::with_task();
    lost.0.lose_agent(&lost.1);
    stage(&lost.0, &[], "unreachable", "has been unreachable for 0s");

    cluster.acknowledge(&key, 1);
    cluster.report(&key, 2, TaskState::Failed);
    let failed = stage(
        &cluster,
        &[],
        "ended",
        "failed 1m 5s ago on agent agent1.example: ended.",
    );
    assert_eq!(failed["reason"], "REASON_EXECUTOR_TERMINATED");
    let advice = failed["advice"].as_str().expect("text");
    assert!(advice.contains("has not acknowledged"), "{advice}");
    cluster.acknowledge(&key, 2);
    let kept = stage(&cluster, &[], "ended", "failed");
    assert_eq!(kept["unacknowledged"], false);
}

#[test]
fn an_unknown_task_gets_similar_ids() {
    let (mut cluster, key) = Cluster::with_task();
    let agent = cluster.state.task(&key).expect("launched").agent.clone();
    let tasks = ["web.1", "web.2"].map(|id| (Cluster::task_info(id), "cpus:0.1"));
    cluster.launch(&key.framework, "eng", &agent, tasks.into());
    let run_query = |id: &str, framework: Option<&str>| {
        let question = ExplainQuery::Task {
            id: id.to_owned(),
            framework: framework.map(str::to_owned),
        };
        explain_input(&cluster, &[])
            .explain(&question)
            .map(|found| found.summary)
    };
    let error = |id: &str| {
        run_query(id, None)
            .expect_err("nobody knows it")
            .to_string()
    };
    assert!(error("web").contains("any of 2 tasks: 'web.1', 'web.2'"));
    let unknown = error("wab.1");
    assert!(
        unknown.contains("no framework has launched it"),
        "{unknown}"
    );
    assert!(unknown.contains("similar: 'web.1'"), "{unknown}");
    assert!(run_query("web.1", Some("golden")).is_ok());
    assert!(
        run_query("web.1", Some("other")).is_err_and(|error| error.to_string().contains("'other'"))
    );
}

#[test]
fn control_characters_in_names_are_escaped() {
    assert_eq!(
        super::formatting::escape_control("a\u{1b}[2J\nb's"),
        "a\\u{1b}[2J\\nb's"
    );
    assert_eq!(
        super::formatting::short_duration(ClusterTime(61_900).since(ClusterTime(0)).to_std()),
        "1m 1s"
    );
}
