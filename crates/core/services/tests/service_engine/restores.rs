//! Tests of apps in a restored cluster: agreement, holds and orphaned instances.

use regency_services::restore::{held_apps, release_writes, released_apps, review_writes};
use regency_state::model::RestoreKind;
use regency_state_testkit::inventory_task;
use regency_workload::{Denial, Rights, RunAs, restore};

use super::volumes::{database, problem_kinds, volumes};
use super::*;

/// A cluster in which `web` was `backed_up`, then `current`, and whose backup was restored without harm to a task.
fn restored(backed_up: Option<Value>, current: &Value) -> Fixture {
    restored_with(backed_up, current, |_| {})
}

fn restored_with(
    backed_up: Option<Value>,
    current: &Value,
    before_reports: impl FnOnce(&mut Fixture),
) -> Fixture {
    let mut cluster = reporting(backed_up, current, before_reports);
    let running = task_ids(&cluster);
    end_wait(&mut cluster);
    assert_eq!(task_ids(&cluster), running);
    cluster
}

/// The same, while it still waits for agents.
fn reporting(
    backed_up: Option<Value>,
    current: &Value,
    before_reports: impl FnOnce(&mut Fixture),
) -> Fixture {
    let mut cluster = Fixture::new(&["a", "b"]);
    if let Some(app) = backed_up {
        cluster.put("web", app);
    }
    cluster.settle();
    let backup = cluster.state.clone();
    cluster.put("web", current.clone());
    cluster.settle();
    restore_backup(&mut cluster, backup, before_reports);
    cluster
}

/// Restores a backup, and lets the attached agents report what they run.
pub(super) fn restore_backup(
    cluster: &mut Fixture,
    backup: State,
    before_reports: impl FnOnce(&mut Fixture),
) {
    restore_backup_at_once(cluster, backup, |cluster| {
        cluster.pass(60_000);
        before_reports(cluster);
    });
}

fn restore_backup_at_once(
    cluster: &mut Fixture,
    backup: State,
    before_reports: impl FnOnce(&mut Fixture),
) {
    let running = task_ids(cluster);
    let former = std::mem::replace(&mut cluster.state, backup);
    cluster.catalog = Catalog::default();
    cluster.engine = Engine::new(1);
    cluster.commit(Command::ChangeCluster(ChangeCluster {
        from: ClusterId(1),
        to: ClusterId(2),
        index: 1,
    }));
    cluster.begin_term();
    for command in restore::preparation(
        &cluster.state,
        RestoreKind::Restore,
        review_writes(&cluster.catalog),
        4 << 20,
    ) {
        cluster.commit(command);
    }
    before_reports(cluster);
    let attached = cluster.attached.clone();
    for agent in former.agents().filter(|it| attached.contains(&it.id)) {
        let tasks = former.tasks().filter(|it| it.agent == agent.id);
        cluster.commit(Command::TakeInventory(TakeInventory {
            agent: agent.id.clone(),
            epoch: agent.epoch,
            report_seq: agent.report_seq,
            tasks: tasks.map(|it| inventory_task(it)).collect(),
            continues_in_next_entry: false,
        }));
        cluster.run();
    }
    assert_eq!(task_ids(cluster), running);
}

pub(super) fn end_wait(cluster: &mut Fixture) {
    while let Some(command) = restore::next_step(&cluster.state, cluster.now) {
        cluster.commit(command);
        cluster.pass(5_000);
    }
    assert!(!restore::awaits_agents(&cluster.state));
}

fn task_ids(cluster: &Fixture) -> Vec<TaskId> {
    cluster
        .tasks("web")
        .iter()
        .filter(|it| it.state != TaskState::Unreachable)
        .map(|it| it.key.task.clone())
        .collect()
}

fn contradictions() -> [Value; 3] {
    [
        json!({"cmd": "newer"}),
        json!({"instances": 3}),
        json!({"instances": 0}),
    ]
}

#[test]
fn an_app_that_agrees_with_the_backup_goes_on() {
    let mut cluster = restored(Some(app(json!({}))), &json!({}));
    cluster.report(&cluster.tasks("web")[0], TaskState::Failed, None);
    cluster.put("web", json!({"instances": 2, "mem": 20}));
    cluster.settle();
    assert_eq!(cluster.tasks("web").len(), 2);
    assert!(problem_kinds(&cluster).is_empty());
}

#[test]
fn a_hold_survives_a_scale_and_a_restart_and_the_current_file_ends_it_without_a_kill() {
    for kind in [app, database] {
        for current in contradictions().map(kind) {
            let mut cluster = restored(Some(kind(json!({}))), &current);
            let running = task_ids(&cluster);
            cluster.put("web", json!({"instances": 2}));
            cluster
                .submit(&Request::RestartApp(id("web")), false)
                .unwrap_err();
            cluster.settle();
            assert_eq!(problem_kinds(&cluster)[0], "service-held", "{current}");
            cluster
                .submit(
                    &Request::UpdateApp(id("web"), current, UpdateMode::Replace),
                    false,
                )
                .unwrap();
            cluster.settle();
            assert_eq!(task_ids(&cluster), running);
            assert!(problem_kinds(&cluster).is_empty() && !cluster.is_deploying());
        }
    }
}

#[test]
fn a_release_or_a_removal_ends_a_hold() {
    for current in contradictions() {
        for n_left in [0, 1] {
            let mut cluster = restored(Some(app(json!({}))), &current);
            if n_left == 0 {
                cluster
                    .submit(&Request::DeleteApp(id("web")), false)
                    .unwrap();
            } else {
                let writes = release_writes(&cluster.catalog, &[id("web")]).unwrap();
                cluster.commit(Command::WriteDocuments(WriteDocuments { writes }));
            }
            cluster.settle();
            assert_eq!(cluster.tasks("web").len(), n_left);
            assert_eq!(cluster.state.documents("services/review").count(), 0);
        }
    }
}

#[test]
fn only_an_app_that_is_held_for_its_count_replaces_instances() {
    for (current, n_tasks) in [(json!({"instances": 3}), 3), (json!({"cmd": "newer"}), 0)] {
        let mut cluster = restored(Some(database(json!({}))), &current);
        let before = volumes(&mut cluster);
        cluster.report(&cluster.tasks("web")[0], TaskState::Failed, None);
        cluster.run();
        cluster.pass(5_000);
        assert_eq!(volumes(&mut cluster), before);
        assert_eq!(cluster.tasks("web").len(), n_tasks);
        assert_eq!(held_apps(&cluster.catalog), [id("web")]);
    }
}

#[test]
fn an_app_that_the_backup_lacks_is_taken_over_by_its_file_or_stopped_by_name() {
    let file = database(json!({}));
    let mut cluster = restored(None, &file);
    let running = task_ids(&cluster);
    assert_eq!(problem_kinds(&cluster), ["service-orphans"]);
    let foreign_app = Request::CreateApp(database(json!({"id": "web", "user": "billing"})));
    assert_eq!(
        cluster.submit(&foreign_app, false).unwrap_err().status(),
        409
    );
    cluster.put("web", file.clone());
    assert_eq!(volumes(&mut cluster).len(), 1);
    assert_eq!(task_ids(&cluster), running);
    assert!(problem_kinds(&cluster).is_empty());

    let mut cluster = restored(None, &file);
    cluster
        .submit(&Request::DeleteApp(id("web")), false)
        .unwrap();
    assert_eq!(volumes(&mut cluster).len(), 1);
    assert_eq!(task_ids(&cluster), []);
}

#[test]
fn the_removal_of_orphans_is_no_retry_of_a_deletion_in_the_backup() {
    let deletion = Request::DeleteApp(id("web"));
    let mut cluster = Fixture::new(&["a"]);
    cluster.put("web", app(json!({"instances": 0})));
    cluster.settle();
    cluster.submit(&deletion, true).unwrap();
    let backup = cluster.state.clone();
    cluster.settle();
    cluster.put("web", app(json!({})));
    cluster.settle();
    restore_backup_at_once(&mut cluster, backup, |_| {});
    assert!(!task_ids(&cluster).is_empty());
    cluster.submit(&deletion, true).unwrap();
    end_wait(&mut cluster);
    assert_eq!(task_ids(&cluster), []);
}

struct NoRights;

impl Rights for NoRights {
    fn principal(&self) -> Option<&str> {
        None
    }

    fn may_view(&self, _: Option<&RunAs>) -> bool {
        false
    }

    fn authorize(&self, _: Option<&RunAs>) -> Result<(), Denial> {
        Err(Denial("it has no rights".to_owned()))
    }
}

#[test]
fn the_error_for_an_unknown_app_names_its_orphans_to_those_who_may_see_them() {
    let assert_names = |cluster: &Fixture, words: &str| {
        let error = |rights: &dyn Rights| {
            cluster
                .catalog
                .app(&id("web"), rights)
                .map(drop)
                .unwrap_err()
        };
        let full_error = error(&Unrestricted);
        assert_eq!(full_error.status(), 404);
        assert!(full_error.to_string().contains(words), "{full_error}");
        assert_eq!(error(&NoRights).to_string(), "App '/web' does not exist");
    };
    let mut cluster = restored(None, &database(json!({})));
    assert_names(&cluster, "runs 1 instance(s) without a definition");
    cluster
        .submit(&Request::DeleteApp(id("web")), false)
        .unwrap();
    assert_eq!(volumes(&mut cluster).len(), 1);
    assert_names(&cluster, "1 orphaned volume(s)");
}

#[test]
fn a_held_single_instance_is_replaced_only_after_its_end() {
    let single = json!({
        "instances": 0, "labels": {"MARATHON_SINGLE_INSTANCE_APP": "true"},
        "upgradeStrategy": {"minimumHealthCapacity": 0, "maximumOverCapacity": 0},
    });
    let mut cluster = restored(Some(app(single)), &json!({"instances": 1}));
    let task = cluster.tasks("web")[0].key.clone();
    cluster.commit(Command::KillTask(KillTask {
        task,
        agent: None,
        grace: None,
    }));
    cluster.run();
    assert!(cluster.tasks("web").is_empty());
    cluster.settle();
    assert_eq!(cluster.tasks("web").len(), 1);
}

#[test]
fn a_volume_that_is_lost_during_the_wait_for_agents_is_a_problem() {
    let mut cluster = reporting(
        Some(database(json!({"instances": 0}))),
        &json!({"instances": 1}),
        |_| {},
    );
    let agent = cluster.tasks("web")[0].agent.clone();
    cluster.attached.remove(&agent);
    cluster.commit(Command::MarkAgentGone(MarkAgentGone { agent }));
    end_wait(&mut cluster);
    assert!(problem_kinds(&cluster).contains(&"volume-lost".to_owned()));
}

#[test]
fn a_file_that_is_applied_before_the_agents_report_restarts_nothing() {
    let file = database(json!({"cmd": "newer"}));
    for backed_up in [None, Some(database(json!({})))] {
        let cluster = restored_with(backed_up, &file, |it| drop(it.put("web", file.clone())));
        assert!(problem_kinds(&cluster).is_empty() && !cluster.is_deploying());
    }
}

#[test]
fn the_current_file_keeps_the_autoscaled_count_and_is_not_undone() {
    let file = |instances| {
        app(
            json!({"cmd": "newer", "instances": instances, "autoscale": {"min": 1, "max": 4, "cpuPercent": 50}}),
        )
    };
    for backed_up in [None, Some(app(json!({})))] {
        let mut cluster = restored(backed_up, &file(3));
        let running = task_ids(&cluster);
        let rollback = Request::RollBack(cluster.put("web", file(1)).id);
        assert_eq!(cluster.submit(&rollback, false).unwrap_err().status(), 409);
        cluster.settle();
        assert_eq!(task_ids(&cluster), running);
    }
}

#[test]
fn a_suspended_database_is_held_although_one_of_its_agents_is_absent() {
    let lose_one = |it: &mut Fixture| it.lose(&it.tasks("web")[0].agent);
    let cluster = restored_with(
        Some(database(json!({"instances": 2}))),
        &json!({"instances": 0}),
        lose_one,
    );
    assert_eq!(held_apps(&cluster.catalog), [id("web")]);
}

#[test]
fn an_orphan_keeps_its_service_port() {
    let file = |port| app(json!({"portDefinitions": [{"port": port}]}));
    let mut cluster = restored(None, &file(10_005));
    let running = task_ids(&cluster);
    cluster.put("web", file(0));
    cluster.settle();
    assert_eq!(task_ids(&cluster), running);
}

#[test]
fn a_batch_releases_only_the_held_apps_that_it_has_writes_for() {
    let mut cluster = restored(Some(app(json!({}))), &json!({"cmd": "newer"}));
    // An app with a review and no hold, whose write comes first.
    cluster.put("api", app(json!({"instances": 0})));
    let writes = review_writes(&cluster.catalog);
    cluster.commit(Command::WriteDocuments(WriteDocuments { writes }));
    let writes = release_writes(&cluster.catalog, &[]).unwrap();
    assert_eq!(writes.len(), 2);
    assert!(released_apps(&cluster.catalog, &writes[..1]).is_empty());
    assert_eq!(released_apps(&cluster.catalog, &writes[1..]), [id("web")]);
}

#[test]
fn no_rollback_returns_to_the_backup_however_many_commits_fail() {
    let labels = json!({"REGENCY_ROLLBACK_AFTER_SECONDS": "60"});
    let release =
        |cmd: &str, cpus: u32| database(json!({"cmd": cmd, "cpus": cpus, "labels": labels}));
    let mut cluster = restored(Some(release("1", 1)), &release("2", 1));
    for cmd in ["3", "4"] {
        let request = Request::UpdateApp(id("web"), release(cmd, 1_000), UpdateMode::Replace);
        cluster.submit(&request, true).unwrap();
        cluster.pass(120_000);
        let wall = WallTime(cluster.now.0);
        assert_eq!(
            regency_services::auto_rollback::due(&cluster.catalog, cluster.now, wall).count(),
            0
        );
        let rollback =
            Request::RollBackApp(id("web"), regency_services::request::RollbackScope::Usual);
        assert_eq!(
            cluster.submit(&rollback, false).unwrap_err().status(),
            409,
            "{cmd}"
        );
    }
}
