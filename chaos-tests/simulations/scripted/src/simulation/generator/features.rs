//! Histories with faults. Each uses a random subset of the features, so that those meet often.

use regency_testkit::Rng;
use regency_workload::restore::DrainRelease;

use super::SCHEDULE_STEPS;
use crate::simulation::applications::{ApplicationFields, Migration};
use crate::simulation::definitions::{
    AMPLE_CPUS, APP_POOL, AppName, AppSpec, Footprint, JobKind, JobSpec, POOLS, PoolSpec, Program,
};
use crate::simulation::step::{AppStep, ClusterStep, JobStep, MachineStep, Step};

/// A family of steps.
struct Feature {
    /// The share of the histories that have it.
    percent: u64,
    /// Its frequency among the steps of those.
    weight: usize,
    /// Whether they begin with one of its steps.
    is_setup: bool,
    draw: fn(&mut Generator) -> Step,
}

const fn feature(percent: u64, weight: usize, draw: fn(&mut Generator) -> Step) -> Feature {
    Feature {
        percent,
        weight,
        is_setup: false,
        draw,
    }
}

const fn setup(percent: u64, weight: usize, draw: fn(&mut Generator) -> Step) -> Feature {
    Feature {
        percent,
        weight,
        is_setup: true,
        draw,
    }
}

const FEATURES: [Feature; 17] = [
    setup(40, 1, Generator::group),
    setup(40, 1, Generator::pool),
    setup(20, 1, Generator::outside),
    setup(100, 2, Generator::app_file),
    setup(15, 1, Generator::broken_job),
    setup(55, 3, Generator::job_file),
    feature(85, 5, Generator::app_change),
    feature(40, 2, Generator::job_change),
    feature(50, 3, Generator::process_fault),
    feature(60, 4, Generator::machine_fault),
    feature(40, 3, Generator::drain),
    feature(60, 3, Generator::master_fault),
    feature(50, 4, Generator::disaster),
    feature(20, 20, Generator::suspension),
    feature(12, 15, Generator::contention),
    feature(10, 15, Generator::retries),
    feature(10, 10, Generator::backfills),
];

const DATABASE_FEATURES: [Feature; 6] = [
    setup(100, 5, Generator::app_file),
    feature(100, 3, Generator::app_removal),
    feature(100, 5, Generator::disaster),
    feature(50, 2, Generator::app_change),
    feature(30, 1, Generator::machine_fault),
    feature(30, 1, Generator::master_fault),
];

const APPLICATION_FEATURES: [Feature; 12] = [
    setup(30, 1, Generator::group),
    setup(15, 1, Generator::pool),
    setup(10, 1, Generator::outside),
    setup(100, 6, Generator::app_file),
    setup(20, 2, Generator::job_file),
    feature(85, 4, Generator::app_change),
    feature(70, 2, Generator::decision),
    feature(60, 3, Generator::process_fault),
    feature(50, 3, Generator::machine_fault),
    feature(40, 3, Generator::drain),
    feature(50, 3, Generator::master_fault),
    feature(35, 4, Generator::disaster),
];

const TOGETHER_FEATURES: [Feature; 13] = [
    setup(15, 1, Generator::group),
    setup(25, 1, Generator::pool),
    setup(100, 5, Generator::commit),
    setup(70, 3, Generator::batch),
    setup(25, 1, Generator::retries),
    feature(90, 5, Generator::rollback),
    feature(60, 2, Generator::app_change),
    feature(50, 2, Generator::decision),
    feature(40, 2, Generator::process_fault),
    feature(30, 2, Generator::machine_fault),
    feature(70, 5, Generator::drain),
    feature(30, 2, Generator::master_fault),
    feature(20, 3, Generator::disaster),
];

struct Generator {
    has_application_fields: bool,
    rng: Rng,
    apps: Vec<AppName>,
    jobs: Vec<JobKind>,
    has_pools: bool,
    has_backup: bool,
    has_schedule: bool,
    n_releases: u64,
}

pub(super) fn mixed(rng: Rng) -> Vec<Step> {
    draw_steps(rng, &FEATURES, &AppName::COUNTED)
}

#[cfg(test)]
pub(super) fn basic(rng: Rng) -> Vec<Step> {
    let [
        group,
        pool,
        outside,
        apps,
        _broken_job,
        others @ ..,
        _backfills,
    ] = FEATURES;
    let features: Vec<_> = [group, pool, outside, apps]
        .into_iter()
        .chain(others)
        .collect();
    draw_steps(rng, &features, &AppName::COUNTED)
}

pub(super) fn databases(rng: Rng) -> Vec<Step> {
    draw_steps(rng, &DATABASE_FEATURES, &[AppName::Db])
}

pub(super) fn applications(rng: Rng) -> Vec<Step> {
    draw_steps(rng, &APPLICATION_FEATURES, &AppName::ALL)
}

pub(super) fn together(rng: Rng) -> Vec<Step> {
    draw_steps(rng, &TOGETHER_FEATURES, &AppName::ALL)
}

/// Like [`applications`], after an opening that chance rarely brings: a guarded path goes to an app at a gate, or to an orphan.
pub(super) fn moving_guard(rng: Rng) -> Vec<Step> {
    let opening = Generator::moving_guard;
    draw_steps_after(opening, rng, &APPLICATION_FEATURES, &AppName::ALL)
}

fn draw_steps(rng: Rng, features: &[Feature], apps: &[AppName]) -> Vec<Step> {
    draw_steps_after(|_| Vec::new(), rng, features, apps)
}

fn draw_steps_after(
    opening: fn(&mut Generator) -> Vec<Step>,
    mut rng: Rng,
    features: &[Feature],
    apps: &[AppName],
) -> Vec<Step> {
    let features: Vec<_> = features
        .iter()
        .filter(|it| rng.chance(it.percent))
        .collect();
    let mut generator = Generator {
        apps: subset(&mut rng, apps, 30),
        jobs: subset(&mut rng, &JobKind::RUNNABLE, 30),
        has_application_fields: apps.contains(&AppName::Exporter),
        has_pools: false,
        has_backup: false,
        has_schedule: false,
        n_releases: 0,
        rng,
    };
    let mut steps = vec![Step::Cluster(ClusterStep::AddAgent); generator.choose(&[0, 1, 2, 2, 3])];
    steps.extend(opening(&mut generator));
    steps.extend(
        features
            .iter()
            .filter(|it| it.is_setup)
            .map(|it| (it.draw)(&mut generator)),
    );
    if !steps.iter().any(|it| {
        matches!(
            it,
            Step::Cluster(ClusterStep::AddAgent | ClusterStep::SetGroup { .. })
        )
    }) {
        steps.push(Step::Cluster(ClusterStep::AddAgent));
    }
    steps.push(Step::Wait(generator.choose(&[5, 60, 60])));
    // An early backup differs most from what the agents have later.
    if generator.rng.chance(40) {
        steps.push(generator.disaster());
    }
    let draws: Vec<_> = features
        .iter()
        .flat_map(|it| vec![it.draw; it.weight])
        .collect();
    for _ in 0..6 + generator.rng.below(14) {
        steps.push(generator.choose(&draws)(&mut generator));
        if generator.rng.chance(75) {
            steps.push(Step::Wait(
                generator.choose(&[1, 1, 4, 4, 12, 12, 30, 30, 60, 150, 1200]),
            ));
        }
    }
    steps
}

/// At least one.
fn subset<T: Copy>(rng: &mut Rng, all: &[T], percent: u64) -> Vec<T> {
    let certain = rng.index(all.len());
    (0..all.len())
        .filter(|n| *n == certain || rng.chance(percent))
        .map(|n| all[n])
        .collect()
}

impl Generator {
    fn choose<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.rng.index(from.len())]
    }

    fn principal(&mut self) -> &'static str {
        self.choose(&["ann", "bob"])
    }

    fn target(&mut self) -> usize {
        self.rng.index(60)
    }

    fn instances(&mut self, name: AppName) -> usize {
        match name {
            AppName::Billing => self.choose(&[0, 1, 1, 1, 1]),
            AppName::Db => self.choose(&[0, 1, 1, 1, 2, 3]),
            AppName::Web => self.choose(&[0, 1, 2, 2, 3, 4]),
            AppName::Api => self.choose(&[1, 2]),
            AppName::Exporter => 1,
        }
    }

    fn app(&mut self, name: AppName) -> AppSpec {
        self.n_releases += 1;
        let has_check = self.rng.chance(65);
        let is_stateless = matches!(name, AppName::Web | AppName::Api);
        AppSpec {
            name,
            release: self.n_releases,
            pool: APP_POOL,
            program: match self.rng.below(14) {
                0 => Program::Crashes,
                1 if has_check => Program::FailsChecks,
                _ => Program::Serves,
            },
            instances: self.instances(name),
            minimum_percent: if name == AppName::Billing {
                0
            } else {
                self.choose(&[0, 50, 100, 100])
            },
            over_percent: if is_stateless {
                self.choose(&[0, 50, 100])
            } else {
                0
            },
            has_check,
            is_unique_per_host: is_stateless && self.rng.chance(15),
            uses_discovery: false,
            has_external_volume: false,
            application: self
                .has_application_fields
                .then(|| self.application_fields(name)),
            depends_on_db: name != AppName::Db && self.rng.chance(20),
            rolls_back: self.rng.chance(15),
            replaces_unreachable: self.rng.chance(25),
            footprint: Footprint::SMALL,
        }
    }

    fn application_fields(&mut self, name: AppName) -> ApplicationFields {
        let n_canaries = match name {
            AppName::Web | AppName::Api => self.choose(&[0, 0, 1, 1, 2]),
            AppName::Db | AppName::Billing | AppName::Exporter => 0,
        };
        ApplicationFields {
            migration: self.rng.chance(35).then(|| Migration {
                seconds: self.choose(&[1, 5, 40]),
                succeeds: self.rng.chance(75),
            }),
            n_canaries,
            promotes_itself: n_canaries > 0 && self.rng.chance(40),
            has_members: self.rng.chance(30),
            is_large: name == AppName::Exporter && self.rng.chance(40),
        }
    }

    fn moving_guard(&mut self) -> Vec<Step> {
        let mut file = |guard: Option<AppName>, names: &[AppName]| {
            let apps = names.iter().map(|name| {
                let mut releases = std::iter::repeat_with(|| self.app(*name));
                releases.find(|it| it.guards_staff() == (guard == Some(*name)))
            });
            Step::App("ann", AppStep::Apply(apps.flatten().collect()))
        };
        let [web, api] = [AppName::Web, AppName::Api];
        let to_gate = [
            file(Some(web), &[web, api]),
            Step::Wait(60),
            file(Some(api), &[web, api]),
        ];
        let to_orphan = [
            file(None, &[web]),
            Step::Cluster(ClusterStep::Backup),
            file(Some(api), &[api]),
            Step::Wait(60),
            Step::Cluster(ClusterStep::Restore(0)),
            Step::Wait(30),
            Step::Crash(self.target()),
        ];
        let mut steps = vec![Step::Cluster(ClusterStep::AddAgent); 2];
        match self.rng.chance(50) {
            true => steps.extend(to_gate),
            false => steps.extend(to_orphan),
        }
        steps.push(Step::Wait(self.choose(&[4, 60])));
        steps
    }

    /// A person's answer to a gate.
    fn decision(&mut self) -> Step {
        let name = self.choose(&self.apps.clone());
        Step::App(self.principal(), AppStep::PassGate(name))
    }

    fn app_file(&mut self) -> Step {
        let names = subset(&mut self.rng, &self.apps, 50);
        let apps = names.into_iter().map(|it| self.app(it)).collect();
        let step = match self.rng.chance(25) {
            true => AppStep::ApplyGroup(apps),
            false => AppStep::Apply(apps),
        };
        Step::App(self.principal(), step)
    }

    /// A file with the database and the apps that depend on it, of which some are broken.
    fn commit(&mut self) -> Step {
        if !self.apps.contains(&AppName::Db) {
            self.apps.push(AppName::Db);
        }
        let mut apps = Vec::new();
        for name in subset(&mut self.rng, &self.apps, 80) {
            let mut app = self.app(name);
            app.depends_on_db = name != AppName::Db && self.rng.chance(70);
            if self.rng.chance(10) {
                app.program = Program::Crashes;
            }
            apps.push(app);
        }
        Step::App(self.principal(), AppStep::Apply(apps))
    }

    fn rollback(&mut self) -> Step {
        let name = self.choose(&self.apps.clone());
        Step::App(self.principal(), AppStep::RollBack(name))
    }

    /// More tasks than there is room for, some of which hang.
    fn batch(&mut self) -> Step {
        let spec = JobSpec {
            kind: JobKind::Array,
            cpus: 1,
            n_tasks: self.choose(&[4, 12]),
            seconds: self.choose(&[200, 100_000]),
            ..self.job()
        };
        Step::Job(self.principal(), JobStep::Apply(spec))
    }

    fn app_removal(&mut self) -> Step {
        let name = self.choose(&self.apps.clone());
        Step::App(self.principal(), AppStep::Remove(name))
    }

    fn app_change(&mut self) -> Step {
        let name = self.choose(&self.apps.clone());
        let step = match self.rng.below(13) {
            0 => AppStep::Restart(name),
            1 | 2 => AppStep::UndoDeployment(name),
            3 => AppStep::ReturnToVersion(name),
            4 => AppStep::Remove(name),
            5 => AppStep::Kill(name, self.target()),
            6 if name == AppName::Db => AppStep::Wipe(self.target()),
            8 if name == AppName::Db => AppStep::DestroyVolume(self.target()),
            7 => AppStep::Apply(vec![self.app(name)]),
            _ if name == AppName::Api => {
                return Step::Load(self.choose(&[None, Some(1), Some(2), Some(3), Some(9)]));
            }
            _ => AppStep::Scale(name, self.instances(name)),
        };
        Step::App(self.principal(), step)
    }

    /// A database that shrinks, is suspended for long, and resumes.
    fn suspension(&mut self) -> Step {
        if !self.apps.contains(&AppName::Db) {
            return self.app_change();
        }
        match self.choose(&[None, Some(0), Some(1), Some(1), Some(3)]) {
            Some(n) => Step::App(self.principal(), AppStep::Scale(AppName::Db, n)),
            None => Step::Cluster(ClusterStep::ForgetEndedInstances),
        }
    }

    fn job(&mut self) -> JobSpec {
        self.n_releases += 1;
        JobSpec {
            kind: self.choose(&self.jobs.clone()),
            release: self.n_releases,
            cpus: self.choose(&[1, 1, 2, 4]),
            n_tasks: self.choose(&[2, 2, 3]),
            seconds: self.choose(&[5, 40, 200, 200, 100_000]),
            retries: self.rng.below(2),
            priority: self.choose(&[10, 50, 90]),
            pool: self.has_pools.then(|| self.choose(&POOLS)),
            has_own_id: false,
            second_pool: None,
            bid: None,
            is_preemptible: self.has_pools && self.rng.chance(70),
            replaces_unreachable: self.rng.chance(20),
            footprint: Footprint::SMALL,
        }
    }

    fn job_file(&mut self) -> Step {
        Step::Job(self.principal(), JobStep::Apply(self.job()))
    }

    /// Pools with more work than room.
    fn contention(&mut self) -> Step {
        if !self.has_pools || self.rng.chance(25) {
            return self.pool();
        }
        let spec = JobSpec {
            kind: self.choose(&[JobKind::Array, JobKind::Gang]),
            cpus: 2,
            seconds: 200,
            ..self.job()
        };
        Step::Job(self.principal(), JobStep::Apply(spec))
    }

    /// A scheduled job whose runs are stopped and retried.
    fn retries(&mut self) -> Step {
        let kind = JobKind::Scheduled;
        let step = match self.rng.below(5) {
            _ if !std::mem::replace(&mut self.has_schedule, true) => JobStep::Apply(JobSpec {
                kind,
                cpus: 1,
                seconds: 200,
                ..self.job()
            }),
            0 | 1 => return Step::Wait(130),
            2 => JobStep::Stop(kind),
            _ => JobStep::Retry(kind),
        };
        Step::Job(self.principal(), step)
    }

    /// A scheduled job that is paused, resumed and backfilled.
    fn backfills(&mut self) -> Step {
        match self.has_schedule {
            true => Step::Job(
                self.principal(),
                JobStep::Schedule(self.choose(&SCHEDULE_STEPS)),
            ),
            false => self.retries(),
        }
    }

    fn broken_job(&mut self) -> Step {
        let spec = JobSpec {
            kind: JobKind::Broken,
            ..self.job()
        };
        Step::Job(self.principal(), JobStep::Apply(spec))
    }

    fn job_change(&mut self) -> Step {
        let kind = self.choose(&self.jobs.clone());
        let step = self.choose(&[
            JobStep::Stop,
            JobStep::Stop,
            JobStep::Retry,
            JobStep::Retry,
            JobStep::Remove,
        ]);
        Step::Job(self.principal(), step(kind))
    }

    fn group(&mut self) -> Step {
        Step::Cluster(ClusterStep::SetGroup {
            min: self.rng.index(2),
            max: 1 + self.rng.index(3),
        })
    }

    fn pool(&mut self) -> Step {
        self.has_pools = true;
        let guarantee = self.rng.below(5);
        let name = self.choose(&POOLS);
        let limit = self.rng.maybe(|rng| guarantee + 1 + rng.below(4));
        Step::Cluster(ClusterStep::SetPool(PoolSpec {
            guarantee,
            limit: limit.or(Some(AMPLE_CPUS)),
            lends: guarantee > 0 && self.rng.chance(70),
            ..PoolSpec::new(name)
        }))
    }

    fn outside(&mut self) -> Step {
        Step::Cluster(ClusterStep::Outside {
            n_tasks: self.rng.index(3),
            holds_offers: self.rng.chance(60),
        })
    }

    fn process_fault(&mut self) -> Step {
        self.choose(&[Step::Crash, Step::ToggleHealth])(self.target())
    }

    fn machine_fault(&mut self) -> Step {
        use MachineStep::{CutOff, MarkGone, PowerOff, Reboot, Rebuild, Return};
        match self.rng.below(14) {
            0 | 1 => Step::Cluster(ClusterStep::CutOffAll),
            2..5 => Step::Cluster(ClusterStep::Heal),
            5 => Step::Cluster(ClusterStep::AddAgent),
            _ => Step::Machine(
                self.target(),
                self.choose(&[
                    CutOff, CutOff, CutOff, PowerOff, Reboot, Return, Return, Rebuild, MarkGone,
                ]),
            ),
        }
    }

    fn drain(&mut self) -> Step {
        use MachineStep::{Drain, DrainGently, Reactivate, ScheduleMaintenance, StartMaintenance};
        Step::Machine(
            self.target(),
            self.choose(&[
                Drain,
                DrainGently,
                DrainGently,
                Reactivate,
                Reactivate,
                Reactivate,
                ScheduleMaintenance,
                StartMaintenance,
            ]),
        )
    }

    fn master_fault(&mut self) -> Step {
        Step::Cluster(match self.rng.below(7) {
            0 | 1 => ClusterStep::SlowLog(self.choose(&[20, 100])),
            2 => ClusterStep::ProviderOutage(self.choose(&[20, 400])),
            _ => ClusterStep::Failover {
                from_snapshot: self.rng.chance(50),
            },
        })
    }

    fn disaster(&mut self) -> Step {
        let is_first = !std::mem::replace(&mut self.has_backup, true);
        Step::Cluster(match self.rng.below(12) {
            n if is_first || n == 0 => ClusterStep::Backup,
            1 => ClusterStep::EmptyMasters,
            2 => ClusterStep::InspectBackup,
            3 | 4 => ClusterStep::Release(self.choose(&[
                DrainRelease::Resume,
                DrainRelease::Resume,
                DrainRelease::Discard,
            ])),
            5 => ClusterStep::RemoveOrphans,
            _ => ClusterStep::Restore(self.choose(&[0, 0, 1])),
        })
    }
}
