//! Tests of `regency run` and its related commands, also across a leader failover.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, Command, Output, Stdio};

use regency_chaos_tests::binary;
use regency_chaos_tests::cluster::{Cluster, Member};
use regency_client::{Event, Framework, Http};
use regency_testkit::wait::{eventually, until};
use serde_json::{Value, json};

fn command(masters: &str, args: &[&str]) -> Command {
    let mut command = Command::new(binary::regency());
    command
        .args(args)
        .env("REGENCY_MASTERS", masters)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

/// Runs a command to completion, and returns its output.
async fn output(masters: &str, args: &[&str]) -> Output {
    let mut command = command(masters, args);
    let ended = tokio::task::spawn_blocking(move || command.output()).await;
    ended.expect("it is waited for").expect("the binary runs")
}

async fn printed(masters: &str, args: &[&str]) -> String {
    let output = output(masters, args).await;
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{args:?}: {error}");
    String::from_utf8(output.stdout).expect("text")
}

/// Waits for the child's first line of output, and returns it.
async fn first_line(child: &mut Child) -> (String, BufReader<std::process::ChildStdout>) {
    let mut stdout = BufReader::new(child.stdout.take().expect("a pipe"));
    let read = tokio::task::spawn_blocking(move || {
        let mut line = String::new();
        stdout.read_line(&mut line).expect("a pipe");
        (line, stdout)
    });
    read.await.expect("it is waited for")
}

#[tokio::test]
async fn a_run_goes_on_when_the_leader_dies() {
    let mut cluster = Cluster::start(&["--agents", "1"]).await;
    let leader = cluster.agreed_leader().await.node_id;
    // Only the leader is named: the others are found through it.
    let masters = cluster.info(Member::Master(leader)).http.clone();
    let go = cluster.dir().join("go");
    // The task waits for the file, so that the leader dies in the middle whatever the machine does.
    let script = format!(
        "echo 1; while [ ! -e {} ]; do sleep 0.05; done; for i in 2 3 4 5 6; do echo $i; done; exit 7",
        go.display()
    );
    let mut run = command(
        &masters,
        &["run", "--cpus", "0.1", "--", "sh", "-c", &script],
    )
    .spawn()
    .expect("the binary runs");
    let (first, mut rest) = first_line(&mut run).await;
    assert_eq!(first, "1\n");
    cluster.kill(Member::Master(leader)).await;
    std::fs::write(&go, "").expect("written");
    let ended = tokio::task::spawn_blocking(move || {
        let mut lines = String::new();
        rest.read_to_string(&mut lines).expect("a pipe");
        (lines, run.wait().expect("a child of ours"))
    });
    let (lines, status) = ended.await.expect("it is waited for");
    assert_eq!(lines, "2\n3\n4\n5\n6\n", "each once");
    assert_eq!(status.code(), Some(7));
}

#[tokio::test]
async fn a_detached_run_is_there_until_it_is_killed() {
    let cluster = Cluster::start(&["--agents", "1"]).await;
    let leader = cluster.agreed_leader().await.node_id;
    let follower = cluster.members().into_iter().find(|member| match member {
        Member::Master(id) => *id != leader,
        Member::Agent(_) => false,
    });
    let masters = cluster
        .info(follower.expect("there are three"))
        .http
        .clone();
    let script = "echo out; echo err >&2; exec sleep 1000";
    let run = [
        "run", "--detach", "--name", "long", "--cpus", "0.1", "--", "sh", "-c", script,
    ];
    let task = printed(&masters, &run).await.trim().to_owned();
    assert!(task.starts_with("long."), "{task}");
    assert!(printed(&masters, &["ps"]).await.contains(&task));
    let logs = until("both lines are written", || async {
        let logs = output(&masters, &["logs", &task]).await;
        (!logs.stdout.is_empty() && !logs.stderr.is_empty()).then_some(logs)
    });
    let logs = logs.await;
    assert_eq!(
        (&logs.stdout[..], &logs.stderr[..]),
        (&b"out\n"[..], &b"err\n"[..])
    );

    let killed = printed(&masters, &["kill", "long"]).await;
    assert!(killed.contains("TASK_KILLED"), "{killed}");
    eventually(async || {
        let status = printed(&masters, &["status", "--json"]).await;
        let status: Value = serde_json::from_str(&status).expect("JSON");
        assert_eq!(
            (&status["frameworks"], &status["tasks_active"]),
            (&json!(0), &json!(0))
        );
        assert!(printed(&masters, &["ps", "--all"]).await.contains("killed"));
    })
    .await;
}

#[tokio::test]
async fn any_master_takes_what_only_the_leader_can_do() {
    let mut cluster = Cluster::start(&["--agents", "0"]).await;
    let http = Http::default();
    let leader = cluster.agreed_leader().await.node_id;
    let masters = cluster.masters();
    let patience = std::time::Duration::from_secs(60);
    let headers = [("content-type", "application/json")];
    for (weight, master) in masters.iter().enumerate() {
        let weights = json!([{"role": "eng", "weight": weight + 2}]);
        let call = json!({"type": "UPDATE_WEIGHTS", "update_weights": {"weight_infos": weights}});
        let call = call.to_string().into();
        let answer = http
            .post(master, "/api/v1", &headers, call, patience)
            .await
            .expect("an answer");
        assert_eq!(answer.status.as_u16(), 200, "{master}: {}", answer.text());
        let health = http
            .get(master, "/regency/members/health", patience)
            .await
            .expect("an answer");
        assert_eq!(health.status.as_u16(), 200, "{master}: {}", health.text());
        // A refusal comes through as it is.
        let bad = json!({"type": "KILL_TASK", "kill_task": {
            "framework_id": {"value": "f"}, "task_id": {"value": "no-such"}}});
        let bad = bad.to_string().into();
        let answer = http
            .post(master, "/api/v1", &headers, bad, patience)
            .await
            .expect("an answer");
        assert_eq!(answer.status.as_u16(), 400, "{master}");
        assert!(
            answer.text().contains("no-such"),
            "{master}: {}",
            answer.text()
        );
    }

    // Right after the leader died a follower finds the next one.
    cluster.kill(Member::Master(leader)).await;
    let follower = masters
        .iter()
        .find(|one| **one != cluster.info(Member::Master(leader)).http);
    let follower = follower.expect("there are three");
    let read = until("a write is taken", || async {
        let call = json!({"type": "UPDATE_WEIGHTS", "update_weights": {
            "weight_infos": [{"role": "eng", "weight": 9.0}]}});
        let call = call.to_string().into();
        let answer = http
            .post(follower, "/api/v1", &headers, call, patience)
            .await
            .ok()?;
        // Without a leader the follower reports that; it never redirects the client.
        assert_ne!(answer.status.as_u16(), 307);
        (answer.status.as_u16() == 200).then_some(())
    });
    read.await;
}

#[tokio::test]
async fn a_framework_that_holds_all_offers_does_not_stop_others() {
    let cluster = Cluster::start(&[
        "--masters=1",
        "--agents=1",
        "--master-flag=--offer-timeout=1s",
    ])
    .await;
    let masters = cluster.masters();
    let (_holder, mut events) = Framework::builder("holder")
        .masters(masters.clone())
        .role("*")
        .connect()
        .expect("good addresses");
    let held = loop {
        match events.next().await {
            Some(Event::Offers(offers)) => break offers,
            Some(_) => {}
            None => panic!("the subscription ended"),
        }
    };
    assert_eq!(held.len(), 1, "the only agent");
    assert_eq!(
        printed(&masters[0], &["run", "--", "echo", "hello"]).await,
        "hello\n"
    );
    let rescinded = async {
        while let Some(event) = events.next().await {
            if event == Event::Rescinded(held[0].id.clone()) {
                return;
            }
        }
        panic!("the subscription ended");
    };
    rescinded.await;
}
