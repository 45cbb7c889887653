//! Tests of the choice of agents for the attempts of a run.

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
