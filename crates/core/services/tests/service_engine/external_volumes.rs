//! Tests of external volumes: their translation, their owners, and that no two instances have one.

use regency_leader_core::registry::{RegistryLimits, forget_commands};
use regency_services::{Rights, RunAs, view};
use regency_wire::abilities::{self, Ability};
use regency_wire::v1::TaskInfo;
use regency_workload::Denial;

use super::*;

fn with_docker() -> Fixture {
    let mut cluster = Fixture::new(&["a", "b"]);
    for agent in Vec::from_iter(cluster.state.agents().cloned()) {
        let mut spec = agent.spec.clone();
        spec.abilities = abilities::to_names(&Ability::ALL.into());
        spec.set_docker_networks(&["bridge".to_owned()]);
        cluster.commit(Command::ReregisterAgent(ReregisterAgent {
            agent: agent.id.clone(),
            epoch: agent.epoch,
            boot: agent.boot,
            spec,
        }));
    }
    cluster
}

fn database(fields: Value) -> Value {
    let mut body = app(fields);
    let options = json!({"dvdi/driver": "rexray", "dvdi/size": "1", "dvdi/path": "a,\"b\""});
    let external = json!({"name": "orders", "provider": "dvdi", "size": 5, "options": options});
    body["container"] = json!({"docker": {"image": "db"}, "volumes": [{"containerPath": "/data", "external": external}]});
    body
}

fn put(id_text: &str, body: Value) -> Request {
    Request::UpdateApp(id(id_text), body, UpdateMode::Replace)
}

fn refusal(cluster: &mut Fixture, request: &Request) -> String {
    cluster
        .submit(request, true)
        .unwrap_err()
        .body()
        .to_string()
}

fn n_unended(cluster: &Fixture) -> usize {
    cluster.state.tasks().filter(|it| !it.is_terminal()).count()
}

/// A team that has only this role.
struct Team(&'static str);

impl Rights for Team {
    fn principal(&self) -> Option<&str> {
        Some(self.0)
    }

    fn may_view(&self, run_as: Option<&RunAs>) -> bool {
        run_as.is_some_and(|it| it.roles == [self.0])
    }

    fn authorize(&self, run_as: Option<&RunAs>) -> Result<(), Denial> {
        self.may_view(run_as)
            .then_some(())
            .ok_or(Denial("no".to_owned()))
    }
}

#[test]
fn the_task_names_driver_and_options() {
    let mut cluster = with_docker();
    cluster.put("db", database(json!({})));
    cluster.settle();
    let info = TaskInfo::decode(cluster.tasks("db")[0].info.to_bytes()).unwrap();
    let options = json!([{"key": "path", "value": "a,\"b\""}, {"key": "size", "value": "5"}]);
    assert_eq!(
        json!(info)["container"]["volumes"][0]["source"]["docker_volume"],
        json!({"driver": "rexray", "name": "orders", "driver_options": {"parameter": options}})
    );
    assert!(abilities::needed_by_task(&info).contains(&Ability::VolumeDrivers));
}

#[test]
fn a_bad_field_is_named() {
    for (field, value, message) in [
        ("name", json!("size=1,name=a"), "is 'size=1,name=a'"),
        ("provider", json!("csi"), "is 'csi'"),
        ("shared", json!(true), "has one user"),
        ("options", json!({}), "needs 'dvdi/driver'"),
        (
            "options",
            json!({"dvdi/driver": "a", "iops": "1"}),
            "has 'iops'",
        ),
    ] {
        let mut body = database(json!({}));
        body["container"]["volumes"][0]["external"][field] = value;
        let error = refusal(&mut with_docker(), &put("db", body));
        assert!(
            error.contains(&format!("/external/{field}")) && error.contains(message),
            "{error}"
        );
    }
    let mut body = database(json!({}));
    let volumes = body["container"]["volumes"].as_array_mut().unwrap();
    volumes[0]["containerPath"] = json!("data");
    volumes.push(json!({"containerPath": "/var/db", "hostPath": "data/db", "external": {}}));
    let error = refusal(&mut with_docker(), &put("db", body));
    assert!(error.contains("the hostPath 'data/db'"), "{error}");
}

#[test]
fn no_request_makes_a_second_user() {
    let mut cluster = with_docker();
    let both = json!([
        database(json!({"id": "one"})),
        database(json!({"id": "two"}))
    ]);
    let error = refusal(
        &mut cluster,
        &Request::UpdateApps(both, UpdateMode::Replace),
    );
    assert!(error.contains("/one and /two"), "{error}");
    cluster.put("shop/db", database(json!({})));
    cluster.settle();
    for (request, expected) in [
        (put("copy", database(json!({}))), "belongs to /shop/db"),
        (
            put("shop/db", database(json!({"instances": 2}))),
            "'orders'",
        ),
        (put("shop/db", database(json!({"canary": {}}))), "'orders'"),
        (
            Request::UpdateGroup(id("shop"), json!({"scaleBy": 2})),
            "'orders'",
        ),
        (Request::ReleaseVolume("orders".to_owned()), "/shop/db has"),
    ] {
        let error = refusal(&mut cluster, &request);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_name_keeps_its_owner_until_it_is_released() {
    let mut cluster = with_docker();
    cluster.put("db", database(json!({"role": "shop"})));
    cluster.settle();
    cluster
        .submit(&Request::DeleteApp(id("db")), false)
        .unwrap();
    let release = Request::ReleaseVolume("orders".to_owned());
    assert!(refusal(&mut cluster, &release).contains("wait for its end"));
    cluster.settle();
    let list = view::volume::list(&cluster.catalog, &cluster.state, &Unrestricted, &|_| true);
    assert!(matches!(&list.external[..], [it] if !it.is_defined && it.hostname.is_none()));

    let takeover = put("db", database(json!({"role": "bank"})));
    let by_bank = |cluster: &mut Fixture, request: &Request| {
        let cx = Context {
            rights: &Team("bank"),
            ..context(cluster.now, WallTime(0))
        };
        cluster.submit_with(request, cx).map(drop)
    };
    let error = by_bank(&mut cluster, &takeover).unwrap_err().to_string();
    assert!(error.contains("an app that you may not see"), "{error}");
    assert_eq!(by_bank(&mut cluster, &release).unwrap_err().status(), 404);
    cluster.submit(&release, false).unwrap();
    by_bank(&mut cluster, &takeover).unwrap();
}

#[test]
fn nothing_starts_while_an_unreachable_instance_may_have_the_volume() {
    let times = json!({"inactiveAfterSeconds": 1, "expungeAfterSeconds": 2});
    let version = |cmd: &str| database(json!({"cmd": cmd, "unreachableStrategy": times}));
    let mut cluster = with_docker();
    cluster.put("db", version("first"));
    cluster.settle();
    let agent = cluster.tasks("db")[0].agent.clone();
    cluster.lose(&agent);
    for request in [
        put("db", version("first")),
        put("db", version("second")),
        Request::DeleteApp(id("db")),
        put("db", version("third")),
    ] {
        cluster.submit(&request, true).unwrap();
        cluster.pass(60_000);
        assert_eq!(n_unended(&cluster), 1, "{request:?}");
    }
    let limits = RegistryLimits {
        max_age: DurationMs(0),
        max_count: 0,
    };
    assert_eq!(forget_commands(&cluster.state, cluster.now, limits), []);
    partitions::reregister(&mut cluster, &agent);
    cluster.pass(10_000);
    cluster.settle();
    let info = TaskInfo::decode(cluster.tasks("db")[0].info.to_bytes()).unwrap();
    assert_eq!(
        (n_unended(&cluster), info.command.unwrap().value()),
        (1, "third")
    );
}

#[test]
fn after_a_restore_a_volume_belongs_to_the_app_that_has_it() {
    for backup_has_other_owner in [false, true] {
        let mut cluster = with_docker();
        if backup_has_other_owner {
            cluster.put("old", database(json!({"instances": 0})));
            cluster.settle();
        }
        let backup = cluster.state.clone();
        if backup_has_other_owner {
            cluster
                .submit(&Request::DeleteApp(id("old")), false)
                .unwrap();
            cluster
                .submit(&Request::ReleaseVolume("orders".to_owned()), false)
                .unwrap();
        }
        cluster.put("new", database(json!({})));
        cluster.settle();
        restores::restore_backup(&mut cluster, backup, |_| {});
        cluster.pass(600_000);
        let list = view::volume::list(&cluster.catalog, &cluster.state, &Unrestricted, &|_| true);
        assert_eq!(list.external[0].app.as_deref(), Some("/new"));
        cluster
            .submit(&Request::DeleteApp(id("new")), false)
            .unwrap();
        cluster.settle();
        assert!(
            refusal(&mut cluster, &put("old", database(json!({})))).contains("belongs to /new")
        );
        cluster.put("new", database(json!({})));
    }
}

#[test]
fn an_app_starts_only_on_a_volume_that_is_its_own_and_free() {
    let mut cluster = with_docker();
    cluster.put("db", database(json!({})));
    cluster.settle();
    let give_to = |cluster: &mut Fixture, app: &str| {
        let key = "services/external/orders".to_owned();
        let owner = json!({"app": app, "user": "root", "role": "*"});
        let writes = vec![regency_workload::document::put(
            &cluster.state,
            key,
            &owner,
            None,
        )];
        cluster.commit(Command::WriteDocuments(WriteDocuments { writes }));
        cluster.pass(60_000);
    };
    give_to(&mut cluster, "/copy");
    cluster.put("copy", database(json!({})));
    cluster.pass(60_000);
    assert!(
        cluster
            .reason()
            .to_string()
            .contains("still has its external volume")
    );
    give_to(&mut cluster, "/db");
    cluster
        .submit(&Request::DeleteApp(id("db")), false)
        .unwrap();
    cluster.settle();
    assert_eq!(n_unended(&cluster), 0);
    give_to(&mut cluster, "/copy");
    assert_eq!(cluster.tasks("copy").len(), 1);
}

#[test]
fn a_change_warns_of_what_will_not_work() {
    let mut cluster = with_docker();
    cluster.put("db", database(json!({})));
    let mut body = database(json!({
        "networks": [{"mode": "container", "name": "dcos"}],
        "labels": {"DCOS_SERVICE_PORT_INDEX": "0"},
        "unreachableStrategy": {"inactiveAfterSeconds": 1, "expungeAfterSeconds": 2},
    }));
    body["container"]["volumes"][0]["external"]["size"] = json!(6);
    body["container"]["volumes"][0]["external"]["options"] = json!({"dvdi/driver": "local"});
    let before = cluster.catalog.clone();
    let deployment = cluster.submit(&put("db", body), true).unwrap();
    let warnings = cluster
        .catalog
        .request_warnings(&before, &deployment, &Unrestricted);
    let expected = [
        "Admin Router",
        "network 'dcos'",
        "'orders' change",
        "empty on each further agent",
        "unreachableStrategy",
    ];
    assert_eq!(warnings.len(), expected.len(), "{warnings:?}");
    for (warning, part) in warnings.iter().zip(expected) {
        assert!(warning.contains(part), "{warning}");
    }
}
