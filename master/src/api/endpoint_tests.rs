//! Tests of `/regency/endpoints` under ACLs, and of the upstreams of jobs.

use axum::body::BodyDataStream;
use futures::StreamExt as _;
use regency_api::endpoints::EndpointList;
use regency_testkit::wait::until;
use serde_json::{Value, json};

use super::testing::workloads::{TEAMS, VIEWER, WorkloadMaster, request};

async fn next_list(stream: &mut BodyDataStream) -> Option<EndpointList> {
    let mut line = Vec::new();
    while !line.ends_with(b"\n") {
        line.extend(stream.next().await?.expect("bytes"));
    }
    Some(serde_json::from_slice(&line).expect("a list"))
}

#[tokio::test]
async fn a_stream_begins_complete_and_brings_each_change() {
    let fixture = WorkloadMaster::start().await;
    let follow = request(VIEWER, "GET /regency/endpoints?follow=true", &Value::Null);
    // A master that is starved of CPU time refuses or ends streams.
    let change = until("a stream brings a change", || async {
        let response = fixture.master.respond(&follow).await;
        let mut stream = response
            .status()
            .is_success()
            .then(|| response.into_body().into_data_stream())?;
        let first = next_list(&mut stream).await?;
        assert!(first.complete && !first.hosts.is_empty());
        assert_eq!(first.ancestors, Some(Vec::new()));
        fixture
            .ok(
                &format!("PUT /v2/apps/web{}", first.index),
                json!({"cmd": "true"}),
            )
            .await;
        let committed = fixture.cx().consensus.state().get().index;
        loop {
            let change = next_list(&mut stream).await?;
            if change.index >= committed || !change.apps.is_empty() {
                return Some(change);
            }
        }
    });
    let change = change.await;
    assert_eq!((change.complete, change.apps.len()), (false, 1));
}

#[tokio::test]
async fn a_job_is_warned_of_its_upstream_and_shares_the_port_with_an_app() {
    let fixture = WorkloadMaster::start().await;
    let client = json!({"cmd": "true", "upstreams": {"DB": "/db:pg"}});
    let applied = fixture
        .ok("PUT /regency/jobs", json!({"id": "dump", "run": client}))
        .await;
    assert!(
        applied["jobs"][0]["warnings"]
            .to_string()
            .contains("does not exist"),
        "{applied}"
    );
    let problems = fixture.ok("GET /regency/problems", Value::Null).await;
    assert!(
        problems.to_string().contains("job dump: the upstream DB"),
        "{problems}"
    );
    fixture.ok("PUT /v2/apps/web", client).await;
    let list = fixture.ok("GET /regency/endpoints", Value::Null).await;
    assert_eq!(
        list["stable_ports"].as_array().map(Vec::len),
        Some(1),
        "{list}"
    );
}

#[tokio::test]
async fn a_team_sees_only_its_endpoints_and_its_routes_have_the_rights_of_their_author() {
    let fixture = WorkloadMaster::start().await;
    let [bank, shop] = TEAMS;
    let app = json!({"cmd": "true", "user": shop, "role": shop, "labels": {"traefik.http.routers.all.rule": "PathPrefix(`/`)"}});
    let (status, text) = fixture
        .master
        .send(&request(shop, "PUT /v2/apps/web?warnings=true", &app))
        .await;
    assert!(status == 201 && text.contains("routers.all"), "{text}");
    for (team, query, expected) in [
        (shop, "app=web", 200),
        (bank, "app=web", 404),
        (shop, "", 403),
        (shop, "follow=true", 403),
    ] {
        let read = request(
            team,
            &format!("GET /regency/endpoints?{query}"),
            &Value::Null,
        );
        assert_eq!(
            fixture.master.send(&read).await.0,
            expected,
            "{team} {query}"
        );
    }
    let mut enabled = app.clone();
    enabled["labels"]["traefik.enable"] = json!("true");
    let put = "PUT /v2/apps/web?force=true";
    for (is_administrator, body, is_published) in [
        (true, &json!({"instances": 2}), false),
        (true, &app, false),
        (true, &app, false),
        (true, &enabled, true),
        (false, &enabled, true),
        (false, &app, false),
    ] {
        if is_administrator {
            fixture.ok(put, body.clone()).await;
        } else {
            assert_eq!(fixture.master.send(&request(shop, put, body)).await.0, 200);
        }
        let list = fixture.ok("GET /regency/endpoints", Value::Null).await;
        assert_eq!(
            list.to_string().contains("PathPrefix"),
            is_published,
            "{list}"
        );
    }
}
