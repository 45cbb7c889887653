//! Scripted tests of `beforeDeploy`, canaries, the old version as a fallback, and waits for dependencies.

use regency_jobs::request::AppJobs;
use regency_scripted::job_engine;
use regency_services::request::RollbackScope;
use regency_services::view::bodies::RolloutGate;
use regency_services::{auto_rollback, before_deploy};
use regency_wire::v1::TaskInfo;
use regency_workload::Denial;

use super::*;

/// The commands of the tasks of an app, sorted.
pub(super) fn commands(cluster: &Fixture, name: &str) -> Vec<String> {
    let infos = cluster
        .tasks(name)
        .into_iter()
        .map(|task| TaskInfo::decode(task.info.to_bytes()).unwrap());
    let mut all: Vec<_> = infos
        .map(|info| info.command.unwrap().value.unwrap())
        .collect();
    all.sort();
    all
}

pub(super) fn published_routes(cluster: &Fixture, name: &str) -> String {
    let service = cluster.catalog.service(&id(name)).unwrap();
    format!(
        "{:?}",
        cluster.catalog.publication_in_force(service, false).routes
    )
}

fn gate(cluster: &Fixture) -> Option<RolloutGate> {
    cluster.catalog.service(&id("web")).unwrap().gate()
}

/// Two instances of `old` serve, and `new` has just been applied.
fn upgraded(mut fields: Value) -> Fixture {
    let mut cluster = Fixture::new(&["a", "b"]);
    cluster.put("web", app(json!({"cmd": "old", "instances": 2})));
    cluster.settle();
    fields["cmd"] = "new".into();
    cluster.put("web", fields);
    cluster.run();
    cluster
}

fn patch(cluster: &mut Fixture, name: &str, body: Value) -> Result<Deployment, Error> {
    cluster.submit(
        &Request::UpdateApp(id(name), body, UpdateMode::Patch),
        false,
    )
}

fn crash_oldest(cluster: &mut Fixture) {
    cluster.report(&cluster.tasks("web")[0], TaskState::Failed, None);
    cluster.run();
    cluster.pass(2_000);
}

/// Commits the next step of `beforeDeploy`, and returns the jobs.
pub(super) fn step_before_deploy(cluster: &mut Fixture) -> regency_jobs::Catalog {
    let jobs = AppJobs {
        catalog: &regency_jobs::Catalog::from_state(&cluster.state),
        cx: job_engine::context(&cluster.state, cluster.now, WallTime(cluster.now.0)),
    };
    if let Some(writes) = before_deploy::next_writes(&cluster.catalog, &jobs, cluster.now) {
        cluster.commit(Command::WriteDocuments(WriteDocuments { writes }));
    }
    regency_jobs::Catalog::from_state(&cluster.state)
}

#[test]
fn an_old_instance_is_replaced_by_its_version_until_a_new_one_has_served() {
    let mut cluster = upgraded(json!({}));
    crash_oldest(&mut cluster);
    assert_eq!(commands(&cluster, "web"), ["new", "new", "old", "old"]);
    cluster.report(&cluster.tasks("web")[1], TaskState::Running, Some(true));
    cluster.run();
    crash_oldest(&mut cluster);
    assert_eq!(commands(&cluster, "web"), ["new", "new"]);
}

#[test]
fn in_a_full_cluster_the_room_of_a_dead_instance_goes_to_a_version_that_was_not_tried() {
    let mut cluster = Fixture::new(&["a"]);
    cluster.put("web", app(json!({"cmd": "old", "cpus": 4})));
    cluster.settle();
    cluster.put("web", json!({"cmd": "new"}));
    cluster.run();
    crash_oldest(&mut cluster);
    assert_eq!(commands(&cluster, "web"), ["new"]);
}

#[test]
fn a_canary_pauses_whatever_the_over_capacity_and_scaling_does_not_promote_it() {
    let strategy = json!({"minimumHealthCapacity": 0, "maximumOverCapacity": 0});
    let mut cluster = upgraded(json!({"canary": {"instances": 1}, "upgradeStrategy": strategy}));
    let promotion = Request::Promote(id("web"));
    assert!(
        cluster
            .submit(&promotion, false)
            .unwrap_err()
            .to_string()
            .contains("0 of its 1 canary")
    );
    cluster.settle();
    crash_oldest(&mut cluster);
    assert_eq!(commands(&cluster, "web"), ["new", "old", "old"]);
    patch(&mut cluster, "web", json!({"instances": 1})).unwrap();
    cluster.settle();
    assert_eq!(commands(&cluster, "web"), ["new", "old"]);
    assert_eq!(gate(&cluster), Some(RolloutGate::CanaryServing));
    cluster.submit(&promotion, false).unwrap();
    cluster.settle();
    assert_eq!(commands(&cluster, "web"), ["new"]);
    assert!(!cluster.is_deploying());
}

#[test]
fn a_pause_ends_by_its_time_and_stops_the_clock_of_the_automatic_rollback() {
    let mut cluster = upgraded(
        json!({"canary": {"promoteAfterSeconds": 100}, "labels": {"REGENCY_ROLLBACK_AFTER_SECONDS": "30"}}),
    );
    cluster.settle();
    for (seconds, expected_gate, n_rollbacks) in [
        (90, Some(RolloutGate::CanaryServing), 0),
        (10, None, 0),
        (30, None, 1),
    ] {
        cluster.pass(seconds * 1000);
        assert_eq!(gate(&cluster), expected_gate);
        assert_eq!(
            auto_rollback::due(&cluster.catalog, cluster.now, WallTime(cluster.now.0)).count(),
            n_rollbacks
        );
    }
}

#[test]
fn the_job_of_before_deploy_has_the_identity_files_and_image_of_its_app_and_starts_once() {
    let mut cluster = upgraded(json!({
        "beforeDeploy": {"cmd": "migrate"}, "user": "ann", "env": {"MODE": "live"}, "upstreams": {"DB": "/db:pg"},
        "files": [{"path": "web.conf", "text": "${HOST}:${PORT0} ${DB_PORT} ${REGENCY_SHARED}", "expand": true}],
        "fetch": [{"uri": "/srv/web", "destPath": "program"}],
        "sidecars": [{"name": "shipper", "cmd": "ship"}],
        "container": {"type": "MESOS", "docker": {"image": "shop"}, "volumes": [{"containerPath": "/logs", "hostPath": "/srv"}]},
        "constraints": [["hostname", "UNIQUE"], ["rack", "CLUSTER", "a"]],
    }));
    step_before_deploy(&mut cluster);
    cluster.put("web", json!({"instances": 3}));
    let jobs = step_before_deploy(&mut cluster);
    // No agent is in its rack.
    assert_eq!(gate(&cluster), Some(RolloutGate::BeforeDeployDue));
    assert!(cluster.reason().to_string().contains("waits for room"));
    assert_eq!(jobs.counts().unfinished, [1, 0, 0, 0]);
    let job = json!(jobs.visible_jobs(&Unrestricted).next().unwrap().job);
    for (field, value) in [
        ("user", "ann"),
        ("env/MODE", "live"),
        ("ucr/image/id", "shop"),
        ("files/0/path", "web.conf"),
        ("placement/constraints/0/operator", "IS"),
    ] {
        assert_eq!(job.pointer(&format!("/run/{field}")).unwrap(), value);
    }
    cluster.settle();
    assert_eq!(commands(&cluster, "web"), ["old"; 3]);
}

#[test]
fn only_dependents_wait_for_a_failed_before_deploy_and_also_through_its_retry() {
    let mut cluster = Fixture::new(&["a"]);
    // Its job is refused, since the pool has no price.
    let step = json!({"cmd": "migrate", "bid": 1});
    let apps = json!([
        app(json!({"id": "web", "beforeDeploy": step})),
        app(json!({"id": "worker", "dependencies": ["/web"]})),
        app(json!({"id": "db"})),
        app(json!({"id": "report", "dependencies": ["/db"]})),
    ]);
    cluster
        .submit(&Request::UpdateApps(apps, UpdateMode::Replace), false)
        .unwrap();
    step_before_deploy(&mut cluster);
    patch(&mut cluster, "web", json!({"instances": 2})).unwrap();
    assert_eq!(gate(&cluster), Some(RolloutGate::BeforeDeployFailed));
    patch(&mut cluster, "worker", json!({"cmd": "changed"})).unwrap();
    patch(&mut cluster, "web", json!({"beforeDeploy": step})).unwrap();
    assert_eq!(gate(&cluster), Some(RolloutGate::BeforeDeployDue));
    cluster.settle();
    assert_eq!(
        ["web", "worker", "report"].map(|name| cluster.tasks(name).len()),
        [0, 0, 1]
    );
    cluster.put("web", json!({"beforeDeploy": null}));
    cluster.settle();
    assert_eq!(cluster.tasks("worker").len(), 1);
    assert!(!cluster.is_deploying());
}

#[test]
fn an_unchanged_dependent_waits_through_forced_corrections_of_its_file() {
    let mut cluster = Fixture::new(&["a"]);
    let file = |database_cpus: f64| {
        let apps = json!([
            app(json!({"id": "db", "cpus": database_cpus})),
            app(json!({"id": "web", "dependencies": ["/db"]})),
        ]);
        Request::UpdateApps(apps, UpdateMode::Replace)
    };
    for too_many_cpus in [900.0, 800.0, 700.0, 600.0] {
        cluster.submit(&file(too_many_cpus), true).unwrap();
        cluster.settle();
        assert!(cluster.tasks("web").is_empty(), "{too_many_cpus}");
    }
    cluster.submit(&file(0.1), true).unwrap();
    cluster.run();
    assert_eq!(["db", "web"].map(|name| cluster.tasks(name).len()), [1, 0]);
    cluster.settle();
    assert_eq!(cluster.tasks("web").len(), 1);
    assert!(!cluster.is_deploying());
}

#[test]
fn refused_combinations_name_their_field() {
    let volume =
        json!({"type": "MESOS", "volumes": [{"containerPath": "data", "persistent": {"size": 1}}]});
    for (path, fields) in [
        ("/canary", json!({"canary": {}, "everyAgent": true})),
        (
            "/canary",
            json!({"canary": {}, "role": "db", "container": volume}),
        ),
        (
            "/canary",
            json!({"canary": {}, "labels": {"MARATHON_SINGLE_INSTANCE_APP": "true"}}),
        ),
        ("/canary/instances", json!({"canary": {"instances": 0}})),
        ("/instances", json!({"everyAgent": true, "instances": 3})),
        (
            "/constraints(0)",
            json!({"everyAgent": true, "constraints": [["rack", "UNIQUE"]]}),
        ),
        ("/beforeDeploy", json!({"beforeDeploy": {}})),
    ] {
        let request = Request::UpdateApp(id("web"), app(fields), UpdateMode::Replace);
        let error = Fixture::new(&["a"]).submit(&request, false).unwrap_err();
        assert_eq!(error.body()["details"][0]["path"], path);
    }
}

#[test]
fn a_missing_dependency_and_a_count_that_means_every_agent_are_warned_of() {
    let mut cluster = Fixture::new(&["a"]);
    let fields = json!({"dependencies": ["/db"], "instances": 1000, "constraints": [["hostname", "UNIQUE"]]});
    let deployment = cluster.put("web", app(fields));
    let warnings = cluster
        .catalog
        .request_warnings(&cluster.catalog, &deployment, &Unrestricted);
    assert!(
        warnings[0].contains("depends on /db") && warnings[1].contains("everyAgent: true"),
        "{warnings:?}"
    );
}

#[test]
fn the_old_versions_keep_routes_and_counts_through_two_blocked_upgrades_and_return_together() {
    let mut cluster = Fixture::new(&["a"]);
    for cmd in ["old", "new", "newer"] {
        let step = (cmd != "old").then(|| json!({"cmd": "migrate"}));
        let labels = json!({"traefik.http.routers.web.rule": format!("Host(`{cmd}.example`)")});
        let apps = json!([
            app(json!({"id": "web", "cmd": cmd, "beforeDeploy": step, "labels": labels})),
            app(
                json!({"id": "worker", "cmd": cmd, "dependencies": ["/web"], "labels": {"REGENCY_ROLLBACK_AFTER_SECONDS": "20"}})
            ),
        ]);
        cluster
            .submit(&Request::UpdateApps(apps, UpdateMode::Replace), true)
            .unwrap();
        cluster.settle();
    }
    patch(&mut cluster, "worker", json!({"instances": 2})).unwrap();
    cluster.pass(60_000);
    assert_eq!(commands(&cluster, "worker"), ["old", "old"]);
    assert_eq!(
        auto_rollback::due(&cluster.catalog, cluster.now, WallTime(cluster.now.0)).count(),
        0
    );
    let old = cluster
        .catalog
        .service(&id("web"))
        .unwrap()
        .published_version()
        .unwrap()
        .clone();
    assert!(published_routes(&cluster, "web").contains("old.example"));
    cluster.put("web", json!({"version": old.version}));
    cluster.settle();
    assert_eq!(commands(&cluster, "worker"), ["old", "old"]);
    assert!(!cluster.is_deploying());
}

fn roll_back(cluster: &mut Fixture, name: &str) {
    let version = cluster
        .catalog
        .service(&id(name))
        .unwrap()
        .rollback_version();
    cluster.put(name, json!({"version": version}));
    cluster.settle();
}

/// `web` is at its migration, and a new version of `worker` waits for it. Returns that version's file.
fn add_waiting_worker(cluster: &mut Fixture) -> Value {
    let worker = app(json!({"id": "worker", "cmd": "new", "dependencies": ["/web"]}));
    let request = Request::UpdateApps(json!([{"id": "web"}, worker]), UpdateMode::Merge);
    cluster.submit(&request, true).unwrap();
    cluster.settle();
    worker
}

#[test]
fn a_dependent_whose_migration_is_given_up_is_halted_until_it_is_applied_again() {
    let causes: [fn(&mut Fixture); 3] = [
        |cluster| roll_back(cluster, "web"),
        |cluster| {
            drop(
                cluster
                    .submit(&Request::DeleteApp(id("web")), true)
                    .unwrap(),
            )
        },
        |cluster| {
            let version = cluster
                .catalog
                .service(&id("worker"))
                .unwrap()
                .definition()
                .unwrap()
                .version;
            roll_back(cluster, "web");
            cluster.put("worker", json!({"cmd": "other", "dependencies": []}));
            cluster.settle();
            cluster.put("worker", json!({"version": version}));
        },
    ];
    for give_up in causes {
        let mut cluster = upgraded(json!({"beforeDeploy": {"cmd": "migrate"}}));
        let worker = add_waiting_worker(&mut cluster);
        give_up(&mut cluster);
        patch(&mut cluster, "worker", json!({"instances": 2})).unwrap();
        cluster.settle();
        assert!(!commands(&cluster, "worker").contains(&"new".to_owned()));
        let problems =
            regency_services::problems::list(&cluster.catalog, &Unrestricted, cluster.now);
        assert!(
            problems.iter().any(|it| it.message.contains("is halted")),
            "{problems:?}"
        );
        cluster
            .submit(
                &Request::UpdateApp(id("worker"), worker, UpdateMode::Replace),
                false,
            )
            .unwrap();
        cluster.settle();
        assert_eq!(commands(&cluster, "worker"), ["new"]);
    }
}

#[test]
fn a_rollback_at_a_gate_keeps_the_count_that_was_set_since() {
    let mut cluster = upgraded(json!({"beforeDeploy": {"cmd": "migrate"}}));
    cluster.put("web", json!({"instances": 3}));
    roll_back(&mut cluster, "web");
    assert_eq!(commands(&cluster, "web"), ["old"; 3]);
}

#[test]
fn scaling_at_a_canary_does_not_add_the_earlier_pause_to_the_deadline() {
    let mut cluster =
        upgraded(json!({"canary": {}, "labels": {"REGENCY_ROLLBACK_AFTER_SECONDS": "30"}}));
    cluster.settle();
    cluster.pass(600_000);
    patch(&mut cluster, "web", json!({"instances": 3})).unwrap();
    cluster.submit(&Request::Promote(id("web")), false).unwrap();
    cluster.pass(31_000);
    assert_eq!(
        auto_rollback::due(&cluster.catalog, cluster.now, WallTime(cluster.now.0)).count(),
        1
    );
}

/// A caller that may only run tasks as `bob`.
struct Bob;

impl regency_services::Rights for Bob {
    fn principal(&self) -> Option<&str> {
        Some("bob")
    }

    fn may_view(&self, _: Option<&regency_services::RunAs>) -> bool {
        true
    }

    fn authorize(&self, run_as: Option<&regency_services::RunAs>) -> Result<(), Denial> {
        run_as
            .filter(|it| it.user == "bob")
            .map(drop)
            .ok_or_else(|| Denial("another user".to_owned()))
    }
}

#[test]
fn another_team_can_neither_scale_the_old_version_at_a_gate_nor_take_its_routes() {
    let labels = json!({"traefik.http.routers.web.rule": "Host(`old.example`)"});
    let mut cluster = Fixture::new(&["a"]);
    cluster.put("web", app(json!({"labels": labels})));
    cluster.settle();
    cluster.put(
        "web",
        json!({"labels": {}, "user": "bob", "beforeDeploy": {"cmd": "migrate"}}),
    );
    let context = regency_services::request::Context {
        rights: &Bob,
        force: true,
        ..regency_scripted::service_engine::context(cluster.now, WallTime(cluster.now.0))
    };
    let scaling = Request::UpdateApp(id("web"), json!({"instances": 2}), UpdateMode::Patch);
    assert_eq!(
        scaling
            .plan(&cluster.catalog, context)
            .unwrap_err()
            .status(),
        403
    );
    cluster.put("rival", app(json!({"labels": labels, "user": "bob"})));
    for (name, has_route) in [("web", true), ("rival", false)] {
        assert_eq!(
            published_routes(&cluster, name).contains("old.example"),
            has_route
        );
    }
}

#[test]
fn the_old_version_is_launched_only_if_the_author_of_the_newest_may_run_it() {
    let put_as = |cluster: &mut Fixture, principal: &str, body: Value| {
        let cx = Context {
            rights: &job_engine::Principal(principal),
            ..context(cluster.now, WallTime(cluster.now.0))
        };
        let request = Request::UpdateApp(id("web"), body, UpdateMode::Merge);
        cluster.submit_with(&request, cx).unwrap();
        cluster.settle();
    };
    let mut cluster = Fixture::new(&["a"]);
    cluster.barred_from_secrets.insert("shop".to_owned());
    let old =
        json!({"instances": 2, "env": {"P": {"secret": "p"}}, "secrets": {"p": {"source": "db"}}});
    put_as(&mut cluster, "admin", app(old));
    let new = json!({"cmd": "new", "env": {}, "secrets": {}, "canary": {}});
    put_as(&mut cluster, "shop", new);
    put_as(&mut cluster, "shop", json!({"instances": 3}));
    assert_eq!(commands(&cluster, "web"), ["new", "serve", "serve"]);
    put_as(&mut cluster, "admin", json!({"instances": 3}));
    assert_eq!(
        commands(&cluster, "web"),
        ["new", "serve", "serve", "serve"]
    );
}

#[test]
fn a_team_may_change_its_halted_app_although_the_commit_had_an_app_of_another() {
    let mut cluster = Fixture::new(&["a"]);
    let commit = |cmd: &str, cpus: u32| {
        let api = app(json!({"id": "api", "cmd": cmd, "cpus": cpus}));
        let web = app(json!({"id": "web", "cmd": cmd, "user": "bob", "dependencies": ["/api"]}));
        Request::UpdateApps(json!([api, web]), UpdateMode::Replace)
    };
    for request in [
        commit("old", 1),
        commit("new", 1_000),
        Request::DeleteApp(id("api")),
    ] {
        cluster.submit(&request, true).unwrap();
        cluster.settle();
    }
    assert_eq!(gate(&cluster), Some(RolloutGate::Halted));
    cluster.put("api", app(json!({})));
    let context = regency_services::request::Context {
        rights: &Bob,
        ..regency_scripted::service_engine::context(cluster.now, WallTime(cluster.now.0))
    };
    let rollback = Request::RollBackApp(id("web"), RollbackScope::Usual);
    cluster.submit_with(&rollback, context).unwrap();
    assert_eq!(gate(&cluster), None);
}

#[test]
fn a_rollback_at_a_gate_passes_over_a_candidate_that_never_served() {
    let mut cluster = Fixture::new(&["a"]);
    let stable = cluster
        .put("web", super::volumes::database(json!({})))
        .version;
    cluster.settle();
    cluster.put("web", json!({"cmd": "crashes"}));
    for end in [TaskState::Killed, TaskState::Failed] {
        cluster.pass(5_000);
        let task = cluster
            .state
            .tasks()
            .find(|it| !it.is_terminal())
            .unwrap()
            .clone();
        cluster.report(&task, end, None);
        cluster.run();
    }
    cluster.put(
        "web",
        json!({"cmd": "next", "beforeDeploy": {"cmd": "migrate"}}),
    );
    let web = cluster.catalog.service(&id("web")).unwrap();
    assert_eq!(web.rollback_version(), Some(stable));
}

#[test]
fn scaling_a_dependency_down_or_to_zero_does_not_deploy_it() {
    let mut cluster = Fixture::new(&["a"]);
    for (cmd, cpus) in [("old", 1), ("new", 1_000)] {
        let api = app(json!({"id": "api", "cmd": cmd, "cpus": cpus}));
        let web = app(json!({"id": "web", "cmd": cmd, "dependencies": ["/api"]}));
        let apps = json!([api, web]);
        cluster
            .submit(&Request::UpdateApps(apps, UpdateMode::Replace), false)
            .unwrap();
        cluster.settle();
    }
    for instances in [3, 2, 0] {
        cluster.put("api", json!({"instances": instances}));
        cluster.settle();
        assert_eq!(commands(&cluster, "web"), ["old"], "{instances}");
    }
}

#[test]
fn the_rollback_of_one_app_leaves_the_others_their_deployment() {
    let mut cluster = Fixture::new(&["a"]);
    for (cmd, cpus) in [("old", 1), ("new", 1_000)] {
        let apps = json!([
            app(json!({"id": "api", "cpus": cpus})),
            app(json!({"id": "web", "cmd": cmd}))
        ]);
        cluster
            .submit(&Request::UpdateApps(apps, UpdateMode::Replace), false)
            .unwrap();
        cluster.settle();
    }
    cluster
        .submit(&Request::RollBackApp(id("web"), RollbackScope::Only), false)
        .unwrap();
    cluster.settle();
    assert_eq!(commands(&cluster, "web"), ["old"]);
    assert!(cluster.is_deploying());
}
