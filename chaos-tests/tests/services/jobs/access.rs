//! Test of jobs under the ACLs of [`crate::services::access`].

use serde_json::json;

use super::job;
use crate::services::access::cluster_with_acls;
use crate::services::client::Client;

#[tokio::test]
async fn no_principal_reads_changes_or_runs_more_than_the_acls_allow() {
    let dir = tempfile::tempdir().unwrap();
    let (_cluster, follower) = cluster_with_acls(dir.path()).await;
    let [admin, team] = ["admin", "team"]
        .map(|principal| Client::new(&follower).with_password(principal, "for-tests"));
    let own = job(
        "own",
        json!({"cmd": "true", "user": "nobody", "role": "team"}),
    );
    assert_eq!(
        Client::new(&follower)
            .send("PUT /regency/jobs", own.to_string())
            .await
            .0,
        401
    );
    team.start(own.clone()).await;
    assert_eq!(team.ended_run("own").await["state"], "succeeded");

    admin.start(job("hidden", json!({}))).await;
    for (path, mention) in [
        ("/regency/jobs", r#""id":"hidden""#),
        ("/v1/jobs", r#""id":"hidden""#),
        ("/ui/jobs", "jobs/hidden"),
    ] {
        admin.until_contains(path, mention).await;
        let (status, text) = team.send(&format!("GET {path}"), "").await;
        assert!(status == 200 && !text.contains(mention), "{path}");
    }
    let mut child = own.clone();
    child["dependencies"] = json!([{"id": "hidden"}]);
    let (status, text) = team.send("PUT /regency/jobs", child.to_string()).await;
    assert!(status == 422 && text.contains("does not exist"), "{text}");
    for (line, body) in [
        ("PUT /regency/jobs", job("root", json!({"role": "team"}))),
        ("PUT /regency/jobs", job("role", json!({"user": "nobody"}))),
        ("PUT /regency/jobs", job("hidden", own["run"].clone())),
        ("GET /regency/jobs/hidden/runs/latest", json!({})),
        ("POST /regency/jobs/hidden/runs", json!({})),
        ("POST /regency/jobs/hidden/stop", json!({})),
        ("POST /v1/jobs/hidden/runs", json!({})),
        ("DELETE /v1/jobs/hidden?stopCurrentJobRuns=true", json!({})),
    ] {
        let (status, text) = team.send(line, body.to_string()).await;
        assert!(
            matches!(status, 403 | 404),
            "{line} {body}: {status} {text}"
        );
    }
    assert_eq!(admin.get("/regency/jobs/hidden").await["unfinishedRuns"], 1);
}
