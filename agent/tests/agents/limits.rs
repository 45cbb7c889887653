//! Tests of CPU and memory limits and OOM kills in the host's real cgroups. They test nothing without root or cgroups.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::executors::{launch_executor_with, launch_task_in};
use super::task_groups as pod;
use crate::common::agent::Agent;
use crate::common::executor_client::{subscribe, task};
use crate::common::master::Master;
use regency_testkit::Latch;
use regency_testkit::prerequisites::not_checked;
use regency_testkit::wait::until_true;
use regency_wire::v1::executor::call::Subscribe;
use regency_wire::v1::executor::event::Type;
use regency_wire::{ContentType, v1};

const MOUNT: &str = "/sys/fs/cgroup";

/// The cgroups of one test, under a root of their own.
struct TestCgroups {
    root: String,
}

impl TestCgroups {
    fn new(test: &str) -> Option<Self> {
        let root = format!("regency-test-{}-{test}", std::process::id());
        let own = Self { root };
        let controllers = ["cpu", "memory", "pids"];
        let present = |name: &&str| own.hierarchy(name).join("cgroup.procs").exists();
        let is_root = nix::unistd::geteuid().is_root();
        if !is_root || !controllers.iter().all(present) {
            not_checked(format_args!(
                "needs root and control groups for {controllers:?}"
            ));
            return None;
        }
        Some(own)
    }

    fn is_unified() -> bool {
        Path::new(MOUNT).join("cgroup.controllers").exists()
    }

    fn hierarchy(&self, controller: &str) -> PathBuf {
        match Self::is_unified() {
            true => MOUNT.into(),
            false => Path::new(MOUNT).join(controller),
        }
    }

    fn pair(&self) -> (Master, Agent) {
        self.pair_with(&[])
    }

    fn pair_with(&self, flags: &[&str]) -> (Master, Agent) {
        let master = Master::leader();
        let mut agent = Agent::new(&[master.address.to_string()]);
        agent.add_flags(&["--cgroups-root", &self.root]);
        agent.add_flags(flags);
        agent.start();
        (master, agent)
    }

    /// Returns the agent's cgroup.
    fn agent_cgroup(&self, controller: &str) -> PathBuf {
        let root = self.hierarchy(controller).join(&self.root);
        let mut agents = below(&root).into_iter();
        agents.next().expect("the agent made one")
    }

    /// Returns the cgroup of a task or an executor, found by the name of its sandbox.
    fn container_cgroup(&self, controller: &str, agent: &Agent, id: &str) -> PathBuf {
        let sandbox = agent.sandbox(id).canonicalize().expect("a sandbox");
        let name = sandbox.file_name().expect("a name");
        self.agent_cgroup(controller).join(name)
    }

    /// The memory limit of a task or an executor in megabytes.
    fn megabytes(&self, agent: &Agent, id: &str) -> u64 {
        let file = match Self::is_unified() {
            true => "memory.max",
            false => "memory.limit_in_bytes",
        };
        let text =
            fs::read_to_string(self.container_cgroup("memory", agent, id).join(file)).expect(file);
        text.trim().parse::<u64>().expect("a number") >> 20
    }
}

impl Drop for TestCgroups {
    fn drop(&mut self) {
        // The agent is gone and its tasks were killed; the kernel may need a moment.
        let begun = Instant::now();
        for controller in ["cpu", "cpuacct", "memory", "pids", "freezer"] {
            let group = self.hierarchy(controller).join(&self.root);
            while remove(&group).is_err_and(|error| error.kind() == io::ErrorKind::ResourceBusy)
                && begun.elapsed() < Duration::from_secs(10)
            {
                std::thread::sleep(Duration::from_millis(10));
            }
        }
    }
}

fn below(group: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(group).into_iter().flatten().flatten();
    let paths = entries.map(|entry| entry.path());
    paths.filter(|path| path.is_dir()).collect()
}

fn remove(group: &Path) -> io::Result<()> {
    below(group).iter().try_for_each(|below| remove(below))?;
    match fs::remove_dir(group) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn resource(name: &str, value: f64) -> v1::Resource {
    v1::Resource {
        name: name.to_owned(),
        r#type: v1::value::Type::Scalar as i32,
        scalar: Some(v1::value::Scalar { value }),
        allocation_info: Some(v1::resource::AllocationInfo {
            role: Some("eng".to_owned()),
        }),
        ..v1::Resource::default()
    }
}

fn given(id: &str, script: &str, resources: Vec<v1::Resource>) -> v1::TaskInfo {
    v1::TaskInfo {
        command: Some(v1::CommandInfo {
            value: Some(script.to_owned()),
            ..v1::CommandInfo::default()
        }),
        resources,
        ..task(id)
    }
}

#[tokio::test]
async fn a_task_has_its_limits_until_it_ends_also_after_a_crash_of_the_agent() {
    let Some(groups) = TestCgroups::new("task") else {
        return;
    };
    let (master, mut agent) = groups.pair();
    let resources = vec![resource("cpus", 0.5), resource("mem", 64.0)];
    let info = given("t", "echo $$; exec sleep 1000", resources);
    let generation = master.launch_info(info);
    let pid = agent.first_line("t").await;
    assert_eq!(groups.megabytes(&agent, "t"), 64);
    let (weight, expect) = match TestCgroups::is_unified() {
        true => ("cpu.weight", "50"),
        false => ("cpu.shares", "512"),
    };
    let cpu = groups.container_cgroup("cpu", &agent, "t");
    let weight = fs::read_to_string(cpu.join(weight)).expect(weight);
    assert_eq!(weight.trim(), expect);
    for controller in ["cpu", "memory", "pids"] {
        let inside = groups
            .container_cgroup(controller, &agent, "t")
            .join("cgroup.procs");
        let inside = fs::read_to_string(inside).expect("processes");
        assert_eq!(
            inside.trim(),
            pid,
            "nothing but the command, in {controller}"
        );
    }

    agent.restart(&master).await;
    let (status, usage) = agent.get(&master, "/monitor/statistics").await;
    assert_eq!(status, 200);
    let usage: serde_json::Value = serde_json::from_str(&usage).expect("JSON");
    let state = agent.get(&master, "/state").await.1;
    assert!(usage[0].is_object(), "the task has ended: {state}");
    let usage = &usage[0]["statistics"];
    assert_eq!(usage["cpus_soft_limit"], 0.5, "{usage}");
    assert_eq!(usage["mem_limit_bytes"], 64 << 20, "{usage}");
    assert!(usage["mem_total_bytes"].as_u64() > Some(0), "{usage}");
    assert_eq!(usage["processes"], 1, "{usage}");
    let (_, metrics) = agent.get(&master, "/metrics").await;
    let memory = r#"regency_agent_role_memory_bytes{role="eng"} "#;
    assert!(metrics.contains(memory), "{metrics}");

    master.kill("t", generation, None);
    master.wait_for("t", generation, "TASK_KILLED").await;
    until_true("its groups are removed", || !cpu.exists()).await;
}

#[tokio::test]
async fn an_executor_may_use_more_before_it_gets_a_task() {
    let Some(groups) = TestCgroups::new("executor") else {
        return;
    };
    let (master, mut agent) = groups.pair();
    let own = vec![resource("mem", 64.0)];
    let n = launch_executor_with(&master, "e", "echo $$; exec sleep 1000", own);
    let with = |id: &str| v1::TaskInfo {
        resources: vec![resource("mem", 100.0)],
        ..task(id)
    };
    launch_task_in(&master, with("one"), "e", n);
    agent.first_line("e").await;
    let mut events = subscribe(
        &agent,
        &master,
        "e",
        ContentType::Json,
        Subscribe::default(),
    )
    .await;
    events.expect(Type::Subscribed).await;
    events.expect(Type::Launch).await;
    assert_eq!(groups.megabytes(&agent, "e"), 164);
    launch_task_in(&master, with("two"), "e", n);
    events.expect(Type::Launch).await;
    assert_eq!(groups.megabytes(&agent, "e"), 264);

    agent.restart(&master).await;
    let again = Subscribe {
        unacknowledged_tasks: vec![with("one"), with("two")],
        ..Subscribe::default()
    };
    let mut events = subscribe(&agent, &master, "e", ContentType::Json, again).await;
    events.expect(Type::Subscribed).await;
    launch_task_in(&master, with("three"), "e", n);
    events.expect(Type::Launch).await;
    assert_eq!(groups.megabytes(&agent, "e"), 364, "by the checkpoints");
}

/// With version 1 the limit of memory cannot be higher than that of memory and swap space.
#[tokio::test]
async fn a_task_that_its_executor_cannot_be_given_room_for_fails() {
    let Some(groups) = TestCgroups::new("denied") else {
        return;
    };
    let (master, agent) = groups.pair_with(&["--cgroups-limit-swap=false"]);
    let own = vec![resource("mem", 64.0)];
    let n = launch_executor_with(&master, "e", "echo $$; exec sleep 1000", own);
    agent.first_line("e").await;
    let both = groups.container_cgroup("memory", &agent, "e");
    let both = both.join("memory.memsw.limit_in_bytes");
    if !both.exists() {
        return;
    }
    let none = Subscribe::default();
    let mut events = subscribe(&agent, &master, "e", ContentType::Json, none).await;
    events.expect(Type::Subscribed).await;
    fs::write(&both, (64u64 << 20).to_string()).expect("a limit");
    let with = |id: &str| v1::TaskInfo {
        resources: vec![resource("mem", 100.0)],
        ..task(id)
    };
    let denied = launch_task_in(&master, with("denied"), "e", n);
    let statuses = master.wait_for("denied", denied, "TASK_FAILED").await;
    let message = statuses[0].message.clone().unwrap_or_default();
    assert!(message.contains("memory.limit_in_bytes"), "{message}");
    fs::write(&both, "-1").expect("no limit");
    launch_task_in(&master, with("next"), "e", n);
    let launch = events.expect(Type::Launch).await.launch.expect("its part");
    assert_eq!(
        launch.task.task_id.value, "next",
        "it never heard of the other"
    );
}

#[tokio::test]
async fn a_launch_that_cannot_be_limited_fails_and_the_agent_goes_on() {
    let Some(groups) = TestCgroups::new("refused") else {
        return;
    };
    let (master, agent) = groups.pair();
    let first = master.launch("first", "true");
    master.wait_for("first", first, "TASK_FINISHED").await;
    // The kernel then refuses any child, or a higher quota in it.
    let cpu = groups.agent_cgroup("cpu");
    let (file, restricted, free) = match TestCgroups::is_unified() {
        true => ("cgroup.max.descendants", "0", "max"),
        false => ("cpu.cfs_quota_us", "10000", "-1"),
    };
    fs::write(cpu.join(file), restricted).expect(file);
    let mut refused = given("refused", "true", vec![resource("cpus", 1.0)]);
    refused
        .limits
        .insert("cpus".to_owned(), v1::value::Scalar { value: 1.0 });
    let refused = master.launch_info(refused);
    let statuses = master.wait_for("refused", refused, "TASK_FAILED").await;
    let message = statuses[statuses.len() - 1]
        .message
        .clone()
        .unwrap_or_default();
    assert!(
        message.contains(cpu.to_str().expect("readable")),
        "{message}"
    );
    assert!(message.contains("os error"), "{message}");
    fs::write(cpu.join(file), free).expect(file);
    let last = master.launch("last", "true");
    master.wait_for("last", last, "TASK_FINISHED").await;
    drop(agent);
}

/// Reads until it is killed, and keeps all of it.
const HOG: &str = "tail /dev/zero";

#[tokio::test]
async fn a_task_that_needs_too_much_memory_dies_with_all_of_its_processes() {
    let Some(groups) = TestCgroups::new("hog") else {
        return;
    };
    let (master, _agent) = groups.pair();
    let other = master.launch_info(given("other", "exec sleep 1000", Vec::new()));
    master.wait_for("other", other, "TASK_RUNNING").await;
    let latch = Latch::closed();
    let script = format!(
        "sleep 1000 & {}; {HOG}; echo survived; sleep 1000",
        latch.wait_command()
    );
    let resources = vec![resource("cpus", 0.5), resource("mem", 32.0)];
    let generation = master.launch_info(given("hog", &script, resources));
    master.wait_for("hog", generation, "TASK_RUNNING").await;
    latch.release();
    let updates = master.wait_for("hog", generation, "TASK_FAILED").await;
    exceeded(updates.last().expect("an update"));
    assert_eq!(master.states("other", other).last(), Some(&"TASK_RUNNING"));
}

#[tokio::test]
async fn a_limit_that_is_hit_while_no_agent_runs_is_reported_by_the_next_one() {
    let Some(groups) = TestCgroups::new("alone") else {
        return;
    };
    let (master, mut agent) = groups.pair();
    let latch = Latch::closed();
    let script = format!("echo ready; {}; {HOG}; sleep 1000", latch.wait_command());
    let resources = vec![resource("cpus", 0.5), resource("mem", 32.0)];
    let generation = master.launch_info(given("hog", &script, resources));
    agent.first_line("hog").await;
    let sandbox = agent.sandbox("hog").canonicalize().expect("a sandbox");
    let container = sandbox.file_name().expect("a name").to_owned();
    agent.crash().await;
    latch.release();
    let folder = agent.work_dir().join("meta/tasks").join(container);
    until_true("the task has ended", || folder.join("exit").exists()).await;
    agent.start();
    let updates = master.wait_for("hog", generation, "TASK_FAILED").await;
    exceeded(updates.last().expect("an update"));
}

/// Asserts that an update reports the memory limit of 32 MB as Mesos does.
fn exceeded(update: &v1::TaskStatus) {
    let reason = v1::task_status::Reason::ContainerLimitationMemory;
    assert_eq!(update.reason(), reason, "{update:?}");
    let message = update.message.clone().unwrap_or_default();
    let begin = "Memory limit exceeded: Requested: 32MB Maximum Used: ";
    assert!(message.starts_with(begin), "{message}");
    let limitation = update.limitation.as_ref().expect("resources");
    let [mem] = &limitation.resources[..] else {
        panic!("{limitation:?}");
    };
    let used = mem.scalar.as_ref().expect("an amount").value;
    assert!(mem.name == "mem" && used > 16.0, "{limitation:?}");
}

#[tokio::test]
async fn a_pod_that_needs_too_much_memory_dies_as_a_whole() {
    let Some(groups) = TestCgroups::new("pod") else {
        return;
    };
    let (master, agent) = groups.pair();
    let latch = Latch::closed();
    let hog = format!("{}; {HOG}", latch.wait_command());
    let tasks = [
        pod::task(
            "victim",
            "echo ready; exec sleep 1000",
            &serde_json::json!({}),
        ),
        pod::task("hog", &hog, &serde_json::json!({})),
    ];
    let first = pod::launch(&master, &tasks);
    pod::first_line(&agent, "victim").await;
    master.wait_for("hog", first + 1, "TASK_RUNNING").await;
    latch.release();
    for (id, generation) in [("victim", first), ("hog", first + 1)] {
        let updates = master.wait_for(id, generation, "TASK_FAILED").await;
        exceeded(updates.last().expect("an update"));
    }
}

#[tokio::test]
async fn the_tasks_of_an_executor_that_needs_too_much_memory_fail_with_that_reason() {
    let Some(groups) = TestCgroups::new("greedy") else {
        return;
    };
    let (master, agent) = groups.pair();
    let latch = Latch::closed();
    let script = format!("echo ready; {}; {HOG}", latch.wait_command());
    let n = launch_executor_with(&master, "e", &script, vec![resource("mem", 32.0)]);
    let generation = launch_task_in(&master, task("t"), "e", n);
    agent.first_line("e").await;
    master.wait_until_noted().await;
    latch.release();
    let updates = master.wait_for("t", generation, "TASK_FAILED").await;
    exceeded(updates.last().expect("an update"));
}

#[tokio::test]
async fn control_groups_that_were_removed_while_empty_are_created_again() {
    let Some(cgroups) = TestCgroups::new("removed") else {
        return;
    };
    let (master, _agent) = cgroups.pair();
    until_true("the agent is attached", || {
        master.with(|memory| !memory.attaches.is_empty())
    })
    .await;
    remove(&cgroups.hierarchy("memory").join(&cgroups.root)).expect("they are empty");
    let generation = master.launch("t", "true");
    master.wait_for("t", generation, "TASK_FINISHED").await;
}
