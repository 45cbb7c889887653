//! Tests of behaviour that third-party clients rely on and the Mesos captures do not cover: the master's address, calls
//! without effect, extra slashes, unknown operations, abandoned calls.

use futures::FutureExt as _;
use regency_leader_core::call_order::CallKind;
use regency_testkit::malformed::Request;
use regency_types::FrameworkId;
use serde_json::Value;

use super::testing::{TestMaster, first_record, scheduler_call};

async fn next(master: &mut TestMaster) -> Value {
    let record = first_record(&mut master.subscription).await;
    serde_json::from_str(&record).expect("an event is JSON")
}

#[tokio::test]
async fn a_master_with_a_host_name_also_reports_its_ip() {
    let mut master = TestMaster::start().await;
    let event = next(&mut master).await;
    let info = &event["subscribed"]["master_info"];
    // As Mesos packs 10.0.0.9.
    assert_eq!(info["ip"], 150_994_954, "{event}");
    assert_eq!(info["port"], 5050);
    assert_eq!(info["hostname"], "m1");
    assert_eq!(info["pid"], "master@10.0.0.9:5050");
    let address = serde_json::json!({"hostname": "m1", "ip": "10.0.0.9", "port": 5050});
    assert_eq!(info["address"], address);
}

#[tokio::test]
async fn a_call_without_effect_confirms_the_framework() {
    let mut master = TestMaster::start().await;
    for (name, part) in [
        ("RECONCILE", r#","reconcile":{"tasks":[]}"#),
        ("REQUEST", r#","request":{"requests":[]}"#),
        (
            "MESSAGE",
            r#","message":{"agent_id":{"value":"a"},"executor_id":{"value":"e"},"data":""}"#,
        ),
    ] {
        master.subscribe_as(r#"{"user":"root","name":"new"}"#).await;
        let confirmed = || {
            let applied = master.consensus.state().get();
            let id = FrameworkId::new(&master.ids.framework).expect("an id");
            let framework = applied.state.framework(&id).expect("it subscribed");
            framework.has_used_its_id
        };
        assert!(!confirmed(), "it only subscribed");
        master.call(name, part).await;
        assert!(confirmed(), "{name}");
    }
}

#[tokio::test]
async fn extra_slashes_in_a_path_are_ignored() {
    let master = TestMaster::start().await;
    for path in ["//api/v1/scheduler", "/master/api/v1/scheduler/"] {
        let request = Request {
            path: path.to_owned(),
            ..scheduler_call("{}".to_owned(), None)
        };
        let (status, text) = master.send(&request).await;
        assert_eq!(status, 400, "{path}");
        assert!(text.contains("scheduler::Call"), "{text}");
    }
}

#[tokio::test]
async fn an_unknown_operation_does_not_fail_the_others() {
    let mut master = TestMaster::start().await;
    let offer = &master.ids.offer;
    let agent = &master.ids.agent;
    let accept = format!(
        r#","accept":{{"offer_ids":[{{"value":"{offer}"}}],"operations":[
           {{"type":"TELEPORT","id":{{"value":"later"}}}},
           {{"type":"LAUNCH","launch":{{"task_infos":[{{"name":"n","task_id":{{"value":"new"}},
           "agent_id":{{"value":"{agent}"}},"command":{{"value":"true"}},"resources":[
           {{"name":"cpus","type":"SCALAR","scalar":{{"value":0.1}}}}]}}]}}}}]}}"#
    );
    master.call("ACCEPT", &accept).await;
    let state = master.consensus.state().get();
    assert!(state.state.tasks().any(|task| task.name == "n"));
    let status = loop {
        let event = next(&mut master).await;
        if event["type"] == "UPDATE_OPERATION_STATUS" {
            break event["update_operation_status"]["status"].clone();
        }
    };
    assert_eq!(status["operation_id"]["value"], "later");
    assert_eq!(status["state"], "OPERATION_ERROR");
}

#[tokio::test]
async fn abandoned_calls_are_applied_in_their_order() {
    let master = TestMaster::start().await;
    let id = FrameworkId::new(&master.ids.framework).expect("an id");
    let calls = &master.leader.calls;
    for names in [["SUPPRESS", "REVIVE"], ["REVIVE", "SUPPRESS"]] {
        master.call("REVIVE", "").await;
        let stalled = calls
            .wait_for_turn(&id, CallKind::Update)
            .await
            .expect("its turn");
        for name in names {
            assert_eq!(master.call(name, "").now_or_never(), None, "{name}");
        }
        stalled.end_with_verdict();
        let behind = calls
            .wait_for_turn(&id, CallKind::Update)
            .await
            .expect("its turn");
        behind.end_with_verdict();
        let applied = master.consensus.state().get();
        let framework = applied.state.framework(&id).expect("it subscribed");
        assert_eq!(
            framework.suppressed.is_empty(),
            names[1] == "REVIVE",
            "{names:?}"
        );
    }
}
