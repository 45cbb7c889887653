//! The response to GET_AGENTS of the v1 operator API.

use prost::Message;
use regency_state::model::Agent;
use regency_wire::abilities;
use regency_wire::legacy::agent_capabilities;
use regency_wire::resources::{ResourceFormat, to_wire};
use regency_wire::v1::AgentInfo;
use regency_wire::v1::agent_info::Capability;
use regency_wire::v1::master::response::{GetAgents, get_agents};

use crate::query::maintenance;
use crate::query::offer::split_address;
use crate::query::resource;
use crate::query::status::time_info;
use crate::query::usage::ResourceUsage;
use crate::query::{MESOS_VERSION, View, agent_pid};

/// All registered agents. `recovered_agents` is always empty, since a new leader knows all agents.
pub(super) fn get(view: &View<'_>) -> GetAgents {
    GetAgents {
        agents: registered(view).collect(),
        recovered_agents: Vec::new(),
    }
}

pub(super) fn registered<'a>(view: &'a View<'_>) -> impl Iterator<Item = get_agents::Agent> + 'a {
    let agents = view.state.agents().filter(|agent| agent.is_registered());
    agents.map(|agent| encode(view, agent))
}

/// Returns the `AgentInfo` that an agent reported, with its resources as modified by operations.
pub(crate) fn info(agent: &Agent) -> AgentInfo {
    let stored_info = AgentInfo::decode(agent.spec.info.clone()).unwrap_or_default();
    AgentInfo {
        hostname: agent.spec.hostname.clone(),
        port: Some(i32::from(split_address(&agent.spec.address).1)),
        resources: to_wire(
            &agent.total,
            ResourceFormat::PostReservationRefinement,
            None,
        ),
        id: Some((&agent.id).into()),
        // Regency's agents always checkpoint.
        checkpoint: Some(true),
        ..stored_info
    }
}

pub(super) fn encode(view: &View<'_>, agent: &Agent) -> get_agents::Agent {
    let usage = ResourceUsage::for_agent(view.state, agent);
    encode_with_usage(agent, &usage, view.is_active(agent))
}

pub(super) fn encode_with_usage(
    agent: &Agent,
    usage: &ResourceUsage<'_>,
    is_active: bool,
) -> get_agents::Agent {
    let total = &agent.total;
    get_agents::Agent {
        agent_info: info(agent),
        active: is_active,
        deactivated: Some(agent.deactivated),
        version: MESOS_VERSION.to_owned(),
        pid: Some(agent_pid(agent)),
        registered_time: Some(time_info(agent.registered)),
        reregistered_time: agent.reregistered.map(time_info),
        total_resources: resource::encode(total),
        allocated_resources: resource::encode_by_role(&usage.used),
        offered_resources: resource::encode_by_role(&usage.offered),
        capabilities: agent_capabilities(&abilities::from_names(&agent.spec.abilities))
            .into_iter()
            .map(|capability| Capability {
                r#type: Some(capability as i32),
            })
            .collect(),
        resource_providers: Vec::new(),
        drain_info: agent.drain.as_ref().map(maintenance::drain_info),
        estimated_drain_start_time: agent.drain.as_ref().map(|drain| time_info(drain.since)),
    }
}
