//! Test of images outside Mesos' Docker executor: in containers of type MESOS, task groups and custom executors.

use std::os::unix::fs::PermissionsExt as _;

use regency_chaos_tests::docker::IMAGE;
use regency_client::v1::{ContainerInfo, ExecutorInfo, TaskState};
use regency_testkit::wait::until_true;
use serde_json::{Value, json};

use super::{DockerFixture, in_container, message};

fn scalar(name: &str, value: f64) -> Value {
    json!({"name": name, "type": "SCALAR", "scalar": {"value": value}})
}

#[tokio::test]
#[ignore = "needs root and a Docker engine"]
async fn tasks_pods_and_executors_run_in_images() {
    let mut docker = DockerFixture::start().await;
    let ledger = docker.world.ledger.clone();
    let open = std::fs::Permissions::from_mode(0o777);
    std::fs::set_permissions(docker.world.dir.path(), open).expect("ours");
    let image = json!({"image": {"type": "DOCKER", "docker": {"name": IMAGE}}});
    let mut container = ContainerInfo {
        volumes: docker.container(&json!({})).volumes,
        ..message(json!({"type": "MESOS", "mesos": image}))
    };

    let alone = ledger.task(
        "alone",
        "echo $(id -u) $PWD $(readlink /bin/sh) > $DIR/alone",
    );
    let unknown = ContainerInfo {
        network_infos: message(json!([{"name": "no-such-network"}])),
        ..container.clone()
    };
    let launch = |offer: &_| {
        let mut alone = in_container(&container, alone, offer);
        alone.command.as_mut().expect("a command").user = Some("nobody".to_owned());
        let bare = ContainerInfo {
            mesos: None,
            volumes: Vec::new(),
            ..unknown.clone()
        };
        let networked = |id, container| in_container(container, ledger.short_task(id), offer);
        vec![
            alone,
            networked("unknown", &unknown),
            networked("bare", &bare),
        ]
    };
    docker.world.launch(launch).await;
    assert_eq!(
        docker.written("alone").await,
        "65534 /mnt/mesos/sandbox busybox\n"
    );
    for (id, cause) in [("unknown", "no-such-network"), ("bare", "a named network")] {
        let end = docker.world.ended(id).await;
        assert!(
            end.message().contains(cause) && !ledger.runs().contains_key(id),
            "{end:?}"
        );
    }

    let offer = docker.world.take_offer().await;
    let executor = |id: &str, more: Value| -> ExecutorInfo {
        let resources = [
            scalar("cpus", 0.1),
            scalar("mem", 32.0),
            scalar("disk", 8.0),
        ];
        let mut info = json!({"executor_id": {"value": id}, "framework_id": offer.framework_id, "resources": resources});
        info.as_object_mut()
            .expect("an object")
            .extend(more.as_object().cloned().expect("an object"));
        message(info)
    };
    let shared = json!({"mode": "RW", "container_path": "/both", "source":
        {"type": "SANDBOX_PATH", "sandbox_path": {"type": "PARENT", "path": "both"}}});
    container.volumes.push(message(shared));
    let members = [
        ("writes", "touch /both/file"),
        ("reads", "until [ -e /both/file ]; do sleep 0.05; done"),
    ];
    let members =
        members.map(|(id, script)| in_container(&container, ledger.task(id, script), &offer));
    let pod = executor("pod", json!({"type": "DEFAULT"}));
    let again = Some(message(json!({"refuse_seconds": 0})));
    let framework = &docker.world.scheduler.framework;
    framework
        .launch_group([offer.id.clone()], pod, members, again)
        .await
        .expect("an answer");
    docker
        .world
        .all_are(TaskState::TaskFinished, &["writes", "reads"])
        .await;

    let told = docker.world.dir.path().join("executor");
    let script = format!(
        "echo $MESOS_EXECUTOR_ID $MESOS_SANDBOX $MESOS_CHECKPOINT > {}; exec sleep 1000",
        told.display()
    );
    let own = executor(
        "own",
        json!({"command": {"value": script}, "container": docker.container(&json!({}))}),
    );
    for (id, megabytes) in [("first", 64), ("second", 96)] {
        let launch = |offer: &_| {
            let mut task = ledger.short_task(id).on(offer);
            (task.command, task.executor) = (None, Some(own.clone()));
            vec![task]
        };
        docker.world.launch(launch).await;
        assert_eq!(
            docker.written("executor").await,
            "own /mnt/mesos/sandbox 1\n"
        );
        until_true("the executor has the memory of its tasks", || {
            let id = docker.engine.stdout_of(&["ps", "--quiet"]);
            let limit =
                docker
                    .engine
                    .call(&["inspect", "--format={{.HostConfig.Memory}}", id.trim()]);
            limit.stdout == format!("{}\n", megabytes << 20).as_bytes()
        })
        .await;
    }
}
