//! Test of the autopilot: a master dies for good, an operator adds another, and the leader gives it the vote of the
//! dead one.

use regency_chaos_tests::cluster::Cluster;
use regency_chaos_tests::extra_masters::MasterSlots;
use regency_chaos_tests::operator::{Operator, text};
use regency_client::Http;
use regency_testkit::wait::{PATIENCE, eventually, until};
use serde_json::Value;

/// A short stabilization time, so that the test is quick.
const FLAGS: [&str; 2] = ["--autopilot-server-stabilization-time", "1s"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_five_dies_and_the_one_that_was_added_takes_over_its_vote() {
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = Cluster::start(&["--masters", "1", "--agents", "0"]).await;
    let all = MasterSlots::beside(&cluster);
    let operator = Operator::for_masters((1..=6).map(|id| all.http(id)));
    let mut masters = Vec::new();
    for id in 2..=5 {
        masters.push(all.start(id, &[1], dir.path(), &FLAGS));
        all.wait_until_responding(id).await;
        operator.run_ok(&["add", &all.spec(id)]).await;
    }
    operator.run_ok(&["promote", "2", "3", "4", "5"]).await;
    operator.run_ok(&["transfer-leader", "2"]).await;
    until("all five are well", || {
        has_autopilot_metrics(&all, 2, [1.0, 2.0])
    })
    .await;

    masters[3].kill();
    eventually(async || {
        let output = operator.run(&["health", "--json"]).await;
        let health: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        assert_eq!(output.status.code(), Some(1), "{health}");
        assert_eq!(health["failure_tolerance"], 1, "{health}");
        let dead = &health["members"][4];
        assert_eq!(dead["healthy"], false, "{health}");
        assert_eq!(dead["reason"], "does not answer", "{health}");
    })
    .await;
    until("it is in the figures", || {
        has_autopilot_metrics(&all, 2, [0.0, 1.0])
    })
    .await;
    // A majority is healthy, but there is no replacement yet.
    assert_eq!(operator.voters().await, [1, 2, 3, 4, 5]);

    masters.push(all.start(6, &[1, 2], dir.path(), &FLAGS));
    all.wait_until_responding(6).await;
    operator.run_ok(&["add", &all.spec(6), "--promote"]).await;
    until("the new one has the vote of the dead one", || async {
        let voters = operator.voters().await;
        (voters == [1, 2, 3, 4, 6]).then_some(())
    })
    .await;
    until("the cluster is healthy again", || async {
        let output = operator.run(&["health"]).await;
        let well = text(&output.stdout).contains("failure tolerance 2 ");
        (output.status.success() && well).then_some(())
    })
    .await;
    let leader = u16::try_from(operator.leader().await).expect("a small number");
    until("it is in the figures", || {
        has_autopilot_metrics(&all, leader, [1.0, 2.0])
    })
    .await;

    // Should it come back, it is out.
    let mut late = all.start(5, &[1, 2], dir.path(), &FLAGS);
    assert_eq!(late.ended().await, Some(0), "{}", late.log());
    assert!(late.log().contains("removed from the cluster by"));
}

/// Whether a master's metrics have these values for the cluster's health and failure tolerance.
async fn has_autopilot_metrics(
    all: &MasterSlots,
    id: u16,
    [healthy, tolerance]: [f64; 2],
) -> Option<()> {
    let answer = Http::default()
        .get(&all.http(id), "/metrics", PATIENCE)
        .await
        .ok()?;
    let text = String::from_utf8(answer.body.to_vec()).ok()?;
    let figure = |name: &str| -> Option<f64> {
        let mut lines = text.lines();
        lines.find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
    };
    let told = (
        figure("regency_autopilot_healthy")?,
        figure("regency_autopilot_failure_tolerance")?,
    );
    (told == (healthy, tolerance)).then_some(())
}
