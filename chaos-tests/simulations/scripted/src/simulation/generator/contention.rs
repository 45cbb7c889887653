//! Histories in which apps, jobs and the outside framework compete in shared pools, on a small cluster that is full.

use regency_testkit::Rng;

use crate::simulation::definitions::{
    AMPLE_CPUS, AppName, AppSpec, Footprint, JobKind, JobSpec, PoolSpec, Program, SHARED_POOLS,
};
use crate::simulation::machine::WHOLE_CPUS;
use crate::simulation::step::{AppStep, ClusterStep, JobStep, MachineStep, Step};

const USER: &str = "ann";
const ENDLESS_SECONDS: u64 = 100_000;

struct Generator {
    rng: Rng,
    /// Each app keeps its pool.
    apps: Vec<(AppName, &'static str)>,
    /// No guarantee is larger, so that most of the time all of them fit the cluster.
    guarantee_max: u64,
    n_releases: u64,
}

pub(super) fn steps(mut rng: Rng) -> Vec<Step> {
    let n_agents = 1 + rng.index(3);
    let mut generator = Generator {
        apps: Vec::new(),
        guarantee_max: (WHOLE_CPUS * n_agents as u64).div_ceil(3),
        n_releases: 0,
        rng,
    };
    let mut steps = vec![Step::Cluster(ClusterStep::AddAgent); n_agents];
    steps.extend(generator.setup());
    for _ in 0..8 + generator.rng.below(8) {
        steps.push(generator.change());
        // Short ticks, in which claims are renewed.
        let n_waits = generator.rng.index(3);
        steps.extend((0..n_waits).map(|_| Step::Wait(generator.choose(&[1, 4, 12, 12]))));
        if n_waits > 0 && generator.rng.chance(25) {
            steps.push(Step::Inspect);
        }
    }
    steps
}

impl Generator {
    fn choose<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.rng.index(from.len())]
    }

    fn setup(&mut self) -> Vec<Step> {
        let mut steps = Vec::new();
        for name in SHARED_POOLS {
            steps.push(self.pool(name));
        }
        if self.rng.chance(30) {
            let max = 1 + self.rng.index(2);
            steps.push(Step::Cluster(ClusterStep::SetGroup { min: 0, max }));
        }
        let shares = [
            (AppName::Web, 100),
            (AppName::Billing, 70),
            (AppName::Api, 25),
            (AppName::Db, 20),
        ];
        for (name, percent) in shares {
            if self.rng.chance(percent) {
                let pool = self.choose(&SHARED_POOLS);
                self.apps.push((name, pool));
                steps.push(self.release(name, pool));
            }
        }
        steps.push(Step::Wait(12));
        if self.rng.chance(30) {
            steps.push(self.outside());
        }
        steps.extend([self.job(), self.job(), Step::Wait(12)]);
        steps
    }

    fn change(&mut self) -> Step {
        let (name, pool) = self.choose(&self.apps.clone());
        let target = self.rng.index(60);
        match self.rng.below(28) {
            0..8 => self.job(),
            8..12 => Step::Crash(target),
            12..15 => self.release(name, pool),
            15 | 16 => Step::App(USER, AppStep::Restart(name)),
            17 => Step::App(USER, AppStep::Kill(name, target)),
            18..21 => Step::App(USER, AppStep::Scale(AppName::Web, 1 + self.rng.index(6))),
            21 | 22 => Step::Machine(target, MachineStep::DrainGently),
            23 => Step::Machine(target, MachineStep::Reactivate),
            24 | 25 => {
                let name = self.choose(&SHARED_POOLS);
                self.pool(name)
            }
            26 => self.outside(),
            _ => Step::Cluster(ClusterStep::Handover),
        }
    }

    fn pool(&mut self, name: &'static str) -> Step {
        let guarantee = match self.rng.chance(60) {
            true => 1 + self.rng.below(self.guarantee_max),
            false => 0,
        };
        let limit = match self.rng.chance(35) {
            true => guarantee + 1 + self.rng.below(4),
            false => AMPLE_CPUS,
        };
        Step::Cluster(ClusterStep::SetPool(PoolSpec {
            guarantee,
            limit: Some(limit),
            priority: self.choose(&[40, 50, 50, 60]),
            lends: guarantee > 0 && self.rng.chance(65),
            ..PoolSpec::new(name)
        }))
    }

    fn release(&mut self, name: AppName, pool: &'static str) -> Step {
        self.n_releases += 1;
        let (minimum_percent, over_percent) = match name {
            AppName::Web | AppName::Api => self.choose(&[(0, 0), (50, 0), (100, 100)]),
            AppName::Db | AppName::Billing | AppName::Exporter => (0, 0),
        };
        let app = AppSpec {
            name,
            release: self.n_releases,
            pool,
            program: match self.rng.chance(6) {
                true => Program::Crashes,
                false => Program::Serves,
            },
            instances: match name {
                AppName::Web => 1 + self.rng.index(3),
                _ => 1,
            },
            minimum_percent,
            over_percent,
            has_check: self.rng.chance(65),
            is_unique_per_host: name == AppName::Web && self.rng.chance(10),
            uses_discovery: false,
            has_external_volume: false,
            application: None,
            depends_on_db: false,
            rolls_back: false,
            replaces_unreachable: false,
            footprint: Footprint::SMALL,
        };
        Step::App(USER, AppStep::Apply(vec![app]))
    }

    fn job(&mut self) -> Step {
        self.n_releases += 1;
        let (kind, n_tasks) = match self.rng.chance(20) {
            true => (JobKind::Gang, self.choose(&[2, 3])),
            false => (JobKind::Array, self.choose(&[1, 1, 3, 6])),
        };
        let job = JobSpec {
            kind,
            release: self.n_releases,
            has_own_id: true,
            cpus: self.choose(&[1, 1, 1, 2, 3]),
            n_tasks,
            seconds: self.choose(&[8, 20, 40, ENDLESS_SECONDS, ENDLESS_SECONDS]),
            retries: 1,
            priority: self.choose(&[10, 50, 90]),
            pool: Some(self.choose(&SHARED_POOLS)),
            second_pool: None,
            bid: None,
            is_preemptible: self.rng.chance(60),
            replaces_unreachable: false,
            footprint: Footprint::SMALL,
        };
        Step::Job(USER, JobStep::Apply(job))
    }

    fn outside(&mut self) -> Step {
        Step::Cluster(ClusterStep::Outside {
            n_tasks: self.rng.index(4),
            holds_offers: self.rng.chance(50),
        })
    }
}
