//! One allocation run: computes the offers for a view of the cluster.
//!
//! The first stage serves quota guarantees, the second distributes the rest by fair share. Both visit the agents in
//! shuffled order. On each agent, roles and frameworks are tried in the order of the tree, and the first that can use
//! the remaining resources gets all that it may have; frameworks that recently declined them are tried last. The
//! allocations of one visit update the order for the next.
//!
//! A *client* is a framework in one of its roles. Clients, roles and agents are identified by their
//! indexes. The *tree* sorts roles and clients by dominant share. A *minimum* lists alternative amounts, of which an
//! offer must contain one. A *planned* framework gets its resources from a planner, and no offers from here.

use std::collections::BTreeMap;

use regency_resources::{Quantities, Resources, role};
use regency_types::FrameworkId;

use crate::amounts::{Amounts, ScalarNames};
use crate::decline_filters::DeclineFilterIndex;
use crate::filters::{self, AgentTraits};
use crate::quota::{MinimumOfferSize, Quotas};
use crate::remainder::Remainder;
use crate::shuffle::Shuffler;
use crate::tree::{Client, Tree};
use crate::view::{
    ClusterView, Cycle, FrameworkCapabilities, FrameworkRole, FrameworkView, OfferPlan, Options,
    RecentDecline,
};
use crate::visit::AgentVisit;

/// Computes the offers to make now. `cycle` supplies the current time and the seed for shuffling the agents, so equal
/// arguments give equal offers, in the same order.
///
/// There is at most one offer for each agent, framework and role. On each agent the offers together
/// never exceed what is available.
#[must_use]
pub fn allocate(view: &ClusterView, options: &Options, cycle: &Cycle) -> Vec<OfferPlan> {
    AllocationRun::new(view, options, cycle).finish(cycle.seed)
}

/// The two parts of a run, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// Roles below their guarantee are served.
    Guarantees,
    /// All roles are served.
    FairShare,
}

/// Roles for which quotas leave too little for any offer. What quotas leave only shrinks during a run, so these roles
/// need not be checked again.
#[derive(Default)]
pub(crate) struct ExhaustedRoles {
    /// Whether each role is exhausted.
    pub(crate) by_role: Vec<bool>,
    /// The number of exhausted roles.
    pub(crate) n_roles: usize,
}

/// The framework and role of a client. The index of a subscription is that of its client.
pub(crate) struct Subscription<'a> {
    pub(crate) framework: usize,
    pub(crate) role: &'a FrameworkRole,
}

/// The data that is constant during a run.
pub(crate) struct RunContext<'a> {
    pub(crate) view: &'a ClusterView,
    pub(crate) options: &'a Options,
    /// The names of scalar resources, such as `cpus`, each with the number that indexes its amounts.
    pub(crate) names: ScalarNames<'a>,
    /// The framework and role of each client.
    pub(crate) subscriptions: Vec<Subscription<'a>>,
    /// The index of each framework's first subscription.
    pub(crate) first_client_by_framework: Vec<usize>,
    /// The index of each framework by its id, to look up recent declines. It is empty if there are none.
    pub(crate) framework_indexes: BTreeMap<&'a FrameworkId, usize>,
    pub(crate) decline_filters: DeclineFilterIndex<'a>,
    /// The minimum below which an offer is useful to no framework. Resources are compared with this form of it.
    pub(crate) loosest_minimum: Vec<Quantities>,
    /// The same minimum, with each resource name replaced by its number in `names`. Quota checks use this form.
    pub(crate) loosest_minimum_by_number: MinimumOfferSize,
    /// Roles with active clients, sorted.
    pub(crate) active_roles: Vec<&'a str>,
    /// The distinct capability sets of the active frameworks.
    pub(crate) active_capabilities: Vec<FrameworkCapabilities>,
}

/// The state of a run in progress.
pub(crate) struct AllocationRun<'a> {
    pub(crate) context: RunContext<'a>,
    pub(crate) tree: Tree<'a>,
    pub(crate) quotas: Quotas,
    exhausted_roles: ExhaustedRoles,
    /// The resources that are left on each agent that was visited.
    remainders: BTreeMap<usize, Remainder>,
    /// New offers by framework.
    n_offers: Vec<u32>,
    plans: Vec<OfferPlan>,
    /// The index in `plans` of each offer, keyed by `(client index, agent index)`.
    plan_indexes: BTreeMap<(usize, usize), usize>,
}

impl<'a> AllocationRun<'a> {
    pub(crate) fn new(view: &'a ClusterView, options: &'a Options, cycle: &Cycle) -> Self {
        let loosest_minimum = filters::loosest_minimum(options, &view.frameworks);
        let names = collect_scalar_names(view, options);
        let totals = totals_for_shares(view, options, &names);
        let configs = view
            .roles
            .iter()
            .map(|role| (role.role.as_str(), role))
            .collect();
        let (subscriptions, first_client_by_framework) = list_subscriptions(&view.frameworks);
        let clients = tree_clients(view, &subscriptions, &names);
        let tree = Tree::new(&clients, &configs, totals, &names.zero());
        let quotas = Quotas::new(view, &names, tree.roles());
        let decline_filters = DeclineFilterIndex::new(
            &view.frameworks,
            &view.agents,
            cycle.now,
            |framework, role| client_of(view, &first_client_by_framework, framework, role),
        );
        let active_roles = (0..tree.roles().len())
            .filter(|role| tree.is_active(*role))
            .map(|role| tree.roles()[role])
            .collect();
        let active_capabilities = distinct_active_capabilities(view);
        Self {
            context: RunContext {
                view,
                options,
                subscriptions,
                first_client_by_framework,
                framework_indexes: framework_indexes(view),
                decline_filters,
                loosest_minimum_by_number: numbered_minimum(&loosest_minimum, &names),
                loosest_minimum,
                active_roles,
                active_capabilities,
                names,
            },
            exhausted_roles: ExhaustedRoles {
                by_role: vec![false; tree.roles().len()],
                n_roles: 0,
            },
            tree,
            quotas,
            remainders: BTreeMap::new(),
            n_offers: vec![0; view.frameworks.len()],
            plans: Vec::new(),
            plan_indexes: BTreeMap::new(),
        }
    }

    /// The agents that may be offered.
    pub(crate) fn candidates(&self) -> Vec<usize> {
        let agents = &self.context.view.agents;
        (0..agents.len())
            .filter(|index| agents[*index].may_be_offered && !agents[*index].available.is_empty())
            .collect()
    }

    /// Offers what is left of all agents, and returns the offers of the whole run.
    pub(crate) fn finish(mut self, seed: u64) -> Vec<OfferPlan> {
        let mut shuffler = Shuffler::new(seed);
        let mut agents = self.candidates();
        for stage in [Stage::Guarantees, Stage::FairShare] {
            shuffler.shuffle(&mut agents);
            for agent in &agents {
                if stage == Stage::Guarantees && !self.quotas.has_unmet_guarantees(&self.tree) {
                    break;
                }
                self.visit(*agent, stage, |visit| visit.offer_to_roles());
            }
        }
        self.plans
    }

    pub(crate) fn into_plans(self) -> Vec<OfferPlan> {
        self.plans
    }

    fn take_remainder(&mut self, agent: usize) -> Remainder {
        self.remainders
            .remove(&agent)
            .unwrap_or_else(|| Remainder::new(self.context.view.agents[agent].available.clone()))
    }

    /// Keeps resources of an agent out of the offers of this run. Returns the part of them that was left.
    pub(crate) fn withhold(&mut self, agent: usize, resources: &Resources) -> Resources {
        let before = self.take_remainder(agent);
        let rest = before.all().saturating_sub(resources);
        let withheld = before.all().saturating_sub(&rest);
        self.remainders.insert(agent, Remainder::new(rest));
        withheld
    }

    /// Offers what is left of one agent to the clients that `serve` tries. Returns the resources of the last offer;
    /// `None` if no offer was made.
    pub(crate) fn visit(
        &mut self,
        agent: usize,
        stage: Stage,
        serve: impl FnOnce(&mut AgentVisit<'_, 'a>),
    ) -> Option<Resources> {
        let traits = AgentTraits::new(&self.context.view.agents[agent], self.context.options);
        if !traits.suit_any(&self.context.active_capabilities) {
            return None;
        }
        let mut remainder = self.take_remainder(agent);
        let mut visit = AgentVisit {
            context: &self.context,
            tree: &self.tree,
            quotas: &mut self.quotas,
            exhausted_roles: &mut self.exhausted_roles,
            n_offers: &mut self.n_offers,
            agent,
            traits,
            stage,
            // A cache, which the visit fills when it needs the amounts.
            unreserved_scalars: None,
            remainder: &mut remainder,
            declined: self.context.recent_declines_of(agent),
            deferred_clients: Vec::new(),
            granted: Vec::new(),
        };
        serve(&mut visit);
        let granted = visit.granted;
        let last_offer = granted.last().map(|(_, offer)| offer.clone());
        self.remainders.insert(agent, remainder);
        for (client, offer) in granted {
            self.tree
                .record_allocation(client, &self.context.names.amounts_from_resources(&offer));
            self.add_to_plans(client, agent, offer);
        }
        last_offer
    }

    /// Records an offer, or adds it to the one that the client already has on this agent.
    fn add_to_plans(&mut self, client: usize, agent: usize, offer: Resources) {
        if let Some(index) = self.plan_indexes.get(&(client, agent)) {
            self.plans[*index].resources += &offer;
            return;
        }
        let subscription = &self.context.subscriptions[client];
        self.plan_indexes.insert((client, agent), self.plans.len());
        self.plans.push(OfferPlan {
            framework: self.context.view.frameworks[subscription.framework]
                .id
                .clone(),
            role: subscription.role.role.clone(),
            agent: self.context.view.agents[agent].id.clone(),
            resources: offer,
        });
    }
}

impl<'a> RunContext<'a> {
    /// Clients and what they declined of an agent, earliest first.
    pub(crate) fn recent_declines_of(&self, agent: usize) -> Vec<(usize, &'a RecentDecline)> {
        let declined = self.view.agents[agent].declined.iter();
        declined
            .filter_map(|declined| {
                let framework = *self.framework_indexes.get(&declined.framework)?;
                let first = &self.first_client_by_framework;
                let client = client_of(self.view, first, framework, &declined.role)?;
                Some((client, declined))
            })
            .collect()
    }

    /// Whether a role or one below it has active clients.
    pub(crate) fn has_active_clients_within(&self, role: &str) -> bool {
        // The roles are sorted, so those below `eng` begin at `eng/`.
        let first_role_from = |start: &str| {
            let index = self.active_roles.partition_point(|other| *other < start);
            self.active_roles.get(index).copied()
        };
        first_role_from(role) == Some(role)
            || first_role_from(&format!("{role}/")).is_some_and(|next| role::is_below(next, role))
    }
}

/// The cluster's scalars, of which shares are fractions. Those that are excluded from fair sharing are zero.
fn totals_for_shares(view: &ClusterView, options: &Options, names: &ScalarNames<'_>) -> Amounts {
    let mut totals = names.zero();
    for agent in &view.agents {
        totals.add_resources(names, &agent.total);
    }
    for excluded in &options.fair_sharing_excluded {
        if let Some(number) = names.number(excluded) {
            totals.clear(number);
        }
    }
    totals
}

fn distinct_active_capabilities(view: &ClusterView) -> Vec<FrameworkCapabilities> {
    let mut distinct: Vec<FrameworkCapabilities> = Vec::new();
    for framework in &view.frameworks {
        let gets_offers = framework.active && !framework.is_planned;
        if gets_offers && !distinct.contains(&framework.capabilities) {
            distinct.push(framework.capabilities);
        }
    }
    distinct
}

/// Replaces the name of each scalar in a minimum by its number.
fn numbered_minimum(alternatives: &[Quantities], names: &ScalarNames<'_>) -> MinimumOfferSize {
    let with_numbers = |alternative: &Quantities| -> Vec<(usize, i64)> {
        alternative
            .iter()
            .filter_map(|(name, amount)| Some((names.number(name)?, amount.0)))
            .collect()
    };
    alternatives.iter().map(with_numbers).collect()
}

/// Every scalar name that can occur in a share, a quota or an offer.
fn collect_scalar_names<'a>(view: &'a ClusterView, options: &'a Options) -> ScalarNames<'a> {
    let mut names = ScalarNames::default();
    let minimums = view
        .frameworks
        .iter()
        .flat_map(|f| &f.roles)
        .filter_map(|r| r.min_allocatable.as_ref())
        .chain([&options.min_allocatable]);
    for (name, _) in minimums.flatten().flat_map(Quantities::iter) {
        names.register(name);
    }
    for agent in &view.agents {
        for (name, _) in agent
            .total
            .scalar_sums()
            .chain(agent.available.scalar_sums())
        {
            names.register(name);
        }
    }
    for framework_role in view.frameworks.iter().flat_map(|f| &f.roles) {
        for (name, _) in framework_role
            .allocated
            .iter()
            .chain(framework_role.charged.iter())
        {
            names.register(name);
        }
    }
    for role in &view.roles {
        for (name, _) in role.guarantees.iter() {
            names.register(name);
        }
        for name in role.limits.keys() {
            names.register(name);
        }
    }
    names
}

/// The subscriptions of all frameworks, and the index of each framework's first one.
fn list_subscriptions(frameworks: &[FrameworkView]) -> (Vec<Subscription<'_>>, Vec<usize>) {
    let mut subscriptions = Vec::new();
    let mut first_client_by_framework = Vec::with_capacity(frameworks.len());
    for (position, framework) in frameworks.iter().enumerate() {
        first_client_by_framework.push(subscriptions.len());
        subscriptions.extend(framework.roles.iter().map(|role| Subscription {
            framework: position,
            role,
        }));
    }
    (subscriptions, first_client_by_framework)
}

/// The index of the client for a framework and one of its roles.
fn client_of(
    view: &ClusterView,
    first_client_by_framework: &[usize],
    framework: usize,
    role: &str,
) -> Option<usize> {
    let roles = &view.frameworks[framework].roles;
    let index = roles.iter().position(|r| r.role == role)?;
    Some(first_client_by_framework[framework] + index)
}

/// The index of each framework by its id; empty if no agent was declined recently.
fn framework_indexes(view: &ClusterView) -> BTreeMap<&FrameworkId, usize> {
    if view.agents.iter().all(|agent| agent.declined.is_empty()) {
        return BTreeMap::new();
    }
    let frameworks = view.frameworks.iter().enumerate();
    frameworks
        .map(|(index, framework)| (&framework.id, index))
        .collect()
}

/// Converts the subscriptions for the tree. The rank, a framework's position in the order of ids, breaks ties
/// there.
fn tree_clients<'a>(
    view: &'a ClusterView,
    subscriptions: &[Subscription<'a>],
    names: &ScalarNames<'a>,
) -> Vec<Client<'a>> {
    let mut by_id: Vec<usize> = (0..view.frameworks.len()).collect();
    by_id.sort_by_key(|index| &view.frameworks[*index].id);
    let mut ranks = vec![0; by_id.len()];
    for (rank, index) in by_id.into_iter().enumerate() {
        ranks[index] = rank as u32;
    }
    subscriptions
        .iter()
        .map(|subscription| Client {
            role: &subscription.role.role,
            rank: ranks[subscription.framework],
            active: subscription.role.active && view.frameworks[subscription.framework].active,
            allocated: names.amounts_from_quantities(&subscription.role.allocated),
            allocations: subscription.role.allocations,
        })
        .collect()
}
