//! Tests of the passwords that hold beside the routes of the published version.

use super::restores::{end_wait, restore_backup};
use super::routes::{
    HOST, PASSWORD, apply, document, judge, restored, routed, routers, running, start_newest, with,
};
use super::*;

/// The password and the number of servers of the router that gets `/admin`.
fn admin(cluster: &Fixture) -> (Option<String>, usize) {
    let http = document(cluster, false);
    let priority = |it: &&Value| {
        let length = it["rule"].as_str().unwrap().len() as u64;
        it["priority"].as_u64().unwrap_or(length)
    };
    let all = http["routers"].as_object().unwrap().values();
    let router = all.max_by_key(priority).unwrap();
    let mut middleware = &http["middlewares"][router["middlewares"][0].as_str().unwrap_or("")];
    if let Some(first) = middleware["chain"]["middlewares"][0].as_str() {
        middleware = &http["middlewares"][first];
    }
    let service = &http["services"][router["service"].as_str().unwrap()];
    (
        middleware["basicAuth"]["users"][0].as_str().map(Into::into),
        service["loadBalancer"]["servers"].as_array().unwrap().len(),
    )
}

fn guarded(n_servers: usize) -> (Option<String>, usize) {
    (Some("a:b".to_owned()), n_servers)
}

fn two(labels: &str) -> Value {
    with(routed("web", labels), "instances", json!(2))
}

#[test]
fn a_password_holds_until_the_instances_of_its_version_get_no_requests() {
    let protected = format!("{HOST}; {PASSWORD}");
    let chained = protected.replace("middlewares=staff", "middlewares=all")
        + "; middlewares.all.chain.middlewares=staff";
    for (old, new) in [
        (&protected, HOST.to_owned()),
        (&chained, HOST.to_owned()),
        (&protected, format!("{HOST}; routers.web.priority=500")),
        (
            &protected,
            protected.replace("routers.admin.middlewares=staff;", ""),
        ),
        (
            &protected,
            protected.replace("basicauth.users=a:b", "compress=true"),
        ),
    ] {
        for is_rollback in [false, true] {
            let mut cluster = running(&[two(&new)]);
            let first = cluster
                .catalog
                .app(&id("web"), &Unrestricted)
                .unwrap()
                .1
                .version;
            apply(&mut cluster, &[two(old)]);
            if is_rollback {
                start_newest(&mut cluster, "web");
                let version = json!({"version": first});
                judge(
                    &mut cluster,
                    &Request::UpdateApp(id("web"), version, UpdateMode::Patch),
                );
            } else {
                cluster.settle();
                apply(&mut cluster, &[two(&new)]);
                start_newest(&mut cluster, "web");
            }
            let (password, n_servers) = admin(&cluster);
            assert!(
                password.is_some() && n_servers >= 2,
                "{new}: {}",
                document(&cluster, false)
            );
            cluster.settle();
            assert_eq!(admin(&cluster), (None, 2), "{new}");
        }
    }
}

#[test]
fn the_password_of_a_rejected_canary_never_holds() {
    let version = |labels: &str| with(two(labels), "canary", json!({"instances": 1}));
    let mut cluster = running(&[version(HOST)]);
    apply(&mut cluster, &[version(&format!("{HOST}; {PASSWORD}"))]);
    cluster.settle();
    assert_eq!(routers(&cluster), ["web"]);
    apply(&mut cluster, &[with(version(HOST), "cmd", json!("third"))]);
    assert_eq!(routers(&cluster), ["web"]);
}

#[test]
fn a_path_that_moves_to_an_app_at_a_gate_keeps_its_password() {
    let api = |labels: &str| with(routed("api", labels), "canary", json!({"instances": 1}));
    let moved = [routed("web", HOST), api(PASSWORD)];
    for requests in [vec![&moved[..]], vec![&moved[1..], &moved[..1]]] {
        let mut cluster = running(&[routed("web", &format!("{HOST}; {PASSWORD}")), api("")]);
        for apps in requests {
            apply(&mut cluster, apps);
        }
        cluster.settle();
        assert_eq!(admin(&cluster), guarded(1));
        apply(&mut cluster, &[with(api(PASSWORD), "cmd", json!("again"))]);
        cluster.settle();
        assert_eq!(admin(&cluster), guarded(1));
        cluster.submit(&Request::Promote(id("api")), false).unwrap();
        cluster.settle();
        assert_eq!(routers(&cluster), ["admin", "web"]);
    }
}

#[test]
fn the_path_of_an_ended_orphan_stays_closed_until_it_is_applied_or_removed() {
    let again = Request::UpdateApps(json!([routed("guard", "")]), UpdateMode::Replace);
    for request in [Request::DeleteApp(id("guard")), again] {
        let mut cluster = restored(&[routed("web", HOST)], &[routed("guard", PASSWORD)]);
        cluster.report(&cluster.tasks("guard")[0], TaskState::Failed, None);
        assert_eq!(admin(&cluster), guarded(0));
        cluster.pass(60_000);
        // As after a restart of the master.
        cluster.catalog = Catalog::default();
        cluster.catalog.advance(&cluster.state);
        assert_eq!(admin(&cluster), guarded(0));
        let problems =
            regency_services::problems::list(&cluster.catalog, &Unrestricted, cluster.state.now());
        assert!(
            problems[0].message.contains("kept protected"),
            "{problems:?}"
        );
        judge(&mut cluster, &request);
        cluster.settle();
        assert_eq!(admin(&cluster), (None, 1));
    }
}

#[test]
fn an_ended_orphan_whose_middleware_is_gone_closes_its_path() {
    let (router, middleware) = PASSWORD.rsplit_once(';').unwrap();
    let orphans = [routed("auth", middleware), routed("guard", router)];
    let mut cluster = restored(&[routed("web", HOST)], &orphans);
    for name in ["auth", "guard"] {
        cluster.report(&cluster.tasks(name)[0], TaskState::Failed, None);
        cluster.pass(60_000);
        assert_eq!(admin(&cluster), (None, 0));
    }
}

#[test]
fn a_canary_that_was_promoted_after_the_backup_keeps_its_password() {
    let version = |labels: &str| with(routed("web", labels), "canary", json!({"instances": 1}));
    let mut cluster = running(&[version(HOST)]);
    apply(&mut cluster, &[version(&format!("{HOST}; {PASSWORD}"))]);
    cluster.settle();
    let backup = cluster.state.clone();
    cluster.submit(&Request::Promote(id("web")), false).unwrap();
    cluster.settle();
    restore_backup(&mut cluster, backup, |_| {});
    end_wait(&mut cluster);
    cluster.settle();
    assert_eq!(admin(&cluster), guarded(2));
}
