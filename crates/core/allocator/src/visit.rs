//! The allocation of one agent's remaining resources in one stage of a run.
//!
//! A run has two stages: the first serves quota guarantees, the second all roles. Both follow the order of the
//! *tree*, which sorts by dominant resource fairness (DRF). A *client* is a framework in one of its roles; clients,
//! roles and agents are identified by their indexes.
//!
//! The *remainder* is what is still free on the agent. The *loosest minimum* is the least that any client would
//! take. A role is *exhausted* if quotas leave it less than that in the whole cluster.
//!
//! A client that has recently declined the same resources is *deferred*: it is tried after all other clients. If it
//! has only just declined them, it is skipped in this run.

use std::ops::ControlFlow;

use regency_resources::Resources;

use crate::allocate::{ExhaustedRoles, RunContext, Stage};
use crate::amounts::Amounts;
use crate::filters::{self, AgentTraits};
use crate::quota::Quotas;
use crate::remainder::Remainder;
use crate::tree::Tree;
use crate::view::{FrameworkRole, RecentDecline};

/// The state of the allocation of one agent.
pub(crate) struct AgentVisit<'r, 'a> {
    pub(crate) context: &'r RunContext<'a>,
    pub(crate) tree: &'r Tree<'a>,
    pub(crate) quotas: &'r mut Quotas,
    pub(crate) exhausted_roles: &'r mut ExhaustedRoles,
    /// The number of offers that each framework has got in this run.
    pub(crate) n_offers: &'r mut Vec<u32>,
    pub(crate) agent: usize,
    pub(crate) traits: AgentTraits,
    pub(crate) stage: Stage,
    pub(crate) remainder: &'r mut Remainder,
    /// A cache of the unreserved scalars of the remainder.
    pub(crate) unreserved_scalars: Option<Amounts>,
    /// Clients and what they declined of the agent, earliest first.
    pub(crate) declined: Vec<(usize, &'a RecentDecline)>,
    pub(crate) deferred_clients: Vec<DeferredClient>,
    /// Clients and what they get, in the order they got it.
    pub(crate) granted: Vec<(usize, Resources)>,
}

/// A client that is tried after all others, because it declined the agent recently.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DeferredClient {
    /// The index in `AgentVisit::declined`.
    decline_index: usize,
    role: usize,
}

impl AgentVisit<'_, '_> {
    /// Tries the roles and frameworks in DRF order, then those that declined.
    pub(crate) fn offer_to_roles(&mut self) {
        if self.can_serve_any_client() {
            // It does not matter whether the traversal stopped early: the offers are in `granted`.
            let _ = self.tree.visit_roles(|role| self.offer_to_role(role));
        }
        self.offer_to_deferred_clients();
    }

    /// Tries the clients that declined the agent recently, in the order of their declines.
    fn offer_to_deferred_clients(&mut self) {
        let mut deferred_clients = std::mem::take(&mut self.deferred_clients);
        deferred_clients.sort_unstable();
        for DeferredClient {
            decline_index,
            role,
        } in deferred_clients
        {
            if !self.can_serve_any_client() {
                break;
            }
            let (client, _) = self.declined[decline_index];
            let offerable = self.remainder.for_role(self.tree.roles()[role]);
            if self.quotas_allow_role(role)
                && let Some(offer) = self.offer_for(client, role, &offerable)
            {
                self.grant(client, role, offer);
            }
        }
    }

    /// Tries one client only. Resources that it declined recently are not offered, because other clients must be tried
    /// for them first.
    pub(crate) fn offer_to_client(&mut self, client: usize, role: usize) {
        let offerable = self.remainder.for_role(self.tree.roles()[role]);
        if self.quotas_allow_role(role)
            && let Some(offer) = self.offer_for(client, role, &offerable)
            && self.recent_decline(client, &offer).is_none()
        {
            self.grant(client, role, offer);
        }
    }

    /// The index in `declined` of the decline that covers an offer.
    fn recent_decline(&self, client: usize, offer: &Resources) -> Option<usize> {
        self.declined
            .iter()
            .position(|(other, declined)| *other == client && declined.resources.contains(offer))
    }

    /// Tries the clients of a role in order. Breaks when too little is left of the agent for any client.
    fn offer_to_role(&mut self, role: usize) -> ControlFlow<()> {
        if !self.quotas_allow_role(role) {
            return ControlFlow::Continue(());
        }
        let name = self.tree.roles()[role];
        let mut offerable = self.remainder.for_role(name);
        let tree = self.tree;
        for client in tree.clients(role) {
            if !self.meets_loosest_minimum(&offerable) {
                return ControlFlow::Continue(());
            }
            let Some(offer) = self.offer_for(client, role, &offerable) else {
                continue;
            };
            if let Some(decline_index) = self.recent_decline(client, &offer) {
                let (_, decline) = self.declined[decline_index];
                // A client that has only just declined waits for a later run, or offers and declines would loop.
                if decline.may_be_offered_again {
                    self.deferred_clients.push(DeferredClient {
                        decline_index,
                        role,
                    });
                }
                continue;
            }
            self.grant(client, role, offer);
            if !self.can_serve_any_client() {
                return ControlFlow::Break(());
            }
            offerable = self.remainder.for_role(name);
        }
        ControlFlow::Continue(())
    }

    /// Whether anything of the remainder may go to the role in this stage.
    fn quotas_allow_role(&mut self, role: usize) -> bool {
        match self.stage {
            Stage::Guarantees => self.quotas.has_unmet_guarantee(role),
            Stage::FairShare => {
                self.remainder
                    .has_quota_exempt_resources_for(self.tree.roles()[role])
                    || !self.is_blocked_by_quotas(role)
            }
        }
    }

    fn grant(&mut self, client: usize, role: usize, offer: Resources) {
        self.remainder
            .subtract(&offer)
            .expect("an offer is a part of what remains");
        self.unreserved_scalars = None;
        // `names` maps resource names, such as `cpus`, to the indexes under which quotas keep their amounts.
        self.quotas.charge(role, &offer, &self.context.names);
        self.n_offers[self.context.subscriptions[client].framework] += 1;
        self.granted.push((client, offer));
    }

    /// Whether quotas keep so much of the remainder from the role that no offer comes out of it. Caches the finding
    /// that a role is exhausted.
    fn is_blocked_by_quotas(&mut self, role: usize) -> bool {
        if self.exhausted_roles.by_role[role] {
            return true;
        }
        if self.quotas.is_empty() {
            return false;
        }
        // This is the loosest minimum in the form that quotas use, with an index in place of each resource name.
        let minimum = &self.context.loosest_minimum_by_number;
        // With `None`, only the quotas are checked. The second call below also checks what is free on this agent.
        let has_room_in_cluster = self.quotas.allow_minimum(role, minimum, None);
        if !has_room_in_cluster {
            self.exhausted_roles.by_role[role] = true;
            self.exhausted_roles.n_roles += 1;
            return true;
        }
        let unreserved_scalars = self.unreserved_scalars.get_or_insert_with(|| {
            self.context
                .names
                .amounts_from_resources(self.remainder.unreserved())
        });
        let has_room_on_agent = self
            .quotas
            .allow_minimum(role, minimum, Some(unreserved_scalars));
        !has_room_on_agent
    }

    /// Returns the resources that the client would be offered; `None` if it gets nothing.
    fn offer_for(&self, client: usize, role: usize, offerable: &Resources) -> Option<Resources> {
        let context = self.context;
        let subscription = &context.subscriptions[client];
        let framework = &context.view.frameworks[subscription.framework];
        let n_offers = self.n_offers[subscription.framework];
        let is_at_offer_limit = framework.new_offers_max.is_some_and(|max| n_offers >= max);
        // A planned framework (that of apps or jobs) gets its resources from the planner, not from this allocator.
        if framework.is_planned || is_at_offer_limit {
            return None;
        }
        // Some agents require a capability of the framework, for example those with GPUs or in a remote region.
        let suits_agent = self
            .traits
            .suit(&framework.capabilities, &subscription.role.role);
        if !suits_agent || self.is_agent_excluded(subscription.role) {
            return None;
        }
        let usable = filters::usable_resources(offerable, &framework.capabilities);
        let offer = match self.stage {
            Stage::Guarantees => self.quotas.guarantee_offer(role, &usable, &context.names),
            Stage::FairShare => self.quotas.fair_share_offer(role, &usable, &context.names),
        };
        let minimum = subscription
            .role
            .min_allocatable
            .as_ref()
            .unwrap_or(&context.options.min_allocatable);
        if offer.is_empty() || !filters::meets_minimum(&offer, minimum) {
            return None;
        }
        // A decline filter forbids the offer until the filter expires. Recent declines are a separate mechanism, which
        // the callers of this function check.
        let is_filtered = context
            .decline_filters
            .is_declined(self.agent, client, &offer);
        (!is_filtered).then_some(offer)
    }

    fn is_agent_excluded(&self, role: &FrameworkRole) -> bool {
        let excluded = &role.excluded_agents;
        !excluded.is_empty() && excluded.contains(&self.context.view.agents[self.agent].id)
    }

    /// Whether the remaining resources could be worth offering to any client. Without this check, every full agent
    /// would be tried against every framework in vain.
    pub(crate) fn can_serve_any_client(&self) -> bool {
        self.can_offer_unreserved() || self.can_offer_reserved()
    }

    fn can_offer_unreserved(&self) -> bool {
        let are_all_roles_exhausted =
            self.exhausted_roles.n_roles >= self.context.active_roles.len();
        // Exhaustion restricts neither the serving of guarantees nor resources to which quotas do not apply.
        let quotas_may_allow = !are_all_roles_exhausted
            || self.stage == Stage::Guarantees
            || self.remainder.has_quota_exempt_scalar();
        let unreserved = self.remainder.unreserved();
        quotas_may_allow && !unreserved.is_empty() && self.meets_loosest_minimum(unreserved)
    }

    fn can_offer_reserved(&self) -> bool {
        self.meets_loosest_minimum(self.remainder.all())
            && self
                .remainder
                .reserved_roles()
                .any(|role| self.context.has_active_clients_within(role))
    }

    fn meets_loosest_minimum(&self, resources: &Resources) -> bool {
        filters::meets_minimum(resources, &self.context.loosest_minimum)
    }
}
