//! The response of [`USAGE`](crate::routes::USAGE): the cpu and memory that tasks really use.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One measurement.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Usage {
    /// The agents.
    pub agents: Vec<AgentUsage>,
}

/// The tasks of one agent that the caller may see.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AgentUsage {
    /// Its id.
    pub id: String,
    /// Its host name.
    pub hostname: String,
    /// The sum of those tasks, against the agent's resources.
    pub total: Consumption,
    /// The tasks. Those of a custom executor are measured together, under its id.
    pub tasks: Vec<TaskUsage>,
    /// Its whole machine; absent if the agent did not report it.
    pub machine: Option<MachineUsage>,
    /// The reason why it was not measured.
    pub error: Option<String>,
}

/// The use of a machine by all its processes. It is also an agent's own response at this route.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct MachineUsage {
    /// Against its hardware.
    pub total: Consumption,
    /// Of the file system with the work directory, in MiB.
    pub disk_used: f64,
    /// The size of that, in MiB.
    pub disk: f64,
}

/// One task.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TaskUsage {
    /// The id of its framework.
    pub framework: String,
    /// Its id.
    pub id: String,
    /// Its use, against its resources.
    pub total: Consumption,
}

/// Used amounts, each with the amount that is there to use.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Consumption {
    /// Busy processors.
    pub cpus_used: f64,
    /// The resource `cpus`.
    pub cpus: f64,
    /// Resident memory, in MiB.
    pub mem_used: f64,
    /// The resource `mem`, in MiB.
    pub mem: f64,
}
