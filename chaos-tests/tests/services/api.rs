//! Tests of the Marathon API (`/v2`) on real masters and agents: errors, events, health checks, volumes and containers.

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::docker::{Engine, IMAGE};
use regency_testkit::wait::{eventually, until_true};
use serde_json::{Value, json};

use crate::services::client::{Client, app};

async fn one_master(flags: &[&str]) -> (Cluster, Client) {
    let cluster =
        Cluster::start(&[&["--masters=1", "--timing=wan", "--agents=1"], flags].concat()).await;
    let client = Client::new(&cluster.masters()[0]);
    (cluster, client)
}

#[tokio::test]
async fn bad_requests_get_the_codes_of_marathon_and_change_nothing() {
    let (_cluster, client) = one_master(&["--master-flag=--max-running-deployments=1"]).await;
    assert_eq!(client.get("/v2/queue").await, json!({"queue": []}));
    assert_eq!(
        client.get("/state").await["frameworks"],
        json!([]),
        "no framework before the first app"
    );
    // As Notepad saves it. No agent has the cpus, so its deployment never completes.
    let file = format!(
        "\u{feff}{}\r\n",
        app(json!({"id": "shop/web", "cpus": 99, "dependencies": ["shop/db"]}))
    );
    assert_eq!(client.send("POST /v2/apps", file).await.0, 201);
    let before = client.get("/v2/groups").await;
    let many: Value = (0..5_001)
        .map(|n| app(json!({"id": n.to_string(), "ports": []})))
        .collect();
    for (line, body, status, words) in [
        ("POST /v2/apps", "{", 400, "Invalid JSON"),
        ("POST /v2/apps", "[]", 400, "expected an object"),
        (
            "POST /v2/apps",
            r#"{"id":"a","cpus":"x"}"#,
            400,
            r#""path":"/cpus""#,
        ),
        ("GET /v2/apps?label=a=b", "", 400, "label selector"),
        (
            "DELETE /v2/apps/shop/web?force=maybe",
            "",
            400,
            "true or false",
        ),
        (
            "PUT /v2/apps/a",
            r#"{"cmd":"x"}"#,
            403,
            "--max-running-deployments",
        ),
        ("GET /v2/apps/shop", "", 404, "App '/shop' does not exist"),
        ("PATCH /v2/apps/a", "{}", 404, "App '/a' does not exist"),
        ("DELETE /v2/groups/a", "", 404, "Group '/a' does not exist"),
        (
            "DELETE /v2/apps/shop/web/tasks/t",
            "",
            404,
            "Task 't' does not exist",
        ),
        (
            "PUT /v2/apps/shop/web",
            r#"{"version":"2020-01-01T00:00:00Z"}"#,
            404,
            "in version",
        ),
        ("POST /v2/pods", "{}", 404, "pods are not supported"),
        ("GET /v2/plugins", "", 404, "plugins are not supported"),
        ("DELETE /v2/apps", "", 405, "GET, POST, PUT, PATCH"),
        (
            "POST /v2/apps",
            r#"{"id":"shop/web"}"#,
            409,
            "An app with id [/shop/web] already exists.",
        ),
        (
            "POST /v2/apps/shop/web/restart",
            "",
            409,
            r#""deployments":[{"id":"#,
        ),
        (
            "PUT /v2/apps/shop",
            r#"{"cmd":"x"}"#,
            409,
            "both an app and a group",
        ),
        (
            "PUT /v2/apps/shop/web/a",
            r#"{"cmd":"x"}"#,
            409,
            "both an app and a group",
        ),
        ("POST /v2/apps", r#"{"id":"Web"}"#, 422, r#""path":"/id""#),
        ("PUT /v2/apps/a", r#"{"id":"b"}"#, 422, "needs 'cmd'"),
        (
            "PUT /v2/groups/a",
            r#"{"id":"/b"}"#,
            422,
            "the URL names '/a'",
        ),
        (
            "PUT /v2/apps/shop/db",
            r#"{"cmd":"x","dependencies":["/shop/web"]}"#,
            422,
            "/shop/db -> /shop/web -> /shop/db",
        ),
        (
            "PUT /v2/groups/a",
            r#"{"apps":[{"id":"b","cmd":"x","mem":-1}]}"#,
            422,
            r#""path":"/apps(0)/mem""#,
        ),
        (
            "PUT /v2/groups/a",
            r#"{"pods":[{}]}"#,
            422,
            "pods are not supported",
        ),
        ("DELETE /v2/groups/a/..?force=true", "", 422, "'..'"),
        ("PUT /v2/apps", &many.to_string(), 422, "split the request"),
        (
            "PUT /v2/groups/shop?dryRun=true&force=true",
            r#"{"apps":[]}"#,
            200,
            "StopApplication",
        ),
    ] {
        let answer = client.send(line, body).await;
        assert!(
            answer.0 == status && answer.1.contains(words),
            "{line}: {answer:?}"
        );
    }
    assert_eq!(client.get("/v2/groups").await, before);
}

#[tokio::test]
async fn a_client_goes_on_at_another_master_without_missing_an_event() {
    if !regency_testkit::prerequisites::has_programs(&["curl"]) {
        return;
    }
    let mut cluster = Cluster::start(&["--agents=1", "--timing=wan"]).await;
    let leader = cluster.agreed_leader().await.node_id;
    let [first, second, third] =
        [2, 0, 1].map(|n| Client::new(&cluster.info(Member::Master((leader + n) % 3 + 1)).http));
    let mut broken = first.events().await;
    let mut whole = third.events().await;
    third
        .ok("PUT /v2/apps/web", app(json!({"instances": 3})))
        .await;
    let mut seen = broken.until("TASK_STAGING").await;
    cluster.kill(Member::Master(leader)).await;
    let all = whole.until("deployment_success").await;
    let mut resumed = second
        .with("last-event-id", &seen.last().unwrap().0)
        .events()
        .await;
    seen.extend(resumed.until("deployment_success").await);
    assert_eq!(seen, all);
}

#[tokio::test]
async fn an_unhealthy_instance_is_replaced_and_a_late_client_gets_events_of_its_app() {
    if !regency_testkit::prerequisites::has_programs(&["curl"]) {
        return;
    }
    let (cluster, client) = one_master(&["--master-flag=--service-events-kept-bytes=4000"]).await;
    let sick = cluster.dir().join("sick");
    let check = json!({
        "protocol": "COMMAND", "command": {"value": format!("! rm {}", sick.display())},
        "delaySeconds": 0, "intervalSeconds": 1, "maxConsecutiveFailures": 1,
    });
    client
        .deploy("PUT /v2/apps/web", app(json!({"healthChecks": [check]})))
        .await;
    let mut events = client.events().await;
    std::fs::write(sick, "").unwrap();
    events.until("unhealthy_instance_kill_event").await;
    events.until(r#""alive":true"#).await;
    client
        .until_contains("/v2/apps/web", "lastTaskFailure")
        .await;
    assert_eq!(
        client.get("/v2/apps/web").await["app"]["lastTaskFailure"]["state"],
        "TASK_KILLED"
    );
    client
        .until_contains("/metrics", r#"regency_cluster_services{state="ok"} 1"#)
        .await;
    assert_eq!(
        client
            .with("last-event-id", "1")
            .events()
            .await
            .until("TASK_RUNNING")
            .await
            .len(),
        1
    );
}

#[tokio::test]
async fn an_instance_finds_its_data_after_a_restart_and_after_a_teardown() {
    let (cluster, client) = one_master(&[]).await;
    let artifact = cluster.dir().join("line");
    let copy = cluster.dir().join("copy");
    std::fs::write(&artifact, "started\n").unwrap();
    let has_lines = |n| std::fs::read_to_string(&copy).is_ok_and(|it| it == "started\n".repeat(n));
    let db = app(json!({
        "role": "db", "fetch": [{"uri": artifact}],
        "cmd": format!("cat line >>data/log; cp data/log {}; exec sleep 1000", copy.display()),
        "container": {"type": "MESOS", "volumes": [{"containerPath": "data", "persistent": {"size": 10}}]},
    }));
    client.deploy("PUT /v2/apps/db", db).await;
    until_true("it has started", || has_lines(1)).await;
    client.deploy("POST /v2/apps/db/restart", Value::Null).await;
    until_true("it has restarted", || has_lines(2)).await;

    let id = json!({"value": "regency-services-1"});
    let subscribe = json!({"type": "SUBSCRIBE", "framework_id": id, "subscribe": {"framework_info": {"id": id, "name": "n", "user": "u"}}});
    assert!(
        client
            .send("POST /api/v1/scheduler", subscribe.to_string())
            .await
            .1
            .contains("is reserved")
    );
    let teardown = json!({"type": "TEARDOWN", "teardown": {"framework_id": id}});
    assert_eq!(
        client.send("POST /api/v1", teardown.to_string()).await.0,
        200
    );
    until_true("the next framework has started it", || has_lines(3)).await;
    assert_eq!(
        client.get("/v2/info").await["frameworkId"],
        "regency-services-2"
    );

    client.deploy("DELETE /v2/apps/db", Value::Null).await;
    client
        .until_contains("/slaves", r#""reserved_resources":{}"#)
        .await;
}

#[tokio::test]
#[ignore = "needs root and Docker"]
async fn a_container_on_a_bridge_gets_its_volume_its_port_and_its_checks() {
    let engine = Engine::start(&[]);
    let flags = engine.local_flags();
    let (cluster, client) = one_master(&flags.iter().map(String::as_str).collect::<Vec<_>>()).await;
    std::fs::write(cluster.dir().join("index.html"), "hello").unwrap();
    let web = app(json!({
        "cmd": "exec httpd -f -p 80 -h /www", "networks": [{"mode": "container/bridge"}],
        "container": {
            "docker": {"image": IMAGE}, "portMappings": [{"containerPort": 80, "name": "http"}],
            "volumes": [{"containerPath": "/www", "hostPath": cluster.dir(), "mode": "RO"}],
        },
        "healthChecks": [{"intervalSeconds": 1}], "readinessChecks": [{"portName": "http", "intervalSeconds": 1}],
    }));
    client.deploy("PUT /v2/apps/web", web).await;
    let port = client.get("/v2/tasks").await["tasks"][0]["ports"][0].take();
    assert!(
        engine
            .stdout_of(&["ps", "--format={{.Ports}}"])
            .contains(&format!(":{port}->80/tcp"))
    );
    client.deploy("DELETE /v2/apps/web", Value::Null).await;
    assert_eq!(engine.stdout_of(&["ps", "--quiet"]).trim(), "");
}

#[tokio::test]
async fn the_leader_abdicates_on_request() {
    let cluster = Cluster::start(&["--agents=1", "--timing=wan"]).await;
    let follower = Member::Master(cluster.agreed_leader().await.node_id % 3 + 1);
    let client = Client::new(&cluster.info(follower).http);
    let before = client.get("/v2/leader").await;
    client.ok("DELETE /v2/leader", Value::Null).await;
    eventually(async || assert_ne!(client.get("/v2/leader").await, before)).await;
}
