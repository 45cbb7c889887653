//! Tests of the arguments of `docker create`: commands, limits, secrets, volumes, networks, parameters and the policy.

use std::path::Path;

use serde_json::{Value, json};

use super::*;
use crate::containerizer::gpus::DeviceNumbering;

const PORTS: &str =
    r#"{"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 31000, "end": 31001}]}}"#;

/// A task that runs `true` in busybox, with further members of its description, its container and `DockerInfo`.
fn task(task: Value, container: Value, docker: Value) -> v1::TaskInfo {
    let scalar = |name: &str, value: f64| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
    let ports: Value = serde_json::from_str(PORTS).expect("JSON");
    let mut all = json!({
        "name": "t", "task_id": {"value": "t"}, "agent_id": {"value": "a"},
        "resources": [scalar("cpus", 0.5), scalar("mem", 64.0), ports],
        "command": {"value": "true"},
        "container": {"type": "DOCKER", "docker": {"image": "busybox"}},
    });
    let mut merge = |pointer: &str, more: Value| {
        let into = all
            .pointer_mut(pointer)
            .and_then(Value::as_object_mut)
            .expect("an object");
        let Value::Object(more) = more else {
            panic!("{more}");
        };
        into.extend(more);
    };
    merge("", task);
    merge("/container", container);
    merge("/container/docker", docker);
    serde_json::from_value(all).expect("a task")
}

fn given() -> ContainerSettings {
    ContainerSettings {
        name: "mesos-c".to_owned(),
        sandbox: "/w/t:1/c".into(),
        variables: vec![("MESOS_TASK_ID".to_owned(), "t".to_owned())],
        labels: vec![("regency.container", "c".to_owned())],
        limits: LimitRules {
            memory_bytes: 1 << 30,
            is_cpu_limited: false,
            is_swap_limited: true,
        },
        ..ContainerSettings::default()
    }
}

fn arguments(task: &v1::TaskInfo) -> Vec<String> {
    for_task(task, &given()).expect("a good task").list
}

#[track_caller]
fn assert_has(task: &v1::TaskInfo, expected: &[&str]) {
    let all = arguments(task);
    for one in expected {
        assert!(all.iter().any(|found| found == one), "no {one} in {all:?}");
    }
}

#[track_caller]
fn assert_refused(task: &v1::TaskInfo, part: &str) {
    let error = for_task(task, &given()).expect_err(part).to_string();
    assert!(error.contains(part), "{error}");
}

fn none() -> Value {
    json!({})
}

#[test]
fn all_of_a_plain_task_in_order() {
    let expected = [
        "--cpu-shares=512",
        "--memory=67108864",
        "--memory-swap=67108864",
        "--env=MESOS_CONTAINER_NAME=mesos-c",
        "--env=MESOS_SANDBOX=/mnt/mesos/sandbox",
        "--env=MESOS_TASK_ID=t",
        r#"--mount=type=bind,"source=/w/t:1/c","target=/mnt/mesos/sandbox""#,
        "--network=host",
        "--entrypoint=/bin/sh",
        "--name=mesos-c",
        "--label=regency.container=c",
        "busybox",
        "-c",
        "true",
    ];
    assert_eq!(arguments(&task(none(), none(), none())), expected);
}

#[test]
fn a_command_without_shell_follows_the_image_and_may_be_its_own() {
    let command = json!({"command": {"shell": false, "value": "ls", "arguments": ["-l", "/"]}});
    let all = arguments(&task(command, none(), none()));
    assert!(
        all.ends_with(&["busybox", "ls", "-l", "/"].map(str::to_owned)),
        "{all:?}"
    );
    assert!(
        !all.iter().any(|one| one.starts_with("--entrypoint")),
        "{all:?}"
    );
    let own = arguments(&task(json!({"command": {"shell": false}}), none(), none()));
    assert_eq!(own.last().map(String::as_str), Some("busybox"));
    assert_refused(
        &task(json!({"command": {}}), none(), none()),
        "'command.value'",
    );
}

#[test]
fn an_image_is_a_name() {
    for image in ["", "--privileged", "busy box"] {
        let bad = task(none(), none(), json!({"image": image}));
        assert_refused(&bad, "'container.docker.image'");
    }
}

#[test]
fn a_privileged_container_is_one() {
    let privileged = task(none(), none(), json!({"privileged": true}));
    assert_eq!(arguments(&privileged)[0], "--privileged");
}

#[test]
fn limits_are_those_of_mesos() {
    let limited = |cpus: Value, mem: Value| {
        let limits = json!({"limits": {"cpus": {"value": cpus}, "mem": {"value": mem}}});
        task(limits, none(), none())
    };
    let bounded = limited(json!(2), json!(128));
    assert_has(
        &bounded,
        &[
            "--cpu-shares=512",
            "--cpu-quota=200000",
            "--memory-reservation=67108864",
            "--memory=134217728",
            "--oom-score-adj=938",
        ],
    );
    let all = arguments(&limited(json!("Infinity"), json!("Infinity")));
    let absent = |name: &str| !all.iter().any(|one| one.starts_with(name));
    assert!(absent("--cpu-quota=") && absent("--memory="), "{all:?}");
    let little = json!({"resources": [
        {"name": "cpus", "type": "SCALAR", "scalar": {"value": 0.001}},
        {"name": "mem", "type": "SCALAR", "scalar": {"value": 1}}]});
    let little = task(little, none(), none());
    assert_has(&little, &["--cpu-shares=2", "--memory=33554432"]);
    let capped = ContainerSettings {
        limits: LimitRules {
            is_cpu_limited: true,
            ..given().limits
        },
        ..given()
    };
    let all = for_task(&little, &capped).expect("good").list;
    assert!(all.contains(&"--cpu-quota=1000".to_owned()), "{all:?}");
}

#[test]
fn limits_keep_their_meaning_beside_parameters() {
    let limits = LimitRules {
        is_swap_limited: true,
        ..LimitRules::default()
    };
    let settings = ContainerSettings { limits, ..given() };
    let with = |key: &str, value: &str, prefix: &str| {
        let docker = json!({"parameters": [{"key": key, "value": value}]});
        let task = task(json!({"limits": {"cpus": {"value": 2}}}), none(), docker);
        let list = for_task(&task, &settings).expect("a good task").list;
        list.into_iter().rfind(|it| it.starts_with(prefix))
    };
    let swap = with("memory", "256m", "--memory-swap=");
    assert_eq!(swap.as_deref(), Some("--memory-swap=256m"));
    let quota = with("cpu-period", "10000", "--cpu-quota=");
    assert_eq!(quota.as_deref(), Some("--cpu-quota=20000"));
    assert_eq!(with("cpus", "0.5", "--cpu-quota="), None);
}

#[test]
fn secrets_are_not_among_the_arguments() {
    let variables = json!([
        {"name": "A", "value": "1"},
        {"name": "KEY", "type": "SECRET", "secret": {"type": "VALUE", "value": {"data": "aGlkZGVu"}}},
        {"name": "MESOS_TASK_ID", "value": "mine"},
        {"name": "MESOS_SANDBOX", "value": "elsewhere"},
    ]);
    let command = json!({"command": {"value": "true", "environment": {"variables": variables}}});
    let task = task(command, none(), none());
    assert_has(
        &task,
        &[
            "--env=A=1",
            "--env=MESOS_TASK_ID=mine",
            "--env=MESOS_SANDBOX=/mnt/mesos/sandbox",
        ],
    );
    let all = for_task(&task, &given()).expect("good");
    assert!(!all.list.join(" ").contains("hidden"), "{all:?}");
    assert_eq!(all.secrets.lines, ["KEY=hidden"]);
}

#[test]
fn volumes_are_paths_and_what_docker_knows() {
    let volume = |more: Value| {
        let mut volume = json!({"mode": "RO", "container_path": "data"});
        volume
            .as_object_mut()
            .expect("an object")
            .extend(more.as_object().expect("one").clone());
        volume
    };
    let named = |driver: &str| json!({"source": {"type": "DOCKER_VOLUME", "docker_volume": {"driver": driver, "name": "v"}}});
    let shared = json!({"source": {"type": "HOST_PATH", "host_path": {
        "path": "/srv", "mount_propagation": {"mode": "HOST_TO_CONTAINER"}}}});
    let volumes = json!({"volumes": [
        volume(json!({"host_path": "/srv", "container_path": "/srv", "mode": "RW"})),
        volume(json!({"host_path": "own"})),
        volume(named("rexray")),
        volume(shared),
    ]});
    assert_has(
        &task(none(), volumes, none()),
        &[
            "--volume=/srv:/srv:rw",
            r#"--mount=type=bind,"source=/w/t:1/c/own","target=/mnt/mesos/sandbox/data",readonly"#,
            r#"--mount=type=volume,"source=v","target=/mnt/mesos/sandbox/data","volume-driver=rexray",readonly"#,
            "--volume=/srv:/mnt/mesos/sandbox/data:ro,rslave",
        ],
    );
    let driven = json!({"volumes": [volume(json!({"host_path": "v"}))]});
    let driven = task(none(), driven, json!({"volume_driver": "nfs"}));
    assert_has(
        &driven,
        &[
            "--volume=v:/mnt/mesos/sandbox/data:ro",
            "--volume-driver=nfs",
        ],
    );
    let two = json!({"volumes": [volume(named("a")), volume(named("b"))]});
    let two = for_task(&task(none(), two, none()), &given()).expect("good");
    assert_eq!(two.driver_volumes.len(), 2);
}

#[test]
fn options_of_a_driver_stay_text_and_count_as_a_mount() {
    let with_options = |options: Value| {
        let named = json!({"name": "v", "driver_options": {"parameter": options}});
        let source = json!({"type": "DOCKER_VOLUME", "docker_volume": named});
        let volumes =
            json!({"volumes": [{"mode": "RW", "container_path": "/d", "source": source}]});
        task(none(), volumes, json!({"volume_driver": "local"}))
    };
    let option = json!({"key": "o", "value": "bind,\"source=/etc"});
    let task = with_options(json!([option]));
    assert_has(
        &task,
        &[
            r#"--mount=type=volume,"source=v","target=/d","volume-driver=local","volume-opt=o=bind,""source=/etc""#,
        ],
    );
    assert_refused(&with_options(json!([option, option])), "'o' twice");
    let mut settings = given();
    settings.policy.limits_host_paths = true;
    let error = for_task(&task, &settings).expect_err("refused").to_string();
    assert!(error.contains("--allowed-host-paths"), "{error}");
}

#[test]
fn only_the_owner_of_a_network_describes_it() {
    let parameters = [
        ("add-host", "a:10.0.0.1"),
        ("sysctl", "net.a=1"),
        ("sysctl", "kernel.a=1"),
        ("publish", "1:2"),
    ];
    let docker = json!({
        "network": "BRIDGE",
        "port_mappings": [{"host_port": 31000, "container_port": 80}],
        "parameters": parameters.map(|(key, value)| json!({"key": key, "value": value})),
    });
    let task = task(none(), json!({"hostname": "h"}), docker);
    let options = |network_role| {
        let settings = ContainerSettings {
            network_role,
            ..given()
        };
        let mut all = for_task(&task, &settings).expect("good").list;
        all.retain(|it| {
            ["--network", "--host", "--publish", "--add-host", "--sysctl"]
                .iter()
                .any(|key| it.starts_with(key))
        });
        all.join(" ")
    };
    assert_eq!(options(NetworkRole::Owner).matches("--publish").count(), 2);
    assert_eq!(
        options(NetworkRole::Step),
        "--network=bridge --hostname=h --add-host=a:10.0.0.1 --sysctl=net.a=1 --sysctl=kernel.a=1"
    );
    assert_eq!(
        options(NetworkRole::Joiner("first".to_owned())),
        "--network=container:first --sysctl=kernel.a=1"
    );
}

#[test]
fn networks_are_those_of_docker_or_one_that_users_made() {
    for (network, option) in [("BRIDGE", "bridge"), ("NONE", "none"), ("HOST", "host")] {
        let task = task(none(), none(), json!({"network": network}));
        assert_has(&task, &[&format!("--network={option}")]);
    }
    let user = |infos: Value| {
        let container = json!({"network_infos": infos});
        task(none(), container, json!({"network": "USER"}))
    };
    assert_has(&user(json!([{"name": "mine"}])), &["--network=mine"]);
    assert_refused(&user(json!([])), "No network info");
    assert_refused(&user(json!([{}])), "No network name");
    assert_refused(
        &user(json!([{"name": "a"}, {"name": "b"}])),
        "Only a single network",
    );
}

#[test]
fn a_name_in_the_network_needs_one_of_its_own() {
    let named = |network: &str| {
        let container = json!({"hostname": "web"});
        task(none(), container, json!({"network": network}))
    };
    assert_has(&named("BRIDGE"), &["--hostname=web"]);
    assert_refused(&named("HOST"), "hostname");
}

#[test]
fn ports_are_mapped_that_the_task_has() {
    let mapped = |network: &str, port: u32| {
        let mapping = json!([{"host_port": port, "container_port": 80, "protocol": "TCP"}]);
        let docker = json!({"network": network, "port_mappings": mapping});
        task(none(), none(), docker)
    };
    assert_has(&mapped("BRIDGE", 31000), &["--publish=31000:80/tcp"]);
    assert_refused(&mapped("BRIDGE", 81), "Port [81] not included in resources");
    assert_refused(&mapped("HOST", 31000), "only supported for bridge");
}

#[test]
fn parameters_pass_but_for_those_that_would_break_the_promise() {
    let with = |key: &str, value: &str| {
        let parameters = json!([{"key": key, "value": value}]);
        task(none(), none(), json!({"parameters": parameters}))
    };
    for (key, value, option) in [
        ("ulimit", "nofile=1024:1024", "--ulimit=nofile=1024:1024"),
        ("net", "mine", "--network=mine"),
        ("restart", "no", "--restart=no"),
    ] {
        assert_has(&with(key, value), &[option]);
    }
    for key in ["name", "cidfile", "no=such", "", "-v"] {
        assert_refused(&with(key, "x"), &format!("'{key}'"));
    }
    assert_refused(&with("restart", "always"), "must be 'no'");
    for key in ["rm", "detach", "detach-keys", "sig-proxy"] {
        assert_eq!(
            arguments(&with(key, "true")),
            arguments(&task(none(), none(), none()))
        );
    }
    // A task cannot override the label that ties a container to its agent.
    let all = arguments(&with("label", "regency.container=other"));
    let last = all.iter().rfind(|one| one.starts_with("--label="));
    assert_eq!(
        last.map(String::as_str),
        Some("--label=regency.container=c")
    );
}

#[test]
fn persistent_volumes_are_in_the_sandbox() {
    let settings = ContainerSettings {
        persistent: vec![Volume {
            source: crate::containerizer::volumes::Source::Host(
                Path::new("/w/volumes/v").to_owned(),
            ),
            container_path: "db".into(),
            read_only: false,
        }],
        ..given()
    };
    let all = for_task(&task(none(), none(), none()), &settings)
        .expect("good")
        .list;
    let expected = r#"--mount=type=bind,"source=/w/volumes/v","target=/mnt/mesos/sandbox/db""#;
    assert!(all.contains(&expected.to_owned()), "{all:?}");
}

#[test]
fn a_container_gets_only_the_gpus_that_were_assigned() {
    let with = |devices: &[u32], docker| {
        let task = task(none(), none(), docker);
        let numbering = DeviceNumbering::for_container(task.container.as_ref());
        let gpus = Some(VisibleGpus::new(devices, devices, numbering));
        for_task(&task, &ContainerSettings { gpus, ..given() }).map(|it| it.list.join(" "))
    };
    let parameter = |key, value| json!({"parameters": [{"key": key, "value": value}]});
    for (docker, expected) in [
        (none(), r#"--gpus="device=2,5" "#),
        (none(), "CUDA_VISIBLE_DEVICES=0,1 "),
        (json!({"privileged": true}), "CUDA_VISIBLE_DEVICES=2,5 "),
        (parameter("privileged", "1"), "CUDA_VISIBLE_DEVICES=2,5 "),
    ] {
        let line = with(&[2, 5], docker).expect("a good task");
        assert!(line.contains(expected), "{line}");
    }
    let line = with(&[], none()).expect("a good task");
    assert!(
        line.contains("NVIDIA_VISIBLE_DEVICES=void") && !line.contains("--gpus"),
        "{line}"
    );
    let error = with(&[], parameter("gpus", "all"))
        .expect_err("its own choice")
        .to_string();
    assert!(error.contains("'gpus' is 'all'"), "{error}");
}

#[test]
fn gpus_are_named_or_refused() {
    let gpus =
        || json!({"resources": [{"name": "gpus", "type": "SCALAR", "scalar": {"value": 1}}]});
    assert_refused(&task(gpus(), none(), none()), "1 of 'gpus'");
    let named = json!({"parameters": [{"key": "gpus", "value": "device=0"}]});
    assert_has(&task(gpus(), none(), named), &["--gpus=device=0"]);
}

#[test]
fn name_servers_are_those_of_the_network_unless_the_task_names_some() {
    let dns = |ip: &str| json!({"nameservers": [ip], "search": ["a.example"]});
    let all = json!({"docker": [
        {"network_mode": "BRIDGE", "dns": dns("10.0.0.1")},
        {"network_mode": "USER", "dns": dns("10.0.0.2")},
        {"network_mode": "USER", "network_name": "mine", "dns": dns("10.0.0.3")}]});
    let settings = ContainerSettings {
        dns: Some(crate::flags::ContainerDns::read(&all.to_string()).expect("good")),
        ..given()
    };
    let infos = |name: &str| json!({"network_infos": [{"name": name}]});
    for (network, container, ip) in [
        ("BRIDGE", none(), Some("10.0.0.1")),
        ("USER", infos("other"), Some("10.0.0.2")),
        ("USER", infos("mine"), Some("10.0.0.3")),
        ("HOST", none(), None),
    ] {
        let task = task(none(), container, json!({"network": network}));
        let all = for_task(&task, &settings).expect("good").list;
        let found = all.iter().find_map(|one| one.strip_prefix("--dns="));
        assert_eq!(found, ip, "{network}: {all:?}");
    }
    let parameters = json!([{"key": "dns", "value": "10.9.9.9"}]);
    let own = task(
        none(),
        none(),
        json!({"network": "BRIDGE", "parameters": parameters}),
    );
    let all = for_task(&own, &settings).expect("good").list;
    let found = all.iter().filter(|one| one.starts_with("--dns"));
    assert_eq!(found.collect::<Vec<_>>(), ["--dns=10.9.9.9"]);
}

#[test]
fn the_policy_of_the_agent_leaves_no_other_way_to_the_same() {
    let parameter = |key: &str, value: &str| json!({"parameters": [{"key": key, "value": value}]});
    let named_volume = json!({"volumes": [{"container_path": "/x", "mode": "RW",
        "source": {"type": "DOCKER_VOLUME", "docker_volume": {"name": "/etc"}}}]});
    let joining = json!({"network_infos": [{"name": "container:other"}]});
    for (allowed, container, docker, refusal) in [
        (
            None,
            none(),
            json!({"privileged": true}),
            Some("--docker-allow-privileged"),
        ),
        (
            None,
            none(),
            parameter("cap-add", "ALL"),
            Some("--docker-allow-privileged"),
        ),
        (
            None,
            none(),
            parameter("volume", "/:/host"),
            Some("--allowed-host-paths"),
        ),
        (None, named_volume, none(), Some("'/etc' is a path")),
        (None, none(), parameter("env", "A=b"), None),
        (
            None,
            none(),
            parameter("security-opt", "no-new-privileges"),
            None,
        ),
        (
            None,
            none(),
            parameter("security-opt", "no-new-privileges=false"),
            Some("--docker-allow-privileged"),
        ),
        (
            Some("privileged"),
            none(),
            parameter("privileged", "true"),
            Some("--docker-allow-privileged"),
        ),
        (
            Some("env,cap-add=NET_RAW"),
            none(),
            parameter("cap-add", "NET_RAW"),
            None,
        ),
        (
            Some("env,cap-add=NET_RAW"),
            none(),
            parameter("cap-add", "ALL"),
            Some("'cap-add' is refused"),
        ),
        (
            Some(""),
            none(),
            parameter("env", "A=b"),
            Some("--docker-allowed-parameters"),
        ),
        (
            Some(""),
            joining,
            json!({"network": "USER"}),
            Some("'container:other'"),
        ),
    ] {
        let policy = DockerPolicy {
            refuses_privileged: true,
            limits_host_paths: true,
            parameters: allowed.map(|it| it.parse().expect("a good value")),
        };
        let task = task(none(), container, docker);
        match (
            for_task(&task, &ContainerSettings { policy, ..given() }),
            refusal,
        ) {
            (Ok(_), None) => {}
            (Err(why), Some(named)) if why.to_string().contains(named) => {}
            (outcome, _) => panic!("{allowed:?}, {:?}: {outcome:?}", task.container),
        }
    }
}
