//! An upgrade under an app in each phase of a rollout.

use std::collections::BTreeMap;

use regency_chaos_tests::cluster::Member;
use regency_chaos_tests::operator::Operator;
use regency_testkit::wait::eventually;
use serde_json::{Value, json};

use super::{MASTERS, Upgrade};
use crate::services::client::{Client, app};

/// Each app, with its gate before the upgrade and the release that it runs in the end.
const APPS: [(&str, Option<&str>, &str); 8] = [
    ("steady", None, "2"),
    ("replacing", None, "2"),
    ("behind-replacing", Some("dependencies"), "2"),
    ("canary", Some("canaryServing"), "2"),
    ("behind-canary", Some("dependencies"), "2"),
    ("halted", Some("halted"), "1"),
    ("migrating", Some("beforeDeployRunning"), "2"),
    ("failed", Some("beforeDeployFailed"), "1"),
];

fn release(id: &str, number: u32, mut fields: Value) -> Value {
    fields["id"] = id.into();
    fields["env"] = json!({"RELEASE": number.to_string()});
    fields["labels"] = json!({"REGENCY_MIN_UPTIME_SECONDS": "0"});
    app(fields)
}

/// The ids of the running tasks of each app.
async fn tasks(client: &Client) -> BTreeMap<String, String> {
    let listed = client.get("/v2/tasks").await;
    let tasks = listed["tasks"].as_array().expect("a list").iter();
    tasks
        .map(|it| (it["id"].to_string(), it["appId"].to_string()))
        .collect()
}

/// Brings the apps into their phases. Those in progress wait for the file `signal`.
async fn begin_rollouts(client: &Client, signal: &str) {
    let await_signal = format!("until test -f {signal}; do sleep 0.2; done");
    let names = APPS.iter().map(|it| it.0).chain(["removed"]);
    let mut first: Vec<_> = names.map(|id| release(id, 1, json!({}))).collect();
    let slow_stop =
        json!({"cmd": format!("trap '' TERM; {await_signal}"), "taskKillGracePeriodSeconds": 3600});
    first.push(release("deleting", 1, slow_stop));
    client.deploy("PUT /v2/apps", json!(first)).await;
    client
        .deploy("PUT /v2/apps", json!([release("steady", 2, json!({}))]))
        .await;

    let check = json!({"protocol": "COMMAND", "command": {"value": format!("test -f {signal}")},
        "delaySeconds": 0, "intervalSeconds": 2, "timeoutSeconds": 1, "maxConsecutiveFailures": 0});
    let behind = |id, dependency| release(id, 2, json!({"dependencies": [dependency]}));
    for apps in [
        json!([
            release("replacing", 2, json!({"healthChecks": [check]})),
            behind("behind-replacing", "/replacing")
        ]),
        json!([
            release("canary", 2, json!({"canary": {}})),
            behind("behind-canary", "/canary")
        ]),
        json!([
            release("removed", 2, json!({"canary": {}})),
            behind("halted", "/removed")
        ]),
        json!([release(
            "migrating",
            2,
            json!({"beforeDeploy": {"cmd": await_signal}})
        )]),
        json!([release(
            "failed",
            2,
            json!({"beforeDeploy": {"cmd": "false"}})
        )]),
    ] {
        client.ok("PUT /v2/apps", apps).await;
    }
    for id in ["removed", "deleting"] {
        client
            .ok(&format!("DELETE /v2/apps/{id}?force=true"), Value::Null)
            .await;
    }
    eventually(async || {
        for (id, gate, _) in APPS {
            let shown = client
                .get(&format!("/v2/apps/{id}?embed=app.condition"))
                .await;
            assert_eq!(shown["app"]["condition"]["gate"].as_str(), gate, "{id}");
        }
        // Two apps have an instance of each release.
        assert_eq!(tasks(client).await.len(), APPS.len() + 2);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs an earlier release"]
async fn rollouts_in_each_phase_restart_nothing_and_end_as_without_the_upgrade() {
    for is_upgraded in [false, true] {
        let mut upgrade = Upgrade::begin(&["--master-flag=--offer-timeout=10secs"]).await;
        let suppressed = upgrade.scheduler.framework.suppress(&[]).await;
        suppressed.expect("an answer");
        let signal = upgrade.cluster.dir().join("signal");
        let client = Client::new(&upgrade.cluster.masters()[0]);
        let begin = begin_rollouts(&client, signal.to_str().expect("UTF-8"));
        upgrade.scheduler.receive_during(begin).await;
        let before = tasks(&client).await;

        let new = upgrade.new.clone();
        for id in MASTERS.into_iter().filter(|_| is_upgraded) {
            upgrade.change(Member::Master(id), &new).await;
            // Each release leads after the other has written.
            for leader in [id, id % 3 + 1] {
                upgrade.transfer_leadership(leader).await;
                assert_eq!(tasks(&client).await, before, "led by {leader}");
                client.until_contains("/v2/deployments", "/deleting").await;
            }
        }

        std::fs::write(&signal, "").expect("a file");
        let operator = Operator::for_masters(upgrade.cluster.masters());
        for args in [
            ["promote", "canary"],
            ["rollback", "failed"],
            ["rollback", "halted"],
        ] {
            let output = upgrade
                .scheduler
                .receive_during(operator.regency("service", &args))
                .await;
            assert!(output.status.success(), "{args:?}: {output:?}");
        }
        let ended = eventually(async || {
            assert_eq!(client.get("/v2/deployments").await, json!([]));
            assert_eq!(tasks(&client).await.len(), APPS.len());
        });
        upgrade.scheduler.receive_during(ended).await;
        for (id, _, release) in APPS {
            let app = client.get(&format!("/v2/apps/{id}")).await["app"].take();
            assert_eq!(app["env"]["RELEASE"], release, "{id}");
            let is_first_instance = before.contains_key(&app["tasks"][0]["id"].to_string());
            let starts_later = id.starts_with("behind") || id == "migrating";
            assert_eq!(is_first_instance, !starts_later, "{id}");
        }
        upgrade.finish().await;
    }
}
