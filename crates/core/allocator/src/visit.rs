//! The allocation of one agent's remaining resources in one stage of a run.

use std::ops::ControlFlow;

use regency_resources::Resources;

use crate::allocate::{ExhaustedRoles, RunContext, Stage};
use crate::amounts::Amounts;
use crate::filters::{self, AgentTraits};
use crate::quota::Quotas;
use crate::remainder::Remainder;
use crate::tree::Tree;
use crate::view::RecentDecline;

/// The state of the allocation of one agent.
pub(crate) struct Visit<'r, 'a> {
    pub(crate) setting: &'r RunContext<'a>,
    pub(crate) tree: &'r Tree<'a>,
    pub(crate) quotas: &'r mut Quotas,
    pub(crate) spent: &'r mut ExhaustedRoles,
    pub(crate) n_offers: &'r mut Vec<u32>,
    pub(crate) agent: usize,
    pub(crate) traits: AgentTraits,
    pub(crate) stage: Stage,
    pub(crate) remainder: &'r mut Remainder,
    /// The unreserved scalars of the remainder, once they were needed.
    pub(crate) scalars: Option<Amounts>,
    /// Clients and what they declined of the agent, earliest first.
    pub(crate) declined: Vec<(usize, &'a RecentDecline)>,
    /// Clients deferred because they declined the agent: index into `declined`, and role.
    pub(crate) asked_last: Vec<(usize, usize)>,
    /// Clients and what they get, in the order they got it.
    pub(crate) granted: Vec<(usize, Resources)>,
}

impl Visit<'_, '_> {
    /// Tries the roles and frameworks in DRF order, then those that declined.
    pub(crate) fn offer_to_roles(&mut self) {
        if self.can_serve_any_client() {
            // Running to the end and stopping early both leave what was granted.
            let _ = self.tree.visit_roles(|role| self.offer_to_role(role));
        }
        let mut asked_last = std::mem::take(&mut self.asked_last);
        asked_last.sort_unstable();
        for (place, role) in asked_last {
            if !self.can_serve_any_client() {
                break;
            }
            let client = self.declined[place].0;
            let offerable = self.remainder.for_role(self.tree.roles()[role]);
            if self.is_open_to(role)
                && let Some(offer) = self.offer_for(client, role, &offerable)
            {
                self.grant(client, role, offer);
            }
        }
    }

    /// Tries one client only, and leaves it what it has recently declined for last.
    pub(crate) fn offer_to_client(&mut self, client: usize, role: usize) {
        let offerable = self.remainder.for_role(self.tree.roles()[role]);
        if self.is_open_to(role)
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

    fn offer_to_role(&mut self, role: usize) -> ControlFlow<()> {
        if !self.is_open_to(role) {
            return ControlFlow::Continue(());
        }
        let name = self.tree.roles()[role];
        let mut offerable = self.remainder.for_role(name);
        let tree = self.tree;
        for client in tree.clients(role) {
            if !filters::meets_minimum(&offerable, &self.setting.loosest_minimum) {
                return ControlFlow::Continue(());
            }
            let Some(offer) = self.offer_for(client, role, &offerable) else {
                continue;
            };
            if let Some(place) = self.recent_decline(client, &offer) {
                if self.declined[place].1.again {
                    self.asked_last.push((place, role));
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
    fn is_open_to(&mut self, role: usize) -> bool {
        match self.stage {
            Stage::Guarantees => self.quotas.has_unmet_guarantee(role),
            Stage::FairShare => {
                self.remainder.is_beyond_quota(self.tree.roles()[role]) || !self.is_held_back(role)
            }
        }
    }

    fn grant(&mut self, client: usize, role: usize, offer: Resources) {
        self.remainder
            .take(&offer)
            .expect("an offer is a part of what remains");
        self.scalars = None;
        self.quotas.commit(role, &offer, &self.setting.names);
        self.n_offers[self.setting.subscriptions[client].framework] += 1;
        self.granted.push((client, offer));
    }

    /// Whether quotas keep so much of the remainder from the role that no offer comes out of it.
    fn is_held_back(&mut self, role: usize) -> bool {
        if self.quotas.is_empty() || self.spent.by_role[role] {
            return self.spent.by_role[role];
        }
        let minimum = &self.setting.loosest_amounts;
        if !self.quotas.allow_minimum(role, minimum, None) {
            self.spent.by_role[role] = true;
            self.spent.n_roles += 1;
            return true;
        }
        let scalars = self.scalars.get_or_insert_with(|| {
            self.setting
                .names
                .amounts_from_resources(self.remainder.unreserved())
        });
        !self.quotas.allow_minimum(role, minimum, Some(scalars))
    }

    /// Returns the resources that the client would be offered; `None` if it gets nothing.
    fn offer_for(&self, client: usize, role: usize, offerable: &Resources) -> Option<Resources> {
        let setting = self.setting;
        let subscription = &setting.subscriptions[client];
        let framework = &setting.view.frameworks[subscription.framework];
        let made = self.n_offers[subscription.framework];
        if framework.is_planned
            || framework.new_offers_max.is_some_and(|max| made >= max)
            || !self
                .traits
                .suit(&framework.capabilities, &subscription.role.role)
            || (!subscription.role.excluded_agents.is_empty()
                && subscription
                    .role
                    .excluded_agents
                    .contains(&setting.view.agents[self.agent].id))
        {
            return None;
        }
        let takeable = filters::usable_resources(offerable, &framework.capabilities);
        let offer = match self.stage {
            Stage::Guarantees => self.quotas.guarantee_offer(role, &takeable, &setting.names),
            Stage::FairShare => self
                .quotas
                .fair_share_offer(role, &takeable, &setting.names),
        };
        let minimum = subscription
            .role
            .min_allocatable
            .as_ref()
            .unwrap_or(&setting.options.min_allocatable);
        let worth_it = !offer.is_empty()
            && filters::meets_minimum(&offer, minimum)
            && !setting.declines.refuse(self.agent, client, &offer);
        worth_it.then_some(offer)
    }

    /// Whether the remaining resources could be worth offering to any client. Without this check, every full agent
    /// would be tried against every framework in vain.
    pub(crate) fn can_serve_any_client(&self) -> bool {
        let setting = self.setting;
        let enough =
            |resources: &Resources| filters::meets_minimum(resources, &setting.loosest_minimum);
        let for_all = !self.remainder.unreserved().is_empty()
            && enough(self.remainder.unreserved())
            && (self.stage == Stage::Guarantees
                || self.remainder.has_free_scalar()
                || self.spent.n_roles < setting.active_roles.len());
        for_all
            || (enough(self.remainder.all())
                && self
                    .remainder
                    .reserved_roles()
                    .any(|role| setting.has_active_within(role)))
    }
}
