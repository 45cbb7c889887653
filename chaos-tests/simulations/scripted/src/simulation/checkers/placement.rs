//! The checker of W4 at rest: nothing waits that fits now, after a preemption, or on machines that its group may buy,
//! and no room is kept for work that does not wait.

use regency_workload::Unrestricted;

use super::oracle::{Allocation, Cluster, Cpus, Demand, Origin, demands};
use super::{Checker, Event, Finding, Order, silence};
use crate::CheckResult;
use crate::simulation::definitions::AppName;
use crate::simulation::world::World;

/// Of a machine of the group.
const TEMPLATE_CPUS: Cpus = 4_500;

#[derive(Default)]
pub(super) struct PlacementChecker {
    machines_max: usize,
}

impl Checker for PlacementChecker {
    fn observe(&mut self, _: &World, event: Event<'_>) -> CheckResult {
        if let Event::Ordered(Order::GroupMaximum(max)) = event {
            self.machines_max = max;
        }
        Ok(())
    }

    fn findings(&self, world: &World) -> Vec<Finding> {
        let Some(cluster) = Cluster::read_open_agents(world) else {
            world.exempt("W4, W5: at an inspection the masters do not know what runs");
            return Vec::new();
        };
        let finding = |demand: Demand| {
            let (rule, what) = self.broken_rule(world, &cluster, &demand)?;
            Some(Finding {
                rule,
                subject: format!("{demand:?}"),
                what: format!("{demand} waits, although {what}; {cluster}"),
            })
        };
        let needless = cluster
            .claims
            .iter()
            .filter(|it| !may_need_room(world, &it.owner));
        let needless = needless.map(|it| Finding {
            rule: "W4 needless claim",
            subject: it.owner.clone(),
            what: format!("{} waits for nothing; {cluster}", it.owner),
        });
        demands(world)
            .into_iter()
            .filter_map(finding)
            .chain(needless)
            .collect()
    }
}

impl PlacementChecker {
    fn broken_rule(
        &self,
        world: &World,
        cluster: &Cluster,
        demand: &Demand,
    ) -> Option<(&'static str, &'static str)> {
        if cluster.fits(demand) {
            return Some(("W4 work that fits waits", "it fits"));
        }
        if cluster.can_reclaim(demand) {
            return Some(("W4 guarantee not given back", "it can preempt borrowers"));
        }
        if cluster.can_preempt(demand) {
            return Some(("W4 no preemption", "it can preempt lower priorities"));
        }
        if self.fits_new_machines(world, cluster, demand) {
            return Some(("W4 no machine", "the group may grow for it"));
        }
        let mut without_mem = demand.clone();
        without_mem.mem = 1;
        if cluster.fits(&without_mem) {
            world.count("W4: memory alone is short");
        }
        world.count(match demand.origin {
            Origin::App(_) => "W4: an instance has no room",
            Origin::Run { .. } => "W4: a run has no room",
            Origin::Outside => "W4: the outside framework has no room",
        });
        None
    }

    fn fits_new_machines(&self, world: &World, cluster: &Cluster, demand: &Demand) -> bool {
        let exporter = world.version_in_force(AppName::Exporter);
        let is_tied = matches!(demand.origin, Origin::App(app) if matches!(app.name, AppName::Exporter | AppName::Db));
        let may_buy = (demand.is_missing_instance() && !is_tied)
            || matches!(demand.origin, Origin::Run { .. });
        // A machine that is lost may count against the maximum.
        let is_group_intact = !world.is_restored()
            && world.rented().all(|it| world.is_attached(it))
            && world.masters.state.agents().all(|it| it.is_registered());
        let mut grown = cluster.clone();
        for n in world.rented().count()..self.machines_max {
            let host = format!("new{n}");
            grown.agents.insert(host.clone(), TEMPLATE_CPUS);
            grown.reservations.extend(exporter.map(|it| Allocation {
                host,
                pool: it.pool.to_owned(),
                cpus: it.millicpus(),
                mem: it.footprint.mem,
            }));
        }
        let is_unclear = !is_group_intact || world.wall < world.provider_fails_until;
        may_buy
            && grown.fits(demand)
            && !world.exempt_if(
                is_unclear,
                "W4: machines after a restore, a loss or an outage",
            )
    }
}

/// Whether the owner of a claim may have a task to start.
fn may_need_room(world: &World, owner: &str) -> bool {
    let Some(name) = AppName::ALL
        .into_iter()
        .find(|it| owner.starts_with(&format!("app {it}")))
    else {
        let runs = world.runs();
        let mut waiting = runs
            .iter()
            .filter(|it| it.finished_ms.is_none() && it.indexes.waiting > 0);
        return waiting.any(|it| owner == format!("run {} of {}", it.id, it.job));
    };
    let mut agents = world.instances(name).filter_map(|(it, _)| world.agent(it));
    agents.any(|it| !it.is_active() || it.evacuation.is_some())
        || silence::app_deviation(world, name).is_some()
        || !world.masters.apps.deployments(&Unrestricted).is_empty()
}
