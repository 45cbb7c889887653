//! Test of the series and log lines of apps and jobs, on a real master and agent.

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_testkit::wait::until_true;
use serde_json::json;

use crate::services::client::{Client, app};

const WORKLOADS: &str = "/metrics/workloads";

#[tokio::test]
async fn each_app_and_job_has_its_series_and_each_failure_its_line() {
    let flags = [
        "--masters=1",
        "--timing=wan",
        "--agents=1",
        "--master-flag=--workload-series-max=2",
    ];
    let cluster = Cluster::start(&flags).await;
    let master = Client::new(&cluster.masters()[0]);
    let agent = Client::new(&cluster.info(Member::Agent(1)).http);
    let dir = tempfile::tempdir().unwrap();
    let trigger = dir.path().join("crash");
    let cmd = format!(
        "until rm {} 2>/dev/null; do sleep 0.2; done; exit 42",
        trigger.display()
    );
    master
        .deploy("PUT /v2/apps/web", app(json!({"cmd": cmd, "role": "shop"})))
        .await;
    let ends = r#"regency_app_instance_ends_total{app="/web",role="shop",cause="failed"}"#;
    for series in [
        &format!("{ends} 0"),
        r#"regency_app_instances{app="/web",role="shop",state="serving"} 1"#,
        r#"regency_app_rollouts_total{app="/web",role="shop",outcome="succeeded"} 1"#,
    ] {
        master.until_contains(WORKLOADS, series).await;
    }
    let limit = r#"regency_app_memory_limit_bytes{app="/web",role="shop"} "#;
    agent.until_contains(WORKLOADS, limit).await;
    for client in [&master, &agent] {
        assert!(!client.send("GET /metrics", "").await.1.contains("\"/web\""));
    }

    std::fs::write(&trigger, "").unwrap();
    master.until_contains(WORKLOADS, &format!("{ends} 1")).await;
    for (id, cmd, series) in [
        (
            "dump",
            "exit 3",
            r#"regency_job_runs_total{job_id="dump",role="db",outcome="failed"} 1"#,
        ),
        (
            "third",
            "true",
            r#"regency_job_runs_total{job_id="other",role="",outcome="succeeded"} 1"#,
        ),
    ] {
        let job = json!({"id": id, "run": {"cmd": cmd, "cpus": 0.1, "mem": 32, "role": "db"}});
        master.ok("PUT /regency/jobs", job).await;
        master
            .ok(&format!("POST /v1/jobs/{id}/runs"), json!({}))
            .await;
        master.until_contains(WORKLOADS, series).await;
    }
    master
        .until_contains(WORKLOADS, "regency_master_workloads_unnamed 1")
        .await;
    master
        .ok(
            "PUT /regency/jobs",
            json!({"id": "slow", "run": {"cmd": "sleep 1000", "cpus": 0.1, "mem": 32}}),
        )
        .await;
    master.ok("POST /v1/jobs/slow/runs", json!({})).await;
    agent
        .until_contains(WORKLOADS, r#"regency_job_cpu_seconds_total{job_id="slow","#)
        .await;
    let owner = r#"regency_master_problem_role{problem="job-failed",subject="dump",role="db"} 1"#;
    master.until_contains("/metrics", owner).await;
    let owner = owner.replace("master_problem_role", "workload_problem");
    master.until_contains(WORKLOADS, &owner).await;
    for parts in [
        ["instance_ended", "/web", "status 42"],
        ["attempt_failed", "dump", "status 3"],
        ["run_failed", "dump", "status 3"],
        ["run_ended", "third", "succeeded"],
    ] {
        until_true(parts[0], || {
            let log = std::fs::read_to_string(&cluster.info(Member::Master(1)).log).unwrap();
            log.lines()
                .any(|line| parts.iter().all(|it| line.contains(it)))
        })
        .await;
    }

    master.deploy("DELETE /v2/apps/web", json!({})).await;
    for client in [&master, &agent] {
        let text = client.send(&format!("GET {WORKLOADS}"), "").await.1;
        assert!(
            text.contains("_unnamed") && !text.contains("/web"),
            "{text}"
        );
    }
}
