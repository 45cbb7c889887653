//! Tests of CPU shares: on a saturated machine, tasks get CPU time in proportion to the `cpus` that they requested.

use std::time::Duration;

use regency_chaos_tests::cluster::Member;
use regency_client::{Http, scalar};
use regency_testkit::wait::{PATIENCE, until};
use serde_json::Value;

use crate::containers::fixture::Fixture;

/// One busy loop per processor, started by a trigger file.
const BUSY: &str = "until [ -e \"$DIR/go\" ]; do sleep 0.05; done
    for processor in $(seq $(nproc)); do (while :; do :; done) & done; wait";

#[tokio::test]
#[ignore = "needs root and control groups"]
async fn tasks_of_one_and_of_three_processors_get_different_shares() {
    let ratio = cpu_time_ratio(Duration::from_secs(4)).await;
    assert!(ratio > 1.5, "1 : {ratio:.2}");
}

/// Needs an idle machine: under other load, the processors have unequal time to share out.
#[tokio::test]
#[ignore = "needs root, control groups, and a machine that does nothing else"]
#[allow(clippy::print_stdout, reason = "the figure is what it is run for")]
async fn on_an_idle_machine_shares_are_one_to_three() {
    let ratio = cpu_time_ratio(Duration::from_secs(60)).await;
    println!("1 : {ratio:.2}");
    assert!((2.7..=3.3).contains(&ratio), "1 : {ratio:.2}");
}

/// Returns the ratio of the CPU time of a task with three CPUs to that of a task with one, once both together have used
/// `time`.
async fn cpu_time_ratio(time: Duration) -> f64 {
    let mut world = Fixture::start(&[]).await;
    let ledger = world.ledger.clone();
    let tasks = |offer: &_| {
        // Of the ledger's tasks each has a tenth.
        let task = |id, cpus| ledger.task(id, BUSY).resource(scalar("cpus", cpus - 0.1));
        vec![task("one", 1.0).on(offer), task("three", 3.0).on(offer)]
    };
    world.run(&["one", "three"], tasks).await;
    let agent = world.cluster.info(Member::Agent(1)).http.clone();
    let begun = until("figures of both", || cpu_seconds(&agent)).await;
    std::fs::write(world.dir.path().join("go"), "").expect("written");
    until("enough processor time is used", || async {
        let now = cpu_seconds(&agent).await?;
        let [one, three] = [now[0] - begun[0], now[1] - begun[1]];
        (one + three >= time.as_secs_f64()).then_some(three / one)
    })
    .await
}

/// Returns the CPU seconds that each of the two tasks has used so far, as reported by their agent.
async fn cpu_seconds(agent: &str) -> Option<[f64; 2]> {
    let answer = Http::default()
        .get(agent, "/monitor/statistics", PATIENCE)
        .await;
    let all: Value = serde_json::from_slice(&answer.ok()?.body).ok()?;
    let of = |task: &str| {
        let all = all.as_array()?;
        let figures = &all.iter().find(|one| one["executor_id"] == task)?["statistics"];
        Some(figures["cpus_user_time_secs"].as_f64()? + figures["cpus_system_time_secs"].as_f64()?)
    };
    Some([of("one")?, of("three")?])
}
