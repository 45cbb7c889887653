//! Tests of the routes that are published through upgrades and restores, and of the requests that would cut off traffic.

use regency_endpoints::Snapshot;
use regency_routing::traefik_document;
use regency_workload::{Denial, Rights, RunAs};

use super::discovery::with_discovery;
use super::restores::{end_wait, restore_backup};
use super::*;

pub(super) const HOST: &str = "routers.web.rule=Host(`shop`)";
pub(super) const PASSWORD: &str = "routers.admin.rule=Host(`shop`) && PathPrefix(`/admin`); routers.admin.middlewares=staff; \
    middlewares.staff.basicauth.users=a:b";

/// An app with two unnamed ports, and labels as `KEY=VALUE; ...` without their prefix `traefik.http.`.
pub(super) fn routed(name: &str, labels: &str) -> Value {
    let pairs = labels.split(';').filter_map(|it| it.trim().split_once('='));
    let labels: Value = pairs
        .map(|(key, value)| (format!("traefik.http.{key}"), value))
        .collect();
    app(
        json!({"id": name, "labels": labels, "portDefinitions": [{}, {}], "shutdownDelaySeconds": 0}),
    )
}

pub(super) fn with(mut app: Value, field: &str, value: Value) -> Value {
    app[field] = value;
    app
}

/// Traefik's configuration for HTTP.
pub(super) fn document(cluster: &Fixture, has_acls: bool) -> Value {
    let list = Snapshot::new(1, cluster.catalog.clone(), Vec::new(), has_acls, None).list();
    let endpoints_of = |app| {
        list.endpoints
            .iter()
            .filter(move |it| it.app.as_deref() == Some(app))
    };
    traefik_document(list.apps.iter(), endpoints_of)["http"].take()
}

pub(super) fn routers(cluster: &Fixture) -> Vec<String> {
    let all = document(cluster, false)["routers"].take();
    all.as_object()
        .into_iter()
        .flat_map(|it| it.keys().cloned())
        .collect()
}

/// Commits a request, and returns its refusal, if our commands would have got one, and its warnings.
pub(super) fn judge(cluster: &mut Fixture, request: &Request) -> (Option<String>, String) {
    let before = cluster.catalog.clone();
    let deployment = cluster.submit(request, true).unwrap();
    let after = &cluster.catalog;
    let refusal = deployment
        .scope
        .iter()
        .find_map(|it| after.refusal(&before, &deployment, it, &Unrestricted));
    (
        refusal,
        after
            .request_warnings(&before, &deployment, &Unrestricted)
            .join("\n"),
    )
}

pub(super) fn apply(cluster: &mut Fixture, apps: &[Value]) -> (Option<String>, String) {
    judge(
        cluster,
        &Request::UpdateApps(json!(apps), UpdateMode::Replace),
    )
}

pub(super) fn running(apps: &[Value]) -> Fixture {
    let mut cluster = with_discovery();
    apply(&mut cluster, apps);
    cluster.settle();
    cluster
}

pub(super) fn start_newest(cluster: &mut Fixture, name: &str) {
    cluster.run();
    cluster.report(
        &cluster.tasks(name).pop().unwrap(),
        TaskState::Running,
        Some(true),
    );
    cluster.run();
}

#[test]
fn each_instance_is_called_by_its_own_configuration() {
    let version = |service: &str, index, scheme, path| {
        let fields = [
            ("server.port", index),
            ("server.scheme", scheme),
            ("healthcheck.path", path),
        ];
        let labels =
            fields.map(|(key, value)| format!("; services.{service}.loadbalancer.{key}={value}"));
        with(
            routed("web", &format!("{HOST}{}", labels.concat())),
            "canary",
            json!({"instances": 1}),
        )
    };
    for new_service in ["old", "renamed"] {
        let mut cluster = running(&[version("old", "index:0", "http", "/a")]);
        apply(
            &mut cluster,
            &[version(new_service, "index:1", "https", "/b")],
        );
        let balancer = |cluster: &Fixture, name: &str| {
            document(cluster, false)["services"][name]["loadBalancer"].take()
        };
        assert_eq!(balancer(&cluster, "old")["healthCheck"]["path"], "/a");
        cluster.settle();
        let port = |n: usize, index: usize| {
            cluster
                .catalog
                .instance(&cluster.tasks("web")[n].key.task)
                .unwrap()
                .ports()[index]
        };
        let urls = [
            format!("http://10.0.0.1:{}", port(0, 0)),
            format!("https://10.0.0.1:{}", port(1, 1)),
        ];
        let both = json!({"servers": urls.map(|url| json!({"url": url}))});
        assert_eq!(balancer(&cluster, "old"), both);
        cluster.submit(&Request::Promote(id("web")), false).unwrap();
        assert_eq!(balancer(&cluster, new_service), both);
        cluster.settle();
        assert_eq!(balancer(&cluster, new_service)["healthCheck"]["path"], "/b");
    }
}

#[test]
fn routes_change_when_a_new_instance_serves_and_do_not_change_back() {
    let two = |labels: &str| with(routed("web", labels), "instances", json!(2));
    let mut cluster = running(&[two("routers.old.rule=Host(`old`)")]);
    apply(&mut cluster, &[two(PASSWORD)]);
    cluster.pass(60_000);
    assert_eq!(routers(&cluster), ["old"]);
    start_newest(&mut cluster, "web");
    assert_eq!(routers(&cluster), ["admin"]);
    cluster.report(
        &cluster.tasks("web").pop().unwrap(),
        TaskState::Failed,
        None,
    );
    cluster.run();
    apply(
        &mut cluster,
        &[with(
            two(PASSWORD),
            "beforeDeploy",
            json!({"cmd": "migrate"}),
        )],
    );
    cluster.run();
    assert_eq!(routers(&cluster), ["admin"]);
}

#[test]
fn apps_that_change_their_owner_or_a_middleware_together_keep_their_routes_throughout() {
    let both = |user: &str, middleware: &str| {
        let web = format!(
            "{HOST}; routers.web.middlewares={middleware}; middlewares.{middleware}.compress=true"
        );
        let api = format!(
            "routers.api.rule=Host(`shop`) && Path(`/api`); routers.api.middlewares={middleware}"
        );
        [routed("web", &web), routed("api", &api)].map(|it| with(it, "user", json!(user)))
    };
    for order in [["web", "api"], ["api", "web"]] {
        for next in [both("nobody", "zip"), both("root", "gzip")] {
            let mut cluster = running(&both("root", "zip"));
            assert_eq!(apply(&mut cluster, &next), (None, String::new()));
            for name in order {
                assert_eq!(routers(&cluster), ["api", "web"]);
                start_newest(&mut cluster, name);
            }
            assert_eq!(routers(&cluster), ["api", "web"]);
        }
    }
}

#[test]
fn a_label_that_costs_a_route_is_refused_and_a_host_that_is_given_up_is_warned_of() {
    let protected = format!("{HOST}; {PASSWORD}");
    let user = routed(
        "api",
        "routers.api.rule=Host(`api`); routers.api.middlewares=staff",
    );
    for (labels, refusal, warning) in [
        (
            protected.replace("basicauth.users", "basicauth.user"),
            Some("/admin"),
            "basicauth.user",
        ),
        (
            protected.replace("Host(`shop`);", "Host(shop;"),
            Some("Host(`shop`)"),
            "routers.web.rule",
        ),
        (HOST.to_owned(), Some("needed by /api"), "staff"),
        (
            format!("{protected}; routers.new.rule=Host(x"),
            None,
            "routers.new.rule",
        ),
        (
            protected.replace("`shop`", "`other`"),
            None,
            "no longer has a route for the host \"shop\"",
        ),
    ] {
        let mut cluster = running(&[routed("web", &protected), user.clone()]);
        let (refused, warnings) = apply(&mut cluster, &[routed("web", &labels)]);
        assert_eq!(
            refused.is_some(),
            refusal.is_some(),
            "{labels}: {refused:?}"
        );
        assert!(
            refused
                .unwrap_or_default()
                .contains(refusal.unwrap_or_default()),
            "{labels}"
        );
        assert!(warnings.contains(warning), "{labels}: {warnings}");
    }
}

#[test]
fn apps_that_exchange_their_hosts_lose_nothing() {
    let pair = |[one, two]: [&str; 2]| {
        [("a", one), ("b", two)].map(|(name, host)| {
            with(
                routed(name, &format!("routers.{name}.rule=Host(`{host}`)")),
                "role",
                json!(name),
            )
        })
    };
    let mut cluster = running(&pair(["x", "y"]));
    assert_eq!(
        apply(&mut cluster, &pair(["y", "x"])),
        (None, String::new())
    );
    assert_eq!(
        document(&cluster, false)["routers"]["a"]["rule"],
        "Host(`y`)"
    );
    assert_eq!(routers(&cluster), ["a", "b"]);
}

#[test]
fn a_promotion_is_refused_like_its_upgrade_but_no_scaling_restart_or_rollback() {
    let version = |labels| with(routed("web", labels), "canary", json!({"instances": 1}));
    let mut cluster = running(&[version(HOST)]);
    let broken = version("routers.web.rule=Host(x");
    assert!(
        apply(&mut cluster, std::slice::from_ref(&broken))
            .0
            .is_some()
    );
    let broken_version = cluster
        .catalog
        .app(&id("web"), &Unrestricted)
        .unwrap()
        .1
        .version;
    assert_eq!(
        apply(&mut cluster, &[with(broken, "instances", json!(2))]).0,
        None
    );
    cluster.settle();
    assert!(
        judge(&mut cluster, &Request::Promote(id("web")))
            .0
            .is_some()
    );
    assert_eq!(judge(&mut cluster, &Request::RestartApp(id("web"))).0, None);
    apply(&mut cluster, &[routed("web", HOST)]);
    cluster.settle();
    let rollback = Request::UpdateApp(
        id("web"),
        json!({"version": broken_version}),
        UpdateMode::Patch,
    );
    assert_eq!(judge(&mut cluster, &rollback).0, None);
}

#[test]
fn the_loss_of_a_port_is_refused_while_a_running_caller_keeps_it() {
    let db = |port: &str| app(json!({"id": "db", "portDefinitions": [{"name": port}]}));
    let caller = |port: &str, n: u32| {
        app(json!({"id": "web", "instances": n, "upstreams": {"DB": format!("/db:{port}")}}))
    };
    for (n_callers, request, is_refused, warning) in [
        (
            1,
            vec![db("sql")],
            true,
            "cuts off /web with the upstream /db:pg",
        ),
        (
            1,
            vec![db("sql"), caller("sql", 1)],
            false,
            "cuts off /web with the upstream /db:pg",
        ),
        (
            1,
            vec![with(db("pg"), "role", json!("pool"))],
            false,
            "its role changes, which cuts off /web",
        ),
        (0, vec![db("sql")], false, ""),
    ] {
        let mut cluster = running(&[db("pg"), caller("pg", n_callers)]);
        let (refusal, warnings) = apply(&mut cluster, &request);
        assert_eq!(refusal.is_some(), is_refused, "{request:?}");
        assert!(
            warnings.contains(warning) && warnings.is_empty() == warning.is_empty(),
            "{warnings}"
        );
    }
}

struct Team;

impl Rights for Team {
    fn principal(&self) -> Option<&str> {
        Some("shop")
    }

    fn may_view(&self, app: Option<&RunAs>) -> bool {
        app.is_some_and(|it| it.user == "shop")
    }

    fn has_acls(&self) -> bool {
        true
    }

    fn authorize(&self, _: Option<&RunAs>) -> Result<(), Denial> {
        Ok(())
    }
}

#[test]
fn a_warning_treats_a_hidden_app_as_missing() {
    let warnings = ["/db:pg", "/db:no", "/dc:pg"].map(|target| {
        let db = app(json!({"id": "db", "user": "bank", "portDefinitions": [{"name": "pg"}]}));
        let cluster = running(&[
            db,
            app(json!({"id": "web", "user": "shop", "upstreams": {"DB": target}})),
        ]);
        let (_, web) = cluster.catalog.app(&id("web"), &Team).unwrap();
        cluster
            .catalog
            .warnings(web, &Team)
            .concat()
            .replace(target, "")
    });
    assert!(
        warnings[0].contains("does not exist") && warnings.iter().all(|it| *it == warnings[0]),
        "{warnings:?}"
    );
}

pub(super) fn restored(backed_up: &[Value], current: &[Value]) -> Fixture {
    let mut cluster = running(backed_up);
    let backup = cluster.state.clone();
    for app in current {
        apply(&mut cluster, std::slice::from_ref(app));
    }
    cluster.settle();
    restore_backup(&mut cluster, backup, |_| {});
    end_wait(&mut cluster);
    cluster
}

#[test]
fn a_held_app_and_an_orphan_keep_the_routes_of_their_instances() {
    let current = routed("web", &format!("{HOST}; {PASSWORD}"));
    for first in [routed("web", HOST), routed("other", "")] {
        let mut cluster = restored(&[first], std::slice::from_ref(&current));
        assert_eq!(routers(&cluster), ["admin", "web"]);
        assert_eq!(
            document(&cluster, false)["services"]["web"]["loadBalancer"]["servers"]
                .as_array()
                .unwrap()
                .len(),
            1
        );
        let rival = with(
            routed("rival", "routers.rival.rule=Host(`shop`)"),
            "role",
            json!("bank"),
        );
        apply(&mut cluster, &[rival]);
        apply(
            &mut cluster,
            &[with(current.clone(), "cmd", json!("newer"))],
        );
        assert_eq!(routers(&cluster), ["admin", "web"]);
    }
}

#[test]
fn an_orphan_takes_no_name_that_was_withheld_from_it() {
    let rival = with(
        routed("rival", "routers.rival.rule=Host(`shop`)"),
        "role",
        json!("bank"),
    );
    let staging = routed("staging", "routers.web.rule=Host(`staging`)");
    let cluster = restored(
        &[routed("other", "")],
        &[routed("web", HOST), rival, staging],
    );
    assert_eq!(
        document(&cluster, false)["routers"],
        json!({"web": {"rule": "Host(`shop`)", "service": "web"}})
    );
}

#[test]
fn a_route_that_needs_a_lost_grant_is_closed() {
    for guard in [
        "rule=PathPrefix(`/admin`)",
        "rule=Host(`shop`) && Path(`/admin`); routers.admin.middlewares=staff@file",
    ] {
        let cluster = restored(
            &[routed("web", HOST)],
            &[routed("web", &format!("{HOST}; routers.admin.{guard}"))],
        );
        let all = document(&cluster, true)["routers"].take();
        let rule = all["web~0~closed"]["rule"].as_str().unwrap_or_default();
        assert!(
            rule.contains("Host(`shop`)") && rule.contains("/admin") && all["admin"].is_null(),
            "{all}"
        );
    }
}

#[test]
fn a_canary_that_was_not_promoted_decides_no_route_after_a_restore() {
    let version = |labels: &str| with(routed("web", labels), "canary", json!({"instances": 1}));
    let protected = version(&format!("{HOST}; {PASSWORD}"));
    let cluster = restored(&[protected], &[version(HOST)]);
    assert_eq!(
        (cluster.tasks("web").len(), routers(&cluster).len()),
        (2, 2)
    );
}

#[test]
fn the_labels_of_instances_stay_until_the_applied_or_released_version_serves() {
    let protected = routed("web", &format!("{HOST}; {PASSWORD}"));
    for (first, is_released) in [("web", true), ("web", false), ("other", false)] {
        let mut cluster = restored(
            &[routed(first, if first == "web" { HOST } else { "" })],
            std::slice::from_ref(&protected),
        );
        let warnings = if is_released {
            let losses = cluster.catalog.losses_by_release(&id("web")).concat();
            let writes = regency_services::restore::release_writes(&cluster.catalog, &[]).unwrap();
            cluster.commit(Command::WriteDocuments(WriteDocuments { writes }));
            losses
        } else {
            apply(
                &mut cluster,
                &[with(routed("web", HOST), "cmd", json!("newer"))],
            )
            .1
        };
        assert!(
            warnings.contains("a middleware that protects the route"),
            "{warnings}"
        );
        cluster.pass(60_000);
        assert_eq!(routers(&cluster), ["admin", "web"]);
        cluster.settle();
        assert_eq!(routers(&cluster), ["web"]);
    }
}

#[test]
fn a_version_without_checks_changes_no_route_before_its_minimum_uptime() {
    let version = |labels| with(routed("web", labels), "healthChecks", json!([]));
    let mut cluster = running(&[version(HOST)]);
    cluster.pass(20_000);
    apply(&mut cluster, &[version(PASSWORD)]);
    cluster.settle();
    assert_eq!(routers(&cluster), ["web"]);
    cluster.pass(20_000);
    assert_eq!(routers(&cluster), ["admin"]);
}

#[test]
fn a_removal_or_suspension_names_those_who_need_the_app() {
    let user = routed(
        "api",
        "routers.api.rule=Host(`api`); routers.api.middlewares=staff",
    );
    let apps = [
        routed("web", PASSWORD),
        with(user, "upstreams", json!({"WEB": "/web:0"})),
    ];
    let suspension = Request::UpdateApp(id("web"), json!({"instances": 0}), UpdateMode::Patch);
    for (request, loses_route) in [(Request::DeleteApp(id("web")), true), (suspension, false)] {
        let (refusal, warnings) = judge(&mut running(&apps), &request);
        assert!(
            refusal.is_none() && warnings.contains("cuts off /api"),
            "{warnings}"
        );
        assert_eq!(
            warnings.contains("needed by /api"),
            loses_route,
            "{warnings}"
        );
    }
}

#[test]
fn a_doubtful_app_leaves_a_shared_service_to_those_that_serve() {
    let shared = "services.shop.loadbalancer.server.port=index:0";
    let mut cluster = running(&[routed("web", shared), routed("canary", shared)]);
    let status = TaskStatus {
        healthy: Some(false),
        message: Some(RELAPSE_SUFFIX.to_owned()),
        ..TaskStatus::default()
    };
    for (name, n_servers) in [("canary", 1), ("web", 2)] {
        cluster.report_status(&cluster.tasks(name)[0], TaskState::Running, &status);
        let servers =
            document(&cluster, false)["services"]["shop"]["loadBalancer"]["servers"].take();
        assert_eq!(servers.as_array().unwrap().len(), n_servers);
    }
}

#[test]
fn a_vip_that_moves_to_another_port_stays_at_that_of_old_instances() {
    let vip = json!({"labels": {"VIP_0": "/web:80"}});
    let version =
        |ports| app(json!({"id": "web", "portDefinitions": ports, "canary": {"instances": 1}}));
    let mut cluster = running(&[version(json!([vip, {}]))]);
    apply(&mut cluster, &[version(json!([{}, vip]))]);
    let list = super::discovery::published(&mut cluster);
    let canary = cluster
        .catalog
        .instance(&cluster.tasks("web")[1].key.task)
        .unwrap();
    let port = &list.stable_ports[0];
    assert_eq!(port.backends[0].port_name, "0");
    assert_eq!(
        port.other_ports["/web"],
        [(canary.config().to_string(), "1".to_owned())].into()
    );
}

#[test]
fn the_crash_of_the_last_old_instance_gives_a_stuck_version_no_route() {
    let mut cluster = running(&[routed("web", HOST)]);
    apply(
        &mut cluster,
        &[with(routed("web", PASSWORD), "cpus", json!(64))],
    );
    cluster.report(&cluster.tasks("web")[0], TaskState::Failed, None);
    cluster.pass(60_000);
    assert_eq!(routers(&cluster), ["web"]);
}

#[test]
fn a_path_that_opens_is_warned_of_whichever_app_serves_it() {
    let other_guard =
        "routers.staff.rule=Host(`shop`) && Path(`/staff`); routers.staff.middlewares=staff";
    let guard = |labels: &str| routed("guard", labels);
    let replace = |apps: &[Value]| Request::UpdateApps(json!(apps), UpdateMode::Replace);
    let only_middleware = "middlewares.staff.basicauth.users=a:b";
    let user = routed("user", other_guard);
    for (request, opened) in [
        (Request::DeleteApp(id("guard")), Some("/admin")),
        (replace(&[guard(only_middleware)]), Some("/admin")),
        (
            replace(&[guard(&PASSWORD.replace("/admin", "/admin2"))]),
            Some("/admin"),
        ),
        (
            replace(&[guard(
                &PASSWORD.replace("basicauth.users=a:b", "compress=true"),
            )]),
            Some("/staff"),
        ),
        (
            replace(&[guard(""), routed("web", &format!("{HOST}; {PASSWORD}"))]),
            None,
        ),
    ] {
        let mut cluster = running(&[routed("web", HOST), guard(PASSWORD), user.clone()]);
        let warnings = judge(&mut cluster, &request).1;
        let lines = Vec::from_iter(
            warnings
                .lines()
                .filter(|it| it.contains("anyone may reach")),
        );
        assert_eq!(lines.is_empty(), opened.is_none(), "{warnings}");
        assert!(
            lines.concat().contains(opened.unwrap_or_default()),
            "{warnings}"
        );
    }
}

#[test]
fn a_held_app_keeps_its_path_closed_when_its_instances_have_ended() {
    let mut cluster = restored(&[routed("web", HOST)], &[routed("web", PASSWORD)]);
    cluster.report(&cluster.tasks("web")[0], TaskState::Failed, None);
    cluster.pass(60_000);
    assert_eq!(
        (cluster.state.tasks().count(), routers(&cluster)),
        (0, vec!["admin".to_owned()])
    );
}

#[test]
fn a_host_that_changed_its_team_after_the_backup_stays_with_the_new_one() {
    let mut cluster = running(&[routed("web", HOST)]);
    let backup = cluster.state.clone();
    for app in [
        routed("web", ""),
        with(
            routed("rival", "routers.rival.rule=Host(`shop`)"),
            "role",
            json!("bank"),
        ),
    ] {
        apply(&mut cluster, &[app]);
        cluster.settle();
    }
    restore_backup(&mut cluster, backup, |_| {});
    assert_eq!(routers(&cluster), ["rival"]);
}
