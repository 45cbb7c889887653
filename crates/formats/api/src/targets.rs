//! The response of [`TARGETS`](crate::routes::TARGETS): masters, agents and tasks for Prometheus' HTTP service discovery.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A master or an agent to scrape.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Target {
    /// One entry: its `host:port` for clients.
    pub targets: Vec<String>,
    /// Its labels.
    pub labels: TargetLabels,
}

/// Labels of a target. Their names begin with `__meta_`, so they are for relabelling, and in no series.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TargetLabels {
    /// For an agent, the faults that keep it from taking new tasks, separated by commas.
    #[serde(
        rename = "__meta_regency_agent_faults",
        skip_serializing_if = "Option::is_none"
    )]
    pub agent_faults: Option<String>,
    /// For an agent, its id.
    #[serde(
        rename = "__meta_regency_agent_id",
        skip_serializing_if = "Option::is_none"
    )]
    pub agent_id: Option<String>,
    /// For an agent, the name in its certificate, which `register_agents` applies to.
    #[serde(
        rename = "__meta_regency_agent_name",
        skip_serializing_if = "Option::is_none"
    )]
    pub agent_name: Option<String>,
    /// For an agent, its state: `active`, `deactivated`, `draining`, `drained` or `unreachable`.
    #[serde(
        rename = "__meta_regency_agent_state",
        skip_serializing_if = "Option::is_none"
    )]
    pub agent_state: Option<String>,
    /// The advertised host name.
    #[serde(
        rename = "__meta_regency_hostname",
        skip_serializing_if = "Option::is_none"
    )]
    pub hostname: Option<String>,
    /// `master` or `agent`.
    #[serde(
        rename = "__meta_regency_kind",
        skip_serializing_if = "Option::is_none"
    )]
    pub kind: Option<String>,
    /// For a master, its id.
    #[serde(
        rename = "__meta_regency_node",
        skip_serializing_if = "Option::is_none"
    )]
    pub node: Option<String>,
    /// For a task, its app, port and labels.
    #[serde(flatten)]
    pub of_task: BTreeMap<String, String>,
}
