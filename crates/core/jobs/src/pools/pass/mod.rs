//! One pass over the pools, in the order of the allocator, and over the candidates of each.
//!
//! A candidate that fits is left to ordinary offers if they can serve it, and otherwise gets an assured claim. One that
//! does not fit preempts if that helps. The first of a pool that can do neither waits with a claim; later ones may pass
//! it, but not into that claim.

mod waiting;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use regency_resources::{Milli, Quantities};
use regency_types::{ClusterTime, DurationMs};
use regency_workload::pool::{AppDemand, external_frameworks};

use super::allowance::Allowance;
use super::candidate::{Candidate, Head, Rank, Tender};
use super::cluster::{Cluster, Placement};
use super::fit::{Access, Deference, Demand};
use super::name::{ClaimOwner, PoolName};
use super::plan::{Decisions, Plan};
use super::preemption::Preemptor;
use crate::draft::Draft;
use crate::engine::{Inputs, Lane, LaneKey, Queue};
use crate::market::Credits;

/// For how long a run that fits is left to ordinary offers. Other frameworks get their turn in that time.
const OFFER_PATIENCE: DurationMs = DurationMs::from_secs(1);
/// Most looks at an agent in one pass. The pools share them equally, so that a long queue starves no other pool.
const VISITS_MAX: usize = 100_000;
/// The cost of trying a candidate at all, in looks at an agent.
const STEP_VISITS: usize = 250;
/// The candidates that each pool may try without getting a claim, however large the cluster is.
const STEPS_MIN: usize = 8;
/// Where the visits do not suffice, a candidate that fits nowhere is left out for this long, so that others get a turn.
const UNFIT_PAUSE: DurationMs = DurationMs::from_secs(30);
/// Most victims of lower limits and of guarantees that frameworks want back, in one log entry.
const SHED_MAX: usize = 200;
/// Most tasks of one lane that a pass expects ordinary offers to launch.
const EXPECTED_MAX: usize = 1_000;

/// The next launch of a run or app.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LaunchKey {
    owner: ClaimOwner,
    /// Changes with each launch: the launches of a run, or the instances that an app lacks.
    progress: u64,
}

/// A run or app in one of its roles.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct DemandKey {
    owner: ClaimOwner,
    role: String,
}

/// The times since which conditions have held in every pass.
#[derive(Debug, Default)]
pub(super) struct Timers {
    /// It fits, and offers have not served it.
    fitting: BTreeMap<LaunchKey, ClusterTime>,
    /// It is the first of its pool.
    first: BTreeMap<ClaimOwner, ClusterTime>,
    /// The last time that it would not have fitted if all jobs had ended.
    unfit: BTreeMap<DemandKey, ClusterTime>,
}

pub(super) struct Pass<'a, 'd> {
    inputs: Inputs<'a>,
    cluster: Cluster<'a>,
    queue: &'a Queue,
    draft: &'a Draft<'d>,
    earlier: Timers,
    timers: &'a mut Timers,
    candidates: Vec<Candidate<'a>>,
    /// The candidates of each pool. An entry may have a better rank than its candidate has by now.
    order: BTreeMap<PoolName<'a>, BinaryHeap<(Rank, Reverse<usize>)>>,
    balances: BTreeMap<String, Credits>,
    /// The tasks that this pass has placed for each submitter.
    placed: BTreeMap<&'a Option<String>, usize>,
    /// For each pool with prices, the highest bid of a run that can go nowhere else.
    going_rates: BTreeMap<PoolName<'a>, Milli>,
    /// The pools that want more than they have claimed, each with the amounts of one such task if they are known.
    unserved: BTreeMap<PoolName<'a>, Option<Quantities>>,
    /// The pools whose first waiting candidate has had its turn.
    decided: Vec<PoolName<'a>>,
    plan: Plan<'a>,
}

impl<'a, 'd> Pass<'a, 'd> {
    pub(super) fn new(
        inputs: Inputs<'a>,
        cluster: Cluster<'a>,
        queue: &'a Queue,
        draft: &'a Draft<'d>,
        timers: &'a mut Timers,
    ) -> Self {
        let balance = |principal: &String| {
            Some((
                principal.clone(),
                draft.budget(principal)?.at(inputs.now).balance,
            ))
        };
        // A framework that has declined nothing may take whatever becomes free.
        let hungry = external_frameworks(&inputs.catalog.state)
            .filter(|(it, _, wants)| *wants && it.filters.is_empty());
        Self {
            inputs,
            cluster,
            queue,
            draft,
            earlier: std::mem::take(timers),
            timers,
            candidates: Vec::new(),
            order: BTreeMap::new(),
            balances: inputs.catalog.budgets.keys().filter_map(balance).collect(),
            placed: BTreeMap::new(),
            going_rates: BTreeMap::new(),
            unserved: hungry
                .map(|(_, pool, _)| (PoolName::from_role(pool), None))
                .collect(),
            decided: Vec::new(),
            plan: Plan::default(),
        }
    }

    pub(super) fn run(
        mut self,
        lanes: &[(&'a LaneKey, &'a Lane)],
        apps: &'a [AppDemand<'a>],
    ) -> Decisions {
        self.cluster.count_offers();
        self.plan
            .review_claims(self.inputs, self.draft, &mut self.cluster);
        let mut kills = self.cluster.preempt_overhang();
        kills.extend(self.cluster.preempt_for_frameworks());
        // The model counts all of them as killed, so nothing else is decided before the next pass has done the rest.
        let is_cut_short = kills.len() > SHED_MAX;
        kills.truncate(SHED_MAX);
        self.plan.kill(&self.cluster, kills);
        if is_cut_short {
            self.plan.finish(self.inputs, &self.cluster);
            return self.plan.into_decisions();
        }
        self.deduct_claimed_deposits();
        let (inputs, draft) = (self.inputs, self.draft);
        let n_steps = VISITS_MAX / (STEP_VISITS + self.cluster.nodes.len());
        if lanes.len() > STEPS_MIN.max(n_steps / self.cluster.accounts.len().max(1)) {
            self.timers.unfit = std::mem::take(&mut self.earlier.unfit);
            self.timers
                .unfit
                .retain(|_, at| inputs.now.since(*at) < UNFIT_PAUSE);
        }
        apps.iter()
            .for_each(|app| self.add(Candidate::from_app(inputs, app)));
        lanes
            .iter()
            .for_each(|(_, lane)| self.add(Candidate::from_lane(inputs, draft, lane)));
        for pool in self.unserved.clone().into_keys() {
            self.cluster.account_mut(pool);
        }
        self.serve_pools(STEPS_MIN.max(n_steps / self.order.len().max(1)));
        self.plan.finish(self.inputs, &self.cluster);
        self.plan.into_decisions()
    }

    /// The deposits of assured claims are taken only at their launch, but no other run may count on them.
    fn deduct_claimed_deposits(&mut self) {
        for (payer, amount) in self.plan.claimed_deposits(self.inputs, self.draft) {
            self.balances
                .entry(payer)
                .and_modify(|it| *it = it.less(amount));
        }
    }

    /// Gives turns until no candidate is left, or each pool has had `n_steps` that got it no claim.
    fn serve_pools(&mut self, n_steps: usize) {
        let mut steps: BTreeMap<_, usize> = self.order.keys().map(|pool| (*pool, 0)).collect();
        loop {
            let open = steps
                .iter()
                .filter(|(pool, n)| **n < n_steps && self.order.contains_key(*pool));
            let Some(pool) = open
                .map(|(pool, _)| *pool)
                .max_by_key(|pool| (self.cluster.rank(*pool), Reverse(*pool)))
            else {
                break;
            };
            let n_grants = self.plan.n_grants();
            match self.first(pool) {
                Some(at) => self.step(at),
                None => drop(self.order.remove(&pool)),
            }
            *steps.entry(pool).or_default() += usize::from(self.plan.n_grants() == n_grants);
        }
        // A pool that has not had its turn keeps its claim.
        self.cluster
            .waiting
            .retain(|pool, claim| claim.is_confirmed || self.order.contains_key(pool));
    }

    fn add(&mut self, mut candidate: Candidate<'a>) {
        let at = self.candidates.len();
        if let Some(head) = candidate
            .head
            .as_ref()
            .filter(|_| !self.timers.unfit.is_empty())
        {
            candidate.roles.retain(|it| {
                !self.timers.unfit.contains_key(&DemandKey {
                    owner: head.owner.clone(),
                    role: it.role.to_owned(),
                })
            });
        }
        let roles: Vec<&'a str> = candidate.roles.iter().map(|it| it.role).collect();
        self.candidates.push(candidate);
        for pool in roles.iter().copied().map(PoolName::from_role) {
            let Some((rank, tender)) = self.rank(at, pool) else {
                continue;
            };
            self.cluster.account_mut(pool);
            self.order
                .entry(pool)
                .or_default()
                .push((rank, Reverse(at)));
            if let (Some(tender), [_]) = (tender, &roles[..]) {
                let rate = self.going_rates.entry(pool).or_default();
                *rate = tender.rate.max(*rate);
            }
        }
    }

    /// `None` if the candidate does not compete in this pool any more.
    fn rank(&self, at: usize, pool: PoolName<'_>) -> Option<(Rank, Option<Tender>)> {
        let candidate = &self.candidates[at];
        let head = candidate.head.as_ref().filter(|_| {
            candidate
                .roles
                .iter()
                .any(|it| PoolName::from_role(it.role) == pool)
        })?;
        let tender = head.tender(self.inputs, pool.as_str(), &self.balances)?;
        let running = head.run.map_or(0, |(run, _)| {
            self.queue.n_running(&run.submitter) + self.placed.get(&run.submitter).unwrap_or(&0)
        });
        Some((head.rank(tender, running), tender))
    }

    /// The candidate whose turn it is in a pool.
    fn first(&mut self, pool: PoolName<'a>) -> Option<usize> {
        loop {
            let (listed, Reverse(at)) = *self.order.get(&pool)?.peek()?;
            let rank = self.rank(at, pool).map(|(rank, _)| rank);
            if rank == Some(listed) {
                return Some(at);
            }
            let heap = self.order.get_mut(&pool)?;
            heap.pop();
            heap.extend(rank.map(|rank| (rank, Reverse(at))));
        }
    }

    /// Gives a candidate its turn in all pools where it is the first.
    fn step(&mut self, at: usize) {
        let roles: Vec<&'a str> = self.candidates[at].roles.iter().map(|it| it.role).collect();
        let turns: Vec<&'a str> = roles
            .iter()
            .copied()
            .filter(|it| self.first(PoolName::from_role(it)) == Some(at))
            .collect();
        let Some(head) = self.candidates[at].head.clone() else {
            return;
        };
        if self.leave_to_offers(at, &head) {
            self.candidates[at].head = None;
            return;
        }
        if let Some((role, placement)) = self.best_fit(at, &head, &turns) {
            self.grant(at, &head, role, &placement, false);
        } else if let Some((role, placement)) = self.preempt(at, &head, &turns) {
            self.grant(at, &head, role, &placement, true);
        } else {
            turns.iter().for_each(|role| self.wait(at, &head, role));
            self.candidates[at]
                .roles
                .retain(|it| !turns.contains(&it.role));
        }
    }

    /// Calls `then` with the demand of a head in one of its roles, as far as its budget covers it.
    fn with_demand<T>(
        &mut self,
        at: usize,
        head: &Head<'a>,
        role: &str,
        then: impl FnOnce(&mut Cluster<'a>, Demand<'_>) -> Option<T>,
    ) -> Option<T> {
        let choice = self.candidates[at]
            .roles
            .iter()
            .find(|it| it.role == role)?;
        let tender = head.tender(self.inputs, role, &self.balances)?;
        let demand = Demand {
            role: choice.role,
            required: head.required,
            wanted: tender.map_or(head.wanted, |it| it.n_tasks),
            is_gang: head.run.is_some_and(|(_, spec)| spec.gang.is_some()),
            fit: &*choice.fit,
        };
        then(&mut self.cluster, demand)
    }

    /// Whether the allocator can serve the candidate, and has not had the time yet. Its tasks then count as placed.
    fn leave_to_offers(&mut self, at: usize, head: &Head<'a>) -> bool {
        let (state, now) = (self.cluster.state, self.inputs.now);
        let [choice] = &self.candidates[at].roles[..] else {
            return false;
        };
        let (role, n_following) = (choice.role, self.candidates[at].n_following());
        if self.candidates[at].has_claimed
            || head.run.is_some_and(|(_, spec)| !spec.takes_offers(state))
            || state.claim(head.owner.as_str()).is_some()
        {
            return false;
        }
        let placement = self.with_demand(at, head, role, |cluster, demand| {
            let wanted = (demand.wanted + n_following).min(EXPECTED_MAX);
            let access = Access {
                deference: Deference::All,
                ..Access::default()
            };
            cluster.place(&Demand { wanted, ..demand }, access).ok()
        });
        let Some(placement) = placement else {
            return false;
        };
        let key = LaunchKey {
            owner: head.owner.clone(),
            progress: head.run.map_or(head.wanted as u64, |(run, _)| run.launches),
        };
        let since = self.earlier.fitting.get(&key).copied().unwrap_or(now);
        self.timers.fitting.insert(key, since);
        let is_patient = now.since(since) < OFFER_PATIENCE;
        if is_patient {
            placement.iter().for_each(|(node, it)| {
                self.cluster
                    .take(PoolName::from_role(role), *node, it, head.run.is_some())
            });
        }
        is_patient
    }

    /// Of the roles where it fits: the cheapest, then the one with most room, then the first.
    fn best_fit(
        &mut self,
        at: usize,
        head: &Head<'a>,
        roles: &[&'a str],
    ) -> Option<(&'a str, Placement)> {
        let access = Access {
            spares_offers: true,
            ..access(head)
        };
        let options = roles.iter().filter_map(|role| {
            let placement = self.with_demand(at, head, role, |cluster, demand| {
                cluster.place(&demand, access).ok()
            })?;
            let pool = PoolName::from_role(role);
            let pricing = self.cluster.account(pool).policy.pricing;
            let price = pricing.map(|it| {
                self.going_rates
                    .get(&pool)
                    .map_or(it.floor, |rate| it.floor.max(*rate))
            });
            let room = Allowance::new(&self.cluster, pool, access).cpus(&self.cluster.headroom);
            Some((
                (price.unwrap_or_default(), Reverse(room)),
                (*role, placement),
            ))
        });
        options
            .min_by_key(|(merit, _)| *merit)
            .map(|(_, option)| option)
    }

    fn preempt(
        &mut self,
        at: usize,
        head: &Head<'a>,
        roles: &[&'a str],
    ) -> Option<(&'a str, Placement)> {
        if self.cluster.victims.is_empty()
            || self.plan.is_full()
            || head.run.is_some_and(|(run, _)| run.is_preempted)
        {
            return None;
        }
        // Resources that are only offered, or free in a pool where its turn is still to come, are no reason to kill.
        let (all, access): (Vec<&str>, _) = (
            self.candidates[at].roles.iter().map(|it| it.role).collect(),
            access(head),
        );
        if all.iter().any(|role| {
            self.with_demand(at, head, role, |cluster, it| {
                cluster.place(&it, access).ok()
            })
            .is_some()
        }) {
            return None;
        }
        let preemptor = Preemptor {
            owner: Some(&head.owner),
            priority: head.run.map(|(run, _)| run.priority),
            access,
        };
        roles.iter().find_map(|role| {
            let (kills, placement) = self.with_demand(at, head, role, |cluster, demand| {
                let fewest = Demand {
                    wanted: demand.required,
                    ..demand
                };
                cluster.preempt_for(&demand, &preemptor).or_else(|| {
                    (demand.wanted > fewest.wanted)
                        .then(|| cluster.preempt_for(&fewest, &preemptor))?
                })
            })?;
            self.plan.kill(&self.cluster, kills);
            Some((*role, placement))
        })
    }

    /// Of the tasks that fit, an array gets half at a time while a pool of its class waits too. With all of them, pools
    /// would take turns, whatever their weights are.
    fn fair_part(&self, pool: PoolName<'_>, n_fitting: usize) -> usize {
        let class = self.cluster.account(pool).class();
        let mut others = self.order.keys().filter(|it| **it != pool);
        match others.any(|it| self.cluster.account(*it).class() == class) {
            true => n_fitting.div_ceil(2),
            false => n_fitting,
        }
    }

    fn grant(
        &mut self,
        at: usize,
        head: &Head<'a>,
        role: &'a str,
        placement: &Placement,
        has_victims: bool,
    ) {
        let pool = PoolName::from_role(role);
        let tender = head.tender(self.inputs, role, &self.balances).flatten();
        let n_tasks = match has_victims {
            true => placement.len(),
            false => self.fair_part(pool, placement.len()).max(head.required),
        };
        // What it leaves is decided by the next pass, and is not for lower pools.
        placement
            .iter()
            .for_each(|(node, it)| self.cluster.take(pool, *node, it, head.run.is_some()));
        let placement = &placement[..n_tasks];
        self.cluster
            .waiting
            .retain(|_, claim| claim.owner != head.owner);
        if let Some((run, _)) = head.run {
            *self.placed.entry(&run.submitter).or_default() += n_tasks;
            if let Some((tender, balance)) = tender.zip(self.balances.get_mut(run.payer())) {
                *balance = balance.less(
                    tender
                        .bid
                        .deposit(tender.rate, self.inputs.now)
                        .amount
                        .times(n_tasks),
                );
            }
        }
        self.candidates[at].has_claimed = true;
        self.plan
            .grant(&self.cluster, head, role, placement, tender, has_victims);
        if let Some(tender) = tender.filter(|it| n_tasks < it.n_tasks) {
            self.plan.leave_waiting(pool, &head.owner, tender);
        }
        self.candidates[at].advance(self.inputs, self.draft);
    }
}

/// The resources that a head may use: a preemptible run may borrow.
fn access(head: &Head<'_>) -> Access {
    Access {
        borrows: head.run.is_some_and(|(_, spec)| spec.preemptible),
        ..Access::default()
    }
}
