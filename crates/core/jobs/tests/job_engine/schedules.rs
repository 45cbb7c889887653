//! The policies of schedules for overlapping runs and for due times that have passed.

use RunState::{Running, Stopped, Stopping, Succeeded, Waiting};
use regency_scripted::job_engine::{commands_for, inputs};

use super::*;

/// The job `tick`, which is due every minute.
fn scheduled(mut schedule: Value) -> Jobs {
    (schedule["id"], schedule["cron"]) = (json!("minutely"), json!("* * * * *"));
    let mut tick = job("tick", json!({}));
    tick["schedules"] = json!([schedule]);
    Jobs::new(&[tick])
}

/// The second due time comes while the first run has not ended.
fn overlapping(policy: &str) -> Jobs {
    let mut jobs = scheduled(json!({"concurrencyPolicy": policy}));
    jobs.pass(60);
    jobs.pass(60);
    jobs
}

/// The minutes that have a run, and the number of those that were missed.
fn due_times(jobs: &Jobs) -> (Vec<u64>, u64) {
    let minutes = jobs
        .runs("tick")
        .iter()
        .map(|it| it.due_ms.unwrap() / 60_000)
        .collect();
    (minutes, jobs.status("tick").summary.schedules[0].missed)
}

#[test]
fn allow_overlaps_and_forbid_misses_the_due_time() {
    assert_eq!(overlapping("ALLOW").states("tick"), [Running, Running]);
    let mut jobs = overlapping("FORBID");
    jobs.exit(0);
    jobs.pass(60);
    assert_eq!(due_times(&jobs), (vec![1, 3], 1));
}

#[test]
fn replace_starts_when_the_earlier_run_is_killed() {
    let mut jobs = overlapping("REPLACE");
    assert_eq!(jobs.states("tick"), [Stopping, Waiting]);
    assert!(jobs.tasks()[0].kill.is_some());
    jobs.report(TaskState::Killed, "");
    assert_eq!(jobs.states("tick"), [Stopped, Running]);
}

#[test]
fn queue_starts_one_run_after_the_other() {
    let mut jobs = overlapping("QUEUE");
    jobs.pass(60);
    assert_eq!(jobs.states("tick"), [Running, Waiting, Waiting]);
    jobs.exit(0);
    assert_eq!(jobs.states("tick"), [Succeeded, Running, Waiting]);
}

#[test]
fn passed_due_times_start_by_the_missed_policy_within_the_deadline() {
    for (policy, deadline, minutes, n_missed) in [
        ("LATEST", 900, vec![4], 3),
        ("LATEST", 10, vec![], 4),
        ("ALL", 900, vec![1, 2, 3, 4], 0),
        ("ALL", 100, vec![3, 4], 2),
    ] {
        let mut jobs =
            scheduled(json!({"missedPolicy": policy, "startingDeadlineSeconds": deadline}));
        jobs.pass(270);
        assert_eq!(
            due_times(&jobs),
            (minutes, n_missed),
            "{policy} within {deadline} s"
        );
    }
}

#[test]
fn due_times_between_a_backup_and_its_restore_start_nothing() {
    let mut jobs = scheduled(json!({"missedPolicy": "ALL"}));
    jobs.cluster.now += DurationMs::from_secs(150);
    jobs.restore(jobs.cluster.state.clone());
    jobs.settle();
    jobs.pass(30);
    assert_eq!(due_times(&jobs), (vec![3], 2));
}

#[test]
fn runs_that_pile_up_stop_before_the_store_is_nearly_full() {
    let mut jobs = scheduled(json!({"concurrencyPolicy": "QUEUE"}));
    jobs.limits.store.documents = 32;
    (0..30).for_each(|_| jobs.pass(60));
    let (started, missed) = due_times(&jobs);
    assert_eq!(started.len() as u64 + missed, 30);
    assert_eq!(jobs.catalog.store_usage().total().documents, 22);
    jobs.submit("tick");
}

#[test]
fn a_retry_keeps_the_concurrency_policy() {
    for policy in ["ALLOW", "FORBID", "QUEUE", "REPLACE"] {
        let mut jobs = scheduled(json!({"concurrencyPolicy": policy}));
        jobs.pass(60);
        jobs.exit(1);
        jobs.pass(60);
        let retry = Request::Retry(job_id("tick"), jobs.runs("tick")[0].id.as_str().into());
        assert_eq!(jobs.request(&retry).is_ok(), policy == "ALLOW");
        jobs.exit(0);
        assert_eq!(jobs.request(&retry).is_ok(), policy != "ALLOW");
    }
}

#[test]
fn a_run_that_finds_no_room_for_an_hour_is_a_problem() {
    let mut jobs = Jobs::new(&[job("large", json!({"cpus": 100}))]);
    jobs.submit("large");
    jobs.pass(3599);
    assert!(jobs.view().problems().is_empty());
    jobs.pass(1);
    assert_eq!(jobs.view().problems()[0].runbook, "job-waiting");
}

#[test]
fn forbid_also_counts_the_run_of_a_removed_job_of_the_same_id() {
    let mut jobs = overlapping("FORBID");
    jobs.request(&Request::Remove {
        job: job_id("tick"),
        stop_runs: true,
    })
    .unwrap();
    let mut tick = job("tick", json!({}));
    tick["schedules"] =
        json!([{"id": "again", "cron": "* * * * *", "concurrencyPolicy": "FORBID"}]);
    jobs.request(&Request::Apply(tick)).unwrap();
    jobs.pass(60);
    assert!(jobs.states("tick").is_empty());
    jobs.report(TaskState::Killed, "");
    jobs.pass(60);
    assert_eq!(jobs.states("tick"), [Running]);
}

pub(crate) fn runbooks(jobs: &Jobs) -> Vec<&'static str> {
    jobs.view().problems().iter().map(|it| it.runbook).collect()
}

#[test]
fn a_slow_run_that_fails_after_a_later_success_is_a_problem() {
    let mut jobs = overlapping("ALLOW");
    jobs.cluster.report_status(
        &jobs.tasks()[1],
        TaskState::Finished,
        &TaskStatus::default(),
    );
    jobs.settle();
    jobs.pass(1);
    jobs.exit(1);
    assert_eq!(runbooks(&jobs), ["job-failed"]);
    jobs.pass(60);
    jobs.exit(0);
    assert!(runbooks(&jobs).is_empty());
}

#[test]
fn a_schedule_whose_runs_never_start_is_a_problem() {
    for (policy, quiet_minutes, runbook) in [
        ("ALLOW", 3, "job-waiting"),
        ("QUEUE", 3, "job-waiting"),
        ("REPLACE", 1, "job-failed"),
    ] {
        let mut large = job("large", json!({"cpus": 100}));
        large["schedules"] = json!([{"id": "s", "cron": "* * * * *", "concurrencyPolicy": policy}]);
        let mut jobs = Jobs::new(&[large]);
        (0..quiet_minutes).for_each(|_| jobs.pass(60));
        assert!(runbooks(&jobs).is_empty());
        jobs.pass(60);
        assert_eq!(runbooks(&jobs), [runbook]);
    }
}

#[test]
fn a_pause_outlasts_a_change_and_a_leader_and_misses_nothing() {
    let mut jobs = scheduled(json!({"missedPolicy": "ALL"}));
    jobs.pass(60);
    jobs.request(&Request::Pause(job_id("tick"))).unwrap();
    let mut changed = jobs.status("tick").definition;
    changed["run"]["mem"] = json!(64);
    jobs.request(&Request::Apply(changed)).unwrap();
    jobs.elect();
    jobs.pass(180);
    assert_eq!(jobs.states("tick"), [Running]);
    assert!(runbooks(&jobs).is_empty());
    assert!(jobs.status("tick").summary.schedules[0].next.is_empty());
    jobs.request(&Request::Resume(job_id("tick"))).unwrap();
    jobs.pass(60);
    assert_eq!(due_times(&jobs), (vec![1, 5], 0));
}

#[test]
fn a_schedule_that_is_changed_while_clocks_disagree_repeats_no_due_time() {
    let mut jobs = scheduled(json!({}));
    jobs.pass(60);
    let now = jobs.cluster.now;
    let slow_wall = WallTime(50_000);
    let mut changed = jobs.status("tick").definition;
    changed["schedules"][0]["cron"] = json!("0-30 * * * *");
    let cx = Context {
        is_wall_agreed: false,
        ..context(&jobs.cluster.state, now, slow_wall)
    };
    let writes = Request::Apply(changed)
        .plan(&jobs.catalog, cx)
        .unwrap()
        .writes;
    jobs.commit(Command::WriteDocuments(WriteDocuments { writes }));

    // The masters now accept the slow clock, on which the first minute is still to come.
    let round = jobs.engine.round(inputs(&jobs.catalog, now, slow_wall));
    for command in commands_for(&jobs.cluster.state, round) {
        jobs.commit(command);
    }
    jobs.pass(1);
    jobs.pass(60);
    assert_eq!(due_times(&jobs), (vec![1, 2], 0));
}

#[test]
fn the_pause_of_a_step_names_the_job_with_the_schedule() {
    let mut jobs = scheduled(json!({}));
    jobs.request(&Request::Apply(child("load", &["tick"])))
        .unwrap();
    let refusal = jobs.request(&Request::Pause(job_id("load"))).unwrap_err();
    assert!(refusal.to_string().contains("name 'tick'"), "{refusal}");
}

#[test]
fn a_schedule_keeps_the_meaning_of_the_route_by_which_it_came() {
    let mut body = job("invoices", json!({}));
    body["schedules"] = json!([{"id": "monthly", "cron": "0 9 1-7 * 1"}]);
    for (request, day) in [
        (Request::Apply(body.clone()), "1970-01-01"),
        (Request::Create(body), "1970-01-05"),
    ] {
        let mut jobs = Jobs::new(&[]);
        jobs.request(&request).unwrap();
        jobs.request(&Request::Apply(jobs.status("invoices").definition))
            .unwrap();
        let read = jobs
            .view()
            .metronome_schedules(&job_id("invoices"), Some(&job_id("monthly")))
            .unwrap();
        assert!(read.get("dialect").is_none());
        jobs.request(&Request::UpdateSchedule(
            job_id("invoices"),
            job_id("monthly"),
            read,
        ))
        .unwrap();
        assert_eq!(
            jobs.status("invoices").summary.schedules[0].next[0].local[..10],
            *day
        );
    }
}

#[test]
fn the_starting_deadline_of_metronome_ends_only_a_run_without_room() {
    for (cpus, dialect, state) in [
        (100, "METRONOME", RunState::TimedOut),
        (1, "METRONOME", Running),
        (100, "CRON", Waiting),
    ] {
        let mut mail = job("mail", json!({"cpus": cpus}));
        mail["schedules"] = json!([{"id": "s", "cron": "* * * * *", "startingDeadlineSeconds": 10, "dialect": dialect}]);
        let mut jobs = Jobs::new(&[mail]);
        jobs.pass(60);
        jobs.pass(10);
        assert_eq!(jobs.states("mail"), [state]);
    }
}

#[test]
fn due_times_behind_a_run_that_hangs_are_a_problem_until_one_succeeds() {
    let mut jobs = overlapping("QUEUE");
    jobs.pass(60);
    assert!(runbooks(&jobs).is_empty());
    jobs.pass(60);
    assert_eq!(runbooks(&jobs), ["job-stalled"]);
    jobs.exit(0);
    assert!(runbooks(&jobs).is_empty());
}

#[test]
fn retries_without_end_are_a_problem() {
    let mut jobs = Jobs::new(&[job("again", json!({"retries": {"count": 100}}))]);
    jobs.submit("again");
    jobs.settle();
    for _ in 0..5 {
        assert!(runbooks(&jobs).is_empty());
        jobs.exit(1);
        jobs.pass(600);
    }
    assert_eq!(runbooks(&jobs), ["job-stalled"]);
    jobs.exit(0);
    assert!(runbooks(&jobs).is_empty());
}

#[test]
fn a_stopped_run_ends_no_failure() {
    let mut jobs = scheduled(json!({}));
    jobs.pass(60);
    jobs.exit(1);
    jobs.pass(60);
    jobs.request(&Request::StopAll(job_id("tick"))).unwrap();
    jobs.cluster
        .report(&jobs.tasks()[0], TaskState::Killed, None);
    jobs.settle();
    assert_eq!(jobs.runs("tick")[1].state, Stopped);
    assert_eq!(runbooks(&jobs), ["job-failed"]);
}

#[test]
fn a_retry_ends_the_problem_of_a_failed_run_only_by_its_success() {
    let mut jobs = Jobs::new(&[job("dump", json!({}))]);
    jobs.submit("dump");
    jobs.settle();
    jobs.exit(1);
    jobs.request(&Request::Retry(job_id("dump"), "latest".into()))
        .unwrap();
    jobs.settle();
    assert_eq!(runbooks(&jobs), ["job-failed"]);
    jobs.exit(0);
    assert!(runbooks(&jobs).is_empty());
}
