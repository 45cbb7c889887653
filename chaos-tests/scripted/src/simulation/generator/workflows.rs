//! Histories of a random workflow, beside jobs that cannot run.

use regency_testkit::Rng;

use super::pools::single_task;
use crate::simulation::definitions::{JobSpec, WorkflowJob};
use crate::simulation::machine::WHOLE_CPUS;
use crate::simulation::step::{ClusterStep, MachineStep, Step, WorkflowStep};

const CONDITIONS: [&str; 4] = ["succeeded", "succeeded", "failed", "done"];
const POLICIES: [&str; 5] = ["ALLOW", "FORBID", "QUEUE", "REPLACE", "REPLACE"];
const MACHINE_STEPS: [MachineStep; 4] = [
    MachineStep::Reboot,
    MachineStep::CutOff,
    MachineStep::Return,
    MachineStep::Drain,
];

pub(super) fn steps(rng: &mut Rng) -> Vec<Step> {
    let jobs = workflow(rng);
    let mut steps = vec![Step::Cluster(ClusterStep::AddAgent); 2];
    steps.extend([
        Step::Wait(1),
        Step::Workflow("ann", WorkflowStep::Define(jobs.clone())),
    ]);
    for release in 10..30 {
        let job = jobs[rng.index(jobs.len())].spec.id();
        let request = |step| vec![Step::Workflow("ann", step)];
        steps.extend(match rng.below(16) {
            0..4 => request(WorkflowStep::Start(job)),
            4..7 => request(WorkflowStep::StopLatest(job)),
            7..9 => request(WorkflowStep::RetryLatest(job)),
            9..12 => vec![Step::Crash(rng.index(8))],
            12 => vec![Step::Machine(0, *rng.pick(&MACHINE_STEPS).unwrap())],
            13 => vec![Step::Cluster(ClusterStep::Failover {
                from_snapshot: rng.chance(50),
            })],
            14 => vec![Step::Cluster(ClusterStep::SlowLog(30))],
            _ => broken_job(rng, release),
        });
        steps.push(Step::Wait(rng.below(40)));
    }
    steps
}

fn job(rng: &mut Rng, release: u64) -> WorkflowJob {
    WorkflowJob {
        spec: JobSpec {
            seconds: *rng.pick(&[8, 20, 60, 150]).unwrap(),
            pool: None,
            ..single_task(release)
        },
        parents: Vec::new(),
        concurrency_policy: None,
        lacks_secret: false,
    }
}

fn workflow(rng: &mut Rng) -> Vec<WorkflowJob> {
    let mut jobs: Vec<WorkflowJob> = Vec::new();
    for release in 0..4 + rng.below(3) {
        let mut child = job(rng, release);
        for parent in &jobs {
            if rng.chance(50) {
                child
                    .parents
                    .push((parent.spec.id(), *rng.pick(&CONDITIONS).unwrap()));
            }
        }
        jobs.push(child);
    }
    jobs[0].concurrency_policy = rng.maybe(|rng| *rng.pick(&POLICIES).unwrap());
    jobs
}

/// The start of a job that lacks a secret, or fits no agent.
fn broken_job(rng: &mut Rng, release: u64) -> Vec<Step> {
    let mut job = job(rng, release);
    match rng.chance(70) {
        true => job.lacks_secret = true,
        false => job.spec.cpus = 2 * WHOLE_CPUS,
    }
    let user = *rng.pick(&["ann", "bob"]).unwrap();
    let start = WorkflowStep::Start(job.spec.id());
    [WorkflowStep::Define(vec![job]), start]
        .map(|it| Step::Workflow(user, it))
        .into()
}
