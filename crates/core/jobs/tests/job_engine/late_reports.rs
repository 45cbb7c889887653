//! The results of tasks whose agent reports their end only after a timeout or deadline has passed.

use RunState::{Failed, Skipped, Succeeded, TimedOut};

use regency_wire::v1::task_status::Reason;

use super::*;

/// The reading of an agent's clock at the launch: a true one, one that is behind, and one that is ahead.
const CLOCKS: [f64; 3] = [LAUNCHED as f64, 100.0, 5_000.0];
const LAUNCHED: u64 = 1_000;

/// Launches `work`, which `next` follows.
fn launched(run: Value) -> Jobs {
    let mut jobs = Jobs::new(&[job("work", run), child("next", &["work"])]);
    jobs.pass(LAUNCHED - jobs.cluster.now.0 / 1000);
    jobs.submit("work");
    jobs.settle();
    jobs
}

fn status_at(seconds: f64) -> TaskStatus {
    TaskStatus {
        timestamp: Some(seconds),
        ..TaskStatus::default()
    }
}

fn start_all(jobs: &mut Jobs, seconds: f64) {
    for task in jobs.tasks() {
        jobs.cluster
            .report_status(&task, TaskState::Running, &status_at(seconds));
    }
    jobs.settle();
}

/// The oldest task has ended at this time of its agent's clock.
fn end(jobs: &mut Jobs, state: TaskState, seconds: f64) {
    jobs.cluster
        .report_status(&jobs.tasks()[0], state, &status_at(seconds));
    jobs.settle();
}

#[test]
fn the_time_of_an_end_counts_on_any_clock_and_under_any_leader() {
    for limit in ["timeoutSeconds", "deadlineSeconds"] {
        for (state, ran_seconds, expected) in [
            (TaskState::Finished, 9.0, Succeeded),
            (TaskState::Failed, 9.0, Failed),
            (TaskState::Finished, 11.0, TimedOut),
            // An agent reports this after its signal, whatever the exit status.
            (TaskState::Killed, 12.0, TimedOut),
        ] {
            for clock in CLOCKS {
                let mut jobs = launched(json!({limit: 10}));
                start_all(&mut jobs, clock);
                jobs.pass(12);
                jobs.elect();
                end(&mut jobs, state, clock + ran_seconds);
                let case = format!("{limit}, {state:?} after {ran_seconds} s from {clock}");
                assert_eq!(jobs.states("work"), [expected], "{case}");
                let is_skipped = jobs.states("next") == [Skipped];
                assert_eq!(is_skipped, expected != Succeeded, "{case}");
            }
        }
    }
}

#[test]
fn the_time_without_a_leader_extends_a_deadline_only_before_it() {
    for (ran_seconds, expected) in [(39.0, Succeeded), (41.0, TimedOut)] {
        for n_later_outages in 0..3 {
            let mut jobs = launched(json!({"deadlineSeconds": 10}));
            start_all(&mut jobs, 100.0);
            for _ in 0..=n_later_outages {
                jobs.time_without_leader.0 += 30_000;
                jobs.elect();
                jobs.pass(12);
            }
            end(&mut jobs, TaskState::Finished, 100.0 + ran_seconds);
            assert_eq!(jobs.states("work"), [expected], "{n_later_outages}");
        }
    }
}

#[test]
fn a_deadline_is_judged_also_if_the_start_is_reported_late() {
    for clock in &CLOCKS[..2] {
        for (ran_seconds, expected) in [(9.0, Succeeded), (11.0, TimedOut)] {
            let mut jobs = launched(json!({"deadlineSeconds": 10}));
            jobs.pass(12);
            let task = jobs.tasks().remove(0);
            jobs.cluster.report_ahead(
                &task,
                TaskState::Running,
                &status_at(*clock),
                TaskState::Finished,
            );
            jobs.settle();
            end(&mut jobs, TaskState::Finished, clock + ran_seconds);
            assert_eq!(jobs.states("work"), [expected]);
        }
    }
}

#[test]
fn the_delay_of_the_report_of_a_start_does_not_count_against_a_deadline() {
    for clock in &CLOCKS[..2] {
        for (ran_seconds, expected) in [(9.0, Succeeded), (11.0, TimedOut)] {
            let mut jobs = launched(json!({"deadlineSeconds": 10}));
            jobs.pass(6);
            start_all(&mut jobs, *clock);
            jobs.pass(6);
            end(&mut jobs, TaskState::Finished, clock + ran_seconds);
            assert_eq!(jobs.states("work"), [expected]);
        }
    }
}

#[test]
fn a_drain_within_the_deadline_is_the_cause_of_the_failure() {
    for (ran_seconds, expected) in [(9.0, Failed), (11.0, TimedOut)] {
        let mut jobs = launched(json!({"deadlineSeconds": 10}));
        start_all(&mut jobs, 100.0);
        jobs.pass(12);
        let drained = TaskStatus {
            reason: Some(Reason::AgentDraining.into()),
            ..status_at(100.0 + ran_seconds)
        };
        jobs.cluster
            .report_status(&jobs.tasks()[0], TaskState::Killed, &drained);
        jobs.settle();
        assert_eq!(jobs.states("work"), [expected]);
    }
}

#[test]
fn all_indexes_must_meet_a_deadline_and_a_retry_repeats_only_the_late_ones() {
    for (size, first_seconds, expected, repeated) in [
        ("count", 9.0, Succeeded, &["next.0"][..]),
        ("gang", 9.0, Succeeded, &["next.0"]),
        ("count", 11.0, TimedOut, &["work.0"]),
        ("gang", 11.0, TimedOut, &["work.0", "work.1"]),
    ] {
        let mut jobs = launched(json!({size: 2, "deadlineSeconds": 10}));
        start_all(&mut jobs, 100.0);
        jobs.pass(12);
        end(&mut jobs, TaskState::Finished, 100.0 + first_seconds);
        end(&mut jobs, TaskState::Finished, 105.0);
        assert_eq!(jobs.states("work"), [expected]);
        let retry = jobs.request(&Request::Retry(job_id("work"), "latest".into()));
        assert_eq!(retry.is_ok(), expected == TimedOut);
        jobs.settle();
        assert_eq!(jobs.running(), repeated);
    }
}

#[test]
fn a_deadline_is_missed_if_work_was_left_after_a_timely_end() {
    for (mut run, state) in [
        (json!({"retries": {"count": 1}}), TaskState::Failed),
        (json!({"count": 2, "parallelism": 1}), TaskState::Finished),
    ] {
        run["deadlineSeconds"] = json!(10);
        let mut jobs = launched(run);
        start_all(&mut jobs, 100.0);
        jobs.pass(12);
        end(&mut jobs, state, 105.0);
        assert_eq!(jobs.states("work"), [TimedOut]);
    }
}

#[test]
fn a_gang_has_succeeded_if_its_members_only_seemed_not_to_start() {
    let mut jobs = launched(json!({"gang": 2, "gangStartSeconds": 5, "retries": {"count": 1}}));
    jobs.pass(6);
    jobs.exit(0);
    jobs.exit(0);
    assert_eq!(jobs.states("work"), [Succeeded]);
}
