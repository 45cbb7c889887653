//! Tests that visit every kind of document, and tests of the entries that requests share.

use std::collections::BTreeMap;

use futures::future::join_all;
use regency_state::bounds::DocumentLimits;
use regency_state::{DocumentWrite, FEATURE_LEVEL, State};
use regency_testkit::wait::until_true;
use regency_workload::store::StoreSize;
use serde_json::{Value, json};

use super::routes::TABLE;
use super::routes::table::RouteEffect;
use super::testing::workloads::{ADMIN, ON_CALL, TEAMS, WorkloadMaster, request};
use crate::documents::{kind_of, kinds};

/// Each line of a file is a key and a value of that feature level. The files are never rewritten.
fn fixtures() -> Vec<(String, String)> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/src/documents/fixtures");
    let files = std::fs::read_dir(folder).expect("the folder");
    let text: String = files
        .map(|it| std::fs::read_to_string(it.expect("a file").path()).expect("text"))
        .collect();
    let lines = text
        .lines()
        .map(|it| it.split_once(' ').expect("a key and a value"));
    lines
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

async fn unreadable_keys(fixture: &WorkloadMaster) -> Vec<Value> {
    let report = fixture.ok("GET /regency/problems", Value::Null).await;
    let problems = report["problems"].as_array().expect("a list").iter();
    let unreadable =
        problems.filter(|it| it["message"].to_string().contains("the leader cannot read"));
    unreadable.map(|it| it["subject"].clone()).collect()
}

#[tokio::test]
async fn every_kind_opens_shows_its_damage_and_is_removed_from_a_full_store() {
    let fixture = WorkloadMaster::start().await;
    let documents = fixtures();
    for kind in kinds() {
        assert!(
            documents
                .iter()
                .any(|(key, _)| key.starts_with(kind.prefix)),
            "{} has no fixture",
            kind.prefix
        );
    }
    for (key, value) in &documents {
        fixture.put(key, value).await;
        (kind_of(key).expect(key).check)(fixture.state().document(key).expect(key)).expect(key);
    }
    fixture.fill_stores().await;
    let intact = fixture.state();
    let lists = TABLE
        .routes()
        .filter(|it| it.effect == RouteEffect::Read && it.id.contains("list_"));
    let lists: Vec<_> = lists
        .map(|it| format!("GET {}", it.path()))
        .filter(|it| !it.contains('{'))
        .collect();
    for (key, _) in &documents {
        let removal = format!("DELETE /regency/documents/{key}");
        let (status, _) = fixture
            .master
            .send(&request(ADMIN, &removal, &Value::Null))
            .await;
        assert_eq!(status, 409, "{key} is intact");
        for damage in [
            r#"{"format":1,"val"#,
            r#"{"format":1,"value":true}"#,
            r#"{"format":2,"value":{}}"#,
        ] {
            fixture.put(key, damage).await;
            assert_eq!(unreadable_keys(&fixture).await, [json!(key)], "{damage}");
        }
        for line in &lists {
            fixture.ok(line, Value::Null).await;
        }
        fixture.ok(&removal, Value::Null).await;
        assert_eq!(fixture.state().document(key), None);
        assert!(unreadable_keys(&fixture).await.is_empty(), "{key}");
        fixture.restore_documents(&intact).await;
    }
}

#[test]
fn the_shares_of_all_stores_fit_into_the_state() {
    let shares: BTreeMap<_, _> = kinds()
        .map(|it| (it.store.name(), it.store.size_max_with_reserves()))
        .collect();
    let sum = shares
        .into_values()
        .fold(StoreSize::default(), |sum, share| sum + share);
    let limits = DocumentLimits::at(FEATURE_LEVEL);
    assert!(
        !sum.exceeds(StoreSize::new(limits.total_documents, limits.total_bytes)),
        "{sum}"
    );
}

#[tokio::test]
async fn requests_that_wait_together_share_an_entry_and_keep_their_verdicts() {
    let fixture = WorkloadMaster::start().await;
    let cx = fixture.cx();
    for (line, engine, fields) in [
        (
            "POST /v2/apps",
            &*cx.services.engine as &tokio::sync::Mutex<dyn Send>,
            json!({"cmd": "true"}),
        ),
        (
            "POST /v1/jobs",
            &*cx.jobs.engine,
            json!({"run": {"cmd": "true"}}),
        ),
    ] {
        let requests = ["a", "b", "a", "c"].map(|id| {
            let mut body = fields.clone();
            body["id"] = id.into();
            request(ADMIN, line, &body)
        });
        let before = fixture.state();
        let round = engine.lock().await;
        let end_round = async {
            until_true("all wait", || cx.writes.n_waiting() == requests.len()).await;
            drop(round);
        };
        let (responses, ()) = tokio::join!(
            join_all(requests.iter().map(|it| fixture.master.send(it))),
            end_round
        );
        let mut statuses: Vec<_> = responses.iter().map(|it| it.0).collect();
        statuses.sort_unstable();
        assert_eq!(statuses, [201, 201, 201, 409], "{responses:?}");
        let after = fixture.state();
        assert_eq!(after.documents_version(), before.documents_version() + 1);
        assert_eq!(
            after.audit_trail().count(),
            before.audit_trail().count() + 3
        );
    }
}

#[tokio::test]
async fn stopping_needs_neither_room_nor_the_right_to_secrets() {
    let fixture = WorkloadMaster::start().await;
    let run =
        json!({"cmd": "true", "env": {"P": {"secret": "p"}}, "secrets": {"p": {"source": "db"}}});
    let job = |enabled| json!({"id": "dump", "run": run, "schedules": [{"id": "s", "cron": "0 3 * * *", "enabled": enabled}]});
    fixture.ok("PUT /v2/apps/web", run.clone()).await;
    fixture.ok("POST /regency/runs", job(true)).await;
    fixture.fill_stores().await;
    for (line, body, is_allowed) in [
        (
            "PUT /v2/apps/web?force=true",
            json!({"instances": 0, "cmd": "env"}),
            false,
        ),
        (
            "PUT /v2/apps/web?force=true",
            json!({"env": {}, "secrets": {}}),
            false,
        ),
        ("PUT /v2/apps/web?force=true", json!({"instances": 0}), true),
        (
            "PUT /v2/apps/web?force=true",
            json!({"instances": 1}),
            false,
        ),
        ("DELETE /v2/apps/web", Value::Null, true),
        ("PUT /regency/jobs", job(false), true),
        ("PUT /regency/jobs", job(true), false),
        ("POST /regency/jobs/dump/runs", Value::Null, false),
        (
            "POST /regency/jobs/dump/runs/latest/stop",
            Value::Null,
            true,
        ),
        (
            "DELETE /regency/jobs/dump?stopCurrentJobRuns=true",
            Value::Null,
            true,
        ),
    ] {
        let (status, text) = fixture.master.send(&request(ON_CALL, line, &body)).await;
        match is_allowed {
            true => assert_eq!(status, 200, "{line} {body}: {text}"),
            false => assert!(
                status == 403 && text.contains("use_secrets"),
                "{line} {body}: {text}"
            ),
        }
    }
}

#[tokio::test]
async fn only_an_author_gives_up_a_secret_without_the_right_to_it() {
    let fixture = WorkloadMaster::start().await;
    let team = TEAMS[1];
    let plain = json!({"cmd": "true", "user": team, "role": team, "env": {}, "secrets": {}});
    let mut secret = plain.clone();
    secret["env"] = json!({"P": {"secret": "p"}});
    secret["secrets"] = json!({"p": {"source": "db"}});
    let job = |id: &str, run: &Value| json!({"id": id, "run": run});
    fixture.ok("PUT /v2/apps/web", secret.clone()).await;
    fixture.ok("PUT /v2/apps/site/web", secret.clone()).await;
    for app in [&plain, &secret] {
        let mut idle = app.clone();
        idle["instances"] = 0.into();
        fixture.ok("PUT /v2/apps/idle?force=true", idle).await;
    }
    let jobs = json!([job("dump", &secret), job("sync", &secret)]);
    fixture.ok("PUT /regency/jobs", jobs).await;
    // As if the team had written all this while it had the right.
    let before = fixture.state();
    let writes = before
        .documents_since(&State::default())
        .filter_map(|change| {
            let document = change.after?;
            Some(DocumentWrite {
                key: document.key.clone(),
                expected_version: Some(document.version),
                value: Some(document.value.clone()),
                principal: Some(team.to_owned()),
            })
        })
        .collect();
    fixture.commit(writes).await;
    let web = "PUT /v2/apps/web?force=true";
    let first = fixture.ok(web, json!({"instances": 2})).await;
    let mut member = plain.clone();
    member["id"] = "web".into();
    let group = json!({"apps": [member], "dependencies": ["/web"]});
    for (principal, line, body, expected) in [
        (team, web, json!({"instances": 3}), 403),
        (team, web, json!({"cmd": "env"}), 403),
        (
            team,
            "POST /v2/apps/web/restart?force=true",
            Value::Null,
            403,
        ),
        (ON_CALL, web, plain.clone(), 403),
        // That makes it the author of the newest version.
        (ON_CALL, web, json!({"instances": 0}), 200),
        (ON_CALL, web, plain.clone(), 403),
        (team, web, plain.clone(), 200),
        (team, web, json!({"version": first["version"]}), 403),
        (team, web, secret.clone(), 403),
        (ON_CALL, "PUT /v2/apps/idle?force=true", plain.clone(), 403),
        (team, "PUT /v2/apps/idle?force=true", plain.clone(), 200),
        (
            ON_CALL,
            "PUT /v2/groups/site?force=true",
            group.clone(),
            403,
        ),
        (team, "PUT /v2/groups/site?force=true", group, 200),
        (ON_CALL, "PUT /regency/jobs", job("dump", &plain), 403),
        (ON_CALL, "PUT /v1/jobs/sync", job("sync", &plain), 403),
        (team, "PUT /v1/jobs/sync", job("sync", &secret), 403),
        (team, "PUT /regency/jobs", job("dump", &plain), 200),
        (team, "PUT /v1/jobs/sync", job("sync", &plain), 200),
        (team, "PUT /regency/jobs", job("dump", &secret), 403),
    ] {
        let (status, text) = fixture.master.send(&request(principal, line, &body)).await;
        assert_eq!(status, expected, "{principal}: {line} {body}: {text}");
        assert!(status == 200 || text.contains("use_secrets"), "{text}");
    }
    // Restarts at 0 instances need no right either, and push the older versions out.
    fixture.ok("PUT /v2/apps/other", secret).await;
    let other = "PUT /v2/apps/other?force=true";
    let restart = ("POST /v2/apps/other/restart?force=true", Value::Null, 200);
    let steps = std::iter::once((other, json!({"instances": 0}), 200))
        .chain(std::iter::repeat_n(restart, 30))
        .chain([(other, plain, 403)]);
    for (line, body, expected) in steps {
        let (status, text) = fixture.master.send(&request(ON_CALL, line, &body)).await;
        assert_eq!(status, expected, "{line} {body}: {text}");
    }
}

#[tokio::test]
async fn a_repetition_does_not_act_if_the_first_result_was_large_or_no_change() {
    let fixture = WorkloadMaster::start().await;
    let send = async |line: &str, body: &Value| {
        let mut request = request(ADMIN, line, body);
        request
            .headers
            .push(("idempotency-key".into(), line.into()));
        fixture.master.send(&request).await
    };
    let names: Vec<_> = (0..40).map(|it| format!("one-of-many-jobs-{it}")).collect();
    let list = names
        .iter()
        .map(|id| json!({"id": id, "run": {"cmd": "true"}}))
        .collect();
    let first = send("POST /regency/runs", &list).await;
    assert_eq!(send("POST /regency/runs", &list).await, (201, first.1));
    for name in names {
        fixture
            .ok(
                &format!("DELETE /regency/jobs/{name}?stopCurrentJobRuns=true"),
                Value::Null,
            )
            .await;
        assert_eq!(send("POST /regency/runs", &list).await.0, 409);
    }

    fixture
        .ok("PUT /regency/jobs/idle", json!({"run": {"cmd": "true"}}))
        .await;
    let first = send("POST /regency/jobs/idle/stop", &Value::Null).await;
    fixture
        .ok("POST /regency/jobs/idle/runs", Value::Null)
        .await;
    assert_eq!(
        send("POST /regency/jobs/idle/stop", &Value::Null).await,
        first
    );
}

#[tokio::test]
async fn a_deployment_is_rolled_back_in_a_full_store() {
    let fixture = WorkloadMaster::start().await;
    let placeholders = fixture.populate().await;
    fixture.fill_stores().await;
    fixture
        .ok(
            &format!("DELETE /v2/{}", placeholders["deployments/{id}"]),
            Value::Null,
        )
        .await;
    let status = fixture.ok("GET /v2/apps/site/web", Value::Null).await;
    assert_eq!(status["app"]["cmd"], "first");
}

#[tokio::test]
async fn the_secret_of_the_version_behind_a_gate_is_in_use() {
    let fixture = WorkloadMaster::start().await;
    fixture
        .ok("PUT /regency/secrets/db", json!({"data": "eA=="}))
        .await;
    for app in [
        json!({"cmd": "old", "env": {"P": {"secret": "p"}}, "secrets": {"p": {"source": "db"}}}),
        json!({"env": {}, "secrets": {}, "canary": {}}),
    ] {
        fixture.ok("PUT /v2/apps/web?force=true", app).await;
    }
    let (status, text) = fixture
        .master
        .send(&request(ADMIN, "DELETE /regency/secrets/db", &Value::Null))
        .await;
    assert!(status == 409 && text.contains("use secret 'db'"), "{text}");
}
