//! Tests of config files, init steps and sidecars with real processes.

use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use regency_rpc::proto::regency::agent::v1 as rpc;
use regency_testkit::wait::until_true;
use regency_wire::v1;
use serde_json::{Value, json};

use crate::common::agent::Agent;
use crate::common::marked;
use crate::common::master::{FRAMEWORK, Master};
use crate::common::operator::{Output, nested};

const TASK: &str = "web";

struct Fixture {
    master: Master,
    agent: Agent,
    generation: u64,
}

impl Fixture {
    fn launch(task: Value, flags: &[&str]) -> Self {
        let master = Master::leader();
        let mut agent = Agent::new(&[master.address.to_string()]);
        std::fs::set_permissions(agent.folder.path(), std::fs::Permissions::from_mode(0o755))
            .expect("a directory");
        agent.add_flags(flags);
        agent.start();
        let generation = master.launch_info(serde_json::from_value(task).expect("a task"));
        Self {
            master,
            agent,
            generation,
        }
    }

    async fn wait_for(&self, state: &'static str) -> v1::TaskStatus {
        let mut updates = self.master.wait_for(TASK, self.generation, state).await;
        updates.pop().expect("an update")
    }

    fn read(&self, path: &str) -> String {
        std::fs::read_to_string(self.agent.sandbox(TASK).join(path)).unwrap_or_default()
    }

    fn log(&self) -> String {
        self.read("regency-shared/log").trim().replace('\n', " ")
    }

    async fn wait_for_log(&self, entry: &str) {
        until_true(entry, || self.log().contains(entry)).await;
    }

    /// Ends a [`script`].
    fn release(&self, name: &str) {
        std::fs::write(self.agent.sandbox(TASK).join(name), "").expect("a sandbox");
    }

    async fn exec(&self, status: &v1::TaskStatus, member: &str, script: &str) -> String {
        let parent = nested(
            &json!(status)["container_status"]["container_id"],
            &format!("member-{member}"),
        );
        let call = json!({"type": "LAUNCH_NESTED_CONTAINER_SESSION", "launch_nested_container_session": {
            "container_id": nested(&parent, "session"), "command": {"value": script}}});
        let (stdout, stderr) = Output::open(&self.agent, &self.master, call)
            .await
            .rest()
            .await;
        stdout + &stderr
    }

    fn processes(&self) -> Vec<u32> {
        marked(&format!(
            "MESOS_SANDBOX={}",
            self.agent.work_dir().display()
        ))
    }
}

/// Logs its start and a SIGTERM, and runs until it is released.
fn script(name: &str) -> String {
    format!(
        "cd $MESOS_SANDBOX; log() {{ echo $1 >>$REGENCY_SHARED/log; }}; trap 'log -{name}; exit' TERM; \
         echo {name}; log +{name}; until [ -e {name} ]; do sleep 0.05; done"
    )
}

fn member(name: &str, is_sidecar: bool, script: &str) -> Value {
    json!({"name": name, "sidecar": is_sidecar, "cpus": 0.1, "mem": 32,
        "command": {"value": script, "environment": {"variables": [{"name": "WHO", "value": name}]}}})
}

fn task(script: &str, members: &[Value]) -> Value {
    let scalar = |name, value| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
    json!({"name": TASK, "task_id": {"value": TASK}, "agent_id": {"value": "a"},
        "resources": [scalar("cpus", 1), scalar("mem", 96)],
        "kill_policy": {"grace_period": {"nanoseconds": 600_000_000_000_u64}},
        "command": {"value": script, "environment": {"variables": [
            {"name": "WHO", "value": "main"},
            {"name": "KEY", "type": "SECRET", "secret": v1::Secret::from_value("hidden".into())}]}},
        "regency": {"cpus": 0.9, "mem": 64, "members": members, "files": [
            {"path": "conf/plain", "text": "${WHO} $${WHO} $WHO {{é}} ", "expand": true},
            {"path": "conf/raw", "text": "${KEY} "},
            {"path": "bin/key", "text": "#!/bin/sh\necho ${KEY}", "expand": true, "executable": true}]}})
}

fn full_task() -> Value {
    let members = ["one", "two", "side"].map(|it| member(it, it == "side", &script(it)));
    let main = format!(
        "until grep -q side $REGENCY_SHARED/log; do sleep 0.05; done; {}",
        script("main")
    );
    task(&main, &members)
}

/// Runs a [`full_task`] to its end, with restarts of the agent. In the sidecar, `probe` must succeed silently.
async fn run_life_cycle(mut fixture: Fixture, probe: &str) {
    fixture.wait_for_log("+one").await;
    let status = fixture.wait_for("TASK_STARTING").await;
    assert_eq!(status.message(), "Init step 'one' started");
    fixture.agent.restart(&fixture.master).await;
    assert_eq!(fixture.exec(&status, "one", "echo $WHO").await, "one\n");
    fixture.release("one");
    fixture.wait_for_log("+two").await;
    fixture.agent.crash().await;
    fixture.release("two");
    until_true("the step has ended", || fixture.processes().is_empty()).await;
    fixture.agent.start_and_attach(&fixture.master).await;
    fixture.wait_for("TASK_RUNNING").await;
    fixture.wait_for_log("+main").await;
    fixture.agent.restart(&fixture.master).await;
    let script = format!("cd $MESOS_SANDBOX; cat conf/*; {probe} && bin/key");
    assert_eq!(
        fixture.exec(&status, "side", &script).await,
        "main ${WHO} $WHO {{é}} ${KEY} hidden\n"
    );
    let (_, usage) = fixture
        .agent
        .get(&fixture.master, "/monitor/statistics")
        .await;
    assert!(usage.contains("mem_rss_bytes"), "{usage}");
    fixture.master.kill(TASK, fixture.generation, None);
    fixture.wait_for("TASK_KILLED").await;
    assert_eq!(fixture.log(), "+one +two +side +main -main -side");
    assert_eq!(fixture.read("regency-members/side/stdout"), "side\n");
    assert_eq!(fixture.read("stdout"), "main\n");
    assert!(fixture.processes().is_empty());
    for directory in ["secrets", "meta/tasks"] {
        let path = fixture.agent.work_dir().join(directory);
        until_true(directory, || {
            path.read_dir().expect("a directory").count() == 0
        })
        .await;
    }
}

#[tokio::test]
async fn members_keep_their_order_across_restarts() {
    run_life_cycle(Fixture::launch(full_task(), &[]), "true").await;
}

/// Restarts the agent once during the preparation of each process.
async fn interrupt_preparations(container: Value, flags: &[&str]) {
    let script = "echo $WHO >>$REGENCY_SHARED/log";
    let mut task = task(script, &["a", "b", "c"].map(|it| member(it, false, script)));
    task["container"] = container;
    let mut fixture = Fixture::launch(task, flags);
    let shims = fixture.agent.work_dir().join("meta/tasks");
    for count in 1..=4 {
        until_true("a preparation", || {
            let folders = shims.read_dir().into_iter().flatten().flatten();
            folders
                .filter(|it| it.path().join("shim.log").exists())
                .count()
                >= count
                || fixture.log().contains("main")
        })
        .await;
        fixture.agent.restart(&fixture.master).await;
    }
    fixture.wait_for("TASK_FINISHED").await;
    assert_eq!(fixture.log(), "a b c main");
}

#[tokio::test]
async fn an_interrupted_preparation_is_repeated() {
    interrupt_preparations(Value::Null, &[]).await;
}

#[tokio::test]
async fn a_failed_step_ends_the_task() {
    let fixture = Fixture::launch(
        task(&script("main"), &[member("one", false, "exit 3")]),
        &[],
    );
    assert_eq!(
        fixture.wait_for("TASK_FAILED").await.message(),
        "Init step 'one' failed: Command exited with status 3"
    );
    assert_eq!(
        fixture.master.states(TASK, fixture.generation),
        ["TASK_STARTING", "TASK_FAILED"]
    );
}

#[tokio::test]
async fn the_first_end_of_sidecar_and_main_task_decides() {
    for (name, state, prefix, last) in [
        ("side", "TASK_FAILED", "Sidecar 'side' ended: ", "-main"),
        ("main", "TASK_FINISHED", "", "-side"),
    ] {
        let fixture = Fixture::launch(
            task(&script("main"), &[member("side", true, &script("side"))]),
            &[],
        );
        fixture.wait_for_log("+side").await;
        fixture.wait_for_log("+main").await;
        fixture.release(name);
        assert_eq!(
            fixture.wait_for(state).await.message(),
            format!("{prefix}Command exited with status 0")
        );
        assert!(fixture.log().ends_with(last));
    }
}

#[tokio::test]
async fn a_drain_stops_a_step() {
    let fixture = Fixture::launch(full_task(), &[]);
    fixture.wait_for_log("+one").await;
    fixture
        .master
        .command(rpc::command::Command::DrainTask(rpc::DrainTask {
            framework_id: FRAMEWORK.to_owned(),
            task_id: TASK.to_owned(),
            generation: fixture.generation,
            ..Default::default()
        }));
    assert_eq!(
        fixture.wait_for("TASK_KILLED").await.reason().as_str_name(),
        "REASON_AGENT_DRAINING"
    );
    assert_eq!(fixture.log(), "+one -one");
}

#[tokio::test]
async fn a_file_with_a_secret_is_not_served() {
    let fixture = Fixture::launch(task(&script("main"), &[]), &[]);
    fixture.wait_for("TASK_RUNNING").await;
    for (file, text, is_served) in [("conf/plain", "$WHO", true), ("bin/key", "hidden", false)] {
        let url = format!(
            "/files/download?path=/frameworks/{FRAMEWORK}/executors/{TASK}/runs/latest/{file}"
        );
        let (_, body) = fixture.agent.get(&fixture.master, &url).await;
        assert_eq!(body.contains(text), is_served, "{body}");
    }
}

#[tokio::test]
async fn a_file_replaces_a_fetched_one() {
    let source = tempfile::NamedTempFile::new().unwrap();
    let mut task = task("cat conf/raw", &[]);
    task["command"]["uris"] = json!([{"value": source.path(), "output_file": "conf/raw"}]);
    let fixture = Fixture::launch(task, &[]);
    fixture.wait_for("TASK_FINISHED").await;
    assert_eq!(fixture.read("stdout"), "${KEY} ");
}

#[tokio::test]
async fn no_file_is_written_through_a_link_out_of_the_sandbox() {
    let outside = tempfile::tempdir().unwrap();
    let mut archive = tar::Builder::new(tempfile::NamedTempFile::with_suffix(".tar").unwrap());
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Symlink);
    header.set_size(0);
    header.set_mode(0o777);
    archive
        .append_link(&mut header, "conf", outside.path())
        .unwrap();
    let archive = archive.into_inner().unwrap();
    let mut task = task("true", &[]);
    task["command"]["uris"] = json!([{"value": archive.path()}]);
    let status = Fixture::launch(task, &[]).wait_for("TASK_FAILED").await;
    assert!(
        status
            .message()
            .contains("cannot write the file conf/plain"),
        "{status:?}"
    );
    assert_eq!(outside.path().read_dir().unwrap().count(), 0);
}

#[tokio::test]
async fn a_member_gets_no_more_than_its_task() {
    for (field, value, message) in [
        ("members/2/mem", json!(33), "within those of the task"),
        (
            "members/0/command",
            json!({"value": "id", "user": "root"}),
            "a user",
        ),
        ("members/0/name", json!("../a"), "'../a'"),
        ("files/0/path", json!("../a"), "leave the sandbox"),
    ] {
        let mut task = full_task();
        *task.pointer_mut(&format!("/regency/{field}")).unwrap() = value;
        let status = Fixture::launch(task, &[]).wait_for("TASK_ERROR").await;
        assert!(status.message().contains(message), "{status:?}");
    }
}

/// A private Docker engine, by its directory.
struct Engine(PathBuf);

impl Engine {
    fn control(&self, flags: &[&str]) {
        let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.ci/docker"));
        let status = command
            .args(flags)
            .arg(&self.0)
            .stdout(Stdio::null())
            .status();
        assert!(status.is_ok_and(|it| it.success()) || std::thread::panicking());
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.control(&["--end"]);
    }
}

#[tokio::test]
#[ignore = "needs root and a Docker engine"]
async fn members_run_in_docker() {
    let directory = tempfile::tempdir().unwrap();
    let engine = Engine(directory.path().join("engine"));
    engine.control(&[]);
    let client = format!("--docker={}/docker", engine.0.display());
    let socket = format!("--docker-socket={}/docker.sock", engine.0.display());
    let flags = ["--containerizers=docker,mesos", &client, &socket];
    let docker = json!({"type": "DOCKER", "docker": {"image": "busybox", "parameters": [{"key": "user", "value": "123"}]}});
    let mesos = json!({"type": "MESOS", "mesos": {"image": {"type": "DOCKER", "docker": {"name": "busybox"}}}});
    let mut base = full_task();
    base["command"]["user"] = "nobody".into();
    base["resources"].as_array_mut().unwrap().push(json!({
        "name": "disk", "type": "SCALAR", "scalar": {"value": 1},
        "reservations": [{"type": "DYNAMIC", "role": "db"}],
        "disk": {"persistence": {"id": "data"}, "volume": {"container_path": "data", "mode": "RW"}}}));
    let limit =
        "grep -qs 33554432 /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes";
    for container in [&docker, &mesos] {
        let mut task = base.clone();
        task["container"] = container.clone();
        task["regency"]["files"]
            .as_array_mut()
            .unwrap()
            .push(json!({"path": "/etc/web/a", "text": "a"}));
        run_life_cycle(
            Fixture::launch(task, &flags),
            &format!("grep -q a /etc/web/a && {limit}"),
        )
        .await;
    }
    base["regency"]["members"][0]["command"]["value"] =
        format!("touch data/a; {}", script("one")).into();
    base["regency"]["members"][2]["image"] = "busybox".into();
    for isolation in [
        "--isolation=posix/cpu,posix/mem",
        "--isolation=filesystem/linux",
    ] {
        let flags = [&flags[..], &[isolation]].concat();
        run_life_cycle(
            Fixture::launch(base.clone(), &flags),
            &format!("rm data/a && {limit}"),
        )
        .await;
    }
    interrupt_preparations(docker, &flags).await;
}

#[tokio::test]
async fn a_sick_agent_drops_a_task_only_if_none_of_its_members_has_run() {
    let fixture = Fixture::launch(task("true", &[member("one", false, &script("one"))]), &[]);
    fixture.wait_for_log("+one").await;
    let break_path = |path: PathBuf| {
        // A link to itself gives ELOOP.
        let link = fixture.agent.folder.path().join("link");
        std::os::unix::fs::symlink(&path, &link).expect("a writable disk");
        std::fs::rename(link, path).expect("a writable disk");
    };
    break_path(fixture.agent.work_dir().join("meta/agent/self-test"));
    let mut second = task("true", &[member("one", false, "true")]);
    second["task_id"]["value"] = json!("second");
    second["command"]["uris"] = json!([{"value": "/nowhere"}]);
    let second = fixture
        .master
        .launch_info(serde_json::from_value(second).expect("a task"));
    fixture
        .master
        .wait_for("second", second, "TASK_DROPPED")
        .await;
    // The folder for the shim of the main command.
    let sandbox = fixture
        .agent
        .sandbox(TASK)
        .canonicalize()
        .expect("a sandbox");
    let container = sandbox.file_name().expect("the container's id");
    break_path(fixture.agent.work_dir().join("meta/tasks").join(container));
    fixture.release("one");
    let status = fixture.wait_for("TASK_FAILED").await;
    assert_eq!(
        status.reason(),
        v1::task_status::Reason::ContainerLaunchFailed
    );
}
