//! Backfills: their range, their order, and their meeting with due times, history and restores.

use RunState::{Failed, Running, Succeeded, Waiting};
use regency_api::jobs::{Backfill, Backfilled};
use regency_jobs::request::ResponseSubject;

use super::*;
use crate::schedules::runbooks;

const DAY_SECONDS: u64 = 24 * 3600;

/// The job `daily`, which is due at midnight in Berlin. It is defined on 11 January 1970.
fn daily(policy: &str, run: Value) -> Jobs {
    let mut jobs = Jobs::new(&[]);
    jobs.pass(10 * DAY_SECONDS);
    let mut daily = job("daily", run);
    daily["schedules"] = json!([{
        "id": "night", "cron": "@daily", "timezone": "Europe/Berlin", "concurrencyPolicy": policy, "startingDeadlineSeconds": 7200,
    }]);
    jobs.request(&Request::Apply(daily)).unwrap();
    jobs
}

fn backfill(jobs: &mut Jobs, from: &str, to: &str) -> Result<Backfilled, Error> {
    let range = Backfill {
        from: from.to_owned(),
        to: Some(to.to_owned()),
        ..Backfill::default()
    };
    let subject = jobs.request(&Request::Backfill(job_id("daily"), range))?;
    jobs.settle();
    match subject {
        ResponseSubject::Backfilled(result) => Ok(result),
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_range_includes_both_days_and_leaves_out_what_is_unfinished() {
    let mut jobs = daily("ALLOW", json!({"cpus": 2}));
    let result = backfill(&mut jobs, "1970-01-03", "1970-01-05").unwrap();
    assert_eq!(result.first.local, "1970-01-03T00:00:00+01:00");
    assert_eq!(jobs.states("daily"), [Running, Running, Waiting]);
    let result = backfill(&mut jobs, "1970-01-04 00:00", "1970-01-05T23:00Z").unwrap();
    assert_eq!((result.due_times, result.skipped), (1, 2));
}

#[test]
fn a_bad_range_is_refused_with_its_value() {
    let mut jobs = daily("ALLOW", json!({"count": 100_000}));
    jobs.limits.store.bytes = 16 << 20;
    for (from, to, part) in [
        ("3.1.1970", "1970-01-05", "'3.1.1970'"),
        ("1970-01-05", "1970-01-03", "no due time"),
        (
            "1970-01-05",
            "1971-01-01",
            "1970-01-12T00:00:00+01:00, which is in the future",
        ),
        ("1970-01-02", "1970-01-10", "a quarter of the job store"),
    ] {
        let refusal = format!("{:?}", backfill(&mut jobs, from, to).unwrap_err());
        assert!(refusal.contains(part), "{refusal}");
    }
    assert!(jobs.runs("daily").is_empty());
}

#[test]
fn without_allow_it_runs_in_turn_and_a_due_time_waits_for_it() {
    for policy in ["FORBID", "QUEUE", "REPLACE"] {
        let mut jobs = daily(policy, json!({}));
        backfill(&mut jobs, "1970-01-03", "1970-01-04").unwrap();
        jobs.pass(DAY_SECONDS);
        assert_eq!(jobs.states("daily"), [Running, Waiting, Waiting]);
        jobs.exit(1);
        assert_eq!(jobs.states("daily"), [Failed, Running, Waiting]);
        jobs.exit(0);
        assert_eq!(jobs.states("daily"), [Failed, Succeeded, Running]);
    }
}

#[test]
fn the_deadline_of_a_run_counts_from_its_turn() {
    let mut jobs = daily("QUEUE", json!({"deadlineSeconds": 100}));
    backfill(&mut jobs, "1970-01-03", "1970-01-05").unwrap();
    for _ in 0..2 {
        jobs.pass(90);
        jobs.exit(0);
    }
    jobs.pass(100);
    assert_eq!(
        jobs.states("daily"),
        [Succeeded, Succeeded, RunState::Stopping]
    );
}

#[test]
fn a_failure_is_kept_and_listed_until_its_due_time_has_succeeded() {
    let mut jobs = daily("QUEUE", json!({}));
    jobs.limits.runs_kept = 1;
    backfill(&mut jobs, "1970-01-03", "1970-01-05").unwrap();
    [1, 0, 0].into_iter().for_each(|it| jobs.exit(it));
    jobs.pass(7200);
    assert_eq!(jobs.states("daily"), [Failed, Succeeded]);
    assert_eq!(runbooks(&jobs), ["job-failed"]);
    backfill(&mut jobs, "1970-01-03", "1970-01-04").unwrap();
    [0, 0].into_iter().for_each(|it| jobs.exit(it));
    jobs.pass(7200);
    assert!(runbooks(&jobs).is_empty());
}

#[test]
fn after_a_restore_a_released_run_waits_for_a_later_one_that_is_running() {
    let mut jobs = daily("FORBID", json!({}));
    backfill(&mut jobs, "1970-01-03", "1970-01-05").unwrap();
    let backup = jobs.cluster.state.clone();
    [0, 0].into_iter().for_each(|it| jobs.exit(it));
    jobs.restore(backup);
    jobs.settle();
    for run in jobs.runs("daily") {
        jobs.request(&Request::Release(job_id("daily"), run.id.as_str().into()))
            .unwrap();
    }
    jobs.pass(10);
    assert_eq!(jobs.states("daily"), [Waiting, Waiting, Running]);
    jobs.exit(0);
    assert_eq!(jobs.states("daily"), [Running, Waiting, Succeeded]);
}

#[test]
fn its_stop_cleans_up_only_what_has_begun_and_keeps_the_last_scheduled_failure() {
    let mut jobs = daily("QUEUE", json!({}));
    jobs.limits.runs_kept = 1;
    jobs.pass(DAY_SECONDS);
    jobs.exit(1);
    let mut clean_up = child("clean-up", &["daily"]);
    clean_up["dependencies"][0]["condition"] = json!("done");
    jobs.request(&Request::Apply(clean_up)).unwrap();
    backfill(&mut jobs, "1970-01-03", "1970-01-05").unwrap();
    jobs.request(&Request::StopAll(job_id("daily"))).unwrap();
    jobs.report(TaskState::Killed, "");
    jobs.exit(0);
    assert_eq!(
        jobs.states("clean-up"),
        [Succeeded, RunState::Stopped, RunState::Stopped]
    );
    jobs.pass(7200);
    assert_eq!(runbooks(&jobs), ["job-failed"]);
}

#[test]
fn it_leaves_an_overdue_time_to_the_schedule_whose_deadline_waits_too() {
    let mut jobs = daily("FORBID", json!({"deadlineSeconds": 100}));
    jobs.cluster.now += DurationMs::from_secs(DAY_SECONDS);
    assert_eq!(
        backfill(&mut jobs, "1970-01-10", "1970-01-12")
            .unwrap()
            .skipped,
        1
    );
    for _ in 0..3 {
        jobs.pass(90);
        jobs.exit(0);
    }
    assert_eq!(jobs.states("daily"), [Succeeded; 3]);
}

#[test]
fn a_later_step_of_it_excludes_the_retry_of_a_partial_run_and_is_stopped_with_it() {
    let mut jobs = daily("FORBID", json!({}));
    jobs.request(&Request::Apply(child("load", &["daily"])))
        .unwrap();
    let partial = jobs.submit("load");
    jobs.settle();
    jobs.exit(1);
    backfill(&mut jobs, "1970-01-03", "1970-01-03").unwrap();
    jobs.exit(0);
    let refusal = jobs
        .request(&Request::Retry(partial.job, partial.id))
        .unwrap_err();
    assert!(refusal.to_string().contains("concurrencyPolicy"));
    jobs.request(&Request::StopAll(job_id("daily"))).unwrap();
    assert_eq!(jobs.states("load"), [Failed, RunState::Stopping]);
}
