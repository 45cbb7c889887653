//! Test of id ownership: the id of a framework or an agent cannot be used by another principal.

use regency_chaos_tests::cluster::Member;
use regency_client::v1::TaskState;
use regency_testkit::wait::{PATIENCE, until_true};
use regency_tls::Identity;
use serde_json::json;

use crate::access::fixture::{Fixture, JSON, certified, run};

#[tokio::test]
async fn an_id_stays_with_the_principal_that_first_authenticated_for_it() {
    let mut world = Fixture::start().await;
    let mut scheduler = world.framework(&world.team, "team", "nobody").await;
    run(&mut scheduler, "t", |_| {}).await;
    let id = json!({"value": world.state().await["frameworks"][0]["id"]});
    scheduler.kill_leader(&mut world.cluster).await;
    let leader = Member::Master(world.cluster.leader().await.node_id);
    let leader = world.cluster.info(leader).http.clone();

    let info = json!({"id": id, "user": "nobody", "name": "team"});
    for call in [
        json!({"type": "SUBSCRIBE", "framework_id": id, "subscribe": {"framework_info": info}}),
        json!({"type": "TEARDOWN", "framework_id": id}),
    ] {
        let answer = world
            .admin
            .post(
                &leader,
                "/api/v1/scheduler",
                &JSON,
                call.to_string().into(),
                PATIENCE,
            )
            .await
            .unwrap();
        assert!(
            answer
                .text()
                .contains("'admin' does not match principal 'team'"),
            "{answer:?}"
        );
    }

    let agent = Member::Agent(1);
    certified(&world.cluster, &Identity::Agent("other".into()));
    world.cluster.kill(agent).await;
    world.cluster.restart_with(agent, |argv| {
        for flag in argv.iter_mut().filter(|flag| flag.starts_with("--tls-")) {
            *flag = flag.replace("agent-1.", "agent-other.");
        }
    });
    let log = &world.cluster.info(agent).log;
    let is_refused = || {
        std::fs::read_to_string(log)
            .unwrap()
            .contains("certificate name '1', not 'other'")
    };
    scheduler
        .receive_during(until_true("the agent is refused", is_refused))
        .await;
    assert_eq!(scheduler.state("t"), Some(TaskState::TaskRunning));
}
