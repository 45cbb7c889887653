//! The placement of a demand on the model of the cluster. Claims, preemption and explanations all use it, so nothing
//! is killed unless what waits then fits, and the reported reason is the real one.

use regency_resources::{Quantities, Ranges, Resources, Value};
use regency_state::charged;
use regency_workload::pool::FitTest;

use super::allowance::{Allowance, Shortage};
use super::cluster::{Cluster, Placement, WaitingClaim};
use super::name::PoolName;
use crate::task_info::ip_address;

/// The tasks that one run or app wants in one role.
pub(crate) struct Demand<'a> {
    pub(crate) role: &'a str,
    /// Fewer are of no use.
    pub(crate) required: usize,
    pub(crate) wanted: usize,
    /// Whether one of them needs a port.
    pub(crate) is_gang: bool,
    pub(crate) fit: &'a FitTest<'a>,
}

impl<'a> Demand<'a> {
    pub(super) fn pool(&self) -> PoolName<'a> {
        PoolName::from_role(self.role)
    }
}

/// The time for which a placement is planned.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Horizon {
    /// When the pending kills have taken effect.
    #[default]
    Now,
    /// When all attempts have ended. Services and other frameworks are not expected to end.
    AfterJobs,
}

/// The waiting claims that a placement leaves alone.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Deference {
    None,
    /// That of its own pool once this pass has confirmed it, and those of other pools whose class is not lower.
    #[default]
    ByRank,
    All,
}

/// The resources that a placement may use. The default is what is free, whether or not it is offered.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Access {
    pub(crate) horizon: Horizon,
    pub(crate) deference: Deference,
    /// Whether it leaves the offers alone that other frameworks have in pools which rank before its own.
    pub(crate) spares_offers: bool,
    /// Whether it may use the guarantees that others lend.
    pub(crate) borrows: bool,
    pub(crate) stays_within_guarantee: bool,
}

impl Access {
    pub(super) fn respects(
        self,
        cluster: &Cluster<'_>,
        pool: PoolName<'_>,
        holder: PoolName<'_>,
        claim: &WaitingClaim,
    ) -> bool {
        match self.deference {
            Deference::None => false,
            Deference::All => true,
            Deference::ByRank if holder == pool => claim.is_confirmed,
            Deference::ByRank => {
                cluster.class_of_claim(holder, claim) >= cluster.account(pool).class()
            }
        }
    }
}

impl Cluster<'_> {
    /// Places as many tasks as fit, up to those that are wanted.
    pub(crate) fn place(&self, demand: &Demand<'_>, access: Access) -> Result<Placement, Shortage> {
        self.place_on(0..self.nodes.len(), demand, access)
    }

    /// The same on some nodes, in this order.
    pub(super) fn place_on(
        &self,
        nodes: impl Iterator<Item = usize>,
        demand: &Demand<'_>,
        access: Access,
    ) -> Result<Placement, Shortage> {
        let allowance = Allowance::new(self, demand.pool(), access);
        let (mut placement, mut total, mut shortage) =
            (Placement::new(), Quantities::new(), Shortage::Agents);
        let mut needs_port = demand.is_gang;
        for at in nodes {
            let (node, mut free) = (&self.nodes[at], self.usable(at, demand.pool(), access));
            // The last place is left to an agent that has the port.
            while placement.len() + usize::from(needs_port && port(&free, demand.role).is_none())
                < demand.wanted
                && let Some(mut resources) = (demand.fit)(node.agent, node.host, &free)
            {
                let mut more = total.clone();
                more.add_all(&charged(&resources));
                if let Err(why) = allowance.check(&more) {
                    shortage = why;
                    break;
                }
                if needs_port && let Some(port) = self.gang_port(at, &free, demand.role) {
                    (resources, needs_port) = (resources + &port, false);
                }
                (total, free) = (more, free.less(&resources));
                placement.push((at, resources));
            }
            if placement.len() == demand.wanted {
                break;
            }
        }
        match placement.len() >= demand.required {
            true => Ok(placement),
            false => Err(shortage),
        }
    }

    /// Places a demand that has to wait for attempts to end, beginning with the agents that have the largest part of
    /// it free, or the smallest.
    pub(super) fn place_after_jobs(
        &self,
        demand: &Demand<'_>,
        access: Access,
        is_freest_first: bool,
    ) -> Result<Placement, Shortage> {
        let later = Access {
            horizon: Horizon::AfterJobs,
            ..access
        };
        let missing = |at: usize| {
            let (node, room) = (&self.nodes[at], self.usable(at, demand.pool(), later));
            let one = (demand.fit)(node.agent, node.host, &room)?;
            let (wanted, free) = (
                Quantities::from(&one),
                Quantities::from(&self.usable(at, demand.pool(), access)),
            );
            let parts = wanted
                .iter()
                .map(|(name, it)| free.get(name).0.saturating_mul(1000) / it.0);
            Some((std::cmp::Reverse(parts.min()), at))
        };
        let mut order: Vec<_> = (0..self.nodes.len()).filter_map(missing).collect();
        order.sort_unstable();
        if !is_freest_first {
            order.reverse();
        }
        self.place_on(order.into_iter().map(|(_, at)| at), demand, later)
    }

    /// A port of `free`. Agents on one machine may list the same ports, so it avoids those that the others use.
    fn gang_port(&self, at: usize, free: &Resources, role: &str) -> Option<Resources> {
        let address = ip_address(self.nodes[at].agent);
        let neighbours = self
            .nodes
            .iter()
            .filter(|it| ip_address(it.agent) == address);
        let others = neighbours.filter(|it| it.agent.id != self.nodes[at].agent.id);
        let unused = others.fold(free.named("ports"), |unused, it| {
            unused.less(&it.agent.total.named("ports").less(&it.free))
        });
        port(&unused, role).or_else(|| port(free, role))
    }

    /// The resources of a node that a pool may use.
    pub(super) fn usable(&self, at: usize, pool: PoolName<'_>, access: Access) -> Resources {
        let node = &self.nodes[at];
        let mut free = node.free.clone();
        if access.horizon == Horizon::AfterJobs {
            free += &node.of_jobs;
        }
        for (holder, claim) in &self.waiting {
            if let Some(part) = claim
                .parts
                .get(&at)
                .filter(|_| access.respects(self, pool, *holder, claim))
            {
                free = free.less(part);
            }
        }
        for (holder, resources) in node.offers.iter().filter(|_| access.spares_offers) {
            if self.rank(*holder) > self.rank(pool) {
                free = free.less(resources);
            }
        }
        free
    }
}

/// One free port that a role may use.
fn port(free: &Resources, role: &str) -> Option<Resources> {
    free.iter().find_map(|(key, value)| match value {
        Value::Ranges(ranges) if key.name == "ports" && key.is_allocatable_to(role) => {
            let first = ranges.iter().next()?.begin;
            let one = Ranges::from_pairs([(first, first)])
                .ok()
                .filter(|_| first <= u16::MAX.into())?;
            Some([(key.clone(), Value::Ranges(one))].into_iter().collect())
        }
        _ => None,
    })
}
