//! The random choice of a history.

mod contention;
mod damaged_apps;
mod features;
mod pools;
mod workflows;

use regency_testkit::Rng;

use super::profile::Profile;
use super::step::{ScheduleStep, Step};

const SCHEDULE_STEPS: [ScheduleStep; 4] = [
    ScheduleStep::Pause,
    ScheduleStep::Resume,
    ScheduleStep::Backfill(2),
    ScheduleStep::Backfill(6),
];

pub(super) fn steps(profile: Profile, seed: u64) -> Vec<Step> {
    let mut rng = Rng::new(seed);
    match profile {
        Profile::Mixed => features::mixed(rng),
        Profile::Databases => features::databases(rng),
        Profile::Contention => contention::steps(rng),
        Profile::Preemption => pools::preemption(&mut rng),
        Profile::Guarantees => pools::guarantees(&mut rng),
        Profile::Bids => pools::bids(&mut rng),
        Profile::Charges => pools::charges(&mut rng),
        Profile::DamagedApps => damaged_apps::steps(&mut rng),
        Profile::Workflows => workflows::steps(&mut rng),
    }
}
