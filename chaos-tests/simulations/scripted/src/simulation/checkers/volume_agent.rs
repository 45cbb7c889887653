//! The checker of W4 for an instance with data: it can run on one agent only, so it goes first there.

use std::collections::BTreeSet;

use regency_types::{Term, WallTime};

use super::checkpoint::Checkpoint;
use super::oracle::{Task, idle_database};
use super::{Checker, Event, require};
use crate::CheckResult;
use crate::simulation::definitions::AppName;
use crate::simulation::machine::Workload;
use crate::simulation::world::World;

/// Longer than any back-off of an app.
const BACKOFF_MS: u64 = 61_000;

/// An engine whose proposal a faulty log has delayed tells the planner its demands a tick later.
const LATE_ROUND_MS: u64 = 8_000;

#[derive(Default)]
pub(super) struct VolumeAgentChecker {
    /// At the end of the last tick, if the database waited then: the leader's term, the processes, and the owners of
    /// assured claims.
    previous: Option<(Term, BTreeSet<u64>, BTreeSet<String>)>,
    last_failure: WallTime,
}

impl Checker for VolumeAgentChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::Committing(_) => {
                let mut processes = world.machines.iter().flat_map(|it| &it.processes);
                if processes.any(|it| {
                    it.belongs_to(AppName::Db) && !it.is_alive() && it.signalled.is_none()
                }) {
                    self.last_failure = world.wall;
                }
            }
            Event::Starting(process) if process.volume.is_some() && self.previous.is_some() => {
                world.count("W4: a database returns to its agent");
            }
            Event::Tick => self.compare(world)?,
            _ => {}
        }
        Ok(())
    }
}

impl VolumeAgentChecker {
    fn compare(&mut self, world: &World) -> CheckResult {
        let demand = idle_database(world).filter(|_| !world.masters.is_isolated);
        let term = world.masters.state.term().map(|it| it.term);
        let pids = || world.processes().map(|(_, it)| it.pid).collect();
        let is_log_sound = world.wall.0 >= world.log_is_slow_until.0 + LATE_ROUND_MS
            && world.masters.leader.in_flight.is_empty();
        let assured = world.masters.state.claims().filter(|it| it.is_assured);
        let current = term
            .filter(|_| demand.is_some() && is_log_sound)
            .map(|it| (it, pids(), assured.map(|it| it.owner.clone()).collect()));
        let previous = std::mem::replace(&mut self.previous, current);
        let (Some(demand), Some((earlier_term, earlier, assured))) = (demand, previous) else {
            return Ok(());
        };
        let backs_off = world.wall.0 <= self.last_failure.0 + BACKOFF_MS;
        if term != Some(earlier_term)
            || world.exempt_if(backs_off, "W4: the order, for an app that has just failed")
        {
            return Ok(());
        }
        let Some(Checkpoint { cluster, .. }) = Checkpoint::read(world) else {
            return Ok(());
        };
        let is_rival = |task: &Task| {
            !earlier.contains(&task.pid)
                && matches!(task.workload, Workload::Job(_))
                && !world.exempt_if(
                    assured.contains(&task.owner),
                    "W4: a start out of an earlier claim",
                )
        };
        let is_rival = |task: &Task| is_rival(task) && !cluster.is_guaranteed(task);
        let is_passed = !cluster.fits(&demand) && cluster.without(is_rival).fits(&demand);
        require(!is_passed, "W4 database passed on its agent", || {
            format!("new attempts have taken the room of {demand}; {cluster}")
        })
    }
}
