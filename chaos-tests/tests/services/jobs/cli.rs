//! Tests of `regency job`.

use regency_chaos_tests::cluster::Cluster;
use regency_chaos_tests::operator::{Operator, text};
use regency_testkit::wait::eventually;
use serde_json::json;

use super::{job, one_heavy_master, one_master};

/// Runs `regency job`, checks its exit status, and returns all its output.
async fn run(cluster: &Cluster, args: &[&str], status: i32) -> String {
    let output = Operator::for_masters(cluster.masters())
        .regency("job", args)
        .await;
    let all = text(&output.stdout) + &text(&output.stderr);
    assert_eq!(output.status.code(), Some(status), "{args:?}: {all}");
    all
}

async fn apply(cluster: &Cluster, definitions: &str) -> String {
    let file = cluster.dir().join("jobs.yaml").display().to_string();
    std::fs::write(&file, definitions).unwrap();
    run(cluster, &["apply", &file], 0).await
}

#[track_caller]
pub(super) fn assert_contains(output: &str, parts: &[&str]) {
    assert!(
        parts.iter().all(|part| output.contains(part)),
        "{parts:?} in {output}"
    );
}

#[tokio::test]
async fn the_first_file_of_the_manual_runs() {
    let (cluster, client) = one_heavy_master(&[]).await;
    let manual = include_str!("../../../../docs/workloads/jobs.md");
    let (file, _) = manual
        .split_once("```yaml\n")
        .unwrap()
        .1
        .split_once("```")
        .unwrap();
    let ledger = cluster.dir().join("ledger");
    let file = file
        .replace("./extract.sh", &format!("echo >> {}", ledger.display()))
        .replace(
            "./report.sh",
            &format!("echo lines=$(sort -u {} | wc -l)", ledger.display()),
        );
    assert_contains(
        &apply(&cluster, &file).await,
        &["extract", "report", "created", "02:30 (Europe/Berlin)"],
    );
    assert_contains(&apply(&cluster, &file).await, &["unchanged"]);
    assert_contains(&run(&cluster, &["run", "extract"], 0).await, &["lines=100"]);
    assert_eq!(
        std::fs::read_to_string(ledger).unwrap().lines().count(),
        100
    );
    assert_contains(
        &run(&cluster, &["status", "extract"], 0).await,
        &["Europe/Berlin", ":00"],
    );
    assert_contains(&run(&cluster, &["logs", "report"], 0).await, &["lines=100"]);
    client.until_contains("/ui/jobs/report", "<svg").await;
}

#[tokio::test]
async fn a_failure_is_the_exit_status_and_a_retry_repeats_only_what_did_not_succeed() {
    let (cluster, client) = one_master(&[]).await;
    let workflow = |load: &str| {
        let mut jobs = [
            ("fetch", "echo fetched"),
            ("load", load),
            ("report", "echo reported"),
        ]
        .map(|(id, cmd)| job(id, json!({"cmd": cmd})));
        jobs[1]["dependencies"] = json!([{"id": "fetch"}]);
        jobs[2]["dependencies"] = json!([{"id": "load"}]);
        json!(jobs).to_string()
    };
    apply(&cluster, &workflow("echo no such table >&2; exit 7")).await;
    assert_contains(
        &run(&cluster, &["run", "fetch"], 7).await,
        &["fetched", "no such table", "skipped"],
    );
    client
        .until_contains(
            "/regency/jobs/load/runs/latest",
            r#""stderr":"no such table"#,
        )
        .await;
    client
        .until_contains("/regency/problems", "job-failed")
        .await;

    apply(&cluster, &workflow("true")).await;
    assert_contains(&run(&cluster, &["retry", "load"], 0).await, &["reported"]);
    assert_eq!(client.ended_run("fetch").await["launches"], 1);
    assert_contains(
        &run(&cluster, &["history", "report"], 0).await,
        &["succeeded"],
    );
    assert_contains(&run(&cluster, &["remove", "load"], 1).await, &["report"]);
    run(&cluster, &["remove", "report"], 0).await;
    assert!(!run(&cluster, &["list"], 0).await.contains("report"));
}

#[tokio::test]
async fn the_status_shows_progress_and_why_a_run_waits_until_they_are_stopped() {
    let (cluster, client) = one_master(&[]).await;
    client
        .start(job(
            "long",
            json!({"cmd": "echo 3 of 8 > progress; exec sleep 1000"}),
        ))
        .await;
    client.start(job("huge", json!({"cpus": 999}))).await;
    client
        .until_contains("/regency/jobs/long?progress=true", r#""progress":"3 of 8""#)
        .await;
    eventually(async || {
        assert_contains(&run(&cluster, &["status", "long"], 0).await, &["3 of 8"]);
        assert_contains(
            &run(&cluster, &["status", "huge"], 0).await,
            &["waiting", "cpus"],
        );
    })
    .await;
    for id in ["long", "huge"] {
        run(&cluster, &["stop", id], 0).await;
        assert_eq!(client.ended_run(id).await["state"], "stopped");
    }
}

#[tokio::test]
async fn a_child_of_the_shell_gets_the_whole_grace_period() {
    let (cluster, client) = one_master(&[]).await;
    let script = cluster.dir().join("clean.sh");
    std::fs::write(
        &script,
        "trap 'sleep 3; echo cleaned; exit' TERM; echo ready > progress; sleep 1000 & wait",
    )
    .unwrap();
    let worker = format!("sh {}", script.display());
    let commands = [
        ("front", format!("{worker}; echo after")),
        ("back", format!("{worker} & wait")),
        ("script", format!("#!/usr/bin/env bash\n{worker} & wait")),
    ];
    for (id, cmd) in &commands {
        client
            .start(job(
                id,
                json!({"cmd": cmd, "taskKillGracePeriodSeconds": 60}),
            ))
            .await;
        let path = format!("/regency/jobs/{id}?progress=true");
        client.until_contains(&path, r#""progress":"ready""#).await;
        run(&cluster, &["stop", id], 0).await;
    }
    for (id, _) in commands {
        client.ended_run(id).await;
        assert_eq!(run(&cluster, &["logs", id], 0).await, "cleaned\n");
    }
}

#[tokio::test]
async fn a_failed_script_leaves_its_attempts_and_values_and_is_named_to_the_next_step() {
    let (cluster, _client) = one_master(&[]).await;
    let script = "#!/bin/bash -e\n[[ $DAY ]] && echo 'first %s\\n'\necho attempt $REGENCY_ATTEMPT\n(exit 7)\ntrue";
    let load = job("load", json!({"cmd": script, "retries": {"count": 1}}));
    let mut notify = job(
        "notify",
        json!({"cmd": "echo $REGENCY_FAILED_JOB=$REGENCY_FAILED_STATUS"}),
    );
    notify["dependencies"] = json!([{"id": "load", "condition": "failed"}]);
    apply(&cluster, &json!([load, notify]).to_string()).await;
    assert_contains(
        &run(&cluster, &["run", "load", "-e", "DAY=monday"], 7).await,
        &["load=7"],
    );
    assert_contains(
        &run(&cluster, &["status", "load", "latest"], 0).await,
        &[r#"DAY="monday""#],
    );
    let logs = async |flag, status| run(&cluster, &["logs", "load", flag], status).await;
    assert_eq!(logs("--attempt=1", 0).await, "first %s\\n\nattempt 1\n");
    assert_eq!(logs("--tail=1", 0).await, "attempt 2\n");
    assert_contains(&logs("--attempt=3", 1).await, &["attempt 3 is not"]);
}

#[tokio::test]
async fn output_that_the_agent_has_removed_is_reported_as_that() {
    let flags = [
        "--agent-flag=--gc-delay=1secs",
        "--agent-flag=--disk-watch-interval=1secs",
    ];
    let (cluster, client) = one_master(&flags).await;
    client.start(job("load", json!({"cmd": "exit 3"}))).await;
    let ended = client.ended_run("load").await;
    let task = ended["attempts"][0]["taskId"].as_str().unwrap();
    let operator = Operator::for_masters(cluster.masters());
    for (command, args) in [
        ("job", &["logs", "load"][..]),
        ("job", &["logs", "load", "--tail=1"][..]),
        ("job", &["logs", "load", "--follow"][..]),
        ("logs", &[task][..]),
    ] {
        eventually(async || {
            let output = operator.regency(command, args).await;
            assert_contains(&text(&output.stderr), &["its sandbox was removed, after"]);
        })
        .await;
    }
    let agent = ended["attempts"][0]["agentId"].as_str().unwrap();
    let gone = operator.regency("agents", &["gone", agent, "--yes"]).await;
    assert!(gone.status.success(), "{}", text(&gone.stderr));
    let output = operator.regency("job", &["logs", "load"]).await;
    assert_contains(&text(&output.stderr), &["its agent is gone"]);
}

#[tokio::test]
async fn a_paused_pipeline_is_backfilled_in_order_with_its_outputs() {
    let (cluster, client) = one_master(&["--master-flag=--job-output-bytes-max=64"]).await;
    let ledger = cluster.dir().join("ledger");
    let mut extract = job(
        "extract",
        json!({"cmd": "echo DAY=${REGENCY_DUE%T*}$PADDING > $REGENCY_OUTPUT"}),
    );
    extract["schedules"] =
        json!([{"id": "leap", "cron": "0 0 29 2 *", "concurrencyPolicy": "FORBID"}]);
    let mut load = job(
        "load",
        json!({"cmd": format!("echo $DAY >> {}", ledger.display())}),
    );
    load["dependencies"] = json!(["extract"]);
    apply(&cluster, &json!([extract, load]).to_string()).await;
    run(&cluster, &["pause", "extract"], 0).await;
    assert_contains(&run(&cluster, &["list"], 0).await, &["paused"]);
    let backfill = [
        "backfill",
        "extract",
        "--from=2020-01-01",
        "--to=2024-02-29",
    ];
    assert_contains(&run(&cluster, &backfill, 0).await, &["2 due time(s)"]);
    client.ended_run("load").await;
    assert_eq!(
        std::fs::read_to_string(ledger).unwrap(),
        "2020-02-29\n2024-02-29\n"
    );
    let padding = format!("--env=PADDING={}", "x".repeat(64));
    assert_contains(
        &run(&cluster, &["run", "extract", &padding], 1).await,
        &["REGENCY_OUTPUT", "64", "skipped"],
    );
    assert_contains(
        &run(&cluster, &["resume", "extract"], 0).await,
        &["-02-29T00:00"],
    );
}
