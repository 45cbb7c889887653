//! Histories of three peer clusters.

use regency_testkit::Rng;

use crate::simulation::definitions::{Footprint, JobKind, JobSpec, POOLS, PoolSpec};
use crate::simulation::federation::NAMES;
use crate::simulation::step::{ClusterStep, LinkState, MachineStep, PeerStep, Step};

const LINK_STATES: [LinkState; 7] = [
    LinkState::Healthy,
    LinkState::Cut,
    LinkState::LosesResponses,
    LinkState::Flaky,
    LinkState::Flaky,
    LinkState::FailsAfterProbe {
        delivers_requests: true,
    },
    LinkState::FailsAfterProbe {
        delivers_requests: false,
    },
];
const MACHINE_STEPS: [MachineStep; 6] = [
    MachineStep::CutOff,
    MachineStep::Return,
    MachineStep::Reboot,
    MachineStep::Drain,
    MachineStep::DrainGently,
    MachineStep::Reactivate,
];

pub(super) fn steps(rng: &mut Rng) -> Vec<Step> {
    let has_restores = rng.chance(50);
    let mut all = Vec::new();
    for release in 0..20 + rng.below(30) {
        // Most work has one home, so that its links matter.
        let home = if rng.chance(70) {
            0
        } else {
            rng.index(NAMES.len())
        };
        let any = rng.index(NAMES.len());
        let local = |step| Step::Peer(any, PeerStep::Local(Box::new(step)));
        let number = rng.index(100);
        all.push(match rng.below(100) {
            0..22 => Step::Peer(home, job(rng, release)),
            22..40 => Step::Peer(
                home,
                PeerStep::Link(
                    (home + 1 + number % 2) % NAMES.len(),
                    *rng.pick(&LINK_STATES).unwrap(),
                ),
            ),
            40..44 => Step::Peer(home, PeerStep::Stop(number)),
            44..46 => Step::Peer(home, PeerStep::Retry(number)),
            46..48 => Step::Peer(home, PeerStep::GiveUp(number)),
            48..50 => Step::Peer(any, PeerStep::RemoveJob(number)),
            50..57 => local(Step::Cluster(ClusterStep::Failover {
                from_snapshot: rng.chance(50),
            })),
            57..60 => local(Step::Cluster(ClusterStep::SlowLog(rng.below(90)))),
            60..64 => local(Step::Machine(number, *rng.pick(&MACHINE_STEPS).unwrap())),
            64..66 => local(Step::Crash(number)),
            66..68 => local(Step::Cluster(ClusterStep::SetPool(PoolSpec {
                limit: Some(rng.below(4)),
                ..PoolSpec::new(POOLS[0])
            }))),
            68..76 if has_restores => local(Step::Cluster(ClusterStep::Backup)),
            76..82 if has_restores => local(Step::Cluster(ClusterStep::Restore(rng.index(2)))),
            82..84 if has_restores => Step::Peer(any, PeerStep::Release),
            _ => Step::Wait(*rng.pick(&[4, 12, 30, 70]).unwrap()),
        });
        if rng.chance(40) {
            all.push(Step::Wait(1 + rng.below(4)));
        }
    }
    all
}

fn job(rng: &mut Rng, release: u64) -> PeerStep {
    let kind = *rng
        .pick(&[
            JobKind::Array,
            JobKind::Array,
            JobKind::Gang,
            JobKind::Workflow,
            JobKind::Workflow,
            JobKind::Scheduled,
        ])
        .unwrap();
    let spec = JobSpec {
        kind,
        release,
        has_own_id: kind == JobKind::Array,
        cpus: 1 + rng.below(2),
        n_tasks: 1 + rng.below(2),
        seconds: *rng.pick(&[3, 20, 80]).unwrap(),
        retries: rng.below(2),
        priority: 50,
        pool: rng.chance(30).then_some(POOLS[0]),
        second_pool: None,
        bid: None,
        is_preemptible: false,
        replaces_unreachable: false,
        footprint: Footprint::SMALL,
    };
    let mut others: Vec<usize> = (0..NAMES.len()).collect();
    let n_clusters = *rng.pick(&[0, 1, 2, 2, 3, 3]).unwrap();
    let clusters = (0..n_clusters)
        .map(|_| others.swap_remove(rng.index(others.len())))
        .collect();
    PeerStep::Apply(spec, clusters, 1 + rng.below(3))
}
