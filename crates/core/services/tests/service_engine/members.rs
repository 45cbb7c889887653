//! Tests of the validation and the launch of `files`, `init` and `sidecars`.

use regency_services::app::{App, Defaults, with_defaults};
use regency_wire::abilities::{self, Ability};
use regency_wire::v1::TaskInfo;
use regency_wire::validate::extension::validate_extension;

use super::*;

fn read(mut body: Value) -> Result<App, Error> {
    body["cmd"] = "true".into();
    with_defaults(
        &id("/web"),
        &body,
        Defaults {
            role: "*",
            network: None,
        },
    )
}

fn assert_refusal(body: Value, path: &str, message: &str) {
    let Err(Error::Invalid(fields)) = read(body) else {
        panic!("not refused: {path} {message}");
    };
    assert_eq!(fields[0].path, path);
    assert!(fields[0].message.contains(message), "{fields:?}");
}

#[test]
fn a_bad_path_of_a_file_is_named() {
    for (path, message) in [
        ("a/../../b", "could leave"),
        ("/etc/a", "is absolute"),
        (".", "must name a file"),
        ("./stdout.1", "is used by the agent"),
        ("conf//a", "clashes with the file"),
        ("conf", "clashes with the file"),
        ("key", "clashes with the volume"),
    ] {
        let body = json!({
            "files": [{"path": "conf/a", "text": ""}, {"path": path, "text": ""}],
            "container": {"type": "MESOS", "volumes": [{"containerPath": "key", "secret": "key"}]}});
        assert_refusal(body, "/files(1)/path", &format!("'{path}' {message}"));
    }
}

#[test]
fn texts_have_limits_and_known_variables() {
    let file = |text: &str| json!({"path": "a", "text": text, "expand": true});
    let body = |text: &str| json!({"files": [file(text)], "upstreams": {"DB": "/db:pg"}});
    read(body(
        "${PORT0} ${DB_HOST} ${REGENCY_SHARED} $${A} $A ${A:-b} é${",
    ))
    .unwrap();
    assert_refusal(
        body("\n${PORT7}"),
        "/files(0)/text",
        "${PORT7} in its line 2",
    );
    assert_refusal(body(&"x".repeat(300_000)), "/files(0)/text", "300000 bytes");
    assert_refusal(json!({"files": vec![file(""); 33]}), "/files", "has 33");
}

#[test]
fn a_bad_member_is_named() {
    let step = json!({"name": "step", "cmd": "true"});
    for (field, value, path, message) in [
        ("name", json!("step"), "/name", "used twice"),
        ("name", json!("../a"), "/name", "'../a'"),
        ("cmd", json!(null), "", "needs 'cmd'"),
        ("args", json!(["a"]), "", "both"),
        ("mem", json!(-1), "/mem", "got -1"),
        ("image", json!("-v"), "/image", "'-v'"),
    ] {
        let mut body = json!({"init": [step], "sidecars": [{"name": "side", "cmd": "true"}]});
        body["sidecars"][0][field] = value;
        assert_refusal(body, &format!("/sidecars(0){path}"), message);
    }
    let body = json!({"init": [step], "networks": [{"mode": "container/bridge"}]});
    assert_refusal(body, "/networks(0)/mode", "container/bridge");
}

#[test]
fn the_secrets_of_members_need_rights() {
    let step = json!({"name": "a", "cmd": "true", "env": {"KEY": {"secret": "shop/key"}}});
    assert_eq!(
        read(json!({"init": [step]})).unwrap().run_as().secrets,
        ["shop/key"]
    );
}

#[test]
fn an_instance_is_one_task_on_an_agent_with_the_abilities() {
    let mut fixture = Fixture::new(&["a1"]);
    fixture.put(
        "/web",
        app(json!({
            "resourceLimits": {"mem": 20}, "files": [{"path": "a", "text": "a"}],
            "init": [{"name": "step", "cmd": "true", "cpus": 2}],
            "sidecars": [{"name": "side", "image": "proxy"}]})),
    );
    fixture.run();
    assert!(fixture.tasks("web").is_empty());
    let reason = fixture.reason().to_string();
    assert!(reason.contains("a newer release"), "{reason}");

    let mut spec = fixture.state.agents().next().unwrap().spec.clone();
    spec.address = "a2:5051".to_owned();
    spec.abilities = abilities::to_names(&Ability::ALL.into());
    fixture.commit(Command::RegisterAgent(RegisterAgent {
        epoch: AgentEpoch(2),
        boot: BootId(2),
        spec,
    }));
    fixture.attached = fixture.state.agents().map(|it| it.id.clone()).collect();
    fixture.pass(10_000);
    let task = fixture.tasks("web").remove(0);
    assert_eq!(
        ["cpus", "mem"].map(|it| task.resources.scalar(it).to_f64()),
        [2.0, 42.0]
    );
    let info = TaskInfo::decode(task.info.to_bytes()).unwrap();
    validate_extension(&info, false).unwrap();
    assert_eq!(info.members().len(), 2);
    assert_eq!(info.limits["mem"].value, 52.0);
}
