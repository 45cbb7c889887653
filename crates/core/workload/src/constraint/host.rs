//! The properties of agents that placement constraints refer to: host name, fault domain and attributes.

use std::sync::Arc;

use imbl::OrdMap;
use prost::Message as _;
use regency_resources::Ranges;
use regency_state::Difference;
use regency_state::model::Agent;
use regency_types::AgentId;
use regency_wire::resources::attributes_from_wire;
use regency_wire::v1::AgentInfo;

/// The attribute that names the group of an agent.
pub const GROUP_ATTRIBUTE: &str = "regency_group";

/// The properties of an agent that constraints can select, and its ports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Host {
    /// Its host name.
    pub name: String,
    /// The region of its fault domain.
    pub region: Option<String>,
    /// The zone of its fault domain.
    pub zone: Option<String>,
    /// All its ports for tasks, free or not.
    pub(crate) ports: Ranges,
    pub(super) attributes: Vec<(String, String)>,
}

impl Host {
    /// Reads the description of an agent.
    #[must_use]
    pub fn from_agent(agent: &Agent) -> Self {
        // The info and its attributes were validated when the agent registered.
        let info = AgentInfo::decode(agent.spec.info.clone()).unwrap_or_default();
        let attributes = attributes_from_wire(&info.attributes).unwrap_or_default();
        let domain = info.domain.and_then(|domain| domain.fault_domain);
        let (region, zone) = domain.map(|it| (it.region.name, it.zone.name)).unzip();
        let ports = agent.total.iter().filter_map(|(key, value)| match value {
            regency_resources::Value::Ranges(ranges) if key.name == "ports" => Some(ranges),
            _ => None,
        });
        Self {
            name: agent.spec.hostname.clone(),
            region,
            zone,
            ports: ports.fold(Ranges::new(), |all, ranges| all.union(ranges)),
            attributes: attributes
                .into_iter()
                .map(|it| (it.name, attribute_text(&it.value.to_string())))
                .collect(),
        }
    }

    /// The agent group that the agent's attributes name.
    #[must_use]
    pub fn group(&self) -> Option<&str> {
        self.value(GROUP_ATTRIBUTE)
    }

    /// The value of an attribute, or of another field of constraints.
    #[must_use]
    pub fn value(&self, field: &str) -> Option<&str> {
        match field {
            "hostname" | "@hostname" => Some(&self.name),
            "@region" => self.region.as_deref(),
            "@zone" => self.zone.as_deref(),
            _ => self
                .attributes
                .iter()
                .find(|(name, _)| name == field)
                .map(|(_, value)| value.as_str()),
        }
    }
}

/// The [`Host`] of each agent.
#[derive(Debug, Clone, Default)]
pub struct Hosts(OrdMap<AgentId, Arc<Host>>);

impl Hosts {
    /// The host of a known agent.
    #[must_use]
    pub fn get(&self, agent: &AgentId) -> Option<&Arc<Host>> {
        self.0.get(agent)
    }

    /// Follows the change of an agent.
    pub fn update(&mut self, change: Difference<'_, Agent>) {
        match (change.before, change.after) {
            (Some(before), Some(after)) if before.spec == after.spec => {}
            (_, Some(agent)) => {
                let host = Arc::new(Host::from_agent(agent));
                self.0.insert(agent.id.clone(), host);
            }
            (Some(agent), None) => {
                self.0.remove(&agent.id);
            }
            (None, None) => {}
        }
    }
}

/// An attribute's value as constraints compare it, with no spaces in sets and ranges
/// (`getValueString` in Marathon's `Constraints.scala`).
fn attribute_text(text: &str) -> String {
    if text.starts_with(['{', '[']) {
        text.replace(", ", ",")
    } else {
        text.to_owned()
    }
}
