//! Histories of a random workflow, beside jobs that cannot run and a greedy user.

use regency_testkit::Rng;

use super::SCHEDULE_STEPS;
use super::pools::single_task;
use crate::simulation::definitions::{GREEDY_USER, JobKind, JobSpec, WorkflowJob};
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

/// An extended history also has pauses, backfills and floods.
pub(super) fn steps(rng: &mut Rng, is_extended: bool) -> Vec<Step> {
    let jobs = workflow(rng);
    let mut steps = vec![Step::Cluster(ClusterStep::AddAgent); 2];
    steps.extend([
        Step::Wait(1),
        Step::Workflow("ann", WorkflowStep::Define(jobs.clone())),
    ]);
    if is_extended && rng.chance(15) {
        steps.extend(flood(rng));
    }
    for release in 10..30 {
        let job = jobs[rng.index(jobs.len())].spec.id();
        let request = |step| vec![Step::Workflow("ann", step)];
        steps.extend(match rng.below(16 + u64::from(is_extended)) {
            0..4 => request(WorkflowStep::Start(job)),
            4..7 => request(WorkflowStep::StopLatest(job)),
            7..9 => request(WorkflowStep::RetryLatest(job)),
            9..12 => vec![Step::Crash(rng.index(8))],
            12 => vec![Step::Machine(0, *rng.pick(&MACHINE_STEPS).unwrap())],
            13 => vec![Step::Cluster(ClusterStep::Failover {
                from_snapshot: rng.chance(50),
            })],
            14 => vec![Step::Cluster(ClusterStep::SlowLog(30))],
            15 if is_extended => request(WorkflowStep::Schedule(
                jobs[0].spec.id(),
                *rng.pick(&SCHEDULE_STEPS).unwrap(),
            )),
            _ => broken_job(rng, release),
        });
        steps.push(Step::Wait(rng.below(40)));
    }
    steps
}

pub(super) fn job(rng: &mut Rng, release: u64) -> WorkflowJob {
    WorkflowJob {
        spec: JobSpec {
            seconds: *rng.pick(&[8, 20, 60, 150]).unwrap(),
            pool: None,
            ..single_task(release)
        },
        parents: Vec::new(),
        concurrency_policy: None,
        catches_up: false,
        parallelism: None,
        timeout_seconds: None,
    }
}

pub(super) fn workflow(rng: &mut Rng) -> Vec<WorkflowJob> {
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
        true => job.spec.kind = JobKind::Broken,
        false => job.spec.cpus = 2 * WHOLE_CPUS,
    }
    let user = *rng.pick(&["ann", "bob"]).unwrap();
    let start = WorkflowStep::Start(job.spec.id());
    [WorkflowStep::Define(vec![job]), start]
        .map(|it| Step::Workflow(user, it))
        .into()
}

/// Ever smaller arrays that fill the store, and all agents.
fn flood(rng: &mut Rng) -> Vec<Step> {
    let sizes = (30..).zip([100_000, 10_000, 200, 10]);
    let steps = sizes.flat_map(|(release, n_tasks)| {
        let mut job = job(rng, release);
        job.spec.n_tasks = n_tasks;
        job.spec.seconds = 150;
        let flood = WorkflowStep::Flood(job.spec.id());
        [WorkflowStep::Define(vec![job]), flood]
    });
    steps.map(|it| Step::Workflow(GREEDY_USER, it)).collect()
}
