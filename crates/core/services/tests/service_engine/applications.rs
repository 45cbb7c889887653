//! Tests of the field `application`, of pruning, and of what a request may expect.

use regency_api::volumes::VolumeState;
use regency_services::request::{PrunedApps, RollbackScope};

use super::discovery::with_discovery;
use super::volumes::{database, volumes};
use super::*;

fn update(app: &str, body: Value) -> Request {
    Request::UpdateApp(id(app), body, UpdateMode::Replace)
}

fn prune(application: &str, apps: &[&str]) -> Request {
    Request::Prune(PrunedApps {
        application: application.to_owned(),
        apps: apps.iter().map(|it| id(it)).collect(),
    })
}

fn owner(cluster: &Fixture, app: &str) -> Option<String> {
    let (_, definition) = cluster.catalog.app(&id(app), &Unrestricted).unwrap();
    definition.app.application.clone()
}

fn release(cluster: &mut Fixture, body: Value) {
    cluster.put("web", app(body));
    cluster.settle();
}

#[test]
fn joining_restarts_nothing_and_outlasts_marathon_clients_and_rollbacks() {
    let mut cluster = Fixture::new(&["a", "b"]);
    release(&mut cluster, json!({"cmd": "first"}));
    let before = cluster.tasks("web");
    release(&mut cluster, json!({"cmd": "first", "application": "old"}));
    assert_eq!(cluster.tasks("web"), before);

    let takeover = update("web", app(json!({"cmd": "second", "application": "shop"})));
    let refusal = cluster.submit(&takeover, false).unwrap_err();
    assert!(
        refusal
            .to_string()
            .contains("belongs to the application 'old'"),
        "{refusal}"
    );
    cluster.submit(&takeover, true).unwrap();
    cluster.settle();
    cluster
        .submit(
            &Request::RollBackApp(id("web"), RollbackScope::Usual),
            false,
        )
        .unwrap();
    cluster.settle();
    assert_eq!(owner(&cluster, "web").as_deref(), Some("shop"));

    release(&mut cluster, json!({"cmd": "third"}));
    assert_eq!(owner(&cluster, "web").as_deref(), Some("shop"));
    release(&mut cluster, json!({"cmd": "third", "application": null}));
    assert_eq!(owner(&cluster, "web"), None);
}

#[test]
fn pruning_removes_only_members_and_keeps_their_volumes() {
    let mut cluster = Fixture::new(&["a", "b"]);
    cluster.put("db", database(json!({"application": "shop"})));
    cluster.put("bank", app(json!({"application": "bank"})));
    cluster.put("manual", app(json!({})));
    let (volume, _) = volumes(&mut cluster).remove(0);
    for other in ["bank", "manual"] {
        let refusal = cluster
            .submit(&prune("shop", &["db", other]), true)
            .unwrap_err();
        assert!(refusal.to_string().contains("does not belong"), "{refusal}");
    }
    cluster
        .submit(&prune("shop", &["db", "gone"]), false)
        .unwrap();
    assert_eq!(volumes(&mut cluster), [(volume, VolumeState::Orphan)]);
    assert_eq!(cluster.catalog.apps(&Unrestricted).count(), 2);
}

#[test]
fn expectations_cover_the_apps_that_a_request_names_or_deletes_and_no_others() {
    let mut cluster = Fixture::new(&["a"]);
    cluster.put("shop/web", app(json!({"application": "test"})));
    cluster.put("bank", app(json!({})));
    cluster.settle();
    let catalog = &cluster.catalog;
    let request = Request::UpdateGroup(id("shop"), json!({"apps": [app(json!({"id": "api"}))]}));
    let plan = request
        .plan(catalog, context(cluster.now, cluster.state.wall()))
        .unwrap();
    assert_eq!(catalog.check_application(&plan.deployment, "test"), Ok(()));
    assert!(catalog.check_application(&plan.deployment, "prod").is_err());
    for (expected, status) in [
        ("/shop/web=1", None),
        ("shop/api=0", None),
        ("shop/api=1", Some(409)),
        ("bank=1", Some(422)),
        ("1", Some(422)),
    ] {
        let result = request.check_version(catalog, &plan.deployment, expected);
        assert_eq!(result.err().map(|it| it.status()), status, "{expected}");
    }
}

#[test]
fn a_later_apply_is_remembered_for_as_long_as_the_earlier_one() {
    let mut cluster = Fixture::new(&["a"]);
    let too_large = update("web", app(json!({"application": "shop", "cpus": 999})));
    let [first, second] = [(); 2].map(|()| cluster.submit(&too_large, false).unwrap().version);
    for _ in 0..3 {
        cluster.run();
        cluster.pass(100_000);
    }
    let check = |version| {
        cluster
            .catalog
            .check_last_apply(&format!("shop@{version}"), &Unrestricted)
    };
    assert!(matches!(check(first), Err(Error::Conflict(_))));
    assert_eq!(check(second), Ok(()));
}

#[test]
fn pruning_is_refused_for_a_running_caller() {
    let mut cluster = with_discovery();
    cluster.put(
        "db",
        app(json!({"application": "shop", "portDefinitions": [{"name": "pg"}]})),
    );
    cluster.put("web", app(json!({"upstreams": {"DB": "/db:pg"}})));
    cluster.settle();
    let before = cluster.catalog.clone();
    cluster.submit(&prune("shop", &["db"]), false).unwrap();
    let reason = cluster
        .catalog
        .pruning_refusal(&before, &id("db"), &Unrestricted);
    assert!(reason.unwrap().contains("cuts off /web"));
}

#[test]
fn a_key_of_the_user_that_can_name_no_application_is_ignored() {
    let mut cluster = Fixture::new(&["a"]);
    cluster.put("web", app(json!({"application": "shop"})));
    cluster.settle();
    for own in [json!("My Shop!"), json!({"team": "a"}), json!(7)] {
        cluster.put("web", json!({"application": own}));
        let (_, definition) = cluster.catalog.app(&id("web"), &Unrestricted).unwrap();
        assert_eq!(definition.app.application.as_deref(), Some("shop"));
    }
}
