//! Test of Marathon's own kinds of checks, as a real agent runs them.

use regency_chaos_tests::cluster::Cluster;
use regency_testkit::loopback::unique_address;
use serde_json::json;

use crate::services::client::{Client, app};

/// Answers with a redirect to a closed port, and only to requests that name the agent.
const SERVER: &str = r#"exec python3 -S -c '
import http.server as h, os
class Redirect(h.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(302 if self.headers["Host"].startswith(os.environ["HOST"]) else 400)
        self.send_header("Location", "http://127.0.0.1:1/")
        self.end_headers()
h.socketserver.TCPServer((os.environ["HOST"], int(os.environ["PORT0"])), Redirect).serve_forever()'"#;

#[tokio::test]
async fn all_checks_reach_a_server_on_the_host_name_and_follow_no_redirect() {
    if !regency_testkit::prerequisites::has_programs(&["python3"]) {
        return;
    }
    let cluster = Cluster::start(&[
        "--masters=1",
        "--timing=wan",
        "--agents=1",
        &format!("--agent-flag=--hostname={}", unique_address()),
    ])
    .await;
    let client = Client::new(&cluster.masters()[0]);
    let check = |protocol: &str, index: usize| json!({"protocol": protocol, "portIndex": index, "intervalSeconds": 1, "maxConsecutiveFailures": 2});
    let mut closed = check("TCP", 1);
    closed["gracePeriodSeconds"] = 0.into();
    let mut open = check("HTTP", 0);
    open["gracePeriodSeconds"] = 0.into();
    let ports = json!([{"name": "api"}, {}]);
    let half = json!({"cmd": SERVER, "portDefinitions": ports, "healthChecks": [open, closed]});
    client.ok("PUT /v2/apps/half", app(half)).await;
    let readiness =
        json!({"portName": "api", "intervalSeconds": 1, "httpStatusCodesForReady": [302]});
    let whole = json!({
        "cmd": SERVER, "portDefinitions": ports, "readinessChecks": [readiness],
        "healthChecks": [check("HTTP", 0), check("TCP", 0)],
    });
    client.deploy("PUT /v2/apps/whole", app(whole)).await;
    client
        .until_contains("/v2/apps/half", "killed since health check failed")
        .await;
    assert_eq!(client.get("/v2/apps/half").await["app"]["tasksHealthy"], 0);
}
