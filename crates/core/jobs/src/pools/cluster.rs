//! The model that a pass plans on: agents and pools as they will be when pending kills have taken effect.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use regency_allocator::dominant_share;
use regency_resources::{Milli, Quantities, Resources, role};
use regency_state::model::{Agent, Claim, PoolPolicy, Quota, Task};
use regency_state::{State, charged};
use regency_types::{AgentId, ClusterTime, DurationMs};
use regency_workload::constraint::Host;
use regency_workload::framework;
use regency_workload::pool::wanted_pools;

use super::name::{ClaimOwner, PoolName};
use crate::run::Run;
use crate::spec::PREEMPTION_GRACE_SECONDS_MAX;
use crate::{Catalog, RunKey};

/// The resources of each task, with the index of its agent in [`Cluster::nodes`].
pub(super) type Placement = Vec<(usize, Resources)>;

/// An agent that can take tasks. After a failover it may not be attached yet; leaving it out would kill for nothing.
#[derive(Debug)]
pub(super) struct Node<'a> {
    pub(super) agent: &'a Agent,
    pub(super) host: &'a Host,
    pub(super) is_attached: bool,
    /// Unused, or used by attempts that are being killed, and in no assured claim. It may be offered.
    pub(super) free: Resources,
    /// Used by attempts that are not being killed, or assured to runs.
    pub(super) of_jobs: Resources,
    /// The offers of other frameworks than that of jobs, each with its pool.
    pub(super) offers: Vec<(PoolName<'a>, &'a Resources)>,
}

/// The configuration and use of one pool. Amounts are those that count against quotas.
#[derive(Debug, Default)]
pub(super) struct Account {
    pub(super) policy: PoolPolicy,
    pub(super) quota: Quota,
    weight: Milli,
    /// With its assured claims, and without attempts that are being killed.
    pub(super) used: Quantities,
    offered: Quantities,
    pub(super) of_jobs: Quantities,
    pub(super) preemptible: Quantities,
    /// Whether others may borrow its unused guarantee now.
    pub(super) lends: bool,
}

/// The rank of a pool without its share: whether it is below its guarantee, and its priority. Greater is first.
pub(super) type Class = (bool, u32);

impl Account {
    /// The unused part of its guarantee.
    pub(super) fn lack(&self) -> Quantities {
        self.quota.guarantees.less(&self.used)
    }

    /// Whether it has no guarantee, or more than that of some resource.
    pub(super) fn is_above_guarantee(&self) -> bool {
        self.quota.guarantees.is_empty()
            || self
                .quota
                .guarantees
                .iter()
                .any(|(name, it)| self.used.get(name) > it)
    }

    pub(super) fn class(&self) -> Class {
        let guarantees = &self.quota.guarantees;
        let is_below =
            !guarantees.is_empty() && guarantees.iter().all(|(name, it)| self.used.get(name) < it);
        (is_below, self.policy.priority)
    }

    /// Its use above its limits.
    pub(super) fn overhang(&self) -> Quantities {
        let limits = self.quota.limits.iter();
        limits
            .map(|(name, limit)| (name.clone(), self.used.get(name) - *limit))
            .collect()
    }
}

/// An attempt that may be preempted now, or all members of such a gang.
#[derive(Debug)]
pub(super) struct Victim<'a> {
    pub(super) run: &'a Run,
    pub(super) pool: PoolName<'a>,
    pub(super) tasks: Vec<(usize, &'a Task)>,
    pub(super) is_chosen: bool,
}

/// A claim that waits for attempts to end. A pool has one at most.
#[derive(Debug)]
pub(super) struct WaitingClaim {
    pub(super) owner: ClaimOwner,
    pub(super) parts: BTreeMap<usize, Resources>,
    /// Their sum, as far as it counts against quotas.
    pub(super) amounts: Quantities,
    /// Whether this pass has found that its owner is still the first of the pool.
    pub(super) is_confirmed: bool,
}

impl WaitingClaim {
    pub(super) fn new(
        owner: ClaimOwner,
        resources: impl IntoIterator<Item = (usize, Resources)>,
    ) -> Self {
        let (mut parts, mut amounts) = (BTreeMap::<usize, Resources>::new(), Quantities::new());
        for (at, it) in resources {
            *parts.entry(at).or_default() += &it;
            amounts.add_all(&charged(&it));
        }
        Self {
            owner,
            parts,
            amounts,
            is_confirmed: false,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Cluster<'a> {
    pub(super) state: &'a State,
    /// In the order in which they are filled.
    pub(super) nodes: Vec<Node<'a>>,
    node_of: BTreeMap<&'a AgentId, usize>,
    pub(super) accounts: BTreeMap<PoolName<'a>, Account>,
    unconfigured: Account,
    capacity: Quantities,
    /// The sum of what is free on all nodes and counts against quotas.
    pub(super) headroom: Quantities,
    /// The amounts that the end of any attempt frees; `None` without attempts.
    pub(super) smallest_attempt: Option<Quantities>,
    pub(super) victims: Vec<Victim<'a>>,
    pub(super) waiting: BTreeMap<PoolName<'a>, WaitingClaim>,
}

impl<'a> Cluster<'a> {
    /// A model without claims. `is_idle` tells whether no external framework has wanted offers in a pool for a time.
    pub(crate) fn new(
        catalog: &'a Catalog,
        now: ClusterTime,
        is_attached: &dyn Fn(&AgentId) -> bool,
        is_idle: &dyn Fn(PoolName<'_>, DurationMs) -> bool,
    ) -> Self {
        let state = &catalog.state;
        let usable = state.agents().filter(|it| is_usable(it));
        let mut nodes: Vec<Node<'a>> = usable
            .filter_map(|it| Node::new(catalog, it, is_attached(&it.id)))
            .collect();
        nodes.sort_by_cached_key(|it| {
            (
                !it.is_attached,
                !it.agent.total.scalar("gpus").is_zero(),
                it.agent.tasks.len(),
            )
        });
        let mut cluster = Self {
            state,
            node_of: nodes
                .iter()
                .enumerate()
                .map(|(at, it)| (&it.agent.id, at))
                .collect(),
            headroom: Quantities::new(),
            nodes,
            accounts: BTreeMap::new(),
            unconfigured: Account::default(),
            capacity: state.capacity(),
            smallest_attempt: None,
            victims: Vec::new(),
            waiting: BTreeMap::new(),
        };
        cluster
            .nodes
            .iter()
            .for_each(|it| cluster.headroom.add_all(&charged(&it.free)));
        let wanted = wanted_pools(state);
        for config in state
            .role_configs()
            .filter(|it| role::parent(&it.role).is_none())
        {
            let pool = PoolName::from_role(&config.role);
            let account = cluster.account_mut(pool);
            let PoolPolicy {
                lend, lend_after, ..
            } = account.policy;
            account.lends =
                lend && !wanted.contains_key(pool.as_str()) && is_idle(pool, lend_after);
        }
        for key in catalog.tasks.keys() {
            cluster.add_attempts(catalog, key, now);
        }
        cluster
    }

    fn add_attempts(&mut self, catalog: &'a Catalog, key: &RunKey, now: ClusterTime) {
        let Some((run, spec)) = catalog
            .runs
            .get(key)
            .and_then(|it| Some((it, &catalog.definition_of(it)?.job.run)))
        else {
            return;
        };
        let mut ripe: Vec<(usize, &'a Task)> = Vec::new();
        let mut is_all_ripe = true;
        for task in catalog.tasks[key].values().filter(|it| it.is_charged()) {
            let Some(at) = self.node_of.get(&task.agent).copied() else {
                continue;
            };
            self.count_attempt(at, task, spec.preemptible);
            let amounts = Quantities::from(&task.resources);
            self.smallest_attempt = Some(match &self.smallest_attempt {
                Some(it) => it.least(&amounts),
                None => amounts,
            });
            if task.kill.is_some() && spec.grace_seconds() <= PREEMPTION_GRACE_SECONDS_MAX {
                self.uncount_attempt(at, task, spec.preemptible);
                self.give_back(at, task);
                is_all_ripe = false;
            } else if self.nodes[at].is_attached
                && now.since(task.launched) >= self.state.policy_of(&task.role).min_run_time
            {
                ripe.push((at, task));
            } else {
                is_all_ripe = false;
            }
        }
        let group_size = match spec.gang {
            // The limits and priorities of a backup may be outdated.
            _ if catalog.is_held(run) => return,
            _ if !spec.preemptible || ripe.is_empty() => return,
            Some(_) if !is_all_ripe => return,
            Some(_) => ripe.len(),
            None => 1,
        };
        self.victims
            .extend(ripe.chunks(group_size).map(|tasks| Victim {
                run,
                pool: PoolName::from_role(&tasks[0].1.role),
                tasks: tasks.to_vec(),
                is_chosen: false,
            }));
    }

    fn count_attempt(&mut self, at: usize, task: &'a Task, is_preemptible: bool) {
        self.nodes[at].of_jobs += &task.resources;
        let amounts = charged(&task.resources);
        let account = self.account_mut(PoolName::from_role(&task.role));
        account.of_jobs.add_all(&amounts);
        if is_preemptible {
            account.preemptible.add_all(&amounts);
        }
    }

    fn uncount_attempt(&mut self, at: usize, task: &'a Task, is_preemptible: bool) {
        self.nodes[at].of_jobs = self.nodes[at].of_jobs.less(&task.resources);
        let amounts = charged(&task.resources);
        let account = self.account_mut(PoolName::from_role(&task.role));
        account.of_jobs = account.of_jobs.less(&amounts);
        if is_preemptible {
            account.preemptible = account.preemptible.less(&amounts);
        }
    }

    fn give_back(&mut self, at: usize, task: &'a Task) {
        let amounts = charged(&task.resources);
        self.nodes[at].free += &task.resources;
        self.headroom.add_all(&amounts);
        let account = self.account_mut(PoolName::from_role(&task.role));
        account.used = account.used.less(&amounts);
    }

    /// Uses free resources of a node for a pool. Those of a run return when its attempts end; those of an app may not.
    pub(super) fn take(
        &mut self,
        pool: PoolName<'a>,
        at: usize,
        resources: &Resources,
        is_for_run: bool,
    ) {
        let amounts = charged(resources);
        if is_for_run {
            self.nodes[at].of_jobs += resources;
            self.account_mut(pool).of_jobs.add_all(&amounts);
        }
        self.nodes[at].free = self.nodes[at].free.less(resources);
        self.headroom = self.headroom.less(&amounts);
        self.account_mut(pool).used.add_all(&amounts);
    }

    /// Counts a victim as killed, or no longer.
    pub(super) fn set_chosen(&mut self, victim: usize, is_chosen: bool) {
        if std::mem::replace(&mut self.victims[victim].is_chosen, is_chosen) == is_chosen {
            return;
        }
        let pool = self.victims[victim].pool;
        for n in 0..self.victims[victim].tasks.len() {
            let (at, task) = self.victims[victim].tasks[n];
            if is_chosen {
                self.uncount_attempt(at, task, true);
                self.give_back(at, task);
            } else {
                self.take(pool, at, &task.resources, false);
                self.count_attempt(at, task, true);
            }
        }
    }

    /// Adds a stored claim. Returns false, and changes nothing, if one of its agents is out of use, or if it is
    /// assured and no longer fits them or the limits of its pool.
    pub(crate) fn add_claim(&mut self, claim: &'a Arc<Claim>) -> bool {
        let pool = PoolName::from_role(&claim.role);
        let parts = claim.parts.iter();
        let parts =
            parts.map(|(agent, it)| Some((*self.node_of.get(agent)?, it.resources.clone())));
        let Some(parts) = parts.collect::<Option<BTreeMap<usize, Resources>>>() else {
            return false;
        };
        if !claim.is_assured {
            let waiting = WaitingClaim::new(ClaimOwner::from_claim(claim), parts);
            return !self.waiting.contains_key(&pool)
                && self.waiting.insert(pool, waiting).is_none();
        }
        let (account, amounts) = (self.account(pool), claim.charged());
        let is_allowed = |(name, amount): (&str, Milli)| {
            account
                .quota
                .limits
                .get(name)
                .is_none_or(|limit| account.used.get(name) + amount <= *limit)
        };
        let fits = amounts.iter().all(is_allowed)
            && parts
                .iter()
                .all(|(at, it)| self.nodes[*at].free.contains(it));
        if fits {
            let is_for_run = framework::JOBS.has_id(claim.framework.as_str());
            parts
                .iter()
                .for_each(|(at, it)| self.take(pool, *at, it, is_for_run));
        }
        fits
    }

    pub(super) fn account(&self, pool: PoolName<'_>) -> &Account {
        self.accounts
            .get(pool.as_str())
            .unwrap_or(&self.unconfigured)
    }

    pub(super) fn account_mut(&mut self, pool: PoolName<'a>) -> &mut Account {
        self.accounts.entry(pool).or_insert_with(|| Account {
            policy: self.state.policy_of(pool.as_str()),
            quota: self.state.quota_of(pool.as_str()),
            weight: self.state.weight_of(pool.as_str()),
            used: self.state.consumed_quota(pool.as_str()).without_offers(),
            ..Account::default()
        })
    }

    /// Counts the offers of other frameworks towards the shares of their pools, as the allocator does.
    pub(super) fn count_offers(&mut self) {
        let offers: Vec<_> = self
            .nodes
            .iter()
            .flat_map(|it| it.offers.iter().copied())
            .collect();
        for (pool, resources) in offers {
            self.account_mut(pool).offered.add_resources(resources);
        }
    }

    /// The class of a waiting claim: it counts as below the guarantee only if all of it is.
    pub(super) fn class_of_claim(&self, pool: PoolName<'_>, claim: &WaitingClaim) -> Class {
        let account = self.account(pool);
        let (is_below, priority) = account.class();
        let is_within =
            |(name, it): (&str, Milli)| account.used.get(name) + claim.amounts.get(name) <= it;
        (
            is_below && account.quota.guarantees.iter().all(is_within),
            priority,
        )
    }

    /// The place of a pool in the order of the allocator: by guarantee, priority and share. Greater is first.
    pub(super) fn rank(&self, pool: PoolName<'_>) -> (Class, Reverse<u64>) {
        let account = self.account(pool);
        let mut held = account.used.clone();
        held.add_all(&account.offered);
        // Bits order as numbers do that are not negative.
        (
            account.class(),
            Reverse(dominant_share(&held, &self.capacity, account.weight).to_bits()),
        )
    }
}

/// Whether an agent gets new tasks, as far as the state knows.
fn is_usable(agent: &Agent) -> bool {
    agent.is_active()
        && agent.suspect_since.is_none()
        && !agent.inventory_due
        && agent.spec.faults().next().is_none()
}

impl<'a> Node<'a> {
    fn new(catalog: &'a Catalog, agent: &'a Agent, is_attached: bool) -> Option<Self> {
        let offers = agent
            .offers
            .iter()
            .filter_map(|id| catalog.state.offer(*id));
        let offers = offers.filter(|it| !framework::JOBS.has_id(it.framework.as_str()));
        Some(Self {
            agent,
            host: catalog.hosts.get(&agent.id)?,
            is_attached,
            free: agent.total.less(&agent.allocated).non_shared(),
            of_jobs: Resources::new(),
            offers: offers
                .map(|it| (PoolName::from_role(&it.role), &it.resources))
                .collect(),
        })
    }
}
