//! The queue, retries of workflows, timeouts, and runs after a restore.

use RunState::{Failed, Held, Running, Skipped, Stopped, Succeeded, TimedOut};
use regency_state::{ApplyReports, ReportedUpdate};
use regency_types::UpdateUuid;

use super::*;

#[test]
fn the_queue_is_ordered_by_priority_then_running_tasks_of_the_submitter_then_submission() {
    let plain = |id| job(id, json!({"cpus": 2}));
    let urgent = job("urgent", json!({"cpus": 2, "priority": 60}));
    let mut jobs = Jobs::new(&[plain("first"), plain("second"), plain("other"), urgent]);
    for (principal, job) in [
        ("ann", "second"),
        ("ann", "first"),
        ("bob", "other"),
        ("ann", "urgent"),
    ] {
        jobs.submit_as(principal, job);
    }
    jobs.settle();
    assert_eq!(jobs.running(), ["urgent.0", "other.0"]);
    jobs.exit(0);
    assert_eq!(jobs.running(), ["other.0", "second.0"]);
    jobs.submit_as("bob", "other");
    jobs.exit(0);
    assert_eq!(jobs.running(), ["second.0", "other.0"]);
}

#[test]
fn a_small_run_passes_a_large_one_that_does_not_fit() {
    let mut jobs = Jobs::new(&[job("large", json!({"cpus": 3})), job("small", json!({}))]);
    for job in ["large", "large", "small"] {
        jobs.submit(job);
    }
    jobs.settle();
    assert_eq!(jobs.running(), ["large.0", "small.0"]);
    let reason = jobs.runs("large").remove(1).reason.unwrap();
    assert!(reason.to_lowercase().contains("cpu"), "{reason}");
}

#[test]
fn a_retry_repeats_only_failed_indexes_and_skipped_runs() {
    let mut array = child("array", &["first"]);
    array["run"]["count"] = json!(3);
    let mut jobs = Jobs::new(&[job("first", json!({})), array, child("last", &["array"])]);
    let key = jobs.submit("first");
    jobs.settle();
    [0, 0, 7, 0].into_iter().for_each(|it| jobs.exit(it));
    let states = |jobs: &Jobs| {
        ["first", "array", "last"]
            .map(|it| jobs.states(it))
            .concat()
    };
    assert_eq!(states(&jobs), [Succeeded, Failed, Skipped]);
    assert_eq!(jobs.runs("array")[0].exit_status, Some(7));

    let retry = Request::Retry(key.job, key.id);
    jobs.request(&retry).unwrap();
    jobs.settle();
    for task in ["array.1", "last.0"] {
        assert_eq!(jobs.running(), [task]);
        jobs.exit(0);
    }
    assert_eq!(states(&jobs), [Succeeded; 3]);
    assert!(matches!(jobs.request(&retry), Err(Error::Conflict(_))));
}

#[test]
fn a_retry_repeats_the_clean_up_that_follows_a_failure() {
    let mut cleanup = child("cleanup", &["work"]);
    cleanup["dependencies"][0]["condition"] = json!("done");
    let mut jobs = Jobs::new(&[job("work", json!({})), cleanup]);
    let key = jobs.submit("work");
    let retry = Request::Retry(key.job, key.id);
    jobs.settle();
    jobs.exit(7);
    assert!(
        jobs.request(&retry)
            .unwrap_err()
            .to_string()
            .contains("'cleanup' follows the failure")
    );
    jobs.exit(0);
    jobs.request(&retry).unwrap();
    jobs.settle();
    for task in ["work.0", "cleanup.0"] {
        assert_eq!(jobs.running(), [task]);
        jobs.exit(0);
    }
}

#[test]
fn stopping_a_run_that_has_ended_stops_those_that_follow_it() {
    let mut jobs = Jobs::new(&[job("a", json!({})), child("b", &["a"]), child("c", &["b"])]);
    let key = jobs.submit("a");
    jobs.settle();
    jobs.exit(0);
    jobs.request(&Request::Stop(key.job, key.id)).unwrap();
    jobs.settle();
    jobs.report(TaskState::Killed, "");
    assert_eq!(
        ["a", "b", "c"].map(|it| jobs.states(it)).concat(),
        [Succeeded, Stopped, Stopped]
    );
}

#[test]
fn a_missed_deadline_is_reported_immediately_and_cleaned_up_last() {
    let mut late = child("late", &["a"]);
    late["run"]["deadlineSeconds"] = json!(60);
    let [alert, cleanup] = [("alert", "failed"), ("cleanup", "done")].map(|(id, condition)| {
        let mut step = child(id, &["late"]);
        step["dependencies"][0]["condition"] = json!(condition);
        step
    });
    let mut jobs = Jobs::new(&[job("a", json!({})), late, alert, cleanup]);
    let key = jobs.submit("a");
    jobs.settle();
    jobs.pass(60);
    assert_eq!(jobs.running(), ["a.0", "alert.0"]);
    jobs.exit(0);
    jobs.exit(0);
    assert_eq!(jobs.running(), ["cleanup.0"]);
    let refusal = jobs.request(&Request::Stop(key.job, key.id)).unwrap_err();
    assert!(refusal.to_string().contains("regency job stop cleanup"));
}

#[test]
fn a_clean_up_outlasts_the_stop_of_its_workflow_but_not_its_own() {
    let mut cleanup = child("cleanup", &["c"]);
    cleanup["dependencies"][0]["condition"] = json!("done");
    let mut jobs = Jobs::new(&[
        job("a", json!({})),
        child("b", &["a"]),
        child("c", &["b"]),
        cleanup,
    ]);
    let key = jobs.submit("a");
    let stop = |job| Request::Stop(job_id(job), key.id.clone());
    jobs.settle();
    jobs.exit(0);
    jobs.request(&stop("a")).unwrap();
    jobs.settle();
    assert_eq!(
        jobs.runs("cleanup")[0].reason.as_deref(),
        Some("waits for b")
    );
    jobs.report(TaskState::Killed, "");
    assert_eq!(jobs.running(), ["cleanup.0"]);
    jobs.request(&stop("a")).unwrap();
    assert_eq!(jobs.states("cleanup"), [Running]);
    jobs.request(&stop("cleanup")).unwrap();
    assert_eq!(jobs.states("cleanup"), [RunState::Stopping]);
}

#[test]
fn an_exit_with_0_after_the_timeout_is_no_success_also_without_a_leader() {
    let mut jobs = Jobs::new(&[job("limited", json!({"timeoutSeconds": 10}))]);
    for ran_seconds in [9.0, 11.0] {
        jobs.submit("limited");
        jobs.settle();
        jobs.report(TaskState::Running, "");
        // Cluster time stands still without a leader.
        jobs.elect();
        let status = TaskStatus {
            timestamp: Some(ran_seconds),
            ..TaskStatus::default()
        };
        jobs.cluster
            .report_status(&jobs.tasks()[0], TaskState::Finished, &status);
        jobs.settle();
    }
    assert_eq!(jobs.states("limited"), [Succeeded, TimedOut]);
}

#[test]
fn an_exit_with_0_after_the_timeout_is_no_success_if_a_backup_lacks_the_start() {
    for (ran_seconds, is_start_repeated, expected) in [
        (9.0, false, Succeeded),
        (9.0, true, Succeeded),
        (11.0, false, TimedOut),
        (11.0, true, TimedOut),
    ] {
        let mut jobs = Jobs::new(&[job("limited", json!({"timeoutSeconds": 10}))]);
        jobs.submit("limited");
        jobs.settle();
        let launched = jobs.runs("limited")[0].started_ms.unwrap() as f64 / 1000.0;
        let backup = jobs.cluster.state.clone();
        jobs.report(TaskState::Running, "");
        jobs.restore(backup);
        let status = TaskStatus {
            timestamp: Some(launched + ran_seconds),
            ..TaskStatus::default()
        };
        if is_start_repeated {
            jobs.cluster
                .report_status(&jobs.tasks()[0], TaskState::Running, &status);
            jobs.settle();
        }
        jobs.cluster
            .report_status(&jobs.tasks()[0], TaskState::Finished, &status);
        jobs.settle();
        assert_eq!(jobs.states("limited"), [expected]);
    }
}

#[test]
fn runs_of_a_backup_are_held_until_they_are_released_or_stopped() {
    let mut jobs = Jobs::new(&[job("work", json!({}))]);
    let released = jobs.submit("work");
    let stopped = jobs.submit("work");
    jobs.restore(jobs.cluster.state.clone());
    jobs.pass(60);
    assert_eq!(
        (jobs.states("work"), jobs.tasks().len()),
        (vec![Held, Held], 0)
    );
    jobs.request(&Request::Release(released.job, released.id))
        .unwrap();
    jobs.request(&Request::Stop(stopped.job, stopped.id))
        .unwrap();
    jobs.submit("work");
    jobs.settle();
    assert_eq!(jobs.states("work"), [Running, Stopped, Running]);
}

#[test]
fn a_task_that_was_launched_after_the_backup_is_adopted_and_not_launched_again() {
    let mut jobs = Jobs::new(&[job("array", json!({"count": 2, "parallelism": 1}))]);
    let key = jobs.submit("array");
    let backup = jobs.cluster.state.clone();
    jobs.settle();
    jobs.restore(backup);
    jobs.settle();
    assert_eq!(jobs.runs("array")[0].indexes.running, 1);
    jobs.exit(0);
    assert_eq!((jobs.states("array"), jobs.tasks().len()), (vec![Held], 0));
    jobs.request(&Request::Release(key.job, key.id)).unwrap();
    jobs.settle();
    assert_eq!(jobs.running(), ["array.1"]);
}

#[test]
fn an_exit_with_0_at_an_unknown_time_is_no_success_of_a_job_with_a_timeout() {
    let mut jobs = Jobs::new(&[job("limited", json!({"timeoutSeconds": 10}))]);
    jobs.submit("limited");
    jobs.settle();
    jobs.elect();
    // The update of its start comes first. Its agent is lost before it sends the one with the time of its end.
    let task = jobs.tasks().remove(0);
    let agent = jobs.cluster.state.agent(&task.agent).unwrap();
    let report = TaskReport {
        report_seq: 1,
        task: task.key.clone(),
        generation: task.generation,
        task_seq: 1,
        head: Some(ReportedUpdate {
            uuid: UpdateUuid(1),
            state: TaskState::Running,
            status: Vec::new().into(),
        }),
        latest_state: TaskState::Finished,
    };
    jobs.commit(Command::ApplyReports(ApplyReports {
        agent: agent.id.clone(),
        epoch: agent.epoch,
        command_seq: agent.command_seq,
        reports: vec![report],
    }));
    jobs.settle();
    jobs.cluster.lose(&task.agent);
    jobs.pass(5);
    let run = jobs.runs("limited").remove(0);
    assert_eq!((run.state, run.attempts[0].state), (Failed, RunState::Lost));
}

#[test]
fn the_time_for_restarts_begins_when_a_run_may_start() {
    let mut step = child("step", &["long"]);
    step["run"]["restart"] = json!({"policy": "ON_FAILURE", "activeDeadlineSeconds": 10});
    let mut jobs = Jobs::new(&[job("long", json!({})), step]);
    let key = jobs.submit("long");
    jobs.settle();
    jobs.pass(60);
    jobs.exit(0);
    for _ in 0..2 {
        jobs.exit(1);
        jobs.pass(9);
        assert_eq!(jobs.running(), ["step.0"]);
        jobs.exit(1);
        assert_eq!(jobs.states("step"), [Failed]);
        jobs.request(&Request::Retry(key.job.clone(), key.id.clone()))
            .unwrap();
        jobs.settle();
    }
}

#[test]
fn the_time_for_restarts_begins_again_if_a_retry_makes_a_run_wait() {
    let mut clean_up = job("tidy", json!({"cpus": 3}));
    clean_up["dependencies"] = json!([{"id": "work", "condition": "done"}]);
    clean_up["run"]["restart"] = json!({"policy": "ON_FAILURE", "activeDeadlineSeconds": 10});
    let hog = job("hog", json!({"cpus": 2}));
    let mut jobs = Jobs::new(&[job("work", json!({})), clean_up, hog]);
    let key = jobs.submit("work");
    jobs.settle();
    jobs.submit("hog");
    jobs.settle();
    jobs.exit(1);
    jobs.request(&Request::Retry(key.job, key.id)).unwrap();
    jobs.settle();
    jobs.pass(60);
    [0, 0, 1].into_iter().for_each(|it| jobs.exit(it));
    jobs.pass(9);
    assert_eq!(jobs.running(), ["tidy.0"]);
}

/// `start` has succeeded. Of its children, `a` has failed, and `b` has exited with this status unless it still runs.
fn failed_fork(status_of_b: Option<u8>) -> Jobs {
    let mut jobs = Jobs::new(&[
        job("start", json!({})),
        child("a", &["start"]),
        child("b", &["start"]),
    ]);
    jobs.submit("start");
    jobs.settle();
    jobs.exit(0);
    let a = jobs.tasks().into_iter().find(|it| it.name == "a").unwrap();
    jobs.cluster.report(&a, TaskState::Failed, None);
    jobs.settle();
    if let Some(status) = status_of_b {
        jobs.exit(status);
    }
    jobs
}

fn retry_after_change(jobs: &mut Jobs, job: &str, change: Value) -> Result<(), Error> {
    jobs.request(&Request::Apply(change)).unwrap();
    jobs.request(&Request::Retry(job_id(job), "latest".into()))?;
    jobs.settle();
    Ok(())
}

#[test]
fn a_retry_keeps_the_order_of_the_newest_definitions() {
    for (status_of_b, change, order) in [
        (Some(1), child("a", &["start", "b"]), ["b.0", "a.0"]),
        (None, child("a", &["b"]), ["b.0", "a.0"]),
        (Some(0), child("b", &["a"]), ["a.0", "b.0"]),
    ] {
        let mut jobs = failed_fork(status_of_b);
        retry_after_change(&mut jobs, "a", change).unwrap();
        for task in order {
            assert_eq!(jobs.running(), [task]);
            jobs.exit(0);
        }
    }
}

#[test]
fn a_retry_waits_for_no_dependency_that_was_dropped() {
    let mut jobs = Jobs::new(&[job("a", json!({})), child("b", &["a"])]);
    jobs.submit("a");
    jobs.settle();
    jobs.exit(1);
    let reversed = json!([child("a", &["b"]), child("b", &[])]);
    retry_after_change(&mut jobs, "a", reversed).unwrap();
    assert_eq!(jobs.running(), ["b.0"]);
}

#[test]
fn a_retry_is_refused_if_it_cannot_keep_the_new_order() {
    let outside = json!([job("new", json!({})), child("a", &["start", "new"])]);
    let reversed = json!([child("a", &["b"]), child("b", &[])]);
    let refusal = retry_after_change(&mut failed_fork(Some(0)), "a", outside).unwrap_err();
    assert!(refusal.to_string().contains("now depends on 'new'"));

    let mut cleanup = child("b", &["a"]);
    cleanup["dependencies"][0]["condition"] = json!("done");
    let mut jobs = Jobs::new(&[job("a", json!({})), cleanup]);
    jobs.submit("a");
    jobs.settle();
    [1, 0].into_iter().for_each(|it| jobs.exit(it));
    let refusal = retry_after_change(&mut jobs, "a", reversed).unwrap_err();
    assert!(refusal.to_string().contains("contradict the order"));
}

/// Rewrites the runs as 0.4.0 stored them.
fn forget_left_out_dependencies(jobs: &mut Jobs) {
    let empty = regency_state::State::default();
    let documents = jobs.cluster.state.documents_since(&empty);
    let writes: Vec<_> = documents
        .filter_map(|change| {
            let document = change.after?;
            let mut value: Value = serde_json::from_slice(&document.value).ok()?;
            value["value"].as_object_mut()?.remove("left_out")?;
            Some(regency_state::DocumentWrite {
                key: document.key.clone(),
                expected_version: Some(document.version),
                value: Some(value.to_string().into()),
                principal: document.principal.clone(),
            })
        })
        .collect();
    assert!(!writes.is_empty());
    jobs.commit(Command::WriteDocuments(WriteDocuments { writes }));
}

#[test]
fn a_dependency_that_was_left_out_stays_so_in_the_retry_of_a_changed_job() {
    for is_from_earlier_release in [false, true] {
        let mut jobs = Jobs::new(&[job("a", json!({})), child("b", &["a"])]);
        jobs.submit("b");
        jobs.settle();
        jobs.exit(1);
        if is_from_earlier_release {
            forget_left_out_dependencies(&mut jobs);
        }
        let mut corrected = child("b", &["a"]);
        corrected["run"]["cmd"] = json!("work better");
        retry_after_change(&mut jobs, "b", corrected).unwrap();
        assert_eq!(jobs.running(), ["b.0"]);
    }
}
