//! Test of Marathon apps under ACLs. `admin` may do everything; `team` has the role `team` and one user.

use std::path::Path;

use regency_chaos_tests::cluster::{Cluster, Member};
use regency_testkit::wait::until;
use serde_json::{Value, json};

use crate::services::client::{Client, app};

fn write_acls(path: &Path, user_of_team: &str) {
    let list = |key: &str, of_team: &str| {
        json!([
            {"principals": {"values": ["admin"]}, key: {"type": "ANY"}},
            {"principals": {"values": ["team"]}, key: {"values": [of_team]}},
            {"principals": {"type": "ANY"}, key: {"type": "NONE"}},
        ])
    };
    let acls = json!({
        "register_frameworks": list("roles", "team"),
        "run_tasks": list("users", user_of_team),
        "view_tasks": list("users", "nobody"),
        "update_quotas": list("roles", "team"),
        "administer_cluster": [
            {"principals": {"values": ["admin"]}, "operations": {"type": "ANY"}},
            {"principals": {"type": "ANY"}, "operations": {"type": "NONE"}},
        ],
    });
    std::fs::write(path, acls.to_string()).unwrap();
}

/// Starts a cluster whose ACLs are the file `acls` in `dir`. Returns it with the address of a follower.
pub(crate) async fn cluster_with_acls(dir: &Path) -> (Cluster, String) {
    let acls = dir.join("acls");
    let credentials = dir.join("credentials");
    write_acls(&acls, "nobody");
    let both =
        ["admin", "team"].map(|principal| json!({"principal": principal, "secret": "for-tests"}));
    std::fs::write(&credentials, json!({"credentials": both}).to_string()).unwrap();
    let cluster = Cluster::start(&[
        "--agents=1",
        "--timing=wan",
        "--agent-flag=--switch-user=false",
        &format!("--master-flag=--acls={}", acls.display()),
        &format!("--master-flag=--credentials={}", credentials.display()),
        "--master-flag=--authenticate-http-readwrite",
    ])
    .await;
    let follower = cluster
        .info(Member::Master(
            cluster.agreed_leader().await.node_id % 3 + 1,
        ))
        .http
        .clone();
    (cluster, follower)
}

#[tokio::test]
async fn no_principal_reads_changes_or_runs_more_than_the_acls_allow() {
    if !regency_testkit::prerequisites::has_programs(&["curl"]) {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let (_cluster, follower) = cluster_with_acls(dir.path()).await;
    let follower = &follower;
    let acls = dir.path().join("acls");
    let [admin, team] = ["admin", "team"]
        .map(|principal| Client::new(follower).with_password(principal, "for-tests"));
    let own = app(json!({"user": "nobody", "role": "team"}));
    assert_eq!(
        Client::new(follower)
            .send("PUT /v2/apps/a", own.to_string())
            .await
            .0,
        401
    );

    let mut events = team.events().await;
    // One instance runs and one waits.
    let hidden = admin
        .ok(
            "PUT /v2/apps/shop/hidden/db",
            app(json!({"instances": 2, "cpus": 3})),
        )
        .await;
    admin.until_contains("/v2/tasks", "TASK_RUNNING").await;
    let before = admin.get("/v2/apps/shop/hidden/db").await;
    team.deploy("PUT /v2/apps/shop/web", own.clone()).await;
    assert!(!format!("{:?}", events.until("deployment_success").await).contains("hidden"));
    for path in [
        "/v2/apps",
        "/v2/groups",
        "/v2/tasks",
        "/v2/deployments",
        "/v2/queue",
        "/tasks",
    ] {
        assert!(
            admin.get(path).await.to_string().contains("hidden"),
            "{path}"
        );
        assert!(
            !team.get(path).await.to_string().contains("hidden"),
            "{path}"
        );
    }
    let roll_back = format!(
        "DELETE /v2/deployments/{}",
        hidden["deploymentId"].as_str().unwrap()
    );
    for (line, body, status) in [
        ("PUT /v2/apps/a", app(json!({"role": "team"})), 403),
        ("PUT /v2/apps/shop/web", json!({"user": "root"}), 403),
        ("PUT /v2/apps/shop/web", json!({"role": "*"}), 403),
        ("PUT /v2/apps/shop/hidden/db?force=true", own.clone(), 403),
        ("PUT /v2/groups/shop?force=true", json!({"scaleBy": 0}), 403),
        ("PUT /v2/groups/shop", json!({"dependencies": ["/a"]}), 403),
        ("DELETE /v2/groups/shop?force=true", Value::Null, 403),
        ("GET /v2/apps/shop/hidden/db/versions", Value::Null, 404),
        ("DELETE /v2/apps/shop/hidden/db", Value::Null, 404),
        ("DELETE /v2/queue/shop/hidden/db/delay", Value::Null, 404),
        ("POST /regency/promote/shop/hidden/db", Value::Null, 404),
        ("POST /regency/rollback/shop/hidden/db", Value::Null, 404),
        (&roll_back, Value::Null, 404),
        (
            "POST /v2/tasks/delete",
            json!({"ids": [before["app"]["tasks"][0]["id"]]}),
            200,
        ),
    ] {
        let answer = team.send(line, body.to_string()).await;
        assert_eq!(answer.0, status, "{line}: {}", answer.1);
    }
    let audit = admin.get("/regency/audit").await;
    let last = audit["records"].as_array().unwrap().last().unwrap();
    assert_eq!(
        [&last["principal"], &last["action"], &last["object"]],
        ["team", "update_app", "/shop/web"]
    );

    // An app is handed to the team. Its earlier version stays hidden, also in warnings.
    let route = json!({"traefik.http.routers.old.rule": "Host(`hidden.example`)"});
    let path = "PUT /v2/apps/shop/handed";
    admin.deploy(path, app(json!({"labels": route}))).await;
    let handed =
        json!({"user": "nobody", "role": "team", "labels": {}, "instances": 1, "cpus": 64});
    admin.ok(path, handed).await;
    for (client, n_versions) in [(&admin, 2), (&team, 1)] {
        let list = client.get("/v2/apps/shop/handed/versions").await;
        assert_eq!(list["versions"].as_array().unwrap().len(), n_versions);
        let status = client.get("/v2/apps/shop/handed?embed=app.condition").await;
        assert_eq!(
            status.to_string().contains("hidden.example"),
            n_versions == 2,
            "{status}"
        );
    }
    admin
        .deploy("DELETE /v2/apps/shop/handed?force=true", Value::Null)
        .await;

    // The app's author loses the permission: nothing more is launched until another principal takes the app over.
    write_acls(&acls, "somebody");
    let is_refused = async || team.send("PUT /v2/apps/shop/web?dryRun=true", "{}").await.0 == 403;
    until("the ACLs are reloaded", || async {
        is_refused().await.then_some(())
    })
    .await;
    admin
        .ok("DELETE /v2/apps/shop/web/tasks", Value::Null)
        .await;
    admin
        .until_contains("/v2/queue", "may not be launched")
        .await;
    admin.deploy("PUT /v2/apps/shop/web", own).await;
    assert_eq!(admin.get("/v2/apps/shop/hidden/db").await, before);
}
