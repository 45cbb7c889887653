//! Tests of the choice of agents for the attempts of a run, and of launches that fail.

use regency_wire::v1::TaskStatus;
use regency_wire::v1::task_status::Reason;

use super::*;

#[test]
fn an_array_avoids_the_agent_of_a_failed_launch_however_many_commands_fail() {
    let mut jobs = Jobs::new(&[job("array", json!({"count": 20, "parallelism": 1}))]);
    jobs.cluster.add_host("b");
    jobs.submit("array");
    jobs.settle();
    (0..5).for_each(|_| jobs.exit(1));
    let task = &jobs.tasks()[0];
    let status = TaskStatus {
        reason: Some(Reason::ContainerLaunchFailed.into()),
        ..TaskStatus::default()
    };
    jobs.cluster.report_status(task, TaskState::Failed, &status);
    jobs.settle();
    for _ in 0..10 {
        assert_ne!(jobs.tasks()[0].agent, task.agent);
        jobs.exit(1);
    }
}

#[test]
fn a_gang_without_retries_starts_again_after_a_drop_only_if_no_member_has_run() {
    use TaskState::{Dropped, Finished, Killed};
    let during_launch = Some(Reason::TaskKilledDuringLaunch);
    for (ends, n_launches) in [
        ([(Dropped, None), (Dropped, None)], 4),
        ([(Dropped, None), (Killed, during_launch)], 4),
        ([(Dropped, None), (Killed, None)], 2),
        ([(Dropped, None), (Finished, None)], 2),
        ([(Finished, None), (Dropped, None)], 2),
    ] {
        let mut jobs = Jobs::new(&[job("gang", json!({"gang": 2}))]);
        jobs.submit("gang");
        jobs.settle();
        for (task, (state, reason)) in jobs.tasks().iter().zip(ends) {
            let status = TaskStatus {
                reason: reason.map(Into::into),
                ..TaskStatus::default()
            };
            jobs.cluster.report_status(task, state, &status);
            jobs.settle();
        }
        jobs.pass(10);
        assert_eq!(jobs.runs("gang")[0].launches, n_launches, "{ends:?}");
    }
}

#[test]
fn in_a_large_cluster_only_a_run_that_waits_is_tried_on_all_agents() {
    let last = json!([{"attribute": "hostname", "operator": "IS", "value": "z"}]);
    let mut jobs = Jobs::new(&[
        job("small", json!({})),
        job("large", json!({"cpus": 5})),
        job("last", json!({"placement": {"constraints": last}})),
    ]);
    for number in 0..30 {
        jobs.cluster.add_host(&format!("b{number}"));
    }
    jobs.cluster.add_host("z");
    let mut reason = |job| {
        let key = jobs.submit(job);
        let run = jobs.view().run(&key.job, &key.id).unwrap();
        run.reason.unwrap()
    };
    assert_eq!(
        reason("small"),
        "waits for an offer; at least 16 agents have room; launching"
    );
    assert_eq!(
        reason("last"),
        "waits for an offer; 1 agent has room; launching"
    );
    let large = reason("large");
    assert!(large.contains("32"), "{large}");
}
