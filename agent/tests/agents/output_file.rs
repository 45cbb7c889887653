//! Tests of the file `$REGENCY_OUTPUT`, which becomes the data of TASK_FINISHED.

use regency_agent_core::Exit;
use regency_testkit::wait::until_true;
use serde_json::json;

use crate::common::agent::Agent;
use crate::common::lives;
use crate::common::master::Master;

fn start() -> (Master, Agent) {
    let master = Master::leader();
    let mut agent = Agent::new(&[master.address.to_string()]);
    agent.start();
    (master, agent)
}

fn launch(master: &Master, id: &str, limit: &str, script: &str) -> u64 {
    let variables = json!([{"name": "REGENCY_OUTPUT_BYTES_MAX", "value": limit}]);
    let task = json!({"name": id, "task_id": {"value": id}, "agent_id": {"value": "a"},
        "command": {"value": script, "environment": {"variables": variables}}});
    master.launch_info(serde_json::from_value(task).expect("a task"))
}

#[tokio::test]
async fn only_task_finished_has_the_bytes_of_the_file() {
    let (master, _agent) = start();
    for (id, script, expected) in [
        (
            "full",
            r"cd /; printf 'a=\377\n' > $REGENCY_OUTPUT",
            &b"a=\xff\n"[..],
        ),
        ("absent", "true", b""),
    ] {
        let generation = launch(&master, id, "4", script);
        let updates = master.wait_for(id, generation, "TASK_FINISHED").await;
        let data: Vec<&[u8]> = updates.iter().map(|it| it.data()).collect();
        assert_eq!(data, [b"", b"", expected]);
    }
}

#[tokio::test]
async fn a_file_that_is_refused_fails_the_task() {
    let (master, _agent) = start();
    for (limit, script, expected) in [
        (
            "4",
            "echo 123456 >",
            "has 7 bytes, more than the limit of 4",
        ),
        ("999999", "head -c 65537 /dev/zero >", "limit of 65536"),
        ("4", "ln -s stdout", "it is a link"),
        ("4", "mkfifo", "special file"),
        ("4", "umask 777; echo >", "may not read"),
        ("4k", "echo", "is \"4k\""),
    ] {
        let generation = launch(&master, "t", limit, &format!("{script} $REGENCY_OUTPUT"));
        let updates = master.wait_for("t", generation, "TASK_FAILED").await;
        let message = updates.last().expect("an update").message();
        assert!(
            message.contains(expected) && message.contains("REGENCY_OUTPUT"),
            "{message}"
        );
        assert_eq!(Exit::from_message(message), None);
    }
}

#[tokio::test]
async fn a_killed_task_is_not_judged_by_its_file() {
    let (master, agent) = start();
    let script = "echo 123456 > $REGENCY_OUTPUT; trap 'exit 0' TERM; echo ready; sleep 1000 & wait";
    let generation = launch(&master, "t", "4", script);
    agent.first_line("t").await;
    master.kill("t", generation, None);
    master.wait_for("t", generation, "TASK_KILLED").await;
}

#[tokio::test]
async fn the_file_is_read_after_a_restart_and_then_checkpointed() {
    let (master, mut agent) = start();
    master.with(|memory| memory.acknowledges = false);
    let script = "echo $PPID; until [ -e go ]; do sleep 0.02; done; echo a=1 > $REGENCY_OUTPUT";
    let generation = launch(&master, "t", "4", script);
    let shim = agent.first_line("t").await.parse().expect("a number");
    let starting = master.wait_for("t", generation, "TASK_STARTING").await;
    agent.crash().await;
    std::fs::write(agent.sandbox("t").join("go"), "").expect("a sandbox");
    until_true("the task ended", || !lives(shim)).await;
    let report_seq = master.with(|memory| memory.applied_report_seq);
    agent.start_and_attach(&master).await;
    until_true("the end is reported", || {
        master.with(|memory| memory.applied_report_seq > report_seq)
    })
    .await;
    let latest = master.with(|memory| memory.latest[&("t".to_owned(), generation)]);
    assert_eq!(
        latest,
        regency_types::TaskState::Running.number(),
        "not ahead of its output"
    );
    agent.crash().await;
    std::fs::remove_file(agent.sandbox("t").join(".regency-output")).expect("a file");
    master.with(|memory| memory.acknowledges = true);
    let uuid = starting[0].uuid.clone().expect("a uuid");
    master.with(|memory| memory.acknowledge("t", generation, uuid));
    agent.start();
    let updates = master.wait_for("t", generation, "TASK_FINISHED").await;
    assert_eq!(updates[2].data(), b"a=1\n");
}
