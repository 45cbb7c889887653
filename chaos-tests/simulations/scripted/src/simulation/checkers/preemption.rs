//! The checker of preemption: it takes only what it may, lets its run start, and comes to rest.

use regency_types::{DurationMs, WallTime};
use regency_workload::Call;

use super::{Checker, Event, require};
use crate::CheckResult;
use crate::simulation::definitions::SHORT_MIN_RUN_SECONDS;
use crate::simulation::world::World;

/// The time from a preemption to the start of its run: two ticks of a history that settles.
const START_MS: u64 = 21_000;

#[derive(Default)]
pub(super) struct PreemptionChecker {
    has_work_ended: bool,
    /// Of each process, with its job.
    starts: Vec<(String, WallTime)>,
}

impl Checker for PreemptionChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::WorkEnded => self.has_work_ended = true,
            Event::Starting(process) => self.starts.push((process.spec.name.clone(), world.wall)),
            Event::Decided(calls) => self.check_kills(world, calls)?,
            Event::Settled => self.check_winners(world)?,
            _ => {}
        }
        Ok(())
    }
}

impl PreemptionChecker {
    fn check_kills(&self, world: &World, calls: &[Call]) -> CheckResult {
        let tasks = world.masters.state.tasks();
        for task in tasks.filter(|it| calls.contains(&Call::Kill(it.key.task.clone()))) {
            let age = world.masters.now.since(task.launched);
            let what = || format!("{} is killed after {} ms", task.key.task, age.0);
            let is_preemptible = world
                .job_specs()
                .any(|it| it.is_preemptible && it.id() == task.name);
            require(is_preemptible, "attempt killed", what)?;
            require(
                age >= DurationMs::from_secs(SHORT_MIN_RUN_SECONDS),
                "preemption within the minimum run time",
                what,
            )?;
            require(!self.has_work_ended, "preemption does not end", what)?;
        }
        Ok(())
    }

    fn check_winners(&self, world: &World) -> CheckResult {
        for preemption in world.runs().into_iter().flat_map(|it| it.preemptions) {
            let in_time = preemption.time_ms..=preemption.time_ms + START_MS;
            let has_started = self.starts.iter().any(|(job, time)| {
                in_time.contains(&time.0) && preemption.cause.contains(&format!(" of {job},"))
            });
            require(has_started, "preemption in vain", || {
                format!("no start follows {preemption:?}")
            })?;
        }
        Ok(())
    }
}
