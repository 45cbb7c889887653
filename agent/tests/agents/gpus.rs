//! Tests of the assignment of GPUs, with indexes of devices that need not exist.

use regency_rpc::proto::regency::agent::v1 as rpc;
use regency_wire::v1::executor::call::Subscribe;
use regency_wire::v1::executor::event::Type;
use regency_wire::{ContentType, v1};
use serde_json::json;

use crate::common::agent::Agent;
use crate::common::executor_client::{post, subscribe, update};
use crate::common::lives;
use crate::common::master::{FRAMEWORK, Master};
use crate::executors::{launch_executor_with, launch_task_in};
use crate::task_groups;

const DEVICES: &str = "--nvidia_gpu_devices=2,5,7";
const PRINTS: &str = "echo ${CUDA_VISIBLE_DEVICES-unset}; exec sleep 1000";

fn start(flags: &[&str]) -> (Master, Agent) {
    let master = Master::leader();
    let mut agent = Agent::new(&[master.address.to_string()]);
    agent.resources = "cpus:2;mem:100;gpus:3".to_owned();
    agent.add_flags(flags);
    agent.start();
    (master, agent)
}

fn member(id: &str, gpus: u32, script: &str) -> v1::TaskInfo {
    let resources = json!([{"name": "gpus", "type": "SCALAR", "scalar": {"value": gpus}}]);
    task_groups::task(id, script, &json!({ "resources": resources }))
}

fn launch(master: &Master, id: &str, gpus: u32, script: &str) -> u64 {
    master.launch_info(v1::TaskInfo {
        executor: None,
        ..member(id, gpus, script)
    })
}

#[tokio::test]
async fn tasks_and_groups_share_no_device_across_a_restart() {
    let (master, mut agent) = start(&[DEVICES]);
    let first = launch(&master, "first", 1, PRINTS);
    task_groups::launch(
        &master,
        &[member("main", 1, PRINTS), member("sidecar", 0, PRINTS)],
    );
    assert_eq!(agent.first_line("first").await, "2");
    assert_eq!(task_groups::first_line(&agent, "main").await, "5");
    assert_eq!(task_groups::first_line(&agent, "sidecar").await, "");
    master.kill("first", first, None);
    master.wait_for("first", first, "TASK_KILLED").await;
    agent.restart(&master).await;
    launch(&master, "second", 2, PRINTS);
    assert_eq!(agent.first_line("second").await, "2,7");
}

#[tokio::test]
async fn a_task_waits_for_the_devices_of_a_removed_framework() {
    let (master, agent) = start(&[DEVICES]);
    let instance = launch_executor_with(&master, "e", "echo $$; exec sleep 1000", Vec::new());
    launch_task_in(&master, member("old", 3, ""), "e", instance);
    let executor = agent.first_line("e").await.parse().expect("a number");
    master.command(rpc::command::Command::ShutdownFramework(
        rpc::ShutdownFramework {
            framework_id: FRAMEWORK.to_owned(),
        },
    ));
    launch(&master, "new", 1, PRINTS);
    assert_eq!(agent.first_line("new").await, "2");
    assert!(!lives(executor));
}

#[tokio::test]
async fn tasks_of_an_executor_use_the_devices_that_it_was_started_with() {
    let (master, mut agent) = start(&[DEVICES]);
    let instance = launch_executor_with(&master, "e", PRINTS, member("", 1, "").resources);
    // Its first task arrives in a later step.
    master.wait_until_noted().await;
    let launch_in = |id| launch_task_in(&master, member(id, 1, ""), "e", instance);
    let refusal = async |id| {
        let updates = master.wait_for(id, launch_in(id), "TASK_FAILED").await;
        updates[0].message().to_owned()
    };
    launch_in("first");
    assert_eq!(agent.first_line("e").await, "2,5");
    agent.restart(&master).await;
    assert!(refusal("surplus").await.contains("and 0 of those"));

    let mut events = subscribe(
        &agent,
        &master,
        "e",
        ContentType::Json,
        Subscribe::default(),
    )
    .await;
    events.expect(Type::Subscribed).await;
    let mut finish = async |id, uuid| {
        let launch = events.expect(Type::Launch).await.launch.expect("a task");
        assert_eq!(launch.task.labels.expect("labels").labels[0].value(), "5");
        post(
            &agent,
            &master,
            &update("e", id, uuid, v1::TaskState::TaskFinished),
        )
        .await;
        events.expect(Type::Acknowledged).await;
    };
    finish("first", 1).await;
    launch(&master, "beside", 1, PRINTS);
    assert_eq!(agent.first_line("beside").await, "7");
    launch_in("second");
    finish("second", 2).await;
    launch(&master, "last", 1, PRINTS);
    assert_eq!(agent.first_line("last").await, "5");
    assert!(
        refusal("third")
            .await
            .contains("GPU 5, which another task has")
    );
}

#[tokio::test]
async fn the_list_must_fit_the_resources_and_the_running_tasks() {
    let (_master, mut agent) = start(&["--nvidia-gpu-devices=0"]);
    let error = agent.end().await.expect_err("too few").to_string();
    assert!(
        error.contains("1 device(s), but --resources has gpus:3"),
        "{error}"
    );

    let (master, mut agent) = start(&[]);
    launch(&master, "t", 1, PRINTS);
    assert_eq!(agent.first_line("t").await, "unset");
    agent.stop().await;
    agent.add_flags(&[DEVICES]);
    agent.start();
    let error = agent.end().await.expect_err("unknown devices").to_string();
    assert!(error.contains("its devices are unknown"), "{error}");
}
