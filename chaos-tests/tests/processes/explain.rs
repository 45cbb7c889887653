//! Test of `regency explain`: at any master, it names what really blocks a framework or a task.

use std::time::Duration;

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::operator::{Operator, text};
use regency_chaos_tests::scheduler::Scheduler;
use regency_client::v1::{Filters, TaskState};
use regency_client::{Framework, TaskBuilder};
use regency_testkit::wait::until;
use serde_json::{Value, json};

/// The role of the tests' schedulers.
const ROLE: &str = "chaos";

/// The output of `regency explain`; `None` while there is no leader.
async fn try_explain(operator: &Operator, args: &[&str]) -> Option<Value> {
    let output = operator
        .regency("explain", &[args, &["--json"]].concat())
        .await;
    serde_json::from_slice(&output.stdout).ok()
}

/// Runs a command that must succeed.
async fn run_ok(operator: &Operator, command: &str, args: &[&str]) {
    let what = format!("{command} {args:?} succeeds");
    until(&what, || async {
        let output = operator.regency(command, args).await;
        output.status.success().then_some(())
    })
    .await;
}

/// The answer for a framework, as soon as it is this rule that stops it.
async fn stopped_by(operator: &Operator, framework: &str, rule: &str) -> Value {
    until(&format!("'{rule}' is named"), || async {
        let answer = try_explain(operator, &["framework", framework]).await?;
        let answer = answer["offers"][0].clone();
        (answer["rule"] == rule).then_some(answer)
    })
    .await
}

#[tokio::test]
async fn what_stops_a_framework_or_a_task_is_named() {
    let mut cluster = Cluster::start(&["--agents", "1"]).await;
    let masters = cluster.masters();
    let operator = Operator::for_masters(masters.clone());

    // It wants more than there is on any agent.
    let large = json!({ROLE: {"min_allocatable_resources": {"quantities": [
        {"quantities": {"cpus": {"value": 100}}}]}}});
    let builder = Framework::builder("large").framework_info(|info| {
        info.offer_filters = serde_json::from_value(large).expect("offer filters");
    });
    let large = Scheduler::with(builder, &masters).await;
    for master in &masters {
        let operator = Operator::for_masters([master.clone()]);
        let answer = stopped_by(&operator, "large", "minimum_too_large").await;
        let short_of = &answer["nearest_agent"]["short_of"];
        let expected = json!([{"resource": "cpus", "has": 4.0, "needs": 100.0}]);
        assert_eq!(short_of, &expected);
    }
    large.framework.teardown().await.expect("it ends");

    let builder = Framework::builder("waiter").failover_timeout(Duration::from_secs(3600));
    let mut waiter = Scheduler::with(builder, &masters).await;
    let offer = waiter.take_offer().await;
    let agent = offer.agent_id.value.clone();
    stopped_by(&operator, "waiter", "holds_offers").await;
    let an_hour = Filters {
        refuse_seconds: Some(3600.0),
    };
    let declined = waiter.framework.decline([offer.id], Some(an_hour));
    declined.await.expect("it is taken");
    let declined = stopped_by(&operator, "waiter", "declined").await;
    assert_eq!(declined["nearest_agent"]["id"], *agent);
    let summary = declined["summary"].as_str().expect("a sentence");
    assert!(summary.contains("is offered to it again in "), "{summary}");
    waiter.framework.suppress(&[]).await.expect("it is taken");
    stopped_by(&operator, "waiter", "suppressed").await;
    waiter.framework.revive(&[]).await.expect("it is taken");

    // What the limit allows is used.
    let offer = waiter.take_offer().await;
    let task = TaskBuilder::shell("web.1", "sleep 1000")
        .cpus(0.5)
        .mem_mb(64.0);
    waiter.launch(offer.id.clone(), vec![task.on(&offer)]).await;
    waiter
        .until_all_are(TaskState::TaskRunning, &["web.1"])
        .await;
    let limit = ["set", ROLE, "--limit", "cpus:0.5,mem:64"];
    run_ok(&operator, "quota", &limit).await;
    let limited = stopped_by(&operator, "waiter", "quota_limit").await;
    let summary = limited["summary"].as_str().expect("a sentence");
    assert!(
        summary.contains("cpus:0.5 of 0.5") || summary.contains("mem:64 of 64"),
        "{summary}"
    );
    until("the role is told the same", || async {
        let answer = try_explain(&operator, &["role", ROLE]).await?;
        (answer["offers"][0]["rule"] == "quota_limit").then_some(())
    })
    .await;
    run_ok(&operator, "quota", &["set", ROLE, "--limit", "cpus:100"]).await;

    // Its agent dies, and is back.
    let stage = async |stage: &str| {
        until(&format!("the task is {stage}"), || async {
            let answer = try_explain(&operator, &["task", "web"]).await?;
            (answer["tasks"][0]["stage"] == stage).then_some(answer)
        })
        .await
    };
    stage("running").await;
    cluster.kill(Member::Agent(1)).await;
    let silent = stage("agent_silent").await;
    assert_eq!(silent["tasks"][0]["agent"]["id"], *agent);
    cluster.restart(Member::Agent(1));
    stage("running").await;

    let drain = ["drain", &agent, "--max-grace", "0s"];
    run_ok(&operator, "agents", &drain).await;
    let drained = stopped_by(&operator, "waiter", "agents_out_of_use").await;
    let advice = drained["advice"].as_str().expect("text");
    assert!(advice.contains("reactivate"), "{advice}");
    waiter
        .until_all_are(TaskState::TaskKilled, &["web.1"])
        .await;
    stage("ended").await;

    until("a close name is proposed", || async {
        let unknown = operator.regency("explain", &["framework", "waitr"]).await;
        let error = text(&unknown.stderr);
        let names = error.contains("'waitr'; similar: 'waiter'");
        (unknown.status.code() == Some(1) && names).then_some(())
    })
    .await;
}
