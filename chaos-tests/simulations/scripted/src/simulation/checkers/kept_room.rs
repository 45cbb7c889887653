//! The checker of kept room in W4: no other work takes the room of an instance that has crashed or was stopped.

use std::collections::BTreeMap;

use regency_types::WallTime;

use super::checkpoint::Checkpoint;
use super::oracle::{Cluster, Task, app_demand};
use super::{Checker, Event, require};
use crate::simulation::definitions::AppName;
use crate::simulation::world::World;
use crate::{CheckResult, Violation};

/// In a longer tick a claim may expire, since the leader gets no round to renew it.
const TICK_MAX_MS: u64 = 16_000;

#[derive(Default)]
pub(super) struct KeptRoomChecker {
    /// The end of the last tick.
    previous: Option<(Checkpoint, WallTime)>,
    /// The instances that each app has had room for, on agents that take new tasks.
    counts: BTreeMap<AppName, usize>,
}

impl Checker for KeptRoomChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::Ordered(_) | Event::PoolSet(_) => {
                // What an app lacks now may have to wait for the new order.
                for (name, count) in &mut self.counts {
                    let n_wanted = world.wanted(*name).map_or(0, |it| it.instances);
                    *count = (*count).min(n_running(world, *name)).min(n_wanted);
                }
            }
            Event::Tick => {
                let current = Checkpoint::read(world).map(|it| (it, world.wall));
                let previous = std::mem::replace(&mut self.previous, current);
                let counts = std::mem::take(&mut self.counts);
                let Some((after, _)) = &self.previous else {
                    return Ok(());
                };
                let before = previous
                    .filter(|(it, wall)| after.follows(it) && world.wall.0 <= wall.0 + TICK_MAX_MS);
                let lacks_instance =
                    |(name, count): (&AppName, &usize)| n_running(world, *name) < *count;
                world.exempt_if(
                    before.is_none() && counts.iter().any(lacks_instance),
                    "W4: kept room across a long tick, or a change of leader or agents",
                );
                for name in [AppName::Web, AppName::Api, AppName::Billing] {
                    let n_kept = match (&before, counts.get(&name)) {
                        (Some((before, _)), Some(count)) => {
                            check(world, &before.cluster, &after.cluster, name, *count)?
                        }
                        _ => 0,
                    };
                    self.counts.insert(
                        name,
                        n_kept
                            .max(n_running(world, name))
                            .min(n_wanted_at_gate(world, name)),
                    );
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// At a gate only the instances of the old version have successors. The canaries of a replaced version have none, nor
/// has what is left of a deleted app with the same id.
fn n_wanted_at_gate(world: &World, name: AppName) -> usize {
    if world.gate(name).is_none() || world.is_at_canary(name) {
        return usize::MAX;
    }
    world.old_version(name).map_or(0, |it| it.instances)
}

fn n_running(world: &World, name: AppName) -> usize {
    let instances = world.instances(name).filter(|(machine, it)| {
        it.signalled.is_none()
            && world
                .agent(machine)
                .is_some_and(|it| it.is_active() && it.spec.is_fit())
    });
    let mut hosts: Vec<_> = instances.map(|(machine, _)| &machine.name).collect();
    // A version with this constraint can use the room of only one of them on each host.
    if [world.wanted(name), world.version_in_force(name)]
        .into_iter()
        .flatten()
        .any(|it| it.is_unique_per_host)
    {
        hosts.dedup();
    }
    hosts.len()
}

/// Returns for how many of `count` instances the app must still have room.
fn check(
    world: &World,
    before: &Cluster,
    after: &Cluster,
    name: AppName,
    count: usize,
) -> Result<usize, Violation> {
    let n_wanted = world.wanted(name).map_or(0, |it| it.instances);
    let count = count.min(n_wanted);
    let n_missing = n_wanted.saturating_sub(world.instances(name).count());
    let n_lost = count.saturating_sub(n_running(world, name)).min(n_missing);
    if world.instances(name).any(|(_, it)| it.signalled.is_some()) {
        return Ok(count);
    }
    if n_lost == 0 {
        return Ok(0);
    }
    let Some(mut demand) =
        app_demand(world, name).filter(|it| it.is_missing_instance() && world.gate(name).is_none())
    else {
        return Ok(0);
    };
    demand.n_tasks = n_lost as i64;
    let is_rival = |task: &Task| {
        task.owner != demand.owner && before.tasks.iter().all(|it| it.pid != task.pid)
    };
    let mut alternative = after.without(is_rival);
    alternative.claims.retain(|it| it.is_assured);
    let assured = before.claims.iter().filter(|it| it.is_assured);
    alternative.claims.extend(assured.cloned());
    // The room that is kept is that of the instance, even if its successor needs more.
    let has_ended = |task: &Task| after.tasks.iter().all(|it| it.pid != task.pid);
    let instances = before
        .tasks
        .iter()
        .filter(|it| it.owner == demand.owner && has_ended(it));
    let smaller: Vec<_> = instances
        .map(|it| &it.allocation)
        .filter(|it| it.mem < demand.mem)
        .collect();
    if !smaller.is_empty() {
        let other_hosts = after
            .agents
            .keys()
            .filter(|host| smaller.iter().all(|it| it.host != **host));
        demand
            .taken_hosts
            .get_or_insert_default()
            .extend(other_hosts.cloned());
    }
    if !alternative.fits(&demand) {
        return Ok(0);
    }
    world.count("W4: a successor waits with room");
    demand.mem = smaller.iter().map(|it| it.mem).fold(demand.mem, i64::min);
    let mut unclaimed = after.clone();
    unclaimed.claims.clear();
    let has_room = unclaimed.has_agents_for(&demand) && unclaimed.is_within_limit(&demand);
    require(has_room, "W4 instance loses its room", || {
        let rivals = after.tasks.iter().filter(|it| is_rival(it));
        let pids: Vec<_> = rivals.map(|it| it.pid).collect();
        format!("the processes {pids:?} have taken the room of {demand}; {after}")
    })?;
    Ok(n_running(world, name) + n_lost)
}
