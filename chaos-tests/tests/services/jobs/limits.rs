//! Tests of a full store of jobs, and of definitions that are refused.

use futures::StreamExt;
use serde_json::{Value, json};

use super::{job, one_heavy_master, one_master};
use crate::services::client::app;

/// Fills the store with runs that fit nowhere, rolls a service back, and returns the number of runs.
async fn roll_back_beside_a_full_store(flags: &[&str]) -> usize {
    let (_cluster, client) = one_heavy_master(flags).await;
    client
        .deploy("PUT /v2/apps/web", app(json!({"env": {"V": "1"}})))
        .await;
    let first = client.get("/v2/apps/web").await["app"]["version"].take();
    client
        .deploy("PUT /v2/apps/web", app(json!({"env": {"V": "2"}})))
        .await;

    client
        .ok("PUT /regency/jobs", job("huge", json!({"cpus": 999})))
        .await;
    let submissions =
        futures::stream::repeat_with(|| client.send("POST /regency/jobs/huge/runs", ""));
    let accepted = submissions
        .buffered(8)
        .take_while(|(status, _)| std::future::ready(*status == 201));
    accepted.count().await;
    let (status, message) = client.send("POST /regency/jobs/huge/runs", "").await;
    assert!(
        status == 403 && message.contains("the job store is full"),
        "{status} {message}"
    );
    client
        .until_contains("/regency/problems", "job-store-fills-up")
        .await;

    client
        .deploy("PUT /v2/apps/web", json!({"version": first}))
        .await;
    let web = client.get("/v2/apps/web").await["app"].take();
    assert_eq!(
        (&web["env"]["V"], &web["tasksRunning"]),
        (&json!("1"), &json!(1))
    );

    let waiting = client.get("/regency/jobs/huge").await["unfinishedRuns"]
        .as_u64()
        .unwrap();
    // Runs can end in a full store.
    while client.ok("POST /regency/jobs/huge/stop", Value::Null).await["remaining"] != 0 {}
    client
        .until_contains("/regency/jobs/huge", r#""unfinishedRuns":0"#)
        .await;
    usize::try_from(waiting).unwrap()
}

#[tokio::test]
async fn a_service_rolls_back_while_the_store_of_jobs_is_full() {
    assert!(
        roll_back_beside_a_full_store(&["--master-flag=--job-store-bytes-max=1000000"]).await > 100
    );
}

#[tokio::test]
#[ignore = "takes minutes; .ci/soak runs it"]
async fn a_service_rolls_back_while_ten_thousand_runs_wait() {
    let flags = ["--master-flag=--job-store-bytes-max=33554432"];
    let waiting = roll_back_beside_a_full_store(&flags).await;
    assert!(
        (15_000..17_000).contains(&waiting),
        "the manual says about 2 kB for each run; {waiting} fit into 32 MiB"
    );
}

#[tokio::test]
async fn an_invalid_file_names_the_field_and_stores_nothing() {
    let (_cluster, client) = one_master(&[]).await;
    let with = |id: &str, key: &str, value: Value| {
        let mut job = job(id, json!({}));
        job[key] = json!([value]);
        job
    };
    let schedule = |cron: &str, zone: &str| {
        with(
            "b",
            "schedules",
            json!({"id": "s", "cron": cron, "timezone": zone}),
        )
    };
    for (invalid, field, value) in [
        (
            with("b", "dependencies", json!({"id": "a"})),
            "dependencies",
            "cycle",
        ),
        (
            with("b", "dependencies", json!({"id": "absent"})),
            "dependencies",
            "absent",
        ),
        (schedule("61 * * * *", "UTC"), "cron", "61"),
        (schedule("0 0 30 2 *", "UTC"), "cron", "never"),
        (
            schedule("0 0 * * *", "Europe/Berlim"),
            "timezone",
            "Europe/Berlin",
        ),
        (job("b", json!({"priority": 101})), "priority", "101"),
    ] {
        let file = json!([with("a", "dependencies", json!({"id": "b"})), invalid]);
        let (status, message) = client.send("PUT /regency/jobs", file.to_string()).await;
        assert!(
            status == 422 && message.contains(field) && message.contains(value),
            "{status} {message}"
        );
    }
    assert_eq!(client.get("/regency/jobs").await, json!({"jobs": []}));
}
