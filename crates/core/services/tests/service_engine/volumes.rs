//! Tests of the ownership of persistent volumes: orders, orphans, takeovers and losses.

use regency_api::plan::ChangePlan;
use regency_api::volumes::{VolumeChanges, VolumeState};
use regency_services::request::{KillMode, RollbackScope, TaskSelection};
use regency_services::{problems, view};
use regency_workload::document;

use super::*;

pub(super) fn database(fields: Value) -> Value {
    let mut app = app(fields);
    app["role"] = json!("db");
    app["container"] = json!({"type": "MESOS", "volumes": [{"containerPath": "data", "persistent": {"size": 10}}]});
    app
}

/// Name and state of each volume, once the engine is at rest.
pub(super) fn volumes(cluster: &mut Fixture) -> Vec<(String, VolumeState)> {
    cluster.settle();
    let list = view::volume::list(&cluster.catalog, &cluster.state, &Unrestricted, &|_| true);
    list.volumes
        .into_iter()
        .map(|it| (it.name, it.state))
        .collect()
}

pub(super) fn problem_kinds(cluster: &Fixture) -> Vec<String> {
    let problems = problems::list(&cluster.catalog, &Unrestricted, cluster.now);
    problems.into_iter().map(|it| it.runbook).collect()
}

/// Submits a request, and returns what its plan says of volumes.
fn submit(cluster: &mut Fixture, request: &Request) -> VolumeChanges {
    submit_with_plan(cluster, request).volumes
}

fn submit_with_plan(cluster: &mut Fixture, request: &Request) -> ChangePlan {
    let before = cluster.catalog.clone();
    let deployment = cluster.submit(request, false).unwrap();
    let catalogs = [&before, &cluster.catalog];
    view::plan::changes(
        catalogs,
        &deployment,
        &Unrestricted,
        view::plan::PlacementContext {
            conditions: regency_planner::LeaderKnowledge::ASSUMED,
            runs: &[],
            default_roles: AcceptedRoles::Any,
            region: None,
        },
        &|_| Ok(()),
    )
    .remove(0)
}

fn group(apps: &[Value]) -> Request {
    Request::UpdateGroup(id("shop"), json!({"apps": apps}))
}

#[test]
fn an_app_that_goes_as_a_side_effect_leaves_its_volume_to_its_successor() {
    for is_rollback in [false, true] {
        let mut cluster = Fixture::new(&["a"]);
        let file = group(&[database(json!({"id": "db"}))]);
        let mut removal = Request::RollBack(cluster.submit(&file, false).unwrap().id);
        cluster.run();
        if !is_rollback {
            cluster.settle();
            removal = group(&[]);
        }
        let plan = submit(&mut cluster, &removal);
        assert_eq!((plan.orphaned.len(), plan.destroyed.len()), (1, 0));
        let (name, state) = volumes(&mut cluster).remove(0);
        assert_eq!(state, VolumeState::Orphan);
        assert_eq!(problem_kinds(&cluster), ["service-orphans"]);
        assert_eq!(submit(&mut cluster, &file).adopted, plan.orphaned);
        assert_eq!(volumes(&mut cluster), [(name, VolumeState::Owned)]);
        assert!(problem_kinds(&cluster).is_empty());
        assert_eq!(
            submit(&mut cluster, &Request::DeleteGroup(id("shop"))).destroyed,
            plan.orphaned
        );
        assert_eq!(volumes(&mut cluster), []);
        assert_eq!(cluster.state.documents("services/volumes").count(), 0);
    }
}

#[test]
fn an_app_of_another_user_neither_gets_nor_destroys_an_orphan() {
    let mut cluster = Fixture::new(&["a"]);
    cluster.put("shop/db", database(json!({"user": "orders"})));
    let (name, _) = volumes(&mut cluster).remove(0);
    let destroy = Request::DestroyVolume(name.clone());
    assert_eq!(
        cluster.submit(&destroy, false).unwrap_err().status(),
        409,
        "it is in use"
    );
    submit(&mut cluster, &group(&[]));
    cluster.settle();
    cluster.put("shop/db", database(json!({"user": "billing"})));
    assert_eq!(volumes(&mut cluster).len(), 2);
    let task = format!("{name}._app.1");
    for (selection, is_accepted) in [
        (TaskSelection::Listed(json!({"ids": [task]})), false),
        (TaskSelection::One(id("shop/db"), task), false),
        (TaskSelection::OfApp(id("shop/db"), None), true),
    ] {
        assert_eq!(
            cluster
                .submit(&Request::Kill(selection, KillMode::Wipe), false)
                .is_ok(),
            is_accepted
        );
    }
    submit(&mut cluster, &Request::DeleteApp(id("shop/db")));
    assert_eq!(volumes(&mut cluster), [(name, VolumeState::Orphan)]);
    assert_eq!(submit(&mut cluster, &destroy).destroyed.len(), 1);
    assert_eq!(volumes(&mut cluster), []);
}

#[test]
fn a_deletion_of_any_release_outlasts_an_absent_agent_and_spares_the_next_app() {
    for is_of_earlier_release in [false, true] {
        let mut cluster = Fixture::new(&["a", "b"]);
        cluster.put("db", database(json!({})));
        let (name, _) = volumes(&mut cluster).remove(0);
        cluster
            .withheld
            .insert(cluster.tasks("db")[0].agent.clone());
        let version = cluster
            .submit(&Request::DeleteApp(id("db")), false)
            .unwrap()
            .version;
        if is_of_earlier_release {
            let key = format!("services/app/db@{version}");
            let writes = vec![document::put(&cluster.state, key, &Value::Null, None)];
            cluster.commit(Command::WriteDocuments(WriteDocuments { writes }));
        }
        for mem in 10..20 {
            assert!(volumes(&mut cluster).contains(&(name.clone(), VolumeState::Destroying)));
            cluster.put("db", database(json!({"mem": mem})));
        }
        let mut expected = volumes(&mut cluster);
        expected.retain(|it| it.0 != name);
        cluster.withheld.clear();
        assert_eq!(
            (volumes(&mut cluster), 1),
            (expected.clone(), expected.len())
        );
    }
}

#[test]
fn a_suspended_app_resumes_its_volume_when_its_tasks_are_forgotten() {
    for selection in ["YOUNGEST_FIRST", "OLDEST_FIRST"] {
        let mut cluster = Fixture::new(&["a", "b", "c"]);
        let mut hosts = Vec::new();
        for instances in [3, 1, 0, 1] {
            cluster.put(
                "db",
                database(json!({"instances": instances, "killSelection": selection})),
            );
            cluster.settle();
            hosts.push(cluster.tasks("db").first().map(|it| it.agent.clone()));
            if instances == 0 {
                let framework = framework::SERVICES.id(&cluster.state);
                cluster.commit(Command::TeardownFramework(TeardownFramework { framework }));
                cluster.commit(regency_scripted::builtin::subscribe(
                    framework::SERVICES,
                    &cluster.state,
                    StreamId(2),
                ));
                cluster.catalog = Catalog::from_state(&cluster.state);
            }
        }
        assert_eq!(hosts[1], hosts[3]);
    }
}

#[test]
fn a_lost_volume_is_a_problem_until_it_is_named() {
    let mut cluster = Fixture::new(&["a", "b"]);
    cluster.put("db", database(json!({})));
    let (name, _) = volumes(&mut cluster).remove(0);
    let agent = cluster.tasks("db")[0].agent.clone();
    cluster.attached.remove(&agent);
    cluster.commit(Command::MarkAgentGone(MarkAgentGone { agent }));
    assert_eq!(volumes(&mut cluster)[1], (name.clone(), VolumeState::Lost));
    assert_eq!(problem_kinds(&cluster), ["volume-lost"]);
    submit(&mut cluster, &Request::DestroyVolume(name));
    assert_eq!(volumes(&mut cluster).len(), 1);
    assert!(problem_kinds(&cluster).is_empty());
}

#[test]
fn a_volume_that_cannot_be_destroyed_is_a_problem() {
    let mut cluster = Fixture::new(&["a"]);
    cluster.put("db", database(json!({})));
    cluster.settle();
    let agent = cluster.tasks("db")[0].agent.clone();
    cluster.commit(Command::DeactivateAgent(DeactivateAgent {
        agent: agent.clone(),
    }));
    submit(&mut cluster, &Request::DeleteApp(id("db")));
    assert_eq!(volumes(&mut cluster).len(), 1);
    assert_eq!(problem_kinds(&cluster), ["service-orphans"]);
    cluster.commit(Command::ReactivateAgent(ReactivateAgent { agent }));
    assert!(volumes(&mut cluster).is_empty());
    assert!(problem_kinds(&cluster).is_empty());
}

#[test]
fn a_loss_outlasts_a_group_file_that_omits_the_app() {
    let mut cluster = Fixture::new(&["a"]);
    cluster.put("shop/db", database(json!({})));
    cluster.settle();
    let agent = cluster.attached.pop_first().unwrap();
    cluster.commit(Command::MarkAgentGone(MarkAgentGone { agent }));
    submit(
        &mut cluster,
        &Request::UpdateGroup(id("shop"), json!({"apps": []})),
    );
    cluster.settle();
    cluster.put("shop/db", database(json!({})));
    assert_eq!(problem_kinds(&cluster), ["volume-lost"]);
}

#[test]
fn the_volume_of_a_running_instance_is_resumed_before_that_of_an_unreachable_one() {
    for lost in 0..2 {
        let mut cluster = Fixture::new(&["a", "b"]);
        cluster.put("db", database(json!({"instances": 2})));
        cluster.settle();
        let tasks = cluster.tasks("db");
        cluster.lose(&tasks[lost].agent);
        cluster.put("db", json!({"instances": 1}));
        cluster.run();
        cluster.report(&tasks[1 - lost], TaskState::Failed, None);
        cluster.run();
        super::partitions::reregister(&mut cluster, &tasks[lost].agent);
        cluster.report(&tasks[lost], TaskState::Failed, None);
        cluster.run();
        cluster.pass(60_000);
        assert_eq!(cluster.tasks("db")[0].agent, tasks[1 - lost].agent);
    }
}

#[test]
fn a_plan_tries_an_upgrade_on_the_agent_of_the_volume() {
    let mut cluster = Fixture::new(&["a"]);
    for (mem, fits) in [(600, true), (1_000, true), (1_001, false)] {
        let request = group(&[database(json!({"id": "db", "mem": mem}))]);
        let obstacle = submit_with_plan(&mut cluster, &request).obstacle;
        assert_eq!(obstacle.is_none(), fits, "{mem}: {obstacle:?}");
        cluster.settle();
    }
}

#[test]
fn an_automatic_rollback_spares_the_database_of_its_commit_and_names_it() {
    let mut cluster = Fixture::new(&["a"]);
    let commit = |cmd: &str, cpus: u32| {
        let labels = json!({"REGENCY_ROLLBACK_AFTER_SECONDS": "60"});
        let web = app(json!({"id": "web", "cmd": cmd, "cpus": cpus, "labels": labels}));
        Request::UpdateApps(
            json!([database(json!({"id": "db", "cmd": cmd})), web]),
            UpdateMode::Replace,
        )
    };
    for request in [commit("old", 1), commit("new", 1_000)] {
        cluster.submit(&request, false).unwrap();
        cluster.settle();
    }
    cluster.pass(60_000);
    let wall = WallTime(cluster.now.0);
    let due = regency_services::auto_rollback::due(&cluster.catalog, cluster.now, wall).next();
    let context = regency_scripted::service_engine::context(cluster.now, wall);
    let writes = due.unwrap().plan(&cluster.catalog, context).unwrap().writes;
    cluster.commit(Command::WriteDocuments(WriteDocuments { writes }));
    cluster.settle();
    let commands = ["db", "web"].map(|it| super::rollouts::commands(&cluster, it).concat());
    assert_eq!(commands, ["new", "old"]);
    let (_, web) = cluster.catalog.app(&id("web"), &Unrestricted).unwrap();
    let reason = web.rollback_reason.as_deref().unwrap();
    assert!(reason.ends_with("because of volumes: /db"), "{reason}");
}

#[test]
fn scaling_down_keeps_the_oldest_volume_although_its_task_is_the_youngest() {
    let mut cluster = Fixture::new(&["a"]);
    cluster.put("db", database(json!({})));
    let original = volumes(&mut cluster).remove(0);
    cluster.put("db", json!({"instances": 2}));
    cluster.settle();
    cluster.report(&cluster.tasks("db")[0], TaskState::Failed, None);
    cluster.run();
    cluster.pass(5_000);
    cluster.settle();
    cluster.put("db", json!({"instances": 1}));
    assert!(volumes(&mut cluster).contains(&original));
}

#[test]
fn a_database_that_grows_as_its_agent_returns_still_goes_first() {
    let mut cluster = Fixture::new(&["a"]);
    cluster.put("db", database(json!({"cpus": 1})));
    cluster.settle();
    let task = cluster.tasks("db")[0].clone();
    let agent = task.agent.clone();
    cluster.commit(Command::DeactivateAgent(DeactivateAgent {
        agent: agent.clone(),
    }));
    cluster.report(&task, TaskState::Failed, None);
    cluster.put(
        "batch",
        app(json!({"cpus": 1, "instances": 4, "role": "db"})),
    );
    cluster.settle();
    cluster.pass(60_000);
    cluster.commit(Command::ReactivateAgent(ReactivateAgent { agent }));
    cluster.put("db", json!({"cpus": 2}));
    cluster.settle();
    assert_eq!(
        ["db", "batch"].map(|name| cluster.tasks(name).len()),
        [1, 2]
    );
}

#[test]
fn undoing_a_removal_returns_to_the_version_that_last_had_the_volume() {
    let mut cluster = Fixture::new(&["a"]);
    let file = |cmd: &str| {
        group(&[database(
            json!({"id": "db", "cmd": cmd, "healthChecks": []}),
        )])
    };
    for cmd in ["old", "new"] {
        cluster.pass(60_000);
        cluster.submit(&file(cmd), false).unwrap();
        cluster.settle();
    }
    // The upgrade lacks only its uptime, so the removal takes it over.
    assert!(cluster.is_deploying());
    assert_eq!(super::rollouts::commands(&cluster, "db.shop"), ["new"]);
    cluster.submit(&group(&[]), false).unwrap();
    let rollback = Request::RollBackApp(id("shop/db"), RollbackScope::Deployment);
    cluster.submit(&rollback, false).unwrap();
    cluster.settle();
    assert_eq!(super::rollouts::commands(&cluster, "db.shop"), ["new"]);
}
