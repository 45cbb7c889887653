//! Tests of memory limits on request bodies: 50 worst-case bodies at once, against a master and an agent whose memory
//! is capped.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use prost::encoding::bytes::encode;
use regency_chaos_tests::cluster::{Cluster, Member};
use regency_client::Http;
use regency_testkit::prerequisites::has_programs;
use regency_testkit::wait::{PATIENCE, until};
use serde_json::json;
use tokio::task::JoinSet;

use crate::access::fixture::{Fixture, call, quota};

const N_AT_ONCE: usize = 50;
const CAP: &str = "--data=1073741824";
const MASTER_BYTES: usize = (32 << 20) - 100;
const AGENT_BYTES: usize = (4 << 20) - 100;
const PROTOBUF: &str = "application/x-protobuf";
const JSON: &str = "application/json";
const FORM: &str = "application/x-www-form-urlencoded";

/// Nested protobuf messages, by their field numbers; the innermost field is repeated and empty.
fn empty_elements(path: &[u32], n_bytes: usize) -> Bytes {
    let (last, around) = path.split_last().unwrap();
    let one = nested(&[*last], Vec::new());
    nested(around, one.repeat(n_bytes / one.len()))
}

/// `content` as the innermost of these fields.
fn nested(path: &[u32], content: Vec<u8>) -> Bytes {
    let field = |content: Vec<u8>, number: &u32| {
        let mut bytes = Vec::new();
        encode(*number, &content, &mut bytes);
        bytes
    };
    path.iter().rfold(content, field).into()
}

fn repeated(before: &str, element: &str, after: &str, n_bytes: usize) -> Bytes {
    [before, &element.repeat(n_bytes / element.len()), after]
        .concat()
        .into()
}

/// Sends many requests concurrently and returns their statuses; `meanwhile` runs repeatedly until all are answered.
async fn flood(
    http: &Http,
    address: &str,
    (path, media, body): (&'static str, &'static str, Bytes),
    meanwhile: impl AsyncFn(),
) -> BTreeSet<u16> {
    let mut requests = JoinSet::new();
    for _ in 0..N_AT_ONCE {
        let http = http.with_own_connections();
        let address = address.to_owned();
        let body = body.clone();
        requests.spawn(async move {
            let answer = http
                .post(
                    &address,
                    path,
                    &[("content-type", media)],
                    body,
                    PATIENCE * 2,
                )
                .await;
            answer.map(|answer| answer.status.as_u16())
        });
    }
    let writes = async {
        loop {
            meanwhile().await;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let answers = tokio::select! {
        biased;
        () = writes => unreachable!(),
        answers = requests.join_all() => answers,
    };
    // A client that is still sending may see its connection closed instead of the answer.
    answers.into_iter().flatten().collect()
}

#[tokio::test]
async fn the_worst_bodies_are_refused_and_commits_go_on() {
    if !has_programs(&["prlimit"]) {
        return;
    }
    let mut cluster = Cluster::start_heavy(&["--masters=1", "--agents=1", "--timing=wan"]).await;
    let master = Member::Master(1);
    let agent = Member::Agent(1);
    for member in [master, agent] {
        cluster.kill(member).await;
        cluster.restart_with(member, |argv| {
            drop(argv.splice(..0, ["prlimit", CAP].map(str::to_owned)))
        });
    }
    cluster.leader().await;
    let http = cluster.http();
    let address = |member| cluster.info(member).http.as_str();
    until("the agent answers", || async {
        http.get(address(agent), "/health", PATIENCE).await.ok()
    })
    .await;
    let commit = async || {
        assert_eq!(
            call(&http, address(master), "UPDATE_QUOTA", &quota("r"))
                .await
                .0,
            200
        )
    };
    for (member, request) in [
        // ACCEPT's operations; the machines of START_MAINTENANCE.
        (
            master,
            (
                "/api/v1/scheduler",
                PROTOBUF,
                empty_elements(&[4, 2], MASTER_BYTES),
            ),
        ),
        (
            master,
            (
                "/api/v1/scheduler",
                PROTOBUF,
                empty_elements(&[4, 2], 2_000_000),
            ),
        ),
        (
            master,
            ("/api/v1", PROTOBUF, empty_elements(&[12, 1], MASTER_BYTES)),
        ),
        (
            master,
            (
                "/api/v1/scheduler",
                JSON,
                repeated(r#"{"accept":{"operations":["#, "{},", "{}]}}", 3_000_000),
            ),
        ),
        (
            master,
            (
                "/v2/apps",
                JSON,
                repeated("[", r#"{"":0},"#, "0]", MASTER_BYTES),
            ),
        ),
        (
            master,
            (
                "/machine/down",
                JSON,
                repeated("[", "{},", "{}]", MASTER_BYTES),
            ),
        ),
        (
            master,
            (
                "/reserve",
                FORM,
                repeated("resources=%5B", "%7B%7D%2C", "", MASTER_BYTES),
            ),
        ),
        // Long strings: the task id of a KILL, a role, a command.
        (
            master,
            (
                "/api/v1/scheduler",
                PROTOBUF,
                nested(&[6, 1, 1], vec![1; MASTER_BYTES]),
            ),
        ),
        (
            master,
            (
                "/api/v1",
                JSON,
                repeated(
                    r#"{"update_quota":{"quota_configs":[{"role":""#,
                    "x",
                    r#""}]}}"#,
                    MASTER_BYTES,
                ),
            ),
        ),
        (
            master,
            (
                "/v2/apps",
                JSON,
                repeated(r#"{"id":"a","cmd":""#, "x", r#""}"#, MASTER_BYTES),
            ),
        ),
        // The updates of an executor's SUBSCRIBE; the resources of LAUNCH_CONTAINER.
        (
            agent,
            (
                "/api/v1/executor",
                PROTOBUF,
                empty_elements(&[4, 2], MASTER_BYTES),
            ),
        ),
        (
            agent,
            ("/api/v1", PROTOBUF, empty_elements(&[13, 3], AGENT_BYTES)),
        ),
    ] {
        let path = request.0;
        let statuses = flood(&http, address(member), request, &commit).await;
        assert!(
            statuses.contains(&413) && statuses.is_subset(&[413, 503].into()),
            "{path}: {statuses:?}"
        );
        assert!(cluster.runs(member), "{path}");
    }
}

#[tokio::test]
async fn a_large_body_is_not_read_for_a_principal_without_rights() {
    let world = Fixture::with_one_master().await;
    let guest = Http::new(&crate::access::fixture::certified(
        &world.cluster,
        &regency_tls::Identity::Client("guest".into()),
    ));
    let body = Bytes::from(json!({"padding": " ".repeat(100_000)}).to_string());
    for path in ["/api/v1/scheduler", "/api/v1", "/v2/apps", "/quota"] {
        for (http, is_refused) in [(&guest, true), (&world.team, false)] {
            let answer = http
                .post(
                    &world.leader,
                    path,
                    &[("content-type", JSON)],
                    body.clone(),
                    PATIENCE,
                )
                .await
                .unwrap();
            assert_eq!(
                answer.status == 403,
                is_refused,
                "{path}: {}",
                answer.text()
            );
        }
    }
}
