//! The planner's model of agents and quotas, in which it finds room (unused resources) for apps and runs of jobs.
//!
//! The planner builds a [`Cluster`] from the replicated state for each *pass*, which is one round of its decisions, and
//! for each status query. The model has a [`Node`] for each agent, and a [`PoolAccount`] for each pool (top-level
//! role). Each decision is booked on both, so that later decisions see it. A node is *in use* if tasks may be placed on
//! it, whether or not it has any.
//!
//! The planner does not launch tasks itself. It offers room to the built-in framework of apps or of jobs, which then
//! launches tasks with that offer. All other frameworks are called *outside* frameworks.
//!
//! A *claim* keeps room on particular agents for one app or run that cannot launch yet. There are two kinds:
//!
//! - The room of an *assured* claim is free as soon as pending kills have taken effect and offers have returned.
//! - The room of a *waiting* claim is free only after running tasks of jobs, called *attempts*, have ended.

mod attempts;
mod bookings;
mod claims;
mod headroom;
mod node;
mod pool;

use std::cell::OnceCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use regency_allocator::dominant_share;
use regency_resources::{Quantities, role};
use regency_state::State;
use regency_state::model::Offer;
use regency_types::{AgentId, ClusterTime, OfferId};
use regency_workload::constraint::Hosts;
use regency_workload::framework;

pub use self::attempts::ActiveRun;
use self::attempts::Attempts;
pub(crate) use self::attempts::VictimIndex;
pub(crate) use self::bookings::QuotaConsumer;
pub(crate) use self::claims::{RoomByNode, WaitingClaim, sum_by_node};
use self::headroom::Headroom;
pub use self::node::{Node, NodeKind};
pub(crate) use self::pool::PoolAccount;
pub use self::pool::PoolName;
use self::pool::PoolPrecedence;
use crate::loans::pools_wanted_by_frameworks;
use crate::shape::Shape;

/// The agents and pools of one state, with the changes that were planned so far.
#[derive(Debug)]
pub struct Cluster<'a> {
    pub(crate) state: &'a State,
    /// The agents in the order of their ids, then the machines that a trial (a what-if placement) has added.
    pub(crate) nodes: Vec<Node<'a>>,
    /// The number of nodes without those that a trial has added.
    n_agents: usize,
    /// The cached result of `nodes_with_reservations()`.
    nodes_with_reservations: OnceCell<Vec<NodeIndex>>,
    pub(crate) accounts: BTreeMap<PoolName<'a>, PoolAccount>,
    /// The empty account that is read for pools without an entry in `accounts`.
    unconfigured: PoolAccount,
    /// The resources of the whole cluster, of which fair shares are computed.
    capacity: Quantities,
    /// The unused resources from which guarantees are met. `None` in a cluster without role configurations.
    headroom: Option<Headroom>,
    /// The tasks of jobs. Unlike other tasks, they are expected to end.
    pub(crate) attempts: Attempts<'a>,
    /// The assured claims by their app or run, each with the consumer that is charged for it in quotas, and its room.
    pub(crate) assured_claims: BTreeMap<&'a str, (QuotaConsumer<'a>, RoomByNode)>,
    /// The waiting claims, of which each pool has at most one.
    pub(crate) waiting_claims: BTreeMap<PoolName<'a>, WaitingClaim>,
    /// The room that waiting claims have given up in this pass. Apps and runs that were served earlier could not use
    /// it, so later ones must not take it before the next pass.
    pub(crate) released_claims: Vec<(PoolName<'a>, WaitingClaim)>,
    /// The node and pool of each offer with which a built-in framework is about to launch tasks. This includes both
    /// outstanding offers and those that this pass has planned.
    pub(crate) pending_launches: BTreeSet<(NodeIndex, PoolName<'a>)>,
    /// The offers of outside frameworks that work of a higher pool has awaited for long enough to rescind them.
    pub(crate) overdue_offers: BTreeSet<OfferId>,
    /// The nodes on which something was booked.
    pub(crate) changed_nodes: BTreeSet<NodeIndex>,
}

/// An index into [`Cluster::nodes`].
pub(crate) type NodeIndex = usize;

/// The time for which room is planned.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Horizon {
    /// The room can be offered in this pass.
    Now,
    /// When offers have returned and pending kills have taken effect.
    #[default]
    Soon,
    /// When all attempts have ended. Services and outside frameworks are not expected to end.
    AfterJobs,
}

/// Facts that only the leader knows, because they are not in the replicated state.
#[derive(Clone, Copy)]
pub struct LeaderKnowledge<'a> {
    /// Whether an agent is attached to the leader.
    pub is_attached: &'a dyn Fn(&AgentId) -> bool,
    /// Whether no outside framework has wanted offers in a pool for its `lend_after` period.
    pub is_idle: &'a dyn Fn(&str) -> bool,
}

impl LeaderKnowledge<'_> {
    /// All agents are attached and all pools idle, as a master that does not lead assumes.
    pub const ASSUMED: LeaderKnowledge<'static> = LeaderKnowledge {
        is_attached: &|_| true,
        is_idle: &|_| true,
    };
}

impl<'a> Cluster<'a> {
    /// A model without attempts and claims.
    #[must_use]
    pub fn new(state: &'a State, hosts: &'a Hosts, knowledge: LeaderKnowledge<'_>) -> Self {
        Self::with_nodes(
            state,
            Self::nodes(state, hosts, knowledge).collect(),
            knowledge,
        )
    }

    /// A model of only the first `n` agents that may have room for a shape, for a cluster without claims. What fits
    /// here fits in the whole model: the other agents and the ending tasks only add room.
    #[must_use]
    pub fn sample(
        state: &'a State,
        hosts: &'a Hosts,
        knowledge: LeaderKnowledge<'_>,
        shape: &Shape<'_>,
        n: usize,
    ) -> Option<Self> {
        if state.claims().next().is_some() {
            return None;
        }
        let amounts = shape.amounts_with_new_volumes();
        let nodes = Self::nodes(state, hosts, knowledge)
            .filter(|it| it.may_have_room(&amounts, Horizon::Now));
        Some(Self::with_nodes(state, nodes.take(n).collect(), knowledge))
    }

    fn nodes(
        state: &'a State,
        hosts: &'a Hosts,
        knowledge: LeaderKnowledge<'_>,
    ) -> impl Iterator<Item = Node<'a>> {
        let agents = state
            .agents()
            .filter(|it| it.is_active() && it.spec.is_fit());
        agents.filter_map(move |agent| {
            let host = hosts.get(&agent.id)?;
            // `host` has the agent's properties for placement constraints. One of them names its autoscaling group.
            let agent_group = host.group();
            let mut node = Node::new(NodeKind::Active, agent, host, agent_group);
            // Nothing is placed on an agent that has stopped responding. Nor, after a restore from a backup, on one
            // that has yet to report which tasks it really runs.
            node.is_in_use = agent.suspect_since.is_none() && !agent.awaits_inventory;
            node.is_attached = (knowledge.is_attached)(&agent.id);
            Some(node)
        })
    }

    fn with_nodes(state: &'a State, nodes: Vec<Node<'a>>, knowledge: LeaderKnowledge<'_>) -> Self {
        let mut cluster = Self {
            state,
            n_agents: nodes.len(),
            nodes,
            nodes_with_reservations: OnceCell::new(),
            accounts: BTreeMap::new(),
            unconfigured: PoolAccount::default(),
            capacity: state.capacity(),
            headroom: None,
            attempts: Attempts::default(),
            assured_claims: BTreeMap::new(),
            waiting_claims: BTreeMap::new(),
            released_claims: Vec::new(),
            pending_launches: BTreeSet::new(),
            overdue_offers: BTreeSet::new(),
            changed_nodes: BTreeSet::new(),
        };
        cluster.add_configured_pools(knowledge);
        if !cluster.accounts.is_empty() {
            let mut headroom = Headroom::default();
            for node in cluster.nodes.iter().filter(|it| it.is_in_use) {
                headroom.add_agent(node.agent, node.is_attached);
            }
            cluster.headroom = Some(headroom);
        }
        cluster
    }

    /// Adds an account for each configured pool, and decides whether it lends its guarantee now.
    fn add_configured_pools(&mut self, knowledge: LeaderKnowledge<'_>) {
        let state = self.state;
        let wanted_by_outside_frameworks = pools_wanted_by_frameworks(state);
        let pools = state
            .role_configs()
            .filter(|it| role::parent(&it.role).is_none());
        for config in pools {
            let name = config.role.as_str();
            let account = self.account_mut(PoolName::from_role(name));
            account.lends = account.policy.lend
                && !wanted_by_outside_frameworks.contains(name)
                && (knowledge.is_idle)(name);
        }
    }

    /// A model for status queries. It has no claims yet, and treats every attempt as old enough to be preempted.
    #[must_use]
    pub fn for_status_queries(
        state: &'a State,
        hosts: &'a Hosts,
        knowledge: LeaderKnowledge<'_>,
        runs: &[ActiveRun<'a>],
    ) -> Self {
        let mut cluster = Self::new(state, hosts, knowledge);
        let after_any_min_run_time = ClusterTime(u64::MAX);
        cluster.add_runs(runs, after_any_min_run_time);
        cluster
    }

    /// The index of an agent's node; `None` if the agent takes no tasks.
    pub(crate) fn node_index_of(&self, agent: &AgentId) -> Option<NodeIndex> {
        let agents = &self.nodes[..self.n_agents];
        agents.binary_search_by(|it| it.agent.id.cmp(agent)).ok()
    }

    /// The index of an agent's node, if that node is in use.
    pub(crate) fn usable_node_index_of(&self, agent: &AgentId) -> Option<NodeIndex> {
        self.node_index_of(agent)
            .filter(|node_index| self.nodes[*node_index].is_in_use)
    }

    /// The nodes with reservations, which a pool may use even when quotas allow it nothing more.
    pub(crate) fn nodes_with_reservations(&self) -> &[NodeIndex] {
        self.nodes_with_reservations.get_or_init(|| {
            let all = 0..self.nodes.len();
            all.filter(|node_index| self.nodes[*node_index].has_reservations())
                .collect()
        })
    }

    /// The number of agents that can take tasks now.
    #[must_use]
    pub fn n_available_agents(&self) -> usize {
        self.nodes
            .iter()
            .filter(|it| it.is_in_use && it.is_attached)
            .count()
    }

    pub(crate) fn add_node(&mut self, mut node: Node<'a>) {
        // `set_in_use` adds a node's room to the headroom only when the flag changes. So the node is added with the
        // flag cleared, and the flag is restored afterwards.
        let is_in_use = std::mem::replace(&mut node.is_in_use, false);
        self.nodes.push(node);
        self.nodes_with_reservations.take();
        self.set_in_use(self.nodes.len() - 1, is_in_use);
    }

    pub(crate) fn account(&self, pool: PoolName<'_>) -> &PoolAccount {
        self.accounts
            .get(pool.as_str())
            .unwrap_or(&self.unconfigured)
    }

    /// Reads the account of a pool from the state, unless the model has it already.
    pub(crate) fn load_account(&mut self, pool: PoolName<'a>) {
        self.account_mut(pool);
    }

    pub(crate) fn account_mut(&mut self, pool: PoolName<'a>) -> &mut PoolAccount {
        self.accounts
            .entry(pool)
            .or_insert_with(|| PoolAccount::new(self.state, pool))
    }

    /// The place of a pool in the order of the allocator: by guarantee, priority and share. Greater is first.
    pub(crate) fn pool_rank(&self, pool: PoolName<'_>) -> (PoolPrecedence, Reverse<u64>) {
        let account = self.account(pool);
        let mut held = account.used_soon.clone();
        held.add_all(&account.offered);
        let share = dominant_share(&held, &self.capacity, account.weight);
        // For floats that are not negative, the bit patterns have the same order as the values.
        (account.precedence(), Reverse(share.to_bits()))
    }

    /// The outstanding offers of a node to outside frameworks.
    pub(crate) fn outside_offers(
        &self,
        node_index: NodeIndex,
    ) -> impl Iterator<Item = &'a Offer> + use<'a> {
        let state = self.state;
        let offers = self.nodes[node_index].agent.offers.iter();
        offers
            .filter_map(move |id| state.offer(*id).map(AsRef::as_ref))
            .filter(|it| !framework::is_builtin_id(it.framework.as_str()))
    }
}
