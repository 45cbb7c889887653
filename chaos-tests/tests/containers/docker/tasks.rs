//! Tests of the life cycle of Docker tasks: a server on its port, kills, and terminal states.

use std::net::TcpListener;

use regency_client::v1::task_status::Reason;
use regency_client::v1::{Offer, TaskState};
use regency_client::{Http, OfferExt as _};
use regency_testkit::wait::{PATIENCE, until};
use serde_json::{Value, json};

use super::{DockerFixture, in_container};

const LOOPS: &str = "while :; do sleep 0.05; done";

#[tokio::test]
#[ignore = "needs root and a Docker engine"]
async fn a_server_in_a_container_answers_on_its_port_until_it_is_killed() {
    let mut docker = DockerFixture::start().await;
    let offer = docker.world.take_offer().await;
    let port = free_port(&offer);
    let container = docker.container(&json!({
        "network": "BRIDGE",
        "port_mappings": [{"host_port": port, "container_port": 80, "protocol": "tcp"}],
        "parameters": [{"key": "env", "value": "GREETING=hello"}, {"key": "label", "value": "team=a b"}]}));
    let serves = "echo \"$GREETING\" > /tmp/index.html; exec httpd -f -p 80 -h /tmp";
    let web = docker.world.ledger.task("web", serves).ports([port..=port]);
    let mut web = in_container(&container, web, &offer);
    let health = json!({
        "type": "COMMAND", "command": {"value": "wget -q -O /dev/null http://127.0.0.1/index.html"},
        "delay_seconds": 0, "interval_seconds": 0.1});
    web.health_check = Some(serde_json::from_value(health).expect("a message"));
    docker.world.scheduler.launch(offer.id, vec![web]).await;
    let is_healthy = |s: &regency_chaos_tests::scheduler::Scheduler| {
        let told = s.updates.get("web").and_then(|told| told.last());
        told.is_some_and(|status| status.healthy == Some(true))
    };
    let scheduler = &mut docker.world.scheduler;
    scheduler.until("a healthy server", is_healthy).await;

    let address = format!("127.0.0.1:{port}");
    let http = Http::default();
    let answer = http.get(&address, "/index.html", PATIENCE).await;
    assert_eq!(answer.expect("an answer").text(), "hello");
    let told = &docker.world.scheduler.updates["web"];
    let running = told
        .iter()
        .find(|one| one.state() == TaskState::TaskRunning);
    let running = running.expect("just seen");
    // What Mesos sends, and service discovery reads.
    let inspected: Value = serde_json::from_slice(running.data()).expect("JSON");
    assert_eq!(inspected[0]["Config"]["Labels"]["team"], "a b");
    let ip = inspected[0]["NetworkSettings"]["IPAddress"].as_str();
    let networks = running.container_status.clone().unwrap_or_default();
    let addresses = networks
        .network_infos
        .iter()
        .flat_map(|one| &one.ip_addresses);
    let addresses: Vec<_> = addresses.map(|one| one.ip_address.as_deref()).collect();
    assert!(ip.is_some_and(|ip| !ip.is_empty()), "{inspected}");
    assert_eq!(addresses, [ip]);

    docker.world.kill("web").await;
    docker.world.all_are(TaskState::TaskKilled, &["web"]).await;
    assert_eq!(docker.n_running(), 0);
    docker
        .world
        .assert_ended_once(&["web"], TaskState::TaskKilled);
    until("nobody answers on the port", || async {
        let answer = http.get(&address, "/index.html", PATIENCE).await;
        answer.is_err().then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "needs root and a Docker engine"]
async fn container_exits_are_reported_accurately() {
    let mut docker = DockerFixture::start().await;
    let container = docker.container(&json!({}));
    let ledger = docker.world.ledger.clone();
    let traps = format!("trap 'echo > \"$DIR/trapped\"; exit 0' TERM; {LOOPS}");
    let ignores = format!("trap '' TERM; {LOOPS}");
    let tasks = |offer: &Offer| {
        let task = |id, then: &str| in_container(&container, ledger.task(id, then), offer);
        let mut tasks = vec![
            task("zero", "true"),
            task("seven", "exit 7"),
            task("hog", "x=a; while :; do x=$x$x; done"),
            task("traps", &traps),
            task("ignores", &ignores),
        ];
        let policy =
            |seconds: u64| json!({"grace_period": {"nanoseconds": seconds * 1_000_000_000}});
        for (at, seconds) in [(3, 600), (4, 1)] {
            let policy = serde_json::from_value(policy(seconds)).expect("a message");
            tasks[at].kill_policy = Some(policy);
        }
        tasks
    };
    docker.world.launch(tasks).await;
    let world = &mut docker.world;
    world.all_are(TaskState::TaskFinished, &["zero"]).await;
    let seven = world.ended("seven").await;
    assert_eq!(seven.state(), TaskState::TaskFailed, "{seven:?}");
    assert!(seven.message().contains("status 7"), "{seven:?}");
    let hog = world.ended("hog").await;
    assert_eq!(hog.state(), TaskState::TaskFailed, "{hog:?}");
    assert_eq!(hog.reason(), Reason::ContainerLimitationMemory, "{hog:?}");

    let slow = ["traps", "ignores"];
    world.all_are(TaskState::TaskRunning, &slow).await;
    // Their shells must be so far that they have set their traps.
    until("both loop", || async {
        let loops = |id: &&str| world.ledger.processes(id).len() > 1;
        slow.iter().all(loops).then_some(())
    })
    .await;
    for id in slow {
        world.kill(id).await;
    }
    world.all_are(TaskState::TaskKilled, &slow).await;
    assert!(world.dir.path().join("trapped").exists());
    world.assert_ended_once(&["traps", "ignores"], TaskState::TaskKilled);
    world.assert_ended_once(&["seven", "hog"], TaskState::TaskFailed);
    assert_eq!(docker.n_running(), 0);
}

/// Returns a port of the offer that is not in use on this host.
fn free_port(offer: &Offer) -> u64 {
    let mut ports = offer.ports().into_iter().flatten();
    let is_free = |port: &u64| {
        let port = u16::try_from(*port).expect("a port");
        TcpListener::bind(("0.0.0.0", port)).is_ok()
    };
    ports.find(is_free).expect("one is free")
}
