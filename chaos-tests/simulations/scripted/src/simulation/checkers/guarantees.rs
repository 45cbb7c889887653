//! The checker of guarantees: a pool gets each cpu of its guarantee within the minimum run time and the grace of the
//! borrowers. All tasks have one cpu.

use std::collections::BTreeMap;

use regency_types::WallTime;

use super::{Checker, Event, require};
use crate::CheckResult;
use crate::simulation::definitions::{Footprint, PoolSpec, SHORT_MIN_RUN_SECONDS};
use crate::simulation::world::World;

/// The time in which a run that has room starts: its claim, and the patience for ordinary offers.
const SLACK_MS: u64 = 3_000;
const LACK_MAX_MS: u64 = (SHORT_MIN_RUN_SECONDS + Footprint::SMALL.stop_seconds) * 1000 + SLACK_MS;

#[derive(Default)]
pub(super) struct GuaranteeChecker {
    pools: Vec<PoolSpec>,
    /// The last time at which a pool had its n-th cpu, or no use for it.
    last_met: BTreeMap<(&'static str, u64), WallTime>,
}

impl Checker for GuaranteeChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::PoolSet(pool) => self.pools.push(pool),
            Event::Decided(calls) if !world.victims(calls).is_empty() => {
                self.exempt_partial_claims(world)
            }
            Event::Tick => self.check(world)?,
            _ => {}
        }
        Ok(())
    }
}

impl GuaranteeChecker {
    /// An array preempts no more while it waits for the victims of some of its tasks. Another run can then take the next
    /// victims, and its tasks get their own minimum run time.
    fn exempt_partial_claims(&mut self, world: &World) {
        let runs = world.runs();
        for claim in world.masters.state.claims().filter(|it| it.is_assured) {
            let claimed: f64 = claim
                .parts
                .values()
                .map(|it| it.resources.scalar("cpus").to_f64())
                .sum();
            let is_partial = runs
                .iter()
                .any(|it| claim.owner.contains(&it.id) && f64::from(it.indexes.waiting) > claimed);
            for (_, last_met) in self
                .last_met
                .iter_mut()
                .filter(|((pool, _), _)| is_partial && *pool == claim.role)
            {
                world.exempt("guarantee: an array has a claim for some of its tasks");
                *last_met = world.wall;
            }
        }
    }

    fn check(&mut self, world: &World) -> CheckResult {
        let mut waiting = BTreeMap::<_, u64>::new();
        // A run that was preempted preempts nobody, so the rule does not hold for its tasks.
        for run in world.runs().iter().filter(|it| it.preemptions.is_empty()) {
            let job = world.job_spec(run);
            *waiting.entry(job.pool.unwrap()).or_default() += job.n_tasks - run.launches;
        }
        for pool in &self.pools {
            let processes = || world.processes().filter(|(_, it)| it.role == pool.name);
            let used = processes().count() as u64;
            // A victim and the task that waits for its cpu do not want two.
            let staying = processes().filter(|(_, it)| it.signalled.is_none());
            let wanted = staying.count() as u64 + waiting.get(pool.name).unwrap_or(&0);
            for cpu in 0..pool.guarantee {
                let last_met = self.last_met.entry((pool.name, cpu)).or_insert(world.wall);
                match (used..wanted).contains(&cpu) {
                    true => world.count("a pool waits for its guarantee"),
                    false => *last_met = world.wall,
                }
                require(
                    world.wall.0 - last_met.0 <= LACK_MAX_MS,
                    "guarantee unmet",
                    || {
                        format!(
                            "{} has {used} of its {} cpus, and wants {wanted}",
                            pool.name, pool.guarantee
                        )
                    },
                )?;
            }
        }
        Ok(())
    }
}
