//! Test of `regency debug`: the support bundle has the diagnostics, and no secrets.

use std::io::Write as _;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use regency_chaos_tests::binary;
use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::scheduler::Scheduler;
use regency_client::v1::{Label, Labels, TaskState};
use regency_client::{Framework, Http, TaskBuilder};
use regency_testkit::loopback::unique_address;
use regency_testkit::wait::{PATIENCE, eventually};
use serde_json::Value;

/// A marker in every value that must not be in the bundle.
const PLANTED: &str = "planted-secret";

/// All files below a folder, with their text.
fn files(folder: &Path, found: &mut Vec<(String, String)>) {
    for entry in std::fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        match path.is_dir() {
            true => files(&path, found),
            false => {
                let text = std::fs::read_to_string(&path).expect("text");
                found.push((path.display().to_string(), text));
            }
        }
    }
}

#[tokio::test]
async fn a_bundle_has_what_helps_and_no_secret_of_those_who_use_the_cluster() {
    let variables =
        format!("--agent-flag=--executor-environment-variables={{\"X\":\"{PLANTED}\"}}");
    let cluster = Cluster::start(&["--masters=1", "--agents=1", &variables]).await;
    let labels = || Labels {
        labels: vec![Label {
            key: "l".to_owned(),
            value: Some(PLANTED.to_owned()),
        }],
    };
    let builder = Framework::builder("secretive").framework_info(move |info| {
        info.labels = Some(labels());
    });
    let mut scheduler = Scheduler::with(builder, &cluster.masters()).await;
    let offer = scheduler.take_offer().await;
    let mut task = TaskBuilder::shell("task", format!("echo {PLANTED}; exec sleep 1000"))
        .env("PASSWORD", PLANTED)
        .cpus(0.1)
        .mem_mb(32.0)
        .on(&offer);
    task.labels = Some(labels());
    task.data = Some(PLANTED.into());
    scheduler.launch(offer.id.clone(), vec![task]).await;
    scheduler
        .until_all_are(TaskState::TaskRunning, &["task"])
        .await;
    eventually(async || {
        let http = cluster.http();
        let master = &cluster.info(Member::Master(1)).http;
        let metrics = http.get(master, "/metrics", PATIENCE).await;
        let metrics = metrics.expect("an answer").text();
        assert!(metrics.contains("regency_raft_is_leader 1"), "{metrics}");
    })
    .await;
    // The log has what a library might write.
    let log = &cluster.info(Member::Master(1)).log;
    let mut log = std::fs::File::options()
        .append(true)
        .open(log)
        .expect("a log");
    for line in [
        format!("WARN x: cannot fetch http://user:{PLANTED}@10.0.0.1/a?sign={PLANTED}"),
        format!("WARN x: sent Authorization: Basic {PLANTED}"),
        format!("WARN x: {{\"api_token\": \"{PLANTED}\"}}"),
        "WARN x: this line helps".to_owned(),
    ] {
        writeln!(log, "2026-12-24T16:30:41.123456Z  {line}").expect("written");
    }

    // Another master is dead.
    let dead = TcpListener::bind((unique_address(), 0)).and_then(|port| port.local_addr());
    let mut masters = cluster.masters();
    masters.push(dead.expect("a free port").to_string());
    let dir = tempfile::tempdir().expect("a directory");
    let bundle = dir.path().join("bundle.tar.gz");
    let output = Command::new(binary::regency())
        .args(["debug", "--output"])
        .arg(&bundle)
        .args(["--masters", &masters.join(",")])
        .output()
        .expect("the binary runs");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(
        said.contains("bundle.tar.gz") && said.contains("status.json"),
        "{said}"
    );
    let unpacked = Command::new("tar")
        .args(["-xzf"])
        .arg(&bundle)
        .arg("-C")
        .arg(dir.path())
        .status();
    assert!(unpacked.expect("there is tar").success());
    std::fs::remove_file(&bundle).expect("it was read");

    let mut found = Vec::new();
    files(dir.path(), &mut found);
    for (path, text) in &found {
        assert!(!text.contains(PLANTED), "{path}:\n{text}");
    }
    let of = |end: &str| -> Vec<&str> {
        let files = found.iter().filter(|(path, _)| path.ends_with(end));
        files.map(|(_, text)| text.as_str()).collect()
    };
    assert_eq!(of("status.json").len(), 1, "of the master that lives");
    assert!(
        of("metrics.txt")
            .iter()
            .any(|text| text.contains("regency_raft_is_leader 1"))
    );
    assert!(
        of("log.txt")
            .iter()
            .any(|text| text.contains("this line helps"))
    );
    assert!(
        of("log.txt")
            .iter()
            .any(|text| text.contains("event=leader_elected"))
    );
    let flags = of("flags.json");
    assert!(
        flags
            .iter()
            .any(|text| text.contains("executor_environment_variables"))
    );
    let contents: Value = serde_json::from_str(of("contents.json")[0]).expect("JSON");
    let missing = contents.as_array().into_iter().flatten().filter(|part| {
        let is_silent = part["note"]
            .as_str()
            .is_some_and(|note| note.contains("connect"));
        part["path"]
            .as_str()
            .is_some_and(|path| path.ends_with("status.json"))
            && is_silent
    });
    assert_eq!(missing.count(), 1, "{contents:#}");

    // What was searched for is really there.
    let agent = &cluster.info(Member::Agent(1)).http;
    let http = Http::default();
    let raw = http.get(agent, "/flags", PATIENCE);
    assert!(raw.await.expect("an answer").text().contains(PLANTED));
}
