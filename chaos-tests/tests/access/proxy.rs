//! Test of streaming responses behind nginx with its default settings.

use std::net::{TcpListener, TcpStream};

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_testkit::loopback::unique_address;
use regency_testkit::prerequisites::has_programs;
use regency_testkit::wait::{until, until_true};
use serde_json::json;

use crate::access::raw::{Stream, Subscription, framework_info};

#[tokio::test]
async fn every_stream_arrives_through_nginx_as_it_is_sent() {
    if !has_programs(&["nginx"]) {
        return;
    }
    let cluster = Cluster::start(&["--masters=1", "--agents=1"]).await;
    let dir = tempfile::tempdir().unwrap();
    let http = cluster.http();
    let proxy = TcpListener::bind((unique_address(), 0))
        .unwrap()
        .local_addr()
        .unwrap()
        .to_string();
    let master = &cluster.info(Member::Master(1)).http;
    let agent = &cluster.info(Member::Agent(1)).http;
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path {kind};"));
    let config = format!(
        "daemon off; master_process off; pid pid; events {{}} http {{ access_log off; {} server {{ listen {proxy};
         location / {{ proxy_pass http://{master}; }} location /agent/ {{ proxy_pass http://{agent}/; }} }} }}",
        temporary.concat()
    );
    std::fs::write(dir.path().join("conf"), config).unwrap();
    let mut nginx = tokio::process::Command::new("nginx");
    let _nginx = nginx
        .args(["-e", "stderr", "-c", "conf", "-p"])
        .arg(dir.path())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    until_true("nginx listens", || TcpStream::connect(&proxy).is_ok()).await;

    // A buffered stream would stay silent for minutes.
    let info = framework_info("", &["team"]);
    let framework = Subscription::open(&http, std::slice::from_ref(&proxy), &info)
        .await
        .unwrap();
    until_true("an offer", || !framework.offers().is_empty()).await;
    let offer = framework.offers().remove(0);
    let task = json!({"name": "t", "task_id": {"value": "t"}, "agent_id": offer["agent_id"], "resources": offer["resources"],
        "command": {"value": "exec sleep 1000"}});
    let launch = json!({"type": "LAUNCH", "launch": {"task_infos": [task]}});
    assert_eq!(
        framework
            .call(
                "ACCEPT",
                json!({"offer_ids": [offer["id"]], "operations": [launch]})
            )
            .await,
        Some(202)
    );
    let parent = until("the task's container", || async {
        let mut events = framework.stream.events().into_iter();
        events.find_map(|it| {
            it.pointer("/update/status/container_status/container_id")
                .cloned()
        })
    })
    .await;
    let session = json!({"type": "LAUNCH_NESTED_CONTAINER_SESSION", "launch_nested_container_session":
        {"container_id": {"value": "shell", "parent": parent}, "command": {"value": "echo hello; exec sleep 1000"}}});
    for (path, call, expected) in [
        ("/api/v1", Some(json!({"type": "SUBSCRIBE"})), "HEARTBEAT"),
        ("/v2/events", None, "event_stream_attached"),
        ("/ui/live?page=/ui", None, "pulse"),
        ("/agent/api/v1", Some(session), "STDOUT"),
    ] {
        let stream = until(path, || Stream::open(&http, &proxy, path, call.as_ref())).await;
        until_true(path, || stream.text().contains(expected)).await;
    }
}
