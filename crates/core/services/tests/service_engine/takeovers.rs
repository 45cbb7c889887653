//! Tests of requests that arrive while a deployment waits only for the default uptime.

use regency_scripted::job_engine::Principal;
use regency_services::auto_rollback;

use super::*;

fn unchecked(name: &str) -> Value {
    app(json!({"id": name, "instances": 2, "healthChecks": []}))
}

/// Sends changes of apps without force, and lets the new instances run.
fn update(cluster: &mut Fixture, apps: Value) -> Result<Deployment, Error> {
    let deployment = cluster.submit(&Request::UpdateApps(apps, UpdateMode::Merge), false)?;
    cluster.settle();
    Ok(deployment)
}

fn scale_web(cluster: &mut Fixture, instances: u32) -> Result<Deployment, Error> {
    update(cluster, json!([{"id": "web", "instances": instances}]))
}

fn roll_back(cluster: &mut Fixture, deployment: &Deployment) -> Result<Deployment, Error> {
    cluster.submit(&Request::RollBack(deployment.id.clone()), false)
}

fn pass_uptime(cluster: &mut Fixture) {
    cluster.pass(10_000);
    cluster.settle();
}

/// The field `result` of a deployment, which is null while it runs.
fn result(cluster: &Fixture, deployment: &Deployment) -> Value {
    let stored = cluster
        .catalog
        .deployment(&deployment.id, &Unrestricted)
        .unwrap();
    regency_services::view::deployment::status(&cluster.catalog, stored)["result"].take()
}

fn command(cluster: &Fixture, name: &str) -> Value {
    json!(cluster.catalog.app(&id(name), &Unrestricted).unwrap().1.app)["cmd"].take()
}

/// The apps `db` and `web`, in the warm-up of their common upgrade.
fn upgrading() -> (Fixture, Deployment) {
    let mut cluster = Fixture::new(&["a"]);
    update(&mut cluster, json!([unchecked("db"), unchecked("web")])).unwrap();
    pass_uptime(&mut cluster);
    let labels = json!({"REGENCY_ROLLBACK_AFTER_SECONDS": "60"});
    let apps = json!([{"id": "db", "cmd": "new"}, {"id": "web", "cmd": "new", "labels": labels}]);
    let upgrade = update(&mut cluster, apps).unwrap();
    (cluster, upgrade)
}

#[test]
fn an_app_is_scaled_once_its_tasks_run_and_is_deployed_only_after_their_uptime() {
    for instances in [1, 3] {
        let mut cluster = Fixture::new(&["a"]);
        let creation = cluster.put("web", unchecked("web"));
        cluster.run();
        assert_eq!(
            scale_web(&mut cluster, instances),
            Err(Error::Locked(vec![creation.id.clone()]))
        );
        cluster.settle();
        let scaling = scale_web(&mut cluster, instances).unwrap();
        let results = |cluster: &Fixture| [&creation, &scaling].map(|it| result(cluster, it));
        assert_eq!(results(&cluster), [Value::Null, Value::Null]);
        pass_uptime(&mut cluster);
        assert_eq!(results(&cluster), ["succeeded", "succeeded"]);
        assert_eq!(cluster.tasks("web").len(), instances as usize);
    }
}

#[test]
fn an_uptime_that_the_app_sets_holds_the_lock() {
    let mut cluster = Fixture::new(&["a"]);
    let mut web = unchecked("web");
    web["labels"] = json!({"REGENCY_MIN_UPTIME_SECONDS": "5"});
    let creation = update(&mut cluster, json!([web])).unwrap();
    assert_eq!(
        scale_web(&mut cluster, 3),
        Err(Error::Locked(vec![creation.id]))
    );
}

#[test]
fn the_rollback_target_passes_through_more_takeovers_than_versions_are_kept() {
    let (mut cluster, upgrade) = upgrading();
    let scalings: Vec<_> = (3..10)
        .map(|n| scale_web(&mut cluster, n).unwrap())
        .collect();
    // A new master reads the documents in another order than they were written in.
    cluster.catalog = Catalog::from_state(&cluster.state);
    cluster.engine = Engine::new(1);
    cluster.run();
    let refusal = roll_back(&mut cluster, &scalings[0]).unwrap_err();
    assert_eq!(refusal.status(), 409);
    assert!(
        refusal.to_string().contains(&scalings.last().unwrap().id),
        "{refusal}"
    );
    roll_back(&mut cluster, scalings.last().unwrap()).unwrap();
    assert_eq!(
        ["db", "web"].map(|it| command(&cluster, it)),
        ["new", "serve"]
    );
    pass_uptime(&mut cluster);
    let outcome = result(&cluster, &upgrade).to_string();
    assert!(outcome.contains("rolled back"), "{outcome}");
    assert!(!cluster.is_deploying());
}

#[test]
fn the_earlier_deployment_rolls_back_only_the_apps_that_it_kept() {
    let (mut cluster, upgrade) = upgrading();
    let scaling = scale_web(&mut cluster, 3).unwrap();
    roll_back(&mut cluster, &upgrade).unwrap();
    assert_eq!(
        ["db", "web"].map(|it| command(&cluster, it)),
        ["serve", "new"]
    );
    pass_uptime(&mut cluster);
    assert_eq!(result(&cluster, &scaling), "succeeded");
}

#[test]
fn an_upgrade_that_was_taken_over_is_still_rolled_back_automatically() {
    let (mut cluster, _) = upgrading();
    let apps = json!([{"id": "db", "instances": 3}, {"id": "web", "instances": 100}]);
    let scaling = update(&mut cluster, apps).unwrap();
    cluster.pass(60_000);
    let due = auto_rollback::due(&cluster.catalog, cluster.now, WallTime(cluster.now.0));
    assert_eq!(
        Vec::from_iter(due.map(|it| (it.failed.id.clone(), it.request))),
        [(
            scaling.id,
            Request::RollBackApp(
                id("web"),
                regency_services::request::RollbackScope::Deployment
            )
        )]
    );
}

#[test]
fn an_automatic_rollback_is_in_the_name_of_the_principal_that_upgraded() {
    let (mut cluster, _) = upgrading();
    pass_uptime(&mut cluster);
    for (principal, fields) in [
        ("release", json!({"cmd": "newer"})),
        ("scaler", json!({"instances": 100})),
    ] {
        let request = Request::UpdateApp(id("web"), fields, UpdateMode::Merge);
        let as_principal = Context {
            force: false,
            rights: &Principal(principal),
            ..context(cluster.now, WallTime(0))
        };
        cluster.submit_with(&request, as_principal).unwrap();
        cluster.settle();
    }
    cluster.pass(60_000);
    let due = auto_rollback::due(&cluster.catalog, cluster.now, WallTime(cluster.now.0));
    assert_eq!(Vec::from_iter(due.map(|it| it.author)), [Some("release")]);
}

#[test]
fn undoing_the_scaling_of_a_new_app_does_not_delete_it() {
    let mut cluster = Fixture::new(&["a"]);
    update(&mut cluster, json!([unchecked("web")])).unwrap();
    let scaling = scale_web(&mut cluster, 3).unwrap();
    roll_back(&mut cluster, &scaling).unwrap();
    pass_uptime(&mut cluster);
    assert_eq!(cluster.tasks("web").len(), 2);
}

#[test]
fn undoing_an_upgrade_keeps_the_scalings_that_it_took_over() {
    for counts in [&[4][..], &[3, 4]] {
        let mut cluster = Fixture::new(&["a"]);
        update(&mut cluster, json!([unchecked("web")])).unwrap();
        pass_uptime(&mut cluster);
        for &count in counts {
            scale_web(&mut cluster, count).unwrap();
        }
        let upgrade = update(&mut cluster, json!([{"id": "web", "cmd": "new"}])).unwrap();
        roll_back(&mut cluster, &upgrade).unwrap();
        pass_uptime(&mut cluster);
        assert_eq!(command(&cluster, "web"), "serve");
        assert_eq!(cluster.tasks("web").len(), 4, "{counts:?}");
    }
}

#[test]
fn apps_stop_in_the_reverse_order_of_the_deployment_that_they_were_taken_from() {
    let mut cluster = Fixture::new(&["a"]);
    let mut web = unchecked("shop/web");
    web["dependencies"] = json!(["/shop/db"]);
    update(&mut cluster, json!([unchecked("shop/db"), web])).unwrap();
    pass_uptime(&mut cluster);
    assert!(cluster.is_deploying());
    cluster
        .submit(&Request::DeleteGroup(id("shop")), false)
        .unwrap();
    cluster.settle();
    assert_eq!(
        (cluster.state.tasks().count(), cluster.is_deploying()),
        (0, false)
    );
}

#[test]
fn a_stalled_successor_does_not_keep_the_other_apps_in_a_deployment() {
    let mut cluster = Fixture::new(&["a"]);
    let creation = update(&mut cluster, json!([unchecked("db"), unchecked("web")])).unwrap();
    scale_web(&mut cluster, 100).unwrap();
    pass_uptime(&mut cluster);
    let (db, _) = cluster.catalog.app(&id("db"), &Unrestricted).unwrap();
    assert_eq!(db.deployment, None);
    assert_eq!(
        roll_back(&mut cluster, &creation).unwrap_err().status(),
        409
    );
}

#[test]
fn a_takeover_is_a_scaling_and_needs_no_room_below_the_limit_of_deployments() {
    let mut cluster = Fixture::new(&["a"]);
    update(&mut cluster, json!([unchecked("web")])).unwrap();
    let request = Request::UpdateApp(id("web"), json!({"instances": 3}), UpdateMode::Merge);
    let limited = Context {
        force: false,
        deployments_max: 1,
        ..context(cluster.now, WallTime(0))
    };
    let scaling = cluster.submit_with(&request, limited).unwrap();
    assert_eq!(scaling.changes[0].action, regency_services::Action::Scale);
}
