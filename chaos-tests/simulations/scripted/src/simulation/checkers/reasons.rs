//! The checker of W5: the oracle agrees with the queue, a run's reason, `plan`, the scaler and the status of pools.
//! If several causes hold, each of them is right.

use super::oracle::{Cluster, Cpus, Demand, ONE_CPU, Origin, demands};
use super::{Checker, Event, Finding};
use crate::CheckResult;
use crate::simulation::machine::Workload;
use crate::simulation::reports::Cause;
use crate::simulation::world::World;

/// The owner of the copy of a demand that `plan` is run for.
const COPY_OWNER: &str = "a copy";

pub(super) struct ReasonChecker;

impl Checker for ReasonChecker {
    fn observe(&mut self, _: &World, _: Event<'_>) -> CheckResult {
        Ok(())
    }

    fn findings(&self, world: &World) -> Vec<Finding> {
        let Some(cluster) = Cluster::read(world) else {
            return Vec::new();
        };
        let mut all = Vec::new();
        for demand in demands(world) {
            // The former waits for a kill, and the latter is for W4.
            if demand.predecessor.is_some() || cluster.fits(&demand) {
                continue;
            }
            let faults = [
                ("W5 reason", wrong_reason(world, &cluster, &demand)),
                ("W5 plan", wrong_plan(world, &cluster, &demand)),
                ("W5 scaler", wrong_scaler(world, &cluster, &demand)),
                ("W5 pool status", wrong_status(world, &cluster, &demand)),
            ];
            all.extend(faults.into_iter().filter_map(|(rule, report)| {
                Some(Finding {
                    rule,
                    what: format!(
                        "{demand} waits, and the report is \"{}\"; {cluster}",
                        report?
                    ),
                    subject: format!("{demand:?}"),
                })
            }));
        }
        all
    }
}

/// Whether a cause can be true of a demand that does not start. The product may count held offers as used, or not,
/// and may name what remains in the way when all jobs have ended.
fn holds(world: &World, cluster: &Cluster, demand: &Demand, cause: Cause) -> bool {
    let fullest = cluster.with_offers_in_use();
    let after_jobs = cluster.without(|it| matches!(it.workload, Workload::Job(_)));
    let (is_true, situation) = match cause {
        Cause::Limit => (!fullest.is_within_limit(demand), "W5: a limit is the cause"),
        Cause::Guarantee => (
            [cluster, &fullest, &after_jobs]
                .iter()
                .any(|it| !it.spares_guarantees(demand)),
            "W5: a guarantee is the cause",
        ),
        Cause::Claim => (
            cluster.foreign_claims(demand).next().is_some(),
            "W5: a claim is the cause",
        ),
        Cause::Offer => (!cluster.offers.is_empty(), "W5: an offer is the cause"),
        Cause::Agents => (!fullest.has_agents_for(demand), "W5: agents are the cause"),
        Cause::Nothing => return false,
    };
    if is_true {
        world.count(situation);
    }
    is_true
}

fn is_false(world: &World, cluster: &Cluster, demand: &Demand, text: &str) -> bool {
    let cause = Cause::classify(text);
    world.exempt_if(cause.is_none(), "W5: a text that names no cause");
    cause.is_some_and(|it| !holds(world, cluster, demand, it))
}

fn wrong_reason(world: &World, cluster: &Cluster, demand: &Demand) -> Option<String> {
    let reason = match &demand.origin {
        Origin::App(app) => world.queue_reason(app.name, demand.is_for_old_version()),
        Origin::Run { job, id, .. } => world.run_reason(job, id),
        Origin::Outside => return None,
    };
    match reason {
        Some(text) => Some(text).filter(|it| is_false(world, cluster, demand, it)),
        None => Some("no reason".to_owned()),
    }
}

/// A new app or job of the same size in the same pool could not start either.
fn wrong_plan(world: &World, cluster: &Cluster, demand: &Demand) -> Option<String> {
    let mut copy = demand.clone();
    copy.owner = COPY_OWNER.to_owned();
    let obstacle = match &demand.origin {
        _ if !demand.may_preempt || demand.taken_hosts.is_some() => {
            world.exempt("W5: plan for work that may not preempt or has constraints");
            return None;
        }
        Origin::App(app) => world.app_plan_obstacle(app.pool, demand.mem),
        Origin::Run { spec, .. } => world.job_plan_obstacle(*spec, demand.n_tasks.cast_unsigned()),
        Origin::Outside => return None,
    };
    match obstacle {
        Some(text) => Some(text).filter(|it| is_false(world, cluster, &copy, it)),
        None => Some("it could start".to_owned()),
    }
}

/// Its other causes are about machines that do not exist.
fn wrong_scaler(world: &World, cluster: &Cluster, demand: &Demand) -> Option<String> {
    let owner = match &demand.origin {
        Origin::Run { job, spec, .. } if spec.has_own_id => format!("job {job}"),
        Origin::App(_) => demand.owner.clone(),
        _ => return None,
    };
    let text = world.unserved_reason(&owner)?;
    let is_limit = Cause::classify(&text) == Some(Cause::Limit);
    // It plans for all waiting work at once, so the rest of the limit may be that of other work.
    let has_rivals = cluster.pool(demand.pool).limit.is_some()
        && demands(world)
            .iter()
            .any(|it| it.pool == demand.pool && it.owner != demand.owner);
    (is_limit
        && !world.exempt_if(
            has_rivals,
            "W5: the scaler at a limit that other work waits for",
        )
        && !holds(world, cluster, demand, Cause::Limit))
    .then_some(text)
}

fn wrong_status(world: &World, cluster: &Cluster, demand: &Demand) -> Option<String> {
    let status = world.pool_status(demand.pool)?;
    let cpus = |amount: f64| (amount * ONE_CPU as f64).round() as Cpus;
    let is_counted = demand.is_missing_instance() || matches!(demand.origin, Origin::Run { .. });
    let mut unclaimed = cluster.clone();
    unclaimed.claims.clear();
    let lacks_guarantee = is_counted
        && cluster.is_within_guarantee(demand)
        && demand.taken_hosts.is_none()
        && !unclaimed.has_agents_for(demand)
        && unclaimed.without(|_| true).has_agents_for(demand);
    if lacks_guarantee {
        world.count("W5: a guarantee is unmet");
    }
    let is_right = cpus(status.used) == cluster.used(demand.pool)
        && (!is_counted || cpus(status.waiting) >= demand.total())
        && (!lacks_guarantee || cpus(status.unmet) > 0)
        && cpus(status.unmet) <= cluster.unused_guarantee(demand.pool);
    (!is_right).then(|| format!("{status:?}"))
}
