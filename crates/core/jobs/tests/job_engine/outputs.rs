//! The values that steps pass to those that depend on them.

use std::collections::BTreeMap;

use prost::Message as _;
use regency_wire::v1::TaskInfo;

use super::*;

/// The oldest task succeeds with this `$REGENCY_OUTPUT`.
fn finish(jobs: &mut Jobs, file: impl AsRef<[u8]>) {
    let status = TaskStatus {
        data: Some(file.as_ref().to_vec().into()),
        ..TaskStatus::default()
    };
    jobs.cluster
        .report_status(&jobs.tasks()[0], TaskState::Finished, &status);
    jobs.settle();
}

pub(super) fn variables(task: &Task) -> BTreeMap<String, String> {
    let command = TaskInfo::decode(task.info.to_bytes())
        .unwrap()
        .command
        .unwrap();
    let all = command.environment.unwrap().variables.into_iter();
    all.map(|it| (it.name, it.value.unwrap_or_default()))
        .collect()
}

/// `source`, an array of this size, is followed by `clean` and `load`.
fn started(count: u32) -> Jobs {
    let mut load = child("load", &["clean"]);
    load["run"]["env"] = json!({"TABLE": "default", "KEY": {"secret": "key"}});
    let mut jobs = Jobs::new(&[
        job("source", json!({"count": count})),
        child("clean", &["source"]),
        load,
    ]);
    jobs.submit("source");
    jobs.settle();
    jobs
}

#[test]
fn a_step_gets_the_values_of_all_before_it_also_in_a_late_retry() {
    let mut jobs = started(1);
    jobs.limits.runs_kept = 2;
    finish(
        &mut jobs,
        "\u{feff}ROWS=9\r\n\r\n# note\nKEY=text\nTABLE=a b=$(c)",
    );
    jobs.elect();
    finish(&mut jobs, "ROWS=7\n");
    jobs.exit(1);
    let only = regency_api::jobs::Submission {
        only: true,
        ..Default::default()
    };
    for _ in 0..2 {
        jobs.request(&Request::Submit(job_id("source"), only.clone()))
            .unwrap();
        jobs.settle();
        finish(&mut jobs, "TABLE=other");
    }
    jobs.pass(3600);
    jobs.request(&Request::Retry(job_id("load"), "latest".into()))
        .unwrap();
    jobs.settle();
    let all = variables(&jobs.tasks()[0]);
    assert_eq!(
        [&all["ROWS"], &all["TABLE"], &all["KEY"]],
        ["7", "a b=$(c)", ""]
    );
}

#[test]
fn a_bad_file_fails_its_step_and_passes_nothing() {
    let large = format!("B={}", "x".repeat(254));
    for (file, part) in [
        (&b"B=1\nPATH=/tmp"[..], "line 2 sets PATH"),
        (b"LD_PRELOAD=x", "reserved"),
        (b"REGENCY_INDEX=1", "reserved"),
        (b"export B=1", "line 1 is not KEY=VALUE"),
        (b"=1", "line 1 is not KEY=VALUE"),
        (b"B=\0", "control character"),
        (b"B=\xff", "not UTF-8"),
        (b"A=2", "another index"),
        (large.as_bytes(), "260 bytes; the limit is 256"),
    ] {
        let mut jobs = started(2);
        finish(&mut jobs, "A=1");
        finish(&mut jobs, file);
        let run = &jobs.runs("source")[0];
        assert!(run.reason.as_ref().unwrap().contains(part), "{run:?}");
        assert_eq!(json!(run.outputs), json!({"A": "1"}));
        assert_eq!(jobs.states("load"), [RunState::Skipped]);
    }
}

#[test]
fn a_step_fails_that_would_inherit_too_much() {
    let names: Vec<_> = (0..9).map(|n| format!("part{n}")).collect();
    let mut all: Vec<_> = names.iter().map(|it| job(it, json!({}))).collect();
    all.push(child(
        "join",
        &names.iter().map(String::as_str).collect::<Vec<_>>(),
    ));
    let mut jobs = Jobs::new(&all);
    jobs.submit("part0");
    jobs.settle();
    for name in names {
        finish(&mut jobs, format!("{name}={}", "x".repeat(250)));
    }
    let run = &jobs.runs("join")[0];
    assert_eq!(run.state, RunState::Failed);
    assert!(run.reason.as_ref().unwrap().contains("the limit is 2048"));
}

#[test]
fn a_retry_repeats_all_indexes_of_a_run_that_follows_the_failure() {
    let mut array = job("array", json!({"count": 2}));
    array["dependencies"] = json!([{"id": "source", "condition": "done"}]);
    let mut jobs = Jobs::new(&[job("source", json!({})), array]);
    jobs.submit("source");
    jobs.settle();
    [1, 0, 1].into_iter().for_each(|it| jobs.exit(it));
    jobs.request(&Request::Retry(job_id("source"), "latest".into()))
        .unwrap();
    jobs.settle();
    finish(&mut jobs, "A=1");
    assert_eq!(jobs.running(), ["array.0", "array.1"]);
}

#[test]
fn a_removed_sandbox_fails_a_run_only_if_a_step_waits_and_never_repeats_it() {
    for (children, state) in [(1, "failed"), (0, "succeeded")] {
        let mut source = job("source", json!({}));
        source["run"]["retries"] = json!({"count": 1});
        let mut jobs = Jobs::new(&[source, child("load", &["source"])][..=children]);
        jobs.submit("source");
        jobs.settle();
        let status = TaskStatus {
            data: Some(regency_agent_core::OUTPUT_OF_REMOVED_SANDBOX.into()),
            ..TaskStatus::default()
        };
        jobs.cluster
            .report_status(&jobs.tasks()[0], TaskState::Finished, &status);
        jobs.settle();
        jobs.pass(10);
        assert_eq!(jobs.running(), [""; 0]);
        assert_eq!(jobs.states("source")[0].name(), state);
    }
}

#[test]
fn after_a_restore_an_adopted_step_starts_again_only_with_the_outputs_of_its_parent() {
    let mut load = child("load", &["source"]);
    load["run"]["retries"] = json!({"count": 1});
    let mut jobs = Jobs::new(&[job("source", json!({})), load]);
    let run = jobs.submit("source");
    jobs.settle();
    let backup = jobs.cluster.state.clone();
    finish(&mut jobs, "A=1");
    jobs.restore(backup);
    jobs.settle();
    jobs.exit(1);
    jobs.request(&Request::Release(run.job, run.id)).unwrap();
    jobs.pass(10);
    assert_eq!(jobs.running(), ["source.0"]);
    finish(&mut jobs, "A=2");
    assert_eq!(variables(&jobs.tasks()[0])["A"], "2");
}

#[test]
fn a_retry_gives_no_new_follower_a_part_of_the_outputs() {
    for (file, is_refused) in [("PART=1", true), ("", false)] {
        for status_of_second_index in [None, Some(0), Some(1)] {
            let mut parts = child("parts", &["start"]);
            parts["run"]["count"] = json!(2);
            let merge = child("merge", &["start"]);
            let mut jobs = Jobs::new(&[job("start", json!({})), parts, merge]);
            jobs.submit("start");
            jobs.settle();
            jobs.exit(0);
            let merge = jobs.tasks().into_iter().find(|it| it.name == "merge");
            jobs.cluster
                .report(&merge.unwrap(), TaskState::Failed, None);
            jobs.settle();
            finish(&mut jobs, file);
            if let Some(status) = status_of_second_index {
                jobs.exit(status);
            }
            jobs.request(&Request::Apply(child("merge", &["parts"])))
                .unwrap();
            let retry = jobs.request(&Request::Retry(job_id("merge"), "latest".into()));
            let names_cause = retry.err().map(|it| it.to_string().contains("not kept"));
            assert_eq!(names_cause, is_refused.then_some(true));
        }
    }
}
