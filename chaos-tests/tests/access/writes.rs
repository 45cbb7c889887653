//! Tests of write authorization: a denied write adds no log entry, and an allowed one leaves an audit record.

use regency_chaos_tests::cluster::Member;
use regency_client::v1::TaskState;
use regency_client::v1::task_status::Reason;
use regency_testkit::wait::{PATIENCE, eventually, until};
use serde_json::{Value, json};

use crate::access::fixture::{Fixture, JSON, body, call, quota, read, run, task};

/// Every write of the operator API, in an order in which each succeeds.
fn writes(state: &Value) -> Vec<(&'static str, Value)> {
    let agent = json!({"value": state["slaves"][0]["id"]});
    let framework = json!({"value": state["frameworks"][0]["id"]});
    let disk = |mb: u32| json!({"name": "disk", "type": "SCALAR", "scalar": {"value": mb}, "reservations": [{"type": "DYNAMIC", "role": "db", "principal": "admin"}]});
    let volume = |mb| {
        let mut volume = disk(mb);
        volume["disk"] = json!({"persistence": {"id": "v", "principal": "admin"}, "volume": {"mode": "RW", "container_path": "v"}});
        volume
    };
    let machines = json!([{"hostname": "spare"}]);
    let window = json!({"machine_ids": machines, "unavailability": {"start": {"nanoseconds": 1}}});
    vec![
        ("UPDATE_QUOTA", quota("db")),
        ("REMOVE_QUOTA", json!({"role": "db"})),
        (
            "UPDATE_WEIGHTS",
            json!({"weight_infos": [{"role": "db", "weight": 2}]}),
        ),
        (
            "RESERVE_RESOURCES",
            json!({"agent_id": agent, "resources": [disk(2)]}),
        ),
        (
            "CREATE_VOLUMES",
            json!({"agent_id": agent, "volumes": [volume(1)]}),
        ),
        (
            "GROW_VOLUME",
            json!({"agent_id": agent, "volume": volume(1), "addition": disk(1)}),
        ),
        (
            "SHRINK_VOLUME",
            json!({"agent_id": agent, "volume": volume(2), "subtract": {"value": 1}}),
        ),
        (
            "DESTROY_VOLUMES",
            json!({"agent_id": agent, "volumes": [volume(1)]}),
        ),
        (
            "UNRESERVE_RESOURCES",
            json!({"agent_id": agent, "resources": [disk(2)]}),
        ),
        (
            "UPDATE_MAINTENANCE_SCHEDULE",
            json!({"schedule": {"windows": [window]}}),
        ),
        ("START_MAINTENANCE", json!({"machines": machines})),
        ("STOP_MAINTENANCE", json!({"machines": machines})),
        (
            "KILL_TASK",
            json!({"framework_id": framework, "task_id": {"value": "t"}}),
        ),
        ("TEARDOWN", json!({"framework_id": framework})),
        ("DEACTIVATE_AGENT", json!({"agent_id": agent})),
        ("REACTIVATE_AGENT", json!({"agent_id": agent})),
        ("DRAIN_AGENT", json!({"agent_id": agent})),
        ("MARK_AGENT_GONE", json!({"agent_id": agent})),
    ]
}

#[tokio::test]
async fn each_write_is_refused_to_one_and_recorded_for_the_other() {
    const ROUNDS: u64 = 20;
    let mut world = Fixture::start().await;
    let mut scheduler = world.framework(&world.admin, "shop", "root").await;
    run(&mut scheduler, "t", |_| {}).await;
    let writes = writes(&world.state().await);
    let index = async || {
        read(&world.admin, &world.leader, "/regency/status").await["last_log_index"]
            .as_u64()
            .unwrap()
    };

    // Through a follower, which must not pass on a principal that the client names itself.
    let headers = [JSON[0], ("regency-principal", "admin")];
    for (name, part) in &writes {
        let before = index().await;
        for _ in 0..ROUNDS {
            let answer = world
                .team
                .post(
                    &world.follower,
                    "/api/v1",
                    &headers,
                    body(name, part).into(),
                    PATIENCE,
                )
                .await
                .unwrap();
            assert!(
                answer.status == 403 && answer.text().contains("'team'"),
                "{name}: {answer:?}"
            );
        }
        // A leader writes a few entries of its own.
        assert!(
            index().await < before + ROUNDS,
            "refusals of {name} are in the log"
        );
    }
    let audit = read(&world.admin, &world.leader, "/regency/audit").await;
    assert_eq!(audit["records"], json!([]));
    let refusal = json!({"principal": "team", "action": "update_weights", "object": "db", "count": ROUNDS, "enforced": true});
    assert!(
        audit["refusals"].as_array().unwrap().contains(&refusal),
        "{audit}"
    );

    let before = index().await;
    assert_eq!(
        call(&world.team, &world.follower, "UPDATE_QUOTA", &quota("team"))
            .await
            .0,
        200
    );
    let indexes = before + 1..=index().await;
    for (name, part) in &writes {
        let (status, text) = call(&world.admin, &world.follower, name, part).await;
        assert!(status < 300, "{name}: {text}");
    }
    world.state().await;
    let leader = world.cluster.leader().await.node_id;
    world.cluster.kill(Member::Master(leader)).await;
    let audit =
        eventually(async || read(&world.admin, &world.follower, "/regency/audit").await).await;
    let (first, rest) = audit["records"].as_array().unwrap().split_first().unwrap();
    assert_eq!(
        [&first["principal"], &first["action"], &first["object"]],
        ["team", "update_quota", "team"]
    );
    assert!(
        indexes.contains(&first["index"].as_u64().unwrap()),
        "{first}"
    );
    assert!(
        rest.len() == writes.len()
            && rest
                .iter()
                .all(|record| record["principal"] == "admin" && record["object"] != ""),
        "{audit}"
    );
    let follower_log = &world.cluster.info(Member::Master(leader % 3 + 1)).log;
    let log = until("a follower has logged each record once", || async {
        let log = std::fs::read_to_string(follower_log).unwrap();
        (log.matches("event=audit").count() == 1 + rest.len()).then_some(log)
    })
    .await;
    assert!(
        log.contains(r#"principal="team" action="update_quota" object="team""#),
        "{log}"
    );
}

#[tokio::test]
async fn a_task_of_another_user_is_refused_and_its_neighbour_runs() {
    let world = Fixture::with_one_master().await;
    // No user is that of the agent.
    let mut scheduler = world.framework(&world.team, "team", "").await;
    let offer = scheduler.take_offer().await;
    let tasks = [("allowed", "nobody"), ("as-root", "root"), ("unnamed", "")].map(|(id, user)| {
        let mut task = task(id, &offer);
        task.command.as_mut().unwrap().user = Some(user.to_owned());
        task
    });
    scheduler.launch(offer.id, tasks.into()).await;
    scheduler
        .until_all_are(TaskState::TaskRunning, &["allowed"])
        .await;
    scheduler
        .until_all_are(TaskState::TaskError, &["as-root", "unnamed"])
        .await;
    let status = &scheduler.updates["unnamed"][0];
    assert_eq!(status.reason(), Reason::TaskUnauthorized);
    assert!(status.message().contains("the user 'root'"), "{status:?}");
}
