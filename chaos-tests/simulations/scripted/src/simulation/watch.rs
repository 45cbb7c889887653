//! The time after the steps of a history in which W7 is judged at every tick.

use regency_types::TaskState;

use super::checkers::{Event, intentions};
use super::definitions::AppName;
use super::step::ClusterStep;
use super::world::World;

/// Short enough for the masters to keep up, as real ones do.
pub(super) const TICK_SECONDS: u64 = 30;
/// A quarter of an hour.
pub(super) const N_TICKS: u64 = 30;
/// Four hours.
const N_LASTING_TICKS: u64 = 480;

/// An app whose instances serve for a while, and then crash.
#[derive(Debug, Clone, Copy)]
pub(super) struct FlakyApp {
    pub(super) name: AppName,
    life_ms: u64,
    pub(super) has_crashed: bool,
}

impl World {
    /// Ends early once all intentions are met. Returns the seconds that have passed.
    pub(super) fn watch(&mut self) -> u64 {
        let start = self.wall;
        for _ in 0..N_TICKS {
            self.emit(Event::Watched);
            if intentions::missed_intentions(self).is_empty() {
                break;
            }
            self.tick(TICK_SECONDS);
        }
        (self.wall.0 - start.0) / 1000
    }

    /// Hours with the faults that the steps have left, a flaky app, and changes of leader.
    pub(super) fn watch_lasting_faults(&mut self) {
        self.log_is_slow_until = self.wall;
        let apps = Vec::from_iter(
            AppName::ALL
                .into_iter()
                .filter(|it| self.wanted(*it).is_some()),
        );
        let life_ms = 1000 * (20 + self.rng.below(120));
        self.flaky_app = self.rng.pick(&apps).map(|name| FlakyApp {
            name: *name,
            life_ms,
            has_crashed: false,
        });
        self.log(format_args!("---- no further steps; {:?}", self.flaky_app));
        for _ in 0..N_LASTING_TICKS {
            self.crash_flaky_instances();
            if self.rng.chance(1) {
                let from_snapshot = self.rng.chance(50);
                self.change_cluster(ClusterStep::Failover { from_snapshot });
            }
            self.tick(TICK_SECONDS);
            self.emit(Event::Watched);
        }
    }

    fn crash_flaky_instances(&mut self) {
        let Some(app) = &mut self.flaky_app else {
            return;
        };
        for process in self.machines.iter_mut().flat_map(|it| &mut it.processes) {
            if process.is_alive()
                && process.belongs_to(app.name)
                && process.started.0 + app.life_ms <= self.wall.0
            {
                process.update(TaskState::Failed, None, self.wall);
                app.has_crashed = true;
            }
        }
    }
}
