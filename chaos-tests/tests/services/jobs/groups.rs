//! Tests of agent groups with the example program, of gentle drains, and of scaling by cpu, with real agents.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Stdio;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use regency_chaos_tests::binary;
use regency_chaos_tests::cluster::{Cluster, Member};
use regency_testkit::Latch;
use regency_testkit::wait::{PATIENCE, eventually, until, until_true};
use serde_json::json;

use super::cli::assert_contains;
use super::{job, one_master, regency};
use crate::services::client::{Client, app};

const GROUPS: &str = "/regency/agent-groups";
const FAST_ROUNDS: &str = "--master-flag=--agent-group-interval=200ms";

fn machines(cluster: &Cluster) -> BTreeSet<String> {
    let entries = std::fs::read_dir(cluster.dir().join("machines"))
        .into_iter()
        .flatten();
    entries
        .map(|it| it.unwrap().file_name().into_string().unwrap())
        .filter(|it| it.starts_with("local-"))
        .collect()
}

/// Replaces the machine program by one that runs these lines first.
fn wrap_program(cluster: &Cluster, lines: &str) {
    let [path, original, next] =
        ["machine-program", "original", "next"].map(|it| cluster.dir().join(it));
    if !original.exists() {
        std::fs::hard_link(&path, &original).unwrap();
    }
    std::fs::write(
        &next,
        format!("#!/bin/sh\ncd \"$(dirname \"$0\")\"\n{lines}\nexec \"$PWD/original\" \"$@\"\n"),
    )
    .unwrap();
    std::fs::set_permissions(&next, std::fs::Permissions::from_mode(0o755)).unwrap();
    std::fs::rename(next, path).unwrap();
}

async fn kill_leader(cluster: &mut Cluster) -> Client {
    let leader = Member::Master(cluster.leader().await.node_id);
    cluster.kill(leader).await;
    cluster.restart(leader);
    Client::new(
        &cluster
            .info(Member::Master(cluster.leader().await.node_id))
            .http,
    )
}

#[tokio::test]
async fn machines_come_and_go_once_although_the_leader_is_killed_at_each_step() {
    let mut cluster =
        Cluster::start(&["--agents=0", "--timing=wan", "--agent-groups", FAST_ROUNDS]).await;
    let mut client = Client::new(&cluster.masters()[0]);
    let dir = cluster.dir().to_owned();
    let lines = |name: &str| {
        std::fs::read_to_string(dir.join(name))
            .unwrap_or_default()
            .lines()
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    let open = |gate: &str| std::fs::write(dir.join(format!("{gate}.open")), "").unwrap();
    wrap_program(
        &cluster,
        "echo $2 >>$1.calls; while [ $1 != list ] && [ -e original ] && [ ! -e $1.open ]; do sleep 0.1; done",
    );
    let work = |gate| {
        format!(
            "cd {}; echo $MESOS_TASK_ID >>starts; until [ -e {gate}.open ]; do sleep 0.1; done",
            dir.display()
        )
    };
    client
        .start(job(
            "gang",
            json!({"cpus": 1.5, "gang": 2, "cmd": work("gang")}),
        ))
        .await;
    client.start(job("misfit", json!({"cpus": 3}))).await;
    regency(
        &cluster,
        "agents group set g --resources cpus:2;mem:512;disk:512 --max 5 --idle 1h",
        0,
    )
    .await;

    until_true("create is called", || !lines("create.calls").is_empty()).await;
    client = kill_leader(&mut cluster).await;
    open("create");
    until_true("the gang runs", || lines("starts").len() == 2).await;
    // Each agent has room for one of them, and for one instance.
    for id in ["a", "b"] {
        client
            .start(job(id, json!({"cpus": 0.3, "cmd": work("jobs")})))
            .await;
    }
    until_true("the jobs run", || lines("starts").len() == 4).await;
    let serve = format!(
        "cd {}; trap 'echo -1 >>web; exit' TERM; echo 1 >>web; sleep 1000 & wait",
        dir.display()
    );
    let check = json!({"protocol": "COMMAND", "command": {"value": "sleep 0.5"}, "intervalSeconds": 1, "delaySeconds": 0});
    client
        .deploy(
            "PUT /v2/apps/web",
            app(json!({"instances": 2, "cpus": 0.15, "cmd": serve, "healthChecks": [check]})),
        )
        .await;
    client = kill_leader(&mut cluster).await;
    open("gang");
    regency(&cluster, "agents group set g --idle 1s", 0).await;

    client.until_contains(GROUPS, r#""state":"leaving""#).await;
    kill_leader(&mut cluster).await;
    until_true("an instance has moved", || lines("web").len() == 4).await;
    assert!(lines("destroy.calls").is_empty(), "its job still runs");
    open("jobs");
    until_true("destroy is called", || !lines("destroy.calls").is_empty()).await;
    client = kill_leader(&mut cluster).await;
    open("destroy");
    until("one machine is left", || async {
        client.get(GROUPS).await["groups"][0]["machines"][1]
            .is_null()
            .then_some(())
    })
    .await;

    assert_eq!(
        (
            BTreeSet::from_iter(lines("create.calls")).len(),
            machines(&cluster).len()
        ),
        (2, 1)
    );
    assert_eq!(
        lines("web"),
        ["1", "1", "1", "-1"],
        "the new instance came first"
    );
    for id in ["gang", "a", "b"] {
        assert_eq!(client.ended_run(id).await["state"], "succeeded");
    }
    assert_eq!(lines("starts").len(), 4);
    eventually(async || {
        let output = regency(&cluster, "agents group list", 0).await;
        assert_contains(&output, &["job misfit: fits no template"]);
    })
    .await;
}

#[tokio::test]
async fn neither_a_silent_agent_nor_a_broken_program_makes_a_group_shrink() {
    let timeouts = [
        "--master-flag=--agent-ping-timeout=1s",
        "--master-flag=--machine-program-timeout=4s",
    ];
    let (cluster, client) =
        one_master(&["--agent-groups", FAST_ROUNDS, timeouts[0], timeouts[1]]).await;
    regency(
        &cluster,
        "agents group set g --resources cpus:1;mem:512 --min 1 --max 1 --idle 0s",
        0,
    )
    .await;
    client.until_contains(GROUPS, "at its minimum").await;
    let name = machines(&cluster).pop_first().unwrap();
    let pid =
        std::fs::read_to_string(cluster.dir().join("machines").join(&name).join("pid")).unwrap();
    let pid = Pid::from_raw(pid.trim().parse().unwrap());
    kill(pid, Signal::SIGSTOP).unwrap();
    client.until_contains(GROUPS, "unreachable").await;
    regency(&cluster, "agents group set g --min 0", 0).await;
    wrap_program(&cluster, "echo >>calls");
    until_true("it was listed three times", || {
        std::fs::read(cluster.dir().join("calls")).is_ok_and(|it| it.len() >= 3)
    })
    .await;
    for (lines, words) in [
        ("echo expired >&2; exit 3", "exit status: 3; expired"),
        ("sleep 1000", "killed after 4s"),
        ("echo Usage:; exit", "it printed 'Usage:'"),
    ] {
        wrap_program(&cluster, lines);
        client.until_contains("/regency/problems", words).await;
        kill(pid, Signal::SIGCONT).unwrap();
    }
    client
        .until_contains(GROUPS, "until the calls of the machine program succeed")
        .await;
    assert_eq!(machines(&cluster), [name].into());
    assert!(
        regency(&cluster, "agents group remove g", 1)
            .await
            .contains("--max 0")
    );
    wrap_program(&cluster, "");
    client.until_contains(GROUPS, r#""machines":[]"#).await;
    assert!(machines(&cluster).is_empty());
    regency(&cluster, "agents group remove g", 0).await;
}

#[tokio::test]
async fn a_busy_app_grows_and_a_gentle_drain_moves_it() {
    let cluster = Cluster::start(&[
        "--masters=1",
        "--timing=wan",
        "--master-flag=--autoscale-interval=500ms",
    ])
    .await;
    let client = Client::new(&cluster.masters()[0]);
    let busy = "while :; do n=0; while [ $n -lt 5000 ]; do n=$((n + 1)); done; sleep 0.1; done";
    // The third instance is the replacement, which becomes healthy once the drain has reported that it waits.
    let replacement = Latch::closed();
    let command = format!(
        "mkdir {0}/first || mkdir {0}/second || {1}; touch ready; {busy}",
        cluster.dir().display(),
        replacement.wait_command()
    );
    let check = json!({"protocol": "COMMAND", "command": {"value": "test -e ready"}, "intervalSeconds": 1, "delaySeconds": 0});
    let autoscale = json!({"max": 2, "cpuPercent": 1, "warmUpSeconds": 0});
    client
        .deploy(
            "PUT /v2/apps/web",
            app(json!({"cmd": command, "healthChecks": [check], "autoscale": autoscale})),
        )
        .await;
    client
        .until_contains("/v2/apps/web", r#""tasksHealthy":2"#)
        .await;
    client
        .until_contains("/regency/problems", "scaling-at-maximum")
        .await;
    client
        .until_contains(
            "/metrics",
            r#"regency_master_autoscale_instances_needed{app="/web"}"#,
        )
        .await;
    client
        .until_contains("/ui/services/web", "needed by the load")
        .await;
    eventually(async || {
        let output = regency(&cluster, "service status web", 0).await;
        assert_contains(&output, &["target for each"]);
    })
    .await;

    let agent = client.get("/v2/apps/web").await["app"]["tasks"][0]["slaveId"]
        .as_str()
        .unwrap()
        .to_owned();
    let progress = cluster.dir().join("drain.log");
    let mut drain = tokio::process::Command::new(binary::regency())
        .args(["agents", "drain", "--gently", "--wait", &agent, "--masters"])
        .args(cluster.masters())
        .stdout(Stdio::null())
        .stderr(std::fs::File::create(&progress).unwrap())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    eventually(async || {
        let output = std::fs::read_to_string(&progress).unwrap();
        assert_contains(&output, &["of /web to be replaced"]);
    })
    .await;
    replacement.release();
    let exit = tokio::time::timeout(PATIENCE, drain.wait()).await;
    assert!(exit.expect("the drain ends").unwrap().success());
    let web = client.get("/v2/apps/web").await;
    assert!(
        web["app"]["tasksHealthy"] == 2 && !web.to_string().contains(&agent),
        "{web}"
    );
    eventually(async || {
        let output = regency(&cluster, "agents list", 0).await;
        assert_contains(&output, &["drained (operator)"]);
    })
    .await;
}
