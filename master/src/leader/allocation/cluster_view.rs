//! The *view*, which is the allocator's input: the agents and frameworks of the state, in the allocator's types.
//!
//! `regency_leader_core` builds most of the view. This module adds the minimum offers that frameworks request, marks
//! the agents that are *remote* (in another region than the masters), and adjusts quota guarantees that are lent out.
//!
//! When a framework changes its capabilities, the leader also checks here, with `could_be_offered`, which of its
//! outstanding offers the allocator would still make.

use std::collections::BTreeSet;

use prost::Message;
use regency_allocator::{AgentView, ClusterView};
use regency_leader_core::allocation;
use regency_planner::Loans;
use regency_resources::Resources;
use regency_state::State;
use regency_state::model::{Agent, Capabilities};
use regency_types::{AgentId, FrameworkId};
use regency_wire::v1::DomainInfo;

use crate::convert::offer_filters;
use crate::leader::LeaderConfig;

/// Builds the allocator's view from scratch. `attached` and `connected` are the agents and the frameworks that have a
/// connection to this leader. `domain` is the masters' fault domain, which names their region.
pub(crate) fn view(
    state: &State,
    attached: &BTreeSet<AgentId>,
    connected: &BTreeSet<FrameworkId>,
    domain: Option<&DomainInfo>,
) -> ClusterView {
    let mut view = allocation::view(state, attached, connected, remote_agent_predicate(domain));
    set_offer_minimums(state, &mut view);
    // The allocator keeps resources free for each role's unused guarantee. But a top-level role may lend that
    // guarantee to jobs of other roles, and get it back by preempting them. `follow` reads such loans from the state,
    // and they are subtracted from the guarantees; otherwise the lent amount would be kept free a second time.
    let mut loans = Loans::default();
    loans.follow(state, state.now());
    loans.reduce_guarantees(&mut view);
    view
}

/// Sets the minimum offers that frameworks requested.
pub(super) fn set_offer_minimums(state: &State, view: &mut ClusterView) {
    // The view lists the frameworks in the order of the state.
    for (framework, framework_view) in state.frameworks().zip(&mut view.frameworks) {
        let mut minimums = offer_filters::minimums_by_role(&framework.spec);
        for role in &mut framework_view.roles {
            role.min_allocatable = minimums.remove(&role.role);
        }
    }
}

/// Returns a predicate for agents in a different region than masters with this domain.
pub(super) fn remote_agent_predicate(domain: Option<&DomainInfo>) -> impl Fn(&Agent) -> bool {
    let region = domain.and_then(regency_wire::flags::region);
    move |agent| region.is_some_and(|region| is_remote(agent, region))
}

/// The one field of an `AgentInfo` that is decoded here.
#[derive(prost::Message)]
struct AgentDomain {
    #[prost(message, optional, tag = "10")]
    domain: Option<DomainInfo>,
}

/// Returns whether an agent is in a different region than the masters. An agent without a region is not remote.
pub(super) fn is_remote(agent: &Agent, region: &str) -> bool {
    let info = AgentDomain::decode(agent.spec.info.clone()).ok();
    let domain = info.and_then(|info| info.domain);
    let agent_region = domain.as_ref().and_then(regency_wire::flags::region);
    agent_region.is_some_and(|agent_region| agent_region != region)
}

/// Whether these resources could be offered to a framework with these capabilities.
pub(crate) fn could_be_offered(
    agent: &Agent,
    role: &str,
    resources: &Resources,
    capabilities: &Capabilities,
    config: &LeaderConfig,
) -> bool {
    let view = AgentView {
        remote: remote_agent_predicate(config.domain.as_ref())(agent),
        ..AgentView::new(agent.id.clone(), agent.total.clone())
    };
    let capabilities = allocation::capabilities(capabilities);
    regency_allocator::suits(&view, role, resources, &capabilities, &config.options)
}
