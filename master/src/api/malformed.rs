//! Tests with generated malformed requests to a running master: each is refused with its reason, and the state does not
//! change.
//!
//! - `REGENCY_MALFORMED_SEED=N` sets the first seed (default 0);
//! - `REGENCY_MALFORMED_REQUESTS=N` sets the number of requests per endpoint.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;

use futures::FutureExt as _;
use regency_testkit::Rng;
use regency_testkit::malformed::{MalformedRequest, Request, ValidRequest, calls};
use regency_testkit::prerequisites::setting;

use super::testing::{BODY_BYTES_MAX, TestMaster};

/// The endpoints of Mesos before v1 that take JSON.
const JSON_ENDPOINTS: &[&str] = &[
    "/machine/down",
    "/machine/up",
    "/maintenance/schedule",
    "/quota",
    "/weights",
];

/// Number of requests per call and endpoint.
const REQUESTS: u64 = 100;

/// Sends all requests, and reports one example of each kind of wrong response.
async fn assert_all_refused(master: &mut TestMaster, endpoints: &[ValidRequest]) {
    let first = setting::<u64>("REGENCY_MALFORMED_SEED", 0);
    let n = setting::<u64>("REGENCY_MALFORMED_REQUESTS", REQUESTS);
    // The first failure for each endpoint and kind of mutation, which is the first word of `how`.
    let mut wrong: BTreeMap<(String, String), String> = BTreeMap::new();
    for valid in endpoints {
        let valid = ValidRequest {
            too_long: Some(BODY_BYTES_MAX + 1),
            ..valid.clone()
        };
        for seed in first..first + n {
            let malformed = valid.malform(&mut Rng::new(seed));
            if let Err(reason) = check_refused(master, &malformed).await {
                let kind = malformed
                    .how
                    .split(' ')
                    .next()
                    .unwrap_or_default()
                    .to_owned();
                let body = String::from_utf8_lossy(&malformed.request.body);
                let body: String = body.chars().take(1_000).collect();
                wrong.entry((valid.name.clone(), kind)).or_insert(format!(
                    "REGENCY_MALFORMED_SEED={seed} {}: {}\n  {} {} {:?}\n  {body}\n  {reason}",
                    valid.name,
                    malformed.how,
                    malformed.request.method,
                    malformed.request.path,
                    malformed.request.headers,
                ));
            }
        }
    }
    let failures: Vec<&str> = wrong.values().map(String::as_str).collect();
    assert!(
        wrong.is_empty(),
        "{} kinds\n{}",
        failures.len(),
        failures.join("\n")
    );
}

async fn check_refused(
    master: &mut TestMaster,
    malformed: &MalformedRequest,
) -> Result<(), String> {
    let answer = AssertUnwindSafe(master.send(&malformed.request)).catch_unwind();
    let (status, text) = answer.await.map_err(|_| "it panicked".to_owned())?;
    malformed.check_response(status, &text)?;
    master.is_unchanged()
}

#[tokio::test]
async fn malformed_requests_are_refused_and_change_nothing() {
    let mut master = TestMaster::start().await;
    let ids = master.ids.clone();
    assert_all_refused(&mut master, &calls::scheduler(&ids)).await;
    assert_all_refused(&mut master, &calls::operator(&ids)).await;
    assert_all_refused(&mut master, &calls::legacy(&ids)).await;
    assert_all_refused(&mut master, &calls::legacy_json(JSON_ENDPOINTS)).await;
    assert_all_refused(&mut master, &calls::regency_endpoints()).await;
}

/// The samples that are mutated above are valid as they are. Otherwise a mistake in a sample would be the cause of
/// every refusal.
#[tokio::test]
async fn the_sample_calls_are_valid_before_mutation() {
    let master = TestMaster::start().await;
    let ids = master.ids.clone();
    let all = [
        calls::scheduler(&ids),
        calls::legacy(&ids),
        calls::regency_endpoints(),
        // The last of these marks the agent gone that the others name.
        calls::operator(&ids),
    ];
    for valid in all.into_iter().flatten() {
        // A teardown would remove the framework that the other samples name. The sample "nobody's" names an unknown
        // framework on purpose.
        if valid.name.to_lowercase().contains("teardown") || valid.name == "nobody's" {
            continue;
        }
        let request = valid.unmodified();
        let (status, text) = master.send(&request).await;
        let expected = [200, 202, 307, 404, 409, 501].contains(&status);
        // A well-formed sample may still be refused because of the state: the agent lacks its resources, or a quota is
        // already set, or not set.
        let state_errors = ["Invalid ", "not found", "already has", "has no quota"];
        let is_state_error = state_errors.iter().any(|words| text.contains(words));
        assert!(
            expected || is_state_error,
            "{}: {status} {text}",
            valid.name
        );
    }
}

#[tokio::test]
async fn a_change_is_noticed() {
    let mut master = TestMaster::start().await;
    assert_eq!(master.is_unchanged(), Ok(()));
    let suppress = calls::scheduler(&master.ids)
        .into_iter()
        .find(|valid| valid.name == "SUPPRESS")
        .expect("there is one");
    let (status, _) = master.send(&suppress.unmodified()).await;
    assert_eq!(status, 202);
    assert!(master.is_unchanged().is_err());
}

#[tokio::test]
async fn a_body_is_read_however_its_file_was_saved() {
    let master = TestMaster::start().await;
    let text = "\u{feff}[{\"role\": \"eng\", \"weight\": 2}]\r\n";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let cut_utf16 = &utf16[..utf16.len() - 1];
    for (body, status, reason) in [
        (text.as_bytes(), 200, ""),
        (&utf16[..], 200, ""),
        (cut_utf16, 400, "save the file as UTF-8"),
    ] {
        let request = Request {
            method: "PUT".into(),
            path: "/weights".into(),
            headers: vec![("content-type".into(), "application/json".into())],
            body: body.to_vec(),
        };
        let answer = master.send(&request).await;
        assert!(
            answer.0 == status && answer.1.contains(reason),
            "{answer:?}"
        );
    }
}
