//! The second and third step of a turn: room that comes soon is claimed or awaited, or else made by preemption.

use std::cmp::Reverse;

use regency_resources::Sign;

use super::{Pass, confirm};
use crate::allowance::{Allowance, Shortage};
use crate::cluster::{Horizon, Parts, PoolName, sum_by_node};
use crate::demand::Terms;
use crate::placement::{Access, OfferRules, Placement};
use crate::shape::quantities;

impl<'a> Pass<'_, 'a> {
    /// Gives the head of a lane an assured claim. Of the roles where it fits, it takes the cheapest, then the one with
    /// most room, then the first.
    pub(super) fn claim(&mut self, at: usize, roles: &[&'a str]) -> bool {
        let head = self.queue.contenders[at].head.as_ref();
        let has_predecessor = head.is_some_and(|it| it.restart.predecessor.is_some());
        if !(self.may_claim || has_predecessor) {
            return false;
        }
        let access = Access {
            offers: OfferRules::ByRank,
            ..self.access(at)
        };
        let options = roles.iter().filter_map(|role| {
            let placement = self.place_soon(at, role, access)?;
            let pool = PoolName::from_role(role);
            let going_rate = self
                .queue
                .going_rates
                .get(&pool)
                .copied()
                .unwrap_or_default();
            let pricing = self.cluster.account(pool).policy.pricing;
            let price = pricing.map(|it| it.floor.max(going_rate));
            let headroom = self.cluster.headroom(Horizon::Soon);
            let room = Allowance::new(&self.cluster, pool, access).cpus(&headroom);
            Some((
                (price.unwrap_or_default(), Reverse(room)),
                (*role, placement),
            ))
        });
        let Some((_, (role, placement))) = options.min_by_key(|(merit, _)| *merit) else {
            return false;
        };
        self.grant(at, role, &placement, false);
        true
    }

    fn place_soon(&self, at: usize, role: &str, access: Access<'_>) -> Option<Placement> {
        let contender = &self.queue.contenders[at];
        contender.choice(role).filter(|it| it.misfit.is_none())?;
        self.cluster.place(contender.request(role)?, access).ok()
    }

    /// Lets a demand wait for room that is offered to others, or on agents that have yet to attach. What is idle of
    /// that room goes to no lower demand or framework.
    pub(super) fn await_offers(&mut self, at: usize, roles: &[&'a str]) -> bool {
        let access = Access {
            is_awaiting: true,
            ..self.access(at)
        };
        let mut options = roles
            .iter()
            .filter_map(|role| Some((*role, self.place_soon(at, role, access)?)));
        let Some((role, placement)) = options.next() else {
            for role in roles {
                let contender = &mut self.queue.contenders[at];
                self.memory
                    .misfits
                    .record(contender, role, &self.cluster, Horizon::Soon);
            }
            return false;
        };
        let contender = &self.queue.contenders[at];
        let tenant = contender.tenant(role);
        let allowance = Allowance::new(&self.cluster, tenant.pool, access.now());
        if let Err(shortage) = allowance.check(&quantities(contender.amounts)) {
            self.await_quota(tenant.pool, &shortage);
        }
        let parts = self.beside_predecessor(at, &placement);
        self.keep_awaited_claim(at, tenant.pool, &parts);
        for (node, resources) in parts {
            self.await_node(node);
            self.cluster.hold(Sign::Plus, tenant, node, &resources);
            self.turns
                .withhold(role, &self.cluster.nodes[node].agent.id, &resources);
        }
        true
    }

    /// A waiting claim stays while its owner awaits that room. Otherwise a demand with an earlier turn would await it
    /// in the next pass, and the claim would be made again.
    fn keep_awaited_claim(&mut self, at: usize, pool: PoolName<'a>, awaited: &Parts) {
        if let Some(head) = &self.queue.contenders[at].head
            && let Some(claim) = self.cluster.waiting.get_mut(&pool)
            && claim.owner == head.owner
            && claim.parts.keys().any(|it| awaited.contains_key(it))
        {
            claim.is_confirmed = true;
            self.pools.entry(pool).or_default().is_decided = true;
        }
    }

    /// Lets an app wait for the agents on which it has fewest instances.
    pub(super) fn await_spread(&mut self, at: usize, role: &'a str) {
        self.await_offers(at, &[role]);
        self.queue.advance(at);
    }

    /// Awaits the offers of a node, so that they expire if they are held.
    pub(super) fn await_node(&mut self, node: usize) {
        for offer in self.cluster.outside_offers(node) {
            confirm(
                &self.earlier.awaited,
                &mut self.memory.timers.awaited,
                &offer.id,
                self.now,
            );
        }
        self.decisions
            .awaited
            .insert(self.cluster.nodes[node].agent.id.clone());
    }

    /// Awaits the offers that use up the limit of a pool, or the room beside the guarantees.
    fn await_quota(&mut self, pool: PoolName<'a>, shortage: &Shortage) {
        let is_limit = matches!(shortage, Shortage::Limit(_));
        if !self
            .decisions
            .awaited_quotas
            .insert(is_limit.then_some(pool))
        {
            return;
        }
        for node in 0..self.cluster.nodes.len() {
            let mut offers = self.cluster.outside_offers(node);
            if offers.any(|it| !is_limit || PoolName::from_role(&it.role) == pool) {
                self.await_node(node);
            }
        }
    }

    /// Kills attempts for the head of a lane, if it then fits.
    pub(super) fn preempt(&mut self, at: usize, roles: &[&'a str]) -> bool {
        let contender = &self.queue.contenders[at];
        let Some(head) = contender.head.as_ref().filter(|it| it.may_preempt) else {
            return false;
        };
        let access = self.access(at);
        let anywhere = Access {
            is_awaiting: true,
            ..access
        };
        // Room in a pool where its turn is still to come is no reason to kill.
        let mut others = contender
            .choices
            .iter()
            .filter(|it| !roles.contains(&it.role));
        if !self.may_claim
            || self.decisions.is_full()
            || others.any(|it| self.place_soon(at, it.role, anywhere).is_some())
        {
            return false;
        }
        let preemption = roles.iter().find_map(|role| {
            let request = contender.request(role)?;
            let mut preempt_for = |it| self.cluster.preempt_for(it, contender.priority, access);
            let found = preempt_for(request).or_else(|| {
                let is_divisible = request.wanted > request.required;
                is_divisible.then(|| preempt_for(request.smallest()))?
            });
            Some((*role, found?))
        });
        let Some((role, (kills, placement))) = preemption else {
            return false;
        };
        if contender.priority.is_none() {
            self.memory.preemptors.insert(head.owner.clone(), self.now);
        }
        self.decisions.kill(&self.cluster, kills, Some(&head.owner));
        self.grant(at, role, &placement, true);
        true
    }

    /// The room of a placement by node, without that of the instance which stops for it.
    pub(super) fn beside_predecessor(&self, at: usize, placement: &Placement) -> Parts {
        let mut parts = sum_by_node(placement);
        let head = self.queue.contenders[at].head.as_ref();
        if let Some(task) = head.and_then(|it| it.restart.predecessor)
            && let Some(part) = self
                .cluster
                .node_of(&task.agent)
                .and_then(|it| parts.get_mut(&it))
        {
            *part = part.less(&task.resources);
        }
        parts.retain(|_, it| !it.is_empty());
        parts
    }

    /// Of the tasks that fit, an array gets half at a time while a pool of its class waits too. With all of them, pools
    /// would take turns, whatever their weights are.
    fn fair_part(&self, pool: PoolName<'_>, n_fitting: usize) -> usize {
        let class = self.cluster.account(pool).class();
        let mut others = self.queue.open_pools().filter(|it| *it != pool);
        match others.any(|it| self.cluster.account(it).class() == class) {
            true => n_fitting.div_ceil(2),
            false => n_fitting,
        }
    }

    fn grant(&mut self, at: usize, role: &'a str, placement: &Placement, has_victims: bool) {
        let contender = &self.queue.contenders[at];
        let Some(head) = &contender.head else { return };
        let tenant = contender.tenant(role);
        let n_tasks = match has_victims {
            true => placement.len(),
            false => self
                .fair_part(tenant.pool, placement.len())
                .max(head.n_required()),
        };
        let tender = match contender.terms(role) {
            Terms::Priced(tender) => Some(tender),
            Terms::Free | Terms::Unaffordable => None,
        };
        if let Some((tender, bidder)) = tender.zip(head.bidder.as_ref()) {
            bidder.pay(role, tender.rate, n_tasks);
        }
        let granted = placement[..n_tasks].to_vec();
        let parts = self.beside_predecessor(at, &granted);
        // What it leaves is decided by the next pass, and is not for lower pools.
        let held = self.beside_predecessor(at, placement);
        self.cluster.hold_parts(Sign::Plus, tenant, &held);
        let waiting = &mut self.cluster.waiting;
        let served = waiting
            .extract_if(.., |_, it| it.owner == head.owner)
            .next();
        if let Some((pool, claim)) = served {
            self.cluster.abandon(pool, claim, &held);
        }
        self.decisions.grant(head, role, parts, tender, has_victims);
        if let Some(tender) = tender.filter(|it| n_tasks < it.n_tasks) {
            self.decisions
                .leave_waiting(tenant.pool, &head.owner, tender);
        }
        for (node, resources) in &placement[n_tasks..] {
            self.turns
                .withhold(role, &self.cluster.nodes[*node].agent.id, resources);
        }
        for (node, resources) in &granted {
            self.charge(at, role, *node, resources);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::fixture::{Pool, Site, Work};

    #[test]
    fn room_that_is_only_offered_is_awaited_without_preemption() {
        let mut site = Site::new(&["cpus:2"]);
        site.set_pool(Pool::new("p"));
        site.want(Work::run("low", 2, 1).in_role("p").preemptible());
        site.settle();
        site.add_agent("cpus:2");
        site.offer_outside(1);
        site.want(Work::app("web", 2, 1).in_role("p"));
        site.settle();
        assert_eq!(site.running(), json!({"low": 1}));
        assert!(site.planner.awaited_agents().iter().eq([&site.agent(1)]));
    }

    #[test]
    fn a_higher_pool_rescinds_an_offer_that_it_has_awaited_for_a_second() {
        let mut site = Site::new(&["cpus:2"]);
        site.set_pool(Pool {
            priority: 90,
            ..Pool::new("high")
        });
        site.offer_outside(0);
        site.want(Work::run("urgent", 2, 1).in_role("high"));
        site.settle();
        assert_eq!(site.running(), json!({}));
        site.wait(1);
        assert_eq!(site.running(), json!({"urgent": 1}));
    }
}
