//! JSON of `/slaves`, and of agents within other legacy responses.

use std::collections::BTreeMap;

use prost::Message;
use regency_resources::Resources;
use regency_state::model::{Agent, AgentPhase};
use regency_wire::abilities;
use regency_wire::legacy::{Attributes, ResourceTotals, agent_capabilities};
use regency_wire::v1::{self, AgentInfo, DomainInfo};
use serde::Serialize;

use super::LazyList;
use crate::query::maintenance;
use crate::query::offer::split_address;
use crate::query::resource;
use crate::query::usage::{ResourceUsage, ResourcesByRole};
use crate::query::{MESOS_VERSION, View, agent_pid};

/// The answer of `/slaves`: all registered agents, or the one with this id.
pub fn slaves<'a>(view: &'a View<'a>, slave_id: Option<&'a str>) -> impl Serialize + 'a {
    #[derive(Serialize)]
    struct Slaves<A> {
        slaves: A,
        /// Always empty: a new leader knows all agents from the replicated state.
        recovered_slaves: [(); 0],
    }
    Slaves {
        slaves: LazyList(move || {
            registered_agents(view)
                .filter(move |agent| slave_id.is_none_or(|id| agent.id.as_str() == id))
                .map(move |agent| AgentFull::new(view, agent))
        }),
        recovered_slaves: [],
    }
}

#[derive(Serialize)]
pub(super) struct AgentJson<'a> {
    id: &'a str,
    hostname: &'a str,
    port: u16,
    attributes: Attributes,
    #[serde(skip_serializing_if = "Option::is_none")]
    domain: Option<DomainInfo>,
    pid: String,
    registered_time: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    reregistered_time: Option<f64>,
    resources: ResourceTotals,
    used_resources: ResourceTotals,
    offered_resources: ResourceTotals,
    reserved_resources: BTreeMap<&'a str, ResourceTotals>,
    unreserved_resources: ResourceTotals,
    active: bool,
    deactivated: bool,
    /// The Mesos version, because clients select features by it.
    version: &'static str,
    /// Version of the agent's program.
    regency_version: &'a str,
    capabilities: Vec<&'static str>,
    /// The agent's abilities that tasks may require (`regency_wire::abilities`).
    regency_abilities: Vec<&'a str>,
    /// The faults that keep the agent from taking new tasks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    regency_faults: Vec<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    drain_info: Option<v1::DrainInfo>,
    #[serde(skip_serializing_if = "Option::is_none")]
    estimated_drain_start_time_seconds: Option<f64>,
}

impl<'a> AgentJson<'a> {
    pub(super) fn new(view: &View<'_>, agent: &'a Agent) -> Self {
        let info = AgentInfo::decode(agent.spec.info.clone()).unwrap_or_default();
        let total = &agent.total;
        Self {
            id: agent.id.as_str(),
            hostname: &agent.spec.hostname,
            port: split_address(&agent.spec.address).1,
            attributes: Attributes::new(info.attributes),
            domain: info.domain,
            pid: agent_pid(agent),
            registered_time: agent.registered.as_secs_f64(),
            reregistered_time: agent.reregistered.map(|at| at.as_secs_f64()),
            resources: ResourceTotals(total.clone()),
            used_resources: ResourceTotals(agent.allocated.clone()),
            offered_resources: ResourceTotals(agent.offered.clone()),
            reserved_resources: reserved_by_role(total)
                .into_iter()
                .map(|(role, resources)| (role, ResourceTotals(resources)))
                .collect(),
            unreserved_resources: ResourceTotals(unreserved(total)),
            active: view.is_active(agent),
            deactivated: agent.deactivated,
            version: MESOS_VERSION,
            regency_version: &agent.spec.version,
            capabilities: agent_capabilities(&abilities::from_names(&agent.spec.abilities))
                .into_iter()
                .map(|capability| capability.as_str_name())
                .collect(),
            regency_abilities: agent.spec.lasting_abilities().collect(),
            regency_faults: agent.spec.faults().collect(),
            drain_info: agent.drain.as_ref().map(maintenance::drain_info),
            estimated_drain_start_time_seconds: agent
                .drain
                .as_ref()
                .map(|drain| drain.since.as_secs_f64()),
        }
    }
}

/// Resources by the role they are reserved for.
pub(crate) fn reserved_by_role(resources: &Resources) -> ResourcesByRole<'_> {
    let mut by_role = ResourcesByRole::new();
    for entry in resources.entries() {
        if let Some(role) = entry.key.reserved_role() {
            *by_role.entry(role).or_default() += Resources::from(vec![entry.clone()]);
        }
    }
    by_role
}

pub(super) fn unreserved(resources: &Resources) -> Resources {
    resources.filter(|entry| entry.key.reservations.is_empty())
}

/// An agent with its resources in full.
#[derive(Serialize)]
struct AgentFull<'a> {
    #[serde(flatten)]
    agent: AgentJson<'a>,
    reserved_resources_full: BTreeMap<&'a str, Vec<v1::Resource>>,
    unreserved_resources_full: Vec<v1::Resource>,
    used_resources_full: Vec<v1::Resource>,
    offered_resources_full: Vec<v1::Resource>,
}

impl<'a> AgentFull<'a> {
    fn new(view: &View<'a>, agent: &'a Agent) -> Self {
        let total = &agent.total;
        let usage = ResourceUsage::for_agent(view.state, agent);
        Self {
            agent: AgentJson::new(view, agent),
            reserved_resources_full: reserved_by_role(total)
                .into_iter()
                .map(|(role, part)| (role, resource::encode(&part)))
                .collect(),
            unreserved_resources_full: resource::encode(&unreserved(total)),
            used_resources_full: resource::encode_by_role(&usage.used),
            offered_resources_full: resource::encode_by_role(&usage.offered),
        }
    }
}

/// Returns whether an agent was marked unreachable after contact was lost.
pub(super) fn is_unreachable(agent: &Agent) -> bool {
    matches!(agent.phase, AgentPhase::Unreachable { .. })
}

/// The agents that are listed. Unreachable ones are only counted.
pub(super) fn registered_agents<'a>(view: &View<'a>) -> impl Iterator<Item = &'a Agent> {
    view.state
        .agents()
        .map(AsRef::as_ref)
        .filter(|agent| agent.is_registered())
}
