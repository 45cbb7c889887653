//! Tasks of jobs that a restored backup lacks.

use regency_jobs::RunKey;
use regency_jobs::request::AppJobs;
use regency_workload::before_deploy::{JobOrder, JobRunner};
use regency_workload::document;

use super::*;

fn has_problem(jobs: &Jobs) -> bool {
    jobs.view()
        .problems()
        .iter()
        .any(|it| it.runbook == "job-orphans")
}

#[test]
fn no_scheduled_run_overlaps_with_an_orphan_unless_the_policy_allows_it() {
    for (policy, n_beside, n_after) in [
        ("FORBID", 0, 0),
        ("QUEUE", 0, 1),
        ("REPLACE", 0, 1),
        ("ALLOW", 1, 1),
    ] {
        let mut tick = job("tick", json!({}));
        tick["schedules"] = json!([{"id": "s", "cron": "* * * * *", "concurrencyPolicy": policy}]);
        let mut jobs = Jobs::new(&[tick]);
        let backup = jobs.cluster.state.clone();
        jobs.pass(60);
        jobs.restore(backup);
        jobs.settle();
        jobs.pass(60);
        assert_eq!(jobs.tasks().len(), 1 + n_beside, "{policy}");
        assert!(
            has_problem(&jobs) && jobs.tasks()[0].kill.is_none(),
            "{policy}"
        );
        jobs.exit(0);
        assert_eq!(jobs.tasks().len(), n_after, "{policy}");
        assert!(!has_problem(&jobs), "{policy}");
        jobs.pass(60);
        assert!(!jobs.tasks().is_empty(), "{policy}");
    }
}

#[test]
fn orphans_of_a_cluster_without_jobs_are_listed_and_stopped_by_name() {
    let mut jobs = Jobs::new(&[job("work", json!({}))]);
    let named = jobs.submit("work");
    jobs.submit("work");
    jobs.settle();
    assert!(jobs.catalog.stop_orphans(&named).is_err());
    let writes = jobs
        .documents()
        .into_iter()
        .map(|key| document::remove(&jobs.cluster.state, key))
        .collect();
    jobs.commit(Command::WriteDocuments(WriteDocuments { writes }));
    jobs.restore(jobs.cluster.state.clone());
    jobs.pass(3600);
    assert!(has_problem(&jobs));
    let (kills, _) = jobs.catalog.stop_orphans(&named).unwrap();
    jobs.commit(Command::Transaction(kills));
    for task in jobs.tasks() {
        let (key, ..) = RunKey::from_task_id(task.key.task.as_str()).unwrap();
        assert_eq!(task.kill.is_some(), key == named);
    }
    jobs.exit(0);
    jobs.exit(0);
    assert!(jobs.tasks().is_empty() && !has_problem(&jobs));
}

#[test]
fn a_retry_adopts_the_task_of_a_retry_that_the_backup_lacks() {
    let mut jobs = Jobs::new(&[job("work", json!({}))]);
    let key = jobs.submit("work");
    jobs.settle();
    jobs.exit(1);
    let backup = jobs.cluster.state.clone();
    let retry = Request::Retry(key.job, key.id);
    jobs.request(&retry).unwrap();
    jobs.settle();
    jobs.restore(backup);
    jobs.settle();
    assert!(has_problem(&jobs));
    jobs.request(&retry).unwrap();
    jobs.settle();
    assert_eq!(jobs.running(), ["work.0"]);
    jobs.exit(0);
    assert_eq!(jobs.states("work"), [RunState::Succeeded]);
}

#[test]
fn the_timeout_of_a_late_index_counts_from_its_own_start() {
    let mut jobs = Jobs::new(&[job(
        "array",
        json!({"count": 2, "parallelism": 1, "timeoutSeconds": 10}),
    )]);
    jobs.submit("array");
    jobs.settle();
    jobs.pass(8);
    jobs.exit(0);
    jobs.restore(jobs.cluster.state.clone());
    jobs.report(TaskState::Running, "");
    jobs.pass(8);
    jobs.exit(0);
    assert_eq!(jobs.states("array"), [RunState::Succeeded]);
}

#[test]
fn an_attempt_whose_start_the_backup_lacks_is_no_success_after_its_timeout() {
    for (seconds, is_success) in [(8, true), (12, false)] {
        let mut jobs = Jobs::new(&[job("work", json!({"timeoutSeconds": 10}))]);
        jobs.submit("work");
        let backup = jobs.cluster.state.clone();
        jobs.settle();
        jobs.cluster.now += DurationMs::from_secs(seconds);
        jobs.restore(backup);
        jobs.exit(0);
        assert_eq!(jobs.states("work") == [RunState::Succeeded], is_success);
    }
}

#[test]
fn a_released_migration_waits_for_the_one_that_the_backup_lacks() {
    let id = "before-deploy.db.0123abcd";
    let start = |jobs: &mut Jobs| {
        let Fixture { state, now, .. } = &jobs.cluster;
        let runner = AppJobs {
            catalog: &jobs.catalog,
            cx: context(state, *now, WallTime(now.0)),
        };
        let order = JobOrder {
            body: job(id, json!({"role": "*", "cpus": 1, "mem": 32})),
            upstreams: &Default::default(),
            author: None,
        };
        let (run, writes) = runner.start(&order).unwrap();
        jobs.commit(Command::WriteDocuments(WriteDocuments { writes }));
        run
    };
    let mut jobs = Jobs::new(&[job("other", json!({}))]);
    let first = start(&mut jobs);
    let backup = jobs.cluster.state.clone();
    jobs.settle();
    jobs.exit(0);
    jobs.pass(1);
    start(&mut jobs);
    jobs.settle();
    jobs.restore(backup);
    jobs.settle();
    jobs.request(&Request::Release(job_id(id), first.as_str().into()))
        .unwrap();
    jobs.settle();
    assert_eq!(jobs.tasks().len(), 1);
    jobs.exit(0);
    assert!(jobs.tasks().len() == 1 && !has_problem(&jobs));
}
