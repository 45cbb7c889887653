//! Tests of an agent whose files fail or vanish under a task: no error of its own becomes a fact about the task.

use std::path::PathBuf;

use regency_agent_core::OUTPUT_OF_REMOVED_SANDBOX;
use regency_testkit::wait::until_true;
use serde_json::json;

use crate::common::agent::Agent;
use crate::common::lives;
use crate::common::master::Master;

/// A task with an output file, whose command has begun and waits.
struct WaitingTask {
    master: Master,
    agent: Agent,
    generation: u64,
    shim: u32,
    shim_folder: PathBuf,
}

impl WaitingTask {
    async fn start(exit_status: u8) -> Self {
        let master = Master::leader();
        let mut agent = Agent::new(&[master.address.to_string()]);
        agent.start();
        let go = agent.folder.path().join("go");
        let script = format!(
            "echo $PPID; until [ -e {} ]; do sleep 0.02; done; exit {exit_status}",
            go.display()
        );
        let variables = json!([{"name": "REGENCY_OUTPUT_BYTES_MAX", "value": "4"}]);
        let task = json!({"name": "t", "task_id": {"value": "t"}, "agent_id": {"value": "a"},
            "command": {"value": script, "environment": {"variables": variables}}});
        let generation = master.launch_info(serde_json::from_value(task).expect("a task"));
        let shim = agent.first_line("t").await.parse().expect("a number");
        master.wait_for("t", generation, "TASK_RUNNING").await;
        let mut folders = std::fs::read_dir(agent.work_dir().join("meta/tasks")).expect("a folder");
        let shim_folder = folders.next().expect("one shim").expect("readable").path();
        Self {
            master,
            agent,
            generation,
            shim,
            shim_folder,
        }
    }

    async fn let_end(&self) {
        std::fs::write(self.agent.folder.path().join("go"), "").expect("a writable disk");
        until_true("the shim has ended", || !lives(self.shim)).await;
    }

    async fn message_of(&self, state: &'static str) -> String {
        let updates = self.master.wait_for("t", self.generation, state).await;
        updates.last().expect("an update").message().to_owned()
    }
}

#[tokio::test]
async fn a_shim_without_its_folder_reports_how_its_command_ended() {
    let task = WaitingTask::start(3).await;
    std::fs::remove_dir_all(&task.shim_folder).expect("it is there");
    task.let_end().await;
    let message = task.message_of("TASK_FAILED").await;
    assert_eq!(message, "Command exited with status 3");
}

#[tokio::test]
async fn a_command_whose_shim_and_folder_are_gone_has_run() {
    let mut task = WaitingTask::start(0).await;
    task.agent.crash().await;
    std::fs::remove_dir_all(&task.shim_folder).expect("it is there");
    task.let_end().await;
    task.agent.start();
    assert_eq!(task.message_of("TASK_FAILED").await, "Executor terminated");
}

#[tokio::test]
async fn an_end_that_cannot_be_read_is_read_later() {
    let mut task = WaitingTask::start(0).await;
    task.agent.crash().await;
    task.let_end().await;
    // Each path below a file gives ENOTDIR.
    let aside = task.agent.folder.path().join("aside");
    std::fs::rename(&task.shim_folder, &aside).expect("it is there");
    std::fs::write(&task.shim_folder, "").expect("a writable disk");
    task.agent.start_and_attach(&task.master).await;
    let here = &task.shim_folder;
    let exchange = rustix::fs::RenameFlags::EXCHANGE;
    rustix::fs::renameat_with(rustix::fs::CWD, here, rustix::fs::CWD, &aside, exchange)
        .expect("both exist");
    task.message_of("TASK_FINISHED").await;
}

#[tokio::test]
async fn a_removed_sandbox_is_no_empty_output() {
    let task = WaitingTask::start(0).await;
    let sandbox = task.agent.sandbox("t").canonicalize().expect("it is there");
    std::fs::remove_dir_all(sandbox).expect("it is there");
    task.let_end().await;
    let updates = task
        .master
        .wait_for("t", task.generation, "TASK_FINISHED")
        .await;
    assert_eq!(
        updates.last().expect("an update").data(),
        OUTPUT_OF_REMOVED_SANDBOX
    );
}

#[tokio::test]
async fn a_launch_on_a_failing_disk_is_dropped_and_the_agent_recovers() {
    let task = WaitingTask::start(0).await;
    let WaitingTask { master, agent, .. } = &task;
    let broken = ["meta/agent/self-test", "slaves"].map(|it| agent.work_dir().join(it));
    let aside = agent.folder.path().join("aside");
    std::fs::rename(&broken[1], &aside).expect("it is there");
    for path in &broken {
        // A link to itself gives ELOOP.
        let link = agent.folder.path().join("link");
        std::os::unix::fs::symlink(path, &link).expect("a writable disk");
        std::fs::rename(link, path).expect("a writable disk");
    }
    let dropped = master.launch("dropped", "true");
    master.wait_for("dropped", dropped, "TASK_DROPPED").await;
    let has_faults = |names: &[&str]| master.with(|memory| memory.faults == names);
    until_true("the fault", || has_faults(&["disk-failing"])).await;

    for path in &broken {
        std::fs::remove_file(path).expect("a link");
    }
    std::fs::rename(&aside, &broken[1]).expect("it is there");
    until_true("no fault", || has_faults(&[])).await;
    task.let_end().await;
    task.message_of("TASK_FINISHED").await;
}

#[tokio::test]
async fn a_shim_that_cannot_copy_output_for_a_while_kills_nothing() {
    let master = Master::leader();
    let mut agent = Agent::new(&[master.address.to_string()]);
    agent.start();
    // Copying begins 50 ms after the start, and needs descriptors. The output is more than a pipe holds.
    let script = "prlimit --pid $PPID --nofile=0: && sleep 0.3 && prlimit --pid $PPID --nofile=256: && seq 50000";
    let generation = master.launch("t", script);
    master.wait_for("t", generation, "TASK_FINISHED").await;
    let output = std::fs::read_to_string(agent.sandbox("t").join("stdout")).expect("a file");
    assert_eq!(output.lines().count(), 50_000);
}

#[tokio::test]
async fn a_directory_that_takes_no_sandbox_is_a_fault_until_it_does() {
    let task = WaitingTask::start(0).await;
    let WaitingTask { master, agent, .. } = &task;
    let has_faults = |names: &[&str]| master.with(|memory| memory.faults == names);
    let [slaves, aside] = ["slaves", "aside"].map(|it| agent.work_dir().join(it));
    std::fs::rename(&slaves, &aside).expect("it is there");
    std::fs::write(&slaves, "").expect("a writable disk");
    let dropped = master.launch("dropped", "true");
    master.wait_for("dropped", dropped, "TASK_DROPPED").await;
    until_true("the fault", || has_faults(&["disk-failing"])).await;
    std::fs::remove_file(&slaves).expect("a file");
    until_true("no fault", || has_faults(&[])).await;
}
