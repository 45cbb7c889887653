//! The indexes of a run: chosen ones, those that wait for a retry, and those that a drain has ended.

use regency_api::jobs::Submission;
use regency_wire::v1::task_status::Reason;

use super::outputs::variables;
use super::*;

fn indexes(text: &str) -> Request {
    let submission = Submission {
        indexes: Some(text.to_owned()),
        ..Submission::default()
    };
    Request::Submit(job_id("sweep"), submission)
}

#[test]
fn only_chosen_indexes_run_also_in_a_retry_of_a_larger_array() {
    let mut jobs = Jobs::new(&[job("sweep", json!({"count": 10}))]);
    for (text, part) in [("", "is empty"), ("3-", "'3-'"), ("0-4294967295", "0 to 9")] {
        let refusal = format!("{:?}", jobs.request(&indexes(text)).unwrap_err());
        assert!(refusal.contains(part), "{refusal}");
    }
    jobs.request(&indexes("7-8, 3")).unwrap();
    jobs.settle();
    assert_eq!(jobs.running(), ["sweep.3", "sweep.7", "sweep.8"]);
    [0, 1, 0].into_iter().for_each(|it| jobs.exit(it));
    let counts = jobs.runs("sweep")[0].indexes;
    assert_eq!([counts.succeeded, counts.failed, counts.skipped], [2, 1, 7]);
    jobs.request(&Request::Apply(job("sweep", json!({"count": 20}))))
        .unwrap();
    jobs.request(&Request::Retry(job_id("sweep"), "latest".into()))
        .unwrap();
    jobs.settle();
    assert_eq!(jobs.running(), ["sweep.3", "sweep.7", "sweep.8"]);
}

#[test]
fn a_delay_takes_no_slot_and_a_retry_waits_for_one() {
    let run = json!({"count": 4, "parallelism": 1, "retries": {"count": 1, "delaySeconds": 600}});
    let mut jobs = Jobs::new(&[job("sweep", run)]);
    jobs.submit("sweep");
    jobs.settle();
    [1, 1].into_iter().for_each(|it| jobs.exit(it));
    jobs.pass(600);
    for index in [2, 0, 1, 3] {
        assert_eq!(jobs.running(), [format!("sweep.{index}")]);
        jobs.exit(0);
    }
}

/// A drain ends the oldest task in this state.
fn drain(jobs: &mut Jobs, state: TaskState) {
    let status = TaskStatus {
        reason: Some(Reason::AgentDraining.into()),
        ..TaskStatus::default()
    };
    jobs.cluster.report_status(&jobs.tasks()[0], state, &status);
    jobs.settle();
    jobs.pass(1);
}

#[test]
fn a_drain_raises_the_attempt_and_costs_neither_a_retry_nor_room_in_the_store() {
    for mut run in [json!({}), json!({"gang": 1})] {
        run["retries"] = json!({"count": 1});
        let mut jobs = Jobs::new(&[job("sweep", run)]);
        jobs.submit("sweep");
        jobs.settle();
        let reserved = jobs.catalog.store_usage().total().bytes;
        drain(&mut jobs, TaskState::Killed);
        drain(&mut jobs, TaskState::GoneByOperator);
        let attempts: Vec<_> = jobs.runs("sweep")[0]
            .attempts
            .iter()
            .map(|it| (it.attempt, it.state))
            .collect();
        assert_eq!(attempts, [(2, RunState::Preempted), (3, RunState::Running)]);
        assert_eq!(jobs.catalog.store_usage().total().bytes, reserved);
        for attempt in ["3", "4"] {
            assert_eq!(variables(&jobs.tasks()[0])["REGENCY_ATTEMPT"], attempt);
            jobs.report(TaskState::Killed, "");
            jobs.pass(1);
        }
        assert_eq!(jobs.states("sweep"), [RunState::Failed]);
    }
}

#[test]
fn a_gang_starts_again_although_a_member_fails_before_the_drained_one_has_ended() {
    let mut jobs = Jobs::new(&[job("train", json!({"gang": 2, "preemptible": true}))]);
    jobs.submit("train");
    jobs.settle();
    jobs.exit(1);
    drain(&mut jobs, TaskState::Killed);
    assert_eq!(jobs.running(), ["train.0", "train.1"]);
}

#[test]
fn a_drain_fails_a_job_that_allows_no_second_start() {
    for run in [
        json!({}),
        json!({"retries": {"count": 0}}),
        json!({"retryLostAfterSeconds": 60}),
        json!({"count": 2}),
        json!({"gang": 2}),
    ] {
        for state in [TaskState::Killed, TaskState::GoneByOperator] {
            let mut jobs = Jobs::new(&[job("bill", run.clone())]);
            jobs.submit("bill");
            jobs.settle();
            let n_tasks = jobs.tasks().len();
            (0..n_tasks).for_each(|_| drain(&mut jobs, state));
            let ended = jobs.runs("bill").remove(0);
            assert_eq!(
                (ended.state, ended.launches),
                (RunState::Failed, n_tasks as u64)
            );
            assert!(ended.reason.unwrap().contains("drained"));
        }
    }
}

#[test]
fn each_failure_of_a_wide_array_is_reported_once_with_its_host() {
    let run = json!({"count": 7, "retries": {"count": 1, "delaySeconds": 600}});
    let mut jobs = Jobs::new(&[job("sweep", run)]);
    jobs.submit("sweep");
    jobs.settle();
    let hostname = &jobs
        .cluster
        .state
        .agents()
        .next()
        .unwrap()
        .spec
        .hostname
        .clone();
    let before = jobs.catalog.clone();
    [1, 1, 1, 0, 1, 1, 1]
        .into_iter()
        .for_each(|it| jobs.exit(it));
    let mut failed = Vec::new();
    for event in jobs.catalog.run_events_since(&before) {
        let regency_jobs::view::RunEventKind::AttemptFailed {
            index,
            attempt: 1,
            host,
        } = event.kind
        else {
            panic!("{event:?}");
        };
        assert_eq!(host, Some(hostname.as_str()));
        failed.push(index);
    }
    failed.sort_unstable();
    assert_eq!(failed, [0, 1, 2, 4, 5, 6]);
}
