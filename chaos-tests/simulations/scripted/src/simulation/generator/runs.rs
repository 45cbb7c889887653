//! Histories of arrays with limits and of a schedule, whose clients repeat requests while proposals overtake each other.

use regency_testkit::Rng;

use super::workflows::{job, workflow};
use crate::simulation::definitions::{CLIENTS, WorkflowJob};
use crate::simulation::step::{ClusterStep, MachineStep, Step, WorkflowStep};

const MACHINE_STEPS: [MachineStep; 6] = [
    MachineStep::Reboot,
    MachineStep::CutOff,
    MachineStep::CutOff,
    MachineStep::Return,
    MachineStep::MarkGone,
    MachineStep::Rebuild,
];

pub(super) fn steps(rng: &mut Rng) -> Vec<Step> {
    let mut jobs = workflow(rng);
    for job in &mut jobs {
        job.concurrency_policy = None;
        job.spec.n_tasks = 1 + rng.below(4);
        job.spec.retries = rng.below(3);
        job.spec.replaces_unreachable = rng.chance(30);
        job.parallelism = rng.maybe(|rng| 1 + rng.below(3));
        job.timeout_seconds = rng.maybe(|rng| 15 + rng.below(50));
    }
    let roots = jobs.iter().filter(|it| it.parents.is_empty());
    let roots = Vec::from_iter(roots.map(|it| it.spec.id()));
    jobs.push(WorkflowJob {
        concurrency_policy: Some("ALLOW"),
        catches_up: true,
        ..job(rng, 9)
    });
    let submissions = CLIENTS.map(|client| {
        let step = WorkflowStep::Submit {
            job: rng.pick(&roots).unwrap().clone(),
            with_definition: rng.chance(30),
        };
        Step::Workflow(client, step)
    });
    let mut steps = vec![Step::Cluster(ClusterStep::AddAgent); 3];
    steps.extend([
        Step::Wait(1),
        Step::Workflow("ann", WorkflowStep::Define(jobs)),
    ]);
    for _ in 0..20 {
        let cluster = |step| vec![Step::Cluster(step)];
        steps.extend(match rng.below(20) {
            0..6 => {
                let submission = rng.pick(&submissions).unwrap();
                let copy = |_| [submission.clone(), Step::Wait(1)];
                (0..=rng.below(3)).flat_map(copy).collect()
            }
            6 => {
                let job = rng.pick(&roots).unwrap().clone();
                vec![Step::Workflow("ann", WorkflowStep::StopLatest(job))]
            }
            7..9 => vec![Step::Crash(rng.index(8))],
            9..12 => vec![Step::Machine(
                rng.index(3),
                *rng.pick(&MACHINE_STEPS).unwrap(),
            )],
            12..14 => cluster(ClusterStep::Failover {
                from_snapshot: rng.chance(50),
            }),
            14..18 => cluster(ClusterStep::SlowLog(60)),
            18 => cluster(ClusterStep::WrongClock(rng.below(400))),
            _ => cluster(ClusterStep::TearDownJobs),
        });
        steps.push(Step::Wait(rng.below(40)));
    }
    steps
}
