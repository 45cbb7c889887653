//! The job store: pruning, its limit, and its stored format.

use RunState::{Failed, Skipped, Succeeded};
use regency_state::DocumentWrite;

use super::*;

#[test]
fn pruning_keeps_the_newest_runs_and_the_totals() {
    let mut jobs = Jobs::new(&[job("work", json!({}))]);
    jobs.limits.runs_kept = 2;
    for status in [0, 1, 0, 0, 1] {
        jobs.submit("work");
        jobs.settle();
        jobs.exit(status);
    }
    jobs.pass(599);
    assert_eq!(jobs.runs("work").len(), 5);
    jobs.pass(1);
    assert_eq!(jobs.states("work"), [Succeeded, Failed]);
    let summary = jobs.status("work").summary;
    assert_eq!((summary.succeeded_runs, summary.failed_runs), (3, 2));
}

#[test]
fn a_nearly_full_store_shortens_the_longest_history_and_keeps_its_last_failure() {
    let mut jobs = Jobs::new(&[job("audit", json!({})), job("zones", json!({}))]);
    for (name, status, count) in [("audit", 0, 5), ("zones", 1, 2), ("zones", 0, 18)] {
        for _ in 0..count {
            jobs.submit(name);
            jobs.settle();
            jobs.exit(status);
        }
    }
    jobs.pass(60);
    jobs.limits.store.documents = jobs.catalog.store_usage().total().documents;
    jobs.pass(60);
    assert_eq!(jobs.runs("audit").len(), 5);
    assert!((6..15).contains(&jobs.runs("zones").len()));
    jobs.limits.store.documents = 1;
    jobs.pass(60);
    assert_eq!(jobs.states("zones"), [Failed, Succeeded]);
    let summary = jobs.status("zones").summary;
    assert_eq!((summary.succeeded_runs, summary.failed_runs), (18, 2));
}

#[test]
fn a_full_store_refuses_submissions_and_records_the_longest_ends() {
    let retried =
        json!({"count": 4, "timeoutSeconds": 60, "retries": {"count": 1, "delaySeconds": 0}});
    let mut jobs = Jobs::new(&[job("work", retried)]);
    jobs.limits.store.bytes = 20_000;
    let refusal = (0..20).find_map(|_| jobs.request(&submission("work")).err());
    assert!(
        matches!(&refusal, Some(Error::Forbidden(why)) if why.contains("full")),
        "{refusal:?}"
    );
    jobs.settle();
    while !jobs.tasks().is_empty() {
        let before = jobs.catalog.store_usage().total().bytes;
        jobs.report(TaskState::Running, "");
        jobs.report(TaskState::Failed, &"\"".repeat(1_000));
        // The head may get a further digit.
        assert!(jobs.catalog.store_usage().total().bytes <= before + 1);
    }
    let states = jobs.states("work");
    assert!(
        states.len() > 1 && states.iter().all(|it| *it == Failed),
        "{states:?}"
    );
    jobs.pass(60);
    jobs.submit("work");
}

/// Every later release must read these documents, so the file never changes.
#[test]
fn documents_of_format_1_are_read() {
    let mut jobs = Jobs::new(&[]);
    let documents: serde_json::Map<String, Value> =
        serde_json::from_str(include_str!("format-1.json")).unwrap();
    let writes = documents.into_iter().map(|(key, value)| DocumentWrite {
        key,
        expected_version: None,
        value: Some(value.to_string().into()),
        principal: None,
    });
    jobs.commit(Command::WriteDocuments(WriteDocuments {
        writes: writes.collect(),
    }));
    assert_eq!(jobs.catalog.unreadable().next(), None);
    let export = jobs.runs("export").remove(0);
    assert_eq!(
        (
            export.due_ms,
            export.failed_indexes.as_str(),
            export.indexes.running
        ),
        (Some(120_000), "0", 1)
    );
    assert_eq!(jobs.status("export").summary.schedules[0].missed, 1);
    assert_eq!(jobs.view().jobs().jobs.len(), 3);

    let Fixture { state, now, .. } = &jobs.cluster;
    let cx = Context {
        idempotency_key: Some("first"),
        ..context(state, *now, WallTime(0))
    };
    assert!(
        submission("single")
            .plan(&jobs.catalog, cx)
            .unwrap()
            .writes
            .is_empty()
    );

    // Index 3 has no task here, so it is lost and retried like index 1.
    jobs.pass(120);
    jobs.pass(30);
    assert_eq!(jobs.running(), ["export.1", "export.3"]);
    (0..2).for_each(|_| jobs.exit(0));
    assert_eq!(
        ["export", "report", "single"].map(|it| jobs.states(it)[0]),
        [Failed, Skipped, Failed]
    );
}

#[test]
fn a_principal_that_fills_the_store_leaves_another_its_room_and_its_history() {
    let mut jobs = Jobs::new(&[job("backup", json!({})), job("huge", json!({"cpus": 999}))]);
    jobs.limits.store.documents = 100;
    for _ in 0..5 {
        while jobs.request(&submission("huge")).is_ok() {}
        jobs.submit_as("bank", "backup");
        jobs.settle();
        jobs.exit(0);
    }
    jobs.pass(600);
    assert_eq!(jobs.states("backup"), [Succeeded; 5]);
}

#[test]
fn one_request_defines_and_starts_jobs_all_or_none() {
    let mut jobs = Jobs::new(&[job("first", json!({})), child("unlisted", &["first"])]);
    let list = |cpus| {
        json!([
            child("second", &["first"]),
            job("first", json!({})),
            job("alone", json!({"cpus": cpus}))
        ])
    };
    let before = jobs.documents();
    jobs.request(&Request::ApplyAndStart(list(-1))).unwrap_err();
    assert_eq!(jobs.documents(), before);
    jobs.request(&Request::ApplyAndStart(list(1))).unwrap();
    jobs.settle();
    assert_eq!(jobs.tasks().len(), 2);
    assert_eq!(jobs.states("second"), [RunState::Waiting]);
    while !jobs.tasks().is_empty() {
        jobs.exit(0);
    }
    for name in ["first", "second", "alone"] {
        assert_eq!(jobs.states(name), [Succeeded]);
    }
    assert_eq!(jobs.states("unlisted"), []);
}

#[test]
fn jobs_with_a_lifetime_go_after_their_workflow_has_ended() {
    let one_off = |id| job(id, json!({"removeAfterSeconds": 100}));
    let mut second = one_off("second");
    second["dependencies"] = json!(["first"]);
    let mut jobs = Jobs::new(&[one_off("first"), second, one_off("unused")]);
    jobs.submit("first");
    jobs.settle();
    jobs.exit(0);
    jobs.pass(200);
    jobs.exit(1);
    jobs.pass(99);
    assert_eq!(
        [jobs.states("first"), jobs.states("second")],
        [[Succeeded], [Failed]]
    );
    jobs.elect();
    for _ in 0..5 {
        jobs.pass(60);
    }
    assert_eq!(jobs.documents(), ["jobs/head", "jobs/job/unused@1"]);
}

#[test]
fn documents_of_feature_level_15_keep_their_meaning() {
    let mut jobs = Jobs::new(&[]);
    let lines = include_str!("../../../../../master/src/documents/fixtures/level-15.txt").lines();
    let writes = lines
        .map(|it| it.split_once(' ').unwrap())
        .map(|(key, value)| DocumentWrite {
            key: key.to_owned(),
            expected_version: None,
            value: Some(value.into()),
            principal: None,
        });
    jobs.commit(Command::WriteDocuments(WriteDocuments {
        writes: writes.collect(),
    }));
    let extract = jobs.status("extract");
    assert_eq!(extract.summary.paused_ms, Some(950_400_000));
    assert_eq!(extract.definition["schedules"][0]["dialect"], "METRONOME");
    assert!(extract.runs[0].backfill);
    assert_eq!(extract.runs[1].outputs["ROWS"], "7");
    assert_eq!(jobs.runs("sweep")[0].indexes.skipped, 7);
}
