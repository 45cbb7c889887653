//! Tests of upstreams, stable ports, names and the shutdown delay.

use regency_api::endpoints::{EndpointList, Vip};
use regency_endpoints::{Snapshot, port_writes};
use regency_scripted::service_engine::stable_ports;
use regency_services::{events, view};

use super::rollouts::{published_routes, step_before_deploy};
use super::volumes::problem_kinds;
use super::*;

pub(super) fn with_discovery() -> Fixture {
    let mut cluster = Fixture::new(&["10.0.0.1"]);
    report_discovery(&mut cluster, &[]);
    cluster
}

fn report_discovery(cluster: &mut Fixture, unbound_ports: &[u16]) {
    let agent = cluster.state.agents().next().unwrap().clone();
    let mut spec = model::AgentSpec::clone(&agent.spec);
    spec.set_discovery(Some(unbound_ports));
    cluster.commit(Command::ReregisterAgent(ReregisterAgent {
        agent: agent.id.clone(),
        epoch: agent.epoch,
        boot: agent.boot,
        spec,
    }));
}

pub(super) fn published(cluster: &mut Fixture) -> EndpointList {
    cluster.settle();
    let writes = port_writes(
        &cluster.catalog,
        &regency_jobs::Catalog::default(),
        stable_ports(),
    );
    if !writes.is_empty() {
        cluster.commit(Command::WriteDocuments(WriteDocuments { writes }));
    }
    Snapshot::new(1, cluster.catalog.clone(), Vec::new(), false, None).list()
}

fn database(role: &str) -> Value {
    app(json!({"role": role, "portDefinitions": [{"name": "pg"}]}))
}

fn client() -> Value {
    app(json!({"upstreams": {"DB": "/db:pg"}}))
}

fn warnings(cluster: &Fixture, app: &str) -> String {
    let (_, definition) = cluster.catalog.app(&id(app), &Unrestricted).unwrap();
    cluster
        .catalog
        .warnings(definition, &Unrestricted)
        .join("\n")
}

#[test]
fn a_change_of_one_app_is_published_without_the_others_unless_it_changes_routes() {
    let mut cluster = with_discovery();
    let routed =
        |host: &str| app(json!({"labels": {"HAPROXY_GROUP": "external", "HAPROXY_0_VHOST": host}}));
    cluster.put("web", routed("shop.example"));
    cluster.put("db", database("shop"));
    cluster.settle();
    let mut snapshot = Snapshot::new(1, cluster.catalog.clone(), Vec::new(), false, None);
    let mut put = |name: &str, definition: Value| {
        let before = cluster.catalog.clone();
        cluster.put(name, definition);
        cluster.settle();
        let after = &cluster.catalog;
        snapshot = Snapshot::new(1, after.clone(), Vec::new(), false, Some(&snapshot));
        let fresh = Snapshot::new(1, after.clone(), Vec::new(), false, None);
        assert_eq!(snapshot.list(), fresh.list());
        after.publications_changed_since(&before)
    };
    assert_eq!(put("cache", database("shop")), Some([id("cache")].into()));
    assert_eq!(put("web", json!({"cmd": "next"})), Some([id("web")].into()));
    assert_eq!(put("web", routed("www.example")), None);
}

#[test]
fn a_port_stays_with_the_role_of_its_first_app_while_a_version_names_it() {
    let mut cluster = with_discovery();
    cluster.put("web", client());
    let port = published(&mut cluster).stable_ports[0].port;
    assert!(warnings(&cluster, "web").contains("does not exist"));
    assert_eq!(problem_kinds(&cluster), ["upstream-unknown"]);

    cluster.put("db", database("shop"));
    let ports = published(&mut cluster).stable_ports;
    assert_eq!((ports[0].port, ports[0].role.as_str()), (port, "shop"));
    assert_eq!(warnings(&cluster, "web"), "");

    cluster.submit(&Request::DeleteApp(id("db")), true).unwrap();
    cluster.put("web", json!({"cmd": "second"}));
    cluster.settle();
    cluster.put("db", database("stranger"));
    cluster.put("web", json!({"instances": 2}));
    assert_eq!(published(&mut cluster).stable_ports, ports);
    assert!(warnings(&cluster, "web").contains("another role"));

    for n_later_versions in 1..=5 {
        cluster.put(
            "web",
            json!({"upstreams": null, "cmd": n_later_versions.to_string()}),
        );
        assert_eq!(
            published(&mut cluster).stable_ports.is_empty(),
            n_later_versions == 5
        );
    }
}

#[test]
fn a_suspended_upstream_is_a_problem_until_its_caller_is_suspended() {
    let mut cluster = with_discovery();
    let is_listed = |cluster: &Fixture| {
        problem_kinds(cluster)
            .iter()
            .any(|it| it == "upstream-unknown")
    };
    cluster.put("db", database("shop"));
    cluster.put("web", client());
    assert!(!is_listed(&cluster), "its target is being deployed");
    cluster.settle();

    cluster.put("db", json!({"instances": 0}));
    cluster.settle();
    assert!(is_listed(&cluster));
    assert!(warnings(&cluster, "web").contains("DB is /db:pg, but that app is scaled to 0"));

    cluster.put("web", json!({"instances": 0}));
    cluster.settle();
    assert!(!is_listed(&cluster));
}

#[test]
fn an_app_waits_for_an_agent_that_forwards_its_port() {
    let mut cluster = Fixture::new(&["10.0.0.1"]);
    cluster.put("web", client());
    let port = published(&mut cluster).stable_ports[0].port;
    assert!(
        cluster
            .reason()
            .to_string()
            .contains("run 'regency discovery'")
    );
    report_discovery(&mut cluster, &[port]);
    cluster.settle();
    assert!(cluster.reason().to_string().contains(&port.to_string()));
    report_discovery(&mut cluster, &[port + 1]);
    assert!(published(&mut cluster).endpoints[0].serving);
}

#[test]
fn the_signal_follows_the_withdrawal_by_the_newest_delay_under_any_leader() {
    let mut cluster = with_discovery();
    cluster.put("web", app(json!({})));
    cluster.settle();
    let tasks = cluster.tasks("web");
    cluster.put("web", json!({"shutdownDelaySeconds": 10}));
    cluster.settle();
    assert_eq!(cluster.tasks("web"), tasks);

    cluster
        .submit(&Request::DeleteApp(id("web")), true)
        .unwrap();
    assert!(!published(&mut cluster).endpoints[0].serving);
    cluster.catalog = Catalog::from_state(&cluster.state);
    cluster.engine = Engine::new(2);
    let has_signal = |cluster: &Fixture| {
        let mut commands = cluster.state.agents().flat_map(|it| it.outbox.values());
        commands.any(|it| matches!(it, model::AgentCommand::Kill { .. }))
    };
    cluster.pass(9_999);
    assert!(!has_signal(&cluster) && cluster.is_deploying());
    cluster.pass(1);
    assert!(has_signal(&cluster));
}

#[test]
fn a_successor_without_checks_takes_traffic_after_its_warm_up() {
    let mut cluster = with_discovery();
    let n_serving = |cluster: &mut Fixture| {
        published(cluster)
            .endpoints
            .iter()
            .filter(|it| it.serving)
            .count()
    };
    cluster.put(
        "web",
        app(json!({"healthChecks": [], "shutdownDelaySeconds": 1})),
    );
    assert_eq!(n_serving(&mut cluster), 1);
    cluster.pass(20_000);
    cluster.put("web", json!({"cmd": "second"}));
    assert_eq!(
        (n_serving(&mut cluster), cluster.tasks("web").len()),
        (1, 2)
    );
    cluster.pass(10_000);
    assert_eq!(
        (n_serving(&mut cluster), cluster.tasks("web").len()),
        (1, 1)
    );
}

#[test]
fn load_balancers_are_offered_an_instance_only_while_it_is_ready() {
    // Returns the events of a healthy task whose readiness check got this response.
    let report = |cluster: &mut Fixture, task: &model::Task, code: u32| {
        let mut status = TaskStatus {
            healthy: Some(true),
            ..TaskStatus::default()
        };
        let check = status.check_status.get_or_insert_default();
        check.http.get_or_insert_default().status_code = Some(code);
        let before = cluster.catalog.clone();
        cluster.report_status(task, TaskState::Running, &status);
        let events = events::between(&before, &cluster.catalog).into_iter();
        // The agent sends its next status only after the engine has acknowledged this one.
        cluster.run();
        events.map(|it| it.data().to_owned()).collect::<String>()
    };
    let mut cluster = Fixture::new(&["a"]);
    cluster.put(
        "web",
        app(json!({"portDefinitions": [{"name": "http"}], "readinessChecks": [{"portName": "http"}]})),
    );
    cluster.run();
    let first = cluster.tasks("web").remove(0);
    report(&mut cluster, &first, 200);
    cluster.pass(5_000);
    cluster.report(&first, TaskState::Killed, None);
    cluster.run();
    cluster.pass(60_000);
    let replacement = cluster.tasks("web").pop().unwrap();
    assert!(replacement.key != first.key && !cluster.is_deploying());

    for (code, state) in [
        (503, "TASK_STARTING"),
        (200, "TASK_RUNNING"),
        (503, "TASK_STARTING"),
    ] {
        let is_ready = code == 200;
        let stream = report(&mut cluster, &replacement, code);
        assert!(stream.contains(state), "{stream}");
        for offer in [
            "TASK_RUNNING",
            r#""condition":"Running""#,
            r#""alive":true"#,
        ] {
            assert_eq!(stream.contains(offer), is_ready, "{offer}: {stream}");
        }
        let resumed = events::newest_of_each_app(&cluster.catalog);
        assert!(resumed[0].data().contains(state), "{resumed:?}");
        let (web, definition) = cluster.catalog.app(&id("web"), &Unrestricted).unwrap();
        let states: Vec<_> = view::task::app_tasks(web)
            .map(|mut it| it["state"].take())
            .collect();
        assert_eq!(states, [state]);
        assert_eq!(
            view::task::endpoints(web, definition).contains("\ta:"),
            is_ready
        );
    }
}

#[test]
fn a_client_of_marathon_neither_sees_nor_loses_the_added_fields() {
    let mut cluster = with_discovery();
    cluster.put("web", client());
    cluster.put("web", json!({"shutdownDelaySeconds": 5}));
    let (_, definition) = cluster.catalog.app(&id("web"), &Unrestricted).unwrap();
    let seen = view::app::definition(definition);
    assert_eq!(
        [seen.get("upstreams"), seen.get("shutdownDelaySeconds")],
        [None; 2]
    );
    let replacement = Request::UpdateApp(id("web"), seen, UpdateMode::Replace);
    assert!(
        cluster
            .submit(&replacement, true)
            .unwrap()
            .changes
            .is_empty()
    );
}

#[test]
fn a_malformed_upstream_is_refused_with_its_name() {
    for fields in [
        json!({"upstreams": {"DB": "/db"}}),
        json!({"upstreams": {"DB": "../db:pg"}}),
        json!({"upstreams": {"DB-1": "/db:pg"}}),
        json!({"upstreams": {"DB": "/db:pg"}, "env": {"DB_PORT": "5432"}}),
    ] {
        let request = Request::UpdateApp(id("web"), app(fields), UpdateMode::Replace);
        let error = with_discovery().submit(&request, true).unwrap_err().body();
        assert!(error.to_string().contains("/upstreams/DB"), "{error}");
    }
}

#[test]
fn a_vip_belongs_to_its_first_owner_and_has_one_address() {
    let mut cluster = with_discovery();
    let labelled = |role: &str| {
        app(
            json!({"role": role, "portDefinitions": [{"labels": {"VIP_0": "/db:1", "VIP_1": "/db:2"}}]}),
        )
    };
    cluster.put("first", labelled("shop"));
    let ports = published(&mut cluster).stable_ports;
    let vips: Vec<_> = ports.iter().filter_map(|it| it.vip.as_ref()).collect();
    assert!(
        matches!(vips[..], [Vip::Named { offset: one, .. }, Vip::Named { offset: other, .. }] if one == other),
        "{vips:?}"
    );
    cluster.put("second", labelled("bank"));
    assert_eq!(published(&mut cluster).stable_ports, ports);
    assert_eq!(problem_kinds(&cluster), ["route-unpublished"]);

    cluster
        .submit(&Request::DeleteApp(id("first")), true)
        .unwrap();
    assert_eq!(published(&mut cluster).stable_ports, []);
    cluster
        .submit(
            &Request::UpdateApp(id("second"), labelled("bank"), UpdateMode::Replace),
            true,
        )
        .unwrap();
    assert_eq!(
        published(&mut cluster).stable_ports[0].backends[0].app,
        "/second"
    );
}

#[test]
fn a_long_delay_causes_no_rollback_and_holds_up_no_replacement() {
    let mut cluster = with_discovery();
    let labels = json!({"REGENCY_ROLLBACK_AFTER_SECONDS": "60"});
    cluster.put(
        "web",
        app(json!({"instances": 6, "shutdownDelaySeconds": 600, "labels": labels})),
    );
    cluster.settle();
    cluster.put("web", json!({"cmd": "second"}));
    cluster.settle();
    cluster.pass(600_000);
    assert_eq!(
        regency_services::auto_rollback::due(
            &cluster.catalog,
            cluster.now,
            WallTime(cluster.now.0)
        )
        .count(),
        0
    );
    cluster.settle();

    for count in [1, 2] {
        cluster.put("web", json!({"instances": count}));
        cluster.settle();
        assert_eq!(cluster.tasks("web").len(), count);
    }
}

#[test]
fn a_lower_delay_also_holds_for_an_instance_that_is_withdrawn_already() {
    let mut cluster = with_discovery();
    cluster.put("web", app(json!({"shutdownDelaySeconds": 3000})));
    cluster.settle();
    cluster.put("web", json!({"instances": 0}));
    cluster.settle();
    cluster.pass(60_000);
    cluster.put("web", json!({"shutdownDelaySeconds": 10}));
    for is_withdrawn in [true, false] {
        cluster.pass(6_000);
        assert_eq!(
            cluster.state.tasks().any(|it| it.signal_at().is_some()),
            is_withdrawn
        );
    }
}

#[test]
fn an_address_variable_that_nothing_expands_is_warned_of() {
    let member = json!([{"name": "proxy", "args": ["proxy", "${PORT0}"]}]);
    for (body, n_places) in [
        (
            json!({"args": ["echo", "${PORT_HTTP}"], "env": {"A": "${HOST}"}}),
            2,
        ),
        (
            json!({"args": ["echo", "${A}:${DB_PORT}"], "upstreams": {"DB": "/db:pg"}}),
            1,
        ),
        (
            json!({"cmd": "web", "sidecars": member, "files": [{"path": "${HOST}.conf", "text": ""}]}),
            2,
        ),
        (json!({"cmd": "web", "sidecars": member, "expand": true}), 0),
        (json!({"args": ["echo", "${PORTAL} ${DB_PORT} ${PORT"]}), 0),
        (json!({"args": ["sh", "-c", "echo ${PORT0}"]}), 0),
        (json!({"args": ["sh", "-ec", "echo ${PORT0}"]}), 0),
        (json!({"cmd": "echo ${HOST}"}), 0),
    ] {
        let mut cluster = with_discovery();
        cluster.put("web", body.clone());
        let text = warnings(&cluster, "web");
        assert_eq!(text.matches("} in ").count(), n_places, "{body}");
        assert_eq!(text.contains("not expanded"), n_places > 0, "{body}");
    }
}

fn problem_messages(cluster: &Fixture) -> String {
    let problems = regency_services::problems::list(&cluster.catalog, &Unrestricted, cluster.now);
    problems.into_iter().map(|it| it.message).collect()
}

fn rule(text: &str) -> Value {
    json!({"labels": {"traefik.http.routers.web.rule": text}})
}

/// An app with these fields and a canary.
fn with_canary(mut fields: Value) -> Value {
    fields["canary"] = json!({"instances": 1});
    fields["shutdownDelaySeconds"] = 0.into();
    app(fields)
}

#[test]
fn a_fault_stays_a_problem_until_its_correction_has_replaced_it() {
    let misspelled = json!({"labels": {"treafik.http.routers.web.rule": "Host(`a`)"}});
    for (faulty, corrected, kind) in [
        (rule("Host(a"), rule("Host(`a`)"), "route-unpublished"),
        (rule("Host(a"), json!({"labels": {}}), "route-unpublished"),
        (misspelled, rule("Host(`a`)"), "route-unpublished"),
        (
            json!({"upstreams": {"DB": "/db:postgres"}}),
            json!({"upstreams": {"DB": "/db:pg"}}),
            "upstream-unknown",
        ),
    ] {
        let mut cluster = with_discovery();
        cluster.put("db", database("shop"));
        cluster.put("web", with_canary(faulty));
        cluster.settle();
        assert_eq!(problem_kinds(&cluster), [kind]);

        cluster.put("web", corrected);
        assert_eq!(problem_kinds(&cluster), [kind]);
        cluster.settle();
        assert_eq!(problem_kinds(&cluster), [kind]);
        let message = problem_messages(&cluster);
        assert!(message.contains("in its old version"), "{message}");
        assert!(message.contains("service promote /web"), "{message}");
        assert!(warnings(&cluster, "web").contains("only when its canary is promoted"));

        cluster.submit(&Request::Promote(id("web")), false).unwrap();
        cluster.settle();
        assert_eq!(problem_messages(&cluster), "");
        assert_eq!(warnings(&cluster, "web"), "");
    }
}

#[test]
fn old_instances_without_a_gate_keep_their_faulty_upstream() {
    let mut cluster = with_discovery();
    cluster.put("web", client());
    cluster.settle();
    cluster.put("web", json!({"upstreams": null}));
    assert_eq!(problem_kinds(&cluster), ["upstream-unknown"]);
    assert_eq!(warnings(&cluster, "web"), "");
    cluster.settle();
    assert_eq!(problem_messages(&cluster), "");
}

#[test]
fn a_route_that_an_upgrade_loses_is_warned_of_before_the_promotion() {
    let mut cluster = with_discovery();
    cluster.put("web", with_canary(rule("Host(`shop.example`)")));
    cluster.settle();
    cluster.put("web", rule("Host(`shop.exmaple`)"));
    cluster.settle();
    assert!(
        warnings(&cluster, "web").contains("no longer has a route for the host \"shop.example\"")
    );
    assert_eq!(problem_messages(&cluster), "");

    cluster.put("web", rule("Host(shop"));
    assert!(problem_messages(&cluster).contains("in its new version"));

    // Neither of those versions was published, so their correction loses nothing.
    cluster.put("web", rule("Host(`new.example`)"));
    cluster.put("web", rule("Host(`shop.example`)"));
    assert_eq!(warnings(&cluster, "web"), "");
}

#[test]
fn a_fault_in_force_is_named_beside_that_of_the_new_version() {
    let mut cluster = with_discovery();
    cluster.put("web", with_canary(rule("Host(a")));
    cluster.settle();
    cluster.put("web", json!({"cmd": "second"}));
    assert!(problem_messages(&cluster).contains("in its old and its new version"));
    cluster.put("web", rule("Host(b"));
    let message = problem_messages(&cluster);
    assert!(
        message.contains("Host(a") && message.contains("Host(b"),
        "{message}"
    );
}

#[test]
fn an_upstream_is_judged_by_the_serving_instances_of_a_target_at_a_gate() {
    let renamed = json!({"portDefinitions": [{"name": "sql"}], "beforeDeploy": {"cmd": "migrate"}});
    let caller = |port: &str| json!({"upstreams": {"DB": format!("/db:{port}")}});
    let mut cluster = with_discovery();
    cluster.put("db", database("shop"));
    cluster.put("web", with_canary(caller("pg")));
    cluster.settle();
    cluster.put("db", renamed);
    assert!(
        problem_messages(&cluster).contains("the new version of that app has no such TCP port")
    );

    cluster.put("web", caller("sql"));
    assert_eq!(
        problem_messages(&cluster),
        "",
        "the old port is still served"
    );
    cluster.settle();
    assert!(problem_messages(&cluster).contains("only the new version of that app has this port"));
}

fn apply_together(cluster: &mut Fixture, apps: [Value; 2]) {
    let request = Request::UpdateApps(json!(apps), UpdateMode::Replace);
    cluster.submit(&request, true).unwrap();
    cluster.settle();
}

fn promote(cluster: &mut Fixture, name: &str) {
    cluster.submit(&Request::Promote(id(name)), false).unwrap();
    cluster.settle();
}

#[test]
fn a_shared_router_stays_published_while_its_apps_are_promoted_in_any_order() {
    for [first, second] in [["blue", "green"], ["green", "blue"]] {
        let mut cluster = with_discovery();
        for host in ["old", "new"] {
            let apps = ["blue", "green"].map(|name| {
                let labels = json!({
                    "traefik.http.routers.web.rule": format!("Host(`{host}`)"),
                    "traefik.http.services.web.loadbalancer.server.port": "index:0",
                });
                with_canary(json!({"id": name, "labels": labels}))
            });
            apply_together(&mut cluster, apps);
        }
        let hosts = |cluster: &Fixture| {
            let routes = published_routes(cluster, first) + &published_routes(cluster, second);
            ["Host(`old`)", "Host(`new`)"].map(|rule| routes.contains(rule))
        };
        assert_eq!(hosts(&cluster), [true, false]);
        assert_eq!(problem_messages(&cluster), "");

        promote(&mut cluster, first);
        let [has_old, has_new] = hosts(&cluster);
        assert_ne!(has_old, has_new);
        assert!(problem_messages(&cluster).contains("keeps the different settings"));

        promote(&mut cluster, second);
        assert_eq!(hosts(&cluster), [false, true]);
        assert_eq!(problem_messages(&cluster), "");
    }
}

#[test]
fn a_route_uses_the_middleware_of_the_version_that_is_in_force() {
    let provider = |middleware: &str| {
        let key = format!("traefik.http.middlewares.{middleware}.compress");
        with_canary(json!({"id": "auth", "labels": {key: "true"}}))
    };
    let user = |middleware: &str| {
        let mut fields = rule("Host(`shop`)");
        fields["id"] = "shop".into();
        fields["labels"]["traefik.http.routers.web.middlewares"] = middleware.into();
        with_canary(fields)
    };
    let has_route = |cluster: &Fixture| published_routes(cluster, "shop").contains("Host(`shop`)");
    let mut cluster = with_discovery();
    apply_together(&mut cluster, [provider("old"), user("old")]);

    apply_together(&mut cluster, [provider("new"), user("old")]);
    assert!(has_route(&cluster));
    assert!(problem_messages(&cluster).contains("once the waiting upgrade of another app"));

    apply_together(&mut cluster, [provider("new"), user("new")]);
    assert!(has_route(&cluster));
    assert_eq!(problem_messages(&cluster), "");

    promote(&mut cluster, "shop");
    assert!(!has_route(&cluster));
    assert!(problem_messages(&cluster).contains("until the waiting upgrade of another app"));

    promote(&mut cluster, "auth");
    assert!(has_route(&cluster));
    assert_eq!(problem_messages(&cluster), "");
}

#[test]
fn an_old_version_gives_way_if_one_request_hands_its_host_to_another_owner() {
    let mut cluster = with_discovery();
    cluster.put("web", app(rule("Host(`shop`)")));
    cluster.settle();
    let mut rival = app(rule("Host(`shop`)"));
    rival["id"] = "rival".into();
    rival["role"] = "bank".into();
    let web = app(json!({"id": "web", "beforeDeploy": {"cmd": "migrate"}}));
    apply_together(&mut cluster, [rival, web]);
    assert!(published_routes(&cluster, "rival").contains("Host(`shop`)"));
    assert!(!published_routes(&cluster, "web").contains("Host(`shop`)"));
    assert!(problem_messages(&cluster).contains("app /web: in its old version"));
}

#[test]
fn an_upgrade_that_cannot_start_ends_no_warning_or_problem() {
    let mut cluster = with_discovery();
    cluster.put("db", app(rule("Host(`old`)")));
    cluster.put("web", client());
    cluster.settle();
    let mut oversized = rule("Host(`new`)");
    oversized["cpus"] = 64.into();
    oversized["portDefinitions"] = json!([{"name": "pg"}]);
    cluster.put("db", oversized);
    cluster.put("db", json!({"instances": 2}));
    cluster.settle();
    assert!(problem_messages(&cluster).contains("only the new version of that app has this port"));
    assert!(warnings(&cluster, "db").contains("no longer has a route for the host \"old\""));
}

#[test]
fn the_upstream_of_before_deploy_is_a_problem_of_its_app_and_not_of_its_job() {
    let mut cluster = with_discovery();
    let mut fields = client();
    fields["beforeDeploy"] = json!({"cmd": "migrate"});
    cluster.put("web", fields);
    cluster.settle();
    let jobs = step_before_deploy(&mut cluster);
    assert_eq!(jobs.upstreams(&Unrestricted).count(), 1);
    assert_eq!(problem_kinds(&cluster), ["upstream-unknown"]);
    let of_jobs =
        regency_endpoints::problems(&cluster.catalog, &jobs, stable_ports(), &Unrestricted);
    assert!(of_jobs.is_empty(), "{of_jobs:?}");
}
