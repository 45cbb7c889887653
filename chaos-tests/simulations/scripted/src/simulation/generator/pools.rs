//! Histories of pools and bids on agents that never fail.

use regency_testkit::Rng;

use crate::simulation::definitions::{
    ALL_POOLS, Bid, Footprint, JobKind, JobSpec, PoolSpec, SHORT_MIN_RUN_SECONDS,
};
use crate::simulation::machine::WHOLE_CPUS;
use crate::simulation::step::{ClusterStep, JobStep, Step};

const PAYER: &str = "ann";
const ENDLESS_SECONDS: u64 = 100_000;

pub(super) fn preemption(rng: &mut Rng) -> Vec<Step> {
    let mut steps = three_pools(rng);
    if rng.chance(50) {
        steps.push(Step::Cluster(ClusterStep::Outside {
            n_tasks: rng.index(4),
            holds_offers: false,
        }));
    }
    for release in 0..14 {
        let mut job = competitor(rng, release, 30);
        // The largest fit no agent.
        job.cpus = 1 + rng.below(WHOLE_CPUS + 1);
        match rng.below(5) {
            0 => job.kind = JobKind::Gang,
            1 => {
                job.pool = Some(ALL_POOLS[2]);
                job.second_pool = Some(ALL_POOLS[0]);
            }
            _ => {}
        }
        steps.push(submit(job));
        for _ in 0..rng.below(6) {
            steps.extend(one_second(rng, 15));
        }
    }
    steps
}

pub(super) fn guarantees(rng: &mut Rng) -> Vec<Step> {
    let mut steps = three_pools(rng);
    for second in 0..70 {
        if second < 50 && rng.chance(30) {
            steps.push(submit(competitor(rng, second, 40)));
        }
        steps.extend(one_second(rng, 5));
    }
    steps
}

pub(super) fn bids(rng: &mut Rng) -> Vec<Step> {
    let mut steps = market(1, [60, 10_000][rng.index(2)]);
    let raised = rng.below(6);
    for release in 0..6 {
        let raise = if release == raised {
            1 + rng.below(60)
        } else {
            0
        };
        steps.push(submit(bidder(rng, release, WHOLE_CPUS, raise)));
    }
    steps
}

pub(super) fn charges(rng: &mut Rng) -> Vec<Step> {
    let mut steps = market(2, 10_000);
    steps.push(Step::Cluster(ClusterStep::HandoversBetweenRounds(30)));
    for release in 0..8 {
        let mut job = bidder(rng, release, 3, 0);
        job.n_tasks = 1 + rng.below(3);
        if release == 0 && job.n_tasks < 3 {
            job.kind = JobKind::Gang;
        }
        steps.push(submit(job));
    }
    steps
}

/// Their guarantees fit the cluster, which has two to four agents.
fn three_pools(rng: &mut Rng) -> Vec<Step> {
    let n_agents = 2 + rng.index(3);
    let mut steps = vec![Step::Cluster(ClusterStep::AddAgent); n_agents];
    let mut left = WHOLE_CPUS * n_agents as u64;
    for name in ALL_POOLS {
        let guarantee = rng.below(left.min(7) + 1);
        left -= guarantee;
        steps.push(Step::Cluster(ClusterStep::SetPool(PoolSpec {
            guarantee,
            limit: rng.chance(40).then(|| guarantee + 1 + rng.below(6)),
            priority: 40 + 10 * rng.below(3),
            lends: guarantee > 0 && rng.chance(70),
            min_run_seconds: SHORT_MIN_RUN_SECONDS,
            ..PoolSpec::new(name)
        })));
    }
    steps.push(Step::Wait(1));
    steps
}

fn market(n_agents: usize, balance: u64) -> Vec<Step> {
    let pool = PoolSpec {
        limit: None,
        min_run_seconds: 0,
        has_price: true,
        ..PoolSpec::new(ALL_POOLS[0])
    };
    let mut steps = vec![Step::Cluster(ClusterStep::AddAgent); n_agents];
    steps.extend([
        Step::Cluster(ClusterStep::SetPool(pool)),
        Step::Job(PAYER, JobStep::SetBudget(balance)),
        Step::Wait(1),
    ]);
    steps
}

fn one_second(rng: &mut Rng, handover_percent: u64) -> impl Iterator<Item = Step> {
    let handover = rng
        .chance(handover_percent)
        .then_some(Step::Cluster(ClusterStep::Handover));
    handover.into_iter().chain([Step::Wait(1)])
}

fn submit(job: JobSpec) -> Step {
    Step::Job(PAYER, JobStep::Apply(job))
}

pub(super) fn single_task(release: u64) -> JobSpec {
    JobSpec {
        kind: JobKind::Array,
        release,
        has_own_id: true,
        cpus: 1,
        n_tasks: 1,
        seconds: ENDLESS_SECONDS,
        retries: 0,
        priority: 50,
        pool: Some(ALL_POOLS[0]),
        second_pool: None,
        bid: None,
        is_preemptible: false,
        replaces_unreachable: false,
        footprint: Footprint::SMALL,
    }
}

fn competitor(rng: &mut Rng, release: u64, ending_percent: u64) -> JobSpec {
    JobSpec {
        pool: rng.pick(&ALL_POOLS).copied(),
        priority: 10 * rng.below(4),
        is_preemptible: rng.chance(70),
        n_tasks: 1 + rng.below(6),
        seconds: match rng.chance(ending_percent) {
            true => 2 + rng.below(20),
            false => ENDLESS_SECONDS,
        },
        ..single_task(release)
    }
}

fn bidder(rng: &mut Rng, release: u64, cpus_max: u64, raise: u64) -> JobSpec {
    JobSpec {
        cpus: 1 + rng.below(cpus_max),
        bid: Some(Bid {
            base: 1 + rng.below(9),
            raise,
        }),
        seconds: 10 * (1 + rng.below(4)),
        ..single_task(release)
    }
}
