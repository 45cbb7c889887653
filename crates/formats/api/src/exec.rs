//! Requests and responses of commands that run inside a task.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The name of one command in a task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Session {
    /// The id of the task's framework.
    pub framework: String,
    /// The id of the task.
    pub task: String,
    /// The name of an init step or a sidecar of the task, to run the command there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// Random letters and digits that the client chooses. A repeated request does not run the command again.
    pub id: String,
}

/// The size of a terminal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WindowSize {
    /// Its height.
    pub rows: u16,
    /// Its width.
    pub columns: u16,
}

/// The start of a command. The response is its output, as RecordIO of Mesos' `ProcessIO` in JSON; closing that kills it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExecRequest {
    /// Its name.
    pub session: Session,
    /// The program and its arguments.
    pub command: Vec<String>,
    /// Set if it gets a terminal.
    pub window: Option<WindowSize>,
    /// The value of its variable `TERM`.
    pub term: Option<String>,
}

/// Input for a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExecInput {
    /// The command.
    pub session: Session,
    /// Bytes in base64. An empty text ends the input.
    pub data: Option<String>,
    /// The new size of its terminal.
    pub window: Option<WindowSize>,
}

/// The end of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExecExit {
    /// As a shell reports it: 128 plus the number of a signal. Absent if the agent does not know.
    pub status: Option<u8>,
}
