//! The table of each phase of a rollout with each event.

use regency_services::request::RollbackScope;
use regency_state::model::Evacuation;

use super::evacuation::evacuate;
use super::restores::{end_wait, restore_backup};
use super::rollouts::{commands, step_before_deploy};
use super::*;

const EVENTS: [&str; 7] = [
    "apply", "scale", "rollback", "promote", "crash", "drain", "restore",
];

/// For each phase and event: the phase in which `web` comes to rest and the releases that run, or `refused`.
/// Release 2 is stable and 1 was before it; 3 is the candidate, and `apply` brings 4. No request is forced.
const TABLE: [(&str, [&str; 7]); 8] = [
    (
        "steady",
        [
            "steady 44",
            "steady 222",
            "steady 11",
            "refused",
            "steady 22",
            "steady 22",
            "steady 22",
        ],
    ),
    (
        "waiting",
        [
            "waiting 22",
            "waiting 222",
            "steady 22",
            "refused",
            "waiting 22",
            "waiting 22",
            "waiting 22",
        ],
    ),
    (
        "halted",
        [
            "steady 44",
            "halted 222",
            "steady 22",
            "refused",
            "halted 22",
            "halted 22",
            "halted 22",
        ],
    ),
    (
        "migrating",
        [
            "refused",
            "refused",
            "steady 22",
            "refused",
            "migrating 22",
            "migrating 22",
            "migrating 22",
        ],
    ),
    (
        "failed",
        [
            "steady 44",
            "failed 222",
            "steady 22",
            "refused",
            "failed 22",
            "failed 22",
            "failed 22",
        ],
    ),
    (
        "canary",
        [
            "steady 44",
            "canary 2223",
            "steady 22",
            "steady 33",
            "canary 223",
            "canary 223",
            "canary 223",
        ],
    ),
    (
        "replacing",
        [
            "refused",
            "refused",
            "steady 22",
            "refused",
            "steady 33",
            "steady 33",
            "steady 33",
        ],
    ),
    (
        "deleting",
        [
            "refused",
            "refused",
            "steady 22",
            "refused",
            "gone ",
            "gone ",
            "gone ",
        ],
    ),
];

fn web(release: u32, more: Value) -> Value {
    let mut web = app(more);
    web["id"] = "web".into();
    web["cmd"] = release.to_string().into();
    web["instances"] = 2.into();
    web["dependencies"] = json!(["/db"]);
    web
}

fn phase_of_web(cluster: &Fixture) -> &'static str {
    match cluster.catalog.service(&id("web")).unwrap().phase_name() {
        "deleting" if !cluster.is_deploying() => "gone",
        phase => phase,
    }
}

fn cluster_in(phase: &str) -> Fixture {
    let mut cluster = Fixture::new(&["a", "b"]);
    cluster.put("db", app(json!({})));
    for release in [1, 2] {
        cluster.put("web", web(release, json!({})));
        cluster.settle();
    }
    let candidate = |more| Request::UpdateApp(id("web"), web(3, more), UpdateMode::Replace);
    let behind_canary = || {
        let db = app(json!({"id": "db", "cmd": "new", "canary": {}}));
        Request::UpdateApps(json!([db, web(3, json!({}))]), UpdateMode::Replace)
    };
    let requests = match phase {
        "waiting" => vec![behind_canary()],
        "halted" => vec![behind_canary(), Request::DeleteApp(id("db"))],
        "migrating" => vec![candidate(json!({"beforeDeploy": {"cmd": "migrate"}}))],
        // The job is refused, since its pool has no price.
        "failed" => vec![candidate(
            json!({"beforeDeploy": {"cmd": "migrate", "bid": 1}}),
        )],
        "canary" => vec![candidate(json!({"canary": {}}))],
        "replacing" => vec![candidate(json!({}))],
        "deleting" => vec![Request::DeleteApp(id("web"))],
        _ => Vec::new(),
    };
    for request in requests {
        cluster.submit(&request, true).unwrap();
        step_before_deploy(&mut cluster);
        match phase {
            "replacing" | "deleting" => cluster.run(),
            _ => cluster.settle(),
        }
    }
    assert_eq!(phase_of_web(&cluster), phase);
    cluster
}

fn outcome(phase: &str, event: &str) -> String {
    let mut cluster = cluster_in(phase);
    let oldest = cluster
        .state
        .tasks()
        .filter(|it| it.name == "web")
        .min_by_key(|it| it.generation);
    let oldest = oldest.unwrap().clone();
    let request = match event {
        "apply" => {
            let without_gates = json!({"canary": null, "beforeDeploy": null});
            Some(Request::UpdateApp(
                id("web"),
                web(4, without_gates),
                UpdateMode::Replace,
            ))
        }
        "scale" => Some(Request::UpdateApp(
            id("web"),
            json!({"instances": 3}),
            UpdateMode::Patch,
        )),
        "rollback" => Some(Request::RollBackApp(id("web"), RollbackScope::Usual)),
        "promote" => Some(Request::Promote(id("web"))),
        "crash" => {
            cluster.report(&oldest, TaskState::Failed, None);
            None
        }
        "drain" => {
            evacuate(&mut cluster, &oldest.agent, Some(Evacuation::Drain));
            None
        }
        _ => {
            let backup = cluster.state.clone();
            restore_backup(&mut cluster, backup, |_| {});
            end_wait(&mut cluster);
            None
        }
    };
    if request.is_some_and(|it| cluster.submit(&it, false).is_err()) {
        return "refused".to_owned();
    }
    for _ in 0..3 {
        cluster.settle();
        cluster.pass(5_000);
    }
    let is_left_behind = event == "drain"
        && cluster
            .tasks("web")
            .iter()
            .any(|it| it.agent == oldest.agent);
    assert!(!is_left_behind, "{phase} blocks a drain");
    format!(
        "{} {}",
        phase_of_web(&cluster),
        commands(&cluster, "web").concat()
    )
}

#[test]
fn each_phase_meets_each_event() {
    let mut differences = Vec::new();
    for (phase, row) in TABLE {
        for (event, expected) in EVENTS.into_iter().zip(row) {
            let found = outcome(phase, event);
            if found != expected {
                differences.push(format!("{event} in {phase}: '{found}', not '{expected}'"));
            }
        }
    }
    assert_eq!(differences, [""; 0]);
}
