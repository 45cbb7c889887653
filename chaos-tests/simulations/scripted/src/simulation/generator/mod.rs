//! The random choice of a history.

mod clusters;
mod contention;
mod damaged_apps;
mod features;
mod pools;
mod runs;
mod workflows;

use regency_testkit::Rng;

use super::definitions::{AppName, Footprint};
use super::profile::Profile;
use super::step::{AppStep, JobStep, MachineStep, ScheduleStep, Step};

const SCHEDULE_STEPS: [ScheduleStep; 4] = [
    ScheduleStep::Pause,
    ScheduleStep::Resume,
    ScheduleStep::Backfill(2),
    ScheduleStep::Backfill(6),
];

pub(super) fn steps(profile: Profile, seed: u64) -> Vec<Step> {
    let mut rng = Rng::new(seed);
    match profile {
        Profile::Mixed | Profile::Lasting => features::mixed(rng),
        Profile::Discovery => with_discovery(features::mixed(rng)),
        Profile::ExternalVolumes => with_external_volume(features::mixed(rng)),
        Profile::Sickness => with_sickness(features::mixed(rng), Rng::new(!seed)),
        Profile::Applications if seed.is_multiple_of(30) => {
            with_discovery(features::moving_guard(rng))
        }
        Profile::Applications if seed.is_multiple_of(5) => {
            with_discovery(features::applications(rng))
        }
        Profile::Applications => features::applications(rng),
        Profile::Together if seed.is_multiple_of(5) => {
            with_discovery(crowded(features::together(rng), Rng::new(!seed)))
        }
        Profile::Together => crowded(features::together(rng), Rng::new(!seed)),
        Profile::Clusters => clusters::steps(&mut rng),
        Profile::Databases => features::databases(rng),
        Profile::Contention => contention::steps(rng),
        Profile::Preemption => pools::preemption(&mut rng),
        Profile::Guarantees => pools::guarantees(&mut rng),
        Profile::Bids => pools::bids(&mut rng),
        Profile::Charges => pools::charges(&mut rng),
        Profile::DamagedApps => damaged_apps::steps(&mut rng),
        Profile::Workflows => workflows::steps(&mut rng, true),
        Profile::Runs => runs::steps(&mut rng),
    }
}

fn with_sickness(steps: Vec<Step>, mut rng: Rng) -> Vec<Step> {
    let mut all = Vec::new();
    for step in steps {
        if rng.chance(25) {
            let change = if rng.chance(45) {
                MachineStep::FallSick
            } else {
                MachineStep::Recover
            };
            all.push(Step::Machine(rng.index(60), change));
        }
        all.push(step);
    }
    all
}

/// Gives the apps and jobs of a history their sizes. Each kind of scarcity is in half of the histories.
fn crowded(mut steps: Vec<Step>, mut rng: Rng) -> Vec<Step> {
    let is_db_large = rng.chance(70);
    let is_memory_scarce = rng.chance(50);
    let is_slow_to_stop = rng.chance(50);
    let mut footprint = || Footprint {
        mem: if is_memory_scarce && rng.chance(50) {
            400
        } else {
            Footprint::SMALL.mem
        },
        stop_seconds: if is_slow_to_stop && rng.chance(70) {
            25
        } else {
            Footprint::SMALL.stop_seconds
        },
    };
    for step in &mut steps {
        match step {
            Step::App(_, AppStep::Apply(apps) | AppStep::ApplyGroup(apps)) => {
                for app in apps {
                    app.footprint = footprint();
                    if let (AppName::Db, Some(fields)) = (app.name, &mut app.application) {
                        fields.is_large = is_db_large;
                    }
                }
            }
            Step::Job(_, JobStep::Apply(job)) => job.footprint = footprint(),
            _ => {}
        }
    }
    steps
}

fn with_external_volume(mut steps: Vec<Step>) -> Vec<Step> {
    for step in &mut steps {
        if let Step::App(_, AppStep::Apply(apps) | AppStep::ApplyGroup(apps)) = step {
            for app in apps.iter_mut().filter(|it| it.name == AppName::Billing) {
                app.has_external_volume = true;
                app.replaces_unreachable = false;
            }
        }
    }
    steps
}

fn with_discovery(mut steps: Vec<Step>) -> Vec<Step> {
    for step in &mut steps {
        if let Step::App(_, AppStep::Apply(apps) | AppStep::ApplyGroup(apps)) = step {
            apps.iter_mut().for_each(|app| app.uses_discovery = true);
        }
    }
    steps
}

/// The history of a seed without backfills, pauses, floods and the broken job of `mixed`. Seeds that once broke a rule
/// name such a history.
#[cfg(test)]
pub(super) fn basic_steps(profile: Profile, seed: u64) -> Vec<Step> {
    match profile {
        Profile::Mixed => features::basic(Rng::new(seed)),
        Profile::Workflows => workflows::steps(&mut Rng::new(seed), false),
        _ => steps(profile, seed),
    }
}
