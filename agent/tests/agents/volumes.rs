//! Tests of host, sandbox and persistent volumes, and of disk quotas.

use std::path::Path;

use super::executors::{launch_executor_with, launch_task_in};
use crate::common::agent::Agent;
use crate::common::master::Master;
use regency_testkit::wait::{until, until_true};
use regency_wire::v1::{self, task_status::Reason};
use serde_json::{Value as Json, json};

fn pair(flags: &[&str]) -> (Master, Agent) {
    let master = Master::leader();
    let mut agent = Agent::new(&[master.address.to_string()]);
    agent.add_flags(flags);
    agent.start();
    (master, agent)
}

fn task(id: &str, script: &str, more: &Json) -> v1::TaskInfo {
    let mut task = json!({"name": id, "task_id": {"value": id}, "agent_id": {"value": "agent-S0"},
        "command": {"value": script}});
    for (field, value) in more.as_object().expect("an object") {
        task[field] = value.clone();
    }
    serde_json::from_value(task).expect("a task")
}

fn volume(path: &Path, at: &str, mode: &str) -> Json {
    json!({"host_path": path, "container_path": at, "mode": mode})
}

#[tokio::test]
async fn volumes_are_mounted_for_their_task_alone() {
    if !regency_testkit::prerequisites::has_root() {
        return;
    }
    let (master, agent) = pair(&["--isolation=filesystem/linux"]);
    let host = tempfile::tempdir().expect("a folder");
    std::fs::write(host.path().join("word"), "hello\n").expect("written");
    let volumes = json!([
        volume(host.path(), "in/data", "RW"),
        volume(host.path(), "fixed", "RO"),
        volume(&host.path().join("word"), "file", "RO"),
        {"container_path": "again", "mode": "RW", "source": {"type": "SANDBOX_PATH",
            "sandbox_path": {"type": "SELF", "path": "own"}}},
    ]);
    let disk = json!([{"name": "disk", "type": "SCALAR", "scalar": {"value": 8},
        "reservations": [{"type": "DYNAMIC", "role": "eng"}],
        "disk": {"persistence": {"id": "v"}, "volume": {"mode": "RW", "container_path": "kept"}}}]);
    let more = json!({"container": {"type": "MESOS", "volumes": volumes}, "resources": disk});
    let script = "cat in/data/word fixed/word file; echo made > in/data/made; \
                  echo bad > fixed/bad || echo no; echo bad > file || echo no; \
                  echo mine > again/mine; cat own/mine; echo precious > kept/it";
    let generation = master.launch_info(task("t", script, &more));
    master.wait_for("t", generation, "TASK_FINISHED").await;
    let output = agent.stdout("t").await;
    assert_eq!(output, "hello\nhello\nhello\nno\nno\nmine\n");
    let made = std::fs::read_to_string(host.path().join("made"));
    assert_eq!(made.expect("a file"), "made\n");
    assert!(!host.path().join("bad").exists());
    let kept = agent.work_dir().join("volumes/roles/eng/v/it");
    assert!(kept.is_file());
    // The machine sees none of it, and no link leads there.
    for at in ["in/data", "fixed", "kept"] {
        let at = agent.sandbox("t").join(at);
        assert!(at.is_dir() && !at.is_symlink(), "{}", at.display());
        let n_files = std::fs::read_dir(&at).expect("a folder").count();
        assert_eq!(n_files, 0, "{}", at.display());
    }
}

#[tokio::test]
async fn a_volume_that_does_not_exist_is_named() {
    if !regency_testkit::prerequisites::has_root() {
        return;
    }
    let host = tempfile::tempdir().expect("a folder");
    let made = host.path().join("made");
    let flag = format!("--host_path_volume_force_creation={}", made.display());
    let (master, _agent) = pair(&["--isolation=filesystem/linux", &flag]);
    let with = |path: &Path| json!({"container": {"type": "MESOS", "volumes": [volume(path, "data", "RW")]}});
    let missing = task("missing", "true", &with(&host.path().join("missing")));
    let generation = master.launch_info(missing);
    let updates = master.wait_for("missing", generation, "TASK_FAILED").await;
    let message = updates.last().and_then(|update| update.message.clone());
    let message = message.expect("a message");
    assert!(message.contains("/missing on this agent"), "{message}");
    let generation = master.launch_info(task("made", "echo 1 > data/it", &with(&made.join("a"))));
    master.wait_for("made", generation, "TASK_FINISHED").await;
    assert!(made.join("a/it").is_file());
}

#[tokio::test]
async fn a_task_that_uses_more_disk_than_it_was_given_is_ended() {
    let (master, agent) = pair(&[
        "--enforce_container_disk_quota",
        "--container_disk_watch_interval=50ms",
    ]);
    let disk = |megabytes: u32| json!({"resources": [{"name": "disk", "type": "SCALAR", "scalar": {"value": megabytes}}]});
    let script = "head -c 3145728 /dev/zero > big; exec sleep 1000";
    let modest = master.launch_info(task("modest", script, &disk(64)));
    master.wait_for("modest", modest, "TASK_RUNNING").await;
    let greedy = master.launch_info(task("greedy", script, &disk(1)));
    let updates = master.wait_for("greedy", greedy, "TASK_FAILED").await;
    let last = updates.last().expect("an update");
    assert_eq!(last.reason(), Reason::ContainerLimitationDisk);
    let message = last.message.clone().unwrap_or_default();
    assert!(message.starts_with("Disk usage ("), "{message}");
    assert!(message.ends_with(") exceeds quota (1MB)"), "{message}");
    let limitation = last.limitation.clone().expect("what was exceeded");
    assert_eq!(limitation.resources[0].name, "disk");
    until("the other one is measured", || async {
        let (_, body) = agent.get(&master, "/monitor/statistics").await;
        let all: Json = serde_json::from_str(&body).expect("JSON");
        let all = all.as_array().expect("a list");
        let own = all.iter().find(|one| one["executor_id"] == "modest")?;
        let statistics = &own["statistics"];
        assert_eq!(statistics["disk_limit_bytes"], 64 << 20);
        (statistics["disk_used_bytes"].as_u64()? >= 3 << 20).then_some(())
    })
    .await;
    assert_eq!(
        master.states("modest", modest).last(),
        Some(&"TASK_RUNNING")
    );
}

/// The resources of a task with the persistent volume `id` at `data`.
fn persistent(id: &str) -> Json {
    json!([{"name": "disk", "type": "SCALAR", "scalar": {"value": 8},
        "reservations": [{"type": "DYNAMIC", "role": "eng"}],
        "disk": {"persistence": {"id": id}, "volume": {"mode": "RW", "container_path": "data"}}}])
}

#[tokio::test]
async fn relative_volumes_lead_to_persistent_ones_and_to_fetched_files() {
    if !regency_testkit::prerequisites::has_root() {
        return;
    }
    let (master, agent) = pair(&["--isolation=filesystem/linux"]);
    let host = tempfile::tempdir().expect("a folder");
    std::fs::write(host.path().join("app.conf"), "fetched\n").expect("written");
    let volumes = json!([
        volume(Path::new("data/db"), "db", "RW"),
        volume(Path::new("./app.conf"), "etc/conf", "RW"),
    ]);
    let command = json!({"value": "cat etc/conf > db/row", "uris": [{"value": host.path().join("app.conf")}]});
    let more = json!({"container": {"type": "MESOS", "volumes": volumes}, "resources": persistent("v"), "command": command});
    let generation = master.launch_info(task("t", "", &more));
    master.wait_for("t", generation, "TASK_FINISHED").await;
    let row = std::fs::read_to_string(agent.work_dir().join("volumes/roles/eng/v/db/row"));
    assert_eq!(row.expect("a file"), "fetched\n");
}

#[tokio::test]
async fn a_custom_executor_finds_the_persistent_volume_of_its_task() {
    let (master, agent) = pair(&[]);
    let script = "until [ -d data ]; do sleep 0.02; done; echo row > data/row; exec sleep 1000";
    let instance = launch_executor_with(&master, "own", script, Vec::new());
    let launch = |id: &str| {
        let info = task(id, "", &json!({"resources": persistent(id)}));
        let info = v1::TaskInfo {
            command: None,
            ..info
        };
        launch_task_in(&master, info, "own", instance)
    };
    launch("first");
    let row = agent.work_dir().join("volumes/roles/eng/first/row");
    until_true("the row is in the volume", || row.exists()).await;
    let updates = master
        .wait_for("second", launch("second"), "TASK_FAILED")
        .await;
    let message = updates[updates.len() - 1].message();
    assert!(
        message.contains("another persistent volume at 'data'"),
        "{message}"
    );
}
