//! The template of a group: the agent that a new machine is expected to have.
//!
//! The operator *declares* resources and attributes. When a real agent of the group registers, it is
//! *observed*, and what it lacks corrects the expectation: with `mem:16384` declared and 15,000 observed, the
//! scaler plans with 15,000. *Abilities* are the optional features that an agent supports.

use std::collections::BTreeMap;

use prost::Message as _;
use regency_resources::{Attribute, Milli, Resources, parse, role};
use regency_state::model::{Agent, AgentSpec};
use regency_types::{AgentEpoch, AgentId, BootId};
use regency_wire::abilities::{self, Ability};
use regency_wire::resources::{attributes_from_wire, attributes_to_wire};
use regency_wire::v1::AgentInfo;
use regency_workload::constraint::{GROUP_ATTRIBUTE, Host};
use serde::{Deserialize, Serialize};

use crate::name::{GroupName, MachineName};

/// The attribute that names the machine of an agent.
pub(crate) const MACHINE_ATTRIBUTE: &str = "regency_machine";
/// The ports of an agent whose resources name none.
const DEFAULT_PORTS: &str = "ports:[31000-32000]";

/// The resources and attributes of a group's machines, as texts that were validated when they were
/// stored.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Template {
    pub(crate) resources: String,
    pub(crate) attributes: String,
    /// Counts the changes of `resources` and `attributes`.
    pub(crate) revision: u64,
    /// The newest real agent of this revision. Without it, a template that overstates its machines
    /// would make the scaler keep adding ones that are too small.
    pub(crate) observed: Option<ObservedAgent>,
}

/// The differences of a real agent from its template.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct ObservedAgent {
    /// Its lasting abilities. An agent lists passing conditions, such as faults, among them; those are left out.
    abilities: Vec<String>,
    /// Its real amount of each resource that the template overstates.
    #[serde(rename = "smaller")]
    smaller_amounts: BTreeMap<String, f64>,
    missing_attributes: Vec<String>,
}

impl Template {
    fn declared_resources(&self) -> Resources {
        let read = |text| parse::resources(text, role::DEFAULT).unwrap_or_default();
        let declared = read(&self.resources);
        if declared.named("ports").is_empty() {
            declared + &read(DEFAULT_PORTS)
        } else {
            declared
        }
    }

    /// The resources that the agent of a new machine will have.
    pub(crate) fn expected_resources(&self) -> Resources {
        let smaller_amounts = self.observed.iter().flat_map(|it| &it.smaller_amounts);
        let mut resources = self.declared_resources();
        for (name, amount) in smaller_amounts {
            let real = Resources::from_scalar(name, Milli::from_f64(*amount).unwrap_or_default());
            resources = resources.saturating_sub(&resources.named(name)) + &real;
        }
        resources
    }

    /// The value of `--attributes` for the agent of a machine.
    pub(crate) fn attributes_for(&self, group: &GroupName, machine: &MachineName) -> String {
        let attributes = format!(
            "{GROUP_ATTRIBUTE}:{group};{MACHINE_ATTRIBUTE}:{machine};{}",
            self.attributes
        );
        attributes.trim_end_matches(';').to_owned()
    }

    /// The agent that a machine is expected to get. All abilities are assumed until a real agent was observed.
    pub(crate) fn expected_agent(&self, group: &GroupName, machine: &MachineName) -> (Agent, Host) {
        let mut attributes =
            parse::attributes(&self.attributes_for(group, machine)).unwrap_or_default();
        if let Some(observed) = &self.observed {
            attributes.retain(|attribute| !observed.missing_attributes.contains(&attribute.name));
        }
        let info = AgentInfo {
            attributes: attributes_to_wire(&attributes),
            ..AgentInfo::default()
        };
        let mut spec = AgentSpec {
            info: info.encode_to_vec().into(),
            hostname: machine.to_string(),
            address: String::new(),
            total: self.expected_resources(),
            version: String::new(),
            abilities: match &self.observed {
                Some(observed) => observed.abilities.clone(),
                None => abilities::to_names(&Ability::ALL.into()),
            },
        };
        if self.observed.is_none() {
            // The machine is also assumed to run `regency discovery`, the proxy by which apps reach each other, and
            // that proxy is assumed to bind all of its ports.
            let ports_that_failed_to_bind = [];
            spec.set_discovery(Some(&ports_that_failed_to_bind));
        }
        let agent = Agent::new(
            AgentId::new("template").expect("a valid id"),
            AgentEpoch(0),
            BootId(0),
            spec,
        );
        let host = Host::from_agent(&agent);
        (agent, host)
    }

    /// Whether the template must observe `agent` again, because the agent has gained an ability.
    ///
    /// `regency discovery` may start on a machine only after its agent has registered and was observed. A running
    /// discovery adds one entry to the agent's abilities, so comparing the numbers of abilities detects this.
    pub(crate) fn lacks_abilities_of(&self, agent: &Agent) -> bool {
        let Some(observed) = &self.observed else {
            return false;
        };
        let has_gained_ability =
            || agent.spec.lasting_abilities().count() > observed.abilities.len();
        agent.spec.has_discovery() && has_gained_ability()
    }

    /// Records how a new agent differs from the template.
    pub(crate) fn observe(&mut self, agent: &Agent) {
        // No error is expected, since the masters checked this when the agent registered.
        let info = AgentInfo::decode(agent.spec.info.clone()).unwrap_or_default();
        let real: Vec<Attribute> = attributes_from_wire(&info.attributes).unwrap_or_default();
        let resources = self.declared_resources();
        let attributes = parse::attributes(&self.attributes).unwrap_or_default();
        let smaller_amounts = resources
            .names()
            .filter(|name| agent.total.scalar(name) < resources.scalar(name));
        self.observed = Some(ObservedAgent {
            abilities: agent.spec.lasting_abilities().map(str::to_owned).collect(),
            smaller_amounts: smaller_amounts
                .map(|name| (name.to_owned(), agent.total.scalar(name).to_f64()))
                .collect(),
            missing_attributes: attributes
                .into_iter()
                .filter(|it| !real.contains(it))
                .map(|it| it.name)
                .collect(),
        });
    }

    /// The ways in which real agents fall short of the template, in words.
    pub(crate) fn describe_shortfall(&self) -> Option<String> {
        let real = self.observed.as_ref()?;
        let resources = real
            .smaller_amounts
            .iter()
            .map(|(name, amount)| format!("only {amount} {name}"));
        let attributes = real
            .missing_attributes
            .iter()
            .map(|name| format!("not its attribute '{name}'"));
        let differences: Vec<_> = resources.chain(attributes).collect();
        (!differences.is_empty()).then(|| {
            format!(
                "its newest agent differs from the template: it has {}",
                differences.join(", ")
            )
        })
    }
}
