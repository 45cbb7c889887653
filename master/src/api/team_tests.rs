//! Tests of definitions that several principals write: their groups, authors and secret files.

use serde_json::{Value, json};

use super::testing::workloads::{ADMIN, TEAMS, WorkloadMaster, request};

fn app(id: &str, team: &str) -> Value {
    json!({"id": id, "cmd": "true", "user": team, "role": team})
}

#[tokio::test]
async fn only_an_administrator_opens_the_group_of_one_team_to_another() {
    let fixture = WorkloadMaster::start().await;
    let [bank, shop] = TEAMS;
    let group = |id| json!({"id": id, "apps": [app("pay", bank)]});
    let change = "PUT /v2/groups/bank?force=true";
    let create = "POST /v2/apps";
    for (principal, line, body, refusal) in [
        (bank, change, group("/bank"), None),
        (ADMIN, change, json!({"dependencies": ["/db"]}), None),
        (
            shop,
            create,
            app("/bank/deep/copy", shop),
            Some("group /bank of another principal"),
        ),
        (bank, change, json!({"scaleBy": 2}), None),
        (ADMIN, "POST /v2/groups", group("/shared"), None),
        (shop, create, app("/shared/web", shop), None),
        (ADMIN, create, app("/bank/guest", shop), None),
        (shop, create, app("/bank/second", shop), None),
        (bank, change, group("/bank"), Some("another user")),
        (bank, change, json!({"scaleBy": 2}), Some("another user")),
        (
            bank,
            change,
            json!({"enforceRole": true}),
            Some("another user"),
        ),
    ] {
        let (status, text) = fixture.master.send(&request(principal, line, &body)).await;
        match refusal {
            None => assert!(status < 300, "{body}: {text}"),
            Some(words) => assert!(status == 403 && text.contains(words), "{body}: {text}"),
        }
    }
}

#[tokio::test]
async fn the_plan_of_an_unchanged_file_names_a_new_author() {
    let fixture = WorkloadMaster::start().await;
    let team = TEAMS[0];
    let job = json!({"id": "report", "run": {"cmd": "true", "user": team, "role": team}});
    for (line, body) in [
        ("PUT /v2/apps/web?force=true&", app("web", team)),
        ("PUT /regency/jobs?", job),
    ] {
        fixture.ok(line, body.clone()).await;
        let line = format!("{line}dryRun=true&plan=true");
        assert_eq!(
            fixture.ok(&line, body.clone()).await["plan"][0],
            Value::Null
        );
        let (_, text) = fixture.master.send(&request(team, &line, &body)).await;
        let response: Value = text.parse().expect("JSON");
        assert_eq!(
            response["plan"][0]["fields"],
            json!([{"path": "author", "before": ADMIN, "after": team}])
        );
    }
}

#[tokio::test]
async fn a_secret_file_is_not_put_in_a_shared_volume() {
    let fixture = WorkloadMaster::start().await;
    let volumes = json!([{"containerPath": "conf/key", "secret": "key"}, {"containerPath": "conf", "hostPath": "/srv"}]);
    let body = json!({"cmd": "true", "container": {"type": "MESOS", "volumes": volumes}});
    let (status, text) = fixture
        .master
        .send(&request(ADMIN, "PUT /v2/apps/web", &body))
        .await;
    assert!(
        status == 422 && text.contains("'conf/key' lies at or below 'conf'"),
        "{text}"
    );
}
