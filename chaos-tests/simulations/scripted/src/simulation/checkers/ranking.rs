//! The checker of the order in W4: freed room does not go past higher-ranked work that could use it.
//!
//! It compares the ends of two ticks. Work that waits at both was passed if it would fit without the lower-ranked tasks
//! that started between them.

use std::collections::BTreeMap;

use regency_state::Command;
use regency_types::WallTime;
use regency_workload::framework;

use super::checkpoint::Checkpoint;
use super::oracle::{Claim, Cluster, Demand, Origin, Task, demands, snapshot};
use super::{Checker, Event, require};
use crate::CheckResult;
use crate::simulation::definitions::AppName;
use crate::simulation::machine::Workload;
use crate::simulation::world::World;

/// Longer than any back-off of an app.
const BACKOFF_MS: u64 = 61_000;

#[derive(Default)]
pub(super) struct RankingChecker {
    /// The end of the last tick, with the work that waited then.
    previous: Option<(Checkpoint, Vec<Demand>)>,
    has_entries: bool,
    /// Whether the outside framework got an offer in this tick.
    has_outside_offer: bool,
    /// The waiting claims that runs have had in this tick, by owner and host. Smaller work may start beside them.
    run_claims: BTreeMap<(String, String), Claim>,
    /// The room that apps have kept in this tick, by owner and host.
    kept_room: BTreeMap<(String, String), Claim>,
    last_failures: BTreeMap<AppName, WallTime>,
}

impl Checker for RankingChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::Committing(Command::ExpireFilters(_)) => {}
            Event::Committing(command) => {
                self.has_entries = true;
                for claim in snapshot::claims(&world.masters.state) {
                    let key = (claim.owner.clone(), claim.allocation.host.clone());
                    match (claim.owner.starts_with("app "), claim.is_assured) {
                        (false, false) => self.run_claims.insert(key, claim),
                        (true, true) => self.kept_room.insert(key, claim),
                        _ => None,
                    };
                }
                self.has_outside_offer |= matches!(command, Command::IssueOffers(it)
                    if it.plans.iter().any(|it| !framework::is_builtin_id(it.framework.as_str())));
                let processes = world.machines.iter().flat_map(|it| &it.processes);
                let failed = processes.filter(|it| !it.is_alive() && it.signalled.is_none());
                self.last_failures
                    .extend(failed.filter_map(|it| Some((it.app()?.name, world.wall))));
            }
            Event::Tick if self.has_entries || world.wall < world.log_is_slow_until => {
                let result = self.compare(world);
                self.has_entries = false;
                self.has_outside_offer = false;
                self.run_claims.clear();
                self.kept_room.clear();
                return result;
            }
            _ => {}
        }
        Ok(())
    }
}

impl RankingChecker {
    fn compare(&mut self, world: &World) -> CheckResult {
        let has_rivals = world.masters.jobs.has_job_documents() || world.outside.is_some();
        let checkpoint = has_rivals.then(|| Checkpoint::read(world)).flatten();
        let current = checkpoint.map(|it| (it, demands(world)));
        let previous = std::mem::replace(&mut self.previous, current);
        if let (Some((before, waited)), Some((after, waiting))) = (previous, &self.previous)
            && !waiting.is_empty()
            && !world.exempt_if(
                !after.follows(&before),
                "W4: the order, across a change of leader or agents",
            )
        {
            for demand in waiting.iter().filter(|it| waited.contains(it)) {
                self.check(world, &before.cluster, &after.cluster, demand)?;
            }
        }
        Ok(())
    }

    fn check(
        &self,
        world: &World,
        before: &Cluster,
        after: &Cluster,
        demand: &Demand,
    ) -> CheckResult {
        let is_ready = match &demand.origin {
            Origin::App(app) => {
                let failure = self.last_failures.get(&app.name);
                demand.is_missing_instance()
                    && !world.exempt_if(
                        failure.is_some_and(|it| world.wall.0 <= it.0 + BACKOFF_MS),
                        "W4: the order, for an app that has just failed",
                    )
            }
            Origin::Run { .. } => true,
            // It may have declined the agent.
            Origin::Outside => false,
        };
        let mut claims = before.claims.iter().chain(&after.claims);
        let is_assured = claims.any(|it| it.owner == demand.owner && it.is_assured);
        if !is_ready || is_assured || after.fits(demand) {
            return Ok(());
        }
        let is_new = |task: &Task| before.tasks.iter().all(|it| it.pid != task.pid);
        let is_signalled = |task: &Task| {
            let mut processes = world.machines.iter().flat_map(|it| &it.processes);
            processes.any(|it| it.pid == task.pid && it.signalled.is_some())
        };
        // A pool whose tasks are preempted may fall below its guarantee.
        let earlier = after.without(|it| is_new(it) || is_signalled(it));
        let has_passed = |task: &Task| {
            let is_judged = match task.workload {
                // It may be a successor in the room of its predecessor.
                Workload::App(_) => false,
                // A demand that fits only in the offers of others waits, and may be passed.
                Workload::Job(_) => {
                    let has_offers = !before.offers.is_empty() || self.has_outside_offer;
                    is_new(task)
                        && !world.exempt_if(
                            has_offers,
                            "W4: the order, while the outside framework has offers",
                        )
                        && !world.exempt_if(
                            had_claim(before, task, demand),
                            "W4: a start out of an earlier claim",
                        )
                }
                Workload::Outside => before.offers.is_empty(),
            };
            is_judged && is_new(task) && precedes(&earlier, after, demand, task)
        };
        let Some(task) = after.tasks.iter().find(|it| has_passed(it)) else {
            return Ok(());
        };
        world.count("W4: lower-ranked work starts while other work waits");
        let mut alternative = after.without(has_passed);
        // A claim that has ended or moved in this tick may have held its room when the task started.
        let lacks = |cluster: &Cluster, claim: &Claim| {
            let mut claims = cluster.claims.iter();
            !claims.any(|it| it.owner == claim.owner && it.allocation.host == claim.allocation.host)
        };
        let ended_claims = before.claims.iter().filter(|it| lacks(after, it));
        let is_interim = |it: &&Claim| lacks(after, it) && lacks(before, it);
        let interim_claims = self.run_claims.values().filter(is_interim);
        alternative
            .claims
            .extend(ended_claims.chain(interim_claims).cloned());
        // So may kept room, beyond what the successors use of it.
        for mut claim in self.kept_room.values().filter(is_interim).cloned() {
            let kept = &mut claim.allocation;
            let new_tasks = after.tasks.iter().filter(|it| is_new(it));
            for task in new_tasks.filter(|it| claim.owner.starts_with(&it.owner)) {
                if task.allocation.host == kept.host {
                    kept.cpus = (kept.cpus - task.allocation.cpus).max(0);
                    kept.mem = (kept.mem - task.allocation.mem).max(0);
                }
            }
            alternative.claims.push(claim);
        }
        let rule = match task.allocation.pool == demand.pool {
            true => "W4 passed in its pool",
            false => "W4 passed by another pool",
        };
        require(!alternative.fits(demand), rule, || {
            format!(
                "process {} of {} has taken room that {demand} could use; {after}",
                task.pid, task.owner
            )
        })
    }
}

/// Whether an attempt may have started out of an earlier claim that a demand has to respect.
fn had_claim(before: &Cluster, task: &Task, demand: &Demand) -> bool {
    let is_behind = demand.is_missing_instance() && task.allocation.pool == demand.pool;
    let mut claims = before.claims.iter();
    claims.any(|it| it.owner == task.owner && (it.is_assured || !is_behind))
}

/// Whether a demand ranks before a task, whichever of the tasks between `earlier` and `after` started first.
fn precedes(earlier: &Cluster, after: &Cluster, demand: &Demand, task: &Task) -> bool {
    let pool = &task.allocation.pool;
    if pool == demand.pool {
        return demand.precedes_in_pool(task);
    }
    // A run of several pools may have had the turn of the demand's pool.
    if let (Workload::Job(job), Origin::Run { spec, .. }) = (task.workload, &demand.origin)
        && [job.pool, job.second_pool].contains(&Some(demand.pool))
        && job.priority >= spec.priority
    {
        return false;
    }
    let has_priority = after.pool(demand.pool).priority > after.pool(pool).priority;
    earlier.unused_guarantee(pool) == 0 && (has_priority || after.is_within_guarantee(demand))
}
