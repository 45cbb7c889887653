//! Query and response of [`EXPLAIN`](crate::routes::EXPLAIN): why a framework gets no offers, and where a task is.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const ROLE: &str = "role";
const FRAMEWORK: &str = "framework";
const TASK: &str = "task";

/// The subject to explain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExplainQuery {
    /// A role.
    Role(String),
    /// A framework, by id or name.
    Framework(String),
    /// A task.
    Task {
        /// Its id, or a prefix of it.
        id: String,
        /// The id or name of its framework.
        framework: Option<String>,
    },
}

/// The reason why query parameters are not an [`ExplainQuery`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExplainQueryError {
    /// A parameter is unknown.
    #[error("'{name}' is no parameter of this path")]
    UnknownParameter {
        /// Its name.
        name: String,
    },
    /// A role is given together with a framework or task.
    #[error("'role' goes with no other parameter")]
    SeveralSubjects,
    /// No parameter is given.
    #[error("one of 'role', 'framework' and 'task' is required")]
    NoSubject,
}

impl ExplainQuery {
    /// Reads the decoded query parameters.
    ///
    /// # Errors
    /// When a parameter is unknown, or the parameters do not name exactly one subject.
    pub fn from_parameters(
        mut parameters: BTreeMap<String, String>,
    ) -> Result<Self, ExplainQueryError> {
        let role = parameters.remove(ROLE);
        let task = parameters.remove(TASK);
        let framework = parameters.remove(FRAMEWORK);
        if let Some((name, _)) = parameters.first_key_value() {
            return Err(ExplainQueryError::UnknownParameter { name: name.clone() });
        }
        match (role, task, framework) {
            (Some(role), None, None) => Ok(Self::Role(role)),
            (None, Some(id), framework) => Ok(Self::Task { id, framework }),
            (None, None, Some(framework)) => Ok(Self::Framework(framework)),
            (Some(_), _, _) => Err(ExplainQueryError::SeveralSubjects),
            (None, None, None) => Err(ExplainQueryError::NoSubject),
        }
    }

    /// Path and query of the request. `encode` percent-encodes a value.
    pub fn path(&self, encode: impl Fn(&str) -> String) -> String {
        let parameter = |name: &str, value: &str| format!("{name}={}", encode(value));
        let query = match self {
            Self::Role(role) => parameter(ROLE, role),
            Self::Framework(framework) => parameter(FRAMEWORK, framework),
            Self::Task {
                id,
                framework: None,
            } => parameter(TASK, id),
            Self::Task {
                id,
                framework: Some(framework),
            } => {
                format!(
                    "{}&{}",
                    parameter(TASK, id),
                    parameter(FRAMEWORK, framework)
                )
            }
        };
        format!("{}?{query}", crate::routes::EXPLAIN)
    }
}

/// The leader's explanation.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Explanation {
    /// A line for each entry of `offers` and `tasks`.
    pub summary: String,
    /// For a role or a framework: an entry for each pair of framework and role.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub offers: Vec<OfferExplanation>,
    /// For a task: an entry for each task that matches.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tasks: Vec<TaskExplanation>,
    /// Further facts about the cluster.
    pub details: Vec<Detail>,
}

impl Explanation {
    /// An explanation with the summaries of its entries.
    #[must_use]
    pub fn new(
        offers: Vec<OfferExplanation>,
        tasks: Vec<TaskExplanation>,
        details: Vec<Detail>,
    ) -> Self {
        let offer_lines = offers.iter().map(|offer| offer.summary.as_str());
        let task_lines = tasks.iter().map(|task| task.summary.as_str());
        Self {
            summary: offer_lines.chain(task_lines).collect::<Vec<_>>().join("\n"),
            offers,
            tasks,
            details,
        }
    }
}

/// A named fact, in words.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Detail {
    /// Its name.
    pub name: String,
    /// The fact.
    pub text: String,
}

impl Detail {
    /// A fact with this name.
    pub fn new(name: &str, text: impl Into<String>) -> Self {
        Self {
            name: name.to_owned(),
            text: text.into(),
        }
    }
}

/// The result of the next allocation for one framework in one role.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OfferExplanation {
    /// The role.
    pub role: String,
    /// Id of the framework; absent if none subscribes to the role.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub framework_id: Option<String>,
    /// Its name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub framework: Option<String>,
    /// Whether the next allocation makes it an offer.
    pub offered: bool,
    /// Name of the rule that prevents an offer; `offered` if none does.
    pub rule: String,
    /// The result as a sentence.
    pub summary: String,
    /// Advice for the operator.
    pub advice: String,
    /// The agent that comes closest to an offer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nearest_agent: Option<NearestAgent>,
    /// Number of agents that would be offered without the rule.
    pub agents: usize,
    /// Rules that prevent an offer as well.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub and: Vec<BlockingRule>,
    /// Rules of which any one could be lifted instead.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub or: Vec<BlockingRule>,
}

/// An agent that just misses the conditions for an offer.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NearestAgent {
    /// The agent.
    #[serde(flatten)]
    pub agent: AgentName,
    /// The resources of which it has too little.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub short_of: Vec<Shortfall>,
}

/// A resource of which an agent has too little.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Shortfall {
    /// Name of the resource.
    pub resource: String,
    /// The available amount.
    pub has: f64,
    /// The required amount.
    pub needs: f64,
}

/// A further rule that prevents an offer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BlockingRule {
    /// Its name.
    pub rule: String,
    /// Its effect, in words.
    pub text: String,
}

/// The state of one task.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TaskExplanation {
    /// Its id.
    pub task_id: String,
    /// Id of its framework.
    pub framework_id: String,
    /// Name of its framework.
    pub framework: String,
    /// Its state, as Mesos names it.
    pub state: String,
    /// `refused`, `staging`, `starting`, `running`, `killing`, `agent_silent`, `unreachable` or `ended`.
    pub stage: String,
    /// Its state as a sentence.
    pub summary: String,
    /// Advice for the operator; empty if there is nothing to do.
    pub advice: String,
    /// Its agent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent: Option<AgentName>,
    /// Time at which the masters learnt of the state, in seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<f64>,
    /// The reason for its end, as Mesos names it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The message of its terminal status update.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Whether its framework has yet to acknowledge a status update.
    pub unacknowledged: bool,
}

/// Id and host name of an agent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AgentName {
    /// Its id.
    pub id: String,
    /// Its host name; empty if it is no longer registered.
    pub hostname: String,
}
