//! Test of escaping in command output and logs: a tenant's names cannot control a terminal or forge a line.

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::operator::{Operator, text};
use regency_testkit::wait::until_true;
use serde_json::json;

use crate::access::raw::{Subscription, framework_info};

const NAME: &str = "x\x1b[2J\u{9b}2J\u{202e}\nFORGED";

#[tokio::test]
async fn control_characters_in_names_are_escaped() {
    let cluster = Cluster::start(&["--masters=1", "--agents=1"]).await;
    let mut info = framework_info("", &["team"]);
    info["name"] = json!(NAME);
    let framework = Subscription::open(&cluster.http(), &cluster.masters(), &info)
        .await
        .unwrap();
    until_true("an offer", || !framework.offers().is_empty()).await;
    let offer = framework.offers().remove(0);
    let cpus = json!({"name": "cpus", "type": "SCALAR", "scalar": {"value": 0.1}, "allocation_info": {"role": "team"}});
    let task = json!({"name": NAME, "task_id": {"value": "t"}, "agent_id": offer["agent_id"], "resources": [cpus],
        "command": {"value": "true", "uris": [{"value": format!("/{NAME}")}]}});
    let launch = json!({"type": "LAUNCH", "launch": {"task_infos": [task]}});
    framework
        .call(
            "ACCEPT",
            json!({"offer_ids": [offer["id"]], "operations": [launch]}),
        )
        .await;
    until_true("the task fails", || {
        framework.stream.text().contains("TASK_FAILED")
    })
    .await;

    let operator = Operator::for_masters(cluster.masters());
    let id = framework.framework_id["value"].as_str().unwrap();
    let mut outputs = Vec::new();
    for (command, arguments) in [
        ("ps", &["--all"][..]),
        ("ps", &["--all", "--json"]),
        ("explain", &["task", "t"]),
        ("explain", &["framework", id]),
    ] {
        let output = operator.regency(command, arguments).await;
        outputs.push(text(&output.stdout) + &text(&output.stderr));
    }
    assert!(outputs[0].contains(r"\u001b[2J"), "{}", outputs[0]);
    for member in [Member::Master(1), Member::Agent(1)] {
        outputs.push(std::fs::read_to_string(&cluster.info(member).log).unwrap());
    }
    for output in outputs {
        assert!(
            !output.contains(['\x1b', '\u{9b}', '\u{202e}']) && !output.contains("\nFORGED"),
            "{output:?}"
        );
    }
}
