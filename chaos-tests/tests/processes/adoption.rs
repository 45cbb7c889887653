//! Test of adoption: a real agent brings what a backup lacks to one restored cluster, and then to its relative.

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::extra_masters::MasterSlots;
use regency_chaos_tests::ledger::Ledger;
use regency_chaos_tests::scheduler::Scheduler;
use regency_client::v1::offer::operation::Type;
use regency_client::{Framework, Http};
use regency_testkit::wait::{PATIENCE, until};
use serde_json::{Value, json};

use super::restore::{self, run_ok, utf8};
use super::volumes::{PRINCIPAL, operation, reserved, volume};

async fn get(master: &str, path: &str) -> Option<Value> {
    let answer = Http::default().get(master, path, PATIENCE).await.ok()?;
    serde_json::from_slice(&answer.body).ok()
}

/// Creates a volume, and a healthy task that does not use it.
async fn start_work(scheduler: &mut Scheduler, ledger: &Ledger) {
    let offer = scheduler.take_offer().await;
    let mut task = ledger.waiting_task("later").on(&offer);
    let check = json!({"type": "COMMAND", "command": {"value": "true"}, "delay_seconds": 0});
    task.health_check = Some(serde_json::from_value(check).expect("a health check"));
    let launch = json!({"type": "LAUNCH", "launch": {"task_infos": [task]}});
    let operations = [
        operation(Type::Reserve, &[reserved("disk", 32.0)]),
        operation(Type::Create, &[volume()]),
        serde_json::from_value(launch).expect("an operation"),
    ];
    scheduler
        .framework
        .accept([offer.id], operations, None)
        .await
        .expect("an answer");
    scheduler
        .until("the task is healthy", |it| {
            it.updates
                .values()
                .flatten()
                .any(|status| status.healthy == Some(true))
        })
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn health_an_idle_volume_and_a_newer_framework_outlast_two_restores() {
    let dir = tempfile::tempdir().expect("a directory");
    let ledger = Ledger::new(dir.path());
    let mut cluster = Cluster::start(&["--masters", "1", "--agents", "1"]).await;
    let slots = MasterSlots::beside(&cluster);
    let address = slots.http(1);
    let backup = utf8(&dir.path().join("backup"));
    run_ok(&[
        "snapshot",
        "save",
        "--consistent",
        "--masters",
        &address,
        &backup,
    ])
    .await;
    let builder = Framework::builder("newer")
        .framework_info(|info| info.principal = Some(PRINCIPAL.to_owned()))
        .failover_timeout(PATIENCE);
    let mut scheduler = Scheduler::with(builder, &cluster.masters()).await;
    start_work(&mut scheduler, &ledger).await;
    let acknowledged = until("the agent has no pending update", || async {
        let agents = get(&address, "/slaves").await?;
        let (_, agent) = agents["slaves"][0]["pid"].as_str()?.split_once('@')?;
        let metrics = Http::default()
            .get(agent, "/metrics", PATIENCE)
            .await
            .ok()?;
        String::from_utf8_lossy(&metrics.body)
            .contains("regency_agent_updates_pending 0")
            .then_some(())
    });
    scheduler.receive_during(acknowledged).await;
    cluster.kill(Member::Master(1)).await;
    drop(scheduler);
    cluster.terminate(Member::Agent(1)).await;
    cluster.restart(Member::Agent(1));

    let data = utf8(&dir.path().join("master-1"));
    let member = slots.spec(1);
    let mut flag: Option<String> = None;
    for _ in 0..2 {
        let restored = restore::json(&[
            "snapshot",
            "restore",
            &backup,
            "--data-dir",
            &data,
            "--member",
            &member,
            "--json",
        ])
        .await;
        let mut master = slots.start(1, &[], dir.path(), flag.as_deref().as_slice());
        let status = until("the task is adopted with its health", || async {
            let tasks = get(&address, "/tasks").await?;
            tasks["tasks"][0]["statuses"]
                .as_array()?
                .last()
                .filter(|it| it["healthy"] == true)
                .cloned()
        })
        .await;
        assert!(status["container_status"].is_object(), "{status}");
        let agents = get(&address, "/slaves").await.expect("an answer");
        let kept = &agents["slaves"][0]["reserved_resources_full"]["chaos"][0];
        assert_eq!(kept["disk"]["persistence"]["id"], "v", "{agents}");
        until("the framework is a listed problem", || async {
            let problems = get(&address, "/regency/problems").await?.to_string();
            problems.contains("framework newer").then_some(())
        })
        .await;
        master.kill();
        master.wipe();
        flag = restored["cluster_id"]
            .as_str()
            .map(|id| format!("--adopt-agents-of={id}"));
    }
    assert!(ledger.is_running("later"));
    ledger.release("later");
}
