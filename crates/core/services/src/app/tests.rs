//! Tests of parsing app definitions: validation errors, deprecated fields, normalization, ports, upgrade bounds.

use serde_json::{Value, json};

use super::upgrade_strategy::UpgradeBounds;
use super::*;
use crate::{Error, task_info};

fn app(mut body: Value) -> Result<App, Error> {
    if body.get("container").is_none() && body.get("cmd").is_none() {
        body["cmd"] = "sleep 1".into();
    }
    let id = PathId::new("/shop/web").unwrap();
    read(
        &id,
        &id.parent(),
        &body,
        None,
        Defaults {
            role: "*",
            network: None,
        },
        &mut Default::default(),
    )
}

#[test]
fn each_mistake_is_refused_with_its_path() {
    let volume =
        |volume: Value| json!({"container": {"docker": {"image": "db"}, "volumes": [volume]}});
    for (body, status, path, words) in [
        (json!({"cpus": "1"}), 400, "/cpus", "expected a number"),
        (json!({"instances": 1.5}), 400, "/instances", "whole number"),
        (json!({"env": {"N": 1}}), 400, "/env/N", "string"),
        (json!({"ports": [70000]}), 400, "/ports(0)", "65535"),
        (
            json!({"healthChecks": [{"protocol": "UDP"}]}),
            400,
            "/healthChecks(0)/protocol",
            "MESOS_TCP",
        ),
        (
            json!({"unreachableStrategy": "off"}),
            400,
            "/unreachableStrategy",
            "\"disabled\"",
        ),
        (json!({"mem": -1}), 422, "/mem", "got -1"),
        (json!({"cmd": ""}), 422, "/", "needs 'cmd'"),
        (json!({"args": ["x"]}), 422, "/", "both"),
        (
            json!({"healthCheck": {}}),
            422,
            "/healthCheck",
            "'healthChecks'",
        ),
        (
            json!({"healthChecks": [{"interval_seconds": 1}]}),
            422,
            "/healthChecks(0)/interval_seconds",
            "'intervalSeconds'",
        ),
        (
            json!({"healthChecks": [{"portIndex": 1}]}),
            422,
            "/healthChecks(0)/portIndex",
            "1 port",
        ),
        (
            json!({"readinessChecks": [{}]}),
            422,
            "/readinessChecks(0)/portName",
            "http-api",
        ),
        (
            json!({"constraints": [["rack", "LIKE", "a)(b"]]}),
            422,
            "/constraints(0)",
            "a)(b",
        ),
        (
            json!({"constraints": [["rack", "MAX_PER", 0]]}),
            422,
            "/constraints(0)",
            "1 or more",
        ),
        (
            json!({"dependencies": ["../../db"]}),
            422,
            "/dependencies(0)",
            "root",
        ),
        (
            json!({"ports": [80, 80]}),
            422,
            "/portDefinitions(1)",
            "twice",
        ),
        (
            json!({"acceptedResourceRoles": ["edge"]}),
            422,
            "/acceptedResourceRoles",
            "set 'role'",
        ),
        (
            json!({"labels": {"regency.service.app": "/db"}}),
            422,
            "/labels/regency.service.app",
            "reserved",
        ),
        (
            json!({"ipAddress": {}}),
            422,
            "/networks(0)/name",
            "--default-network-name",
        ),
        (
            json!({"instances": 2, "labels": {"MARATHON_SINGLE_INSTANCE_APP": "true"}}),
            422,
            "/instances",
            "expected 0 or 1",
        ),
        (
            json!({"env": {"KEY": {"secret": "s"}}, "secrets": {"t": {"source": "s"}}}),
            422,
            "/env/KEY/secret",
            "does not declare",
        ),
        (
            json!({"cmd": "x".repeat(300_000)}),
            422,
            "/",
            "the limit is",
        ),
        (
            volume(json!({"containerPath": "/d", "external": {"name": "v"}})),
            422,
            "/container/volumes(0)/external/options",
            "dvdi/driver",
        ),
        (
            volume(json!({"containerPath": "d", "persistent": {"size": 1}})),
            422,
            "/role",
            "other than '*'",
        ),
    ] {
        let error = app(body).expect_err(path);
        let detail = &error.body()["details"][0];
        assert_eq!(
            (error.status(), &detail["path"]),
            (status, &json!(path)),
            "{detail}"
        );
        assert!(
            detail["errors"][0].as_str().unwrap().contains(words),
            "{detail}"
        );
    }
}

#[test]
fn older_fields_mean_the_same_as_newer_ones() {
    let mappings = json!([{"containerPort": 80}]);
    let older = json!({
        "uris": ["file:///a.tgz"], "ports": [10001], "storeUrls": [], "args": null, "instances": 2.0,
        "container": {"docker": {"image": "web", "network": "BRIDGE", "portMappings": mappings}},
    });
    let newer = json!({
        "fetch": [{"uri": "file:///a.tgz"}], "networks": [{"mode": "container/bridge"}], "instances": 2,
        "container": {"docker": {"image": "web"}, "portMappings": mappings},
    });
    assert_eq!(app(older).unwrap(), app(newer).unwrap());
}

#[test]
fn definitions_are_normalized_as_in_marathon() {
    let docker = |network: &str, mappings: Value| json!({"docker": {"image": "web", "network": network, "portMappings": mappings}});
    let one = json!([{"containerPort": 80, "protocol": "TCP"}]);
    for (body, pointer, expected) in [
        (
            json!({"container": docker("bridge", one.clone())}),
            "/container/portMappings/0/protocol",
            json!("tcp"),
        ),
        (
            json!({"container": docker("host", one.clone())}),
            "/container/portMappings",
            Value::Null,
        ),
        (
            json!({"container": docker("BRIDGE", one), "ports": [0, 0]}),
            "/container/portMappings/1/hostPort",
            json!(0),
        ),
        (
            json!({"constraints": [["hostname", "unique"]]}),
            "/constraints/0/1",
            json!("UNIQUE"),
        ),
        (
            json!({"healthChecks": [{}, {"protocol": "mesos_tcp", "ipProtocol": "ipv6"}]}),
            "/healthChecks/1/ipProtocol",
            json!("IPv6"),
        ),
        (
            json!({"ipAddress": {"networkName": "blue", "labels": {"a": "b"}}}),
            "/networks",
            json!([{"mode": "container", "name": "blue", "labels": {"a": "b"}}]),
        ),
    ] {
        let json = json!(app(body).unwrap());
        assert_eq!(
            json.pointer(pointer).unwrap_or_default(),
            &expected,
            "{pointer}"
        );
    }
}

#[test]
fn an_app_that_was_read_can_be_sent_back() {
    let first = app(json!({
        "dependencies": ["db"], "healthChecks": [{"ignoreHttp1xx": false}], "unreachableStrategy": "disabled",
        "resourceLimits": {"cpus": "unlimited", "mem": 256},
    }))
    .unwrap();
    assert_eq!(first.dependencies[0].as_str(), "/shop/db");
    let definition = crate::Definition {
        app: first.clone(),
        ..Default::default()
    };
    let service = crate::Service::new(first.id.clone());
    let embed = crate::view::app::Embed::from_parameters(
        ["tasks", "readiness", "taskStats"].into_iter(),
        Default::default(),
    );
    assert_eq!(
        app(crate::view::app::status(
            &crate::Catalog::default(),
            &service,
            &definition,
            embed
        )),
        Ok(first)
    );
}

#[test]
fn on_a_bridge_the_port_of_the_container_is_mapped_and_checked() {
    let app = app(json!({
        "args": ["-v"], "networks": [{"mode": "container/bridge"}], "healthChecks": [{"protocol": "TCP"}],
        "container": {"docker": {"image": "dns"}, "portMappings": [{"containerPort": 53, "protocol": "udp,tcp"}]},
    }));
    let task = task_info::sample(&app.unwrap());
    let mappings = task.container.unwrap().docker.unwrap().port_mappings;
    let mappings: Vec<_> = mappings
        .iter()
        .map(|it| (it.host_port, it.container_port, it.protocol()))
        .collect();
    assert_eq!(mappings, [(65535, 53, "udp"), (65535, 53, "tcp")]);
    assert_eq!(task.health_check.unwrap().tcp.unwrap().port, 53);
    let command = task.command.unwrap();
    assert_eq!(
        (command.shell, command.value, command.arguments),
        (Some(false), None, vec!["-v".into()])
    );
}

#[test]
fn an_empty_command_does_not_replace_an_http_check() {
    let with = |protocol: &str| {
        app(json!({"healthChecks": [{"protocol": protocol, "command": {"value": ""}}]}))
    };
    let check = task_info::sample(&with("HTTP").unwrap())
        .health_check
        .unwrap();
    assert!(check.http.is_some() && check.command.is_none());
    assert_eq!(with("COMMAND").unwrap_err().status(), 422);
}

#[test]
fn the_capacity_rule_rounds_to_the_safe_side_and_leaves_room_to_move() {
    for (instances, min, over, healthy_min, active_max) in [
        (5, 0.5, 0.5, 3, 7),
        (3, 1.0, 0.0, 3, 4),
        (100, 0.07, 0.29, 7, 129),
    ] {
        let strategy = json!({"minimumHealthCapacity": min, "maximumOverCapacity": over});
        let app = app(json!({"instances": instances, "upgradeStrategy": strategy})).unwrap();
        assert_eq!(
            app.upgrade_bounds(),
            UpgradeBounds {
                healthy_min,
                active_max
            }
        );
    }
}
