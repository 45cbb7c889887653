//! The oracle of W4 and W5: the cpus of a cluster, and the rules of `docs/capacity/pools.md` as plain sums. Memory is scarce only
//! on single agents. Where the planner has a choice the oracle finds an obstacle, so what it places must run.

mod demands;
mod preemption;
pub(super) mod snapshot;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

pub(super) use demands::{Demand, Origin, app_demand, demands, idle_database};

use crate::simulation::machine::{MEM, Workload};

/// Thousandths of a cpu.
pub(super) type Cpus = i64;

pub(super) const ONE_CPU: Cpus = 1000;
/// The owner of the tasks and offers of the outside framework.
pub(super) const OUTSIDE_OWNER: &str = "the outside framework";

/// A cluster whose masters know all that their agents run.
#[derive(Debug, Clone)]
pub(super) struct Cluster {
    /// The cpus of each agent that takes new tasks, by host name.
    pub(super) agents: BTreeMap<String, Cpus>,
    pub(super) pools: BTreeMap<String, Pool>,
    pub(super) tasks: Vec<Task>,
    pub(super) reservations: Vec<Allocation>,
    pub(super) claims: Vec<Claim>,
    /// Those of the outside framework. They are coming room, and hold nothing back.
    pub(super) offers: Vec<Allocation>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Pool {
    pub(super) guarantee: Cpus,
    pub(super) limit: Option<Cpus>,
    pub(super) priority: u32,
    /// Whether it lends now.
    pub(super) lends: bool,
}

/// Resources of one agent that count for one pool.
#[derive(Debug, Clone)]
pub(super) struct Allocation {
    pub(super) host: String,
    pub(super) pool: String,
    pub(super) cpus: Cpus,
    pub(super) mem: i64,
}

/// A living process. Its allocation lacks what it uses of a reservation.
#[derive(Debug, Clone)]
pub(super) struct Task {
    pub(super) pid: u64,
    /// In the words of a claim.
    pub(super) owner: String,
    pub(super) workload: Workload,
    pub(super) allocation: Allocation,
    pub(super) has_min_run_time: bool,
    /// Whether it belongs to a run of a restored backup, or one with attempts that the backup lacks. Only an operator stops those.
    pub(super) is_orphan: bool,
}

/// The part of a claim on one agent.
#[derive(Debug, Clone)]
pub(super) struct Claim {
    pub(super) owner: String,
    pub(super) is_assured: bool,
    pub(super) allocation: Allocation,
}

impl Task {
    fn is_preemptible(&self) -> bool {
        !self.is_orphan && matches!(self.workload, Workload::Job(job) if job.is_preemptible)
    }
}

fn sum<'a>(all: impl Iterator<Item = &'a Allocation>) -> Cpus {
    all.map(|it| it.cpus).sum()
}

impl Cluster {
    /// Whether a demand can start now.
    pub(super) fn fits(&self, demand: &Demand) -> bool {
        let mut cluster = self.without(|it| Some(it.pid) == demand.predecessor);
        // Within a pool, instances go before all runs.
        cluster.claims.retain(|it| {
            let is_behind =
                !it.is_assured && it.allocation.pool == demand.pool && it.owner.starts_with("run ");
            !(is_behind && demand.is_missing_instance())
        });
        if matches!(demand.origin, Origin::Outside) {
            cluster = cluster.with_offers_in_use();
        }
        cluster.has_agents_for(demand)
            && cluster.is_within_limit(demand)
            && cluster.spares_guarantees(demand)
    }

    pub(super) fn has_agents_for(&self, demand: &Demand) -> bool {
        let n_slots = |host: &String| {
            let claimed = || self.foreign_claims(demand).filter(|it| it.host == *host);
            let taken = self
                .allocations()
                .filter(|it| it.host == *host)
                .chain(claimed());
            let by_mem = (MEM - taken.map(|it| it.mem).sum::<i64>()) / demand.mem;
            let by_cpus = (self.free_on(host) - sum(claimed())) / demand.cpus;
            let n = by_cpus.min(by_mem).max(0);
            match &demand.taken_hosts {
                Some(hosts) if hosts.contains(host) => 0,
                Some(_) => n.min(1),
                None => n,
            }
        };
        self.agents.keys().map(n_slots).sum::<i64>() >= demand.n_tasks
    }

    pub(super) fn is_within_limit(&self, demand: &Demand) -> bool {
        let limit = self.pool(demand.pool).limit;
        limit.is_none_or(|it| self.use_after(demand) <= it)
    }

    pub(super) fn is_within_guarantee(&self, demand: &Demand) -> bool {
        self.use_after(demand) <= self.pool(demand.pool).guarantee
    }

    /// Whether its pool is within its guarantee, which is served before all else.
    pub(super) fn is_guaranteed(&self, task: &Task) -> bool {
        let pool = &task.allocation.pool;
        sum(self.allocations().filter(|it| it.pool == *pool)) <= self.pool(pool).guarantee
    }

    /// Whether it leaves free what the guarantees of other pools keep.
    pub(super) fn spares_guarantees(&self, demand: &Demand) -> bool {
        let unused = |lends: bool| -> Cpus {
            self.pools
                .iter()
                .filter(|(name, it)| *name != demand.pool && it.lends == lends)
                .map(|(name, _)| self.unused_guarantee(name))
                .sum()
        };
        // Only what can be taken back is lent.
        let borrows = demand.is_preemptible() && self.unused_guarantee(demand.pool) == 0;
        let kept_by_lenders = match borrows {
            true => 0,
            false => (unused(true) - self.reclaimable()).max(0),
        };
        let kept = unused(false) + kept_by_lenders;
        let left = self.free() - sum(self.foreign_claims(demand)) - demand.total();
        kept == 0 || kept <= left || self.is_within_guarantee(demand)
    }

    /// The claims of all others.
    pub(super) fn foreign_claims(&self, demand: &Demand) -> impl Iterator<Item = &Allocation> {
        let foreign = self.claims.iter().filter(|it| it.owner != demand.owner);
        foreign.map(|it| &it.allocation)
    }

    pub(super) fn pool(&self, name: &str) -> Pool {
        self.pools.get(name).copied().unwrap_or(Pool {
            guarantee: 0,
            limit: None,
            priority: 50,
            lends: false,
        })
    }

    pub(super) fn used(&self, pool: &str) -> Cpus {
        sum(self.allocations().filter(|it| it.pool == pool))
    }

    pub(super) fn unused_guarantee(&self, pool: &str) -> Cpus {
        (self.pool(pool).guarantee - self.used(pool)).max(0)
    }

    /// The cluster after these tasks have ended.
    pub(super) fn without(&self, has_ended: impl Fn(&Task) -> bool) -> Self {
        let mut cluster = self.clone();
        cluster.tasks.retain(|it| !has_ended(it));
        cluster
    }

    /// The cluster in which the outside framework keeps its offers for good.
    pub(super) fn with_offers_in_use(&self) -> Self {
        let mut cluster = self.clone();
        cluster.reservations.append(&mut cluster.offers);
        cluster
    }

    fn allocations(&self) -> impl Iterator<Item = &Allocation> {
        let tasks = self.tasks.iter().map(|it| &it.allocation);
        tasks.chain(&self.reservations)
    }

    fn free_on(&self, host: &str) -> Cpus {
        self.agents[host] - sum(self.allocations().filter(|it| it.host == host))
    }

    fn free(&self) -> Cpus {
        self.agents.keys().map(|it| self.free_on(it)).sum()
    }

    /// The use of a demand's pool after its start, with the claims of others.
    fn use_after(&self, demand: &Demand) -> Cpus {
        let claimed = self.foreign_claims(demand);
        self.used(demand.pool) + sum(claimed.filter(|it| it.pool == demand.pool)) + demand.total()
    }

    /// The preemptible cpus above the guarantees of their pools, on agents that take new tasks.
    fn reclaimable(&self) -> Cpus {
        let preemptible = || {
            let tasks = self.tasks.iter().filter(|it| it.is_preemptible());
            let all = tasks.map(|it| &it.allocation);
            all.filter(|it| self.agents.contains_key(&it.host))
        };
        let pools: BTreeSet<_> = preemptible().map(|it| &it.pool).collect();
        let in_pool = |pool: &String| {
            let above = (self.used(pool) - self.pool(pool).guarantee).max(0);
            above.min(sum(preemptible().filter(|it| it.pool == *pool)))
        };
        pools.into_iter().map(in_pool).sum()
    }
}

impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cpus = |amount: Cpus| amount as f64 / ONE_CPU as f64;
        write!(f, "{} cpus are free", cpus(self.free()))?;
        for host in self.agents.keys() {
            write!(f, ", {} on {host}", cpus(self.free_on(host)))?;
        }
        for name in self.pools.keys() {
            write!(f, ", {name} uses {}", cpus(self.used(name)))?;
        }
        for Claim {
            owner, allocation, ..
        } in &self.claims
        {
            let amount = cpus(allocation.cpus);
            write!(f, ", {owner} claims {amount} on {}", allocation.host)?;
        }
        Ok(())
    }
}
