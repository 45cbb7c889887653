//! The glue between replicated state and allocator: builds the cluster view, and splits offer plans into log entries of
//! bounded size. It also gives the reasons for which an agent or a framework is left out of offers.
//!
//! A *claim* keeps resources on named agents for a waiting run or app. An agent is *attached*, and a framework
//! *connected*, while it has an open stream to this leader.

use std::collections::{BTreeMap, BTreeSet};

use regency_allocator::{
    AgentCapabilities, AgentView, ClusterView, DeclineFilter, FrameworkCapabilities, FrameworkRole,
    FrameworkView, RoleView,
};
use regency_resources::Resources;
use regency_state::model::{Agent, Capabilities, Filter, Framework};
use regency_state::{IssueOffers, OfferPlan, State, bounds, quota_amounts};
use regency_types::{AgentId, BatchLimit, DurationMs, FrameworkId, split_into_batches};

/// About how many bytes of offers one entry may carry; the log accepts four times as much.
pub const ENTRY_BYTES_MAX: usize = 200 * 1024;
/// The estimated bytes of a planned offer in the log, apart from its names and resources.
const PLAN_OVERHEAD_BYTES: usize = 48;

/// The allocator's view of the cluster: offers come only from agents attached to this leader, and go only to frameworks
/// whose stream is open here.
#[must_use]
pub fn view(
    state: &State,
    attached: &BTreeSet<AgentId>,
    connected: &BTreeSet<FrameworkId>,
    is_remote: impl Fn(&Agent) -> bool,
) -> ClusterView {
    let agents = state
        .agents()
        .filter(|agent| agent.is_registered())
        .map(|agent| {
            let is_attached = attached.contains(&agent.id);
            agent_view(agent, is_attached, &is_remote)
        })
        .collect();
    let frameworks = state
        .frameworks()
        .map(|framework| {
            let is_connected = connected.contains(&framework.id);
            let filters = framework.filters.iter();
            framework_view(
                state,
                framework,
                is_connected,
                roles_with_allocations(state, framework),
                filters,
            )
        })
        .collect();
    let mut view = ClusterView {
        agents,
        frameworks,
        roles: role_views(state),
    };
    withhold_claims(state, &state.unoffered_claims_by_agent(), &mut view);
    view
}

/// Takes what is `claimed` out of the agents of a view, and counts each claim against the quota of its role.
pub(crate) fn withhold_claims(
    state: &State,
    claimed: &BTreeMap<AgentId, Resources>,
    view: &mut ClusterView,
) {
    if claimed.is_empty() {
        return;
    }
    for agent in &mut view.agents {
        if let Some(claimed) = claimed.get(&agent.id) {
            let rest = agent.available.saturating_sub(claimed);
            // Only the part of the claims that is available now.
            agent.claimed = agent.available.saturating_sub(&rest);
            agent.available = rest;
        }
    }
    for claim in state.claims() {
        let Some(framework) = view
            .frameworks
            .iter_mut()
            .find(|it| it.id == claim.framework)
        else {
            continue;
        };
        for (_, part) in state.unoffered_parts(claim) {
            let role = find_or_add_role(&mut framework.roles, &claim.role);
            role.charged.add_all(&quota_amounts(&part.resources));
        }
    }
}

/// The allocator's view of a registered agent.
pub(crate) fn agent_view(
    agent: &Agent,
    is_attached: bool,
    is_remote: impl Fn(&Agent) -> bool,
) -> AgentView {
    let usable = withhold_reason(agent, is_attached).is_none();
    AgentView {
        id: agent.id.clone(),
        may_be_offered: usable,
        total: agent.total.clone(),
        available: if usable {
            agent.available()
        } else {
            Resources::default()
        },
        claimed: Resources::default(),
        capabilities: AgentCapabilities::default(),
        remote: is_remote(agent),
        declined: Vec::new(),
    }
}

/// Roles with a weight, a quota or a pool policy.
pub(crate) fn role_views(state: &State) -> Vec<RoleView> {
    let configs = state.role_configs();
    configs
        .map(|config| RoleView {
            role: config.role.clone(),
            weight: state.weight_of(&config.role),
            priority: state.policy_of(&config.role).priority,
            guarantees: config.quota.guarantees.clone(),
            limits: config.quota.limits.clone(),
        })
        .collect()
}

/// The reason for which a registered agent's resources are not offered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum WithholdReason {
    /// An operator has it drained, and tasks are left on it.
    Draining,
    /// An operator had it drained.
    Drained,
    /// An operator deactivated it.
    Deactivated,
    /// It is not attached to this leader.
    NotAttached,
    /// The agent is attached, but has been silent for a while.
    Silent,
    /// The agent has not sent its inventory, the list of what it runs, since the state was restored.
    InventoryDue,
    /// It reports that it cannot run new tasks.
    Faulty,
}

/// The reason for which nothing of an agent is offered, if there is one.
#[must_use]
pub fn withhold_reason(agent: &Agent, is_attached: bool) -> Option<WithholdReason> {
    if agent.drain.is_some() {
        Some(if agent.is_draining() {
            WithholdReason::Draining
        } else {
            WithholdReason::Drained
        })
    } else if !agent.is_active() {
        Some(WithholdReason::Deactivated)
    } else if !is_attached {
        Some(WithholdReason::NotAttached)
    } else if agent.suspect_since.is_some() {
        Some(WithholdReason::Silent)
    } else if !agent.spec.is_fit() {
        Some(WithholdReason::Faulty)
    } else if agent.awaits_inventory {
        Some(WithholdReason::InventoryDue)
    } else {
        None
    }
}

/// The reason for which a framework gets no offers in any of its roles.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IdleReason {
    /// Its stream ended.
    Disconnected,
    /// It has not subscribed again since the leader changed.
    Awaited,
    /// It has more unacknowledged updates than it may have.
    UpdatesUnacknowledged,
}

/// The reason for which a framework gets no offers, if there is one.
#[must_use]
pub fn idle_reason(state: &State, framework: &Framework, is_connected: bool) -> Option<IdleReason> {
    if !framework.is_subscribed() {
        Some(IdleReason::Disconnected)
    } else if !is_connected {
        Some(IdleReason::Awaited)
    } else if framework.n_unacked > bounds::unacked_updates_max(state.feature_level(), framework) {
        Some(IdleReason::UpdatesUnacknowledged)
    } else {
        None
    }
}

/// Extracts the framework capabilities that the allocator uses.
#[must_use]
pub fn capabilities(capabilities: &Capabilities) -> FrameworkCapabilities {
    FrameworkCapabilities {
        gpu_resources: capabilities.gpu_resources,
        revocable_resources: capabilities.revocable_resources,
        shared_resources: capabilities.shared_resources,
        reservation_refinement: capabilities.reservation_refinement,
        multi_role: capabilities.multi_role,
        region_aware: capabilities.region_aware,
    }
}

/// The roles that a framework subscribes to, with no resources counted yet.
pub(crate) fn subscribed_roles(framework: &Framework) -> Vec<FrameworkRole> {
    let roles = framework.spec.roles.iter();
    roles
        .map(|role| FrameworkRole {
            active: !framework.suppressed.contains(role),
            ..FrameworkRole::new(role)
        })
        .collect()
}

/// Finds a role of a framework. A role that it has left while still holding resources there is
/// added as inactive.
pub(crate) fn find_or_add_role<'a>(
    roles: &'a mut Vec<FrameworkRole>,
    name: &str,
) -> &'a mut FrameworkRole {
    let index = roles.iter().position(|role| role.role == name);
    let index = index.unwrap_or_else(|| {
        roles.push(FrameworkRole {
            active: false,
            ..FrameworkRole::new(name)
        });
        roles.len() - 1
    });
    &mut roles[index]
}

/// The roles of a framework, with what it holds in each; those that it left come last, by name.
fn roles_with_allocations(state: &State, framework: &Framework) -> Vec<FrameworkRole> {
    let mut roles = subscribed_roles(framework);
    let n_subscribed = roles.len();
    let mut charge = |role: &str, resources| find_or_add_role(&mut roles, role).charge(resources);
    for task in state.tasks_of(framework).filter(|task| task.is_charged()) {
        charge(&task.role, &task.resources);
    }
    for (agent, executor) in state.executors_of(&framework.id) {
        if state.agent(agent).is_some_and(|a| a.is_registered()) {
            charge(&executor.role, &executor.resources);
        }
    }
    for offer in framework.offers.iter().filter_map(|id| state.offer(*id)) {
        charge(&offer.role, &offer.resources);
    }
    roles[n_subscribed..].sort_by(|a, b| a.role.cmp(&b.role));
    roles
}

/// A framework with these roles and these of its decline filters.
pub(crate) fn framework_view<'f>(
    state: &State,
    framework: &Framework,
    connected: bool,
    roles: Vec<FrameworkRole>,
    filters: impl Iterator<Item = (&'f AgentId, &'f Vec<Filter>)>,
) -> FrameworkView {
    FrameworkView {
        id: framework.id.clone(),
        active: idle_reason(state, framework, connected).is_none(),
        // The planner later sets this for the built-in frameworks, whose resources it chooses itself.
        is_planned: false,
        capabilities: capabilities(&framework.spec.capabilities),
        roles,
        filters: filters
            .flat_map(|(agent, filters)| filters.iter().map(move |filter| (agent, filter)))
            .map(|(agent, filter)| DeclineFilter {
                role: filter.role.clone(),
                agent: agent.clone(),
                refused: filter.refused.clone(),
                expires_at: filter.until,
            })
            .collect(),
        new_offers_max: None,
    }
}

/// Converts the offers that the allocator has planned into the form that the command `IssueOffers` takes. `state`
/// must be the state that the allocator saw.
#[must_use]
pub fn plans(state: &State, plans: Vec<regency_allocator::OfferPlan>) -> Vec<OfferPlan> {
    let plans = plans.into_iter();
    plans
        .map(|plan| OfferPlan {
            // The version of the framework's description. The offer is not made if that has changed since.
            description_version: state
                .framework(&plan.framework)
                .map_or(0, |framework| framework.description_version),
            framework: plan.framework,
            role: plan.role,
            agent: plan.agent,
            resources: plan.resources,
        })
        .collect()
}

/// Splits planned offers into commands, one for each log entry, of at most about [`ENTRY_BYTES_MAX`] each.
#[must_use]
pub fn entries(plans: Vec<OfferPlan>, timeout: Option<DurationMs>) -> Vec<IssueOffers> {
    let max = BatchLimit {
        items: usize::MAX,
        bytes: ENTRY_BYTES_MAX,
    };
    let entries = split_into_batches(plans, max, size).into_iter();
    entries
        .map(|plans| IssueOffers { plans, timeout })
        .collect()
}

/// A generous estimate of the bytes that a plan takes in the log: its names, twice the length of its resources as
/// text, and a fixed overhead.
#[must_use]
pub fn size(plan: &OfferPlan) -> usize {
    plan.framework.as_str().len()
        + plan.agent.as_str().len()
        + plan.role.len()
        + 2 * plan.resources.to_string().len()
        + PLAN_OVERHEAD_BYTES
}
