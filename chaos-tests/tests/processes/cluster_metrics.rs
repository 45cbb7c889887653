//! Test of the cluster-wide metrics in `/metrics`: all masters report the same values.

use std::collections::BTreeSet;

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::scheduler::Scheduler;
use regency_client::v1::TaskState;
use regency_client::{Http, TaskBuilder};
use regency_testkit::wait::{PATIENCE, eventually, until};

/// The metrics of the cluster and of roles at one master, except those that grow with time.
async fn cluster_series(master: &str) -> Option<BTreeSet<String>> {
    let answer = Http::default().get(master, "/metrics", PATIENCE).await;
    let text = String::from_utf8(answer.ok()?.body.to_vec()).ok()?;
    let of_cluster = |line: &&str| {
        (line.starts_with("regency_cluster_") || line.starts_with("regency_role_"))
            && !["_seconds", "_leader_"]
                .iter()
                .any(|name| line.contains(name))
    };
    Some(text.lines().filter(of_cluster).map(str::to_owned).collect())
}

/// Waits until all masters report the same metrics, including these lines.
async fn until_all_report(cluster: &Cluster, lines: &[&str]) -> BTreeSet<String> {
    let masters = cluster.masters();
    until(
        &format!("the same figures everywhere, with {lines:?}"),
        || async {
            let first = cluster_series(&masters[0]).await?;
            for master in &masters[1..] {
                if cluster_series(master).await? != first {
                    return None;
                }
            }
            let has_all = lines.iter().all(|line| first.contains(*line));
            has_all.then_some(first)
        },
    )
    .await
}

#[tokio::test]
async fn all_masters_report_the_same_cluster_metrics() {
    let mut cluster = Cluster::start(&[
        "--agents=1",
        "--master-flag=--agent-ping-timeout=2s",
        "--master-flag=--max-agent-ping-timeouts=3",
    ])
    .await;
    let mut scheduler = Scheduler::start("counted", &cluster.masters()).await;
    let offer = scheduler.take_offer().await;
    let at_once = regency_client::v1::Filters {
        refuse_seconds: Some(0.0),
    };
    let declined = scheduler.framework.decline([offer.id], Some(at_once));
    declined.await.expect("an answer");

    let offer = scheduler.take_offer().await;
    let task = |id, command| TaskBuilder::shell(id, command).cpus(0.5).mem_mb(32.0);
    let tasks = [task("long", "sleep 1000"), task("short", "true")];
    let tasks = tasks.map(|task| task.on(&offer)).to_vec();
    scheduler.launch(offer.id, tasks).await;
    scheduler
        .until_all_are(TaskState::TaskRunning, &["long"])
        .await;
    scheduler
        .until_all_are(TaskState::TaskFinished, &["short"])
        .await;
    until_all_report(
        &cluster,
        &[
            r#"regency_cluster_agents{state="active"} 1"#,
            r#"regency_cluster_tasks{state="running"} 1"#,
            r#"regency_cluster_tasks_ended_total{state="finished"} 1"#,
            r#"regency_cluster_offers_ended_total{end="declined"} 1"#,
            r#"regency_cluster_offers_ended_total{end="accepted"} 1"#,
            r#"regency_cluster_resources{resource="cpus",state="used"} 0.5"#,
            r#"regency_role_allocated{role="chaos",resource="mem_bytes"} 33554432"#,
        ],
    )
    .await;

    cluster.kill(Member::Agent(1)).await;
    until_all_report(
        &cluster,
        &[
            r#"regency_cluster_agents{state="unreachable"} 1"#,
            r#"regency_cluster_agent_tasks{state="unreachable"} 1"#,
            r#"regency_cluster_tasks{state="unreachable"} 1"#,
            r#"regency_role_frameworks{role="chaos",state="wanting"} 1"#,
        ],
    )
    .await;

    // Nothing is left of a role that is gone.
    scheduler.framework.teardown().await.expect("an answer");
    let killed = r#"regency_cluster_tasks_ended_total{state="killed"} 1"#;
    eventually(async || {
        let told = until_all_report(&cluster, &[killed]).await;
        let of_role = told.iter().find(|line| line.contains("chaos"));
        assert_eq!(of_role, None);
    })
    .await;
}
