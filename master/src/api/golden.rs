//! Golden tests of the scheduler API: statuses, headers, error texts and event shapes of a running master, compared
//! with captures of a real Mesos. The comparison is that of `tests/golden`.
//!
//! Each file below `tests/golden/shapes` holds one `Exchange`: a captured request, and the status, the headers and the
//! body's `Shape` that our response must share with that of Mesos. A *shape* is either a literal text, or the paths and
//! types of the JSON keys. A *situation* is a folder of such files.

#[path = "../../tests/golden/coverage.rs"]
#[allow(dead_code, reason = "the other counts are for other tests")]
mod coverage;
#[path = "../../tests/golden/differences.rs"]
#[allow(dead_code, reason = "the other list is for the tests of operators")]
mod differences;
#[path = "../../tests/golden/judge.rs"]
mod judge;
#[path = "../../tests/golden/shape.rs"]
#[allow(dead_code, reason = "shared with the tool that writes shapes")]
mod shape;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use regency_testkit::malformed::Request;

use self::coverage::FRAMEWORKS;
use self::differences::SCHEDULER_DIFFERENCES;
use self::judge::{Deviation, judge};
use self::shape::{
    Exchange, Paths, Shape, differences_of, headers_that_matter, missing, readable, shape_of,
    unmasked,
};
use super::testing::{TestMaster, first_record};

/// The exchanges of a situation with their names, in the order of these names.
fn captured_exchanges(situation: &str) -> Vec<(String, Exchange)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/golden/shapes")
        .join(situation);
    let entries = std::fs::read_dir(folder).expect("there are shapes of the situation");
    let mut exchanges: Vec<(String, Exchange)> = entries
        .map(|entry| {
            let path = entry.expect("the folder can be read").path();
            let name = path.file_stem().expect("a name").to_string_lossy();
            let text = std::fs::read_to_string(&path).expect("a shape is text");
            (format!("{situation}/{name}"), Exchange::read(&text))
        })
        .collect();
    exchanges.sort_by(|one, other| one.0.cmp(&other.0));
    exchanges
}

/// The captured request, with its masked ids replaced by those of the test master.
fn request(exchange: &Exchange, master: &TestMaster) -> Request {
    let ids = &master.ids;
    let with_own_ids = |text: &str| {
        unmasked(text, |kind, _| match kind {
            "FRAMEWORK" => ids.framework.clone(),
            "AGENT" => ids.agent.clone(),
            "OFFER" => ids.offer.clone(),
            "STREAM" => ids.stream.clone(),
            other => panic!("nothing is known of {other:?}"),
        })
    };
    let headers = exchange.request.headers.iter();
    let body = &exchange.request.body;
    Request {
        method: exchange.request.method.clone(),
        path: exchange.request.path.clone(),
        headers: headers
            .map(|(name, value)| (name.clone(), with_own_ids(value)))
            .collect(),
        body: match std::str::from_utf8(body) {
            Ok(text) => with_own_ids(text).into_bytes(),
            Err(_) => body.clone(),
        },
    }
}

async fn compare(master: &TestMaster, case: &str, expected: &Exchange) -> Vec<Deviation> {
    let request = request(expected, master);
    let response = master.respond(&request).await;
    let headers = response.headers().iter();
    let headers: BTreeMap<String, String> = headers_that_matter(
        headers.map(|(name, value)| (name.as_str(), value.to_str().unwrap_or("?"))),
    );
    let (status, body) = master.status_and_bytes(response).await;
    let text = readable(&request.path, &headers, &body);
    // Of an ERROR event only its words are compared.
    let error = serde_json::from_str::<serde_json::Value>(&text).ok();
    let error = error.and_then(|event| Some(event["error"]["message"].as_str()?.to_owned()));
    let found = differences_of(expected, status, &headers, &error.unwrap_or(text));
    found
        .into_iter()
        .map(|(path, what)| Deviation {
            case: case.to_owned(),
            path,
            what,
        })
        .collect()
}

/// Collects the JSON paths of each event type, reading events until `is_last` matches.
async fn collect_event_paths(
    master: &mut TestMaster,
    paths_by_type: &mut BTreeMap<String, Paths>,
    mut is_last: impl FnMut(&serde_json::Value) -> bool,
) {
    loop {
        let text = first_record(&mut master.subscription).await;
        let event: serde_json::Value = serde_json::from_str(&text).expect("JSON");
        let name = event["type"].as_str().expect("a type").to_owned();
        let Shape::Json(_, paths) = shape_of(&text) else {
            panic!("an event is JSON: {text}");
        };
        let known_paths = paths_by_type.entry(name).or_default();
        for (path, kinds) in paths {
            known_paths.entry(path).or_default().extend(kinds);
        }
        if is_last(&event) {
            return;
        }
    }
}

#[tokio::test]
async fn calls_of_frameworks_are_answered_as_by_mesos_but_for_the_listed_differences() {
    // Responses are compared first, and then events. They share a test because their deviations are judged together,
    // against one list of known differences.
    let mut deviations = Vec::new();
    let mut n_cases = 0;
    let mut master = TestMaster::start().await;
    for situation in ["errors-of-frameworks", "subscribe-errors"] {
        for (case, expected) in captured_exchanges(situation) {
            deviations.extend(compare(&master, &case, &expected).await);
            n_cases += 1;
        }
    }
    for (case, expected) in captured_exchanges("session") {
        let name = case.rsplit('/').next().unwrap_or_default();
        // Capture 90 tears the framework down. Those from 93 on need a live one, so a new master is started for 93 and
        // for each stream.
        if name.starts_with("93") || name.starts_with("stream") {
            master = TestMaster::start().await;
        }
        deviations.extend(compare(&master, &case, &expected).await);
        n_cases += 1;
    }
    let mut master = TestMaster::start().await;
    for (folder, stream_paths) in [
        ("framework-stream", lifecycle_events(&mut master).await),
        ("framework-stream-older", legacy_framework_events().await),
    ] {
        for (case, expected) in captured_exchanges(folder) {
            deviations.extend(compare_event(&case, &expected, &stream_paths));
            n_cases += 1;
        }
    }
    judge(SCHEDULER_DIFFERENCES, &deviations, n_cases, FRAMEWORKS);
}

/// The events sent over the whole life of the framework of a fresh master.
async fn lifecycle_events(master: &mut TestMaster) -> BTreeMap<String, Paths> {
    master.run_lifecycle().await;
    let mut paths_by_type = BTreeMap::new();
    collect_event_paths(master, &mut paths_by_type, |event| {
        // A FAILURE without an executor reports the loss of the agent.
        event["type"] == "FAILURE" && event["failure"]["executor_id"].is_null()
    })
    .await;
    master.fail_over().await;
    collect_event_paths(master, &mut paths_by_type, |event| event["type"] == "ERROR").await;
    paths_by_type
}

/// The events sent to a framework with one role and no capabilities.
async fn legacy_framework_events() -> BTreeMap<String, Paths> {
    let mut paths_by_type = BTreeMap::new();
    let mut master = TestMaster::start().await;
    master.subscribe_legacy().await;
    collect_event_paths(&mut master, &mut paths_by_type, |event| {
        event["type"] == "OFFERS"
    })
    .await;
    master.launch_as_legacy().await;
    // A framework without capabilities gets TASK_LOST instead of TASK_DROPPED.
    let expected = ["TASK_ERROR", "TASK_KILLED", "TASK_LOST"];
    let mut states = BTreeSet::new();
    while states.len() < expected.len() {
        collect_event_paths(&mut master, &mut paths_by_type, |event| {
            let state = event["update"]["status"]["state"].as_str();
            state.is_some_and(|state| states.insert(state.to_owned()))
        })
        .await;
    }
    assert!(states.iter().eq(expected), "{states:?}");
    master.lose_agent().await;
    collect_event_paths(&mut master, &mut paths_by_type, |event| {
        event["type"] == "FAILURE"
    })
    .await;
    paths_by_type
}

fn compare_event(
    case: &str,
    expected: &Exchange,
    paths_by_type: &BTreeMap<String, Paths>,
) -> Vec<Deviation> {
    let Shape::Json(_, expected) = &expected.body else {
        panic!("an event is JSON");
    };
    let name = case.rsplit('/').next().expect("a type");
    let none = Paths::new();
    let found = missing(expected, paths_by_type.get(name).unwrap_or(&none));
    let found = found.into_iter().map(|(path, what)| Deviation {
        case: case.to_owned(),
        path,
        what,
    });
    found.collect()
}
