//! Tests of view filtering: responses, events and files omit what their reader may not see, and never contain a secret.

use regency_chaos::event_stream::EventStream;
use regency_client::v1::TaskState;
use regency_testkit::wait::{PATIENCE, until};
use serde_json::json;

use crate::access::fixture::{Fixture, call, get, quota, run};

/// A part of every name that `team` must not learn.
const HIDDEN: &str = "payroll";
const PATHS: [&str; 13] = [
    "/state",
    "/state-summary",
    "/frameworks",
    "/tasks",
    "/roles",
    "/slaves",
    "/quota",
    "/weights",
    "/maintenance/schedule",
    "/maintenance/status",
    "/ui/tasks",
    "/ui/frameworks",
    "/ui/roles",
];
const CALLS: [&str; 9] = [
    "GET_STATE",
    "GET_AGENTS",
    "GET_FRAMEWORKS",
    "GET_TASKS",
    "GET_ROLES",
    "GET_QUOTA",
    "GET_WEIGHTS",
    "GET_MAINTENANCE_SCHEDULE",
    "GET_MAINTENANCE_STATUS",
];

#[tokio::test]
async fn views_events_and_files_leave_out_what_is_not_allowed() {
    let world = Fixture::start().await;
    let admin = &world.admin;
    let team = &world.team;
    let master = &*world.follower;
    let mut events = EventStream::open(team, master, "0").await.unwrap();
    let mut other = world.framework(admin, HIDDEN, "root").await;
    run(&mut other, HIDDEN, |_| {}).await;
    let agent = world.state().await["slaves"][0]["id"]
        .as_str()
        .unwrap()
        .to_owned();
    let reserved = json!({"name": "disk", "type": "SCALAR", "scalar": {"value": 1}, "reservations": [{"type": "DYNAMIC", "role": HIDDEN, "principal": "admin"}]});
    let window = json!({"machine_ids": [{"hostname": HIDDEN}], "unavailability": {"start": {"nanoseconds": 1}}});
    for (name, part) in [
        ("UPDATE_QUOTA", quota(HIDDEN)),
        (
            "UPDATE_WEIGHTS",
            json!({"weight_infos": [{"role": HIDDEN, "weight": 2}]}),
        ),
        (
            "RESERVE_RESOURCES",
            json!({"agent_id": {"value": agent}, "resources": [reserved]}),
        ),
        (
            "UPDATE_MAINTENANCE_SCHEDULE",
            json!({"schedule": {"windows": [window]}}),
        ),
    ] {
        assert!(call(admin, master, name, &part).await.0 < 300, "{name}");
    }
    let mut own = world.framework(team, "team", "nobody").await;
    run(&mut own, "own-task", |_| {}).await;
    let state = world.state().await;

    for (reader, sees) in [(admin, true), (team, false)] {
        for view in PATHS.iter().chain(&CALLS) {
            let (status, text) = match view.starts_with('/') {
                true => get(reader, master, view).await,
                false => call(reader, master, view, &json!(null)).await,
            };
            assert_eq!(
                (status, text.contains(HIDDEN)),
                (200, sees),
                "{view}: {text}"
            );
        }
        let text = get(reader, master, "/state").await.1;
        assert!(
            text.contains("own-task") && text.contains("work_dir") == sees,
            "{text}"
        );
        let first = EventStream::open(reader, master, "0").await.unwrap().state;
        assert_eq!(first.unwrap().to_string().contains(HIDDEN), sees);
    }
    let mut heard = String::new();
    while !heard.contains("own-task") {
        heard += &events.next().await.unwrap().to_string();
    }
    assert!(!heard.contains(HIDDEN), "{heard}");

    let sandbox = |n: usize, task: &str| {
        format!(
            "/frameworks/{}/executors/{task}/runs/latest",
            state["frameworks"][n]["id"].as_str().unwrap()
        )
    };
    let browse = async |path: &str| {
        get(
            team,
            master,
            &format!("/regency/agents/{agent}/files/browse?path={path}"),
        )
        .await
        .0
    };
    let theirs = sandbox(0, HIDDEN);
    let ours = sandbox(1, "own-task");
    until("the agent has read the ACLs, too", || async {
        (browse(&ours).await == 200).then_some(())
    })
    .await;
    for path in [
        &theirs,
        &format!("{ours}/../../../../../..{theirs}"),
        &format!("{ours}&path={theirs}"),
    ] {
        assert_eq!(browse(path).await, 403, "{path}");
    }

    world.allow_team(&[("view_roles", "roles", "more")]).await;
    let ends = tokio::time::timeout(PATIENCE, async { while events.next().await.is_ok() {} });
    ends.await
        .expect("a stream ends with the ACLs that it was opened under");
}

#[tokio::test]
async fn a_secret_is_never_exposed_and_leaves_the_state_with_its_task() {
    const SECRET: &str = "opensesame42";
    const IN_BASE64: &str = "b3BlbnNlc2FtZTQy";
    let world = Fixture::with_one_master().await;
    let admin = &world.admin;
    let master = &*world.leader;
    let mut scheduler = world.framework(admin, "shop", "root").await;
    let variable = json!({"name": "KEY", "type": "SECRET", "secret": {"type": "VALUE", "value": {"data": IN_BASE64}}});
    let environment = serde_json::from_value(json!({"variables": [variable]})).unwrap();
    run(&mut scheduler, "t", |task| {
        task.command.as_mut().unwrap().environment = Some(environment)
    })
    .await;

    let mut shown = call(admin, master, "GET_STATE", &json!(null)).await.1;
    for path in PATHS
        .iter()
        .chain(&["/flags", "/regency/status", "/regency/audit", "/metrics"])
    {
        shown += &get(admin, master, path).await.1;
    }
    for member in world.cluster.members() {
        shown += &std::fs::read_to_string(&world.cluster.info(member).log).unwrap();
    }
    let token = std::fs::read_to_string(world.cluster.dir().join("tls/admin.token")).unwrap();
    for secret in [SECRET, IN_BASE64, token.trim()] {
        assert!(!shown.contains(secret), "{secret}");
    }

    let is_in_snapshot = async || {
        let file = admin
            .get(master, "/regency/snapshot?consistent=true", PATIENCE)
            .await
            .unwrap()
            .body;
        let frame = file
            .windows(4)
            .position(|magic| magic == [0x28, 0xb5, 0x2f, 0xfd])
            .unwrap();
        let mut decoder = zstd::Decoder::new(&file[frame..]).unwrap().single_frame();
        let mut state = Vec::new();
        std::io::copy(&mut decoder, &mut state).unwrap();
        String::from_utf8_lossy(&state).contains(SECRET)
    };
    assert!(is_in_snapshot().await);
    let kill = json!({"framework_id": {"value": world.state().await["frameworks"][0]["id"]}, "task_id": {"value": "t"}});
    assert_eq!(call(admin, master, "KILL_TASK", &kill).await.0, 200);
    scheduler.until_all_are(TaskState::TaskKilled, &["t"]).await;
    scheduler
        .receive_during(until("the secret is gone", || async {
            (!is_in_snapshot().await).then_some(())
        }))
        .await;
}
