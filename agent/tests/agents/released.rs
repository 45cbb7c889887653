//! Test of the work directory of the first release. `tests/released` holds it as that release wrote it; only paths and
//! the boot id were changed.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::common::agent::Agent;
use crate::common::master::{FRAMEWORK, Master};
use crate::common::operator::{call, nested};
use regency_rpc::proto::regency::agent::v1 as rpc;
use regency_testkit::wait::until;
use regency_wire::v1::task_status::Reason;
use serde_json::json;

/// Commands that the masters had sent to the agent of the work directory.
const N_COMMANDS: usize = 6;
/// The container of its task "exited".
const CONTAINER: &str = "bacbc36b-3eb9-4624-b967-2de1f632a717";
/// Where the first record of a checkpoint log has its version.
const VERSION_AT: std::ops::Range<usize> = 32..36;

fn released(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/released")
        .join(name)
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a writable disk");
    for entry in std::fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("a directory");
        let to = to.join(entry.file_name());
        match entry.file_type().expect("a directory").is_dir() {
            true => copy(&entry.path(), &to),
            false => drop(std::fs::copy(entry.path(), to).expect("a writable disk")),
        }
    }
}

#[tokio::test]
async fn a_work_directory_of_the_first_release_is_taken_over_whole() {
    let master = Master::leader();
    let known = rpc::command::Command::Acknowledge(rpc::Acknowledge {
        framework_id: FRAMEWORK.to_owned(),
        ..rpc::Acknowledge::default()
    });
    master.with(|memory| memory.commands = vec![known; N_COMMANDS]);
    let mut agent = Agent::new(&[master.address.to_string()]);
    copy(&released("meta"), &agent.work_dir().join("meta"));
    agent.start();

    // Each update that it had not got rid of, and how everything ended meanwhile.
    for (task, generation, state, message) in [
        ("exited", 1, "TASK_FAILED", "Command exited with status 7"),
        ("one", 6, "TASK_FINISHED", "Command exited with status 0"),
        ("two", 7, "TASK_FINISHED", "Command exited with status 0"),
    ] {
        let updates = master.wait_for(task, generation, state).await;
        let states = master.states(task, generation);
        assert_eq!(states[..2], ["TASK_STARTING", "TASK_RUNNING"], "{task}");
        let last = updates.last().expect("an update");
        assert_eq!(last.message.as_deref(), Some(message), "{task}");
    }
    // Nobody saw the end of this one.
    let terminated = Reason::ExecutorTerminated as i32;
    until("the end of the lost task", || async {
        master.with(|memory| {
            let updates = memory.updates.get(&("lost".to_owned(), 2))?;
            (updates.last()?.reason == Some(terminated)).then_some(())
        })
    })
    .await;
    until("the end of its executors", || async {
        let ended = master.with(|memory| memory.exits.len());
        (ended == 2).then_some(())
    })
    .await;
    let attach = master.with(|memory| memory.attaches[0].clone());
    assert_eq!(attach.agent_id, "agent-S0");
    assert_eq!(attach.command_seq, N_COMMANDS as u64);

    let alone = json!({"value": "alone"});
    let inner = nested(&json!({"value": CONTAINER}), "inner");
    for (kind, id, status) in [
        ("WAIT_CONTAINER", alone, 7 << 8),
        ("WAIT_NESTED_CONTAINER", inner, 4 << 8),
    ] {
        let key = kind.to_lowercase();
        let wait = json!({"type": kind, &key: {"container_id": id}});
        let (_, answer) = call(&agent, &master, wait).await;
        assert_eq!(answer[&key]["exit_status"], status, "{answer}");
    }

    // It has its new form by now, and nobody else reads it.
    let before = std::fs::read(released("meta/agent/checkpoint.log")).expect("a log");
    let log = std::fs::read(agent.checkpoint_log()).expect("a log");
    assert_eq!(before[VERSION_AT], [5, 0, 0, 0]);
    assert_eq!(log[VERSION_AT], regency_agent_stored::VERSION.to_le_bytes());
    for (path, mode) in [("meta", 0o700), ("meta/agent/checkpoint.log", 0o600)] {
        let facts = std::fs::metadata(agent.work_dir().join(path)).expect("it is there");
        assert_eq!(facts.permissions().mode() & 0o777, mode, "{path}");
    }
    agent.crash().await;
    agent.start();
    let again = until("another attachment", || async {
        master.with(|memory| memory.attaches.get(1).cloned())
    })
    .await;
    assert_eq!(
        (again.agent_id, again.epoch),
        (attach.agent_id, attach.epoch)
    );
}
